//! The command reference: an index, and a page for each top-level command with all of its subcommands.

use std::collections::BTreeMap;

use clap::{Arg, Command};

use super::markdown::{self, code, codes, heading, item, paragraph, sentence};
use super::repeats::{self, Entry, Repeats};
use super::{options, page, server, source};

const TEMPLATE: &str = include_str!("templates/commands.md.in");
const DIRECTORY: &str = "docs/reference/commands";

/// These pages are generated first, so that they describe the client and S3 flags that other commands share.
const FIRST_PAGES: [&str; 2] = ["ctl", "backup"];

/// The text of each page, by the name of its top-level command.
pub type Pages = BTreeMap<String, String>;

/// The position of a command in the tree of commands.
struct Position<'a> {
    /// The command's full name, such as `kontiki ctl get`.
    name: String,
    /// The command directly above it. None for a top-level command.
    parent: Option<&'a Command>,
}

/// The binary's complete tree of commands.
pub fn program() -> Command {
    let mut program = crate::command_line().disable_help_subcommand(true);
    program.build();
    program
}

pub fn pages(program: &Command) -> Pages {
    let mut commands = subcommands(program);
    commands.sort_by_key(|command| {
        FIRST_PAGES.iter().position(|&first| first == command.get_name()).unwrap_or(FIRST_PAGES.len())
    });
    let mut repeats = Repeats::default();
    let mut pages = Pages::new();
    for command in commands {
        let word = command.get_name();
        let position = Position { name: format!("kontiki {word}"), parent: None };
        let text = if word == "server" { server::page() } else { section(command, &position, &mut repeats) };
        pages.insert(word.to_owned(), text);
    }
    pages
}

pub fn subcommands(command: &Command) -> Vec<&Command> {
    command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).collect()
}

fn summary(command: &Command) -> String {
    sentence(&command.get_about().map(ToString::to_string).unwrap_or_default())
}

/// The section of a command, followed by the sections of its subcommands.
fn section(command: &Command, position: &Position<'_>, repeats: &mut Repeats) -> String {
    let level = if position.parent.is_none() { 1 } else { 2 };
    let mut out = heading(level, &position.name);
    out.push_str(&introduction(command));
    out.push_str(&subcommand_links(command, &position.name));
    out.push_str(&notes(command, &position.name, repeats));
    if position.name == "kontiki store" {
        out.push_str(&paragraph(options::CONFIGURATION_NOTE));
    }
    out.push_str(&arguments(command, position, repeats));
    for subcommand in subcommands(command) {
        let name = format!("{} {}", position.name, subcommand.get_name());
        out.push_str(&section(subcommand, &Position { name, parent: Some(command) }, repeats));
    }
    out
}

fn subcommand_links(command: &Command, name: &str) -> String {
    let anchor = name.replace(' ', "-");
    let words = subcommands(command).into_iter().map(Command::get_name);
    let links: Vec<String> = words.map(|word| format!("[{}](#{anchor}-{word})", code(word))).collect();
    if links.is_empty() { String::new() } else { paragraph(&format!("Subcommands: {}.", links.join(", "))) }
}

/// The notes and examples at the end of a command's help. Each page shows the same notes only once.
fn notes(command: &Command, name: &str, repeats: &mut Repeats) -> String {
    let Some(help) = command.get_after_long_help().or(command.get_after_help()) else { return String::new() };
    let text = markdown::help(&help.to_string());
    match repeats.earlier_command(name, &text) {
        Some(earlier) if repeats::page_of(&earlier) == repeats::page_of(name) => {
            paragraph(&format!("See the notes on {}.", repeats::link(&earlier)))
        }
        _ => text,
    }
}

/// The description, the usage and the aliases of a command.
fn introduction(command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let mut out = markdown::help(&about);
    let usage = command.clone().render_usage().to_string();
    let forms: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    out.push_str(&markdown::block("text", &forms.join("\n")));
    let aliases: Vec<&str> = command.get_all_aliases().collect();
    if !aliases.is_empty() {
        out.push_str(&paragraph(&format!("Also available as {}.", codes(&aliases))));
    }
    out
}

/// The documented arguments of a command, except the global options that clap has copied from its parent.
fn own_arguments<'a>(command: &'a Command, parent: Option<&Command>) -> Vec<&'a Arg> {
    let mut own = Vec::new();
    for arg in command.get_arguments() {
        let is_in_parent = parent.is_some_and(|parent| {
            parent.get_arguments().any(|other| other.is_global_set() && other.get_id() == arg.get_id())
        });
        let is_inherited = arg.is_global_set() && is_in_parent;
        if options::is_documented(arg) && !is_inherited {
            own.push(arg);
        }
    }
    own
}

