//! Prepares a member's log for a bug report. Logs of Kontiki and of etcd contain keys, and those of etcd also tokens, so
//! a field is kept only if it is known, and of its text only what is harmless.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};

use kontiki_cli::doctor::words::printable;
use serde_json::{Map, Value};

use super::harmless::{Harmless, LEFT_OUT, is_id, is_number};

/// So much of the end of the log is taken.
const BYTES_MAX: usize = 4 << 20;
/// So much is read from a pipe to find its end.
const READ_MAX: u64 = 1 << 30;

/// Fields with text that are kept, as far as their words are harmless.
const TEXTS: [&str; 38] = [
    "name",
    "etcd-version",
    "kontiki-version",
    "auto-compaction",
    "listen-metrics-urls",
    "level",
    "ts",
    "msg",
    "error",
    "reason",
    "problem",
    "refusal",
    "outcome",
    "damage",
    "difference",
    "finding",
    "change",
    "signal",
    "took",
    "after",
    "interval",
    "expected-duration",
    "heartbeat-interval",
    "election-timeout",
    "address",
    "url",
    "peer-url",
    "client-url",
    "listen-client-urls",
    "listen-peer-urls",
    "advertise-client-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "data-dir",
    "dir",
    "path",
    "version",
];
/// Fields that are kept if they have an ID.
const IDS: [&str; 9] = ["id", "member", "member-id", "cluster", "cluster-id", "leader", "peer", "from", "to"];
/// After these words and signs, a message may go on with a key or a secret that looks like a harmless word or number.
const TELLING: [&str; 13] = [
    "token",
    "password",
    "passwd",
    "secret",
    "credential",
    "authorization",
    "bearer",
    "key",
    "value",
    "\"",
    " '",
    "{",
    "<",
];

/// The last lines of a file or a pipe.
pub fn end(mut file: File) -> io::Result<String> {
    let skipped = file.metadata()?.len().saturating_sub(BYTES_MAX as u64);
    let mut is_cut = skipped > 0 && file.seek(SeekFrom::Start(skipped)).is_ok();
    let (mut kept, mut piece) = (VecDeque::new(), vec![0; 1 << 16]);
    let mut file = file.take(READ_MAX);
    loop {
        let length = file.read(&mut piece)?;
        if length == 0 {
            break;
        }
        kept.extend(&piece[..length]);
        is_cut |= kept.len() > BYTES_MAX;
        kept.drain(..kept.len().saturating_sub(BYTES_MAX));
    }
    if file.limit() == 0 {
        return Err(io::Error::other("the input is longer than 1 GiB. Pass only the end of the log"));
    }
    let text = String::from_utf8_lossy(kept.make_contiguous());
    // The rest of a line could begin in the middle of a secret.
    let whole = if is_cut { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text };
    Ok(whole.trim_start_matches('\u{feff}').to_owned())
}

/// The harmless parts of a log.
pub fn clean(log: &str, harmless: &Harmless) -> String {
    let lines = log.lines().filter(|line| !line.trim().is_empty());
    lines.map(|text| printable(&line(text.trim_end(), harmless)) + "\n").collect()
}

/// The fields may follow other text: that of the journal, or of the format `console`.
fn line(text: &str, harmless: &Harmless) -> String {
    let fields = text.find('{').and_then(|at| Some((at, serde_json::from_str::<Map<_, _>>(&text[at..]).ok()?)));
    let (before, fields) = fields.map_or((text, None), |(at, fields)| (&text[..at], Some(fields)));
    let has_time = fields.as_ref().is_some_and(|fields| fields.contains_key("ts") || fields.contains_key("level"));
    if !has_time && !is_entry(before) {
        return LEFT_OUT.to_owned();
    }
    let known = fields.map(|fields| {
        let known = fields.iter().filter(|(name, _)| harmless.text(name) == **name);
        known.map(|(name, value)| (name.clone(), field(name, value, harmless))).collect::<Value>().to_string()
    });
    message(&before.replace(['[', ']', '\t'], " "), harmless) + &known.unwrap_or_default()
}

/// The harmless words of a message, up to the first place where a quotation or a secret may begin.
fn message(text: &str, harmless: &Harmless) -> String {
    let lower = text.to_ascii_lowercase();
    let end = TELLING.iter().filter_map(|word| {
        let end = lower.find(word)? + word.len();
        // A word is judged as a whole.
        let rest = lower[end..].bytes().take_while(|byte| word.len() > 2 && byte.is_ascii_alphanumeric());
        Some(end + rest.count())
    });
    let end = end.min().unwrap_or(text.len());
    let word = |word: &str| if is_caller(word) { word.to_owned() } else { harmless.text(word) };
    let clean = text[..end].split(' ').map(word).collect::<Vec<_>>().join(" ");
    if end < text.len() { format!("{} {LEFT_OUT}", clean.trim_end()) } else { clean }
}

/// True for the place in the source that has written an entry, such as `src/server.rs:61`.
fn is_caller(text: &str) -> bool {
    let place = text.split_once(".rs:").or_else(|| text.split_once(".go:"));
    let is_name = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"/_".contains(&byte);
    place.is_some_and(|(file, line)| file.bytes().all(is_name) && is_number(line))
}

/// True if a line begins an entry, with a time, or is one of the last words of a member. Other lines can be anything.
fn is_entry(line: &str) -> bool {
    let is_time =
        |at: &[u8]| at[2] == b':' && at[5] == b':' && [0, 1, 3, 4, 6, 7].iter().all(|i| at[*i].is_ascii_digit());
    let has_time = line.as_bytes().windows(8).take(20).any(is_time);
    has_time || ["kontiki: ", "thread '", "panic: "].iter().any(|beginning| line.starts_with(beginning))
}

fn field(name: &str, value: &Value, harmless: &Harmless) -> Value {
    let is_telling = name.contains("user") || TELLING.iter().any(|word| name.contains(word));
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        Value::Number(_) if !is_telling => value.clone(),
        Value::String(text) if name == "caller" && is_caller(text) || IDS.contains(&name) && is_id(text) => {
            value.clone()
        }
        Value::String(text) if TEXTS.contains(&name) => message(text, harmless).into(),
        Value::Array(items) => items.iter().map(|item| field(name, item, harmless)).collect(),
        Value::Number(_) | Value::String(_) | Value::Object(_) => LEFT_OUT.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn lines_keep_what_is_harmless() {
        let log = "Dec 26 03:00:00 h kontiki[7]: {\"msg\":\"slow\",\"request\":\"key:a\",\"took\":\"1s\",\"term\":2}\r\n\n\
                   2020-01-01 10:00:00.1 warn | auth: invalid auth token: 1234\nMIIEvQIBADANBg\n";
        let clean = clean(log, &Harmless::new());
        let lines: Vec<&str> = clean.lines().collect();
        let fields: Value =
            serde_json::from_str(lines[0].split_once("03:00:00 h kontiki 7 : ").map(|(_, fields)| fields).unwrap())
                .unwrap();
        assert_eq!(fields, serde_json::json!({ "msg": "slow", "request": LEFT_OUT, "took": "1s", "term": 2 }));
        assert_eq!(lines[1..], ["2020-01-01 10:00:00.1 warn | auth: invalid auth token (left out)", LEFT_OUT]);
    }

    #[test]
    fn a_long_log_begins_with_a_whole_line() {
        let mut file = tempfile::tempfile().unwrap();
        write!(file, "{}\nlast\n", "x".repeat(BYTES_MAX)).unwrap();
        assert_eq!(end(file).unwrap(), "last\n");
    }
}
