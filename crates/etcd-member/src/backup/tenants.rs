//! The regular backups of tenants. Each has a folder `tenants/NAME` in the place, which looks like the place of a cluster. The leader
//! of a tenant makes its backups, one tenant after the other. Changes between backups are not saved.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_backups::place::{Place, Subfolder};
use kontiki_backups::time;
use kontiki_store::tenants::{Host, Record, State};

use super::names::{Branch, ShelfName, Timeline};
use super::retention;
use super::save::{self, Snapshot};
use super::shared::{Backoff, BackupState, TICK};
use super::shelf::{RECEIPT, Shelf};

/// The folder of a tenant in a place.
pub fn folder(name: &str) -> String {
    format!("tenants/{name}")
}

/// What this member knows about the backups of a tenant.
#[derive(Default)]
struct Known {
    /// When to look at it again, in milliseconds since 1970.
    next_ms: u64,
    /// The position in its log up to which the last backup has everything, if this member has made that.
    index: Option<u64>,
    backoff: Backoff,
}

/// Works until the member stops.
pub(super) fn run(shared: &BackupState) {
    let Some(tenants) = shared.store.tenants() else { return };
    let (own, mut known) = (shared.store.status().member_id, BTreeMap::<u64, Known>::new());
    while !shared.is_stopping() {
        std::thread::park_timeout(10 * TICK);
        let Some(host) = tenants.running() else { continue };
        known.retain(|id, _| host.record(*id).is_some());
        for record in host.records().into_iter().filter(|record| record.state == State::Serving) {
            if shared.is_stopping() || !shared.settings.by_all && host.replica(record.id).leader != Some(own) {
                host.note_backup(record.id, None); // it is another member's work now
                continue;
            }
            let (known, interval) = (known.entry(record.id).or_default(), time::milliseconds(shared.settings.interval));
            // If the clock was set back, the next backup must not wait for the old time.
            if (1..=interval).contains(&known.next_ms.saturating_sub(time::now())) || known.backoff.waits() {
                continue;
            }
            match step(shared, &host, &record, known, own) {
                Ok(last_ms) => {
                    (known.next_ms, known.backoff) = (last_ms + interval, Backoff::default());
                    host.note_backup(record.id, None);
                }
                Err(_) if host.record(record.id).is_none_or(|now| now.state != State::Serving) => {}
                Err(problem) => {
                    shared
                        .failed("the backup of a tenant failed; trying again", &format!("{}: {problem}", record.name));
                    host.note_backup(record.id, Some(problem));
                    known.backoff.fail(shared.settings.interval);
                }
            }
        }
    }
}

/// Takes a backup if one is due. Returns the time at which the last one had everything.
fn step(
    shared: &BackupState,
    host: &Arc<Host>,
    record: &Arc<Record>,
    known: &mut Known,
    own: u64,
) -> Result<u64, String> {
    let place: Arc<dyn Place> = Arc::new(Subfolder::new(&shared.settings.place, &folder(&record.name)));
    // The ID of a tenant is never used again, so it also names its one history.
    let shelf =
        Shelf::new(&place, ShelfName { cluster: record.id, branch: Some(Branch { history: record.id, number: 1 }) });
    let timeline = Timeline { founder: record.id, chance: 0 };
    let backups = shelf.backups()?;
    let is_own = |member| !shared.settings.by_all || member == own;
    let last = backups.good.iter().rfind(|it| it.name.timeline.is_some() && !it.is_cut() && is_own(it.name.member));
    let interval = time::milliseconds(shared.settings.interval);
    if let Some(last) = last.filter(|last| last.name.time.abs_diff(time::now()) < interval) {
        return Ok(last.name.time.min(time::now()));
    }
    // A tenant in which nothing has happened is not woken. Its last backup stays, because only a new one lets it expire.
    let applied = host.replica(record.id).last_command;
    if last.is_some() && known.index.is_some_and(|index| index >= applied) {
        return Ok(time::now());
    }
    place.check_key(&mut backups.good.iter().rev().map(|backup| shelf.backup_path(&backup.name, RECEIPT)))?;
    retention::clean(&shelf, &backups, Some(own), time::now())?;
    let (host, record) = (Arc::clone(host), Arc::clone(record));
    let (_open, mut stream) = shared.ask(async move |_| {
        let tenant = host.visit(record).await.map_err(|error| error.to_string())?;
        tenant
            .store()
            .check_agreement()
            .map_err(|error| format!("this member's data differs from the others': {error}"))?;
        let stream =
            tenant.store().snapshot_stream().await.map_err(|error| format!("cannot take a snapshot: {error}"))?;
        Ok::<_, String>((tenant, stream))
    })??;
    let header = *stream.header();
    let snapshot = Snapshot { header, estimate: stream.estimated_bytes(), timeline: Some(timeline), last_change: None };
    let backup = save::save(&shelf, &snapshot, &mut shared.blobs(&mut stream))?;
    known.index = Some(header.index);
    tracing::debug!(
        file = save::shown(&shelf, &backup.name),
        revision = header.revision,
        "saved and verified a backup"
    );
    let members = shared.store.members().into_iter().map(|member| member.id);
    let spared: Vec<u64> = members.filter(|id| !is_own(*id)).collect();
    if let Some(Err(problem)) =
        shared.settings.retention.map(|rule| rule.apply(&shelf, &backup.name, &spared, time::now()))
    {
        shared.failed("cannot remove old backups of a tenant", &problem);
    }
    Ok(backup.name.time)
}
