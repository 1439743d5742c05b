//! Decides what a command line starts: the server, whose flags are those of etcd, or one of the commands. The program
//! also works under the names of etcd's own programs, because scripts and containers use them.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap_complete::{Shell, generate};
use kontiki_cli::output;
use kontiki_cli::settings::nearest::nearest;
use kontiki_etcd_member::flags::{self, Asked};
use kontiki_etcd_member::{config, server, version};

/// What to run.
#[derive(Debug, PartialEq, Eq)]
pub enum Program {
    /// A member, with these flags.
    Server(Vec<String>),
    /// One of the commands. The words begin with the name of the program.
    Commands(Vec<OsString>),
}

/// Explains how to install the output of `completion`.
pub const COMPLETION_HELP: &str = "\
Examples:
  bash:        kontiki completion bash > ~/.local/share/bash-completion/completions/kontiki
  zsh:         kontiki completion zsh > \"${fpath[1]}/_kontiki\"
  fish:        kontiki completion fish > ~/.config/fish/completions/kontiki.fish
  powershell:  kontiki completion powershell >> $PROFILE
  elvish:      kontiki completion elvish >> ~/.config/elvish/rc.elv";

/// Verbs that people use interchangeably. Each command group has chosen one of them.
const SYNONYMS: [&[&str]; 5] = [
    &["add", "create", "new", "grant", "save", "now"],
    &["remove", "delete", "del", "rm", "revoke"],
    &["put", "set", "update"],
    &["get", "show", "describe"],
    &["list", "ls"],
];

/// Decides by the name of the program and by the first argument.
pub fn program(name: &OsStr, words: Vec<OsString>) -> Program {
    let called = |path: &OsStr| Path::new(path).file_name().unwrap_or_default().to_string_lossy().into_owned();
    let text = |words: &[OsString]| words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let commands = |before: &[&str], words: Vec<OsString>| {
        Program::Commands(["kontiki"].iter().chain(before).map(OsString::from).chain(words).collect())
    };
    if ["etcdctl", "etcdutl"].contains(&called(name).as_str()) {
        return commands(&["ctl"], words);
    }
    let Some(first) = words.first() else { return Program::Server(Vec::new()) };
    let word = first.to_string_lossy();
    match word.as_ref() {
        "-h" | "--help" => commands(&[], words),
        "help" if words.get(1).is_some_and(|word| word == "server") => Program::Server(vec!["--help".to_owned()]),
        // Containers for etcd are started with the path of its program as the first argument.
        word if word == "server" || called(first) == "etcd" => Program::Server(text(&words[1..])),
        // An empty variable in quotes may be in front of the flags.
        word if word.starts_with('-') || word.trim().is_empty() => Program::Server(text(&words)),
        _ => commands(&[], words),
    }
}

/// Runs a member, or prints information such as the help.
pub fn server(words: &[String]) -> ExitCode {
    match flags::asked(words) {
        Ok(Asked::HelpShort) => print(flags::help::help_short().as_bytes()),
        Ok(Asked::Help) => print(flags::help().as_bytes()),
        Ok(Asked::HelpAll) => print(flags::help::help_all().as_bytes()),
        Ok(Asked::Version) => print(version::text().as_bytes()),
        Ok(Asked::Check) => config::check::run(words, &flags::environment()),
        Ok(Asked::Serve) => {
            config::restart_if_memory_is_scarce();
            server::run(words)
        }
        Err(_) => server::run(words), // which reports the error
    }
}

/// Prints to standard output.
pub fn print(bytes: &[u8]) -> ExitCode {
    match output::print(bytes) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("kontiki: {problem}");
            ExitCode::FAILURE
        }
    }
}

/// A script that completes all commands and flags of the program, including the server's flags.
pub fn completion(shell: Shell, program: clap::Command) -> Vec<u8> {
    // The word `server` can be left out, so its flags can also follow the program's name.
    let server = |command: clap::Command| {
        flags::complete::with_flags(command).mut_arg("flags", |flags| flags.hide(true)).disable_help_flag(false)
    };
    let mut program = flags::complete::with_flags(program).mut_subcommand("server", server);
    let mut script = Vec::new();
    generate(shell, &mut program, "kontiki", &mut script);
    script
}

