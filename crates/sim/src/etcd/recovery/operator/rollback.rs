//! All disks are put back to an earlier moment, while the backup destination keeps what was saved since.

use kontiki_etcd_recovery::lineages::{Lineage, lineages};
use kontiki_raft::NodeId;

use super::Operator;
use crate::observation::Violation;
use crate::script::Action;
use crate::swarm::Dice;

const KEEPS_BACKUP: &str = "no branch loses its last backup";
const ONE_BRANCH: &str = "only a copy begins a branch";
/// The copied logs have fewer revisions than this that no member had applied.
const UNAPPLIED_MAX: i64 = 40;

impl Operator<'_> {
    pub(super) fn roll_back_disks(&mut self) -> Result<(), Violation> {
        let mut members: Vec<NodeId> = self.members();
        members.retain(|id| !self.cluster.subject().lost.contains(id));
        let serving = self.serving();
        let lineage = serving.first().and_then(|(_, store)| store.history()).filter(|_| serving.len() == members.len());
        let Some(lineage) = lineage.map(|lineage| lineage.get()) else { return Ok(()) };
        // Without timelines, a copy is recognized only as far as earlier releases could.
        if serving.iter().any(|(_, store)| store.timelines().place().is_none()) {
            return Ok(());
        }
        let revision = serving.iter().map(|(_, store)| store.reader().revision()).max().unwrap_or(0);
        drop(serving);
        self.cluster.stop_orders();
        let seed = self.random.next_u64();
        let copies: Option<Vec<_>> = members.iter().map(|id| self.cluster.disk(*id)?.copy(seed ^ id.0).ok()).collect();
        let Some(copies) = copies else { return Ok(()) };
        let ledger = self.truth.lock().ledger.clone();

        let forgotten = Dice(&mut self.random).millis(1_000, 20_000);
        self.cluster.run_for(forgotten)?;
        for (id, copy) in members.iter().zip(copies) {
            self.cluster.mount(*id, Some(copy), "rolled-back-volume")?;
        }
        let mut truth = self.truth.lock();
        truth.era += 1;
        truth.ledger = ledger;
        drop(truth);
        self.rolled_back.insert(lineage);
        self.note_abandoned(lineage, revision + UNAPPLIED_MAX)?;
        self.marks.lock().reach("restores: disks rolled back");

        // Meanwhile the cluster can pass the saved revisions and compact them, so that no content is left to compare.
        let outage = forgotten * self.random.below(4) as u32;
        self.backups.storage.set_down(true);
        self.cluster.act(&Action::StartAll)?;
        self.cluster.run_for(outage)?;
        self.backups.storage.set_down(false);
        Ok(())
    }

    fn saved(&self) -> Result<Vec<Lineage>, Violation> {
        lineages(&self.backups.storage.inspect(), None).map_err(|error| self.violation(KEEPS_BACKUP, error.to_string()))
    }

    /// Remembers the branches of a lineage that have saved a revision which the copies cannot have.
    fn note_abandoned(&mut self, lineage: u64, beyond: i64) -> Result<(), Violation> {
        for Lineage { repository, backups, segments, .. } in self.saved()? {
            let revisions = backups.good.iter().map(|backup| backup.name.revision);
            let is_ahead = revisions.chain(segments.iter().map(|segment| segment.last)).any(|saved| saved > beyond);
            if is_ahead && repository.name.branch.is_some_and(|branch| branch.lineage == lineage) {
                self.abandoned.extend(backups.good.last().map(|last| (repository.name, last.name)));
            }
        }
        Ok(())
    }

    pub(super) fn check_branches(&self) -> Result<(), Violation> {
        let saved = self.saved()?;
        for Lineage { repository, .. } in &saved {
            if repository.name.branch.is_some_and(|it| it.number > 1 && !self.rolled_back.contains(&it.lineage)) {
                return Err(self.violation(ONE_BRANCH, format!("there is a directory {}", repository.name)));
            }
        }
        for (directory, backup) in self.abandoned.iter().filter(|_| !self.backups.storage.has_lost_files()) {
            let branch = saved.iter().find(|lineage| lineage.repository.name == *directory);
            if !branch.is_some_and(|branch| branch.backups.good.iter().any(|found| found.name == *backup)) {
                return Err(self.violation(KEEPS_BACKUP, format!("{directory} has lost {backup}")));
            }
        }
        Ok(())
    }
}
