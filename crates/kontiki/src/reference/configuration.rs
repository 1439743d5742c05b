//! The configuration reference: the format of both stores' files, and the environment variables that have no flag.
//! The keys themselves are flags, which the command reference describes.

use super::markdown::code;
use super::{page, source};

// The table of nested keys is private to its crate and has no dependencies, so it is compiled here a second time.
#[path = "../../../etcd-member/src/flags/file/maps.rs"]
mod maps;

const TEMPLATE: &str = include_str!("templates/configuration.md.in");

/// The code with which a member or a store reads its environment.
const READERS: [&str; 4] =
    ["crates/backups/src", "crates/cli/src", "crates/etcd-member/src", "crates/shards-tools/src/store"];

fn nested_keys() -> String {
    let mut out = String::from("| Nested key | Top-level key |\n|---|---|\n");
    for (map, keys) in maps::MAPS {
        for (key, flag) in keys.iter() {
            out.push_str(&format!("| `{map}.{key}` | `{flag}` |\n"));
        }
    }
    out
}

/// True for a name such as `AWS_REGION`, unless Cargo sets it at compile time.
fn is_variable(name: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
    name.contains('_') && name.split('_').all(is_word) && !name.starts_with("CARGO_")
}

#[test]
fn the_page_lists_every_nested_key() {
    page::finish("docs/reference/configuration.md", &page::fill(TEMPLATE, |_| nested_keys()));
}

#[test]
fn the_template_describes_every_variable_that_is_not_a_flag() {
    let mut count = 0;
    for directory in READERS {
        for path in source::rust_files(directory) {
            for name in source::strings(&source::code(&path)) {
                if is_variable(&name) {
                    assert!(TEMPLATE.contains(&code(&name)), "describe {name} from {path} in configuration.md.in");
                    count += 1;
                }
            }
        }
    }
    assert!(count > 20, "the search found only {count} variables");
}
