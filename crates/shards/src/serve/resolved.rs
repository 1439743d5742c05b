//! What a replica does with resolved timestamps: it confirms its leader, and answers reads of the past alone.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_raft::NodeId;
use kontiki_txn::{Isolation, Read, Reply, Timestamp, key};

use crate::api::{Claim, KEY_BYTES_MAX, RangeId, Resolved, Span, Target};
use crate::bug::{self, planted};
use crate::serve::budget::check_count;
use crate::serve::core::Core;

impl Core {
    /// True if this store is a voter of the range, and has not moved on to a later term. This does not wake the replica.
    pub(super) fn confirm_claim(&self, claim: &Claim) -> bool {
        let Some(replica) = self.replica(claim.range) else { return false };
        let mut state = replica.state();
        if let Some(resolved) = claim.resolved {
            state.resolve(if planted(bug::RESOLVED_BEFORE_APPLIED) {
                Resolved { index: 0, ..resolved }
            } else {
                resolved
            });
        }
        // A replica that has returned to this store has forgotten the terms of the one before it.
        let is_voter = state.record.as_ref().is_some_and(|record| {
            let bound = record.configuration.attributes(NodeId(self.id().0)).incarnation;
            record.bounds.epoch == claim.epoch && bound == Some(replica.incarnation)
        });
        is_voter && state.term == claim.term && state.is_settled && !state.is_gone
    }

    /// The latest timestamp at which [`Core::read_resolved`] answers for every replica within these bounds.
    pub fn safe_timestamp(&self, span: &Span) -> Option<Timestamp> {
        let mut resolved = Vec::new();
        for replica in self.ranges() {
            let state = replica.state();
            let Some(record) = state.record.as_ref().filter(|_| !state.is_gone) else { continue };
            // Learners and ranges that are being merged away get no resolved timestamps.
            let serves = record.configuration.is_voter(NodeId(self.id().0)) && !record.bounds.frozen;
            if serves && record.bounds.span.intersect(span).is_some() {
                resolved.push(state.resolved()?.at);
            }
        }
        resolved.into_iter().min()
    }

    /// Answers a read at a timestamp that is resolved here. In every other case, also after an error, the read takes its usual way.
    pub(super) async fn read_resolved(&self, target: Target, read: &Read) -> Option<Reply> {
        let (Read::Get { view, .. } | Read::Scan { view, .. }) = read else { return None };
        let is_ours = target.range != RangeId::PLACEMENT && target.store.is_none_or(|store| store == self.id());
        let replica = self.replica(target.range).filter(|_| is_ours && view.isolation == Isolation::Snapshot)?;
        let (rows, collected) = {
            let state = replica.state();
            state.resolved().filter(|resolved| view.at <= resolved.at && resolved.version == target.version)?;
            state
                .record
                .as_ref()
                .map(|record| (record.rows(self.storage.view_of_locked_range()), record.usage.safe_point))?
        };
        let keys = if let Read::Get { keys, .. } = read { &keys[..] } else { &[] };
        check_count(keys.len()).ok()?;
        if !keys.iter().all(|key| key.len() <= KEY_BYTES_MAX && rows.span.contains(&key::encode(key))) {
            return None;
        }
        // Whoever has a lock here commits after the resolved timestamp, if at all.
        let mut read = read.clone();
        if let Read::Get { view, .. } | Read::Scan { view, .. } = &mut read {
            view.isolation = Isolation::ReadCommitted;
        }
        let safe_point = collected.max(self.safe_point_in(&rows.span));
        let reply = self.read_versions(rows, &read, safe_point, self.deadline()).await.ok()?;
        self.counts.resolved_reads.fetch_add(1, Relaxed);
        Some(reply)
    }
}
