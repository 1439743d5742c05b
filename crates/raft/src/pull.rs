//! A candidate that lacks entries gets them from a voter that has them.
//!
//! Plain Raft can stay without a leader if only one replica can reach a quorum and its log is less complete than those
//! of the others (the *constrained election* of the OmniPaxos paper): the others refuse to vote for it, and none of
//! them can be elected. Here, a replica that was refused because of its log asks the voter with the newest log for the
//! missing entries, and then asks for votes again.
//!
//! This is safe, because no replica that was counted for a committed entry loses that entry. Suppose that a leader
//! committed it in term t. Each replica that was counted had an entry of term t at or after it (§3.6.2), so its log
//! ended in term t or later. After that, its log only grows, or is replaced by a newer one. If the newer log ends in
//! term t too, both logs come from the one leader of t, and the shorter one is the beginning of the longer one. If it
//! ends in a later term, its last entry was created by a leader of that term. That leader had the committed entry
//! (Leader Completeness), so the newer log has it as well (Log Matching).
//!
//! Entries that were fetched in this way prove nothing. Only messages from a leader verify entries, for commits as well
//! as for acknowledgements. The leader of the current term may still be alive but out of reach, and this replica may
//! have acknowledged entries to it. So if the fetched entries replace others, this replica first enters a new term.

use crate::decision::Decision;
use crate::interface::{Effect, EntrySizes};
use crate::message::{Body, Configurations, Entries, Pull};
use crate::node::Node;
use crate::planted::{bug, planted};
use crate::role::Votes;
use crate::types::{LogPosition, NodeId, Term, TermRuns};

impl Node {
    /// After a lost election or pre-vote: asks the voter with the newest log for the missing entries.
    pub(crate) fn pull_from_best(&mut self, votes: &Votes, effects: &mut Vec<Effect>) {
        let own = self.log.last_position();
        let Some(best) = votes.best().filter(|vote| vote.last > own) else { return };
        let (from, last) = (best.voter, best.last);
        self.decide(|| Decision::Pulls { from, last });
        self.send(from, Body::Pull(Pull { last: own, behind: own }), effects);
    }

    /// A replica without a leader asks for entries. The reply is sent at the end of the turn, when the sizes of entries
    /// are known.
    pub(crate) fn on_pull(&mut self, from: NodeId, pull: Pull) {
        // A leader sends entries by itself. A replica that hears from a leader leaves this to it.
        if !self.hears_leader() && self.membership.current().is_voter(from) {
            self.extra.pulls.retain(|(waiting, _)| *waiting != from);
            self.extra.pulls.push((from, pull));
        }
    }

    /// Replies to the replicas that have asked for entries.
    pub(crate) fn answer_pulls(&mut self, sizes: &dyn EntrySizes, effects: &mut Vec<Effect>) {
        if !self.hard_state_is_durable() {
            return; // the reply would have to wait, and its entries might be replaced meanwhile
        }
        for (to, pull) in std::mem::take(&mut self.extra.pulls) {
            if let Some(entries) = self.entries_beyond(pull, sizes) {
                self.send(to, Body::Pulled(entries), effects);
            }
        }
    }

    /// Entries with which the other log ends later. If this log is not newer, the reply has no entries. If the entries
    /// are compacted, there is no reply.
    fn entries_beyond(&self, pull: Pull, sizes: &dyn EntrySizes) -> Option<Entries> {
        let own = self.log.last_position();
        let prev = self.log.position_at(self.log.newest_that_can_match(pull.behind).index)?;
        if own <= pull.last {
            return Some(Entries {
                prev,
                last: prev.index,
                runs: TermRuns::None,
                configurations: Configurations::default(),
            });
        }
        let first = prev.index.next();
        let (fitting, _) = sizes.fit(first, own.index, self.settings.append_bytes_max);
        // The other log must not end earlier than before, not even for a short time.
        let last = fitting.max(self.log.first_beyond(pull.last)?);
        let (runs, configurations) = (self.log.runs_between(first, last), self.membership.between(first, last));
        Some(Entries { prev, last, runs, configurations })
    }

    /// Handles entries that this replica has asked for.
    pub(crate) fn on_pulled(&mut self, from: NodeId, mut entries: Entries, effects: &mut Vec<Effect>) {
        let Entries { prev, last, .. } = entries;
        let (own, compacted) = (self.log.last_position(), self.log.compacted().index);
        if self.leader().is_some() {
            return; // there is a leader now
        }
        if last == prev.index {
            return self.campaign(effects); // nothing is missing any more
        }
        let end = LogPosition { term: entries.runs.last().map_or(prev.term, |run| run.term), index: last };
        if end <= own && !planted(bug::OLDER_LOG_PULLED) {
            return; // late, or from a log that is not newer
        }
        // The newer log has everything that is committed here, so compacted entries need not be compared.
        if prev.index >= compacted && self.log.position_at(prev.index) != Some(prev) {
            let behind = self.log.newest_that_can_match(prev);
            return self.send(from, Body::Pull(Pull { last: own, behind }), effects);
        }
        let first = self.log.first_difference(prev.index, &entries.runs, last);
        if first.is_some_and(|first| first > self.commit_index) {
            // The votes so far were given for the old log, so the election ends.
            self.become_follower(self.current_term, None, effects);
            if first.is_some_and(|first| first <= own.index) && !planted(bug::PULL_REPLACES_WITHIN_TERM) {
                // This replica may have acknowledged the entries that are removed now to a leader of this term. In a
                // new term, that leader hears nothing more from it.
                self.become_follower(Term(self.current_term.0 + 1), None, effects);
            }
            if planted(bug::PULLED_CONFIGURATIONS_IGNORED) {
                entries.configurations = Configurations::default();
            }
            self.append_new_entries(entries, effects);
            let own = self.log.last_position();
            self.send(from, Body::Pull(Pull { last: own, behind: own }), effects);
        }
    }
}
