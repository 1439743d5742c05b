//! Checks that `feature-matrix.md` has no empty cell, and that every test that it or `guards.md` names exists.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const PAGE: &str = "crates/kontiki/tests/feature-matrix.md";
const HEADER: &str =
    "| feature | backup | restore | forced recovery | member replacement | upgrade | health | packages |";
/// The heading of the table that gives each label its file and test.
const TESTS_HEADING: &str = "\n## Tests\n";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

/// The rows of all tables in a text, each with its table's header.
fn rows(text: &str) -> Vec<(&str, Vec<&str>)> {
    let tables = text.split("\n\n").map(str::trim).filter(|paragraph| paragraph.starts_with('|'));
    let mut rows = Vec::new();
    for table in tables {
        let header = table.lines().next().unwrap();
        rows.extend(table.lines().skip(2).map(|row| (header, cells(row))));
    }
    rows
}

/// True if the source has a function of this name with a test attribute.
fn has_rust_test(source: &str, name: &str) -> bool {
    let lines: Vec<&str> = source.lines().map(str::trim).collect();
    let signature = format!("fn {name}(");
    lines.iter().enumerate().filter(|(_, line)| line.contains(&signature)).any(|(at, _)| {
        let mut attributes = lines[..at].iter().rev().take_while(|line| line.starts_with("#["));
        attributes.any(|line| *line == "#[test]" || line.starts_with("#[tokio::test"))
    })
}

/// True if `for_all_products!` makes tests of this scenario of the guarantees.
fn has_scenario(source: &str, name: &str) -> bool {
    let Some((_, arguments)) = source.split_once("\nfor_all_products!(") else { return false };
    arguments.split_once(");").unwrap().0.split(',').any(|scenario| scenario.trim() == name)
}

/// True if a file has this test, or if a script has this step or function.
fn has_test(file: &str, source: &str, name: &str) -> bool {
    if file.ends_with(".rs") {
        has_rust_test(source, name) || has_scenario(source, name)
    } else {
        source.contains(name)
    }
}

/// Everything that is wrong with the page. `read` returns the content of a file in the repository.
fn mistakes(page: &str, read: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let (matrices, tests) = page.split_once(TESTS_HEADING).unwrap();
    let mut mistakes = Vec::new();
    let mut used = BTreeSet::new();
    for (header, row) in rows(matrices) {
        if header != HEADER || row.len() != cells(HEADER).len() {
            mistakes.push(format!("the row {:?} needs exactly one cell for each operation", row[0]));
        }
        used.extend(row[1..].iter().copied().filter(|cell| !["**none**", "n/a"].contains(cell)));
    }
    let mut defined = BTreeSet::new();
    for (_, row) in rows(tests) {
        let [label, file, name] = row[..] else { panic!("{row:?} must have a label, a file and a test") };
        let file = file.trim_matches('`');
        let name = name.trim_matches('`');
        if !read(file).is_some_and(|source| has_test(file, &source, name)) {
            mistakes.push(format!("{file} has no test {name}"));
        }
        if !defined.insert(label) || !used.contains(label) {
            mistakes.push(format!("the label {label:?} is defined twice, or no cell uses it"));
        }
    }
    let unknown = used.iter().filter(|label| !defined.contains(*label));
    mistakes.extend(unknown.map(|label| format!("the cell {label:?} is not **none**, n/a or the label of a test")));
    mistakes
}

#[test]
fn every_cell_names_an_existing_test_or_says_that_there_is_none() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).ok();
    let mistakes = mistakes(&read(PAGE).unwrap(), read);
    assert!(mistakes.is_empty(), "{PAGE}:\n{}", mistakes.join("\n"));
}

#[test]
fn every_guard_names_an_existing_test() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).unwrap_or_default();
    let page = read("crates/kontiki/tests/guards.md");
    let guards = rows(&page);
    assert!(!guards.is_empty());
    for (_, row) in guards {
        let [_, _, _, file, name] = row[..] else { panic!("{row:?} must have five cells") };
        let file = file.trim_matches('`');
        assert!(has_test(file, &read(file), name.trim_matches('`')), "{file} has no test {name}");
    }
}

#[test]
fn mistakes_in_a_matrix_are_found() {
    let page = format!(
        "{HEADER}\n|-|\n| TLS | good | n/a | n/a | n/a | n/a | n/a | **none** |\n{TESTS_HEADING}\n\
         | label | file | test |\n|-|\n| good | `a.rs` | `works` |\n"
    );
    let read = |file: &str| (file == "a.rs").then(|| "fn helper() {}\n#[test]\nfn works() {}".to_owned());
    assert_eq!(mistakes(&page, read), [""; 0]);
    for (right, wrong, expected) in [
        ("`works`", "`renamed`", "a.rs has no test renamed"),
        ("`works`", "`helper`", "a.rs has no test helper"),
        ("`a.rs`", "`b.rs`", "b.rs has no test works"),
        ("**none**", "", "the cell \"\" is not"),
        (" **none** |", "", "exactly one cell"),
        ("| TLS | good", "| TLS | n/a", "no cell uses it"),
    ] {
        let found = mistakes(&page.replace(right, wrong), read);
        assert!(found.len() == 1 && found[0].contains(expected), "{wrong:?}: {found:?}");
    }
}
