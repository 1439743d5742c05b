//! Makes one backup: captures the ranges, has each saved, and writes the manifest. This blocks.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_backups::heads::Ownership;
use kontiki_backups::retention::Retention;
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_shards::backup::{CaptureError, Captured, Job, Manifest, Order, Outcome, Piece, Summary};
use kontiki_shards::{Client, StoreId};
use kontiki_txn::Timestamp;

use super::branch::{Author, Branches};
use super::legacy::{self, Files};
use super::timeline;
use super::{layers, orders, retention};
use crate::error::BackupError;
use crate::repository::{Backup, Repository};

/// A backup waits this long for transactions that have begun to commit.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(300);
/// Each store saves this many ranges at the same time.
const RANGES_PER_STORE: usize = 2;
/// A backup begins again at once if a store fails during it, up to this many times in all.
const ATTEMPTS: u32 = 4;

/// A backup checks about this many bytes of the files that it shares with earlier ones, and at least the part that follows. So
/// corruption is found long before the backups expire that are older than it.
const REREAD_BYTES: u64 = 1 << 30;
const REREAD_ONE_IN: u64 = 24;

/// How a backup is made, and how far it has come.
#[derive(Debug, Default)]
pub struct Plan {
    pub is_scheduled: bool,
    /// Use nothing of earlier backups.
    pub is_full: bool,
    /// If that is a store, the stores write the layers. Otherwise this process fetches the rows and does.
    pub author: Author,
    pub saved_ranges: AtomicU64,
    pub all_ranges: AtomicU64,
    /// True while it waits for the ranges, and not for the destination.
    pub is_capturing: AtomicBool,
}

/// Makes a backup outside the schedule. With `keep`, only this many of its kind stay.
pub fn now(repository: &Repository, client: &Client, plan: &Plan, keep: Option<u64>) -> Result<Summary, BackupError> {
    let (repository, _, made) = make(repository, client, plan)?;
    let Some(keep) = keep else { return Ok(made) };
    let rule = Retention::newest(usize::try_from(keep).unwrap_or(usize::MAX));
    match retention::apply(&repository, rule, false) {
        Ok(removed) => Ok(Summary { removed, ..made }),
        Err(cause) => Err(BackupError::NotExpired { file: made.file, cause: Box::new(cause) }),
    }
}

/// Makes a backup in the cluster's own branch, which it returns too.
pub fn make(known: &Repository, client: &Client, plan: &Plan) -> Result<(Repository, Backup, Summary), BackupError> {
    let branches = Branches { repository: known, client, author: plan.author };
    let mut attempts = 1;
    loop {
        let mut repository = branches.select()?;
        let mut outcome = attempt(&repository, client, plan, true);
        // A manual backup is worth having even if placement accepts no writes. It then stays apart from recorded files.
        if matches!(outcome, Err(BackupError::NotRecorded(_))) && !plan.is_scheduled {
            if repository.heads().ownership(&branches)? != Ownership::Unrecorded {
                repository = branches.unused()?;
            }
            outcome = attempt(&repository, client, plan, false);
        }
        match outcome {
            // A capture is lost with its store, and the raw keys of all ranges must be from one moment. The ranges of that store
            // have new leaders by now.
            Err(
                problem @ (BackupError::StoreLost { .. }
                | BackupError::OtherWriter(_)
                | BackupError::Capture(CaptureError::Discontinued(_))),
            ) if attempts < ATTEMPTS => {
                tracing::warn!(%problem, "restarting the backup");
                attempts += 1;
            }
            outcome => return outcome.map(|(backup, summary)| (repository, backup, summary)),
        }
    }
}

