//! Prints responses in the format of `-w`, and has the parts that many responses share.

use bytes::Bytes;
use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::ResponseHeader;
use kontiki_cli::Failure;
use kontiki_cli::output::gotext;
use kontiki_cli::output::json::{Json, Object};
use kontiki_cli::output::table::Table;
use kontiki_etcd_client::Context;
pub use kontiki_etcd_client::Format;

/// A printer for one kind of response. Commands create it before the call, so that an unsupported format is an error
/// before anything has been changed.
pub fn printer<T: Show>(context: &Context) -> Result<Printer, Failure> {
    Printer::for_answer::<T>(context.settings.format()?, context.settings.hex)
}

/// A response that can be printed. The simple format and JSON always exist.
pub trait Show {
    /// True if the response can be printed with one field per line.
    const FIELDS: bool = true;
    /// True if the response can be printed as a table.
    const TABLE: bool = false;
    /// True if the response is a single protobuf message.
    const PROTOBUF: bool = false;
    /// True if `--hex` also prints IDs in JSON in hexadecimal.
    const HEX_IDS: bool = false;

    /// For people.
    fn simple(&self, text: &mut Text);

    /// The message in Go's JSON.
    fn json(&self) -> Json;

    /// The protobuf encoding of the message.
    fn protobuf(&self) -> Vec<u8> {
        Vec::new()
    }

    /// One field per line.
    fn fields(&self, _lines: &mut Fields) {}

    /// A table.
    fn table(&self) -> Table {
        Table::new(&[], Vec::new())
    }
}

/// Prints responses of one kind in one format.
#[derive(Clone, Copy, Debug)]
pub struct Printer {
    pub format: Format,
    pub hex: bool,
    /// Print only values, not keys, in the simple format.
    pub value_only: bool,
}

impl Printer {
    /// Returns an error if the response does not have this format.
    pub fn for_answer<T: Show>(format: Format, hex: bool) -> Result<Printer, Failure> {
        let exists = match format {
            Format::Simple | Format::Json => true,
            Format::Fields => T::FIELDS,
            Format::Protobuf => T::PROTOBUF,
            Format::Table => T::TABLE,
        };
        if !exists {
            return Err(Failure::feature(format!("{} not supported as output format", format.name())));
        }
        Ok(Printer { format, hex, value_only: false })
    }

    /// Prints to standard output.
    pub fn print(&self, answer: &impl Show) -> Result<(), Failure> {
        print(&self.render(answer))
    }

    /// The bytes that `print` prints.
    pub fn render<T: Show>(&self, answer: &T) -> Vec<u8> {
        match self.format {
            Format::Simple => {
                let mut text = Text { hex: self.hex, value_only: self.value_only, bytes: Vec::new() };
                answer.simple(&mut text);
                text.bytes
            }
            Format::Fields => {
                let mut lines = Fields::default();
                answer.fields(&mut lines);
                lines.0.into_bytes()
            }
            Format::Json if self.hex && T::HEX_IDS => format!("{}\n", answer.json().with_hex_ids()).into_bytes(),
            Format::Json => format!("{}\n", answer.json()).into_bytes(),
            Format::Protobuf => answer.protobuf(),
            Format::Table => answer.table().draw().into_bytes(),
        }
    }
}

/// Writes to standard output. It is not an error if the reader has closed it.
pub fn print(bytes: &[u8]) -> Result<(), Failure> {
    kontiki_cli::output::print(bytes).map_err(Failure::io)
}

/// Collects simple output. It consists of bytes, because keys and values do not have to be text.
pub struct Text {
    hex: bool,
    value_only: bool,
    bytes: Vec<u8>,
}

impl Text {
    /// Adds a line of text.
    pub fn line(&mut self, line: impl AsRef<str>) {
        self.bytes.extend_from_slice(line.as_ref().as_bytes());
        self.bytes.push(b'\n');
    }

