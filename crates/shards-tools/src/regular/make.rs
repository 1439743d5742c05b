//! Makes one backup: captures the ranges, has each saved, and writes the manifest.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kontiki_shards::backup::{Captured, Job, Manifest, Order, Outcome, Piece, Summary};
use kontiki_shards::{Client, Error, ExtendedRequest, ExtendedResponse, StoreId};
use kontiki_txn::Timestamp;
use kontiki_world::{Entropy as _, RealEntropy};
use tokio::time::Instant;

use super::layers;
use super::shelf::{Backup, Shelf};

/// A backup waits so long for transactions that have begun to commit.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(300);
/// Each store saves so many ranges at the same time, and has each in memory.
const RANGES_PER_STORE: usize = 2;
/// A store that does not answer is asked again for so long.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// A backup checks about so many bytes of the files that it shares with earlier ones, and at least the part that follows. So damage is
/// found long before the backups expire that are older than it.
const REREAD_BYTES: u64 = 1 << 30;
const REREAD_ONE_IN: u64 = 24;

/// How a backup is made.
#[derive(Debug, Default)]
pub struct Plan {
    pub is_scheduled: bool,
    /// Use nothing of earlier backups.
    pub is_full: bool,
    /// The stores write the layers. Otherwise this process fetches the rows and does.
    pub by_stores: bool,
    /// How many ranges are saved so far, and how many there are.
    pub progress: [AtomicU64; 2],
}

pub async fn make(shelf: &Shelf, client: &Client, plan: &Plan) -> Result<Summary, String> {
    let (is_scheduled, is_full) = (plan.is_scheduled, plan.is_full);
    let (base, previous) = shelf.with(move |shelf| base(shelf, is_scheduled, is_full)).await?;
    let at = client.timestamp().await.map_err(|error| error.to_string())?;
    let taken = Captured::take_after(client, RealEntropy.draw(), at, RESOLVE_TIMEOUT).await;
    let (captured, head) = taken.map_err(|error| error.to_string())?;
    let pieces = save_all(shelf, client, plan, (&captured, at), &previous).await;
    captured.end().await;
    let (backup, recipients) = (Backup { at, base, is_scheduled }, shelf.place.recipients().to_owned());
    let finish = move |shelf: &Shelf| {
        let published = pieces.and_then(|pieces| publish(shelf, &backup, &Manifest { head, recipients, pieces }));
        if published.is_err() && shelf.place.remove(&shelf.manifest_path(&backup)).is_ok() {
            // Otherwise attempts that fail again and again would fill the place. What stays is removed after a day.
            let mut own = shelf.layers().unwrap_or_default().into_iter().filter(|(_, (backup, ..))| *backup == at);
            drop(own.try_for_each(|(path, _)| shelf.place.remove(&path)));
        }
        published
    };
    shelf.with(finish).await
}

/// The backup that the next one builds on, without the pieces of which a file is gone.
///
/// A scheduled backup builds only on its own kind, because `--keep` may remove the others at any moment. After a full one of a command it
/// is full too, because people make those when a shared file is damaged.
pub(super) fn base(shelf: &Shelf, is_scheduled: bool, is_full: bool) -> Result<(Timestamp, Manifest), String> {
    let backups = shelf.backups()?;
    shelf.check_key(&backups, is_scheduled)?;
    let counts = |backup: &Backup| backup.is_scheduled || !is_scheduled || backup.base == Timestamp::ZERO;
    let is_usable = |newest: &Backup| !is_full && (newest.is_scheduled || !is_scheduled);
    let Some(newest) = backups.into_iter().rfind(counts).filter(is_usable) else { return Ok(Default::default()) };
    match shelf.manifest(&newest) {
        // With other keys, the earlier layers are open to more people than they should be, or to fewer.
        Ok(mut manifest) if manifest.recipients == shelf.place.recipients() => {
            let files = shelf.layers()?;
            manifest.pieces.retain(|piece| shelf.missing(&piece.layers, &files).is_none());
            return Ok((newest.at, manifest));
        }
        Ok(_) => {}
        Err(problem) => tracing::warn!(problem, "the last backup cannot be read, so the next one saves everything"),
    }
    Ok(Default::default())
}