fn attempt(
    repository: &Repository,
    client: &Client,
    plan: &Plan,
    is_recorded: bool,
) -> Result<(Backup, Summary), BackupError> {
    let host = &repository.host;
    let backups = repository.backups()?;
    let (mut base, mut previous) = base(repository, &backups, plan)?;
    let marks = repository.recorded().marks()?;
    // Layers that were written without heads may be from another copy of the cluster.
    if !marks.contains(&base.0) {
        (base, previous) = Default::default();
    }
    // A command that writes the files itself may use any destination, whose files say nothing about the timeline of the stores.
    if plan.author != Author::Command {
        host.wait(timeline::start(client, &backups, &repository.change_log()?))??;
    }
    let at = host.wait(client.timestamp())??;
    // A restore takes the backup with the latest timestamp for the newest.
    if let Some(newest) = backups.last().filter(|newest| newest.at >= at) {
        return Err(BackupError::FilesFromTheFuture(newest.at));
    }
    plan.is_capturing.store(true, Relaxed);
    let (captured, head) = host.wait(Captured::take_after(client, host.entropy.draw(), at, RESOLVE_TIMEOUT))??;
    plan.is_capturing.store(false, Relaxed);
    let saving = Saving { repository, client, plan, captured: &captured, at, previous: &previous };
    // The capture has waited for the transactions up to its timestamp.
    let record = || -> Result<(), BackupError> {
        if is_recorded {
            Branches { repository, client, author: plan.author }.announce()?;
        }
        // The only backup of a directory has nothing to be mixed with.
        if is_recorded || backups.is_empty() {
            repository.recorded().mark(at.0)?;
        }
        // Later marks may be those of backups that are still being written.
        let oldest = backups.first().map_or(0, |oldest| oldest.at.0);
        marks.range(..oldest).for_each(|expired| repository.recorded().unmark(*expired));
        Ok(())
    };
    let pieces = match record() {
        Ok(()) => host.wait(saving.all_ranges())?,
        Err(problem) => Err(problem),
    };
    host.wait(captured.end())?;

    let backup = Backup { at, base, is_scheduled: plan.is_scheduled };
    let recipients = repository.destination.recipients().to_owned();
    let manifest = pieces.map(|pieces| Manifest { head, recipients, pieces });
    match manifest.and_then(|manifest| prepare(repository, client, &backup, manifest)) {
        Ok((manifest, written)) => publish(repository, &backup, &manifest, written).map(|summary| (backup, summary)),
        Err(problem) => {
            remove_layers(repository, at);
            Err(problem)
        }
    }
}

/// Otherwise attempts that fail again and again would fill the destination. What stays is removed by retention.
fn remove_layers(repository: &Repository, backup: Timestamp) {
    let files = repository.layers().unwrap_or_default();
    let mut own = files.iter().filter(|(_, file)| file.backup == backup);
    drop(own.try_for_each(|(path, _)| repository.destination.remove(path)));
}

/// The backup that the next one builds on, without the pieces of which a file is gone.
///
/// A scheduled backup builds only on its own kind, because `--keep` may remove the others at any moment. After a full one of a
/// command it is full too, because people make those when a shared file is corrupt.
pub(super) fn base(
    repository: &Repository,
    backups: &[Backup],
    plan: &Plan,
) -> Result<(Timestamp, Manifest), BackupError> {
    repository.check_key(backups, plan.is_scheduled)?;
    let is_of_usable_kind = |backup: &&Backup| backup.is_scheduled || !plan.is_scheduled;
    let newest = backups.iter().rfind(|backup| is_of_usable_kind(backup) || backup.base == Timestamp::ZERO);
    let Some(newest) = newest.filter(|newest| !plan.is_full && is_of_usable_kind(newest)) else {
        return Ok(Default::default());
    };
    match repository.manifest(newest) {
        // With other keys, the earlier layers are open to more people than they should be, or to fewer.
        Ok(mut manifest) if manifest.recipients == repository.destination.recipients() => {
            let files = repository.layers()?;
            manifest.pieces.retain(|piece| repository.missing(&piece.layers, &files).is_none());
            return Ok((newest.at, manifest));
        }
        Ok(_) => {}
        Err(problem) => tracing::warn!(%problem, "cannot read the previous backup, so this one will be a full backup"),
    }
    Ok(Default::default())
}

/// The ranges of one attempt, while they are saved.
struct Saving<'a> {
    repository: &'a Repository,
    client: &'a Client,
    plan: &'a Plan,
    captured: &'a Captured,
    at: Timestamp,
    previous: &'a Manifest,
}

