//! Reads backups and the changes after them, and checks them. This blocks.

use std::collections::BTreeSet;

use kontiki_backups::verification::Verification;
use kontiki_code_size::CollectTree;
use kontiki_shards::backup::Contents;
use kontiki_txn::Timestamp;

use crate::error::BackupError;
use crate::progress::{Observer, Stage};
use crate::repository::{Break, Segment};
use crate::restore::Catalog;

/// Checks what the latest state needs, or with `reads_all` every backup.
pub fn verify(catalog: &Catalog, reads_all: bool, observer: &dyn Observer) -> Verification<BackupError> {
    let Catalog { repository, backups, log } = catalog;
    let backups = &backups[if reads_all { 0 } else { backups.len().saturating_sub(1) }..];
    let mut verification = Verification::default();
    observer.begin(Stage::Reading);
    let mut seen = BTreeSet::new();
    for backup in backups {
        let manifest = verification.file(repository.manifest(backup)).unwrap_or_default();
        for layer in manifest.layers().filter(|layer| seen.insert((layer.backup, layer.range))) {
            verification.file(repository.read_layer(layer, Contents::check));
            observer.advance(1);
        }
    }
    let needed: BTreeSet<Segment> = backups.iter().flat_map(|backup| log.chain(backup.at)).collect_set();
    for segment in &needed {
        verification.file(repository.read_segment(segment, |_| true));
        observer.advance(1);
    }
    // Changes that continue later show that some are missing, and not just turned off.
    let ends: BTreeSet<Timestamp> = backups.iter().map(|backup| log.reach(backup)).collect_set();
    for end in ends {
        let is_newest_backup = backups.last().is_some_and(|last| last.at == end);
        let was_recorded = is_newest_backup || log.segments.iter().any(|segment| segment.until == end);
        if let Some(Break::Gap(until)) = log.break_after(end).filter(|_| was_recorded) {
            verification.problems.push(BackupError::MissingChanges { after: end, until });
        }
    }
    verification
}
