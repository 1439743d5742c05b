//! Reads the file of `--passwords`, with a line `user:password` for each user. It accepts comments, spaces, quotes and
//! the line breaks of Windows.

use std::collections::BTreeMap;
use std::path::Path;

use kontiki_cli::Failure;
use kontiki_etcd_client::password::without_mark;

/// The contents of the file.
#[derive(Debug, Default, PartialEq)]
pub struct Passwords {
    /// Passwords by user. If a user has two lines, the last one counts.
    pub of: BTreeMap<String, String>,
    /// Warnings for the author of the file.
    pub warnings: Vec<String>,
}

/// Reads the file.
pub fn read(path: &Path) -> Result<Passwords, Failure> {
    let place = format!("--passwords {}", path.display());
    let bytes = std::fs::read(path).map_err(|error| Failure::io(format!("cannot read {place}: {error}")))?;
    let text = String::from_utf8(bytes).map_err(|_| {
        Failure::input(format!(
            "{place} is not valid UTF-8: save the file as UTF-8 (PowerShell: Out-File -Encoding utf8)"
        ))
    })?;
    parse(&text).map_err(|(line, problem)| Failure::input(format!("{place}: line {line} {problem}")))
}

fn parse(text: &str) -> Result<Passwords, (usize, &'static str)> {
    let mut passwords = Passwords::default();
    for (index, line) in without_mark(text).lines().enumerate() {
        let (number, line) = (index + 1, line.trim());
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, password) = line.split_once(':').ok_or((number, "is not in the format user:password"))?;
        let (name, _) = bare(name);
        let (password, had_quotes) = bare(password);
        if name.is_empty() || password.is_empty() {
            return Err((number, if name.is_empty() { "has no user name" } else { "has no password after the colon" }));
        }
        if had_quotes {
            passwords.warnings.push(format!(
                "line {number}: the quotes around the password of {name} were removed; if they are part of the \
                 password, enclose the password in single quotes if it contains double quotes, or vice versa"
            ));
        }
        passwords.of.insert(name.to_owned(), password.to_owned());
    }
    Ok(passwords)
}

/// Removes spaces and quotes around a text. Also returns true if there were quotes.
fn bare(text: &str) -> (&str, bool) {
    let text = text.trim();
    let quoted = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    (quoted.unwrap_or(text), quoted.is_some())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn lines_as_people_write_them() {
        let text =
            "\u{feff}# passwords\r\nroot:a:b\r\n\r\n  alice : x y \r\nbob:\" p'\"\r\n'eve':'\"q\"'\r\nalice:z#\r\n";
        let passwords = parse(text).unwrap();
        let of = |name: &str| passwords.of[name].as_str();
        assert_eq!((of("root"), of("alice"), of("bob"), of("eve")), ("a:b", "z#", " p'", "\"q\""));
        assert_eq!(passwords.of.len(), 4);
        assert_eq!(passwords.warnings.len(), 2);
        assert!(passwords.warnings[0].starts_with("line 5: the quotes around the password of bob"));
        assert_eq!(parse(""), Ok(Passwords::default()));
    }

    #[test]
    fn a_line_that_cannot_be_read_is_named() {
        assert_eq!(parse("root:a\nalice\n").unwrap_err().0, 2);
        assert_eq!(parse("root:\n"), Err((1, "has no password after the colon")));
        assert_eq!(parse("\n:x\n"), Err((2, "has no user name")));
    }

    #[test]
    fn a_file_in_another_encoding_is_refused_with_the_way_out() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("passwords");
        std::fs::write(&path, b"\xff\xfer\0o\0").unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("save the file as UTF-8"));
        assert!(read(&directory.path().join("none")).unwrap_err().to_string().contains("cannot read --passwords"));
    }
}
