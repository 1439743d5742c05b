//! `completion` and `options`: information about the command line itself.

use clap::{Command, ValueEnum};
use clap_complete::{Shell, generate};
use kontiki_cli::Failure;

use super::show::print;

/// The supported shells, with the names that etcdctl uses.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Name {
    Bash,
    Zsh,
    Fish,
    Powershell,
}

/// Prints a script that completes the commands and flags of the whole program.
pub fn run(name: Name, mut program: Command) -> Result<(), Failure> {
    let shell = match name {
        Name::Bash => Shell::Bash,
        Name::Zsh => Shell::Zsh,
        Name::Fish => Shell::Fish,
        Name::Powershell => Shell::PowerShell,
    };
    let mut script = Vec::new();
    generate(shell, &mut program, "kontiki", &mut script);
    print(&script)
}

/// Prints the flags that every command has.
pub fn options(settings: Command) -> Result<(), Failure> {
    let form = "The following options can be passed to any command:\n\n{options}\n";
    let command = settings.disable_help_flag(true).help_template(form);
    print(command.clone().render_help().to_string().as_bytes())
}
