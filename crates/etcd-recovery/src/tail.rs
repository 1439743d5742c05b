//! The newest changes in memory, with the times at which they were made. Every member keeps them, so that a new leader
//! can save what the former one has not saved, even if the MVCC history was compacted meanwhile.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kontiki_backups::Host;
use kontiki_kv::{KeyRange, Reader};
use kontiki_store::{Store, WatchCreate, WatchKind, WatchStream};

use crate::segment::{Draft, Encoded, SEGMENT_BYTES};

/// The memory for a record, besides its bytes.
const OVERHEAD: usize = 96;
/// Reading more of the MVCC history at a time would delay the other tasks of the thread.
const READ_BYTES: usize = 256 << 10;

/// Consecutive records.
#[derive(Debug)]
pub struct Tail {
    host: Host,
    /// The oldest records are dropped above this many bytes.
    bytes_max: usize,
    records: Mutex<Records>,
}

#[derive(Debug, Default)]
struct Records {
    /// The revision before the first record, and a time at which it had been made. None before the watch begins.
    floor: Option<(i64, u64)>,
    records: VecDeque<Encoded>,
    bytes: usize,
}

impl Records {
    fn drop_oldest(&mut self) {
        if let Some(old) = self.records.pop_front() {
            self.bytes -= old.bytes.len() + OVERHEAD;
            self.floor = Some((old.revision, old.time));
        }
    }
}

/// What comes after a revision.
pub enum Next {
    /// These records, which may be none. The flag is true if they fill a segment.
    Records(Vec<Encoded>, bool),
    /// Revisions that are not in memory, up to this one. They were made before this time.
    Missing(i64, u64),
}

impl Tail {
    pub fn new(host: &Host, bytes_max: usize) -> Tail {
        Tail { host: host.clone(), bytes_max, records: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The records after a revision, for at most one segment.
    pub fn after(&self, revision: i64) -> Next {
        let tail = self.lock();
        let Some((floor, time)) = tail.floor else { return Next::Records(Vec::new(), false) };
        let Ok(skipped) = usize::try_from(revision - floor) else { return Next::Missing(floor, time) };
        let mut bytes = 0;
        let fits = |record: &&Encoded| {
            let fits = bytes < SEGMENT_BYTES;
            bytes += record.bytes.len() + OVERHEAD;
            fits
        };
        let records = tail.records.range(skipped.min(tail.records.len())..).take_while(fits).cloned().collect();
        Next::Records(records, bytes >= SEGMENT_BYTES)
    }

    fn push(&self, record: Encoded) {
        let mut tail = self.lock();
        tail.bytes += record.bytes.len() + OVERHEAD;
        tail.records.push_back(record);
        while tail.bytes > self.bytes_max && tail.records.len() > 1 {
            tail.drop_oldest();
        }
    }

    /// Drops the oldest records for as long as they meet a condition.
    pub fn forget(&self, is_obsolete: impl Fn(&Encoded) -> bool) {
        let mut tail = self.lock();
        while tail.records.front().is_some_and(&is_obsolete) {
            tail.drop_oldest();
        }
    }

    /// True if the records should be saved before further ones displace them.
    pub fn is_filling(&self) -> bool {
        self.lock().bytes > self.bytes_max / 4
    }

    /// Watches all keys, and never returns.
    pub async fn follow(&self, store: &Store) {
        let _ = store.caught_up().wait_for(|caught_up| *caught_up).await; // after an error the member stops anyway
        loop {
            let mut stream = store.watch_stream();
            self.begin(&mut stream, store.reader().revision());
            self.receive(stream, || Some(store.reader()), || false).await;
        }
    }

    /// Lets the records begin after this revision, and creates the watch for them.
    pub fn begin(&self, stream: &mut WatchStream, revision: i64) {
        *self.lock() = Records { floor: Some((revision, self.host.time_of_day_ms())), ..Records::default() };
        let range = KeyRange { key: "\0".into(), range_end: "\0".into() };
        stream.create(WatchCreate { range, start_revision: revision + 1, ..WatchCreate::default() });
    }

    /// Keeps the events of that watch, and returns when it should be created again. `is_late` says whether events may
    /// be much older than their arrival.
    pub async fn receive(
        &self,
        mut stream: WatchStream,
        reader: impl Fn() -> Option<Reader>,
        is_late: impl Fn() -> bool + Sync,
    ) {
        let keep = |drafts: Vec<Draft>, reader: &Reader, time: u64| {
            let is_late = is_late();
            drafts.into_iter().for_each(|draft| self.push(draft.finish(reader, time, is_late)));
        };
        let read_history = |reader: &Reader, first: i64| {
            // In this order, every revision was made before the time, which excludes the duration of a large read.
            let last = reader.revision();
            let time = self.host.time_of_day_ms();
            let (drafts, next) = Draft::read(reader, first..=last, READ_BYTES)?;
            keep(drafts, reader, time);
            Ok(next)
        };
        loop {
            match stream.next_or_read(read_history).await.kind {
                WatchKind::Events(events) => {
                    let Some(reader) = reader() else { break };
                    keep(Draft::all_of(events.iter().map(|event| &**event)), &reader, self.host.time_of_day_ms());
                    tokio::task::yield_now().await;
                }
                WatchKind::Created | WatchKind::Progress => {}
                // The recorder notices what is missing.
                WatchKind::Canceled { .. } | WatchKind::Rejected(_) => break,
            }
        }
        self.host.pause(std::time::Duration::from_millis(100)).await;
    }
}
