//! Moves flags that are in front of their command, as in `ctl --limit=3 get a`. etcdctl accepts flags anywhere, and
//! scripts rely on that, but the parser here expects the flags of a command after its name.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Moves flags of the commands in `families` that are in front of the command's name behind it. `words` begins with the name
/// of this program, and `program` describes its command line.
pub fn arrange(words: Vec<OsString>, program: &Command, families: &[&str]) -> Vec<OsString> {
    let family = words.get(1).and_then(|word| word.to_str()).filter(|word| families.contains(word));
    let Some(mut command) = family.and_then(|word| program.find_subcommand(word)) else { return words };
    let (mut names, mut flags) = (words[..2].to_vec(), Vec::new());
    let mut rest = words[2..].iter().peekable();
    while command.has_subcommands() {
        let Some(word) = rest.next_if(|word| *word != "--") else { break };
        let text = word.to_string_lossy();
        if text.starts_with('-') {
            flags.push(word.clone());
            let next = rest.peek().map(|next| next.to_string_lossy()).unwrap_or_default();
            match takes_next(command, &text, &next) {
                Some(true) => flags.extend(rest.next().cloned()),
                Some(false) => {}
                None => return words, // an unknown flag, which the parser reports
            }
        } else {
            let Some(found) = command.find_subcommand(&*text) else { return words };
            command = found;
            names.push(word.clone());
        }
    }
    let rest: Vec<OsString> = rest.cloned().collect();
    [names, flags, rest].concat()
}

/// True if the word after a flag is its value. None if no command has such a flag.
fn takes_next(command: &Command, flag: &str, next: &str) -> Option<bool> {
    if ["-h", "--help"].contains(&flag) {
        return Some(false);
    }
    let (name, has_value) = match flag.split_once('=') {
        Some((name, _)) => (name, true),
        None => (flag, !flag.starts_with("--") && flag.chars().count() > 2), // -wjson
    };
    let mut meanings = Vec::new();
    collect(command, &|arg| is_called(arg, name), &mut meanings);
    let is_switch = |arg: &&Arg| arg.is_require_equals_set() || !arg.get_action().takes_values();
    let switches = meanings.iter().filter(|arg| is_switch(arg)).count();
    match meanings.len() {
        0 => None,
        _ if has_value || switches == meanings.len() => Some(false),
        _ if switches == 0 => Some(true),
        // `--prefix` is a switch for some commands and has a value for others.
        _ => Some(command.find_subcommand(next).is_none()),
    }
}

fn is_called(arg: &Arg, name: &str) -> bool {
    match name.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => arg.get_short().is_some() && arg.get_short() == name.chars().nth(1),
    }
}

/// Collects all definitions of a flag in a command and its subcommands.
fn collect<'a>(command: &'a Command, is_meant: &impl Fn(&Arg) -> bool, found: &mut Vec<&'a Arg>) {
    found.extend(command.get_arguments().filter(|arg| is_meant(arg)));
    command.get_subcommands().for_each(|below| collect(below, is_meant, found));
}
