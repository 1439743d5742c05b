//! Checks that transactions which append to lists have snapshot isolation.
//!
//! Every element is appended once, so the lists at the end show the order of all writes, and each read shows which of them it
//! saw. The method is that of Elle (Kingsbury and Alvaro, 2020). The timestamps that the store has reported are checked last,
//! because they are only its own claim.

use std::collections::BTreeMap;

use kontiki_txn::Timestamp;

use super::cycles::{Edge, Graph};

/// Lists by their numbers.
pub type Lists = BTreeMap<u64, Vec<u64>>;

/// What the client of a transaction knows about its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Committed(Timestamp),
    /// It has certainly not committed, and never will.
    Aborted,
    Unknown,
}

/// A transaction as its client saw it. Its number is its position in the history.
#[derive(Clone, Debug)]
pub struct Record {
    /// The timestamp of its snapshot.
    pub start: Timestamp,
    /// What it has read from the snapshot, also if it was aborted later.
    pub reads: Lists,
    /// What it has read with pessimistic locks. That is the newest value, and need not be in the snapshot.
    pub locked: Lists,
    /// The elements that it has appended.
    pub appends: Lists,
    pub fate: Fate,
}

impl Record {
    pub fn new(start: Timestamp) -> Record {
        Record { start, reads: Lists::new(), locked: Lists::new(), appends: Lists::new(), fate: Fate::Aborted }
    }
}

/// Checks a history against the lists at its end, when no transaction is undecided any more.
pub fn check(history: &[Record], end: &Lists) -> Result<(), String> {
    let mut writers = BTreeMap::new();
    for (number, record) in history.iter().enumerate() {
        for (list, elements) in &record.appends {
            writers.extend(elements.iter().map(|element| ((*list, *element), number)));
        }
    }
    let check = Check { history, end, writers };
    for (list, elements) in end {
        check.elements("the last read", *list, elements)?;
    }
    check.whole_or_absent()?;
    for (number, record) in history.iter().enumerate() {
        for (list, elements) in record.reads.iter().chain(&record.locked) {
            check.elements(&format!("T{number}"), *list, elements)?;
            if !check.at_end(*list).starts_with(elements) {
                let end = check.at_end(*list);
                return Err(format!(
                    "incompatible order: T{number} reads {elements:?} in list {list}, which ends as {end:?}"
                ));
            }
        }
    }
    check.graph().forbidden_cycle().map_or(Ok(()), Err)?;
    check.order_of_commits()?;
    check.snapshots()
}

struct Check<'h> {
    history: &'h [Record],
    end: &'h Lists,
    /// The transaction that has appended each element of each list.
    writers: BTreeMap<(u64, u64), usize>,
}

