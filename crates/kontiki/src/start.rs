//! Decides what a command line starts: the server, whose flags are those of etcd, or one of the commands. The program
//! also works under the names of etcd's own programs, because scripts and containers use them.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap_complete::{Shell, generate};
use kontiki_cli::output;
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
        Ok(Asked::Help) => print(flags::help().as_bytes()),
        Ok(Asked::HelpAll) => print(flags::help::help_all().as_bytes()),
        Ok(Asked::Version) => print(version::text().as_bytes()),
        Ok(Asked::Check) => config::check::run(words, &flags::environment()),
        Ok(Asked::Serve) | Err(_) => server::run(words), // which also reports the error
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
pub fn refuse(error: &clap::Error, words: &[OsString], program: &clap::Command) -> ExitCode {
    let _ = error.print(); // an error means that nobody reads it
    let first = words.first().map(|word| word.to_string_lossy().into_owned()).unwrap_or_default();
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(tip) = tip(&first, program)
    {
        eprintln!("\n  tip: {tip}");
    }
    // etcdctl returns 1 for an invalid command line. Its exit code 2 has another meaning.
    let is_ctl = ["ctl", "snapshot"].contains(&first.as_str()) && error.use_stderr();
    let code = if is_ctl { 1 } else { error.exit_code() };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// A hint about the right command for a word that is not a command.
fn tip(word: &str, program: &clap::Command) -> Option<String> {
    match word {
        "start" | "run" => Some("`kontiki server` runs a member, `kontiki demo` a whole cluster".to_owned()),
        "gateway" => Some("etcd's gateway is not part of Kontiki: use any TCP proxy instead".to_owned()),
        "grpc-proxy" => Some("etcd's gRPC proxy is not part of Kontiki, but works with its members".to_owned()),
        _ => {
            let ctl = program.find_subcommand("ctl")?;
            ctl.find_subcommand(word).map(|_| format!("this is a command of `kontiki ctl`: use kontiki ctl {word}"))
        }
    }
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
