//! Chooses the directory and the timeline, and saves the changes.
//!
//! A member that takes over continues where the files end, if it can show that they describe its own past and still has
//! the revisions after them. Otherwise it begins a new timeline, which makes a backup due.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_backups::heads::Ownership;
use kontiki_backups::scheduler::Backoff;
use kontiki_kv::standby::{Phase, Role};

use crate::error::BackupError;
use crate::keys;
use crate::legacy::{self, before_lineages};
use crate::lineage;
use crate::names::{RepositoryName, SegmentName};
use crate::notes::Note;
use crate::past::{Fit, Past};
use crate::progress::FAILING_MAX;
use crate::repository::Repository;
use crate::repository::Standing;
use crate::repository::legacy::claim_files::Claim;
use crate::segment;
use crate::shared::{BackupState, Chosen, Duty, TICK};
use crate::tail::Next;

/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A member that does not know its lineage for this long is in a cluster with members of an earlier version.
const LINEAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Above this many notes on one revision, those on leases are replaced by a statement of all leases.
const NOTES_MAX: usize = 4096;
/// A file with notes replaces the one before it. This many stay, because a restore may be about to read one.
const NOTE_FILES: usize = 16;

/// How far a recorder has come in its timeline.
#[derive(Default)]
pub struct Position {
    /// The last revision that needs no saving.
    saved: i64,
    /// The revision and the time of the newest backup at the takeover, which can be ahead of that.
    backed_up: (i64, u64),
    /// The notes on the revision after `saved` that are saved.
    notes: Vec<Note>,
    /// Notes up to this index need no saving.
    noted: u64,
    /// The newest files with notes.
    note_files: VecDeque<SegmentName>,
    /// The newest file of the timeline, with revisions or with notes.
    last_file: Option<SegmentName>,
}

/// Writes the change log of one store.
pub struct Recorder<'s> {
    shared: &'s BackupState,
    at: Position,
    written: Duration,
    /// When the directory was last found to be this member's.
    checked: Duration,
    /// The directory that no longer is.
    lost: Option<(Duty, RepositoryName, Standing)>,
    /// Since when the member has had a duty, but no lineage.
    without_lineage: Option<Duration>,
}

/// Works until the member stops, and then saves the last changes.
pub fn run(shared: &BackupState) {
    let mut recorder = Recorder::at(shared, Position::default());
    let mut backoff = Backoff::default();
    while shared.pause(TICK) {
        match shared.duty() {
            Some(duty) if !backoff.is_waiting(shared.host.now()) => match recorder.step(duty) {
                Ok(()) => {
                    backoff = Backoff::default();
                    recorder.note_if_current();
                }
                Err(_) if shared.duty() != Some(duty) => {} // the next leader takes over
                Err(problem) => {
                    // Until it has taken over, it does not know which changes wait, if any.
                    if shared.schedule.changes_interval.is_some() && shared.current().is_none() {
                        recorder.waits_since(shared.host.time_of_day_ms());
                    }
                    shared.failed("cannot write the change log; retrying", &problem);
                    shared.progress.recorder.expect_by(shared.host.now() + FAILING_MAX);
                    shared.progress.recorder.failed(&problem);
                    backoff.fail(shared.host.now(), PAUSE_MAX);
                }
            },
            Some(_) => {}
            None => {
                shared.store.backups().pending_since_ms.store(0, Relaxed);
                shared.progress.recorder.idle();
            }
        }
    }
    if let Err(error) = recorder.finish() {
        tracing::warn!(%error, "cannot flush the change log; the next leader will write the remaining changes");
    }
}

