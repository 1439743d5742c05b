//! When the store of a tenant is opened and closed, and when it needs a tick.
//!
//! It is opened for a client, a command, a checkpoint or a snapshot, and by a leader that has leases to end. It is closed when none
//! of this has happened for a while and a checkpoint contains everything. Workers do both, because files take too long for the
//! engine's thread.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_engine::{MachineError, Progress, StateMachine};
use kontiki_log::Log;
use kontiki_raft::GroupId;

use super::{Condition, Open, Opening, TenantMachine};
use crate::catalog::DIRECTORY;
use crate::machine::receiving::Receiving;
use crate::mailbox::Request;
use crate::options::AutoCompaction;
use crate::tenants::files::{Note, OpenError};
use crate::tenants::site::{COMPARED_AFTER, Urgency};
use crate::tenants::slot::{Active, Opened, Session, Slot};
use crate::upkeep::alarms::can_lower_alarm;

/// A store stays open at least this long.
const OPEN_MIN: Duration = Duration::from_secs(1);
/// The time between two attempts to open a state.
const OPEN_AGAIN: Duration = Duration::from_millis(100);
/// The time between two ticks of a store that compares digests, removes old tokens, or sweeps.
const SLOW_TICK: Duration = Duration::from_secs(1);

impl TenantMachine {
    /// A tenant that is dormant, with the state that this note describes.
    pub(in crate::tenants) fn dormant(slot: &Arc<Slot>, active: Weak<Active>, note: Note) -> TenantMachine {
        let mut shared = slot.shared();
        (shared.replica.revision, shared.replica.bytes, shared.replica.is_full) =
            (note.revision, note.bytes, note.is_full);
        shared.replica.configuration = Arc::clone(&note.meta.configuration);
        shared.replica.last_command = note.meta.position.index.0;
        shared.replica.saved_place = note.place;
        TenantMachine {
            slot: Arc::clone(slot),
            active,
            open: None,
            note,
            backlog: Vec::new(),
            leadership: None,
            progress: Progress::default(),
            receiving: Receiving::default(),
            expected: None,
            sources: Vec::new(),
            generation: 0,
            opening: Opening::No,
            condition: Condition::Sound,
            wants_tick: false,
        }
    }

    /// A tenant as the last process has left it. Only a state without a current note is opened.
    pub(in crate::tenants) fn recover(slot: &Arc<Slot>, active: Weak<Active>, log: &Log) -> TenantMachine {
        let mut files = slot.files.lock();
        if let Some(note) = files.read_note().filter(|note| !note.may_be_outdated(log, GroupId(slot.id))) {
            return TenantMachine::dormant(slot, active, note);
        }
        // A replica that lacks its state has a log that begins too late, which the engine notices.
        let opened = match files.has_state() {
            Ok(true) => slot.open(&mut files).map(Some),
            Ok(false) => files.create_empty().map(|()| None).map_err(OpenError::from),
            Err(error) => Err(error.into()),
        };
        drop(files);
        let mut machine = TenantMachine::dormant(slot, active, Note::empty());
        match opened {
            Ok(Some(opened)) => {
                machine.note.meta = opened.machine.checkpointed();
                machine.note_members(&Arc::clone(&machine.note.meta.configuration));
                machine.adopt(opened).expect("there are no entries yet");
            }
            Ok(None) => {}
            Err(OpenError::Damaged(_)) => machine.lose_state().expect("this finds no damage"),
            Err(error @ (OpenError::Busy | OpenError::Failed(_))) => machine.halt(&error.to_string()),
        }
        machine
    }

    pub(super) fn has_commands_waiting(&self) -> bool {
        self.backlog.iter().any(|entry| entry.command.is_some())
    }

    pub(super) fn keep_open(&self, until: Duration) {
        let mut shared = self.slot.shared();
        shared.keep_until = shared.keep_until.max(until);
    }

    pub(super) fn set_active(&self, is_active: bool) {
        let Some(active) = self.active.upgrade() else { return };
        if is_active {
            active.lock().insert(self.slot.id, Arc::clone(&self.slot));
        } else {
            active.lock().remove(&self.slot.id);
        }
    }

    /// Asks a worker to open the store, if that is possible and has not happened yet.
    pub(super) fn begin_opening(&mut self, urgency: Urgency) {
        let is_due = match self.opening {
            Opening::No => true,
            Opening::UnderWay => false,
            Opening::Again(at) => self.slot.site.now() >= at,
        };
        let has_state = !self.note.meta.configuration.voters.is_empty();
        if !is_due || self.open.is_some() || self.condition != Condition::Sound || !has_state {
            return;
        }
        self.opening = Opening::UnderWay;
        let (slot, generation) = (Arc::clone(&self.slot), self.generation);
        self.slot.site.work(urgency, move || {
            let mut files = slot.files.lock();
            if files.generation == generation {
                let opened = slot.open(&mut files);
                let replaced = slot.shared().delivery.replace((generation, opened));
                drop((files, replaced));
                slot.poke();
            }
        });
    }

