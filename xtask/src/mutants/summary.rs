//! Counts the verdicts by crate and by who noticed.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::judge::{Verdict, Witness};

const COLUMNS: [&str; 5] = ["own tests", "other tests", "simulator", "harmless", "not noticed"];

/// A table with a row for each crate, and a line with the sums.
pub fn summary<'v>(verdicts: impl Iterator<Item = (&'v str, &'v Verdict)>) -> String {
    let (mut rows, mut all) = (BTreeMap::<&str, [usize; 5]>::new(), [0; 5]);
    for (directory, verdict) in verdicts {
        let column = match verdict {
            Verdict::Noticed { by: Witness::OwnTests, .. } => 0,
            Verdict::Noticed { by: Witness::OtherTests, .. } => 1,
            Verdict::Noticed { by: Witness::Simulator, .. } => 2,
            Verdict::Harmless(_) => 3,
            Verdict::Unnoticed { .. } => 4,
        };
        rows.entry(directory).or_default()[column] += 1;
        all[column] += 1;
    }
    let mut text = format!("{:10}{}\n", "", COLUMNS.map(|name| format!("{name:>13}")).concat());
    for (name, counts) in rows.into_iter().chain([("all", all)]) {
        let _ = writeln!(text, "{name:10}{}", counts.map(|count| format!("{count:>13}")).concat());
    }
    let [own, other, simulator, harmless, unnoticed] = all;
    let (noticed, tried) = (own + other + simulator, all.iter().sum::<usize>());
    text + &format!("of {tried} changes, {noticed} were noticed, {harmless} are harmless, and {unnoticed} are left")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn harmless_changes_do_not_count_as_noticed() {
        let noticed = Verdict::Noticed { by: Witness::Simulator, how: String::new() };
        let verdicts = [("kv", &noticed), ("kv", &Verdict::Harmless("")), ("log", &noticed)];
        let text = summary(verdicts.into_iter());
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let sums = "of 3 changes, 2 were noticed, 1 are harmless, and 0 are left";
        assert_eq!(lines[1..], ["kv 0 0 1 1 0", "log 0 0 1 0 0", "all 0 0 2 1 0", sums]);
    }
}