/// The arguments in the same groups as in `--help`.
fn arguments(command: &Command, position: &Position<'_>, repeats: &mut Repeats) -> String {
    let own = own_arguments(command, position.parent);
    let mut titles = vec!["Arguments", "Options"];
    for &arg in &own {
        if !titles.contains(&title(arg)) {
            titles.push(title(arg));
        }
    }
    let mut out = String::new();
    for current in titles {
        let group: Vec<&Arg> = own.iter().copied().filter(|arg| title(arg) == current).collect();
        if group.is_empty() {
            continue;
        }
        // In a subcommand, a heading would fill the search results with sections named "Options".
        match (position.parent, current) {
            (None, _) => out.push_str(&heading(2, &markdown::text(current))),
            (Some(_), "Arguments" | "Options") => {}
            (Some(_), _) => out.push_str(&paragraph(&format!("{}:", markdown::text(current)))),
        }
        if command.has_subcommands() && group.iter().any(|arg| arg.is_global_set()) {
            assert!(group.iter().all(|arg| arg.is_global_set()), "{} mixes global and other options", position.name);
            out.push_str(&paragraph("These options apply to every subcommand:"));
        }
        let entries: Vec<Entry> = group.iter().map(|arg| entry(arg, variable(command, &position.name, arg))).collect();
        out.push_str(&repeats.list(&position.name, &entries));
    }
    out
}

fn title(arg: &Arg) -> &str {
    if arg.is_positional() { "Arguments" } else { arg.get_help_heading().unwrap_or("Options") }
}

fn entry(arg: &Arg, variable: Option<String>) -> Entry {
    let variable = variable.map(|name| format!(" ({})", code(&name))).unwrap_or_default();
    let mut out = format!("{}{variable}: {}", code(&syntax(arg)), options::describe(arg));
    if arg.is_required_set() && !arg.is_positional() {
        out.push_str(" Required.");
    }
    let aliases: Vec<String> =
        arg.get_all_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")).collect();
    if !aliases.is_empty() {
        out.push_str(&format!(" Also available as {}.", codes(&aliases)));
    }
    Entry { flag: arg.get_long().map(|long| format!("--{long}")), text: out }
}

/// How an argument is written, such as `-w, --write-out FORMAT`.
fn syntax(arg: &Arg) -> String {
    let placeholder = options::placeholder(arg);
    if arg.is_positional() {
        return placeholder;
    }
    let mut names: Vec<String> = Vec::new();
    names.extend(arg.get_short().map(|short| format!("-{short}")));
    names.extend(arg.get_long().map(|long| format!("--{long}")));
    let names = names.join(", ");
    let is_value_optional = arg.get_num_args().is_some_and(|count| count.min_values() == 0);
    if options::is_switch(arg) {
        names
    } else if is_value_optional {
        format!("{names}[={placeholder}]")
    } else {
        format!("{names} {placeholder}")
    }
}

/// The environment variable that sets an argument of the command with this full name.
pub fn variable(command: &Command, name: &str, arg: &Arg) -> Option<String> {
    if let Some(variable) = arg.get_env() {
        return Some(variable.to_string_lossy().into_owned());
    }
    let flag = arg.get_long()?;
    // `kontiki store` reads its variables itself, so clap does not know them.
    if name == "kontiki store" {
        return Some(options::variable("KONTIKI_STORE_", flag));
    }
    // The etcd client hides a variable from clap while its value is empty or invalid. The page must not depend on the
    // environment, so the source decides. Only the commands that use this client have a global `--discovery-srv`.
    let uses_client =
        command.get_arguments().any(|other| other.is_global_set() && other.get_long() == Some("discovery-srv"));
    if !uses_client || !arg.is_global_set() {
        return None;
    }
    let variable = options::variable("ETCDCTL_", flag);
    let declared = source::strings(&source::code("crates/etcd-client/src/settings.rs"));
    declared.contains(&variable).then_some(variable)
}

#[test]
#[cfg_attr(not(feature = "playground"), ignore = "the reference describes a build with the default features")]
fn the_pages_describe_every_command() {
    let program = program();
    let pages = pages(&program);
    let mut index = String::new();
    let mut paths = Vec::new();
    for command in subcommands(&program) {
        let word = command.get_name();
        let name = format!("kontiki {word}");
        index.push_str(&item(&format!("[{}](commands/{word}.md): {}", code(&name), summary(command))));
        let path = format!("{DIRECTORY}/{word}.md");
        page::finish(&path, &pages[word]);
        paths.push(path);
    }
    page::finish("docs/reference/commands.md", &page::fill(TEMPLATE, |_| index.clone()));

    let mut obsolete = source::files(DIRECTORY);
    obsolete.retain(|path| !paths.contains(path));
    assert!(obsolete.is_empty(), "remove the pages of commands that do not exist: {obsolete:?}");
}
