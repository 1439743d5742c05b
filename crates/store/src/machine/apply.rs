//! Applies committed entries in three steps: first all of them change the state, then their events go to the watches,
//! and then the clients that wait here receive their responses.

use std::sync::Arc;

use kontiki_engine::{Committed, MachineError};
use kontiki_kv::{Command, MemberCommand, Outcome, Reply};
use kontiki_raft::{Configuration, NodeId};

use super::{StoreMachine, failure, kv_failure};
use crate::digests::CorruptionCheck;
use crate::entry::Proposal;
use crate::error::StoreError;
use crate::link::Applied;
use crate::status::Counters;
use crate::{bootstrap, fence};

/// A command that was applied.
struct Executed {
    /// The member where a client waits for the result, and the client's token.
    member: u64,
    token: u64,
    term: u64,
    command: Command,
    outcome: Outcome,
}

/// The result of applying entries.
#[derive(Default)]
struct Batch {
    executed: Vec<Executed>,
    /// The last configuration among the entries.
    configuration: Option<Arc<Configuration>>,
    /// The state file failed. The entries before that were applied.
    failed: Option<MachineError>,
    /// One of the entries has founded the tenants.
    has_founded: bool,
    /// One of the entries was a fence.
    has_fenced: bool,
    /// The tokens of this member's clients whose commands the fence has rejected.
    fenced_out: Vec<u64>,
}

impl StoreMachine {
    pub(super) fn apply_committed(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
        if let Some(error) = self.unreadable.take() {
            return Err(kv_failure(error));
        }
        let Batch { mut executed, configuration, failed, has_founded, has_fenced, fenced_out } =
            self.execute(entries)?;
        if has_fenced {
            self.publish_fence();
        }
        if has_founded {
            self.publish_founders();
        }
        if failed.is_none() {
            self.corruption.mark(&self.kv);
        }
        self.catches_up();
        if let Some(configuration) = configuration {
            self.link.configuration.send_replace(configuration);
            self.link.note_members();
        }
        self.publish(&mut executed);
        self.answer(executed);
        if !fenced_out.is_empty() {
            self.link.answer_proposals(fenced_out.into_iter().map(|token| (token, Err(StoreError::Stopped))));
        }
        failed.map_or(Ok(()), Err)
    }

    /// Changes the state.
    fn execute(&mut self, entries: Vec<Committed>) -> Result<Batch, MachineError> {
        let mut done = Batch { executed: Vec::with_capacity(entries.len()), ..Batch::default() };
        let mut batch = self.kv.batch();
        batch.show_previous(self.link.hub.shows_previous());
        batch.limit_events(self.link.hub.events_needed());
        let mut since = self.options.clock.now();
        for Committed { index, term, command, configuration } in entries {
            let Some(command) = command else {
                if let Some(configuration) = configuration {
                    if let Err(error) = batch.apply(index.0, term.0, &settle(&configuration)) {
                        done.failed = Some(kv_failure(error));
                        break;
                    }
                    done.configuration = Some(configuration);
                } else {
                    batch.skip(index.0, term.0);
                }
                continue;
            };
            if let Some(founders) = bootstrap::decode_entry(&command) {
                self.founders.get_or_insert_with(|| Arc::new(founders));
                batch.skip(index.0, term.0);
                done.has_founded = true;
                continue;
            }
            if let Some(epoch) = fence::decode_entry(&command) {
                self.fence = self.fence.max(epoch);
                batch.skip(index.0, term.0);
                done.has_fenced = true;
                continue;
            }
            let Proposal { member, token, epoch, proposer, command } = Proposal::read(command).map_err(|error| {
                failure(format_args!(
                    "cannot decode log entry {index}: {error}; it may have been written by a newer version of Kontiki"
                ))
            })?;
            let awaited = member == self.options.member_id;
            if fence::rejects(self.fence, epoch, &command) {
                batch.skip(index.0, term.0);
                done.fenced_out.extend(awaited.then_some(token));
                continue;
            }
            let outcome = match batch.apply_as(index.0, term.0, &proposer, &command, awaited) {
                Ok(outcome) => outcome,
                Err(error) => {
                    done.failed = Some(kv_failure(error));
                    break;
                }
            };
            Counters::add(&self.link.counters.events, batch.take_unlisted_events());
            let now = self.options.clock.now();
            self.link.slow.applied(now.saturating_sub(since), &command, &outcome);
            since = now;
            done.executed.push(Executed { member, token, term: term.0, command, outcome });
            if CorruptionCheck::marks_behind(index.0) {
                drop(batch);
                self.corruption.mark(&self.kv);
                batch = self.kv.batch();
            }
        }
        Ok(done)
    }

