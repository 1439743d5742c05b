//! Removes secrets from text. In doubt, too much is removed.

use crate::flags::is_secret;
use crate::flags::value::Value;

/// Replaces what was removed.
pub const LEFT_OUT: &str = "(left out)";

/// Words after which a message may go on with a secret or with a key.
const TELLING: [&str; 9] =
    ["token", "password", "passwd", "secret", "credential", "authorization", "bearer", "key", "value"];
/// Length from which on a word of letters and digits may be a secret. IDs of members have 16.
const RANDOM_MIN: usize = 20;

/// Removes user, password and query from all URLs.
pub fn urls(text: &str) -> String {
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

/// The value of a flag.
pub fn setting(flag: &str, value: &Value) -> String {
    let is_hidden =
        is_secret(flag) || ["token", "password", "secret", "access-key"].iter().any(|word| flag.contains(word));
    let text = match value {
        Value::Bool(on) => return on.to_string(),
        Value::Number(number) => return number.to_string(),
        Value::Duration(duration) => return format!("{duration:?}"),
        Value::Text(text) => text.clone(),
        Value::List(parts) => parts.join(","),
    };
    // Somebody may have put a key in the place of its path, or credentials into an address without a scheme.
    let text = urls(&text);
    if is_hidden || text.contains(['\n', '@']) || text.contains("-----") {
        LEFT_OUT.to_owned()
    } else {
        format!("{text:?}")
    }
}

/// A message of a log, up to the first place where a quotation or a secret may begin.
pub fn message(text: &str) -> String {
    let text = urls(text);
    let lower = text.to_ascii_lowercase();
    let after_word = TELLING.iter().filter_map(|word| {
        let end = lower.find(word)? + word.len();
        Some(end + usize::from(lower[end..].starts_with('s')))
    });
    let is_apostrophe = |at: usize| text[..at].ends_with(char::is_alphabetic) && text[at..].starts_with('\'');
    let quote =
        text.match_indices(['"', '\'', '`', '{', '[', '<', '\n']).map(|(at, _)| at).find(|at| !is_apostrophe(*at));
    let end = after_word.chain(quote).chain(text.find("-----")).min().unwrap_or(text.len());
    let is_random = |word: &str| {
        word.contains('@') || word.split(['/', '.', '-', '_', ':', '=', ',']).any(|part| part.len() >= RANDOM_MIN)
    };
    let words: Vec<&str> = text[..end].split(' ').map(|word| if is_random(word) { LEFT_OUT } else { word }).collect();
    let clean = words.join(" ");
    if end < text.len() { format!("{} {LEFT_OUT}", clean.trim_end()) } else { clean }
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
    fn messages_end_before_secrets() {
        for (text, clean) in [
            ("8e9e05c52164694d isn't the leader at term 2", "8e9e05c52164694d isn't the leader at term 2"),
            ("invalid auth token", "invalid auth token"),
            ("invalid auth Token: abc.12", "invalid auth Token (left out)"),
            ("request \"put:<key:\\\"/a\\\">\" took too long", "request (left out)"),
            ("got wJalrXUtnFEMIK7MDENGbPxRfiCY from ü", "got (left out) from ü"),
        ] {
            assert_eq!(message(text), clean);
        }
    }
}
