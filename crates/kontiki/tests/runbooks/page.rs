//! Reads sections and their commands from the operator's guide and the runbooks.

use std::collections::VecDeque;

/// The name and the text of each page.
const PAGES: [(&str, &str); 2] = [
    ("operate.md", include_str!("../../../../docs/etcd/operate.md")),
    ("runbooks.md", include_str!("../../../../docs/etcd/runbooks.md")),
];
/// Those of the sharded store.
pub const SHARDED: [(&str, &str); 2] = [
    ("production.md", include_str!("../../../../docs/sharded/production.md")),
    ("runbooks.md", include_str!("../../../../docs/sharded/runbooks.md")),
];
const ALERTS: &str = concat!(
    include_str!("../../../../dashboards/alerts.yaml"),
    include_str!("../../../../dashboards/sharded-alerts.yaml")
);

/// The text under a heading, up to the next heading. A test must take all its blocks of commands.
pub struct Section {
    title: &'static str,
    /// With single spaces between the words.
    text: String,
    blocks: VecDeque<String>,
}

impl Section {
    pub fn named(title: &'static str) -> Section {
        Section::among(PAGES, title)
    }

    pub fn among(pages: [(&str, &str); 2], title: &'static str) -> Section {
        let heading = format!("# {title}\n");
        let mut found = pages.iter().filter_map(|(_, page)| page.split_once(&heading));
        let (_, rest) = found.next().unwrap_or_else(|| panic!("no section {title}"));
        assert!(found.next().is_none(), "both pages have a section {title}");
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
    let named: Vec<&str> =
        PAGES.iter().chain(&SHARDED).flat_map(|(_, page)| page.split('`')).filter(is_alert).collect();
    assert!(!named.is_empty());
    for alert in named {
        assert!(ALERTS.contains(&format!("- alert: {alert}\n")), "there is no alert {alert}");
    }
}

#[test]
fn links_within_a_page_lead_to_a_heading() {
    for (name, page) in PAGES.into_iter().chain(SHARDED) {
        let headings = page.lines().filter(|line| line.starts_with('#'));
        let anchors: Vec<String> =
            headings.map(|line| line.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-")).collect();
        for link in page.split("](#").skip(1) {
            let anchor = link.split(')').next().unwrap();
            assert!(anchors.iter().any(|known| known == anchor), "no heading of {name} has the anchor {anchor}");
        }
    }
}
