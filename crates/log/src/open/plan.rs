//! The repairs that a segment needs after it was read.

use std::ops::Range;

use kontiki_raft::planted::planted;

use crate::bug;
use crate::error::Damage;
use crate::finding::Finding;
use crate::format::Part;
use crate::format::names::FileKind;
use crate::open::scan::{Found, Listing};
use crate::open::walk::Walked;
use crate::segments::Segment;

/// The repairs that one segment needs.
#[derive(Debug)]
pub(crate) struct Plan {
    /// Headers and directories to write to the segment's file, with their positions.
    pub(super) restore: Vec<(u64, Vec<u8>)>,
    /// Valid batches that may not be durable. They are written again, from their position on. The data in memory is
    /// used: reading it again could pick up a flipped bit, which would then be written to disk.
    pub(super) unlisted: Option<(u64, Vec<u8>)>,
    pub(super) ledger: LedgerPlan,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum LedgerPlan {
    Whole,
    /// Rows to write from a position on. A crash may lose any of the last rows.
    Rows(u64, Vec<u8>),
    /// The whole ledger is written again because of this damage.
    Rebuild(Vec<u8>, u64, Damage),
}

impl Plan {
    /// `log` and `ledger` are the contents of the two files. `damage` is damage before a valid row. `left` is true if
    /// there is a later segment.
    pub(crate) fn new(
        found: &Found,
        walked: &mut Walked,
        log: &[u8],
        ledger: &[u8],
        damage: Option<(u64, Damage)>,
        left: bool,
    ) -> Plan {
        let mut restore = std::mem::take(&mut walked.restore);
        let image = std::mem::take(&mut walked.ledger);
        if matches!(found.log.damage, Some(Damage::MissingFile | Damage::Shortened { .. })) {
            restore.clear(); // the file has no place for it
        } else if found.log.damage.is_some() {
            restore.push((0, found.header.encode(Part::Log).to_vec()));
        }
        let same = ledger.iter().zip(&image).take_while(|(one, other)| one == other).count();
        let ledger = if let Some(damage) = &found.ledger.damage {
            LedgerPlan::Rebuild(image, 0, damage.clone())
        } else if let (false, Some((offset, damage @ Damage::Unreadable(_)))) = (left, &damage) {
            LedgerPlan::Rebuild(image, *offset, damage.clone()) // later rows could not be written there
        } else if ledger.len() < image.len() {
            let (expected, len) = (image.len() as u64, ledger.len() as u64);
            LedgerPlan::Rebuild(image, len, Damage::Shortened { expected, found: len })
        } else if same == image.len() {
            LedgerPlan::Whole
        } else if left {
            // All rows of a segment were durable before the next segment was created.
            let (offset, damage) = damage.unwrap_or((same as u64, Damage::MissingRows));
            LedgerPlan::Rebuild(image, offset, damage)
        } else {
            LedgerPlan::Rows(same as u64, image[same..].to_vec())
        };
        let unlisted = walked.unlisted.take().filter(|_| !planted(bug::LOG_END_NOT_WRITTEN_AGAIN));
        let unlisted = unlisted.map(|Range { start, end }| {
            // A truncated file may lack the padding of its last batch, which no checksum covers.
            let end = log.len().min(end as usize);
            let mut whole = log[start as usize..end].to_vec();
            if planted(bug::LOG_END_READ_FOR_WRITING) {
                found.log.file.iter().for_each(|file| drop(file.read_exact_at(&mut whole, start)));
            }
            (start, whole)
        });
        Plan { restore, unlisted, ledger }
    }

    /// Reports the damage, without repairing it.
    pub(crate) fn report(&self, found: &Found, findings: &mut Vec<Finding>) {
        let file = found.names.log.clone();
        match &found.log.damage {
            Some(damage @ (Damage::MissingFile | Damage::Shortened { .. })) => {
                findings.push(Finding::Short { file, damage: damage.clone() });
            }
            Some(damage) => findings.push(Finding::Restored { file, offset: 0, damage: damage.clone() }),
            None => {}
        }
        if let LedgerPlan::Rebuild(_, offset, damage) = &self.ledger {
            let (file, offset, damage) = (found.names.ledger.clone(), *offset, damage.clone());
            findings.push(Finding::Ledger { file, offset, damage });
        }
    }

    /// True if the ledger is missing because of a crash, and not because of damage. Such a crash happens when only one
    /// file of a new segment has its name, or when only one file of a dead segment is removed.
    pub(super) fn is_left_by_crash(&self, found: &Found, listing: &Listing, segment: &Segment) -> bool {
        let missing = matches!(self.ledger, LedgerPlan::Rebuild(_, _, Damage::MissingFile));
        let number = found.header.number;
        let has = |kind: FileKind| listing.leftovers.contains(&(kind, number));
        let newest = listing.segments.last().is_some_and(|last| last.header.number == number);
        let oldest = listing.segments.first().is_some_and(|first| first.header.number == number);
        missing && (newest && has(FileKind::NewLedger) || oldest && segment.is_dead())
    }
}
