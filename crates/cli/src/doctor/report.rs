//! Prints the result, for people or for programs.

use kontiki_health::runbooks::LABEL;

use super::finding::{Finding, Found, Severity};
use super::words::{counted, printable};

const WIDTH: usize = 100;
const RED: &str = "\x1b[1;31m";
const YELLOW: &str = "\x1b[1;33m";
const GREEN: &str = "\x1b[1;32m";
const BOLD: &str = "\x1b[1m";
const PLAIN: &str = "\x1b[0m";

/// The result for programs.
pub fn json(found: &Found) -> String {
    serde_json::to_string(found).expect("texts and numbers have a JSON form")
}

/// The result for people. The last line is the verdict, because that is what stays on the screen.
pub fn text(found: &Found, colours: bool) -> String {
    let paint = |colour: &str, text: &str| if colours { format!("{colour}{text}{PLAIN}") } else { text.to_owned() };
    let mut text: String = found.examined.iter().map(|line| wrapped("", line)).collect();
    let width = |text: &str| text.chars().count();
    let names = found.members.iter().map(|member| width(&member.name)).max().unwrap_or_default();
    let places = found.members.iter().filter_map(|member| member.endpoint.as_deref()).map(width).max().unwrap_or(1);
    for member in &found.members {
        let (program, endpoint) = (member.program.as_deref().unwrap_or("-"), member.endpoint.as_deref().unwrap_or("-"));
        let line =
            format!("  {:names$}  {:>16}  {:11}  {endpoint:places$}  {program}", member.name, member.id, member.role);
        text += &(printable(&line) + "\n");
    }
    // Findings with the same advice, such as one for each member, are printed together.
    let same = |a: &Finding, b: &Finding| a.id == b.id && a.advice == b.advice;
    let groups: Vec<&[Finding]> = found.findings.chunk_by(same).collect();
    for (position, group) in groups.iter().enumerate() {
        let (colour, word) = match group[0].severity {
            Severity::Critical => (RED, "CRITICAL"),
            Severity::Warning => (YELLOW, "WARNING"),
            Severity::Notice => (BOLD, "NOTICE"),
        };
        text += &format!("\n{}. {} {}\n{}", position + 1, paint(colour, word), group[0].id, details(group));
    }
    if !found.not_checked.is_empty() {
        text += "\nNot checked:\n";
        text.extend(found.not_checked.iter().map(|gap| wrapped("   - ", &format!("{}: {}", gap.check, gap.why))));
    }
    let count = |severity| groups.iter().filter(|group| group[0].severity == severity).count();
    let verdict = match (groups.len(), count(Severity::Critical)) {
        (0, _) => paint(GREEN, "No problems found."),
        (all, 0) => paint(YELLOW, &format!("{}, none critical.", counted(all, "finding"))),
        (all, critical) => {
            paint(RED, &format!("{}, {critical} critical. Start with finding 1.", counted(all, "finding")))
        }
    };
    let ignored =
        if found.ignored == 0 { String::new() } else { format!(" Findings hidden by --ignore: {}.", found.ignored) };
    format!("{text}\n{verdict}{ignored}\n")
}

/// What is wrong, the advice, the commands and the runbook. Commands are never wrapped, so that they can be copied.
fn details(group: &[Finding]) -> String {
    let mut text: String = group.iter().map(|finding| wrapped("   - ", &finding.what)).collect();
    text += &wrapped("   Action: ", &group[0].advice);
    let mut printed = Vec::new();
    for command in group.iter().flat_map(|finding| &finding.commands) {
        if !printed.contains(&command) {
            text += &format!("             {}\n", printable(command));
            printed.push(command);
        }
    }
    if let Some(page) = &group[0].runbook {
        text += &format!("   {LABEL}{}\n", printable(page));
    }
    text
}

/// A paragraph after a label. Further lines are indented as far as the label is long.
fn wrapped(label: &str, paragraph: &str) -> String {
    let (mut text, mut column) = (label.to_owned(), label.len());
    for (position, word) in printable(paragraph).split(' ').enumerate() {
        let length = word.chars().count();
        if position > 0 && column + 1 + length > WIDTH {
            text += &format!("\n{:1$}", "", label.len());
            column = label.len();
        } else if position > 0 {
            text.push(' ');
            column += 1;
        }
        text += word;
        column += length;
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use kontiki_health::Product;
    use kontiki_health::runbooks::{attach, sharded};

    use super::*;

    #[test]
    fn the_text_names_runbooks_and_the_json_does_not() {
        let mut found = Found::default();
        found.add(Finding::new("disk-full", "the disk is full", "free up space"));
        found.add(Finding::new("cluster-problem", "Clocks differ.", attach("Correct them.", sharded::CLOCK_SKEW)));
        found.conclude(Product::Sharded, &[]);
        let shown = text(&found, false);
        for ending in [
            "Action: free up space\n   Runbook: docs/sharded/runbooks/store-full.md\n",
            "Action: Correct them.\n   Runbook: docs/sharded/runbooks/clock-skew.md\n",
        ] {
            assert!(shown.contains(ending), "{shown}");
        }
        assert!(!json(&found).to_lowercase().contains("runbook"));
    }
}