    /// Adds text that already contains line breaks.
    pub fn raw(&mut self, text: &str) {
        self.bytes.extend_from_slice(text.as_bytes());
    }

    /// Adds a key and its value, each on a line of its own.
    pub fn pair(&mut self, pair: &KeyValue) {
        if !self.value_only {
            self.value(&pair.key);
        }
        self.value(&pair.value);
    }

    fn value(&mut self, value: &[u8]) {
        if self.hex {
            self.line(gotext::hex(value));
        } else {
            self.bytes.extend_from_slice(value);
            self.bytes.push(b'\n');
        }
    }
}

/// Collects output with one field per line.
#[derive(Default)]
pub struct Fields(String);

impl Fields {
    /// Adds a value without quotes.
    pub fn put(&mut self, name: &str, value: impl std::fmt::Display) {
        self.0 += &format!("\"{name}\" : {value}\n");
    }

    /// Adds a quoted value.
    pub fn text(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.put(name, gotext::quote(value.as_ref()));
    }

    /// Adds an empty line, which ends an entry of a list.
    pub fn gap(&mut self) {
        self.0.push('\n');
    }

    /// Adds the header of a response.
    pub fn header(&mut self, header: &Option<ResponseHeader>) {
        let header = header.unwrap_or_default();
        self.put("ClusterID", header.cluster_id);
        self.put("MemberID", header.member_id);
        self.put("Revision", header.revision);
        self.put("RaftTerm", header.raft_term);
    }

    /// Adds a key-value pair. `prefix` distinguishes the previous state of a key from the current one.
    pub fn pair(&mut self, prefix: &str, pair: &KeyValue) {
        self.text(&format!("{prefix}Key"), &pair.key);
        self.put(&format!("{prefix}CreateRevision"), pair.create_revision);
        self.put(&format!("{prefix}ModRevision"), pair.mod_revision);
        self.put(&format!("{prefix}Version"), pair.version);
        self.text(&format!("{prefix}Value"), &pair.value);
        self.put(&format!("{prefix}Lease"), pair.lease);
    }
}

/// A header in JSON.
pub fn header(header: &ResponseHeader) -> Object {
    Object::new()
        .with_set("cluster_id", header.cluster_id)
        .with_set("member_id", header.member_id)
        .with_set("revision", header.revision)
        .with_set("raft_term", header.raft_term)
}

/// A response in JSON, with its header if it has one.
pub fn answer(response_header: &Option<ResponseHeader>) -> Object {
    Object::new().with_set("header", response_header.as_ref().map(header))
}

/// A pair in JSON.
pub fn pair(pair: &KeyValue) -> Object {
    Object::new()
        .with_set("key", &pair.key)
        .with_set("create_revision", pair.create_revision)
        .with_set("mod_revision", pair.mod_revision)
        .with_set("version", pair.version)
        .with_set("value", &pair.value)
        .with_set("lease", pair.lease)
}

/// A list of keys in JSON.
pub fn keys(keys: &[Bytes]) -> Json {
    Json::List(keys.iter().map(Json::from).collect())
}

#[cfg(test)]
pub mod testing {
    //! Helpers for the tests of the output.

    use super::*;

    /// Renders a response in one format.
    pub fn render(format: Format, answer: &impl Show) -> String {
        let bytes = Printer { format, hex: false, value_only: false }.render(answer);
        String::from_utf8(bytes).expect("golden answers are text")
    }

    /// A header with plain numbers.
    pub fn header(revision: i64) -> Option<ResponseHeader> {
        Some(ResponseHeader { cluster_id: 1, member_id: 2, revision, raft_term: 3 })
    }

    /// A pair with plain numbers.
    pub fn pair(key: &'static str, value: &'static str) -> KeyValue {
        KeyValue { key: key.into(), value: value.into(), create_revision: 4, mod_revision: 5, version: 2, lease: 0 }
    }
}
