//! Saves the change feed of all transactional keys, so that the moments between two backups can be restored.

use std::io::{Seek as _, Write as _};
use std::time::Duration;

use bytes::Bytes;
use kontiki_shards::backup::{Block, BlockWriter};
use kontiki_shards::{Client, Feed, Placement, Policy, Request, Response, Span, Store, TxnError};
use kontiki_txn::{KeyError, Timestamp};
use tempfile::SpooledTempFile;
use tokio::time::Instant;

use super::shelf::{Segment, Shelf};

/// The feed is read at least so often, because the stores find only recent changes quickly.
pub const READ_INTERVAL: Duration = Duration::from_secs(5);
/// Without changes, a segment is written so often. It shows that there were none.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The name under which the recorder holds garbage collection back, and for how many seconds after its last success.
const SERVICE: &str = "kontiki-backups";
const HOLD_SECONDS: i64 = 3_600;
/// A segment that is longer waits in a temporary file.
const MEMORY_BYTES: usize = 32 << 20;

/// Why the recorder cannot go on. A new one begins where the files end.
pub enum Stop {
    /// Changes were collected before they were saved.
    Gap,
    /// The cluster was filled from a backup, which the changes do not show.
    Restored,
    Failed(String),
}

impl From<String> for Stop {
    fn from(problem: String) -> Stop {
        Stop::Failed(problem)
    }
}

impl From<TxnError> for Stop {
    fn from(error: TxnError) -> Stop {
        match error {
            TxnError::Key(refusal) if matches!(*refusal, KeyError::TooOld { .. }) => Stop::Gap,
            error => Stop::Failed(error.to_string()),
        }
    }
}

/// Keeps garbage collection where the last recorder has held it. Returns that timestamp, or the present one.
pub async fn renew_hold(store: &Store) -> Result<Timestamp, TxnError> {
    let state = store.safe_points().await?;
    let Some(hold) = state.holds.iter().find(|hold| hold.service == SERVICE) else { return Ok(state.now) };
    store.hold_safe_point(SERVICE.into(), hold.safe_point, HOLD_SECONDS).await?;
    Ok(hold.safe_point)
}

/// The changes after the last segment.
pub struct Recorder {
    feed: Feed,
    /// Everything up to here is in the place.
    pub saved: Timestamp,
    /// The next segment, if it has any changes.
    open: Option<(BlockWriter, SpooledTempFile)>,
    /// When the last segment was written, and the hold renewed.
    written: Option<Instant>,
    held: Option<Instant>,
    /// [`Policy::restored`] at the beginning.
    restored: Timestamp,
    /// The decisions in the last segment.
    decisions: Vec<(Bytes, Bytes)>,
}

fn unexpected() -> Stop {
    Stop::Failed("the store has given a response of the wrong kind".to_owned())
}

fn spool((writer, file): &mut (BlockWriter, SpooledTempFile)) -> Result<(), String> {
    file.write_all(&std::mem::take(&mut writer.bytes))
        .map_err(|error| format!("cannot write a temporary file: {error}. Set TMPDIR"))
}

fn new_segment() -> (BlockWriter, SpooledTempFile) {
    (BlockWriter::default(), SpooledTempFile::new(MEMORY_BYTES))
}

impl Recorder {
    pub fn new(client: &Client, saved: Timestamp, restored: Timestamp) -> Recorder {
        let feed = client.feed(&Span::default(), saved);
        Recorder { feed, saved, open: None, written: None, held: None, restored, decisions: Vec::new() }
    }

    /// Everything up to here is in the place, or has no changes.
    pub fn safe_until(&self) -> Timestamp {
        if self.open.is_some() { self.saved } else { self.feed.resolved() }
    }

    /// Reads the changes up to now, and writes a segment if the last one is older than `interval`.
    pub async fn step(
        &mut self,
        store: &Store,
        client: &Client,
        shelf: &Shelf,
        interval: Duration,
    ) -> Result<(), Stop> {
        if self.held.is_none_or(|held| held.elapsed() >= IDLE_INTERVAL) {
            store.hold_safe_point(SERVICE.into(), self.saved, HOLD_SECONDS).await.map_err(TxnError::from)?;
            self.held = Some(Instant::now());
        }
        let until = client.timestamp().await.map_err(TxnError::from)?;
        self.feed.stop_at(until);
        while self.feed.resolved() < until {
            let changes = self.feed.next().await?.changes;
            if !changes.is_empty() {
                let open = self.open.get_or_insert_with(new_segment);
                open.0.add(&Block::Changes(changes));
                spool(open)?;
            }
        }
        // This is read after `until`, so no segment reaches beyond the end of a restore.
        let Response::Settings(_, settings) =
            client.call(Request::Placement(Placement::Settings(Policy::span()))).await.map_err(TxnError::from)?
        else {
            return Err(unexpected());
        };
        if Policy::read(&settings).restored != self.restored {
            return Err(Stop::Restored);
        }
        let decisions: Vec<_> =
            settings.into_iter().filter(|it| Policy::is_decision(&it.key)).map(|it| (it.key, it.value)).collect();
        let has_news = self.open.is_some() || decisions != self.decisions;
        let interval = if has_news { interval } else { interval.max(IDLE_INTERVAL) };
        // The steps come after the same time as the segments, or after a part of it, and do not take equally long.
        if self.written.is_some_and(|written| written.elapsed() + READ_INTERVAL.min(interval) / 2 < interval) {
            return Ok(());
        }
        let Response::Cluster(status) =
            client.call(Request::Placement(Placement::Cluster)).await.map_err(TxnError::from)?
        else {
            return Err(unexpected());
        };
        let (mut open, segment) = (self.open.take().unwrap_or_else(new_segment), Segment { after: self.saved, until });
        open.0.add(&Block::Keyspaces(status.keyspaces));
        open.0.add(&Block::Decisions(decisions.clone()));
        open.0.add(&Block::End);
        let write = move |shelf: &Shelf| {
            spool(&mut open)?;
            let bytes = open.1.stream_position().and_then(|bytes| open.1.rewind().map(|()| bytes));
            let path = shelf.segment_path(&segment);
            shelf.place.write_stream(
                &path,
                &mut open.1,
                bytes.map_err(|error| format!("cannot read a temporary file: {error}"))?,
            )?;
            shelf.read_segment(&segment, |_| true).inspect_err(|_| drop(shelf.place.remove(&path)))
        };
        shelf.with(write).await?;
        (self.saved, self.written, self.decisions) = (until, Some(Instant::now()), decisions);
        Ok(())
    }
}
