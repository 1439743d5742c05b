//! Writes times and numbers for people, and words for a shell.

use std::fmt::Write as _;

pub use kontiki_health::span;

/// A number of things: `1 key`, `2 keys`.
pub fn counted(number: usize, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// True if a terminal would act on the character, or would not show it.
fn is_hidden(letter: char) -> bool {
    !letter.is_ascii_graphic() && letter.escape_debug().count() > 1
}

/// A text from outside, in one line and without characters that control a terminal.
pub fn printable(text: &str) -> String {
    let mut shown = String::new();
    for letter in text.chars() {
        if is_hidden(letter) { shown.extend(letter.escape_debug()) } else { shown.push(letter) }
    }
    shown
}

/// One word of a command line. Bytes that cannot be shown are written in the form `$'\xNN'` of bash and zsh.
pub fn shell(word: impl AsRef<[u8]>) -> String {
    let word = word.as_ref();
    match std::str::from_utf8(word) {
        Ok(text) if !text.is_empty() && word.iter().all(|b| b.is_ascii_alphanumeric() || b"_-./:,@+".contains(b)) => {
            text.to_owned()
        }
        Ok(text) if !text.chars().any(is_hidden) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => {
            let mut text = String::from("$'");
            for byte in word {
                if byte.is_ascii_alphanumeric() || b"_-./: ".contains(byte) {
                    text.push(char::from(*byte));
                } else {
                    write!(text, "\\x{byte:02x}").expect("a string takes whatever is written");
                }
            }
            text + "'"
        }
    }
}

/// A path as one word of a command line. It is never taken for a flag.
pub fn shell_path(path: &std::path::Path) -> String {
    let bytes = path.as_os_str().as_encoded_bytes();
    if bytes.starts_with(b"-") { shell([b"./", bytes].concat()) } else { shell(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stay_words() {
        assert_eq!(shell("http://a:1,b"), "http://a:1,b");
        assert_eq!(shell(""), "''");
        assert_eq!(shell("it's $(x) ü"), r"'it'\''s $(x) ü'");
        assert_eq!(shell(b"a\n'\xff"), r"$'a\x0a\x27\xff'");
        assert_eq!(printable("m\x1b[2J\n\u{202e}\"ü\\"), r#"m\u{1b}[2J\n\u{202e}"ü\"#);
    }

    #[test]
    fn times_are_rounded() {
        let spans = [0.0012, 0.128, 3.0, -61.25, 600.0, 86_400.0, 864_000.0].map(span);
        assert_eq!(spans, ["1.2 ms", "128 ms", "3 s", "61.3 s", "10 minutes", "24 hours", "10 days"]);
    }
}
