//! Reads the repository's own files, for the facts that no crate exports. Paths are relative to the repository's root.

use std::path::{Path, PathBuf};

/// The absolute path of a file in the repository.
pub fn absolute(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

pub fn read(path: &str) -> String {
    std::fs::read_to_string(absolute(path)).unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}

/// All files below a directory, sorted. Hidden files and build output are omitted.
pub fn files(directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(absolute(directory));
    let entries = entries.unwrap_or_else(|error| panic!("cannot list {directory}: {error}"));
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.expect("a directory entry is readable");
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "target" || name == "node_modules" {
            continue;
        }
        let path = format!("{directory}/{name}");
        if entry.path().is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The Rust files below a directory, except those that contain only tests.
pub fn rust_files(directory: &str) -> Vec<String> {
    let mut found = files(directory);
    found.retain(|path| path.ends_with(".rs") && !path.ends_with("/tests.rs") && !path.contains("/tests/"));
    found
}

/// The name of a file, without its directory and its extension.
pub fn stem(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.split('.').next().unwrap_or(name)
}

/// The text of a Rust file, without the tests at its end.
pub fn code(path: &str) -> String {
    let mut text = read(path);
    if let Some(tests) = text.find("#[cfg(test)]\nmod tests {") {
        text.truncate(tests);
    }
    text
}

/// The text of a function that is defined at the top level of a file.
pub fn function(path: &str, name: &str) -> String {
    let code = code(path);
    let start = code.find(&format!("fn {name}(")).unwrap_or_else(|| panic!("{path} has no function {name}"));
    let length = code[start..].find("\n}\n").expect("a function ends");
    code[start..start + length].to_owned()
}

/// The identifier at the start of a text.
pub fn identifier(text: &str) -> &str {
    let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    &text[..end.unwrap_or(text.len())]
}

/// The string literals in Rust code, except those in comments.
pub fn strings(code: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = code;
    while let Some(first) = rest.chars().next() {
        if rest.starts_with("//") {
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
        } else if let Some(after) = rest.strip_prefix("'\"'") {
            rest = after;
        } else if let Some(raw) = rest.strip_prefix("r#\"") {
            let (literal, after) = raw.split_once("\"#").expect("a raw string ends");
            found.push(literal.to_owned());
            rest = after;
        } else if let Some(quoted) = rest.strip_prefix('"') {
            let (literal, after) = string(quoted);
            found.push(literal);
            rest = after;
        } else {
            rest = &rest[first.len_utf8()..];
        }
    }
    found
}

/// Reads a string literal from just after its opening quote. Returns its value and the code that follows it.
fn string(code: &str) -> (String, &str) {
    let mut value = String::new();
    let mut characters = code.chars();
    loop {
        match characters.next().expect("a string literal ends") {
            '"' => return (value, characters.as_str()),
            '\\' => match characters.next().expect("an escape sequence ends") {
                '\n' => characters = characters.as_str().trim_start().chars(),
                'n' => value.push('\n'),
                other => value.push(other),
            },
            other => value.push(other),
        }
    }
}

/// The value that an integer constant has in a release build.
pub fn constant(path: &str, name: &str) -> u64 {
    let code = code(path);
    let start = code.find(&format!("const {name}: ")).unwrap_or_else(|| panic!("{path} has no constant {name}"));
    let definition = code[start..].split(';').next().unwrap_or_default();
    let (_, expression) = definition.split_once('=').expect("a constant has a value");
    // Some limits are smaller in tests: `if cfg!(test) { 8 } else { 50_000 }`.
    let expression = match expression.split_once("else {") {
        Some((_, otherwise)) => otherwise.trim_end().trim_end_matches('}'),
        None => expression,
    };
    // The only constant that a documented limit is derived from.
    let request_bytes = kontiki_shards::REQUEST_BYTES_MAX.to_string();
    let expression = expression.replace("kontiki_shards::REQUEST_BYTES_MAX", &request_bytes);
    evaluate(&expression).unwrap_or_else(|| panic!("cannot evaluate {name} in {path}: {expression}"))
}

/// Evaluates integers that are combined with `<<`, `+`, `-`, `*` and parentheses.
fn evaluate(expression: &str) -> Option<u64> {
    if let Some((before, after)) = expression.split_once(')') {
        let (before, inner) = before.rsplit_once('(')?;
        return evaluate(&format!("{before}{}{after}", evaluate(inner)?));
    }
    // The operator with the lowest precedence is applied last, so it splits the expression first.
    if let Some((left, right)) = expression.rsplit_once("<<") {
        return Some(evaluate(left)? << evaluate(right)?);
    }
    if let Some((left, right)) = expression.rsplit_once('+') {
        return evaluate(left)?.checked_add(evaluate(right)?);
    }
    if let Some((left, right)) = expression.rsplit_once('-') {
        return evaluate(left)?.checked_sub(evaluate(right)?);
    }
    if let Some((left, right)) = expression.rsplit_once('*') {
        return evaluate(left)?.checked_mul(evaluate(right)?);
    }
    expression.trim().replace('_', "").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_found_in_code_and_not_in_comments() {
        let code = "f(\"a//b\", '\"'); // \"comment\"\ng(\"one \\\n     \\\"two\\\"\", r#\"{\"c\"}\"#)";
        assert_eq!(strings(code), ["a//b", "one \"two\"", "{\"c\"}"]);
    }

    #[test]
    fn expressions_follow_the_precedence_of_rust() {
        assert_eq!(evaluate("100_000"), Some(100_000));
        assert_eq!(evaluate("3 * 512 * 1024"), Some(1_572_864));
        assert_eq!(evaluate("(1 << 24) - 2"), Some(16_777_214));
        assert_eq!(evaluate("1 + 1 << 2 * 2"), Some(32));
        assert_eq!(evaluate("OTHER + 1"), None);
    }
}