/// Reports an invalid command line. Returns the exit code.
pub fn refuse(mut error: clap::Error, words: &[OsString], program: &clap::Command) -> ExitCode {
    if let Some(tip) = subcommand_tip(&error, program) {
        // clap's own suggestions miss typos in short names (`gte`), and include unrelated names (`elect` for `health`).
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    let _ = error.print(); // an error means that nobody reads it
    let first = words.first().map(|word| word.to_string_lossy().into_owned()).unwrap_or_default();
    // etcdctl returns 1 for an invalid command line. Its exit code 2 has another meaning.
    let is_ctl = ["ctl", "snapshot"].contains(&first.as_str()) && error.use_stderr();
    let code = if is_ctl { 1 } else { error.exit_code() };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// The tip for an error about an unknown subcommand. None for all other errors.
fn subcommand_tip(error: &clap::Error, program: &clap::Command) -> Option<String> {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    let word = error.get(ContextKind::InvalidSubcommand)?.to_string().to_lowercase();
    // The usage line names the command that rejected the word. Unlike the arguments, it has no abbreviations, and no
    // values of flags that could be mistaken for subcommands.
    let usage = error.get(ContextKind::Usage)?.to_string();
    let mut parent = program;
    let mut path = program.get_name().to_owned();
    for name in usage.lines().next()?.split_whitespace() {
        if let Some(subcommand) = parent.find_subcommand(name) {
            parent = subcommand;
            path = format!("{path} {name}");
        }
    }
    tip(&word, parent, &path)
}

/// What to try instead of `word`, which is not a subcommand of `parent`. `path` is the full name of `parent`.
fn tip(word: &str, parent: &clap::Command, path: &str) -> Option<String> {
    let special = match (path, word) {
        ("kontiki", "start" | "run") => {
            Some("use `kontiki server` to run a member, or `kontiki demo` to start a local cluster")
        }
        ("kontiki", "gateway") => Some("etcd's gateway is not part of Kontiki: use any TCP proxy instead"),
        ("kontiki", "grpc-proxy") => {
            Some("etcd's gRPC proxy is not part of Kontiki, but it works with Kontiki members")
        }
        _ => None,
    };
    if let Some(special) = special {
        return Some(special.to_owned());
    }
    let subcommands: Vec<&clap::Command> = parent.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let names: Vec<&str> = subcommands.iter().map(|command| command.get_name()).collect();
    if names.is_empty() {
        return None;
    }
    let mut suggestions: Vec<String> = similar(word, &names).iter().map(|name| format!("`{path} {name}`")).collect();
    // The word may be correct, but belong one level deeper: `ctl health` for `ctl endpoint health`.
    for group in subcommands.iter().filter(|group| group.find_subcommand(word).is_some()) {
        suggestions.push(format!("`{path} {} {word}`", group.get_name()));
    }
    if suggestions.is_empty() {
        return Some(format!("the subcommands of `{path}` are: {}", names.join(", ")));
    }
    Some(format!("did you mean {}?", suggestions.join(" or ")))
}

/// The names that `word` most likely stands for: synonyms, completions and transposed letters, or else the closest
/// spelling.
fn similar<'a>(word: &str, names: &[&'a str]) -> Vec<&'a str> {
    let letters = |text: &str| {
        let mut letters: Vec<char> = text.chars().collect();
        letters.sort_unstable();
        letters
    };
    let mut found = Vec::new();
    for &name in names {
        let is_synonym = SYNONYMS.iter().any(|group| group.contains(&word) && group.contains(&name));
        let is_completion = !word.is_empty() && name.starts_with(word);
        if is_synonym || is_completion || letters(name) == letters(word) {
            found.push(name);
        }
    }
    if found.is_empty() {
        found.extend(nearest(word, names.iter().copied()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decided(name: &str, words: &[&str]) -> Program {
        program(OsStr::new(name), words.iter().map(OsString::from).collect())
    }

    fn server_with(words: &[&str]) -> Program {
        Program::Server(words.iter().map(|word| (*word).to_owned()).collect())
    }

    fn commands(words: &[&str]) -> Program {
        Program::Commands(words.iter().map(OsString::from).collect())
    }

    #[test]
    fn similar_names_cover_typos_abbreviations_and_synonyms() {
        let names = ["add", "get", "list", "remove", "replace"];
        for (word, expected) in [
            ("gte", &["get"][..]),
            ("lst", &["list"]),
            ("re", &["remove", "replace"]),
            ("delete", &["remove"]),
            ("xyzzy", &[]),
            ("", &[]),
        ] {
            assert_eq!(similar(word, &names), expected, "{word}");
        }
    }

    #[test]
    fn the_program_does_what_its_name_and_first_word_say() {
        for (name, words, expected) in [
            ("kontiki", &[][..], server_with(&[])),
            ("kontiki", &["--name=a"], server_with(&["--name=a"])),
            ("kontiki", &["", "--name=a"], server_with(&["", "--name=a"])),
            ("kontiki", &["server", "-h"], server_with(&["-h"])),
            ("kontiki", &["help", "server"], server_with(&["--help"])),
            ("kontiki", &["/usr/local/bin/etcd", "--name=a"], server_with(&["--name=a"])),
            ("/usr/local/bin/etcd", &["--name=a"], server_with(&["--name=a"])),
            ("kontiki", &["--help"], commands(&["kontiki", "--help"])),
            ("kontiki", &["ctl", "get", ""], commands(&["kontiki", "ctl", "get", ""])),
            ("/usr/bin/etcdctl", &["get", "a"], commands(&["kontiki", "ctl", "get", "a"])),
            ("etcdutl", &["snapshot", "status", "f"], commands(&["kontiki", "ctl", "snapshot", "status", "f"])),
        ] {
            assert_eq!(decided(name, words), expected, "{name} {words:?}");
        }
    }
}
