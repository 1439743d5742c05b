//! A member: its disk and its clock, which outlive its process, and the process if it is running.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{CheckpointJob, Engine, Event, Inbox, PartJob, Scrub, StateMachine};
use kontiki_log::{ReserveJob, WriteJob};
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_world::{FaultId, FaultyDisk, Random, SimDisk};

use super::counts::Kind;
use super::shadow::Shadow;
use crate::clock::MemberClock;
use crate::executor::Scope;

/// A member.
pub(super) struct Member<M: StateMachine> {
    pub id: NodeId,
    pub disk: SimDisk,
    /// The same disk, with injected faults.
    pub faulty: FaultyDisk,
    pub clock: MemberClock,
    /// Number of processes so far.
    pub life: u64,
    /// Number of disks that it has lost.
    pub disks: u64,
    /// True if the member does not belong to the group, and waits until it is added.
    pub waits_to_join: bool,
    /// True if the operator has forgotten to tell it so.
    pub founds_alone: bool,
    pub process: Option<Running<M>>,
    pub health: Health,
    /// Random numbers for the timing of its disk.
    pub random: Random,
    /// The last configuration of each of its groups, committed or not.
    pub memberships: BTreeMap<GroupId, Arc<Configuration>>,
    /// How often it has refused to start since its last successful start.
    pub refusals: u32,
    /// Files that were changed to claim an older format, and must be restored.
    pub format_changed: Vec<PathBuf>,
    /// True if stored data was damaged, or damaged when it was read.
    pub damaged: bool,
    /// True if writes of this process may have been damaged silently.
    pub struck: bool,
    /// True if the last process vanished, and the others received no report that their connections to it had ended.
    pub vanished: bool,
}

/// The faults of a member's disk.
#[derive(Default)]
pub(super) struct Health {
    pub slower: u32,
    pub hangs: bool,
    /// Files may grow by this many bytes in total. `None` means no limit.
    pub full: Option<u64>,
    /// Injected faults.
    pub faults: Vec<InjectedFault>,
    /// True if all syncs fail.
    pub syncs_fail: bool,
}

/// An injected fault.
pub(super) struct InjectedFault {
    pub id: FaultId,
    pub kind: Kind,
    /// How often it occurs at most.
    pub times: u64,
}

/// A running process.
pub(super) struct Running<M: StateMachine> {
    pub engine: Engine<M>,
    pub inbox: Arc<Inbox<M>>,
    pub scope: Scope,
    /// True if the process gets no processor time.
    pub paused: bool,
    /// True if the last turn left work to do.
    pub more: bool,
    /// The thread of the engine is busy until this time.
    pub free_at: Duration,
    /// When the next tick of the engine is due, in true time. `None` while the clock has stopped.
    pub tick_at: Option<Duration>,
    pub log_jobs: Queue<LogJob>,
    pub background: Queue<Background<M>>,
    pub waits_for_space: Option<Box<dyn Fn(bool) + Send>>,
    pub waits: bool,
    /// True if a write of the log takes far too long.
    pub stalls: bool,
    /// True if the engine refuses requests that need disk space.
    pub low_on_space: bool,
    pub log_written: Option<Box<dyn Fn(Duration) + Send>>,
    /// What the checkers know about its groups.
    pub shadows: BTreeMap<GroupId, Shadow>,
}

/// The threads of a process that work on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskThread {
    /// Writes the log.
    Log,
    /// Everything else.
    Background,
}

/// Jobs that are done one after the other.
pub(super) struct Queue<J> {
    pub jobs: VecDeque<J>,
    pub current: CurrentJob,
}

/// The first job of a queue.
#[derive(Default)]
pub(super) struct CurrentJob {
    /// When it began, by the member's clock.
    pub began: Duration,
    /// The key of its end in the cluster's event queue.
    pub end: (Duration, u64),
    /// True if it would have ended, but is held back.
    pub held: bool,
}

impl<J> Default for Queue<J> {
    fn default() -> Queue<J> {
        Queue { jobs: VecDeque::new(), current: CurrentJob::default() }
    }
}

/// Jobs of the thread that writes the log.
#[allow(clippy::large_enum_variant, reason = "few are under way, and most are writes")]
pub(super) enum LogJob {
    Write(WriteJob),
    Reserve(ReserveJob),
}

impl LogJob {
    pub fn run<M: StateMachine>(self) -> Event<M> {
        match self {
            LogJob::Write(job) => Event::LogWritten(job.run()),
            LogJob::Reserve(job) => Event::LogReserved(job.run()),
        }
    }
}

/// Jobs of the background thread.
pub(super) enum Background<M: StateMachine> {
    Checkpoint(GroupId, CheckpointJob<M::CheckpointDone>),
    Part(GroupId, PartJob),
    Scrub(Scrub),
}

impl<M: StateMachine> Background<M> {
    /// True if the job may need disk space. Then it waits while the disk is full.
    pub fn takes_space(&self) -> bool {
        matches!(self, Background::Checkpoint(..) | Background::Part(..))
    }

    pub fn run(self, took: Duration) -> Event<M> {
        match self {
            Background::Checkpoint(group, job) => Event::CheckpointDone(group, job()),
            Background::Part(group, job) => Event::PartWritten(group, job.run()),
            Background::Scrub(job) => Event::Scrubbed(job.run(), took),
        }
    }
}

impl<M: StateMachine> Running<M> {
    pub fn current_job(&mut self, thread: DiskThread) -> &mut CurrentJob {
        match thread {
            DiskThread::Log => &mut self.log_jobs.current,
            DiskThread::Background => &mut self.background.current,
        }
    }

    /// Tells the process whether work is waiting for disk space.
    pub fn tell_waits(&mut self, waits: bool) {
        if std::mem::replace(&mut self.waits, waits) != waits
            && let Some(tell) = &self.waits_for_space
        {
            tell(waits);
        }
    }
}

impl<M: StateMachine> Member<M> {
    /// When the engine needs its next turn. `None` if it has nothing to do.
    pub fn next_turn(&self) -> Option<Duration> {
        let process = self.process.as_ref().filter(|process| !process.paused)?;
        if process.more || !process.inbox.is_empty() {
            return Some(process.free_at);
        }
        process.tick_at.map(|tick| tick.max(process.free_at))
    }

    /// Simulates a power failure. If a write was damaged silently (`struck`), its row in the ledger survives. Without
    /// both, the log would look as if the write had never happened, and the log does not promise to detect that
    /// (decision 17).
    pub fn lose_power(&self, struck: bool) {
        if struck {
            self.disk.settle(|path| path.extension().is_some_and(|end| end == "ledger"));
        }
        self.disk.crash();
    }

    /// How many operations the current faults have affected, together with all failed syncs.
    pub fn disk_errors(&self) -> u64 {
        let affected: u64 = self.health.faults.iter().map(|fault| self.faulty.struck(fault.id)).sum();
        affected + self.disk.syncs_failed()
    }

    /// Computes the next tick again after a change of the clock.
    pub fn clock_changed(&mut self) {
        if let Some(process) = &mut self.process {
            process.tick_at = self.clock.true_at(process.engine.next_tick());
        }
    }

    /// The scope of the tasks of its process.
    pub fn scope(&self) -> Scope {
        Scope(self.id.0 << 32 | self.life)
    }
}
