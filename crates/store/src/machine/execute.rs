//! The first step of applying entries: changing the state.

use std::sync::Arc;

use kontiki_engine::{Committed, MachineError};
use kontiki_kv::standby::Action;
use kontiki_kv::{Command, Kv, KvError, MemberCommand, Outcome};
use kontiki_raft::{Configuration, NodeId};
use kontiki_world::{Clock, RealClock};

use super::standby::ExecutedForStandby;
use super::{failure, kv_failure};
use crate::digests::CorruptionCheck;
use crate::entry::{Proposal, StandbyProposal};
use crate::link::Link;
use crate::watch::Retained;
use crate::{bootstrap, fence, timelines};

/// A command that was applied.
pub(super) struct Executed {
    /// The member where a client waits for the result, and the client's token.
    pub member: u64,
    pub token: u64,
    pub term: u64,
    pub command: Command,
    pub outcome: Outcome,
    /// The number of events that the outcome lacks.
    pub unlisted_events: u64,
}

/// The result of applying entries.
#[derive(Default)]
pub(super) struct Batch {
    pub executed: Vec<Executed>,
    /// The commands of a standby.
    pub for_standby: Vec<ExecutedForStandby>,
    /// The last configuration among the entries.
    pub configuration: Option<Arc<Configuration>>,
    /// The state file failed. The entries before that were applied.
    pub failed: Option<MachineError>,
    /// The initial members of the tenant directory, if one of the entries has bootstrapped it.
    pub founders: Option<Configuration>,
    /// The highest fence after the entries.
    pub fence: u64,
    /// The tokens of this member's clients whose commands the fence has rejected.
    pub fenced_out: Vec<u64>,
    /// The indexes and digests at which the members compare their states.
    pub digests: Vec<(u64, u64)>,
    /// The history before a compaction among the entries. It must live until their events are published.
    pub retained: Option<Arc<Retained>>,
}

/// What the execution of entries needs besides the state.
pub(super) struct Executor<'a> {
    pub member_id: u64,
    /// The highest fence before the entries.
    pub fence: u64,
    /// `None` outside of a running member.
    pub link: Option<&'a Link>,
    pub clock: &'a dyn Clock,
}

impl Executor<'_> {
    /// Changes the state.
    pub fn execute(&self, kv: &mut Kv, entries: Vec<Committed>) -> Result<Batch, MachineError> {
        let mut done = Batch { executed: Vec::with_capacity(entries.len()), fence: self.fence, ..Batch::default() };
        let mut batch = kv.batch();
        if let Some(Link { hub, .. }) = self.link {
            batch.show_previous(hub.shows_previous());
            batch.limit_events(hub.events_needed());
            // Watches read such a revision from the history anyway, so they need none of its events.
            batch.use_range_tombstones(hub.events_needed());
        }
        let mut since = self.clock.now();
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
                done.founders.get_or_insert(founders);
                batch.skip(index.0, term.0);
                continue;
            }
            if timelines::decode_entry(&command).is_some() {
                batch.skip(index.0, term.0);
                continue;
            }
            if let Some(epoch) = fence::decode_entry(&command) {
                done.fence = done.fence.max(epoch);
                batch.skip(index.0, term.0);
                continue;
            }
            let Proposal { member, token, epoch, proposer, command } = match Proposal::read(command.clone()) {
                Ok(proposal) => proposal,
                Err(error) => {
                    let proposal = StandbyProposal::read(command).ok_or_else(|| {
                        failure(format_args!(
                            "cannot decode log entry {index}: {error}; it may have been written by a newer version \
                             of Kontiki"
                        ))
                    })?;
                    if let Err(error) = self.execute_for_standby(&mut batch, (index.0, term.0), &proposal, &mut done) {
                        done.failed = Some(kv_failure(error));
                        break;
                    }
                    since = self.clock.now();
                    if CorruptionCheck::marks_behind(index.0) {
                        drop(batch);
                        done.digests.extend(kv.known_digest());
                        batch = kv.batch();
                    }
                    continue;
                }
            };
            let awaited = member == self.member_id;
            if fence::rejects(done.fence, epoch, &command) {
                batch.skip(index.0, term.0);
                done.fenced_out.extend(awaited.then_some(token));
                continue;
            }
            if let (Command::Compact { .. }, Some(link)) = (&command, self.link) {
                done.retained = link.hub.before_compaction(|| batch.frozen_history());
            }
            let outcome = match batch.apply_as(index.0, term.0, &proposer, &command, awaited) {
                Ok(outcome) => outcome,
                Err(error) => {
                    done.failed = Some(kv_failure(error));
                    break;
                }
            };
            let unlisted_events = batch.take_unlisted_events();
            let now = self.clock.now();
            if let Some(link) = self.link {
                link.slow.applied(now.saturating_sub(since), &command, &outcome);
            }
            since = now;
            done.executed.push(Executed { member, token, term: term.0, command, outcome, unlisted_events });
            if CorruptionCheck::marks_behind(index.0) {
                drop(batch);
                done.digests.extend(kv.known_digest());
                batch = kv.batch();
            }
        }
        Ok(done)
    }

    fn execute_for_standby(
        &self,
        batch: &mut kontiki_kv::Batch<'_>,
        (index, term): (u64, u64),
        StandbyProposal { header, command }: &StandbyProposal,
        done: &mut Batch,
    ) -> Result<(), KvError> {
        let token = (header.member == self.member_id).then_some(header.token);
        if header.epoch < done.fence {
            batch.skip(index, term);
            done.fenced_out.extend(token);
            return Ok(());
        }
        if let (Action::Compact { .. }, Some(link)) = (&command.action, self.link) {
            done.retained = link.hub.before_compaction(|| batch.frozen_history());
        }
        let outcome = batch.apply_standby((index, term), &header.proposer, &header.command, command)?;
        done.for_standby.push(ExecutedForStandby { position: done.executed.len(), token, outcome });
        Ok(())
    }
}

/// Applies entries to the copy of a checkpoint, as a member would.
pub(crate) fn execute_offline(kv: &mut Kv, entries: Vec<Committed>) -> Result<(), MachineError> {
    let metadata = kv.opaque();
    let (earlier, _) = timelines::split_checkpoint(&metadata).ok_or_else(|| failure("the checkpoint is malformed"))?;
    let (_, fence) = fence::split_checkpoint(earlier);
    let executor = Executor { member_id: 0, fence, link: None, clock: &RealClock::default() };
    executor.execute(kv, entries)?.failed.map_or(Ok(()), Err)
}

/// The command that updates the state's table of members after a change of the configuration.
fn settle(configuration: &Configuration) -> Command {
    let member = |id: NodeId| (id.0, configuration.is_learner(id));
    Command::Membership(MemberCommand::Settle { members: configuration.members().into_iter().map(member).collect() })
}
