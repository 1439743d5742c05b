//! The server's flags as arguments of `clap`, from which the completion scripts of shells are made.

use clap::{Arg, ArgAction, Command, ValueHint};

use super::{Flag, Kind, help, table};

/// The command with the server's flags.
pub fn with_flags(command: Command) -> Command {
    let questions = [
        ("help-all", "Show all flags, including etcd flags that have no effect in Kontiki"),
        ("check-config", "Validate the configuration and print it as a configuration file"),
    ];
    let questions = questions.map(|(name, text)| Arg::new(name).long(name).action(ArgAction::SetTrue).help(text));
    command.args(table::GROUPS.iter().flat_map(|(_, flags)| flags.iter()).map(argument)).args(questions)
}

fn argument(flag: &Flag) -> Arg {
    let argument = Arg::new(flag.name).long(flag.name).help(flag.help);
    if flag.kind == Kind::Bool {
        return argument.action(ArgAction::SetTrue);
    }
    let takes = help::takes(flag);
    let hint = match takes {
        "FILE" => ValueHint::FilePath,
        "DIRECTORY" => ValueHint::DirPath,
        _ => ValueHint::Other,
    };
    let argument = argument.value_name(takes).value_hint(hint);
    match table::CHOICES.iter().find(|(name, _)| *name == flag.name) {
        Some((_, choices)) => argument.value_parser(choices.to_vec()),
        None => argument,
    }
}
