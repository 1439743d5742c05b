//! The list of planted bugs, from the doc comments of their constants and from the tests that look for them.

use std::collections::{BTreeMap, BTreeSet};

use super::markdown::{self, code, codes, heading, item};
use super::{page, source};

// The simulator exports this table only with the feature `planted`. It has no dependencies, so it is compiled here.
#[allow(dead_code, reason = "the page needs only the profiles")]
#[path = "../../../sim/src/planted.rs"]
mod simulator;

const TEMPLATE: &str = include_str!("templates/planted-bugs.md.in");

/// Marks a file that defines planted bugs but is named neither `bug.rs` nor `planted.rs`.
const MARKER: &str = "\n// Planted bugs.";

/// A planted bug. Several crates can each define a constant for the same bug; exactly one of them describes it.
#[derive(Default)]
struct Bug {
    name: String,
    /// The directory name of the crate that describes the bug.
    package: String,
    description: String,
    /// The files that check for the bug.
    sites: Vec<String>,
}

/// The name and number in a line such as `pub const VOTE_LOST_IN_RESTART: u8 = 4;`.
fn definition(line: &str) -> Option<(&str, u8)> {
    let (_, rest) = line.split_once("const ")?;
    let (name, number) = rest.strip_suffix(';')?.split_once(": u8 = ")?;
    Some((name, number.parse().ok()?))
}

/// All bugs by number. `sources` has the code of every crate, by path.
fn bugs(sources: &BTreeMap<String, String>) -> BTreeMap<u8, Bug> {
    let mut bugs: BTreeMap<u8, Bug> = BTreeMap::new();
    for (path, text) in sources {
        if !matches!(source::stem(path), "bug" | "planted") && !text.contains(MARKER) {
            continue;
        }
        let package = path.split('/').nth(1).expect("a source file is in a crate");
        let mut comment = String::new();
        for line in text.lines().map(str::trim) {
            if let Some(words) = line.strip_prefix("///") {
                comment.push_str(words);
                continue;
            }
            if let Some((name, number)) = definition(line) {
                let bug = bugs.entry(number).or_default();
                bug.sites.extend(sites(sources, package, name));
                if !comment.is_empty() {
                    assert!(bug.description.is_empty(), "planted bug {number} is described twice");
                    bug.name = name.to_owned();
                    bug.package = package.to_owned();
                    bug.description = comment.clone();
                }
            }
            if !line.starts_with("#[") {
                comment.clear();
            }
        }
    }
    bugs
}

/// The files of a crate that check for the bug with this name.
fn sites(sources: &BTreeMap<String, String>, package: &str, name: &str) -> Vec<String> {
    let directory = format!("crates/{package}/");
    let checks = [format!("planted(bug::{name})"), format!("planted({name})")];
    let mut found = Vec::new();
    for (path, text) in sources {
        if path.starts_with(&directory) && checks.iter().any(|check| text.contains(check.as_str())) {
            found.push(path.clone());
        }
    }
    assert!(!found.is_empty(), "no code in {directory} checks for the planted bug {name}");
    found
}

/// The names of all functions and files in the crates. A test is one or the other.
fn test_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for path in source::files("crates") {
        names.insert(source::stem(&path).to_owned());
        if path.ends_with(".rs") {
            let text = source::read(&path);
            names.extend(text.split("fn ").skip(1).map(|rest| source::identifier(rest).to_owned()));
        }
    }
    names
}

/// A sentence for each simulator profile, lesson and exploration scenario that looks for a bug, by the bug's number.
fn searches() -> BTreeMap<u8, Vec<String>> {
    let mut searches: BTreeMap<u8, Vec<String>> = BTreeMap::new();
    for planted in simulator::PLANTED {
        searches.entry(planted.number).or_default().push(format!("Simulator profile: {}.", code(planted.profile)));
    }
    for path in source::files("crates/sim/tests/lessons") {
        let lesson = source::read(&path);
        let Some(numbers) = lesson.lines().find_map(|line| line.strip_prefix("# fails with:")) else { continue };
        for number in numbers.split(',') {
            let number: u8 = number.trim().parse().expect("a lesson names bugs by number");
            searches.entry(number).or_default().push(format!("Lesson: {}.", code(source::stem(&path))));
        }
    }
    // The exploration has calls such as `assert_found(80, &scenarios::disk_loss(), "Leader Completeness")`.
    let exploration = source::read("crates/raft/tests/exploration/planted_bugs.rs");
    for call in exploration.split("assert_found(").skip(1) {
        let Ok(number) = source::identifier(call).parse::<u8>() else { continue };
        let (_, scenario) = call.split_once("scenarios::").expect("a call names its scenario");
        let scenario = code(source::identifier(scenario));
        let property = markdown::text(&source::strings(call)[0]);
        searches.entry(number).or_default().push(format!("Exploration scenario: {scenario} ({property})."));
    }
    searches
}

fn list() -> String {
    let mut sources = BTreeMap::new();
    for path in source::rust_files("crates") {
        let text = source::code(&path);
        sources.insert(path, text);
    }
    let tests = test_names();
    let mut searches = searches();
    let mut by_package: BTreeMap<String, String> = BTreeMap::new();
    for (number, bug) in bugs(&sources) {
        assert!(!bug.description.is_empty(), "planted bug {number} needs a doc comment");
        if let Some((_, caught_by)) = bug.description.split_once("Caught by") {
            for test in caught_by.split('`').skip(1).step_by(2) {
                assert!(tests.contains(test), "the doc comment of {} names {test}, which does not exist", bug.name);
            }
        }
        let description = markdown::text(&bug.description);
        let searched = searches.remove(&number).unwrap_or_default().join(" ");
        let text =
            format!("**{number}** {}: {description} {searched} Planted in {}.", code(&bug.name), codes(&bug.sites));
        by_package.entry(bug.package).or_default().push_str(&item(&text));
    }
    assert!(searches.is_empty(), "tests look for planted bugs that do not exist: {searches:?}");

    let mut out = String::new();
    for (package, items) in &by_package {
        out.push_str(&heading(2, &format!("Bugs in `kontiki-{package}`")));
        out.push_str(items);
    }
    out
}

#[test]
fn the_page_lists_every_planted_bug() {
    page::finish("crates/sim/tests/planted-bugs.md", &page::fill(TEMPLATE, |_| list()));
}
