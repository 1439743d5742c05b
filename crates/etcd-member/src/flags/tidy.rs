//! Cleans the values of flags. Passwords are not changed.

pub use kontiki_cli::settings::tidy::Tidy;
use kontiki_cli::settings::tidy::unquoted;

use super::{Flag, Kind};

/// True if the value of a flag is secret. Spaces and quotes in it are then kept.
pub fn is_secret(flag: &str) -> bool {
    ["discovery-password", "discovery-user"].contains(&flag)
}

/// Cleans a value of this flag.
pub fn tidy(flag: &Flag, text: &str) -> Tidy {
    if is_secret(flag.name) {
        let is_quoted = unquoted(text).is_some();
        let remark = is_quoted.then(|| "the surrounding quotes are treated as part of the value".to_owned());
        return Tidy { text: text.trim_end_matches(['\r', '\n']).to_owned(), remark };
    }
    kontiki_cli::settings::tidy::tidy(text, flag.kind == Kind::List)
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
        assert!(tidied("name", "\"m0\"").remark.unwrap().contains("removed the quotes"));
        assert!(tidied("discovery-password", "\"x\"").remark.unwrap().contains("part of the value"));
        assert!(tidied("data-dir", "~/etcd").remark.unwrap().contains("placeholder ~"));
        for text in ["m-$(POD_NAME)", "m-${HOSTNAME}", "m-{{ name }}"] {
            assert!(tidied("name", text).remark.unwrap().contains(&text[2..]), "{text}");
        }
    }
}