    /// Gives the events to the watches. The leases' clock and the counters follow, too.
    fn publish(&mut self, executed: &mut [Executed]) {
        Counters::add(&self.link.counters.proposals_applied, executed.len() as u64);
        for Executed { member, token, term, command, outcome } in executed {
            if self.leading && *term == self.term {
                self.clock.start(); // a lease that is granted now begins now, and not at the election
            }
            let own = (*member == self.options.member_id).then_some(*token);
            self.follow_up(command, outcome, own);
            let events = std::mem::take(&mut outcome.events);
            // After a repair, entries are applied again whose events were published before.
            if outcome.revision > self.published || events.is_empty() && outcome.revision == self.published {
                self.link.hub.publish(outcome.revision, events);
                self.published = outcome.revision;
            }
        }
        self.link.hub.wake();
    }

    /// Responds to the clients that wait at this member.
    fn answer(&self, executed: Vec<Executed>) {
        let own = executed.into_iter().filter(|executed| executed.member == self.options.member_id);
        let answers: Vec<_> = own
            .map(|Executed { token, term, outcome, .. }| {
                let revision = outcome.revision;
                let answer = outcome.result.map(|reply| Applied { reply, revision, term }).map_err(StoreError::from);
                (token, answer)
            })
            .collect();
        self.link.answer_proposals(answers.into_iter());
    }

    /// Updates the leases' clock and the counters after a command. `own` is the token if this member proposed it.
    fn follow_up(&mut self, command: &Command, outcome: &Outcome, own: Option<u64>) {
        let counters = &self.link.counters;
        match command {
            Command::Put(_) => Counters::add(&counters.puts, 1),
            Command::DeleteRange(_) => Counters::add(&counters.deletes, 1),
            Command::Txn(_) => Counters::add(&counters.txns, 1),
            Command::LeaseRevoke { id } | Command::LeaseExpire { id, .. } => {
                if outcome.result.is_ok() {
                    self.clock.revoked(*id);
                    Counters::add(&counters.leases_revoked, 1);
                }
            }
            Command::LeaseGrant { .. } => {
                if let Ok(Reply::LeaseGrant { id, ttl }) = &outcome.result {
                    self.clock.granted(self.now, *id, *ttl);
                    Counters::add(&counters.leases_granted, 1);
                }
            }
            Command::LeaseCheckpoint { leases, .. } => {
                if let Some(token) = own {
                    self.clock.records_applied(token, leases);
                }
            }
            Command::Auth(command) => self.follow_tokens(command, outcome),
            Command::MemberAttributes(_) | Command::Membership(_) => self.link.note_members(),
            Command::Alarm { .. } => self.follow_alarms(),
            Command::Compact { .. } | Command::ClusterVersion(_) | Command::Downgrade(_) => {}
        }
        Counters::add(&counters.events, outcome.events.len() as u64);
    }
}

/// The command that updates the state's table of members after a change of the configuration.
fn settle(configuration: &Configuration) -> Command {
    let member = |id: NodeId| (id.0, configuration.is_learner(id));
    Command::Membership(MemberCommand::Settle { members: configuration.members().into_iter().map(member).collect() })
}
