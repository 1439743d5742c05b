//! What is known to be harmless: the words of the program's own messages, numbers, IP addresses, and the names, IDs,
//! addresses and paths of the members. Everything else is left out, whatever it looks like.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use kontiki_cli::doctor::certificates::Origin;
use kontiki_cli::url::Url;
use kontiki_etcd_member::flags::value::Value;
use kontiki_health::Product;
use serde_json::Value as Json;

use super::super::look::Seen;

/// Replaces what was left out.
pub const LEFT_OUT: &str = "(left out)";

/// The words of all messages, from the build script.
const WORDS: &str = include_str!(concat!(env!("OUT_DIR"), "/words.txt"));
/// The highest number of an error of the operating system.
const OS_ERROR_MAX: i32 = 140;
/// What may follow a number.
const UNITS: [&str; 12] = ["", "%", "Z", "ns", "µs", "ms", "s", "m", "h", "d", "x", "MB"];
/// The most digits that a number has in a row.
const DIGITS_MAX: usize = 20;

/// Flags with texts that are shown, as far as their words are harmless. Of all others, the archive says only that they
/// are set. Flags for URLs and paths are found by the end of their names.
const SHOWN_FLAGS: [&str; 19] = [
    "name",
    "initial-cluster",
    "initial-cluster-state",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backup-by",
    "backup-interval",
    "backup-changes-interval",
    "backup-retention",
    "backup-s3-style",
    "cipher-suites",
    "tls-min-version",
    "tls-max-version",
    "console",
    "metrics",
    "feature-gates",
    "log-level",
    "log-format",
    "log-outputs",
];
const SHOWN_ENDINGS: [&str; 3] = ["-urls", "-dir", "-file"];

/// The words that may be in the archive.
#[derive(Debug)]
pub struct Harmless {
    words: BTreeSet<String>,
    /// Names, IDs, addresses and paths, each as a whole.
    names: BTreeSet<String>,
}

impl Harmless {
    /// Only what does not depend on a cluster.
    pub fn new() -> Harmless {
        let errors = (1..=OS_ERROR_MAX).map(|code| std::io::Error::from_raw_os_error(code).to_string());
        let errors = errors.collect::<Vec<_>>().join(" ");
        let words = WORDS.lines().chain(parts(&errors)).map(str::to_owned).collect();
        Harmless { words, names: BTreeSet::new() }
    }

    /// Also the members that the doctor has seen, and the paths that it could read.
    pub fn of(seen: &Seen) -> Harmless {
        let mut harmless = Harmless::new();
        let directories = seen.machine.directories.iter().filter(|(_, found)| found.is_ok()).map(|(path, _)| path);
        let files = seen.files.iter().filter_map(|file| match &file.origin {
            Origin::File(_, path) if file.read.is_ok() => Some(path),
            Origin::File(..) | Origin::Port(_) | Origin::Endpoint(_) => None,
        });
        directories.chain(files).for_each(|path| harmless.add(&path.to_string_lossy()));
        if let Some(Ok(config)) = &seen.config {
            harmless.add(config.text("name"));
        }
        let Some(cluster) = &seen.cluster else { return harmless };
        for member in cluster.facts.members.iter().flatten() {
            harmless.add(&member.name);
            member.client_urls.iter().chain(&member.peer_urls).for_each(|url| harmless.add(&urls(url)));
            harmless.add_id(member.id);
        }
        for answer in &cluster.facts.answers {
            harmless.add(&urls(&answer.endpoint));
            if let Some(header) = answer.status.as_ref().ok().and_then(|status| status.header) {
                harmless.add_id(header.cluster_id);
                harmless.add_id(header.member_id);
            }
        }
        harmless
    }

    fn add(&mut self, name: &str) {
        self.names.extend(name.split(is_separator).map(|word| bare(word).to_owned()));
    }

    fn add_id(&mut self, id: u64) {
        self.names.insert(format!("{id:x}"));
    }

    /// True if every part of a word, such as `state.redb`, is a word of the program or a number.
    pub fn has_parts(&self, word: &str) -> bool {
        word.is_ascii() && parts(word).all(|part| self.words.contains(part) || is_number(part))
    }

