//! Turns plain text from the code into Markdown.

/// Prose is wrapped at this column.
const WIDTH: usize = 120;

/// A code span.
pub fn code(plain: &str) -> String {
    if plain.contains('`') { format!("`` {plain} ``") } else { format!("`{plain}`") }
}

/// Code spans, separated by commas.
pub fn codes<T: AsRef<str>>(names: &[T]) -> String {
    let spans: Vec<String> = names.iter().map(|name| code(name.as_ref())).collect();
    spans.join(", ")
}

/// Escapes plain text and joins its lines. Text in backticks stays code, and flags and identifiers become code.
pub fn text(plain: &str) -> String {
    let line = plain.split_whitespace().collect::<Vec<&str>>().join(" ");
    if line.matches('`').count() % 2 == 1 {
        return escape(&line);
    }
    let mut out = String::new();
    for (index, part) in line.split('`').enumerate() {
        if index % 2 == 1 {
            out.push_str(&code(part));
        } else {
            let words: Vec<String> = part.split(' ').map(word).collect();
            out.push_str(&words.join(" "));
        }
    }
    out
}

/// A flag must be code, because smart punctuation would turn its two hyphens into a dash. So must a sample URL, which
/// would become a link.
fn word(plain: &str) -> String {
    let rest = plain.trim_start_matches(['(', '"', '\'']);
    let name = rest.trim_end_matches(['.', ',', ';', ':', ')', '"', '\'']);
    if !name.starts_with("--") && !name.contains('_') && !name.contains("://") {
        return escape(plain);
    }
    let before = &plain[..plain.len() - rest.len()];
    let after = &rest[name.len()..];
    format!("{before}{}{after}", code(name))
}

fn escape(plain: &str) -> String {
    let mut out = String::new();
    for character in plain.chars() {
        if "\\`*_[]<>|&~$".contains(character) {
            out.push('\\');
        }
        out.push(character);
    }
    out
}

/// Like [`text`], but ends with a period. Empty text stays empty.
pub fn sentence(plain: &str) -> String {
    let mut out = text(plain);
    if !out.is_empty() && !out.ends_with(['.', ':', '?', '!']) {
        out.push('.');
    }
    out
}

/// Like [`text`], for a table, where `|` ends the cell even inside a code span.
pub fn cell(plain: &str) -> String {
    text(plain).replace("\\|", "|").replace('|', "\\|")
}

pub fn heading(level: usize, markdown: &str) -> String {
    format!("\n{} {markdown}\n\n", "#".repeat(level))
}

pub fn paragraph(markdown: &str) -> String {
    format!("\n{}\n\n", wrap(markdown, "", ""))
}

/// An item of a bulleted list.
pub fn item(markdown: &str) -> String {
    format!("{}\n", wrap(markdown, "- ", "  "))
}

/// A fenced code block.
pub fn block(language: &str, plain: &str) -> String {
    format!("\n```{language}\n{}\n```\n\n", plain.trim_end())
}

/// Converts the text of `--help`, in which examples and tables are indented.
pub fn help(plain: &str) -> String {
    let mut out = String::new();
    let mut lines = plain.lines().peekable();
    while let Some(first) = lines.next() {
        if first.trim().is_empty() {
            continue;
        }
        let mut run = vec![first];
        if is_preformatted(first) {
            while let Some(line) = lines.next_if(|line| line.is_empty() || is_preformatted(line)) {
                run.push(line);
            }
            let run: Vec<&str> = run.into_iter().map(|line| line.strip_prefix("  ").unwrap_or(line)).collect();
            out.push_str(&block("text", &run.join("\n")));
        } else {
            while let Some(line) = lines.next_if(|line| !line.is_empty() && !is_preformatted(line)) {
                run.push(line);
            }
            out.push_str(&paragraph(&sentence(&run.join(" "))));
        }
    }
    out
}

fn is_preformatted(line: &str) -> bool {
    line.starts_with(' ') || line.starts_with("Usage: ") || line.starts_with("Example: ")
}

fn wrap(markdown: &str, first_prefix: &str, prefix: &str) -> String {
    let mut out = first_prefix.to_owned();
    let mut column = first_prefix.len();
    for (index, chunk) in chunks(markdown).iter().enumerate() {
        let length = chunk.chars().count();
        if index > 0 && column + 1 + length > WIDTH {
            out.push('\n');
            out.push_str(prefix);
            column = prefix.len();
        } else if index > 0 {
            out.push(' ');
            column += 1;
        }
        out.push_str(chunk);
        column += length;
    }
    out
}

/// Splits Markdown where a line may break: outside code spans, and not before a word that could start a list or a
/// heading, such as `-`, `1.` or `#`.
fn chunks(markdown: &str) -> Vec<String> {
    let mut chunks: Vec<String> = Vec::new();
    let mut is_in_code = false;
    for word in markdown.split_whitespace() {
        let is_safe = word.starts_with(|first: char| first.is_alphabetic() || "`[(".contains(first));
        match chunks.last_mut() {
            Some(chunk) if is_in_code || !is_safe => {
                chunk.push(' ');
                chunk.push_str(word);
            }
            _ => chunks.push(word.to_owned()),
        }
        is_in_code ^= word.matches('`').count() % 2 == 1;
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_escaped_outside_code() {
        assert_eq!(text("a | b <c> * [d]"), r"a \| b \<c\> \* \[d\]");
        assert_eq!(text("run `ls *_x` now"), "run `ls *_x` now");
        assert_eq!(text("an odd ` and a_b"), r"an odd \` and a\_b");
        assert_eq!(cell("a | `b|c`"), r"a \| `b\|c`");
    }

    #[test]
    fn flags_and_identifiers_become_code() {
        assert_eq!(sentence("Set it (--data-dir), or ETCD_DATA_DIR"), "Set it (`--data-dir`), or `ETCD_DATA_DIR`.");
    }

    #[test]
    fn indented_help_becomes_a_code_block() {
        assert_eq!(help("Examples:\n  a *\n\n  b\n\nMore"), "\nExamples:\n\n\n```text\na *\n\nb\n```\n\n\nMore.\n\n");
    }

    #[test]
    fn a_line_never_breaks_inside_code_or_before_a_list_marker() {
        assert_eq!(chunks("a `b c` d - 1. e"), ["a", "`b c`", "d - 1.", "e"]);
        let long = "x".repeat(WIDTH - 4);
        assert_eq!(item(&format!("{long} yes")), format!("- {long}\n  yes\n"));
    }
}