impl Check<'_> {
    fn at_end(&self, list: u64) -> &[u64] {
        self.end.get(&list).map_or(&[], Vec::as_slice)
    }

    /// The transactions that have appended the elements of a list, in order.
    fn writers_of(&self, list: u64) -> impl Iterator<Item = usize> {
        self.at_end(list).iter().map(move |element| self.writers[&(list, *element)])
    }

    /// A read may show only whole transactions that were not aborted, and each of them once.
    fn elements(&self, reader: &str, list: u64, elements: &[u64]) -> Result<(), String> {
        let wrong =
            |name: &str, why: String| Err(format!("{name}: {reader} sees {elements:?} in list {list}, but {why}"));
        for (place, element) in elements.iter().enumerate() {
            let Some(writer) = self.writers.get(&(list, *element)) else {
                return wrong("unknown element", format!("nobody has appended {element}"));
            };
            let record = &self.history[*writer];
            if elements[..place].contains(element) {
                return wrong("duplicate", format!("{element} was appended once"));
            }
            if record.fate == Fate::Aborted {
                return wrong("G1a", format!("T{writer}, which appended {element}, was aborted"));
            }
            if !record.appends[&list].iter().all(|other| elements.contains(other)) {
                return wrong("G1b", format!("T{writer} has appended {:?} together", record.appends[&list]));
            }
        }
        Ok(())
    }

    /// Each transaction is in all its lists or in none, and an acknowledged one is in all.
    fn whole_or_absent(&self) -> Result<(), String> {
        for (number, record) in self.history.iter().enumerate() {
            let (present, absent): (Vec<u64>, Vec<u64>) =
                record.appends.keys().partition(|list| self.has(number, **list));
            let what = format!("T{number} ({record:?}) is in the lists {present:?}, but not in {absent:?}");
            match (present.is_empty(), absent.is_empty(), record.fate) {
                (false, false, _) => return Err(format!("half a transaction: {what}")),
                (true, false, Fate::Committed(_)) => return Err(format!("lost transaction: {what}")),
                _ => {}
            }
        }
        Ok(())
    }

    fn has(&self, number: usize, list: u64) -> bool {
        self.writers_of(list).any(|writer| writer == number)
    }

    fn graph(&self) -> Graph {
        let mut graph = Graph::default();
        for list in self.end.keys() {
            for (one, next) in self.writers_of(*list).zip(self.writers_of(*list).skip(1)) {
                graph.add(one as u64, Edge::WriteWrite, next as u64);
            }
        }
        for (number, record) in self.history.iter().enumerate() {
            let mut read = |reader: usize, lists: &Lists| {
                for (list, elements) in lists {
                    if let Some(last) = self.writers_of(*list).take(elements.len()).last() {
                        graph.add(last as u64, Edge::WriteRead, reader as u64);
                    }
                    if let Some(next) = self.writers_of(*list).nth(elements.len()) {
                        graph.add(reader as u64, Edge::ReadWrite, next as u64);
                    }
                }
            };
            // The snapshot of a pessimistic transaction is older than what it has locked, so it counts as a reader of its
            // own, with a number after those of the history.
            read(if record.locked.is_empty() { number } else { self.history.len() + number }, &record.reads);
            if record.appends.keys().any(|list| self.has(number, *list)) {
                read(number, &record.locked);
            }
        }
        graph
    }

    /// The reported timestamps of commits have the order of the lists.
    fn order_of_commits(&self) -> Result<(), String> {
        for list in self.end.keys() {
            let mut before: Option<(usize, Timestamp)> = None;
            for writer in self.writers_of(*list) {
                let Fate::Committed(commit) = self.history[writer].fate else { continue };
                if let Some((other, earlier)) = before.filter(|(other, earlier)| *other != writer && *earlier >= commit)
                {
                    return Err(format!(
                        "commit timestamps: T{other} is before T{writer} in list {list}, but they have committed at \
                         {earlier} and {commit}"
                    ));
                }
                before = Some((writer, commit));
            }
        }
        Ok(())
    }

    /// A snapshot has exactly the transactions that have committed at or before its timestamp.
    fn snapshots(&self) -> Result<(), String> {
        // For each writer: the latest snapshot without it, and the earliest one with it.
        let mut bounds: Vec<_> = self.history.iter().map(|record| (record.start, Timestamp::MAX)).collect();
        for record in self.history {
            for (list, elements) in &record.reads {
                for (place, writer) in self.writers_of(*list).enumerate() {
                    let (without, with) = &mut bounds[writer];
                    if place < elements.len() {
                        *with = record.start.min(*with);
                    } else {
                        *without = record.start.max(*without);
                    }
                }
            }
        }
        for (number, (record, (without, with))) in self.history.iter().zip(bounds).enumerate() {
            let fits = match record.fate {
                Fate::Committed(commit) => record.appends.is_empty() || (without < commit && commit <= with),
                Fate::Aborted | Fate::Unknown => without < with,
            };
            if !fits {
                return Err(format!(
                    "commit timestamps: T{number} is not in the snapshot at {without}, and is first seen at {with}: {record:?}"
                ));
            }
        }
        Ok(())
    }
}
