//! Remembers which command first described a flag or printed a note, so that later commands can link to it.

use std::collections::BTreeMap;

use super::markdown::{code, codes, item};

/// An argument as the reference shows it.
pub struct Entry {
    /// The flag, such as `--limit`. None for a positional argument.
    pub flag: Option<String>,
    /// The complete description in Markdown, including the syntax, the default and the environment variable.
    pub text: String,
}

/// Only identical text counts as a repeat, so a flag with a different default or meaning keeps its own description.
#[derive(Default)]
pub struct Repeats {
    first_command_by_text: BTreeMap<String, String>,
}

impl Repeats {
    /// The command that showed `text` before `command` did. If there is none, the caller must show the text.
    pub fn earlier_command(&mut self, command: &str, text: &str) -> Option<String> {
        let first = self.first_command_by_text.entry(text.to_owned()).or_insert_with(|| command.to_owned());
        (first != command).then(|| first.clone())
    }

    /// Lists the arguments of a command. Flags that an earlier command describes are only named, with a link.
    pub fn list(&mut self, command: &str, entries: &[Entry]) -> String {
        let mut out = String::new();
        let mut shared: BTreeMap<String, Vec<&Entry>> = BTreeMap::new();
        for entry in entries {
            match self.earlier_command(command, &entry.text) {
                Some(earlier) if entry.flag.is_some() => shared.entry(earlier).or_default().push(entry),
                _ => out.push_str(&item(&entry.text)),
            }
        }
        let mut links = String::new();
        for (earlier, entries) in shared {
            // A single description is quicker to read than a link is to follow.
            if let [only] = entries[..] {
                out.push_str(&item(&only.text));
                continue;
            }
            let flags: Vec<&String> = entries.iter().filter_map(|entry| entry.flag.as_ref()).collect();
            links.push_str(&item(&format!("{}: See {}.", codes(&flags), link(&earlier))));
        }
        out + &links
    }
}

/// The page of the command with this full name, such as `ctl` for `kontiki ctl get`.
pub fn page_of(command: &str) -> &str {
    command.split(' ').nth(1).expect("a full name starts with the binary's name")
}

/// A link from any command's page to the command with this full name.
pub fn link(command: &str) -> String {
    let page = page_of(command);
    format!("[{}]({page}.md#{})", code(command), command.replace(' ', "-"))
}

#[test]
fn only_flags_with_identical_descriptions_become_a_link() {
    let flag = |flag: &str, help: &str| Entry { flag: Some(flag.to_owned()), text: format!("`{flag}`: {help}") };
    let mut repeats = Repeats::default();
    repeats.list("kontiki x y", &[flag("--a", "A."), flag("--b", "B."), flag("--c", "Default: 1.")]);
    assert_eq!(
        repeats.list("kontiki z", &[flag("--a", "A."), flag("--b", "B."), flag("--c", "Default: 2.")]),
        "- `--c`: Default: 2.\n- `--a`, `--b`: See [`kontiki x y`](x.md#kontiki-x-y).\n"
    );
    assert_eq!(repeats.list("kontiki w", &[flag("--a", "A.")]), "- `--a`: A.\n");
}