impl Saving<'_> {
    async fn all_ranges(&self) -> Result<Vec<Piece>, BackupError> {
        let ranges = &self.captured.ranges;
        self.plan.saved_ranges.store(0, Relaxed);
        self.plan.all_ranges.store(ranges.len() as u64, Relaxed);
        let shared_bytes: u64 = self.previous.layers().map(|layer| layer.bytes).sum();
        let reread_one_in = shared_bytes.div_ceil(REREAD_BYTES).clamp(1, REREAD_ONE_IN);
        let of_store = |store: StoreId| {
            let own = (0..ranges.len()).filter(move |place| ranges[*place].0 == store);
            let saves = stream::iter(own).map(move |place| self.range(place, reread_one_in));
            saves.buffer_unordered(RANGES_PER_STORE).try_collect::<Vec<Piece>>()
        };
        let stores: BTreeSet<StoreId> = ranges.iter().map(|(store, _)| *store).collect_set();
        let mut pieces = Vec::new();
        // The other stores finish even if one fails, so that they do not write files after these have been cleaned up.
        for saved in join_all(stores.into_iter().map(of_store)).await {
            pieces.extend(saved?);
        }
        pieces.cold_sort_by(|one, other| one.span.start.cmp(&other.span.start));
        Ok(pieces)
    }

    async fn range(&self, place: usize, reread_one_in: u64) -> Result<Piece, BackupError> {
        let (store, range) = &self.captured.ranges[place];
        let store = *store;
        let job = Job {
            capture: self.captured.number,
            backup: self.at,
            range: range.descriptor.clone(),
            previous: self.previous.piece_for(&range.descriptor.span),
            rereads: place as u64 % reread_one_in == self.captured.number % reread_one_in,
            recipients: self.repository.destination.recipients().to_owned(),
        };
        let piece = if self.plan.author != Author::Command {
            let order = match self.repository.branch {
                1 => Order::Save(Box::new(job)),
                branch => Order::SaveInBranch(branch, Box::new(job)),
            };
            match orders::give(&self.repository.host, self.client, store, &order, &drop).await? {
                Outcome::Saved(piece) => piece,
                _ => return Err(BackupError::UnexpectedResponse),
            }
        } else {
            let client = self.client.clone();
            self.repository.with(move |repository| layers::save(repository, &client, store, job, None)).await?
        };
        self.plan.saved_ranges.fetch_add(1, Relaxed);
        Ok(piece)
    }
}

/// Checks that all layers are there, and announces the backup. Also returns the bytes of its new layers.
fn prepare(
    repository: &Repository,
    client: &Client,
    backup: &Backup,
    manifest: Manifest,
) -> Result<(Manifest, u64), BackupError> {
    let files = repository.layers()?;
    if let Some(missing) = repository.missing(manifest.layers(), &files) {
        return Err(BackupError::LayerNotShared { path: repository.destination.show(&missing) });
    }
    let files_kind = if backup.is_scheduled { Files::Backups } else { Files::ManualBackups };
    let announced = repository.host.wait(legacy::announce(client, files_kind, backup.at))?;
    // A manual backup is worth having without it. If the stores find that backup, they begin a new timeline, which is safe.
    if backup.is_scheduled {
        announced?;
    }
    let written = files.values().filter(|file| file.backup == backup.at).map(|file| file.bytes).sum();
    Ok((manifest, written))
}

/// Writes the manifest, with which the backup counts.
fn publish(
    repository: &Repository,
    backup: &Backup,
    manifest: &Manifest,
    layer_bytes: u64,
) -> Result<Summary, BackupError> {
    let path = repository.manifest_path(backup);
    let file = repository.destination.show(&path);
    let bytes = manifest.encode();
    // A write that has failed may still take effect, so the layers must stay then.
    repository.destination.write(&path, &bytes)?;
    let problem = match repository.manifest(backup) {
        Ok(read) if read == *manifest => {
            let ranges = manifest.pieces.len() as u64;
            return Ok(Summary {
                backup: backup.at,
                file,
                ranges,
                written: layer_bytes + bytes.len() as u64,
                removed: 0,
            });
        }
        Ok(_) => BackupError::Altered { path: file },
        Err(problem) => problem,
    };
    // Its layers stay, because another backup may have begun to build on it.
    drop(repository.destination.remove(&path));
    Err(problem)
}
