//! Takes a backup when one is due. That is decided from the files in the place, so restarts and changes of the leader
//! cause neither additional nor missing backups.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::names::Timeline;
use super::shared::{Backoff, Shared, TICK};
use super::{retention, save, time};

/// Every member looks at the place at least this often, for its metrics.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Works until the member stops.
pub fn run(shared: &Shared) {
    let mut backoff = Backoff::default();
    let (mut next, mut before) = (Instant::now(), None);
    while !shared.is_stopping() {
        let chosen = *shared.chosen();
        let timeline = chosen.filter(|(duty, _)| shared.duty() == Some(*duty)).map(|(_, timeline)| timeline);
        if (Instant::now() >= next || timeline != before) && !backoff.waits() {
            before = timeline;
            match step(shared, timeline) {
                Ok(pause) => (next, backoff) = (Instant::now() + pause.min(LOOK_EVERY), Backoff::default()),
                Err(error) if timeline.is_none() => {
                    tracing::warn!(error, "cannot look at the backups");
                    next = Instant::now() + LOOK_EVERY;
                }
                Err(problem) => {
                    shared.failed("the backup failed; trying again", &problem);
                    backoff.fail(PAUSE_MAX.min(shared.settings.interval));
                    next = Instant::now();
                }
            }
        }
        std::thread::park_timeout(TICK);
    }
}

/// Looks at the place, and takes a backup if this member has a timeline and one is due. Returns when to look again.
fn step(shared: &Shared, timeline: Option<Timeline>) -> Result<Duration, String> {
    let (shelf, interval) = (&shared.shelf, shared.settings.interval);
    let backups = shelf.backups()?;
    let newest = backups.good.last().map_or(0, |backup| backup.name.time);
    shared.store.backups().last_success_ms.store(newest, Relaxed);
    if let Err(error) = retention::clean(shelf, &backups, Some(shared.store.status().member_id), time::now()) {
        tracing::warn!(error, "cannot remove an unfinished backup");
    }
    let Some(timeline) = timeline else { return Ok(interval) };
    let last = backups.good.iter().rfind(|backup| backup.name.timeline == Some(timeline));
    // If the clock was set back, the last backup is in the future. The next one must not wait for that time.
    let age = last.map_or(interval, |last| Duration::from_millis(last.name.time.abs_diff(time::now())));
    if age < interval {
        return Ok(interval - age);
    }
    take(shared, timeline).map(|()| Duration::ZERO)
}

fn take(shared: &Shared, timeline: Timeline) -> Result<(), String> {
    let began = Instant::now();
    let stream = shared.ask(async |store| store.snapshot_stream().await)?;
    let mut stream = stream.map_err(|error| format!("cannot take a snapshot: {error}"))?;
    let header = *stream.header();
    let mut source = || match stream.next_blob() {
        _ if shared.is_stopping() => Err("the member is stopping".to_owned()),
        Ok(blob) => Ok(blob.map(|blob| blob.bytes)),
        Err(error) => Err(format!("cannot read the snapshot: {error}")),
    };
    let backup = save::save(&shared.shelf, &header, Some(timeline), &mut source)?;
    drop(stream);
    shared.store.backups().last_success_ms.store(backup.name.time, Relaxed);
    tracing::info!(
        file = save::shown(&shared.shelf, &backup.name),
        revision = backup.name.revision,
        bytes = backup.bytes,
        took = ?began.elapsed(),
        "saved and verified a backup"
    );
    match shared.settings.retention.map(|rule| rule.apply(&shared.shelf, &backup.name, time::now())) {
        Some(Err(problem)) => shared.failed("cannot remove old backups", &problem),
        Some(Ok(removed @ 1..)) => tracing::info!(removed, "removed old backups"),
        Some(Ok(0)) | None => {}
    }
    Ok(())
}
