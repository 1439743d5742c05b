//! Removes what templates, `docker --env-file` and Windows leave around a value: spaces, line breaks, and quotes that
//! no shell has removed. Passwords are not changed.

use super::{Flag, Kind};

/// A cleaned value.
#[derive(Debug, PartialEq, Eq)]
pub struct Tidy {
    /// The value.
    pub text: String,
    /// A warning for its author. It completes "NAME: …".
    pub remark: Option<String>,
}

/// True if the value of a flag is secret. Spaces and quotes in it are then kept.
pub fn is_secret(flag: &str) -> bool {
    ["discovery-password", "discovery-user"].contains(&flag)
}

/// Cleans a value of this flag.
pub fn tidy(flag: &Flag, text: &str) -> Tidy {
    if is_secret(flag.name) {
        let is_quoted = unquoted(text).is_some();
        let remark = is_quoted.then(|| "the quotes around the value are part of it".to_owned());
        return Tidy { text: text.trim_end_matches(['\r', '\n']).to_owned(), remark };
    }
    let bare = text.trim();
    let (text, had_quotes) = match unquoted(bare) {
        Some(inner) => (inner.trim().to_owned(), true),
        None if flag.kind == Kind::List => without_inner_quotes(bare),
        None => (bare.to_owned(), false),
    };
    let remark = if had_quotes {
        Some("the quotes around the value are removed".to_owned())
    } else {
        placeholder(&text).map(|found| format!("{text:?} contains {found}, which was not replaced by a value"))
    };
    Tidy { text, remark }
}

/// The text between two quotes of the same kind, if it contains no more of them. In JSON, they can be escaped by a
/// backslash.
fn unquoted(text: &str) -> Option<String> {
    let quote = text.chars().next().filter(|first| ['"', '\''].contains(first))?;
    let inner = text.get(1..)?.strip_suffix(quote)?;
    let unescaped = inner.replace(&format!("\\{quote}"), "");
    (!unescaped.contains(quote)).then(|| inner.replace(&format!("\\{quote}"), &quote.to_string()))
}

/// A list whose entries are quoted one by one.
fn without_inner_quotes(text: &str) -> (String, bool) {
    let mut had_quotes = false;
    let mut parts = Vec::new();
    for part in text.split(',') {
        let inner = unquoted(part.trim());
        had_quotes |= inner.is_some();
        parts.push(inner.unwrap_or_else(|| part.to_owned()));
    }
    (parts.join(","), had_quotes)
}

/// A variable of a shell, of Kubernetes or of a template that was not replaced.
fn placeholder(text: &str) -> Option<&str> {
    if text.starts_with("~/") {
        return Some("~");
    }
    [("${", "}"), ("$(", ")"), ("{{", "}}")].into_iter().find_map(|(begin, end)| {
        let from = text.find(begin)?;
        let to = text[from..].find(end)? + from + end.len();
        Some(&text[from..to])
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn tidied(flag: &str, text: &str) -> Tidy {
        tidy(super::super::find(flag).unwrap(), text)
    }

    #[test]
    fn quotes_and_blanks_around_a_value_are_left_out() {
        for (flag, text, expected) in [
            ("name", "\"m0\"", "m0"),
            ("name", " 'm0'\r", "m0"),
            ("name", "the \"Fram\"", "the \"Fram\""),
            ("name", "\"", "\""),
            ("listen-client-urls", "\"http://a:1\",\"http://b:2\"", "http://a:1,http://b:2"),
            ("log-rotation-config-json", "'{\"maxsize\": 1}'", "{\"maxsize\": 1}"),
            ("log-rotation-config-json", "\"{\\\"maxsize\\\": 1}\"", "{\"maxsize\": 1}"),
            ("log-rotation-config-json", "{\"maxsize\": 1}", "{\"maxsize\": 1}"),
            ("discovery-password", " \"secret\" ", " \"secret\" "),
        ] {
            assert_eq!(tidied(flag, text).text, expected, "{flag}={text}");
        }
    }

    #[test]
    fn what_was_changed_or_looks_wrong_is_remarked() {
        assert_eq!(tidied("name", "m0").remark, None);
        assert!(tidied("name", "\"m0\"").remark.unwrap().contains("are removed"));
        assert!(tidied("discovery-password", "\"x\"").remark.unwrap().contains("part of it"));
        assert!(tidied("data-dir", "~/etcd").remark.unwrap().contains("contains ~"));
        for text in ["m-$(POD_NAME)", "m-${HOSTNAME}", "m-{{ name }}"] {
            assert!(tidied("name", text).remark.unwrap().contains(&text[2..]), "{text}");
        }
    }
}
