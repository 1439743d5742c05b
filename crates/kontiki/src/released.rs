//! Checks that everything in released versions still exists: commands and flags, the server's flags, and metrics with
//! their types.

use clap::{Command, CommandFactory as _};
use kontiki_etcd_member::flags;

/// Has a file `COMMIT-surface.txt` for 0.1.0, and for every release since 0.1.2.
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");

/// Why a line of the list is no longer true.
fn lost(line: &str, program: &Command) -> Option<&'static str> {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["metric", name, kind] => {
            let mut families = kontiki_server::metric_families();
            let found = families.find(|family| family.name == name);
            let same_kind = |now| format!("{now:?}").to_lowercase().starts_with(kind);
            (!found.is_some_and(|family| same_kind(family.kind))).then_some("no such metric of this kind")
        }
        ["server", flag] => {
            // Some flags, such as --check-config, ask for an action and are not in the table of settings.
            let is_known =
                flags::find(flag.trim_start_matches('-')).is_some() || flags::asked(&[flag.to_owned()]).is_ok();
            (!is_known).then_some("the server has no such flag")
        }
        _ => lost_command(&words, program),
    }
}

fn lost_command(words: &[&str], program: &Command) -> Option<&'static str> {
    let mut path = vec![program];
    for word in words {
        let command = path[path.len() - 1];
        if let Some(flag) = word.strip_prefix('-') {
            let has = |command: &&Command| command.get_arguments().any(|arg| is_called(arg, flag));
            return (!path.iter().any(has)).then_some("the command has no such flag");
        }
        let Some(next) = command.find_subcommand(word) else { return Some("there is no such command") };
        path.push(next);
    }
    None
}

/// `flag` has lost its first dash.
fn is_called(arg: &clap::Arg, flag: &str) -> bool {
    match flag.strip_prefix('-') {
        Some(long) => arg.get_long() == Some(long) || arg.get_all_aliases().is_some_and(|names| names.contains(&long)),
        None => arg.get_short().is_some_and(|short| flag.chars().eq([short])),
    }
}

#[test]
fn released_commands_flags_and_metrics_are_there() {
    let program = crate::Arguments::command();
    let mut releases = 0;
    for entry in std::fs::read_dir(FIXTURES).unwrap() {
        let path = entry.unwrap().path();
        if !path.to_string_lossy().ends_with("-surface.txt") {
            continue;
        }
        let surface = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<&str> = surface.lines().filter(|line| !line.starts_with('#')).collect();
        assert!(lines.len() > 500, "{} is incomplete", path.display());
        let lost: Vec<String> =
            lines.iter().filter_map(|line| Some(format!("{line}: {}", lost(line, &program)?))).collect();
        assert!(lost.is_empty(), "{}:\n{}", path.display(), lost.join("\n"));
        releases += 1;
    }
    assert!(releases >= 2, "{FIXTURES} lacks the surface of a release");
    assert!(lost("server --no-such-flag", &program).is_some());
    assert!(lost_command(&["ctl", "--no-such-flag"], &program).is_some());
}