impl<'s> Recorder<'s> {
    /// Continues where an earlier recorder has stopped. A tenant has a recorder only while it has changes to save.
    pub fn at(shared: &'s BackupState, at: Position) -> Recorder<'s> {
        let now = shared.host.now();
        Recorder { shared, at, written: now, checked: now, lost: None, without_lineage: None }
    }

    /// The newest file of the timeline. `None` if the next one follows a backup.
    pub fn last_file(&self) -> Option<SegmentName> {
        self.at.last_file
    }

    pub fn into_position(self) -> Position {
        self.at
    }

    /// Writes all changes that wait. Returns true if the files then have everything up to this revision, and the notes
    /// that follow it.
    pub fn flush(&mut self, revision: i64) -> Result<bool, BackupError> {
        while let Some(chosen) = self.shared.current() {
            if !self.save(&chosen, true)? {
                break;
            }
        }
        let Some(chosen) = self.shared.current() else { return Ok(false) };
        if self.is_suspended() {
            return Ok(true);
        }
        self.save_notes(&chosen, true)?;
        Ok(self.at.saved >= revision && self.shared.current().is_some())
    }

    /// A standby has no change log, because its history can have gaps, and its leases and users change without notes.
    fn is_suspended(&self) -> bool {
        self.shared.store.reader().standby().is_some_and(|record| record.is_standby())
    }

    /// True if the timeline lacks revisions that the store received as a standby.
    fn is_before_promotion(&self) -> bool {
        let record = self.shared.store.reader().standby().filter(|record| record.role == Role::Standby);
        record
            .is_some_and(|record| matches!(record.phase, Phase::Promoted { revision, .. } if self.at.saved < revision))
    }

    fn age_of(&self, moment: Duration) -> Duration {
        self.shared.host.now().saturating_sub(moment)
    }

    fn step(&mut self, duty: Duty) -> Result<(), BackupError> {
        let Some(chosen) = self.shared.current() else { return self.take_over(duty) };
        let interval = self.shared.schedule.changes_interval;
        // An idle member looks, too. If a copy has taken its directory, it needs a backup in a new one.
        let look_every = interval.map_or(Duration::from_secs(60), |interval| interval.max(Duration::from_secs(1)));
        if (self.shared.log.doubts_claim.swap(false, Relaxed) || self.age_of(self.checked) >= look_every)
            && !self.holds(&chosen)?
        {
            return Ok(());
        }
        let Some(interval) = interval else { return Ok(()) };
        while self.save(&chosen, self.age_of(self.written) >= interval)? && self.shared.duty() == Some(duty) {}
        Ok(())
    }

    fn finish(&mut self) -> Result<(), BackupError> {
        let last = self.shared.store.reader().revision();
        let Some(chosen) = self.shared.current().filter(|_| self.shared.schedule.changes_interval.is_some()) else {
            return Ok(());
        };
        let shared = self.shared;
        let goes_on =
            || shared.current().is_some_and(|now| now.timeline == chosen.timeline) && !shared.store.is_standby();
        while self.at.saved < last && goes_on() {
            if !self.save(&chosen, true)? {
                self.shared.host.sleep(TICK / 10)?; // the watch has not delivered everything yet
            }
        }
        if goes_on() { self.save_notes(&chosen, true) } else { Ok(()) }
    }

    /// True if this member may still write to its directory. Otherwise it takes over again.
    fn holds(&mut self, chosen: &Chosen) -> Result<bool, BackupError> {
        let standing = self.shared.standing(chosen)?;
        self.checked = self.shared.host.now();
        if standing != Standing::Held {
            self.lost = Some((chosen.duty, chosen.repository.name, standing));
            *self.shared.chosen() = None;
        }
        Ok(standing == Standing::Held)
    }

    /// Writes a segment if it is due or full. Returns true if more is waiting.
    fn save(&mut self, chosen: &Chosen, is_due: bool) -> Result<bool, BackupError> {
        if self.is_suspended() {
            self.shared.store.backups().pending_since_ms.store(0, Relaxed);
            return Ok(false);
        }
        if self.is_before_promotion() {
            return self.begin(chosen.duty, chosen.repository.clone(), chosen.claim).map(|()| false);
        }
        // What is made up for ends a segment, so that a restore from that backup gets no note that was not known in time.
        let (end, end_time) =
            Some(self.at.backed_up).filter(|(end, _)| self.at.saved < *end).unwrap_or((i64::MAX, u64::MAX));
        let (records, is_full) = match self.shared.log.tail.after(self.at.saved) {
            Next::Records(mut records, is_full) => {
                let has_end = records.last().is_some_and(|last| last.revision >= end);
                records.retain(|record| record.revision <= end);
                (records, is_full || has_end)
            }
            Next::Missing(last, time) => {
                match self.shared.past_records(self.at.saved + 1, last.min(end), time.min(end_time))? {
                    Some(records) => (records, true),
                    None => {
                        let problem = BackupError::ChangesCompacted(self.at.saved);
                        self.shared.failed("there is a gap in the change log; taking a new backup", &problem);
                        return self.begin(chosen.duty, chosen.repository.clone(), chosen.claim).map(|()| false);
                    }
                }
            }
        };
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return self.save_notes(chosen, is_due).map(|()| false);
        };
        self.waits_since(first.time);
        if !(is_due || is_full) || !self.holds(chosen)? {
            return Ok(false);
        }
        let notes = self.shared.log.journal.on(&self.shared.store, first.revision..=last.revision, &self.at.notes)?;
        if !self.shared.may_add_to(&chosen.repository)? {
            return Ok(false);
        }
        let follows = self.shared.fingerprint(first.revision - 1)?;
        let written = segment::write(&chosen.repository, chosen.timeline, follows, &records, notes)?;
        self.at.saved = written.last;
        self.at.last_file = Some(written);
        self.shared.log.saved.store(self.at.saved, Relaxed);
        self.at.notes.clear();
        self.has_written();
        Ok(is_full)
    }

