//! Serves the groups that have queued inputs, on several workers if there is enough work (decision 51).
//!
//! A worker gets whole groups, and does the routine work: messages, ticks, proposals, reads and applying entries. It stops
//! serving a group at anything that needs the rest of the engine, such as a snapshot, an unknown lineage or corruption.
//! The turn then continues with that group itself. Results are merged in a fixed order, so the messages and the log do
//! not depend on which worker was faster. Only the [allowance](crate::pacing) for old entries goes to whoever asks first.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

use kontiki_log::Write;
use kontiki_raft::NodeId;
use kontiki_transport::Frame;

use crate::disk::stall::Stall;
use crate::engine::Engine;
use crate::engine::groups::Slot;
use crate::engine::lineages::Admission;
use crate::error::EngineError;
use crate::forwarded::Binders;
use crate::machine::StateMachine;
use crate::shared::TurnContext;
use crate::table::GroupSlot;
use crate::workers::{Job, Workers};

/// This many groups no longer fit in the CPU's cache, so a turn does all of a group's work in one visit. With fewer, it
/// is better to send their messages before applying entries.
const CACHED_GROUPS_MAX: usize = 128;
/// The backlog of a replica that is catching up says little about the work of the next turn.
const UNAPPLIED_MAX: u64 = 64;
/// WebAssembly has no threads, so it does without the code for workers, which keeps downloads small.
const HAS_THREADS: bool = !cfg!(target_family = "wasm");

/// How far a group is served. Each step includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    Inputs,
    Proposals,
    Apply,
}

/// A group while a worker has it.
struct Loan<S: StateMachine> {
    place: GroupSlot,
    slot: Box<Slot<S>>,
    admission: Admission,
}

/// What a worker returns.
struct Report<S: StateMachine> {
    loans: Vec<Loan<S>>,
    /// The groups with which the turn must continue, each with its error if it had one.
    interrupted: Vec<(GroupSlot, Option<EngineError>)>,
    writes: Vec<Write>,
    outgoing: BTreeMap<NodeId, Vec<Frame>>,
    stall: Stall,
    binders: Binders,
}

impl<S: StateMachine> Slot<S> {
    /// Returns false if it has stopped at an input that needs the rest of the engine.
    fn serve(
        &mut self,
        shared: &mut TurnContext,
        admission: Admission,
        tick: u32,
        depth: Depth,
    ) -> Result<bool, EngineError> {
        self.catch_up(shared, tick)?;
        for _ in 0..std::mem::take(&mut self.due_ticks) {
            self.group.tick(shared)?;
        }
        while let Some(input) = self.inputs.front() {
            if !admission.is_routine(&self.group, shared, input) {
                return Ok(false);
            }
            let input = self.inputs.pop_front().expect("it was just seen");
            self.handle(shared, input)?;
        }
        // Thousands of groups would each keep a buffer, whereas the next group can reuse this one while it is cached.
        drop(std::mem::take(&mut self.inputs));
        if depth >= Depth::Proposals {
            self.propose(shared)?;
        }
        if depth >= Depth::Apply {
            self.group.flush(shared)?;
            self.served = Some(self.apply(shared)?);
        }
        let node = self.group.node();
        self.unapplied = node.last_index().0.saturating_sub(node.applied().0).min(UNAPPLIED_MAX) as u8;
        Ok(true)
    }

    /// An estimate of the work, in inputs and entries.
    fn work(&self) -> usize {
        1 + self.inputs.len() + self.proposals.payloads().len() + usize::from(self.unapplied)
    }
}

/// The work of one worker. `benches/serial.py` finds it by its name.
#[inline(never)]
fn serve_loans<S: StateMachine>(
    mut shared: TurnContext,
    mut loans: Vec<Loan<S>>,
    tick: u32,
    depth: Depth,
) -> Report<S> {
    let mut interrupted = Vec::new();
    for loan in &mut loans {
        match loan.slot.serve(&mut shared, loan.admission, tick, depth) {
            Ok(true) => {}
            result => interrupted.push((loan.place, result.err())),
        }
    }
    assert!(shared.parts.is_empty() && shared.reads.is_empty(), "workers transfer no snapshots");
    Report {
        loans,
        interrupted,
        writes: shared.log.into_writes(),
        outgoing: shared.outgoing,
        stall: shared.stall,
        binders: shared.binders,
    }
}

impl<S: StateMachine> Engine<S> {
    /// Lets several workers serve the groups of a busy turn. The groups still share one log and one sync.
    ///
    /// The state machines of different groups are then called concurrently, so they must not wait for each other. Each
    /// state machine is still called by one thread at a time, and only within [`Engine::turn`]. Members may have
    /// different numbers of workers. The default is one.
    pub fn use_workers(&mut self, workers: Workers) {
        self.workers = workers;
    }

    pub(crate) fn workers(&self) -> &Workers {
        &self.workers
    }

    /// True if a recent turn had work for several workers.
    pub(crate) fn is_busy(&self) -> bool {
        self.divided.is_some_and(|at| self.shared.now < at + self.shared.settings.tick)
    }

