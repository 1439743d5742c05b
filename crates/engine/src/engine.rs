//! The engine: all groups of a process, which share one log.
//!
//! Each turn takes the events since the last one (messages, proposals, finished writes, passed time) and passes them to
//! the groups. Then it hands out work in the order in which it should begin. The next write of the log and the messages
//! come first, so that the leader's disk and the network work at the same time (dissertation §10.2.1). Meanwhile
//! committed entries are applied. Checkpoints come last. A busy turn instead applies entries while it [serves](serving)
//! each group, possibly on several workers.
//!
//! The engine needs no thread, socket or clock. [`crate::Runtime`] runs it with real ones, and a test can run a whole
//! cluster in one thread.

mod early;
mod elections;
mod events;
mod groups;
mod holdings;
mod inputs;
mod leaving;
mod levels;
pub(crate) mod lifecycle;
mod lineages;
mod quiescence;
mod repair;
mod serving;
mod skips;
pub(crate) mod start;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_log::Log;
use kontiki_raft::{Configuration, Decision, GroupId, Input, Node, NodeId};

use crate::disk::room::Room;
use crate::disk::scrubbing::Scrubbing;
use crate::disk::stall::Stall;
use crate::engine::groups::{Groups, Slot};
use crate::engine::lifecycle::Lifecycle;
use crate::engine::lineages::Lineages;
use crate::error::EngineError;
use crate::event::Event;
use crate::group::{Group, Packed, Release};
use crate::held::Held;
use crate::level::link::LevelLink;
use crate::log_access::LogAccess;
use crate::machine::StateMachine;
use crate::outbox::Outbox;
use crate::pacing::Pacing;
use crate::quiescence::Quiescence;
use crate::repair::Repair;
use crate::settings::Settings;
use crate::shared::{Configurations, TurnContext};
use crate::skip::Skip;
use crate::split_brain::commits_file::CommitsFile;
use crate::table::GroupSlot;
use crate::workers::Workers;

/// If a group's oldest entry is more than this many segments back, the group must make a checkpoint.
const PINNED_SEGMENTS_MAX: u64 = 4;
/// The entries of halted replicas move to new segments only if the log is this many times larger than they are.
/// Otherwise, moving them would fill as many segments as it frees, and never end.
const HALTED_SHARE: u64 = 4;

/// Limit for the groups that release old segments at the same time.
const RELEASED_MAX: usize = 1_000;
/// A busy engine skips this many ticks between two searches for the groups that keep old segments.
const BUSY_SEARCH_TICKS: usize = 4;

/// After a shorter pause the clock is always trusted.
const DOUBT_TICKS_MIN: u32 = 10;

/// A leader's write does not wait for others if it has this many entries,
const GATHERED_ENTRIES: usize = 32;
/// or this many bytes.
const GATHERED_BYTES: usize = 64 << 10;

/// All groups of a process.
pub struct Engine<S: StateMachine> {
    shared: TurnContext,
    groups: Groups<S>,
    /// Corrupt replicas, which have no core. A group is never in both maps.
    repairs: BTreeMap<GroupId, Repair<S>>,
    skips: BTreeMap<GroupId, Skip>,
    lifecycle: Lifecycle<S>,
    lineages: Lineages,
    levels: Option<LevelLink>,
    scrubbing: Scrubbing,
    /// Groups with events in this turn, or with remaining work.
    touched: Vec<GroupSlot>,
    /// The touched groups that have queued inputs.
    queued: Vec<GroupSlot>,
    workers: Workers,
    /// When the groups were last divided among workers.
    divided: Option<Duration>,
    /// Events that the last turn has left.
    backlog: VecDeque<Event<S>>,
    /// Groups that keep the oldest segment of the log, and the tick at which they were found.
    pinning: VecDeque<GroupId>,
    pinned_segments_max: u64,
    pinning_found: u32,
    /// True if a write of the log has begun since then.
    has_written: bool,
    last_tick: Duration,
    /// The processes whose connections have broken.
    suspects: BTreeSet<NodeId>,
    /// The state of quiescence. `None` if all groups get every tick.
    quiescence: Option<Box<Quiescence>>,
    /// Number of ticks, for groups that do not get all of them.
    ticks: u32,
}

impl<S: StateMachine> std::fmt::Debug for Engine<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine")
            .field("id", &self.shared.id)
            .field("groups", &self.groups.len())
            .finish_non_exhaustive()
    }
}

