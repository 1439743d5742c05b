//! Reads the command pages as a user does, following their links, to check that every flag can be found with its
//! meaning, default and environment variable. The flags of `server` and `store` are also the configuration keys.

use clap::Command;
use kontiki_etcd_member::flags::help;

use super::commands::{self, Pages};
use super::markdown::code;
use super::{options, repeats};

/// The list item that describes a flag in the section of `command`, or in the section that it links to.
fn look_up(pages: &Pages, command: &str, flag: &str) -> Option<String> {
    let page = pages[repeats::page_of(command)].replace("\n  ", " ");
    let (_, rest) = page.split_once(&format!("# {command}\n"))?;
    let section = rest.split("\n## kontiki ").next()?;
    let item = section.lines().find(|line| names_flag(line, flag))?;
    match item.split_once("`: See [`") {
        Some((_, link)) => look_up(pages, link.split('`').next()?, flag),
        None => Some(item.to_owned()),
    }
}

fn names_flag(line: &str, flag: &str) -> bool {
    let Some((label, _)) = line.strip_prefix("- ").and_then(|item| item.split_once(": ")) else { return false };
    label.split(['`', ' ', '[']).any(|word| word.strip_prefix("--") == Some(flag))
}

/// Like [`look_up`], but continues with the commands above `command`.
fn look_up_global(pages: &Pages, command: &str, flag: &str) -> Option<String> {
    let parent = command.rsplit_once(' ').map(|(parent, _)| parent).filter(|&parent| parent != "kontiki");
    look_up(pages, command, flag).or_else(|| look_up_global(pages, parent?, flag))
}

fn assert_covers(pages: &Pages, command: &Command, name: &str) {
    for arg in command.get_arguments().filter(|arg| options::is_documented(arg)) {
        let Some(flag) = arg.get_long() else { continue };
        let item = if arg.is_global_set() { look_up_global(pages, name, flag) } else { look_up(pages, name, flag) };
        let item = item.unwrap_or_else(|| panic!("the reference omits `{name} --{flag}`"));
        assert!(item.contains(&options::describe(arg)), "`{name} --{flag}` has the wrong description: {item}");
        if let Some(variable) = commands::variable(command, name, arg) {
            assert!(item.contains(&code(&variable)), "`{name} --{flag}` lacks {variable}: {item}");
        }
    }
    for subcommand in commands::subcommands(command) {
        assert_covers(pages, subcommand, &format!("{name} {}", subcommand.get_name()));
    }
}

#[test]
fn every_flag_of_every_command_can_be_found() {
    let program = commands::program();
    assert_covers(&commands::pages(&program), &program, "kontiki");
}

#[test]
fn every_flag_of_the_server_can_be_found() {
    let pages = commands::pages(&commands::program());
    for (_, flags) in help::groups() {
        for flag in flags.iter() {
            let item = look_up(&pages, "kontiki server", flag.name);
            let item = item.unwrap_or_else(|| panic!("the reference omits --{}", flag.name));
            assert!(item.ends_with(&options::describe_server_flag(flag)), "wrong description: {item}");
            if options::has_effect(flag) {
                assert!(item.contains(&code(&options::variable("ETCD_", flag.name))), "no variable: {item}");
            }
        }
    }
}
