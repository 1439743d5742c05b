//! The page of `kontiki server`, whose flags are in a table instead of clap.

use kontiki_etcd_member::flags::{Flag, help};

use super::markdown::{self, code, heading, item, paragraph};
use super::options;

/// Flags that have the same description, such as those that are ignored for the same reason.
struct Row {
    flags: Vec<String>,
    description: String,
}

pub fn page() -> String {
    let mut out = heading(1, "kontiki server");
    out.push_str(&markdown::help(help::USAGE));
    out.push_str(&paragraph(options::CONFIGURATION_NOTE));
    for (title, flags) in help::groups() {
        out.push_str(&heading(2, &markdown::text(title)));
        let mut rows: Vec<Row> = Vec::new();
        for flag in flags.iter() {
            let description = options::describe_server_flag(flag);
            match rows.iter_mut().find(|row| row.description == description) {
                Some(row) => row.flags.push(label(flag)),
                None => rows.push(Row { flags: vec![label(flag)], description }),
            }
        }
        for row in rows {
            out.push_str(&item(&format!("{}: {}", row.flags.join(", "), row.description)));
        }
    }
    out
}

/// How a flag is written, with its environment variable if the flag has an effect.
fn label(flag: &Flag) -> String {
    let syntax = code(format!("--{} {}", flag.name, help::takes(flag)).trim_end());
    if !options::has_effect(flag) {
        return syntax;
    }
    format!("{syntax} ({})", code(&options::variable("ETCD_", flag.name)))
}