impl<S: StateMachine> Engine<S> {
    /// Creates an engine without groups. `log` must be open.
    #[must_use]
    pub fn new(id: NodeId, log: Log, settings: Settings, now: Duration) -> Engine<S> {
        let shared = TurnContext {
            id,
            log: LogAccess::Owned(log),
            settings,
            raft: settings.raft.into(),
            now,
            outgoing: BTreeMap::new(),
            parts: Vec::new(),
            reads: Vec::new(),
            pacing: Pacing::default(),
            effects: Vec::new(),
            stall: Stall::default(),
            room: Room::default(),
            transfers: Arc::default(),
            quiescence_enabled: false,
            away: BTreeSet::new(),
            crowded: false,
            leaves_until: Duration::ZERO,
            binders: crate::forwarded::Binders::default(),
            configurations: Configurations::default(),
        };
        Engine {
            shared,
            groups: Groups::default(),
            repairs: BTreeMap::new(),
            skips: BTreeMap::new(),
            lifecycle: Lifecycle::default(),
            lineages: Lineages::default(),
            levels: None,
            scrubbing: Scrubbing::new(now),
            touched: Vec::new(),
            queued: Vec::new(),
            workers: Workers::default(),
            divided: None,
            backlog: VecDeque::new(),
            pinning: VecDeque::new(),
            pinned_segments_max: PINNED_SEGMENTS_MAX,
            pinning_found: 0,
            has_written: true,
            last_tick: now,
            suspects: BTreeSet::new(),
            quiescence: None,
            ticks: 0,
        }
    }

    /// The Raft core of a group, for tests and status pages. `None` while the replica is corrupt.
    #[must_use]
    pub fn node(&self, group: GroupId) -> Option<&Node> {
        self.groups.node(group)
    }

    /// Decisions of a group's core since the last call. They are recorded from the first call on and kept until the
    /// next one, so a program that has called this once must continue to do so.
    pub fn take_decisions(&mut self, group: GroupId) -> Vec<Decision> {
        self.groups.get_mut(group).map(|group| group.take_decisions()).unwrap_or_default()
    }

    /// Calls [`Node::hold_election_timer`] on a group's core, for simulations.
    pub fn hold_election_timer(&mut self, group: GroupId, hold: bool) {
        if let Some(group) = self.groups.get_mut(group) {
            group.hold_election_timer(hold);
        }
    }

    /// The state machine of a group, for tests and status pages.
    #[must_use]
    pub fn machine(&self, group: GroupId) -> Option<&S> {
        let repair = || self.repairs.get(&group).map(|repair| &repair.replica.machine);
        self.groups.machine(group).or_else(repair)
    }

    /// The state machine of a group.
    pub fn machine_mut(&mut self, group: GroupId) -> Option<&mut S> {
        self.groups
            .machine_mut(group)
            .or_else(|| self.repairs.get_mut(&group).map(|repair| &mut repair.replica.machine))
    }

    /// How much a replica keeps in memory. `None` while it is corrupt.
    #[must_use]
    pub fn held(&self, group: GroupId) -> Option<Held> {
        self.groups.held(group)
    }

    /// The newest membership of a group that this replica knows.
    #[must_use]
    pub fn membership(&self, group: GroupId) -> Option<&Arc<Configuration>> {
        let repair = || self.repairs.get(&group).map(Repair::members);
        self.groups.members(group).or_else(repair)
    }

    /// True if the replica is corrupt, and does not take part in its group until it is repaired.
    #[must_use]
    #[doc(alias("repair", "is_repairing"))]
    pub fn is_mending(&self, group: GroupId) -> bool {
        self.repairs.get(&group).is_some_and(|repair| !repair.is_halted()) && !self.saves_skipped_state(group)
    }

