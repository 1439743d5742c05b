//! The result of `status` as text for people: one sentence, the members, and then the findings with advice.

use kontiki_cli::output::gotext;
use kontiki_health::State;
use kontiki_health::runbooks::LABEL;

use super::report::{Report, Role, Row, Weight};

const RED: &str = "\x1b[31m";
const YELLOW: &str = "\x1b[33m";
const GREEN: &str = "\x1b[32m";
const PLAIN: &str = "\x1b[0m";

/// The text, with colours if requested.
pub fn draw(report: &Report, colours: bool) -> String {
    let paint = |colour: &str, text: &str| match colours {
        true => format!("{colour}{text}{PLAIN}"),
        false => text.to_string(),
    };
    let mut text = if report.rows.is_empty() && report.verdict.state == State::Down {
        format!("The cluster is {}. {}\n", paint(RED, "not healthy"), report.verdict)
    } else if report.rows.is_empty() {
        let verb = if report.has_problems() { "reached" } else { "checked" };
        format!("Cluster health is {}: no endpoint could be {verb}.\n", paint(YELLOW, "unknown"))
    } else {
        let verdict = if report.healthy() {
            format!("is {}", paint(GREEN, "healthy"))
        } else if report.has_problems() {
            format!("is {}", paint(RED, "not healthy"))
        } else {
            format!("seems healthy, but {}", paint(YELLOW, "some checks could not be run"))
        };
        let first_aid = if report.has_problems() { format!(" {}", report.verdict) } else { String::new() };
        format!("Cluster {:x} {verdict}.{first_aid}\n{}\n", report.cluster_id, bearing(report))
    };
    if let Some(level) = &report.level {
        text += &format!("{}\n", level.summary());
    }
    if !report.rows.is_empty() {
        text += "\n";
    }
    let width = report.rows.iter().map(|row| row.name.len()).max().unwrap_or_default();
    for row in &report.rows {
        let line = line(row, width);
        text += &if row.role == Role::Unreachable { paint(RED, &line) } else { line };
        text += "\n";
    }
    for finding in report.findings.iter().filter(|finding| !finding.follows) {
        let title = match finding.weight {
            Weight::Problem => paint(RED, "PROBLEM"),
            Weight::Unknown => paint(YELLOW, "UNKNOWN"),
            Weight::Note => paint(YELLOW, "NOTE"),
        };
        text += &format!("\n{title} {}\n  Action: {}\n", finding.what, finding.advice);
        if let Some(page) = finding.runbook() {
            text += &format!("  {LABEL}{page}\n");
        }
    }
    text
}

fn bearing(report: &Report) -> String {
    let leader = match report.leader_name() {
        Some(name) => format!("The leader is {name} (term {})", report.term),
        None => "There is no leader".to_string(),
    };
    let tolerance = match report.spare {
        None => match report.writable {
            Some(false) => "The cluster is not accepting writes".to_string(),
            Some(true) => "The cluster is accepting writes".to_string(),
            None => "Cannot determine whether the cluster is accepting writes".to_string(),
        },
        Some(0) => "The cluster cannot tolerate a member failure".to_string(),
        Some(1) => "The cluster can tolerate one member failure".to_string(),
        Some(spare) => format!("The cluster can tolerate {spare} member failures"),
    };
    match report.voters {
        0 => format!("{leader}. {tolerance}."),
        voters => format!("{} of {voters} voting members are responding. {leader}. {tolerance}.", report.reachable),
    }
}

fn line(row: &Row, width: usize) -> String {
    let mark = if row.role == Role::Leader { "*" } else { " " };
    let facts = match row.role {
        Role::Unreachable => String::new(),
        _ => {
            let size = gotext::size(u64::try_from(row.db_size).unwrap_or_default());
            let version =
                row.release.as_ref().map_or_else(|| row.version.clone(), |it| format!("Kontiki {}", it.describe()));
            format!("  {version}  {size}  applied {}", row.applied)
        }
    };
    format!("{mark} {:width$}  {:016x}  {:11}{facts}  {}", row.name, row.id, row.role.word(), row.client_urls.join(","))
}