    /// Looks at everything that can make the tenant open, close or need a tick. Called at the end of its turns and ticks.
    pub(super) fn review(&mut self) {
        let now = self.slot.site.now();
        self.wants_tick = false;
        let delivery = self.slot.shared().delivery.take().filter(|(generation, _)| *generation == self.generation);
        if let Some((_, opened)) = delivery.filter(|_| self.condition == Condition::Sound) {
            self.receive_store(opened, now);
        }
        let collected = self.collect_job(now);
        if let Err(damage) = self.contain(collected) {
            self.report_damage(&damage.reason);
        }
        if let Some(reason) = self.open.as_ref().and_then(|open| open.link.stop_reason.borrow().clone()) {
            self.halt(&reason.to_string());
        }
        if self.open.is_some() {
            return self.review_open(now);
        }
        let is_wanted = {
            let mut shared = self.slot.shared();
            shared.replica.is_repairing = self.progress.mending && self.condition != Condition::Halted;
            shared.is_wanted
        };
        self.sources.retain(|source| source.strong_count() > 0);
        if is_wanted || self.has_commands_waiting() {
            self.begin_opening(Urgency::Now);
        } else if self.leads() && self.note.has_duties
            || !self.sources.is_empty()
            || matches!(self.opening, Opening::Again(_))
        {
            self.begin_opening(Urgency::Later);
        }
    }

    fn receive_store(&mut self, opened: Result<Opened, OpenError>, now: Duration) {
        let has_failed_before = self.slot.shared().due.is_some();
        self.opening = Opening::No;
        let damage = match opened {
            Ok(opened) if opened.machine.checkpointed().position != self.note.meta.position => {
                "the state file changed unexpectedly while the tenant was dormant (closed because it was idle)"
                    .to_owned()
            }
            Ok(opened) => {
                let adopted = self.adopt(opened);
                let Err(error) = self.contain(adopted) else { return };
                error.reason
            }
            Err(OpenError::Damaged(reason)) => reason,
            Err(error @ (OpenError::Busy | OpenError::Failed(_))) => {
                if matches!(error, OpenError::Failed(_)) && !has_failed_before {
                    tracing::error!(tenant = self.slot.name(), %error, "cannot open a tenant; retrying");
                }
                self.opening = Opening::Again(now + OPEN_AGAIN);
                self.slot.shared().due = Some(now + OPEN_AGAIN);
                return self.set_active(true);
            }
        };
        self.report_damage(&damage);
    }

    /// Closes a corrupt store, and makes the engine repair the replica.
    fn report_damage(&mut self, damage: &str) {
        tracing::warn!(tenant = self.slot.name(), damage, "a tenant's state file is unusable");
        self.condition = Condition::Damaged;
        self.shut();
        self.slot.post(Request::Damaged);
    }

    /// Tells a store what it has missed. Clients get it only after that, so the engine's confirmation of a read covers
    /// the backlog, whether that is applied or still in a job.
    fn adopt(&mut self, Opened { mut machine, session, close }: Opened) -> Result<(), MachineError> {
        let now = self.slot.site.now();
        for source in self.sources.iter().filter_map(Weak::upgrade) {
            *source.lock() = Some(machine.snapshot()?.1);
        }
        self.leadership.into_iter().try_for_each(|leadership| machine.leadership(now, leadership))?;
        let link = Arc::clone(&session.store.0.link);
        let open = Open {
            machine,
            link,
            close,
            wants_save: false,
            is_saving: false,
            changed: None,
            ticked: now,
            turn_to_close: Duration::ZERO,
            running: None,
            leases_held_until: Duration::ZERO,
        };
        self.open = Some(Box::new(open));
        let backlog = std::mem::take(&mut self.backlog);
        if !backlog.is_empty() {
            self.apply_to_store(backlog)?;
        }
        let progress = self.progress;
        self.store().into_iter().for_each(|store| store.observe(progress));
        self.slot.spawn_tasks(&session);
        let mut shared = self.slot.shared();
        self.slot.apply_limits(&session.store);
        (shared.session, shared.is_wanted, shared.replica.is_open) = (Some(session), false, true);
        shared.keep_until = shared.keep_until.max(now + OPEN_MIN);
        (shared.due, shared.apply_time) = (Some(now), Duration::ZERO);
        drop(shared);
        self.set_active(true);
        self.slot.changed.notify_waiters();
        Ok(())
    }