    /// Writes the notes that no revision has followed yet, if there are new ones.
    fn save_notes(&mut self, chosen: &Chosen, is_due: bool) -> Result<(), BackupError> {
        let shared = self.shared;
        let next = self.at.saved + 1;
        if shared.store.reader().revision() >= next {
            return Ok(()); // they go with that revision
        }
        let Some(since) = shared.log.journal.first_after(&shared.store, self.at.noted, next)? else {
            shared.store.backups().pending_since_ms.store(0, Relaxed);
            return Ok(());
        };
        self.waits_since(since);
        if !is_due || !self.holds(chosen)? {
            return Ok(());
        }
        let mut notes = shared.log.journal.on(&shared.store, next..=next, &self.at.notes)?.notes;
        notes.retain(|note| !note.made_revision);
        if !shared.may_add_to(&chosen.repository)? {
            return Ok(());
        }
        let after = self.at.note_files.back().map_or(0, |name| name.until);
        self.at.note_files.push_back(segment::write_notes(&chosen.repository, chosen.timeline, next, &notes, after)?);
        self.at.last_file = self.at.note_files.back().copied();
        self.at.noted = notes.iter().map(|note| note.index).fold(self.at.noted, u64::max);
        self.at.notes = notes;
        self.has_written();
        if self.at.notes.iter().filter(|note| note.is_of_leases()).count() > NOTES_MAX {
            self.at.notes.retain(|note| !note.is_of_leases());
            shared.log.journal.restate();
        }
        if self.at.notes.iter().map(Note::memory_bytes).sum::<usize>() > shared.log.journal.bytes_max {
            // A tenant must not fill the memory by changing its roles over and over without making a revision.
            self.at.notes.clear();
            shared.log.journal.restate();
        }
        // The last notes on an earlier revision are in a segment now.
        if self.at.note_files.len() > NOTE_FILES
            && let Some(old) = self.at.note_files.pop_front()
        {
            let _ = chosen.repository.destination.remove(&chosen.repository.segment_path(&old)); // if it stays, it expires
        }
        Ok(())
    }

    /// While writes fail, the oldest records leave the memory, and the time of the first one must not advance.
    fn waits_since(&self, time: u64) {
        let _ = self.shared.store.backups().pending_since_ms.compare_exchange(0, time, Relaxed, Relaxed);
    }

    /// A recorder that has nothing to write makes progress too, or an idle cluster would look stalled.
    fn note_if_current(&self) {
        let shared = self.shared;
        let has_saved_all = self.at.saved >= shared.store.reader().revision()
            && shared.store.backups().pending_since_ms.load(Relaxed) == 0;
        if shared.current().is_some()
            && (has_saved_all || shared.schedule.changes_interval.is_none() || self.is_suspended())
        {
            shared.progress.recorder.progressed(shared.host.now(), None);
        }
    }

    fn has_written(&mut self) {
        self.written = self.shared.host.now();
        self.shared.progress.recorder.progressed(self.written, None);
        self.shared.store.backups().pending_since_ms.store(0, Relaxed);
    }