    /// The log of all groups.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.shared.log
    }

    /// True if the present write of the log has taken longer than an election timeout, and much longer than the last ones.
    #[must_use]
    pub fn disk_stalls(&self) -> bool {
        self.shared.stall.hangs()
    }

    /// True if the log's disk is full, so that proposals that take space are refused.
    #[must_use]
    pub fn is_low_on_space(&self) -> bool {
        self.shared.room.is_low()
    }

    /// Number of snapshots that this process is sending now, of all groups.
    #[must_use]
    pub fn snapshots_under_way(&self) -> usize {
        self.shared.transfers()
    }

    /// When the next turn is due without new events.
    #[must_use]
    pub fn next_tick(&self) -> Duration {
        let next = self.last_tick + self.shared.settings.tick;
        // While all groups are quiesced, only beats are due. The ticks in between are counted in the next turn.
        let has_work = !self.repairs.is_empty()
            || !self.pinning.is_empty()
            || self.lineages.commits.as_ref().is_some_and(CommitsFile::has_news);
        let idle = self.quiescence.as_ref().filter(|_| self.awake() == 0 && !has_work);
        idle.and_then(|quiescence| quiescence.idle_until()).map_or(next, |until| until.max(next))
    }

    /// Runs one turn. Returns true if work is left, so that the next turn should follow at once.
    ///
    /// # Errors
    /// The engine cannot continue, and must not be called again.
    pub fn turn(
        &mut self,
        now: Duration,
        events: Vec<Event<S>>,
        outbox: &mut dyn Outbox<S>,
    ) -> Result<bool, EngineError> {
        self.shared.now = now;
        self.pass_time(now)?;
        self.take(events)?;
        self.take_orders()?;
        if self.levels.as_ref().is_some_and(|link| link.is_due(now)) {
            self.review_levels(outbox)?;
        }
        self.check_disk(now)?;
        self.shared.room.observe(self.shared.log.space());
        self.repair_unmovable_entries()?;
        self.continue_skips(outbox)?;
        self.continue_repairs(outbox)?;
        self.start_elections()?;
        let touched = std::mem::take(&mut self.touched);
        for place in &touched {
            let Some(slot) = self.groups.at(*place) else { continue };
            slot.touched = false;
            if slot.served.is_none() {
                self.call_at(*place, Group::flush)?;
            }
        }
        self.dispatch(outbox);
        for place in &touched {
            self.finish_group(*place, outbox)?;
        }
        if let Some(quiescence) = &mut self.quiescence {
            quiescence.send_news(&mut self.shared);
        }
        self.scrub(outbox);
        self.dispatch(outbox);
        let tick = self.shared.settings.tick;
        if let Some(job) = self.lineages.commits.as_mut().and_then(|file| file.start_write(now, tick)) {
            outbox.note_commits(job);
        }
        Ok(!self.touched.is_empty() || !self.backlog.is_empty())
    }

    /// Applies a group's entries unless it has been served already, and handles the consequences.
    fn finish_group(&mut self, place: GroupSlot, outbox: &mut dyn Outbox<S>) -> Result<(), EngineError> {
        let served = match self.groups.at(place).and_then(|slot| slot.served.take()) {
            None => self.call_slot(place, Slot::apply)?,
            served => served,
        };
        let Some(served) = served else { return Ok(()) };
        if served.has_more {
            self.touch(place);
        }
        let Some(slot) = self.groups.at(place) else { return Ok(()) };
        let id = slot.id;
        if let (Some(file), Some(applied)) = (&mut self.lineages.commits, served.applied) {
            file.note(id, applied);
        }
        // The children come first, because they keep their parent from making a checkpoint.
        for child in slot.group.machine_mut().split_off() {
            self.create(child, Some(id))?;
        }
        if served.is_checkpoint_due
            && let Some(job) = self.groups.at(place).and_then(|slot| slot.group.begin_checkpoint(&mut self.shared))
        {
            outbox.checkpoint(id, job);
        }
        self.release_parent_if_safe(id);
        self.settle(place, served.activity);
        Ok(())
    }

    /// Hands out the next write of the log, and the frames collected so far.
    fn dispatch(&mut self, outbox: &mut dyn Outbox<S>) {
        if !self.gathers()
            && let Some(job) = self.shared.log.start_write()
        {
            self.shared.stall.begin(self.shared.now);
            self.shared.pacing.note_write(self.shared.now, job.bytes());
            self.has_written = true;
            outbox.write(job);
        }
        if self.shared.room.tries(self.shared.now)
            && let Some(job) = self.shared.log.start_reserve()
        {
            outbox.reserve(job);
        }
        for (group, job) in self.shared.parts.drain(..) {
            outbox.receive(group, job);
        }
        for (group, job) in self.shared.reads.drain(..) {
            outbox.read(group, job);
        }
        for (group, job) in self.lifecycle.jobs.drain(..) {
            outbox.checkpoint(group, job);
        }
        while let Some((to, mut frames)) = self.shared.outgoing.pop_first() {
            if let Some(link) = &mut self.levels {
                link.withhold_data(to, &mut frames);
            }
            if !frames.is_empty() {
                outbox.send(to, frames);
            }
        }
    }

    /// True if the next write should wait, so that more entries share its sync. This is the case if only entries of a
    /// leader are staged, and its followers can commit them without it.
    fn gathers(&self) -> bool {
        let staged = self.shared.log.staged_alone();
        let few = staged.filter(|staged| staged.entries < GATHERED_ENTRIES && staged.bytes < GATHERED_BYTES);
        few.is_some_and(|staged| self.groups.awaits_followers(staged.group))
    }

    /// Checks whether the present write of the log takes too long.
    fn check_disk(&mut self, now: Duration) -> Result<(), EngineError> {
        let election_timeout = self.shared.election_timeout();
        if let Some(input) = self.shared.stall.pass_time(now, election_timeout) {
            let own = self.shared.id;
            self.call_all(
                |packed| packed.leader() == Some(own),
                |group, shared| group.disk_hangs(shared, input.clone()),
            )?;
        }
        Ok(())
    }

    fn pass_time(&mut self, now: Duration) -> Result<(), EngineError> {
        let election_timeout = self.shared.election_timeout();
        if let Some(quiescence) = &mut self.quiescence {
            quiescence.listen(now, !self.backlog.is_empty(), election_timeout);
        }
        self.notice_pause(now)?;
        let tick = self.shared.settings.tick;
        while now.saturating_sub(self.last_tick) >= tick {
            self.last_tick += tick;
            if self.skips_tick(now) {
                continue;
            }
            self.tick_groups()?;
            self.tick_repairs()?;
            self.review_lineages();
            self.release_segments()?;
        }
        Ok(())
    }

    /// Lets the log keep this many segments before the current one. A group that has entries in an older segment must
    /// write a checkpoint and compact its log. The default, and the minimum, is four.
    pub fn keep_segments(&mut self, count: u64) {
        self.pinned_segments_max = count.max(PINNED_SEGMENTS_MAX);
    }

    /// The size of the entries of all halted replicas.
    fn halted_bytes(&self) -> u64 {
        let log = &self.shared.log;
        let halted = self.repairs.iter().filter(|(id, repair)| repair.is_halted() && log.first(**id) <= log.last(**id));
        halted.map(|(id, _)| log.fit(*id, log.first(*id), log.last(*id), u64::MAX).1).sum()
    }

    /// Frees old segments of the log that groups keep.
    fn release_segments(&mut self) -> Result<(), EngineError> {
        if self.shared.log.segments_behind() <= self.pinned_segments_max {
            self.pinning = VecDeque::new();
            return Ok(());
        }
        // The search looks at all groups. If there are many, or workers wait for it, it is rare, and waits until the log
        // has changed.
        let rarity = (self.groups.len() / 1_000).max(if self.is_busy() { BUSY_SEARCH_TICKS } else { 0 });
        let is_due = self.ticks.wrapping_sub(self.pinning_found) as usize > rarity && (self.has_written || rarity == 0);
        if self.pinning.is_empty() && is_due {
            (self.pinning_found, self.has_written) = (self.ticks, false);
            self.pinning = self.shared.log.pinning().into();
        }
        for _ in 0..RELEASED_MAX {
            let Some(id) = self.pinning.pop_front() else { break };
            // A halted replica writes no checkpoint, and the other groups would fill the disk behind its entries.
            if self.repairs.get(&id).is_some_and(Repair::is_halted) {
                if self.shared.log.disk_bytes() / HALTED_SHARE > self.halted_bytes() {
                    self.shared.log.move_forward(id);
                }
                break;
            }
            let Some(place) = self.groups.place(id) else { continue };
            if self.call_at(place, Group::release_segments)? == Some(Release::ByCheckpoint) {
                self.touch(place); // the turn begins the checkpoint, even if the group is quiesced
                if self.groups.at(place).is_some_and(|slot| !slot.group.machine().shares_checkpoints()) {
                    break; // one of them at a time is enough work for the disk
                }
            }
        }
        Ok(())
    }

    /// Handles a pause in which the process did not run.
    ///
    /// After a short pause the missed ticks follow one by one, so that leases and timeouts use the true time. After a
    /// pause in which the other members may have elected another leader, this member steps down in all its groups (bug
    /// G11). A busy processor alone is no reason to step down: that would cost an election without need.
    ///
    /// If groups may quiesce, a pause can also be a long turn for thousands of them, and new elections in all of them
    /// would only add to the load. Then a leader steps down only if it may have a lease. Any other one learns from the
    /// next message that it was replaced, as after a partition.
    fn notice_pause(&mut self, now: Duration) -> Result<(), EngineError> {
        let tick = self.shared.settings.tick;
        let pause = now.saturating_sub(self.last_tick);
        if pause > tick * self.pause_ticks() {
            self.last_tick = now - tick;
            if self.quiescence.is_none() || self.groups.len() == 1 {
                // Before the first tick, the time has gone into opening the state machines.
                if self.ticks > 0 {
                    tracing::warn!(
                        ?pause,
                        "the process was paused; this node is stepping down in all groups that it leads"
                    );
                }
                return self.call_unpacked(|group, shared| group.input(shared, Input::Paused));
            }
        }
        if pause > tick * self.doubt_ticks() { self.call_unpacked(Group::doubt_clock) } else { Ok(()) }
    }

    /// The longest pause after which this member still leads. The others wait for an election timeout after the last
    /// message from this member. That may have been sent one heartbeat before the pause, and the next one needs some
    /// time to arrive.
    fn pause_ticks(&self) -> u32 {
        let raft = &self.shared.raft;
        raft.election_timeout_ticks.saturating_sub(2 * raft.heartbeat_interval_ticks).max(self.doubt_ticks())
    }

    /// From this length on, a pause may have been longer than the clock shows: half of an election timeout, but at
    /// least a few ticks.
    fn doubt_ticks(&self) -> u32 {
        (self.shared.raft.election_timeout_ticks / 2).max(DOUBT_TICKS_MIN)
    }

    /// Calls a group and marks it as touched. An unknown group was removed, or another member made a mistake.
    fn with(
        &mut self,
        id: GroupId,
        call: impl FnOnce(&mut Group<S>, &mut TurnContext) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let Some(place) = self.groups.place(id) else {
            tracing::debug!(group = id.0, "dropped input for an unknown group");
            return Ok(());
        };
        self.with_place(place, call)
    }

    /// The same for a group whose place is known.
    fn with_place(
        &mut self,
        place: GroupSlot,
        call: impl FnOnce(&mut Group<S>, &mut TurnContext) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        self.touch(place);
        self.call_at(place, call).map(|_| ())
    }

    /// Marks a group, so that the turn continues with it.
    fn touch(&mut self, place: GroupSlot) {
        let Some(slot) = self.groups.at(place) else { return };
        slot.served = None;
        if !std::mem::replace(&mut slot.touched, true) {
            self.touched.push(place);
        }
    }

    /// Calls all groups about something that does not matter to packed ones.
    fn call_unpacked(
        &mut self,
        call: impl FnMut(&mut Group<S>, &mut TurnContext) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        self.call_all(|_| false, call)
    }

    /// Calls all groups, but packed ones only if it `matters` to them. The turn continues with them; if groups may
    /// quiesce, only with those in which something happens.
    fn call_all(
        &mut self,
        matters: impl Fn(&Packed<S>) -> bool,
        mut call: impl FnMut(&mut Group<S>, &mut TurnContext) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let all = self.quiescence.is_none();
        for place in self.groups.places(matters) {
            let stirred = self.call_at(place, |group, shared| {
                call(group, shared)?;
                Ok(all || group.has_stirred() || group.node().suspects_leader())
            })?;
            if stirred == Some(true) {
                self.touch(place);
            }
        }
        Ok(())
    }

    /// Calls a group if it exists and has a core.
    fn call<T>(
        &mut self,
        id: GroupId,
        call: impl FnOnce(&mut Group<S>, &mut TurnContext) -> Result<T, EngineError>,
    ) -> Result<Option<T>, EngineError> {
        match self.groups.place(id) {
            Some(place) => self.call_at(place, call),
            None => Ok(None),
        }
    }

    /// Calls the group at this place, if there is one. If the call finds corruption, the group gives up its core before
    /// anything else happens to it.
    fn call_at<T>(
        &mut self,
        place: GroupSlot,
        call: impl FnOnce(&mut Group<S>, &mut TurnContext) -> Result<T, EngineError>,
    ) -> Result<Option<T>, EngineError> {
        self.call_slot(place, |slot, shared| call(&mut slot.group, shared))
    }

    /// The same with the group's slot.
    fn call_slot<T>(
        &mut self,
        place: GroupSlot,
        call: impl FnOnce(&mut Slot<S>, &mut TurnContext) -> Result<T, EngineError>,
    ) -> Result<Option<T>, EngineError> {
        let Some(slot) = self.groups.at(place) else { return Ok(None) };
        slot.served = None;
        let caught_up = slot.catch_up(&mut self.shared, self.ticks);
        match caught_up.and_then(|()| call(slot, &mut self.shared)) {
            Ok(done) => Ok(Some(done)),
            Err(error) => {
                let (id, corruption) = (slot.group.id(), error.corruption().ok_or(error)?);
                self.begin_repair(id, corruption)?;
                Ok(None)
            }
        }
    }
}
