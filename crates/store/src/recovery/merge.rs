//! Chooses the log entries that follow a checkpoint, from the logs of several survivors.
//!
//! A checkpoint contains only committed entries, so the newest intact one is the base. From there, the most up-to-date
//! log decides which entries follow, as it would in an election (dissertation §3.6.1). Two entries with the same index
//! and term are the same entry, so any survivor can supply one that is corrupt or compacted in that log.

use std::cmp::Reverse;

use kontiki_code_size::ColdSort;
use kontiki_log::Recovered;
use kontiki_raft::{Index, LogPosition, Term};

/// The log of one group at each survivor.
pub(super) type Logs<'a> = [Option<&'a Recovered>];

/// The entries that follow a checkpoint.
#[derive(Debug)]
pub(super) struct Merge {
    /// The position of the checkpoint.
    pub base: LogPosition,
    /// One step for each entry, in order.
    pub steps: Vec<Step>,
    /// The end of the newest log that may continue the checkpoint. It is beyond [`Merge::last`] if entries are lost.
    pub newest: LogPosition,
    /// The highest term that any survivor has seen.
    pub term: Term,
}

/// An entry, and the survivor that has it intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub term: Term,
    pub survivor: usize,
}

impl Merge {
    pub fn new(base: LogPosition, logs: &Logs<'_>) -> Merge {
        let mut ranked: Vec<(usize, &Recovered)> =
            logs.iter().enumerate().filter_map(|(survivor, log)| Some((survivor, (*log)?))).collect();
        ranked.cold_sort_by_key(|(survivor, log)| (Reverse(end(log)), *survivor));

        let mut steps = Vec::new();
        let mut position = base;
        while let Some(step) = next_step(&ranked, position) {
            steps.push(step);
            position = LogPosition { term: step.term, index: position.index.next() };
        }

        // A log that contradicts the checkpoint ends with entries that were never committed, whatever their term.
        let may_continue = |log: &&Recovered| log.compacted.index > base.index || contains(log, base);
        let all = || ranked.iter().map(|(_, log)| *log);
        let newest = all().filter(may_continue).map(end).fold(position, LogPosition::max);
        let term = all().map(|log| log.hard_state.term).fold(newest.term, Term::max);
        Merge { base, steps, newest, term }
    }

    /// The position of the last entry.
    pub fn last(&self) -> LogPosition {
        let index = Index(self.base.index.0 + self.steps.len() as u64);
        LogPosition { term: self.steps.last().map_or(self.base.term, |step| step.term), index }
    }

    /// The step for an index, if that is among the entries.
    pub fn step(&self, index: Index) -> Option<Step> {
        let offset = index.0.checked_sub(self.base.index.0 + 1)?;
        self.steps.get(usize::try_from(offset).ok()?).copied()
    }
}

/// The entry after `position`. `ranked` begins with the most up-to-date log.
fn next_step(ranked: &[(usize, &Recovered)], position: LogPosition) -> Option<Step> {
    let index = position.index.next();
    let (_, guide) = ranked.iter().find(|(_, log)| contains(log, position))?;
    let term = term_at(guide, index)?;
    let is_intact = |log: &Recovered| {
        let is_corrupt = log.gaps.iter().any(|gap| (gap.first..=gap.last).contains(&index));
        index > log.compacted.index && contains(log, LogPosition { term, index }) && !is_corrupt
    };
    let (survivor, _) = ranked.iter().find(|(_, log)| is_intact(log))?;
    Some(Step { term, survivor: *survivor })
}

fn end(log: &Recovered) -> LogPosition {
    LogPosition { term: log.runs.last().map_or(log.compacted.term, |run| run.term), index: log.last }
}

fn contains(log: &Recovered, position: LogPosition) -> bool {
    term_at(log, position.index) == Some(position.term)
}

/// The term of an entry, or of the last compacted one.
fn term_at(log: &Recovered, index: Index) -> Option<Term> {
    if index == log.compacted.index {
        return Some(log.compacted.term);
    }
    if index < log.compacted.index || index > log.last {
        return None;
    }
    log.runs.iter().rfind(|run| run.first <= index).map(|run| run.term)
}

#[cfg(test)]
mod tests {
    use kontiki_log::Gap;
    use kontiki_raft::{HardState, TermRun};

    use super::*;

    fn at(index: u64, term: u64) -> LogPosition {
        LogPosition { term: Term(term), index: Index(index) }
    }

    /// A log with entries of these terms after `compacted`, of which those with the indexes `corrupt` are lost.
    fn log(compacted: LogPosition, terms: &[u64], corrupt: &[u64]) -> Recovered {
        let first = compacted.index.0 + 1;
        let runs = (first..).zip(terms).map(|(index, term)| TermRun { term: Term(*term), first: Index(index) });
        Recovered {
            hard_state: HardState { term: Term(9), voted_for: None },
            compacted,
            runs: runs.collect(),
            last: Index(compacted.index.0 + terms.len() as u64),
            gaps: corrupt.iter().map(|index| Gap { first: Index(*index), last: Index(*index) }).collect(),
        }
    }

    /// The survivor of each entry, the last entry, and the newest one.
    fn merged(base: LogPosition, one: Recovered, other: Recovered) -> (Vec<usize>, LogPosition, LogPosition) {
        let merge = Merge::new(base, &[Some(&one), Some(&other), None]);
        assert_eq!(merge.term, Term(9));
        (merge.steps.iter().map(|step| step.survivor).collect(), merge.last(), merge.newest)
    }

    #[test]
    fn a_higher_term_wins_over_a_longer_log() {
        let result = merged(at(1, 1), log(at(1, 1), &[2, 2, 2, 2], &[]), log(at(1, 1), &[2, 3], &[]));
        assert_eq!(result, (vec![1, 1], at(3, 3), at(3, 3)));
    }

    #[test]
    fn another_survivor_supplies_a_corrupt_entry() {
        let result = merged(at(1, 1), log(at(1, 1), &[2, 2, 2], &[3]), log(at(1, 1), &[2, 2], &[2]));
        assert_eq!(result, (vec![0, 1, 0], at(4, 2), at(4, 2)));
    }

    #[test]
    fn an_older_log_leads_to_one_that_was_compacted() {
        let result = merged(at(1, 1), log(at(1, 1), &[2, 2, 2], &[]), log(at(3, 2), &[3, 3], &[]));
        assert_eq!(result, (vec![0, 0, 1, 1], at(5, 3), at(5, 3)));
    }

    #[test]
    fn an_entry_that_nobody_has_intact_ends_the_log() {
        let result = merged(at(1, 1), log(at(1, 1), &[2, 3, 3], &[3]), log(at(1, 1), &[2, 2], &[]));
        assert_eq!(result, (vec![0], at(2, 2), at(4, 3)));
    }

    #[test]
    fn a_log_that_contradicts_the_checkpoint_does_not_count() {
        let result = merged(at(2, 2), log(at(1, 1), &[3, 3], &[]), log(at(1, 1), &[2], &[]));
        assert_eq!(result, (vec![], at(2, 2), at(2, 2)));
    }
}