    fn take_over(&mut self, duty: Duty) -> Result<(), BackupError> {
        let shared = self.shared;
        *shared.chosen() = None;
        // A leader that was deposed must not take its successor for a copy.
        shared.catch_up()?;
        if shared.duty() != Some(duty) {
            return Ok(());
        }
        let Some(lineage) = shared.lineage() else { return self.take_over_without_lineage(duty) };
        keys::check_writer(shared, lineage)?;
        let lost = self.lost.filter(|(of, ..)| *of == duty).map(|(_, name, standing)| (name, standing));
        // So even an idle cluster leaves a head that no earlier copy has.
        shared.host.wait(shared.store.begin_timeline())?;
        let mut repository = lineage::branch(shared, lineage, legacy::claims::taken(lost))?;
        let may_have_earlier_writer = legacy::claims::are_in_use(&repository)?;
        let claim = match repository.heads().advance(shared)? {
            Ownership::Own if !may_have_earlier_writer => None,
            Ownership::Own | Ownership::Unrecorded => Some(legacy::claims::claim(shared, &repository, lost)?),
            Ownership::Foreign => return Err(BackupError::OtherWriter(repository.show())),
        };
        before_lineages::inherit(shared, &mut repository)?;
        // Only now has the directory no other writer.
        let past = Past::of(shared, &repository)?;
        if past.fit == Fit::Diverged {
            return Err(BackupError::OtherWriter(repository.show()));
        }
        let number = repository.name.branch.map_or(0, |branch| branch.number);
        if number > 1 && past.chain.is_none() {
            tracing::warn!(
                folder = repository.show(),
                "this member's data has diverged from the existing backups, because its data directory was copied or \
                 rolled back; keeping those backups and writing new ones to a separate directory"
            );
        }
        shared.store.backups().branch.store(number, Relaxed);
        (self.lost, self.checked) = (None, self.shared.host.now());
        self.go_on(duty, repository, claim, Some(past))
    }

    /// Members of an earlier version may lead again, so the files stay where they look for them.
    fn take_over_without_lineage(&mut self, duty: Duty) -> Result<(), BackupError> {
        let since = *self.without_lineage.get_or_insert(self.shared.host.now());
        if self.age_of(since) < LINEAGE_TIMEOUT {
            return Ok(());
        }
        let (repository, past) = before_lineages::before_lineage(self.shared)?;
        self.go_on(duty, repository, None, past)
    }

    /// Continues the timeline that `past` ends with, or else begins a new one.
    pub fn go_on(
        &mut self,
        duty: Duty,
        repository: Repository,
        claim: Option<Claim>,
        past: Option<Past>,
    ) -> Result<(), BackupError> {
        let has_all_notes = past.as_ref().is_some_and(|past| past.has_all_notes);
        let (chain, unfinished) = past.map_or((None, None), |past| (past.chain, past.unfinished));
        let Some((timeline, chain)) = chain.and_then(|chain| Some((chain.base.name.timeline?, chain))) else {
            return self.begin(duty, repository, claim);
        };
        self.at.backed_up = (chain.base.name.revision, chain.base.name.time);
        let chain = unfinished.unwrap_or(chain);
        self.at.notes = match chain.notes.map(|name| segment::read(&repository, &name)) {
            Some(Ok(records)) => records.into_iter().flat_map(|record| record.notes).collect(),
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot continue the existing change log; starting a new one");
                return self.begin(duty, repository, claim);
            }
            None => Vec::new(),
        };
        if !has_all_notes {
            self.shared.log.journal.restate();
        }
        for (_, path) in repository.segments()?.unfinished.iter().filter(|(name, _)| name.timeline == timeline) {
            let _ = repository.destination.remove(path); // if it stays, it expires with the other changes
        }
        self.at.saved = chain.last();
        self.at.last_file = chain.notes.or(chain.segments.last().copied());
        self.shared.log.saved.store(self.at.saved, Relaxed);
        self.at.noted = self.at.notes.iter().map(|note| note.index).max().unwrap_or(0);
        self.at.note_files = chain.notes.into_iter().collect();
        *self.shared.chosen() = Some(Chosen { duty, repository, claim, timeline });
        Ok(())
    }

    fn begin(&mut self, duty: Duty, mut repository: Repository, claim: Option<Claim>) -> Result<(), BackupError> {
        let timeline = self.shared.new_timeline()?;
        Arc::make_mut(&mut repository.inherited).proven.insert(timeline);
        // The backup that follows has all of this.
        let reader = self.shared.store.reader();
        (self.at.noted, self.at.saved) = (reader.applied().0, reader.revision());
        self.shared.log.saved.store(self.at.saved, Relaxed);
        self.at.notes.clear();
        self.at.note_files.clear();
        self.at.last_file = None;
        *self.shared.chosen() = Some(Chosen { duty, repository, claim, timeline });
        Ok(())
    }
}
