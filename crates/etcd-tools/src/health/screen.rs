//! The result of `status` as text for people: one sentence, the members, and then the findings with advice.

use kontiki_cli::output::gotext;
use kontiki_health::State;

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
        format!("The state of the cluster is {}: no endpoint could be {verb}.\n", paint(YELLOW, "not known"))
    } else {
        let verdict = if report.healthy() {
            format!("is {}", paint(GREEN, "healthy"))
        } else if report.has_problems() {
            format!("is {}", paint(RED, "not healthy"))
        } else {
            format!("seems healthy, but {}", paint(YELLOW, "not everything could be checked"))
        };
        let first_aid = if report.has_problems() { format!(" {}", report.verdict) } else { String::new() };
        format!("Cluster {:x} {verdict}.{first_aid}\n{}\n", report.cluster_id, bearing(report))
    };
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
            Weight::Unknown => paint(YELLOW, "NOT KNOWN"),
            Weight::Note => paint(YELLOW, "NOTE"),
        };
        text += &format!("\n{title} {}\n  do: {}\n", finding.what, finding.advice);
    }
    text
}

fn bearing(report: &Report) -> String {
    let leader = match report.leader_name() {
        Some(name) => format!("{name} leads at term {}", report.term),
        None => "there is no leader".to_string(),
    };
    let bears = match report.spare {
        None => match report.writable {
            Some(false) => "writes have stopped".to_string(),
            Some(true) => "it accepts writes".to_string(),
            None => "it is not known whether it accepts writes".to_string(),
        },
        Some(0) => "the loss of any voter stops writes".to_string(),
        Some(1) => "it survives the loss of 1 more voter".to_string(),
        Some(spare) => format!("it survives the loss of {spare} more voters"),
    };
    match report.voters {
        0 => format!("{leader}; {bears}."),
        voters => format!("{} of {voters} voters answer, {leader}; {bears}.", report.reachable),
    }
}

fn line(row: &Row, width: usize) -> String {
    let mark = if row.role == Role::Leader { "*" } else { " " };
    let facts = match row.role {
        Role::Unreachable => String::new(),
        _ => {
            let size = gotext::size(u64::try_from(row.db_size).unwrap_or_default());
            format!("  {}  {size}  applied {}", row.version, row.applied)
        }
    };
    format!("{mark} {:width$}  {:016x}  {:11}{facts}  {}", row.name, row.id, row.role.word(), row.client_urls.join(","))
}
