//! The configuration reference: the configuration file keys and environment variables of both stores.

use clap::{Arg, CommandFactory as _};
use kontiki_etcd_member::flags::{self, Flag, Kind};

use super::markdown::{self, code, heading, item};
use super::{options, page, source};

// The table of nested keys is private to its crate and has no dependencies, so it is compiled here a second time.
#[path = "../../../etcd-member/src/flags/file/maps.rs"]
mod maps;

const TEMPLATE: &str = include_str!("templates/configuration.md.in");

/// Flags that are not keys: a configuration file can neither name another file nor ask for a check.
const NOT_KEYS: [&str; 2] = ["config-file", "check-config"];

/// The code with which a member or a store reads its environment.
const READERS: [&str; 4] =
    ["crates/backups/src", "crates/cli/src", "crates/etcd-member/src", "crates/shards-tools/src/store"];

fn key(name: &str, kind: &str, prefix: &str, description: &str) -> String {
    let variable = options::variable(prefix, name);
    item(&format!("{} ({kind}): {description} Environment variable: {}.", code(name), code(&variable)))
}

fn etcd_keys() -> String {
    let mut out = String::new();
    for (title, group) in flags::help::groups() {
        let mut list = String::new();
        for flag in group.iter() {
            if options::has_effect(flag) && !NOT_KEYS.contains(&flag.name) {
                list.push_str(&key(flag.name, etcd_type(flag), "ETCD_", &options::describe_server_flag(flag)));
            }
        }
        if !list.is_empty() {
            out.push_str(&heading(3, &markdown::text(title)));
            out.push_str(&list);
        }
    }
    out
}

fn etcd_type(flag: &Flag) -> &'static str {
    match flag.kind {
        Kind::Text | Kind::Anything => "string",
        Kind::Bool => "boolean",
        Kind::Duration => "duration",
        Kind::Unsigned | Kind::Signed => "integer",
        Kind::List => "list",
    }
}

fn nested_keys() -> String {
    let mut out = String::from("| Nested key | Top-level key |\n|---|---|\n");
    for (map, keys) in maps::MAPS {
        for (key, flag) in keys.iter() {
            out.push_str(&format!("| `{map}.{key}` | `{flag}` |\n"));
        }
    }
    out
}

fn sharded_keys() -> String {
    let mut program = crate::Arguments::command();
    program.build();
    let store = program.find_subcommand("store").expect("the binary has the command store");
    let mut out = String::new();
    let mut current_title = "";
    for arg in store.get_arguments() {
        let name = arg.get_long().expect("the store has no positional arguments");
        if !options::is_documented(arg) || NOT_KEYS.contains(&name) {
            continue;
        }
        let title = arg.get_help_heading().unwrap_or("General");
        if title != current_title {
            out.push_str(&heading(3, &markdown::text(title)));
            current_title = title;
        }
        let mut description = options::describe(arg);
        if options::is_switch(arg) {
            description.push_str(" Default: `false`.");
        }
        out.push_str(&key(name, sharded_type(arg), "KONTIKI_STORE_", &description));
    }
    out
}

fn sharded_type(arg: &Arg) -> &'static str {
    if options::is_switch(arg) {
        return "boolean";
    }
    if arg.get_value_delimiter().is_some() {
        return "list";
    }
    match options::placeholder(arg).as_str() {
        "N" | "ID" => "integer",
        "SIZE" => "size",
        "DURATION" => "duration",
        _ => "string",
    }
}

/// True for a name such as `AWS_REGION`, unless Cargo sets it at compile time.
fn is_variable(name: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
    name.contains('_') && name.split('_').all(is_word) && !name.starts_with("CARGO_")
}

#[test]
fn the_page_describes_every_key() {
    let text = page::fill(TEMPLATE, |name| match name {
        "etcd-keys" => etcd_keys(),
        "nested-keys" => nested_keys(),
        "sharded-keys" => sharded_keys(),
        other => panic!("unknown placeholder {other}"),
    });
    page::finish("docs/reference/configuration.md", &text);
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
