//! Reads by lease: instead of a round of heartbeats, the leader relies on a promise of its followers (dissertation
//! §6.4.1, Figure 6.3).
//!
//! Leases depend on clocks, so they are off unless the group's configuration turns them on. A replica that hears from a
//! leader promises to vote for nobody else for a certain time. The promise also holds after a restart (bug R08), and
//! whatever happens to its connections. If a quorum has answered a heartbeat, nobody else can be elected until that
//! time has passed. The leader counts it from the moment when it *sent* the heartbeat, and subtracts the possible
//! difference between clocks (bug R09). It checks the lease at each read and keeps no flag that could be out of date
//! (bug R10).
//!
//! A promise is not written to disk. A replica that restarts renews it from the configuration in its log, so the leader
//! counts a follower's promise only once that follower has acknowledged the configuration.
//!
//! The lease ends at once if its basis is gone: when the leader steps down; when it transfers leadership, because that
//! election ignores the promises (bug R12); and after a pause, because nobody knows how long it was.

use crate::leader::Leader;
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::progress::Progress;
use crate::quorum;
use crate::role::Role;

impl Leader {
    /// Ignores everything that followers have promised so far.
    pub(crate) fn forget_promises(&mut self) {
        self.rounds.forget();
        for peer in &mut self.peers {
            peer.promised_since = None;
        }
    }
}

impl Node {
    /// For how many ticks this replica promises its leader not to vote for another member.
    pub(crate) fn promise_ticks(&self) -> u32 {
        self.membership.current().lease.map_or(0, |lease| lease.ticks)
    }

    /// Starts the promise to the leader again. This never shortens a promise that was already given.
    pub(crate) fn renew_promise(&mut self) {
        self.promise_left = self.promise_left.max(self.promise_ticks());
    }

    /// Whether a quorum has promised to elect nobody else at this time.
    pub(crate) fn holds_lease(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let configuration = self.membership.current();
        let Some(lease) = configuration.lease else { return false };
        // An uncommitted configuration may be removed again without this leader's knowledge.
        let agreed = self.membership.index() <= self.commit_index && leader.committed_in_own_term;
        if !agreed || leader.rounds.void || leader.transfer.is_some() {
            return false;
        }
        let now = leader.clock;
        // The values are one more than the times, so that zero means never.
        let since = quorum::reached(configuration, |voter| {
            if voter == self.id {
                return now + 1;
            }
            let peer = leader.peer(voter).filter(|peer| self.keeps_promise_after_restart(peer));
            peer.and_then(|peer| peer.promised_since).map_or(0, |since| since + 1)
        });
        let usable_ticks = lease.usable_ticks() + u64::from(planted(bug::LEASE_ONE_TICK_TOO_LONG));
        since > 0 && now + 1 - since <= usable_ticks
    }

    /// Whether a follower would restart with this leader's lease in force. Its disk must hold the configuration, and
    /// also an entry of this term: until then it could pull an earlier leader's configuration that has no lease.
    fn keeps_promise_after_restart(&self, peer: &Progress) -> bool {
        let has_configuration = peer.match_index >= self.membership.index();
        let has_entry_of_this_term = self.log.term_at(peer.match_index) == Some(self.current_term);
        (has_configuration && has_entry_of_this_term) || planted(bug::PROMISE_COUNTS_BEFORE_DURABLE)
    }
}
