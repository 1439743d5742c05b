//! The text of the server's `--help`: the flags that have an effect, in groups. `--help-all` also shows the others.

use std::fmt::Write as _;

use super::{Effect, Flag, Kind, find, table, unused};

/// Column of the descriptions, and the width of the text.
const TEXT_COLUMN: usize = 38;
const WIDTH: usize = 112;

/// The text in front of the flags.
pub const USAGE: &str = "\
Run a member of an etcd-compatible cluster.

Usage: kontiki server [FLAGS]      (the `server` subcommand is optional)

Kontiki accepts etcd's flags, with either one or two dashes. Each flag can also be set with an environment variable
(ETCD_DATA_DIR for --data-dir) or in a configuration file (--config-file). A flag takes precedence over its environment
variable. To disable a boolean flag that defaults to true, use --NAME=false. A TIME value is a duration with a unit,
such as 500ms, 10s or 1h30m. A SIZE is a number of bytes, or has a unit, such as 8GiB.

Example: kontiki server --name m0 --data-dir /var/lib/kontiki

These flags print information and exit instead of starting a member:
  -h                                  Show the most important flags
  --help                              Show the flags that have an effect
  --help-all                          Show all flags, including etcd flags that have no effect in Kontiki
  --version                           Show the version
  --check-config                      Validate the configuration and print it as a configuration file
";

/// The flags of `-h`, in groups.
const ESSENTIAL: [(&str, &[&str]); 4] = [
    (
        "Member",
        &[
            "config-file",
            "name",
            "data-dir",
            "listen-client-urls",
            "advertise-client-urls",
            "listen-peer-urls",
            "initial-advertise-peer-urls",
        ],
    ),
    ("Cluster", &["initial-cluster", "initial-cluster-state"]),
    (
        "Security",
        &[
            "cert-file",
            "key-file",
            "trusted-ca-file",
            "client-cert-auth",
            "peer-cert-file",
            "peer-key-file",
            "peer-trusted-ca-file",
        ],
    ),
    ("Storage and backups", &["quota-backend-bytes", "auto-compaction-retention", "backup-to", "backup-age-key-file"]),
];

/// The text of `-h`.
pub fn help_short() -> String {
    let mut text =
        "Run a member of an etcd-compatible cluster. `kontiki init` writes a secure configuration for you.\n\n\
                    Usage: kontiki server [FLAGS]\n"
            .to_owned();
    for (title, names) in ESSENTIAL {
        let flags: Vec<Flag> = names.iter().map(|name| *find(name).expect("the flag is in the table")).collect();
        group(&mut text, title, &flags);
    }
    text + "\nUse --help to see all flags, and --check-config to validate a configuration.\n"
}

/// The text of `--help`.
pub fn help() -> String {
    let mut text = USAGE.to_owned();
    table::GROUPS.iter().for_each(|(title, flags)| group(&mut text, title, flags));
    let hidden: usize = unused::GROUPS.iter().map(|(_, flags)| flags.len()).sum();
    let _ = writeln!(text, "\nUse --help-all to see {hidden} more etcd flags that are ignored or rejected.");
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
        Kind::Unsigned | Kind::Signed if ends(&["-bytes"]) => "SIZE",
        Kind::Unsigned if ends(&["heartbeat-interval", "election-timeout", "auth-token-ttl"]) => "TIME",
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
        Effect::Own => format!("{}. Kontiki only", flag.help),
        Effect::Differs(how) => format!("{}. Difference from etcd: {how}", flag.help),
        Effect::Idle(why) | Effect::Refused(why) => return why.to_owned(),
    };
    match flag.default {
        "" | "false" => text,
        default => format!("{text} [default: {default}]"),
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
