//! Reads the value of a setting in a file, in all forms that people write: numbers with or without quotes, lists with
//! or without brackets.

use std::fmt::Write as _;
use std::time::Duration;

use kontiki_cli::settings::yaml::{Entry, Node};

use super::super::tidy::tidy;
use super::super::value::{Value, integer_of, read_value};

use super::super::{Flag, Kind};

/// A value that was found.
#[derive(Debug, Default)]
pub struct Found {
    /// The value; none if the entry is empty.
    pub value: Option<Value>,
    /// A warning for its author.
    pub remark: Option<String>,
}

/// Reads the value of a flag. The error says what was expected.
pub fn value_of(flag: &Flag, node: Node) -> Result<Found, String> {
    let text = match node {
        Node::Null => return Ok(Found::default()),
        Node::Text(text) => text,
        Node::List(parts) => return list_of(flag, parts),
        Node::Map(entries) => joined(flag, entries)?,
    };
    let tidied = tidy(flag, &text);
    if tidied.text.is_empty() && flag.kind != Kind::Text {
        return Ok(Found::default());
    }
    if flag.kind == Kind::Duration
        && let Some(nanoseconds) = integer_of(&tidied.text)
    {
        return nanoseconds_of(nanoseconds);
    }
    let value = read_value(flag, &tidied.text)?;
    Ok(Found { value: Some(value), remark: tidied.remark })
}

/// Numbers of durations are nanoseconds, as in etcd's file.
fn nanoseconds_of(number: i64) -> Result<Found, String> {
    let nanoseconds = u64::try_from(number)
        .map_err(|_| "expected a duration such as 5s, or a non-negative number of nanoseconds".to_owned())?;
    let is_a_slip = (1..1_000_000).contains(&nanoseconds);
    let remark = is_a_slip.then(|| format!("{number} is interpreted as nanoseconds; for seconds, write {number}s"));
    Ok(Found { value: Some(Value::Duration(Duration::from_nanos(nanoseconds))), remark })
}

/// Flags whose value is a text, but can be written as a list.
const TEXTS_OF_LISTS: &[&str] = &["initial-cluster", "auth-token"];

fn list_of(flag: &Flag, parts: Vec<Node>) -> Result<Found, String> {
    let mut texts = Vec::new();
    for part in parts {
        match part {
            Node::Text(text) => texts.push(text.trim().to_owned()),
            Node::Null => {}
            Node::List(_) | Node::Map(_) => return Err("expected a list of strings".to_owned()),
        }
    }
    texts.retain(|text| !text.is_empty());
    let value = match flag.kind {
        Kind::List if texts.is_empty() => return Ok(Found::default()),
        // A name may contain a comma; an address cannot.
        Kind::List if texts.iter().any(|text| text.contains("://")) => Value::read(Kind::List, &texts.join(","))?,
        Kind::List => Value::List(texts),
        _ if TEXTS_OF_LISTS.contains(&flag.name) => Value::Text(texts.join(",")),
        _ if texts.len() == 1 => read_value(flag, &texts[0])?,
        _ => return Err("expected a single value".to_owned()),
    };
    Ok(Found { value: Some(value), remark: None })
}

/// The text of a map, for flags that take pairs.
fn joined(flag: &Flag, entries: Vec<Entry>) -> Result<String, String> {
    let mut pairs = Vec::new();
    for Entry { key, value, .. } in entries {
        let values = match value {
            Node::Text(text) => vec![text],
            Node::Null => vec![String::new()],
            Node::List(parts) => parts.iter().map(shown).collect(),
            Node::Map(_) => return Err("expected a single value".to_owned()),
        };
        pairs.extend(values.into_iter().map(|value| (key.clone(), value)));
    }
    match flag.name {
        "initial-cluster" | "feature-gates" => {
            Ok(pairs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(","))
        }
        "log-rotation-config-json" => {
            let mut json = String::new();
            for (key, value) in pairs {
                let is_bare = ["true", "false"].contains(&value.as_str()) || value.parse::<u64>().is_ok();
                let value = if is_bare { value } else { serde_json::Value::from(value).to_string() };
                let _ = write!(
                    json,
                    "{}{}: {value}",
                    if json.is_empty() { "" } else { ", " },
                    serde_json::Value::from(key)
                );
            }
            Ok(format!("{{{json}}}"))
        }
        _ => Err("expected a single value".to_owned()),
    }
}

/// A value for a message.
pub fn shown(node: &Node) -> String {
    match node {
        Node::Null => "null".to_owned(),
        Node::Text(text) => text.clone(),
        Node::List(parts) => format!("[{}]", parts.iter().map(shown).collect::<Vec<_>>().join(", ")),
        Node::Map(entries) => {
            let entry = |entry: &Entry| format!("{}: {}", entry.key, shown(&entry.value));
            format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
        }
    }
}

/// True if a text in it could not be decoded.
pub fn is_damaged(node: &Node) -> bool {
    match node {
        Node::Null => false,
        Node::Text(text) => text.contains(char::REPLACEMENT_CHARACTER),
        Node::List(parts) => parts.iter().any(is_damaged),
        Node::Map(entries) => entries.iter().any(|entry| is_damaged(&entry.value)),
    }
}
