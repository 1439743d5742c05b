//! Takes a backup when one is due. That is decided from the files in the place, so restarts and changes of the leader
//! cause neither additional nor missing backups.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use kontiki_backups::time;

use super::claim::Standing;
use super::names::{BackupName, ShelfName};
use super::plan::Chain;
use super::save::Snapshot;
use super::shared::{Backoff, BackupState, Chosen, TICK};
use super::shelf::{Backups, Shelf};
use super::{keys, lineage, retention, save};

/// Every member looks at the place at least this often, for its metrics.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// The changes are tens of thousands of files, and S3 charges for listing each thousand.
const LIST_REMOTE_CHANGES_EVERY: Duration = Duration::from_secs(600);
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Works until the member stops.
pub fn run(shared: &BackupState) {
    let mut backoff = Backoff::default();
    let (mut next, mut before) = (Instant::now(), None);
    let (mut known, mut listed) = (None, Instant::now());
    while !shared.is_stopping() {
        let chosen = shared.current();
        let situation = Some((chosen.as_ref().map(|chosen| (chosen.shelf.name, chosen.timeline)), shared.history()));
        let has_caught_up = *shared.store.caught_up().borrow();
        if (Instant::now() >= next || situation != before) && !backoff.waits() && has_caught_up {
            before = situation;
            let outcome = match &chosen {
                Some(chosen) => step(shared, chosen, &mut listed),
                None => watch(shared, &mut known).map(|()| shared.settings.interval),
            };
            match outcome {
                Ok(pause) => (next, backoff) = (Instant::now() + pause.min(LOOK_EVERY), Backoff::default()),
                Err(error) if chosen.is_none() => {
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

/// Looks at the backups that another member makes. `known` has the folders of the history, and this cluster's among
/// them.
fn watch(shared: &BackupState, known: &mut Option<(Vec<ShelfName>, ShelfName)>) -> Result<(), String> {
    let Some(history) = shared.history() else {
        return look(shared, &lineage::before_history(shared)?.0).map(drop);
    };
    let place = &shared.settings.place;
    let names = Shelf::branches(place, shared.store.status().cluster_id, history)?;
    let own = match known.as_ref().filter(|(before, _)| *before == names) {
        Some((_, own)) => *own,
        None => lineage::branch(shared, history, None)?.name,
    };
    // Until the leader has made a new folder, the choice can still change.
    *known = names.contains(&own).then_some((names, own));
    shared.store.backups().branch.store(own.branch.map_or(0, |branch| branch.number), Relaxed);
    let shelf = Shelf::open(place, own)?;
    if let Err(problem) = keys::compare(shared, &shelf, &look(shared, &shelf)?.good) {
        shared.failed("this member's keys do not fit the backups", &problem);
    }
    Ok(())
}

/// Lists the backups, sets the metric, and removes what interruptions have left.
fn look(shared: &BackupState, shelf: &Shelf) -> Result<Backups, String> {
    let backups = shelf.backups()?;
    let newest = backups.good.iter().rfind(|backup| shelf.owns(&backup.name) && !backup.is_cut());
    shared.store.backups().last_success_ms.store(newest.map_or(0, |backup| backup.name.time), Relaxed);
    if let Err(error) = retention::clean(shelf, &backups, Some(shared.store.status().member_id), time::now()) {
        tracing::warn!(error, "cannot remove an unfinished backup");
    }
    Ok(backups)
}

/// Takes a backup if one is due. Returns when to look again. `listed` is when the changes were last found to be whole.
fn step(shared: &BackupState, chosen: &Chosen, listed: &mut Instant) -> Result<Duration, String> {
    let (shelf, interval) = (&chosen.shelf, shared.settings.interval);
    // The folder of a history gets a backup at once, so that it does not depend on what it has inherited.
    let counts = |name: &BackupName| {
        name.timeline == Some(chosen.timeline) && (shelf.name.branch.is_none() || !shelf.is_former(name))
    };
    let saved = shared.saved.load(Relaxed); // before the files are listed
    let last = look(shared, shelf)?.good.into_iter().rfind(|backup| counts(&backup.name) && !backup.is_cut());
    // If the clock was set back, the last backup is in the future. The next one must not wait for that time.
    let age = last.map_or(interval, |last| Duration::from_millis(last.name.time.abs_diff(time::now())));
    let changes_interval = shared.settings.changes_interval;
    let may_list = shelf.place.local("").is_some() || listed.elapsed() >= LIST_REMOTE_CHANGES_EVERY;
    let reached = match last.filter(|_| changes_interval.is_some() && may_list) {
        Some(last) => Chain::of(last, &shelf.segments()?.whole).last(),
        None => saved,
    };
    if may_list && reached >= saved {
        *listed = Instant::now();
    }
    if age < interval && reached >= saved {
        let look_again = changes_interval.map_or(LOOK_EVERY, |every| (every * 6).max(Duration::from_secs(5)));
        return Ok((interval - age).min(look_again));
    }
    // `saved` may be that of another timeline by now.
    if !holds(shared, chosen)? || shared.current().is_none_or(|now| now.timeline != chosen.timeline) {
        return Ok(Duration::from_secs(1));
    }
    if reached < saved {
        let problem = format!("changes after revision {reached} were saved in {}, and are gone", shelf.show());
        shared.failed("there is a gap in the saved changes; a new backup follows", &problem);
    }
    take(shared, chosen).map(|()| Duration::ZERO)
}

fn holds(shared: &BackupState, chosen: &Chosen) -> Result<bool, String> {
    let holds = chosen.standing()? == Standing::Held;
    shared.doubts_claim.fetch_or(!holds, Relaxed);
    Ok(holds)
}

fn take(shared: &BackupState, chosen: &Chosen) -> Result<(), String> {
    let shelf = &chosen.shelf;
    let began = Instant::now();
    // Its backup would count for the retention, and become the base of a restore.
    shared
        .store
        .check_agreement()
        .map_err(|error| format!("this member's data differs from the cluster's: {error}"))?;
    let stream = shared.ask(async |store| store.snapshot_stream().await)?;
    let mut stream = stream.map_err(|error| format!("cannot take a snapshot: {error}"))?;
    let header = *stream.header();
    let (estimate, last_change) = (stream.estimated_bytes(), shared.fingerprint(header.revision)?);
    let snapshot = Snapshot { header, estimate, timeline: Some(chosen.timeline), last_change };
    let backup = save::save(shelf, &snapshot, &mut shared.blobs(&mut stream))?;
    drop(stream);
    // If the member has moved to another folder meanwhile, this backup is among those of another cluster.
    if shared.chosen().as_ref().is_some_and(|now| now.shelf.name != shelf.name) {
        return save::remove(shelf, &backup.name);
    }
    shared.store.backups().last_success_ms.store(backup.name.time, Relaxed);
    tracing::info!(
        file = save::shown(shelf, &backup.name),
        revision = backup.name.revision,
        bytes = backup.bytes,
        took = ?began.elapsed(),
        "saved and verified a backup"
    );
    if !holds(shared, chosen)? {
        return Ok(()); // the next writer removes what has expired
    }
    // If all members make backups, each has its own retention, also in a folder that they share.
    let members = shared.store.members().into_iter().map(|member| member.id);
    let spared: Vec<u64> = members.filter(|id| shared.settings.by_all && *id != backup.name.member).collect();
    match shared.settings.retention.map(|rule| rule.apply(shelf, &backup.name, &spared, time::now())) {
        Some(Err(problem)) => shared.failed("cannot remove old backups", &problem),
        Some(Ok(removed @ 1..)) => tracing::info!(removed, "removed old backups"),
        Some(Ok(0)) | None => {}
    }
    Ok(())
}
