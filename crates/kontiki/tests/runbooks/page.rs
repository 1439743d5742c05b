//! Reads sections and their commands from the operator's guide.

use std::collections::VecDeque;

const PAGE: &str = include_str!("../../../../docs/etcd/operate.md");
const ALERTS: &str = include_str!("../../../../dashboards/alerts.yaml");

/// The text under a heading, up to the next heading. A test must take all its blocks of commands.
pub struct Section {
    title: &'static str,
    /// With single spaces between the words.
    text: String,
    blocks: VecDeque<String>,
}

impl Section {
    pub fn named(title: &'static str) -> Section {
        let (_, rest) = PAGE.split_once(&format!("# {title}\n")).unwrap_or_else(|| panic!("no section {title}"));
        let body = rest.split("\n#").next().unwrap();
        let paragraphs = body.split("\n\n").map(|paragraph| paragraph.trim_matches('\n'));
        let blocks = paragraphs.filter(|paragraph| paragraph.starts_with("    ")).map(str::to_owned).collect();
        Section { title, text: body.split_whitespace().collect::<Vec<_>>().join(" "), blocks }
    }

    /// The next block of commands.
    pub fn commands(&mut self) -> String {
        self.blocks.pop_front().unwrap_or_else(|| panic!("{} has fewer commands than its test runs", self.title))
    }

    /// Checks that the section quotes these words, and returns them.
    pub fn quotes<'a>(&self, words: &'a str) -> &'a str {
        assert!(self.text.contains(&format!("`{words}`")), "{} does not quote `{words}`", self.title);
        words
    }
}

impl Drop for Section {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert!(self.blocks.is_empty(), "no test runs these commands of {}: {:#?}", self.title, self.blocks);
        }
    }
}

#[test]
fn the_alerts_of_the_runbooks_exist() {
    let is_alert = |word: &&str| {
        let rest = word.strip_prefix("etcd").or_else(|| word.strip_prefix("kontiki"));
        rest.is_some_and(|rest| rest.starts_with(char::is_uppercase))
    };
    let named: Vec<&str> = PAGE.split('`').filter(is_alert).collect();
    assert!(!named.is_empty());
    for alert in named {
        assert!(ALERTS.contains(&format!("- alert: {alert}\n")), "there is no alert {alert}");
    }
}

#[test]
fn links_within_the_page_lead_to_a_heading() {
    let headings = PAGE.lines().filter(|line| line.starts_with('#'));
    let anchors: Vec<String> =
        headings.map(|line| line.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-")).collect();
    for link in PAGE.split("](#").skip(1) {
        let anchor = link.split(')').next().unwrap();
        assert!(anchors.iter().any(|known| known == anchor), "no heading has the anchor {anchor}");
    }
}