    fn review_open(&mut self, now: Duration) {
        if self.running().is_some() {
            self.wants_tick = true; // and it stays open
            return;
        }
        let leads = self.leads();
        self.sources.retain(|source| source.strong_count() > 0);
        let is_needed = self.progress.mending || !self.sources.is_empty() || self.slot.id == DIRECTORY;
        let Some(open) = &mut self.open else { return };
        let mut shared = self.slot.shared();
        if now >= shared.keep_until {
            // Under this lock no client gets a new handle.
            let is_in_use = shared.session.as_ref().is_some_and(|session| Arc::strong_count(&session.store.0) > 1);
            let has_duties = open.has_duties(&self.slot);
            // Only an open tenant lowers its NOSPACE alarm.
            let has_stale_alarm = shared.session.as_ref().is_some_and(|session| can_lower_alarm(&session.store));
            let has_file_work = open.machine.has_to_sweep() || open.machine.is_shrinking();
            if is_in_use || is_needed || has_stale_alarm || leads && has_duties || has_file_work {
                shared.keep_until = now + OPEN_MIN;
            } else if shared.keep_until > open.turn_to_close {
                // If memory is short, that time is zero, and needs no turn.
                open.turn_to_close = self.slot.site.turn_to_close(now);
                shared.keep_until = open.turn_to_close;
            } else if open.machine.is_saved() && !open.is_saving {
                let session = shared.session.take();
                drop(shared);
                return self.close(session, has_duties);
            } else {
                shared.must_save = true;
            }
        }
        open.wants_save |= std::mem::take(&mut shared.must_save) && !open.is_saving && !open.machine.is_saved();
        let is_compared = open.changed.is_none_or(|changed| now >= changed + COMPARED_AFTER);
        let has_chores = !is_compared || open.machine.has_to_sweep() || leads && open.machine.has_tokens();
        let tick = has_chores.then_some(open.ticked + SLOW_TICK).into_iter().chain(open.machine.leases_due()).min();
        let awaits_checkpoint = !open.is_saving && open.machine.wants_checkpoint();
        self.wants_tick = tick.is_some_and(|tick| tick <= now) || awaits_checkpoint || open.link.awaits_tick();
        shared.due = Some(tick.unwrap_or(Duration::MAX).min(shared.keep_until));
        shared.unsaved_bytes = open.machine.unsaved_bytes();
        shared.replica.revision = open.link.reader().revision();
        shared.replica.bytes = open.link.counters.state_bytes.load(Relaxed);
        shared.replica.is_repairing = self.progress.mending;
    }

    /// Ends a store that nobody uses, and whose checkpoint contains everything.
    fn close(&mut self, session: Option<Session>, has_duties: bool) {
        let (open, _) = self.take_store().expect("the caller has checked that the store is open");
        assert!(open.machine.is_saved(), "entries would be lost");
        let reader = open.link.reader();
        let is_full = open.is_full();
        self.slot.shared().replica.is_full = is_full;
        self.note = Note {
            meta: open.machine.checkpointed(),
            revision: reader.revision(),
            bytes: reader.size().0,
            has_duties,
            is_full,
            place: open.machine.history().place(),
        };
        drop(reader);
        self.slot.shared().replica.saved_place = self.note.place;
        let (slot, generation, note) = (Arc::clone(&self.slot), self.generation, self.note.clone());
        // Until the store is dropped here, under the lock, no worker can open the state. So no note is written after that.
        self.slot.site.work(Urgency::Now, move || {
            let files = slot.files.lock();
            drop((open, session));
            if files.generation == generation {
                files.write_note(&note);
            }
        });
    }

    /// Ends the store at once, whatever it has not saved.
    pub(super) fn shut(&mut self) {
        if let Some(store) = self.take_store() {
            self.slot.site.work(Urgency::Now, move || drop(store));
        }
    }

    /// Ends the store for its clients and tasks. Dropping the result closes its file.
    pub(super) fn take_store(&mut self) -> Option<(Box<Open>, Option<Session>)> {
        self.abandon_job();
        let open = self.open.take()?;
        self.note.meta = open.machine.checkpointed();
        open.machine.abandon();
        // In this order, a client that begins to wait after the stop cannot post its request.
        open.close.send_replace(true);
        open.link.stop();
        self.set_active(false);
        let mut shared = self.slot.shared();
        (shared.replica.is_open, shared.due, shared.unsaved_bytes) = (false, None, 0);
        Some((open, shared.session.take()))
    }
}

impl Open {
    pub(super) fn is_full(&self) -> bool {
        self.link.reader().has_alarm(kontiki_kv::Alarm::NoSpace)
    }

    /// True if time changes this state, so that its leader must stay open.
    fn has_duties(&self, slot: &Slot) -> bool {
        let reader = self.link.reader();
        let history = reader.revision() - reader.compacted().max(1);
        let has_to_compact = match slot.upkeep().auto_compaction {
            None => false,
            Some(AutoCompaction::Periodic(_)) => history > 0,
            Some(AutoCompaction::Revisions(kept)) => history > kept,
        };
        has_to_compact || self.machine.has_what_expires() || self.machine.has_replication()
    }
}
