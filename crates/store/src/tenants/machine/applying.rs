//! Applies a tenant's entries: a few single-key operations in the engine's turn, and everything else on a worker.
//!
//! A tenant has at most one job. While it runs, the tenant's state machine goes on answering the engine from the state
//! before the job, but takes no further entries and begins no checkpoint.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Committed, MachineError, StateMachine};
use kontiki_raft::Index;
use kontiki_sync::Mutex;

use super::TenantMachine;
use crate::machine::apply::Finished;
use crate::tenants::cpu::run_yielding;
use crate::tenants::effort::{Breadth, is_short};
use crate::tenants::site::Urgency;

/// Lease renewals wait for a job, so leases do not expire once it has run for this long,
const STALL: Duration = Duration::from_millis(500);
/// nor for this long after its end, in which the waiting renewals are answered.
const AFTER_STALL: Duration = Duration::from_millis(300);

/// A job that a worker runs. Dropping this abandons the result.
pub(super) struct Running {
    /// The job's first entry.
    pub first: Index,
    /// The value before the job, because the worker keeps locking the memtable.
    pub unsaved_bytes: u64,
    began: Duration,
    result: Arc<Mutex<Option<JobResult>>>,
}

struct JobResult {
    finished: Finished,
    time: Duration,
    /// That of the widest range write.
    breadth: Option<Breadth>,
}

impl TenantMachine {
    pub(super) fn running(&self) -> Option<&Running> {
        self.open.as_ref()?.running.as_ref()
    }

    pub(super) fn apply_to_store(&mut self, entries: Vec<Committed>) -> Result<(), MachineError> {
        let site = &self.slot.site;
        let now = site.now();
        let has_commands = entries.iter().any(|entry| entry.command.is_some());
        if has_commands {
            self.keep_open(now + site.idle_timeout());
            if self.slot.shared().replica.configuration.voters.len() > 1 {
                self.keep_open(now + site.open_after_write);
            }
        }
        let open = self.open.as_mut().expect("the caller has checked that the store is open");
        assert!(open.running.is_none(), "no entries are taken while a job runs");
        open.changed = has_commands.then_some(now).or(open.changed);
        open.machine.set_time(now);
        if is_short(&entries, site.template.operations_in_turn) {
            let clock = &site.environment.clock;
            let used = clock.busy_time();
            let applied = open.machine.apply(entries);
            self.slot.shared().apply_time += clock.busy_time().saturating_sub(used);
            return applied;
        }

        let result = Arc::default();
        let unsaved_bytes = open.machine.unsaved_bytes();
        let running = Running { first: entries[0].index, unsaved_bytes, began: now, result: Arc::clone(&result) };
        let job = open.machine.begin_job(entries)?;
        open.running = Some(running);
        self.slot.shared().range_writes.iter_mut().for_each(|writes| writes.running_since = Some(now));
        let slot = Arc::downgrade(&self.slot);
        let clock = Arc::clone(&site.environment.clock);
        let work = move || {
            let used = clock.busy_time();
            let slices = Arc::clone(&clock);
            let finished = run_yielding(move || slices.now(), || job.run());
            let time = clock.busy_time().saturating_sub(used);
            let breadth = finished.commands().filter_map(Breadth::of_command).max();
            *result.lock() = Some(JobResult { finished, time, breadth });
            if let Some(slot) = slot.upgrade() {
                slot.poke();
            }
        };
        site.apply_workers.add(Urgency::Now, Box::new(work));
        Ok(())
    }

    /// Makes the effects of the job visible if it has finished.
    pub(super) fn collect_job(&mut self, now: Duration) -> Result<(), MachineError> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let Some(running) = &open.running else { return Ok(()) };
        let began = running.began;
        if now > began + STALL {
            open.leases_held_until = now + AFTER_STALL;
        }
        let Some(JobResult { finished, time, breadth }) = running.result.lock().take() else { return Ok(()) };
        open.running = None;

        // The tenant is charged before its clients get their responses and send more.
        let percent = self.slot.cpu_percent();
        let mut shared = self.slot.shared();
        shared.range_writes.iter_mut().for_each(|writes| writes.running_since = None);
        if let Some(breadth) = breadth {
            shared.range_writes[breadth as usize].charge(began, time, percent);
        } else {
            shared.apply_time += time;
        }
        drop(shared);

        open.machine.set_time(now);
        let replaced = open.machine.finish_job(finished)?;
        open.machine.observe(self.progress);
        self.slot.site.work(Urgency::Later, move || drop(replaced));
        Ok(())
    }

    /// Gives up the job, because the state that it changes is being replaced or closed.
    pub(super) fn abandon_job(&mut self) {
        if let Some(open) = &mut self.open {
            open.running = None;
            self.slot.shared().range_writes.iter_mut().for_each(|writes| writes.running_since = None);
        }
    }
}
