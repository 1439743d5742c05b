//! Reads sections and their commands from the manual.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

const ALERTS: &str = concat!(
    include_str!("../../../../dashboards/alerts.yaml"),
    include_str!("../../../../dashboards/sharded-alerts.yaml")
);

fn manual() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs")
}

pub fn read(page: &str) -> String {
    std::fs::read_to_string(manual().join(page)).unwrap_or_else(|error| panic!("docs/{page}: {error}"))
}

/// A page, or a part of one. A test must take all its `sh` blocks.
pub struct Section {
    name: String,
    /// With single spaces between the words.
    text: String,
    blocks: VecDeque<String>,
}

impl Section {
    /// A whole page, by its path below `docs/`.
    pub fn page(page: &str) -> Section {
        Section::of(page.to_owned(), &read(page))
    }

    /// The text under a heading, up to the next heading of the same or a higher level.
    pub fn under(page: &str, heading: &str) -> Section {
        let text = read(page);
        let body = text_under(&text, heading).unwrap_or_else(|| panic!("{page} has no heading {heading}"));
        Section::of(format!("{page}, {heading}"), &body)
    }

    fn of(name: String, body: &str) -> Section {
        let text = body.split_whitespace().collect::<Vec<_>>().join(" ");
        Section { name, text, blocks: fenced_blocks(body, "sh").into() }
    }

    /// The next block of commands.
    pub fn commands(&mut self) -> String {
        self.blocks.pop_front().unwrap_or_else(|| panic!("{} has fewer commands than its test runs", self.name))
    }

    /// Checks that the section quotes these words, and returns them.
    pub fn quotes<'a>(&self, words: &'a str) -> &'a str {
        assert!(self.text.contains(&format!("`{words}`")), "{} does not quote `{words}`", self.name);
        words
    }
}

impl Drop for Section {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert!(self.blocks.is_empty(), "no test runs these commands of {}: {:#?}", self.name, self.blocks);
        }
    }
}

fn text_under(page: &str, heading: &str) -> Option<String> {
    let mut is_in_block = false;
    let mut found = None;
    for line in page.lines() {
        is_in_block ^= line.trim_start().starts_with("```");
        let level = if is_in_block { 0 } else { line.bytes().take_while(|byte| *byte == b'#').count() };
        match &mut found {
            None if level > 0 && line[level..].trim() == heading => found = Some((level, String::new())),
            None => {}
            Some((own_level, _)) if (1..=*own_level).contains(&level) => break,
            Some((_, body)) => body.extend([line, "\n"]),
        }
    }
    found.map(|(_, body)| body)
}

/// The contents of the code blocks in a language, without the indentation that they have in a list.
pub fn fenced_blocks(text: &str, language: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some((indentation, found)) = line.split_once("```").filter(|(before, _)| before.trim().is_empty()) else {
            continue;
        };
        let content = lines.by_ref().take_while(|line| line.trim() != "```");
        let content: Vec<&str> = content.map(|line| line.strip_prefix(indentation).unwrap_or(line)).collect();
        if found == language {
            blocks.push(content.join("\n"));
        }
    }
    blocks
}

#[test]
fn a_section_has_its_subsections_and_only_shell_blocks() {
    let page = "# Page\n## One\n1. Run:\n   ```sh\n   # comment\n   a\n   ```\n```text\nout\n```\n\
                ### Part\n```sh\nb\n```\n## Two\n```sh\nc\n```\n";
    assert_eq!(fenced_blocks(&text_under(page, "One").unwrap(), "sh"), ["# comment\na", "b"]);
    assert_eq!(text_under(page, "comment"), None);
}

#[test]
fn the_alerts_of_the_runbooks_exist() {
    let is_alert = |word: &&str| {
        let rest = word.strip_prefix("etcd").or_else(|| word.strip_prefix("kontiki"));
        rest.is_some_and(|rest| rest.starts_with(char::is_uppercase))
    };
    let mut count = 0;
    for directory in ["etcd/runbooks", "sharded/runbooks"] {
        for entry in std::fs::read_dir(manual().join(directory)).unwrap() {
            let page = std::fs::read_to_string(entry.unwrap().path()).unwrap();
            for alert in page.split('`').filter(is_alert) {
                assert!(ALERTS.contains(&format!("- alert: {alert}\n")), "there is no alert {alert}");
                count += 1;
            }
        }
    }
    assert!(count > 0);
}