async fn save_all(
    shelf: &Shelf,
    client: &Client,
    plan: &Plan,
    (captured, at): (&Captured, Timestamp),
    previous: &Manifest,
) -> Result<Vec<Piece>, String> {
    let [done, all] = &plan.progress;
    all.store(captured.ranges.len() as u64, Relaxed);
    let one_in = previous.layers().map(|layer| layer.bytes).sum::<u64>().div_ceil(REREAD_BYTES).clamp(1, REREAD_ONE_IN);
    let save = async |store: StoreId, place: usize| {
        let (range, recipients) = (captured.ranges[place].1.descriptor.clone(), shelf.place.recipients().to_owned());
        let job = Job {
            capture: captured.number,
            backup: at,
            previous: previous.piece_for(&range.span),
            rereads: place as u64 % one_in == captured.number % one_in,
            range,
            recipients,
        };
        let piece = match plan.by_stores {
            false => layers::save(shelf, client, store, job, None).await?,
            true => match order(client, store, &Order::Save(Box::new(job)), &|_, _| ()).await? {
                Outcome::Saved(piece) => piece,
                _ => return Err(format!("store {store} has given a response of the wrong kind")),
            },
        };
        done.fetch_add(1, Relaxed);
        Ok(piece)
    };
    let mut work = Vec::new();
    for store in captured.ranges.iter().map(|(store, _)| *store).collect::<BTreeSet<_>>() {
        let own = (0..captured.ranges.len()).filter(|place| captured.ranges[*place].0 == store);
        let saves: Vec<_> = own.map(|place| save(store, place)).collect();
        work.push(stream::iter(saves).buffer_unordered(RANGES_PER_STORE).try_collect::<Vec<Piece>>());
    }
    let mut pieces = try_join_all(work).await?.concat();
    pieces.sort_by(|one, other| one.span.start.cmp(&other.span.start));
    Ok(pieces)
}

/// Gives a store an order, and waits for its end.
pub async fn order(
    client: &Client,
    store: StoreId,
    order: &Order,
    progress: &(dyn Fn(u64, u64) + Sync),
) -> Result<Outcome, String> {
    let (request, mut heard) = (ExtendedRequest::Backup(order.encode()), Instant::now());
    loop {
        match client.call_extended(store, request.clone()).await {
            Ok(ExtendedResponse::Bytes(bytes)) => match Outcome::decode(&bytes)? {
                Outcome::Working(done, all) => {
                    heard = Instant::now();
                    progress(done, all);
                }
                Outcome::Failed(problem) => return Err(format!("store {store}: {problem}")),
                outcome => return Ok(outcome),
            },
            Ok(_) => return Err(format!("store {store} has given a response of the wrong kind")),
            Err(Error::Busy | Error::Unavailable(_) | Error::Unknown(_)) if heard.elapsed() < STORE_TIMEOUT => {
                tokio::time::sleep(STORE_TIMEOUT / 50).await;
            }
            Err(error @ Error::Invalid(_)) => return Err(error.to_string()),
            Err(error) => return Err(format!("store {store} does not go on with the backup: {error}")),
        }
    }
}

/// Writes the manifest, with which the backup counts.
fn publish(shelf: &Shelf, backup: &Backup, manifest: &Manifest) -> Result<Summary, String> {
    let (files, path) = (shelf.layers()?, shelf.manifest_path(backup));
    if let Some(missing) = shelf.missing(manifest.layers(), &files) {
        return Err(format!(
            "{} is not there, although a store has written it. All stores need the same place: a folder must be one that they share, \
             as with NFS",
            shelf.place.show(&missing)
        ));
    }
    let bytes = manifest.encode();
    shelf.place.write(&path, &bytes)?;
    if shelf.manifest(backup)? != *manifest {
        return Err(format!("{} is not what was written", shelf.place.show(&path)));
    }
    let written: u64 = files.values().filter(|(at, ..)| *at == backup.at).map(|(.., bytes)| bytes).sum();
    let (file, ranges) = (shelf.place.show(&path), manifest.pieces.len() as u64);
    Ok(Summary { backup: backup.at, file, ranges, written: written + bytes.len() as u64, removed: 0 })
}
