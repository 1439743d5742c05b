//! Fills in a page's template, and then compares the page with the repository or writes it.

use super::{markdown, source};

/// The `cargo xtask` task that writes the reference.
const TASK: &str = "reference";

/// True if `cargo xtask TASK` asks for its pages to be written, which it does by setting `KONTIKI_WRITE_TASK`.
fn is_writing(task: &str) -> bool {
    std::env::var_os(format!("KONTIKI_WRITE_{}", task.to_uppercase())).is_some()
}

/// Fails unless the file at `path` contains `expected`. Under `cargo xtask TASK`, it writes the file instead.
pub fn compare_or_write(task: &str, path: &str, expected: &str) {
    let file = source::absolute(path);
    if is_writing(task) {
        let directory = file.parent().expect("a page is in a directory");
        std::fs::create_dir_all(directory).unwrap_or_else(|error| panic!("cannot create {path}: {error}"));
        std::fs::write(&file, expected).unwrap_or_else(|error| panic!("cannot write {path}: {error}"));
        return;
    }
    let written = std::fs::read_to_string(&file).unwrap_or_default();
    for (index, (written, expected)) in written.lines().zip(expected.lines()).enumerate() {
        assert_eq!(written, expected, "{path}, line {}, is out of date: run `cargo xtask {task}`", index + 1);
    }
    assert!(written == expected, "{path} is missing, too short or too long: run `cargo xtask {task}`");
}

/// Completes a page of the reference, and compares or writes it.
pub fn finish(path: &str, body: &str) {
    let notice = "This page is generated from the code by `cargo xtask reference`. Do not edit it by hand; its \
                  templates are in `crates/kontiki/src/reference/templates`.";
    let mut text = format!("{}\n\n---\n\n{}", body.trim(), markdown::paragraph(notice));
    while text.contains("\n\n\n") {
        text = text.replace("\n\n\n", "\n\n");
    }
    compare_or_write(TASK, path, &format!("{}\n", text.trim_end()));
}

/// Replaces each `{{NAME}}` with what `part` returns for the name.
pub fn fill(template: &str, part: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").expect("a placeholder ends");
        text.push_str(before);
        text.push_str(&part(name.trim()));
        rest = after;
    }
    text.push_str(rest);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_once() {
        assert_eq!(fill("a {{b}} c {{ d }}.", |name| name.to_uppercase() + "{{"), "a B{{ c D{{.");
    }

    #[test]
    #[should_panic(expected = "run `cargo xtask example`")]
    fn a_page_that_differs_fails_and_names_the_task() {
        compare_or_write("example", "README.md", "# Another page\n");
    }
}
