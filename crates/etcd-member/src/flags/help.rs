//! The text of the server's `--help`: the flags that have an effect, in groups. `--help-all` also shows the others.

use std::fmt::Write as _;

use super::{Effect, Flag, Kind, table, unused};

/// Column of the descriptions, and the width of the text.
const TEXT_COLUMN: usize = 38;
const WIDTH: usize = 112;

/// The text in front of the flags.
pub const USAGE: &str = "\
Run one member of a cluster.

Usage: kontiki server [FLAGS]      (the word `server` can be left out)

All flags of etcd are accepted, with one dash or two. Each can also be set by a variable (for --data-dir: ETCD_DATA_DIR)
or in a settings file (--config-file). A flag wins over its variable. Values in brackets are the defaults; a switch that
is on by default is turned off by --NAME=false.

Example: kontiki server --name m0 --data-dir /var/lib/kontiki

Instead of running a member:
  --help                              Show the flags that have an effect
  --help-all                          Show all flags, with those of etcd that have no effect here
  --version                           Show the version
  --check-config                      Check the settings, and show them in the form of a settings file
";

/// The text of `--help`.
pub fn help() -> String {
    let mut text = USAGE.to_owned();
    table::GROUPS.iter().for_each(|(title, flags)| group(&mut text, title, flags));
    let hidden: usize = unused::GROUPS.iter().map(|(_, flags)| flags.len()).sum();
    let _ = writeln!(text, "\nAnother {hidden} flags of etcd have no effect or are refused: see --help-all.");
    text
}

/// The text of `--help-all`.
pub fn help_all() -> String {
    let mut text = USAGE.to_owned();
    groups().for_each(|(title, flags)| group(&mut text, title, flags));
    text
}

/// All flags in their groups, each with its title. Those without an effect come last.
pub fn groups() -> impl Iterator<Item = &'static (&'static str, &'static [Flag])> {
    table::GROUPS.iter().chain(unused::GROUPS)
}

fn group(text: &mut String, title: &str, flags: &[Flag]) {
    let _ = writeln!(text, "\n{title}:");
    for flag in flags {
        let name = format!("  --{} {}", flag.name, takes(flag));
        let name = name.trim_end();
        let mut lines = wrapped(&explanation(flag), WIDTH - TEXT_COLUMN).into_iter();
        let beside = if name.len() < TEXT_COLUMN { lines.next().unwrap_or_default() } else { String::new() };
        let _ = writeln!(text, "{}", format!("{name:TEXT_COLUMN$}{beside}").trim_end());
        for line in lines {
            let _ = writeln!(text, "{:TEXT_COLUMN$}{line}", "");
        }
    }
}

/// The placeholder for the value of a flag.
pub fn takes(flag: &Flag) -> &'static str {
    let ends = |ends: &[&str]| ends.iter().any(|end| flag.name.ends_with(end));
    match flag.kind {
        Kind::Bool | Kind::Anything => "",
        Kind::Duration => "TIME",
        Kind::Unsigned | Kind::Signed => "NUMBER",
        Kind::List if ends(&["-urls", "-endpoints"]) => "URLS",
        Kind::List => "LIST",
        Kind::Text if ends(&["-file", "discovery-cert", "discovery-key", "-cacert"]) => "FILE",
        Kind::Text if ends(&["-dir"]) => "DIRECTORY",
        Kind::Text => "TEXT",
    }
}

/// What a flag does, with its default.
pub fn explanation(flag: &Flag) -> String {
    let text = match flag.effect {
        Effect::Used => flag.help.to_owned(),
        Effect::Own => format!("{}. Not in etcd", flag.help),
        Effect::Differs(how) => format!("{} ({how})", flag.help),
        Effect::Idle(why) | Effect::Refused(why) => return why.to_owned(),
    };
    match flag.default {
        "" | "false" => text,
        default => format!("{text} [{default}]"),
    }
}

fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is always a line");
        if line.is_empty() {
            line.push_str(word);
        } else if line.chars().count() + 1 + word.chars().count() <= width {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(word.to_owned());
        }
    }
    lines
}
