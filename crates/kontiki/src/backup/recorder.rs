//! Chooses the timeline and saves the changes.
//!
//! A member that takes over continues where the files end, if it can show that they describe its own past and still has
//! the revisions after them. Otherwise it begins a new timeline, which makes a backup due.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use kontiki_kv::{Event, Failure};

use super::names::Timeline;
use super::plan::Chain;
use super::segment::{self, Encoded, Record, SEGMENT_BYTES};
use super::shared::{Backoff, Duty, Shared, TICK};
use super::tail::Next;

/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);

struct Recorder<'s> {
    shared: &'s Shared,
    /// The last revision that needs no saving.
    saved: i64,
    written: Instant,
}

/// Works until the member stops, and then saves the last changes.
pub fn run(shared: &Shared) {
    let mut recorder = Recorder { shared, saved: 0, written: Instant::now() };
    let mut backoff = Backoff::default();
    while !shared.is_stopping() {
        match shared.duty() {
            Some(duty) if !backoff.waits() => match recorder.step(duty) {
                Ok(()) => backoff = Backoff::default(),
                Err(_) if shared.duty() != Some(duty) => {} // the next leader takes over
                Err(problem) => {
                    shared.failed("cannot save the changes for backups; trying again", &problem);
                    backoff.fail(PAUSE_MAX);
                }
            },
            Some(_) => {}
            None => shared.store.backups().pending_since_ms.store(0, Relaxed),
        }
        std::thread::park_timeout(TICK);
    }
    if let Err(error) = recorder.finish() {
        tracing::warn!(error, "cannot save the last changes for backups; the next leader saves them");
    }
}

impl Recorder<'_> {
    fn step(&mut self, duty: Duty) -> Result<(), String> {
        let chosen = *self.shared.chosen();
        let Some((_, timeline)) = chosen.filter(|(of, _)| *of == duty) else { return self.take_over(duty) };
        let Some(interval) = self.shared.settings.changes_interval else { return Ok(()) };
        while self.save(duty, timeline, self.written.elapsed() >= interval)? && self.shared.duty() == Some(duty) {}
        Ok(())
    }

    fn finish(&mut self) -> Result<(), String> {
        let (chosen, last) = (*self.shared.chosen(), self.shared.store.reader().revision());
        let Some((duty, timeline)) = chosen.filter(|_| self.shared.settings.changes_interval.is_some()) else {
            return Ok(());
        };
        while self.saved < last && self.shared.duty() == Some(duty) {
            if !self.save(duty, timeline, true)? {
                std::thread::sleep(TICK / 10); // the watch has not delivered everything yet
            }
            if *self.shared.chosen() != chosen {
                break;
            }
        }
        Ok(())
    }

    /// Writes a segment if it is due or full. Returns true if more is waiting.
    fn save(&mut self, duty: Duty, timeline: Timeline, is_due: bool) -> Result<bool, String> {
        let (records, is_full) = match self.shared.tail.after(self.saved) {
            Next::Records(records, is_full) => (records, is_full),
            Next::Missing(last, time) => match self.history(self.saved + 1, last, time)? {
                Some(records) => (records.iter().map(Record::encoded).collect::<Vec<Encoded>>(), true),
                None => {
                    let problem =
                        format!("the changes after revision {} were compacted before they were saved", self.saved);
                    self.shared.failed("there is a gap in the saved changes; a new backup follows", &problem);
                    return self.begin(duty, self.incarnations()?[0]).map(|()| false);
                }
            },
        };
        let pending = &self.shared.store.backups().pending_since_ms;
        match records.first() {
            // While writes fail, the oldest records leave the memory, and the time of the first one must not advance.
            Some(first) if pending.load(Relaxed) == 0 => pending.store(first.time, Relaxed),
            Some(_) => {}
            None => pending.store(0, Relaxed),
        }
        if records.is_empty() || !(is_due || is_full) {
            return Ok(false);
        }
        self.saved = segment::write(&self.shared.shelf, timeline, &records)?.last;
        self.written = Instant::now();
        pending.store(0, Relaxed);
        Ok(is_full)
    }

    /// Revisions from the store's history, for at most one segment. None if the first one is no longer there.
    fn history(&self, first: i64, last: i64, time: u64) -> Result<Option<Vec<Record>>, String> {
        let reader = self.shared.store.reader();
        let page = match reader.events(first, usize::try_from(last - first + 1).unwrap_or(1), SEGMENT_BYTES) {
            Ok(page) => page,
            Err(Failure::Operation(_)) => return Ok(None),
            Err(Failure::Storage(error)) => {
                self.shared.store.read_failed(&error);
                return Err(error.to_string());
            }
        };
        let events: Vec<&Event> = page.events.iter().collect();
        let records = Record::all_of(&events, &reader, time, true);
        // A compaction may have removed some changes of its own revision.
        let is_whole = first > reader.compacted()
            && !records.is_empty()
            && records.iter().zip(first..).all(|(record, revision)| record.revision == revision);
        Ok(is_whole.then_some(records))
    }

    fn incarnations(&self) -> Result<Vec<u64>, String> {
        let known = self.shared.ask(async |store| store.incarnations().await)?;
        known.ok_or_else(|| "this member takes no part in its cluster at the moment".to_owned())
    }

    fn take_over(&mut self, duty: Duty) -> Result<(), String> {
        let shelf = &self.shared.shelf;
        let newest = shelf.backups()?.good.into_iter().rfind(|backup| backup.name.timeline.is_some());
        let segments = shelf.segments()?;
        // After this, the member has everything that any member can have saved in the listed files.
        self.shared.ask(async |store| store.read_barrier().await)?.map_err(|error| error.to_string())?;
        let incarnations = self.incarnations()?;
        let Some((base, timeline)) = newest.and_then(|base| Some((base, base.name.timeline?))) else {
            return self.begin(duty, incarnations[0]);
        };
        let chain = Chain::of(base, &segments.whole);
        if !incarnations.contains(&timeline.founder) || !self.is_own_past(&chain)? {
            tracing::info!("the backups in the place do not lead to this member's state; a new backup follows");
            return self.begin(duty, incarnations[0]);
        }
        for (_, path) in segments.unfinished.iter().filter(|(name, _)| name.timeline == timeline) {
            let _ = shelf.place.remove(path); // if it stays, it expires with the other changes
        }
        self.saved = chain.last();
        *self.shared.chosen() = Some((duty, timeline));
        Ok(())
    }

    /// False if the cluster has gone back in time, as after `--force-new-cluster` or with an old copy of a disk.
    fn is_own_past(&self, chain: &Chain) -> Result<bool, String> {
        let last = chain.last();
        if chain.beyond.is_some() || last > self.shared.store.reader().revision() {
            return Ok(false);
        }
        let (Some(name), Some(own)) = (chain.segments.last(), self.history(last, last, 0)?) else { return Ok(true) };
        let saved = segment::read(&self.shared.shelf, name)
            .inspect_err(|error| tracing::warn!(error, "cannot continue the saved changes"));
        Ok(saved.is_ok_and(|saved| saved.last().is_some_and(|saved| saved.is_same(&own[0]))))
    }

    fn begin(&mut self, duty: Duty, founder: u64) -> Result<(), String> {
        let chance = getrandom::u32().map_err(|error| format!("the system gives no random number: {error}"))?;
        self.saved = self.shared.store.reader().revision();
        *self.shared.chosen() = Some((duty, Timeline { founder, chance }));
        Ok(())
    }
}
