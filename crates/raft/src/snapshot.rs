//! Compaction of the log, and snapshots for followers that need compacted entries (dissertation §5).

use std::sync::Arc;

use crate::interface::Effect;
use crate::message::SnapshotMeta;
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::role::Role;
use crate::types::{Index, LogPosition, NodeId};

impl Node {
    /// The driver has removed the entries up to `index`, which a checkpoint contains. Reports may be late or repeated.
    pub(crate) fn on_compacted(&mut self, index: Index) {
        if index <= self.log.compacted().index {
            return;
        }
        assert!(index <= self.last_applied, "compaction at {index}, but only {} is applied", self.last_applied);
        self.log.compact(index);
        self.membership.compact(index);
    }

    /// The transfer of a snapshot to a follower has ended.
    pub(crate) fn on_snapshot_sent(&mut self, to: NodeId, installed: Option<LogPosition>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let now = leader.clock;
        // A snapshot beyond the end of this log did not come from this leader.
        let installed = installed.map(|position| position.index).filter(|index| *index <= self.log.last_index());
        if let Some(peer) = leader.peer_mut(to) {
            peer.on_snapshot_ended(installed, now);
            leader.needs_flush = true;
        }
    }

    /// The leader's log begins after `compacted`, and it believes that this replica lacks that entry. It can be wrong: the
    /// replica may have got its state from another member. Then a reply lets the leader continue with entries.
    pub(crate) fn on_snapshot_announced(&mut self, compacted: LogPosition) {
        // Committed entries match even if they are compacted here.
        let is_held = compacted.index <= self.commit_index
            && self.log.term_at(compacted.index).is_none_or(|term| term == compacted.term);
        if is_held && let Role::Follower(follower) = &mut self.role {
            follower.verified = follower.verified.max(compacted.index);
            follower.reply_due = true;
        }
    }

    /// A complete snapshot is on disk. It is installed if it is newer than what is committed here.
    ///
    /// Everything in a snapshot is committed, so all leaders of later terms have it in their logs (Leader
    /// Completeness). A follower may still be in an earlier term, and may report the snapshot's entries to the leader
    /// of that term. They cannot complete a quorum there: every member that voted for the later leader had left the
    /// earlier term before that leader could make a snapshot.
    pub(crate) fn on_snapshot_received(&mut self, meta: SnapshotMeta, effects: &mut Vec<Effect>) {
        let index = meta.position.index;
        if index <= self.commit_index {
            let known = self.log.term_at(index).is_none_or(|term| term == meta.position.term);
            assert!(known, "State Machine Safety: snapshot {} disagrees with a committed entry", meta.position);
            return;
        }
        if meta.configuration.voters.is_empty() {
            return; // without members, this replica would not know whom to trust
        }
        if matches!(self.role, Role::Leader(_)) {
            return; // a leader has all committed entries, and finds out by counting
        }
        if meta.position.term > self.current_term {
            // The snapshot has arrived before other messages of its term. It proves that this term has begun.
            self.become_follower(meta.position.term, None, effects);
        }
        let term = self.log.term_at(index);
        let already_held = term == Some(meta.position.term) || planted(bug::CONTRADICTED_LOG_KEPT) && term.is_some();
        if already_held {
            self.set_commit_index(index); // bug S03: the log continues after the snapshot and is kept
        } else {
            self.replace_log(meta, effects);
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.verified = follower.verified.max(index).min(self.log.last_index());
            follower.acknowledged = follower.acknowledged.min(follower.verified);
            follower.reply_due = true;
        }
    }

    /// Installs a snapshot in place of the log. Everything that depends on the log is set here (bug S07).
    fn replace_log(&mut self, meta: SnapshotMeta, effects: &mut Vec<Effect>) {
        let index = meta.position.index;
        self.log.reset(meta.position);
        let keeps = planted(bug::SNAPSHOT_MEMBERSHIP_IGNORED) && !self.membership.current().voters.is_empty();
        let configuration = if keeps { self.membership.current() } else { &meta.configuration };
        self.membership.reset(index, Arc::clone(configuration));
        self.on_membership_changed();
        self.durability.reset(index);
        self.commit_index = index;
        self.last_applied = index;
        self.commit_moved = false;
        effects.push(Effect::InstallSnapshot(meta));
    }
}
