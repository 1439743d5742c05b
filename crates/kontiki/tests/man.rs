//! `kontiki man`: the pages describe what `--help` describes.

use std::path::Path;

use crate::support::run;

/// The text of a page, without the escapes of roff.
fn page(directory: &Path, words: &[String]) -> String {
    let name = [&["kontiki".to_owned()], words].concat().join("-");
    let path = directory.join(format!("pages/{name}.1"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    text.replace("\\-", "-").replace("\\fB", "<").replace("\\fR", ">")
}

#[test]
fn every_command_and_every_flag_is_on_a_page() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let (status, _, errors) = run(directory, &["man", "pages"]);
    assert!(status.success(), "{errors}");

    let (mut waiting, mut pages) = (vec![Vec::<String>::new()], 0);
    while let Some(words) = waiting.pop() {
        let question = if words == ["server"] { "--help-all" } else { "--help" };
        let arguments: Vec<&str> = words.iter().map(String::as_str).chain([question]).collect();
        let (_, help, _) = run(directory, &arguments);
        let own = page(directory, &words);
        assert_eq!(own.matches("\n.TH ").count(), 1, "{words:?}");
        let family: String = (1..words.len()).map(|length| page(directory, &words[..length])).collect();
        let flags = help.lines().filter(|line| line.starts_with("  --") || line.starts_with("      --"));
        for flag in flags.filter_map(|line| line.split([' ', '[', '=', '.']).find(|word| !word.is_empty())) {
            let described = |text: &str| text.contains(&format!("<{flag}>")) || text.contains(&format!("  {flag} "));
            assert!(described(&own) || described(&family), "{flag} of {words:?} is missing in:\n{own}");
        }
        let commands = help.split("\n\n").filter(|paragraph| paragraph.starts_with("Commands")).flat_map(str::lines);
        let commands = commands.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        for command in commands.filter(|command| !["", "help"].contains(command)) {
            assert!(own.contains(&format!("-{command}(1)")), "{words:?} does not lead to {command}");
            waiting.push([&words[..], &[command.to_owned()]].concat());
        }
        pages += 1;
    }
    assert_eq!(std::fs::read_dir(directory.join("pages")).unwrap().count(), pages);

    let get = page(directory, &["ctl".to_owned(), "get".to_owned()]);
    assert!(get.contains("<--prefix>") && get.contains("The options of <kontiki-ctl>(1) also apply"), "{get}");
    assert!(!get.contains("<--endpoints>"), "{get}");
    let server = page(directory, &["server".to_owned()]);
    assert!(server.contains("heartbeats, in milliseconds [default: 100]"), "{server}");
}

#[test]
fn a_place_that_is_no_directory_is_named() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("taken"), "mine").unwrap();
    let (status, _, errors) = run(directory.path(), &["man", "taken"]);
    assert_eq!(status.code(), Some(1));
    assert!(errors.contains("cannot create taken"), "{errors}");
    assert_eq!(std::fs::read_to_string(directory.path().join("taken")).unwrap(), "mine");
}
