//! The newest changes in memory, with the times at which they were made. Every member keeps them, so that a new leader
//! can save what the former one has not saved, even if the MVCC history was compacted meanwhile.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_kv::{KeyRange, Reader};
use kontiki_store::{Store, WatchCreate, WatchKind, WatchStream};
use kontiki_sync::{Mutex, MutexGuard};

use crate::segment::{Draft, Encoded, SEGMENT_BYTES};

/// The memory for a record, besides its bytes.
const OVERHEAD: usize = 96;
/// Reading more of the MVCC history at a time would delay the other tasks of the thread.
const READ_BYTES: usize = 256 << 10;

/// For this long, the record of a large deletion does not count toward the limit. It would displace all unsaved records
/// and then be displaced itself, and operators compact the history right after such a deletion. The excess is bounded
/// by the keys that the store had.
const DELETION_GRACE: Duration = Duration::from_secs(60);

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
    /// The large deletions among the records that are in their grace period, oldest first.
    exempt: VecDeque<Exemption>,
}

#[derive(Debug)]
struct Exemption {
    revision: i64,
    bytes: usize,
    until: Duration,
}

impl Records {
    /// Adds a record, and drops the oldest ones above `bytes_max`.
    fn push(&mut self, record: Encoded, bytes_max: usize, now: Duration) {
        // The history of a standby can have gaps, but the records here must be consecutive.
        let last = self.records.back().map(|last| last.revision).or(self.floor.map(|(floor, _)| floor));
        if last.is_some_and(|last| record.revision != last + 1) {
            *self = Records { floor: Some((record.revision - 1, record.time)), ..Records::default() };
        }
        let bytes = record.size() + OVERHEAD;
        self.exempt.retain(|exemption| now < exemption.until);
        if record.deleted_bytes > bytes_max / 8 {
            self.exempt.push_back(Exemption { revision: record.revision, bytes, until: now + DELETION_GRACE });
        }
        self.bytes += bytes;
        self.records.push_back(record);
        while self.counted_bytes() > bytes_max && self.records.len() > 1 {
            self.drop_oldest();
        }
    }

    fn counted_bytes(&self) -> usize {
        self.bytes - self.exempt.iter().map(|exemption| exemption.bytes).sum::<usize>()
    }

    fn drop_oldest(&mut self) {
        if let Some(old) = self.records.pop_front() {
            self.bytes -= old.size() + OVERHEAD;
            self.floor = Some((old.revision, old.time));
            self.exempt.retain(|exemption| exemption.revision != old.revision);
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
        self.records.lock()
    }

    /// The records after a revision, for at most one segment.
    pub fn after(&self, revision: i64) -> Next {
        let tail = self.lock();
        let Some((floor, time)) = tail.floor else { return Next::Records(Vec::new(), false) };
        let Ok(skipped) = usize::try_from(revision - floor) else { return Next::Missing(floor, time) };
        let mut bytes = 0;
        let fits = |record: &&Encoded| {
            let fits = bytes < SEGMENT_BYTES;
            bytes += record.size() + OVERHEAD;
            fits
        };
        let records = tail.records.range(skipped.min(tail.records.len())..).take_while(fits).cloned().collect();
        Next::Records(records, bytes >= SEGMENT_BYTES)
    }

    fn push(&self, record: Encoded) {
        self.lock().push(record, self.bytes_max, self.host.now());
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
        self.host.pause(Duration::from_millis(100)).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_kv::{Event, EventKind, KeyValue, Kv, Options};

    use super::*;

    const BYTES_MAX: usize = 1_000;

    /// A record that puts or deletes one key of this length.
    fn record(revision: i64, kind: EventKind, key_bytes: usize) -> Encoded {
        let version = i64::from(kind == EventKind::Put);
        let kv = KeyValue { key: vec![b'k'; key_bytes].into(), mod_revision: revision, version, ..KeyValue::default() };
        let state = Kv::open(redb::backends::InMemoryBackend::new(), Options::default()).unwrap();
        Draft::all_of([Event { kind, kv, prev_kv: None }].iter()).remove(0).finish(&state.reader(), 0, false)
    }

    fn revisions(tail: &Records) -> Vec<i64> {
        tail.records.iter().map(|record| record.revision).collect()
    }

    #[test]
    fn large_deletions_displace_nothing_until_their_grace_period_ends() {
        let mut tail = Records::default();
        tail.push(record(2, EventKind::Put, 1), BYTES_MAX, Duration::ZERO);
        tail.push(record(3, EventKind::Delete, 5 * BYTES_MAX), BYTES_MAX, Duration::ZERO);
        tail.push(record(4, EventKind::Delete, 5 * BYTES_MAX), BYTES_MAX, Duration::ZERO);
        tail.push(record(5, EventKind::Put, 1), BYTES_MAX, DELETION_GRACE / 2);
        assert_eq!(revisions(&tail), [2, 3, 4, 5]);
        tail.push(record(6, EventKind::Put, 1), BYTES_MAX, DELETION_GRACE);
        assert_eq!(revisions(&tail), [5, 6]);
    }

    #[test]
    fn puts_stay_within_the_limit_and_can_displace_a_deletion() {
        let mut tail = Records::default();
        tail.push(record(2, EventKind::Delete, 5 * BYTES_MAX), BYTES_MAX, Duration::ZERO);
        for revision in 3..=5 {
            tail.push(record(revision, EventKind::Put, BYTES_MAX / 3), BYTES_MAX, Duration::ZERO);
        }
        assert_eq!(revisions(&tail), [4, 5]);
        assert_eq!(tail.counted_bytes(), tail.bytes);
    }
}
