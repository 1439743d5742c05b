//! Prepares a member's log for a bug report. Logs of Kontiki and of etcd contain keys, and those of etcd also tokens, so
//! a field is kept only if it is known to be harmless.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};

use serde_json::{Map, Value};

use super::super::words::printable;
use super::scrub::{self, LEFT_OUT};

/// So much of the end of the log is taken.
const BYTES_MAX: usize = 4 << 20;
/// So much is read from a pipe to find its end.
const READ_MAX: u64 = 1 << 30;

/// Fields with text that are kept: those with these names, and those whose names end with them after a dash.
const HARMLESS: [&str; 30] = [
    "level", "ts", "caller", "logger", "msg", "error", "reason", "outcome", "method", "signal", "took", "duration",
    "timeout", "interval", "after", "id", "member", "leader", "peer", "from", "to", "address", "addr", "url", "urls",
    "version", "dir", "path", "size", "state",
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
        return Err(io::Error::other("it has not ended after a gigabyte. Pass on only its end"));
    }
    let text = String::from_utf8_lossy(kept.make_contiguous());
    // The rest of a line could begin in the middle of a secret.
    let whole = if is_cut { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text };
    Ok(whole.trim_start_matches('\u{feff}').to_owned())
}

/// The log without keys, values and secrets.
pub fn clean(log: &str) -> String {
    log.lines().filter(|line| !line.trim().is_empty()).map(|text| printable(&line(text.trim_end())) + "\n").collect()
}

/// The fields may follow other text: that of the journal, or of the format `console`.
fn line(text: &str) -> String {
    let fields = text.find('{').and_then(|at| Some((at, serde_json::from_str::<Map<_, _>>(&text[at..]).ok()?)));
    match fields {
        Some((at, fields)) => {
            let fields: Map<_, _> =
                fields.iter().map(|(name, value)| (scrub::message(name), field(name, value))).collect();
            format!("{}{}", scrub::message(&text[..at].replace(['[', ']', '\t'], " ")), Value::Object(fields))
        }
        None if is_entry(text) => scrub::message(&text.replace('\t', " ")),
        None => LEFT_OUT.to_owned(),
    }
}

/// True if a line begins an entry, with a time, or is one of the last words of a member. Other lines can be anything.
fn is_entry(line: &str) -> bool {
    let is_time =
        |at: &[u8]| at[2] == b':' && at[5] == b':' && [0, 1, 3, 4, 6, 7].iter().all(|i| at[*i].is_ascii_digit());
    let has_time = line.as_bytes().windows(8).take(20).any(is_time);
    has_time || ["kontiki: ", "thread '", "panic: "].iter().any(|beginning| line.starts_with(beginning))
}

fn field(name: &str, value: &Value) -> Value {
    let last = name.rsplit(['-', '_', ' ']).next().unwrap_or(name);
    let is_telling = ["token", "password", "secret", "key", "value", "user"].iter().any(|word| name.contains(word));
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        Value::Number(_) if !is_telling => value.clone(),
        Value::String(text) if HARMLESS.contains(&last) && !is_telling => scrub::message(text).into(),
        Value::Array(items) => items.iter().map(|item| field(name, item)).collect(),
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
                   2020-01-01 10:00:00.1 W | auth: invalid auth token: abc.7\nMIIEvQIBADANBg\n";
        let clean = clean(log);
        let lines: Vec<&str> = clean.lines().collect();
        let fields: Value =
            serde_json::from_str(lines[0].strip_prefix("Dec 26 03:00:00 h kontiki 7 : ").unwrap()).unwrap();
        assert_eq!(fields, serde_json::json!({ "msg": "slow", "request": LEFT_OUT, "took": "1s", "term": 2 }));
        assert_eq!(lines[1..], ["2020-01-01 10:00:00.1 W | auth: invalid auth token (left out)", LEFT_OUT]);
    }

    #[test]
    fn a_long_log_begins_with_a_whole_line() {
        let mut file = tempfile::tempfile().unwrap();
        write!(file, "{}\nlast\n", "x".repeat(BYTES_MAX)).unwrap();
        assert_eq!(end(file).unwrap(), "last\n");
    }
}
