//! The command reference: an index, and a page for each top-level command with all of its subcommands.

use clap::{Arg, Command};
use kontiki_etcd_member::flags::help;

use super::markdown::{self, code, codes, heading, item, paragraph, sentence};
use super::{options, page, source};

const TEMPLATE: &str = include_str!("templates/commands.md.in");
const DIRECTORY: &str = "docs/reference/commands";

/// The position of a command in the tree of commands.
struct Position<'a> {
    /// The command's full name, such as `kontiki ctl get`.
    name: String,
    /// The command directly above it. None for a top-level command.
    parent: Option<&'a Command>,
    /// The full names of the commands whose global options it inherits.
    inherits_from: Vec<String>,
}

fn subcommands(command: &Command) -> Vec<&Command> {
    command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).collect()
}

fn summary(command: &Command) -> String {
    sentence(&command.get_about().map(ToString::to_string).unwrap_or_default())
}

/// A link to a command on the same page.
fn link(name: &str) -> String {
    format!("[{}](#{})", code(name), name.replace(' ', "-"))
}

/// The section of a command, followed by the sections of its subcommands.
fn section(command: &Command, position: &Position<'_>) -> String {
    let level = if position.parent.is_none() { 1 } else { 2 };
    let mut out = heading(level, &position.name);
    out.push_str(&introduction(command));
    for subcommand in subcommands(command) {
        let name = format!("{} {}", position.name, subcommand.get_name());
        out.push_str(&item(&format!("{}: {}", link(&name), summary(subcommand))));
    }
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        out.push_str(&markdown::help(&text.to_string()));
    }

    let own = own_arguments(command, position.parent);
    out.push_str(&arguments(command, position, &own));
    for name in &position.inherits_from {
        out.push_str(&paragraph(&format!("The global options of {} also apply.", link(name))));
    }

    let mut inherits_from = position.inherits_from.clone();
    if own.iter().any(|arg| arg.is_global_set()) {
        inherits_from.push(position.name.clone());
    }
    for subcommand in subcommands(command) {
        let name = format!("{} {}", position.name, subcommand.get_name());
        let below = Position { name, parent: Some(command), inherits_from: inherits_from.clone() };
        out.push_str(&section(subcommand, &below));
    }
    out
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

/// The arguments under the same titles as in `--help`.
fn arguments(command: &Command, position: &Position<'_>, own: &[&Arg]) -> String {
    let mut titles = vec!["Arguments", "Options"];
    for &arg in own {
        if !titles.contains(&title(arg)) {
            titles.push(title(arg));
        }
    }
    let mut out = String::new();
    for current in titles {
        let mut list = String::new();
        for &arg in own {
            if title(arg) == current {
                list.push_str(&argument(arg, variable(command, &position.name, arg)));
            }
        }
        if list.is_empty() {
            continue;
        }
        // In a subcommand, a heading would fill the search results with sections named "Options".
        match position.parent {
            None => out.push_str(&heading(2, &markdown::text(current))),
            Some(_) => out.push_str(&paragraph(&format!("{}:", markdown::text(current)))),
        }
        out.push_str(&list);
    }
    out
}

fn title(arg: &Arg) -> &str {
    if arg.is_positional() { "Arguments" } else { arg.get_help_heading().unwrap_or("Options") }
}

fn argument(arg: &Arg, variable: Option<String>) -> String {
    let mut out = format!("{}: {}", code(&syntax(arg)), options::describe(arg));
    if arg.is_required_set() && !arg.is_positional() {
        out.push_str(" Required.");
    }
    let aliases: Vec<String> =
        arg.get_all_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")).collect();
    if !aliases.is_empty() {
        out.push_str(&format!(" Also available as {}.", codes(&aliases)));
    }
    if let Some(variable) = variable {
        out.push_str(&format!(" Environment variable: {}.", code(&variable)));
    }
    item(&out)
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
fn variable(command: &Command, name: &str, arg: &Arg) -> Option<String> {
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

/// The page of `kontiki server`, whose flags are in a table instead of clap.
fn server() -> String {
    let mut out = heading(1, "kontiki server");
    out.push_str(&markdown::help(help::USAGE));
    out.push_str(&paragraph("The [configuration reference](../configuration.md) describes the configuration file."));
    for (title, flags) in help::groups() {
        out.push_str(&heading(2, &markdown::text(title)));
        for flag in flags.iter() {
            let syntax = format!("--{} {}", flag.name, help::takes(flag));
            let mut text = format!("{}: {}", code(syntax.trim_end()), options::describe_server_flag(flag));
            if options::has_effect(flag) {
                text.push_str(&format!(" Environment variable: {}.", code(&options::variable("ETCD_", flag.name))));
            }
            out.push_str(&item(&text));
        }
    }
    out
}

#[test]
#[cfg_attr(not(feature = "playground"), ignore = "the reference describes a build with the default features")]
fn the_pages_describe_every_command() {
    let mut program = crate::command_line().disable_help_subcommand(true);
    program.build();
    let mut index = String::new();
    let mut paths = Vec::new();
    for command in subcommands(&program) {
        let word = command.get_name();
        let name = format!("kontiki {word}");
        index.push_str(&item(&format!("[{}](commands/{word}.md): {}", code(&name), summary(command))));
        let position = Position { name, parent: None, inherits_from: Vec::new() };
        let text = if word == "server" { server() } else { section(command, &position) };
        let path = format!("{DIRECTORY}/{word}.md");
        page::finish(&path, &text);
        paths.push(path);
    }
    page::finish("docs/reference/commands.md", &page::fill(TEMPLATE, |_| index.clone()));

    let mut obsolete = source::files(DIRECTORY);
    obsolete.retain(|path| !paths.contains(path));
    assert!(obsolete.is_empty(), "remove the pages of commands that do not exist: {obsolete:?}");
}
