//! The first page of the help, which lists the commands by product.

use std::fmt::Write as _;

use clap::Command;

/// The headings, and the commands under each.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Commands for both stores",
        &["init", "cert", "status", "console", "doctor", "backup", "recover", "check", "dump"],
    ),
    ("Commands for the etcd store", &["server", "ctl", "tenant", "top", "snapshot", "import", "standby", "export"]),
    ("Commands for the sharded store", &["store", "ranges"]),
    ("Commands for evaluation and testing", &["demo", "playground", "bench", "sim"]),
    ("Commands for shell integration and version information", &["completion", "man", "version"]),
];

/// Gives the program a help in which its commands are grouped. clap has only one heading for them.
pub fn grouped(program: Command) -> Command {
    let styles = program.get_styles();
    let (heading, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        // A feature may have left a command out.
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{:10}{literal:#}  {about}", command.get_name());
        }
    }
    program.help_template(format!("{}{{after-help}}", template.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        for command in crate::command_line().get_subcommands() {
            let groups = GROUPS.iter().filter(|(_, names)| names.contains(&command.get_name()));
            assert_eq!(groups.count(), 1, "{}", command.get_name());
        }
    }
}
