//! The output formats of `--write-out`.

use kontiki_cli::Failure;

use crate::settings::Settings;

/// The output formats.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    /// Short text for people.
    Simple,
    /// One `"Name" : value` per line.
    Fields,
    /// The whole message.
    Json,
    /// The message in protobuf encoding.
    Protobuf,
    /// A box.
    Table,
}

impl Format {
    /// The format with this name.
    pub fn named(name: &str) -> Result<Format, Failure> {
        match name {
            "simple" => Ok(Format::Simple),
            "fields" => Ok(Format::Fields),
            "json" => Ok(Format::Json),
            "protobuf" => Ok(Format::Protobuf),
            "table" => Ok(Format::Table),
            _ => Err(Failure::feature(format!(
                "unsupported output format `{name}`; --write-out must be simple, fields, json, protobuf or table"
            ))),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Format::Simple => "simple",
            Format::Fields => "fields",
            Format::Json => "json",
            Format::Protobuf => "protobuf",
            Format::Table => "table",
        }
    }
}

impl Settings {
    /// The output format.
    pub fn format(&self) -> Result<Format, Failure> {
        Format::named(&self.write_out)
    }
}