    fn has(&self, word: &str) -> bool {
        let address =
            word.split_once("://").filter(|(scheme, _)| self.words.contains(*scheme)).map_or(word, |(_, rest)| rest);
        // Keys often consist of common words between slashes or dots, so only dashes may join words.
        let is_prose =
            word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) && self.has_parts(word);
        is_prose
            || is_number(word)
            || self.names.contains(word)
            || address.parse::<SocketAddr>().is_ok()
            || address.parse::<IpAddr>().is_ok()
            || ["/metrics", "/health", "#", "|", "…"].contains(&word)
            || word == "Runbook"
            || Product::Etcd.runbooks().iter().any(|(_, page)| *page == word)
    }

    /// A text with nothing but harmless words.
    pub fn text(&self, text: &str) -> String {
        let (text, mut clean) = (urls(text), String::new());
        for piece in text.split_inclusive(is_separator) {
            let word = bare(piece.strip_suffix(is_separator).unwrap_or(piece));
            // The findings name a key by a random label: `<key 0a1b2c3d>`.
            let is_label = clean.ends_with("<key ") && word.len() == 8 && is_id(word);
            clean += if self.has(word) || is_label { word } else { LEFT_OUT };
            clean += &piece[word.len()..];
        }
        clean
    }

    /// The same for all texts in JSON that the doctor has composed.
    pub fn json(&self, value: &Json) -> Json {
        match value {
            Json::String(text) => self.text(text).into(),
            Json::Array(items) => items.iter().map(|item| self.json(item)).collect(),
            Json::Object(fields) => fields.iter().map(|(name, value)| (name.clone(), self.json(value))).collect(),
            Json::Null | Json::Bool(_) | Json::Number(_) => value.clone(),
        }
    }

    /// The value of a flag.
    pub fn setting(&self, flag: &str, value: &Value) -> String {
        let is_shown = SHOWN_FLAGS.contains(&flag) || SHOWN_ENDINGS.iter().any(|ending| flag.ends_with(ending));
        let part = |text: &str| match text.parse::<Url>() {
            Ok(url) if flag.ends_with("-urls") => url.to_string(),
            // Somebody may have put a key in the place of its path.
            _ if text.contains(char::is_whitespace) && flag.ends_with("-file") => LEFT_OUT.to_owned(),
            _ => self.text(text),
        };
        match value {
            Value::Bool(on) => on.to_string(),
            Value::Number(number) => number.to_string(),
            Value::Duration(duration) => format!("{duration:?}"),
            Value::Text(_) | Value::List(_) if !is_shown => LEFT_OUT.to_owned(),
            Value::Text(text) => format!("{:?}", part(text)),
            Value::List(parts) => format!("{:?}", parts.iter().map(|text| part(text)).collect::<Vec<_>>().join(",")),
        }
    }
}

fn is_separator(letter: char) -> bool {
    letter.is_whitespace() || ",;()=\"'`<>".contains(letter)
}

/// A word without the punctuation after it.
fn bare(word: &str) -> &str {
    word.trim_end_matches(['.', ':'])
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').filter(|part| !part.is_empty())
}

/// True for a number, a duration, a version or a time.
pub fn is_number(word: &str) -> bool {
    let is_digits = |digits: &str| digits.len() <= DIGITS_MAX && digits.bytes().all(|byte| byte.is_ascii_digit());
    let mut figures = UNITS.iter().filter_map(|unit| word.strip_suffix(unit));
    word.starts_with(|first: char| first.is_ascii_digit())
        && figures.any(|figures| figures.split(['.', ':', '-', '+', 'T', 'h', 'm', 'e']).all(is_digits))
}

/// True if a text has the form of the ID of a member or a cluster.
pub fn is_id(word: &str) -> bool {
    u64::from_str_radix(word, 16).is_ok()
}

/// Removes user, password and query from all URLs.
fn urls(text: &str) -> String {
    let (mut clean, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("://") {
        // A password can contain nearly anything, so the word counts up to its last @.
        let word = after.split(char::is_whitespace).next().unwrap_or_default();
        let word = word.split("://").next().unwrap_or_default();
        let host = word.rfind('@').map_or(0, |at| at + 1);
        let end = word[host..].find(['"', '\'', '\\', ',']).map_or(word.len(), |at| host + at);
        let place = word[host..end].split(['?', '#']).next().unwrap_or_default();
        clean.extend([before, "://", place]);
        rest = &after[end..];
    }
    clean + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_keep_only_their_place() {
        for (text, clean) in [
            ("a=http://h:1,b=https://u:p@i:2/x c", "a=http://h:1,b=https://i:2/x c"),
            ("\"s3://id:a/b,c@d@bucket/p?sig=x\",\"z\"", "\"s3://bucket/p\",\"z\""),
            ("://", "://"),
            ("no url: a@b?", "no url: a@b?"),
        ] {
            assert_eq!(urls(text), clean);
        }
    }

    #[test]
    fn a_text_keeps_only_what_is_known() {
        let mut harmless = Harmless::new();
        harmless.add("Node-7q");
        let refused = std::io::Error::from(rustix::io::Errno::CONNREFUSED);
        for kept in [
            "Node-7q is the leader of term 12, after 1.5ms (--election-timeout=1000)",
            &format!("cannot reach https://10.0.0.1:2380: {refused}"),
            "the key <key 0a1b2c3d> has 2 MB",
            "Runbook: docs/etcd/runbooks/quorum-lost.md",
        ] {
            assert_eq!(harmless.text(kept), kept);
        }
        for unknown in ["hunter2", "swordfish", "/leader/term", "leader.term", "0a1b2c3d", "http://vault.corp:1", "ü"]
        {
            assert_eq!(harmless.text(&format!("cannot use {unknown}.")), "cannot use (left out).");
        }
    }
}