    /// Handles all queued inputs. An event that is not queued calls this first, so that it overtakes none of them.
    pub(super) fn serve_queued(&mut self) -> Result<(), EngineError> {
        let queued = std::mem::take(&mut self.queued);
        self.serve(&queued, Depth::Inputs, Depth::Inputs)
    }

    /// Handles the queued inputs and the proposals after the last event of a turn.
    pub(super) fn serve_touched(&mut self) -> Result<(), EngineError> {
        // The groups with inputs are among the touched ones, so their list can be reused.
        let mut places = std::mem::take(&mut self.queued);
        places.clone_from(&self.touched);
        let depth = if places.len() > CACHED_GROUPS_MAX { Depth::Apply } else { Depth::Proposals };
        self.serve(&places, depth, Depth::Apply)?;
        assert!(self.queued.is_empty(), "serving a group queues no inputs");
        places.clear();
        self.queued = places;
        Ok(())
    }

    fn serve(&mut self, places: &[GroupSlot], depth_alone: Depth, depth_on_workers: Depth) -> Result<(), EngineError> {
        if places.is_empty() {
            return Ok(());
        }
        let work = || places.iter().filter_map(|place| Some(self.groups.unpacked(*place)?.work())).sum();
        let workers = self.workers.count_for(places.len(), work);
        // On a full disk, every received entry takes its bytes from one budget.
        if HAS_THREADS && workers > 1 && !self.shared.room.is_low() {
            return self.serve_on_workers(places, workers, depth_on_workers);
        }
        for place in places {
            let Some(slot) = self.groups.unpacked(*place) else { continue };
            match slot.serve(&mut self.shared, self.lineages.admission(slot.id), self.ticks, depth_alone) {
                Ok(true) => {}
                result => self.resume(*place, result.err(), depth_alone)?,
            }
        }
        Ok(())
    }

    fn serve_on_workers(&mut self, places: &[GroupSlot], workers: usize, depth: Depth) -> Result<(), EngineError> {
        let shares = self.lend_groups(places, workers);
        let tick = self.ticks;
        self.divided = Some(self.shared.now);
        let log = self.shared.log.lend();
        let (sender, receiver) = mpsc::sync_channel(shares.len());
        let mut jobs: Vec<Job> = Vec::with_capacity(shares.len());
        for (number, loans) in shares.into_iter().enumerate() {
            let shared = self.shared.for_worker(Arc::clone(&log));
            let sender = sender.clone();
            // The receiver outlives the jobs, and has room for all reports.
            jobs.push(Box::new(move || drop(sender.send((number, serve_loans(shared, loans, tick, depth))))));
        }
        self.workers.run(jobs);
        self.shared.log.take_back(log);

        let mut reports: Vec<(usize, Report<S>)> = receiver.try_iter().collect();
        reports.sort_unstable_by_key(|(number, _)| *number);
        let mut interrupted = Vec::new();
        for (_, report) in reports {
            for loan in report.loans {
                self.groups.put_back(loan.place, loan.slot);
            }
            // This includes the writes of a group that has found corruption, because its core has relied on them.
            for write in report.writes {
                self.shared.log.save(write);
            }
            for (to, frames) in report.outgoing {
                self.shared.outgoing.entry(to).or_default().extend(frames);
            }
            self.shared.stall.merge(&report.stall);
            self.shared.binders.merge(report.binders);
            interrupted.extend(report.interrupted);
        }
        // The engine is whole again only now, and a repair may look at other groups.
        interrupted.into_iter().try_for_each(|(place, error)| self.resume(place, error, depth))
    }

    /// Takes groups out of the table, and divides them into at most `workers` shares of similar work.
    fn lend_groups(&mut self, places: &[GroupSlot], workers: usize) -> Vec<Vec<Loan<S>>> {
        let mut shares: Vec<(usize, Vec<Loan<S>>)> = Vec::new();
        shares.resize_with(workers.min(places.len()), || (0, Vec::with_capacity(2 * places.len() / workers)));
        for place in places {
            let Some(slot) = self.groups.lend(*place) else { continue };
            let (work, loans) = shares.iter_mut().min_by_key(|(work, _)| *work).expect("there is a worker");
            *work += slot.work();
            loans.push(Loan { place: *place, admission: self.lineages.admission(slot.id), slot });
        }
        shares.into_iter().map(|(_, loans)| loans).collect()
    }

    /// Continues with a group at which [`Slot::serve`] has stopped. It is flushed and applied later in the turn.
    #[cold]
    fn resume(&mut self, place: GroupSlot, error: Option<EngineError>, depth: Depth) -> Result<(), EngineError> {
        let Some(slot) = self.groups.unpacked(place) else { return error.map_or(Ok(()), Err) };
        let id = slot.group.id();
        let inputs = std::mem::take(&mut slot.inputs);
        if let Some(error) = error {
            self.begin_repair(id, error.corruption().ok_or(error)?)?;
        }
        for input in inputs {
            self.deliver(id, input)?;
        }
        if depth >= Depth::Proposals {
            self.call_slot(place, Slot::propose)?;
        }
        Ok(())
    }
}
