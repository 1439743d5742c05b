//! The watches of one client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::{Failure, KvError, OperationError, Reader};
use kontiki_raft::planted::planted;
use kontiki_world::{Clock, before};

use super::history::{History, Selected};
use super::hub::WatchLimit;
use super::queue::{Item, Queue};
use super::retained::Retained;
use super::span::Span;
use super::{Hub, WatchCreate, WatchFilter, WatchKind, WatchResponse};
use crate::blocking::block_if;
use crate::bug;
use crate::current_reader::CurrentReader;

/// How often to check if a damaged state was replaced.
const AGAIN: Duration = Duration::from_millis(100);
/// How often to check whether another watch has finished reading a large revision.
const LARGE_READ_RETRY: Duration = Duration::from_millis(10);
/// Most watches of a stream.
const WATCHES_MAX: usize = 10_000;
/// A stream lets other streams run after it has read from the storage, or has served this many unsynced watches from
/// memory. Yielding after each watch would send each response with a system call of its own.
const STEPS_PER_TURN: usize = 64;
/// This many events count as one more watch.
const EVENTS_PER_STEP: usize = 16;

/// Reads the history from a revision on, and returns the revision at which to continue.
type ReadHistory<'r> = &'r (dyn Fn(&Reader, i64) -> Result<i64, Failure> + Sync);

/// A watch that reads the storage.
#[derive(Debug)]
struct Unsynced {
    filter: WatchFilter,
    next: i64,
    /// True if revision `next` is large, and the watch has too many keys to read its part quickly.
    needs_large_read: bool,
    retained: Option<Arc<Retained>>,
}

impl Unsynced {
    fn new(filter: WatchFilter, next: i64) -> Unsynced {
        Unsynced { filter, next, needs_large_read: false, retained: None }
    }

    /// The retained history, if only that has the watch's next events. An owner that reads the history itself copes with
    /// compactions.
    fn frozen_reader(&self, current: &Reader, owner_reads: bool) -> Option<Reader> {
        self.retained.as_ref().filter(|_| !owner_reads)?.reader_for(self.next, current)
    }
}

/// How an unsynced watch gets its next events.
enum Step {
    /// From an ordinary page of the history.
    Page,
    /// They are a small part of a large revision, and have been found already.
    Part(Selected),
    /// From a large revision, which takes long and much memory.
    Large,
}

/// The watches of one client. They end when this is dropped.
#[derive(Debug)]
pub struct WatchStream {
    hub: Arc<Hub>,
    current: Arc<CurrentReader>,
    number: u64,
    queue: Arc<Queue>,
    /// All watches that have not ended.
    live: BTreeMap<i64, Live>,
    /// How many of them want progress.
    notified: usize,
    unsynced: BTreeMap<i64, Unsynced>,
    /// Watches that have ended because of compaction. Clients cancel them as well and wait for the response, as with
    /// etcd.
    compacted: BTreeSet<i64>,
    /// The unsynced watch that was served last. They take turns.
    turn: i64,
    /// What is left of [`STEPS_PER_TURN`].
    steps_left: usize,
    next_id: i64,
    /// The client has asked for progress while a watch was behind.
    progress_wanted: bool,
    progress_interval: Duration,
    /// When to report progress the next time.
    progress_at: Duration,
    clock: Arc<dyn Clock>,
    /// The state whose history could not be read, as [`CurrentReader::replacements`] counts it.
    unreadable: Option<u64>,
    failed: OnError,
}

/// Called if the history cannot be read.
#[derive(Clone)]
pub(crate) struct OnError(pub Arc<dyn Fn(&KvError) + Send + Sync>);

impl std::fmt::Debug for OnError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnError")
    }
}

#[derive(Debug)]
struct Live {
    progress_notify: bool,
    told: bool,
    /// What it counts for the limit of the hub.
    key_bytes: usize,
}

impl WatchStream {
    pub(crate) fn new(
        hub: Arc<Hub>,
        current: Arc<CurrentReader>,
        clock: Arc<dyn Clock>,
        progress_interval: Duration,
        failed: OnError,
    ) -> WatchStream {
        let (number, queue) = hub.new_stream();
        let progress_interval = progress_interval + spread(progress_interval, number);
        WatchStream {
            hub,
            current,
            number,
            queue,
            live: BTreeMap::new(),
            notified: 0,
            unsynced: BTreeMap::new(),
            compacted: BTreeSet::new(),
            turn: i64::MIN,
            steps_left: 0,
            next_id: 0,
            progress_wanted: false,
            progress_interval,
            progress_at: clock.now() + progress_interval,
            clock,
            unreadable: None,
            failed,
        }
    }

    /// Creates a watch. [`WatchStream::next`] then returns `Created` before anything else for this watch, or
    /// `Rejected`.
    pub fn create(&mut self, request: WatchCreate) {
        let reader = self.current.get();
        let mut range = request.range;
        if range.key.is_empty() {
            range.key = bytes::Bytes::from_static(&[0]);
        }
        let key_bytes = range.key.len() + range.range_end.len();
        let open_end = range.range_end.as_ref() == [0];
        let reason = if request.start_revision < 0 {
            Some(OperationError::Compacted.to_string())
        } else if !range.range_end.is_empty() && !open_end && range.key >= range.range_end {
            Some("mvcc: watcher range is empty".to_owned())
        } else if request.watch_id != 0 && self.live.contains_key(&request.watch_id) {
            Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
        } else if self.live.len() >= WATCHES_MAX {
            Some(format!("kontiki: a watch stream can carry at most {WATCHES_MAX} watches; open another stream"))
        } else {
            self.hub.add_watch(key_bytes).err().map(|limit| self.describe(limit))
        };
        if let Some(reason) = reason {
            return self.tell(-1, reader.revision(), WatchKind::Rejected(reason));
        }
        let watch_id = self.choose_id(request.watch_id);
        let filter = WatchFilter {
            span: Span::of(&range),
            no_put: request.no_put,
            no_delete: request.no_delete,
            prev_kv: request.prev_kv,
        };
        self.compacted.remove(&watch_id);
        self.live.insert(watch_id, Live { progress_notify: request.progress_notify, told: false, key_bytes });
        self.notified += usize::from(request.progress_notify);
        // `Created` must be in the queue before the first event, so it is added before the watch joins. Its revision is
        // the current one, and a watch without a start revision begins after it.
        let revision = reader.revision();
        let from = if request.start_revision > 0 { request.start_revision } else { revision + 1 };
        self.queue.push(Item::Response(WatchResponse { watch_id, revision, prev_kv: false, kind: WatchKind::Created }));
        if !self.hub.join((self.number, watch_id), &filter, from, &reader, &self.queue) {
            self.lag(watch_id, Unsynced::new(filter, from));
        }
    }

    fn describe(&self, limit: WatchLimit) -> String {
        let (owner, place, advice) = match self.hub.is_limited() {
            true => ("tenant", " on this member", "raise the limit with `kontiki tenant set --watches`"),
            false => ("member", "", "connect to another member"),
        };
        match limit {
            WatchLimit::Count => format!("kontiki: this {owner} has reached its watch limit{place}; {advice}"),
            WatchLimit::KeyBytes => format!(
                "kontiki: the keys of this {owner}'s watches use all the memory that its watch limit allows{place}; \
                 watch shorter keys, or {advice}"
            ),
        }
    }

    fn choose_id(&mut self, wished: i64) -> i64 {
        if wished != 0 {
            return wished;
        }
        while self.live.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Rejects a watch for a reason that the caller has found.
    pub fn refuse(&mut self, reason: String) {
        let revision = self.current.get().revision();
        self.tell(-1, revision, WatchKind::Rejected(reason));
    }

    fn tell(&mut self, watch_id: i64, revision: i64, kind: WatchKind) {
        self.queue.push(Item::Response(WatchResponse { watch_id, revision, prev_kv: false, kind }));
    }

    fn lag(&mut self, watch_id: i64, watch: Unsynced) {
        self.hub.begin_lag();
        self.unsynced.insert(watch_id, watch);
    }

    /// Cancels a watch. `Canceled` follows. Unknown IDs are ignored.
    pub fn cancel(&mut self, watch_id: i64) {
        if !self.live.contains_key(&watch_id) && !self.compacted.remove(&watch_id) {
            return;
        }
        self.forget(watch_id);
        let revision = self.current.get().revision();
        self.tell(watch_id, revision, WatchKind::Canceled { compact_revision: 0 });
    }

    fn forget(&mut self, watch_id: i64) {
        self.hub.leave((self.number, watch_id));
        self.queue.forget(watch_id);
        if self.unsynced.remove(&watch_id).is_some() {
            self.caught_up();
        }
        if let Some(watch) = self.live.remove(&watch_id) {
            self.notified -= usize::from(watch.progress_notify);
            self.hub.remove_watches(1, watch.key_bytes);
        }
    }

    /// Counts a watch that is no longer behind.
    fn caught_up(&mut self) {
        self.hub.end_lag(1);
        if self.progress_wanted && self.unsynced.is_empty() {
            self.request_progress();
        }
    }

    /// Asks for progress of the whole stream. It is reported once all watches have received everything up to it. A
    /// watch that is behind delays this. A watch that starts in the future prevents it, and the client must ask again.
    pub fn request_progress(&mut self) {
        self.progress_wanted = !self.unsynced.is_empty() && !planted(bug::PROGRESS_OVERTAKES_EVENTS);
        if self.progress_wanted {
            return;
        }
        let (queue, live) = (&self.queue, self.live.len());
        self.hub.progress(self.number, |revision, synced| {
            let all = live > 0
                && (synced.len() == live || planted(bug::PROGRESS_OVERTAKES_EVENTS))
                && synced.iter().all(|(_, from)| *from <= revision + 1);
            if all {
                queue.push_progress(revision);
            }
            // A watch has fallen behind, and the notice of that is still in the queue.
            self.progress_wanted = !all && synced.len() < live;
        });
    }

    /// The number of waiting responses that have no events. Each request can add one, so a server should read no more
    /// requests while there are many.
    #[must_use]
    pub fn waiting_notices(&self) -> usize {
        self.queue.notices()
    }

    /// The next response, if there is one now.
    pub fn try_next(&mut self) -> Option<WatchResponse> {
        loop {
            match self.queue.pop()? {
                Item::Removed => {}
                Item::Resume { watch_id, from, filter, retained } => {
                    if self.live.contains_key(&watch_id) {
                        self.lag(watch_id, Unsynced { retained, ..Unsynced::new(filter, from) });
                    }
                }
                Item::Response(response) => {
                    if let WatchKind::Events(_) = response.kind {
                        match self.live.get_mut(&response.watch_id) {
                            Some(live) => live.told = true,
                            None => continue, // cancelled meanwhile
                        }
                    }
                    return Some(response);
                }
            }
        }
    }

    /// Waits for the next response. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> WatchResponse {
        self.next_with(None).await
    }

    /// As [`WatchStream::next`], for a stream with one watch whose owner reads the history itself, so that a large
    /// revision need not be in memory as events. Whenever the watch is behind, `read` is called with the next revision.
    /// It must handle whole revisions, and return the first one that it has left out. After an error, it must have
    /// handled none.
    pub async fn next_or_read(&mut self, read: impl Fn(&Reader, i64) -> Result<i64, Failure> + Sync) -> WatchResponse {
        self.next_with(Some(&read)).await
    }

    async fn next_with(&mut self, read: Option<ReadHistory<'_>>) -> WatchResponse {
        // The number of watches in a row that could not begin their large read.
        let mut blocked = 0;
        loop {
            if let Some(response) = self.try_next() {
                return response;
            }
            if let Some(watch_id) = self.next_unsynced().filter(|_| !self.awaits_repair()) {
                if self.steps_left == 0 {
                    tokio::task::yield_now().await;
                    self.steps_left = STEPS_PER_TURN;
                }
                self.steps_left -= 1;
                self.turn = watch_id;
                let step = self.choose_step(watch_id, read.is_some());
                let is_large = matches!(step, Step::Large);
                // An owner that reads the history itself needs little memory, and must not wait for clients.
                let turn =
                    (is_large && read.is_none()).then(|| Arc::clone(&self.hub.history.large_read).try_lock_owned());
                // A stream must not queue for the lock. If its client is slow, it may not be polled when its turn comes.
                if matches!(turn, Some(Err(_))) {
                    blocked += 1;
                    if blocked >= self.unsynced.len() {
                        blocked = 0;
                        before(&*self.clock, self.clock.now() + LARGE_READ_RETRY, self.queue.filled()).await;
                    }
                    continue;
                }
                blocked = 0;
                match block_if(is_large, || self.read_page(watch_id, step, read)) {
                    Some(response) => return response,
                    None => continue,
                }
            }
            let again = (!self.unsynced.is_empty()).then(|| self.clock.now() + AGAIN);
            let progress = (self.notified > 0).then_some(self.progress_at);
            let Some(until) = again.into_iter().chain(progress).min() else {
                self.queue.filled().await;
                continue;
            };
            let late = before(&*self.clock, until, self.queue.filled()).await.is_none();
            if late && progress.is_some_and(|at| at <= self.clock.now()) {
                self.notify_progress();
            }
        }
    }

    /// True if the damaged state was not replaced yet.
    fn awaits_repair(&self) -> bool {
        self.unreadable == Some(self.current.replacements())
    }

    /// The unsynced watch whose turn it is.
    fn next_unsynced(&self) -> Option<i64> {
        let behind = self.unsynced.range(self.turn.saturating_add(1)..).next();
        behind.or_else(|| self.unsynced.iter().next()).map(|(watch_id, _)| *watch_id)
    }

    /// A large revision makes all watches fall behind. Those that need little of it must not wait for those that need much.
    fn choose_step(&mut self, watch_id: i64, owner_reads: bool) -> Step {
        let history = &self.hub.history;
        let watch = self.unsynced.get_mut(&watch_id).expect("it is the watch whose turn it is");
        let current = self.current.get();
        let reader = watch.frozen_reader(&current, owner_reads).unwrap_or(current);
        if !watch.needs_large_read && !history.is_large(&reader, watch.next) {
            return Step::Page;
        }
        if owner_reads {
            return Step::Large;
        }
        let mut part = history.kept_part(&reader, &watch.filter, watch.next);
        if part.is_none() && !watch.needs_large_read {
            part = History::small_part(&reader, &watch.filter, watch.next);
        }
        watch.needs_large_read = part.is_none();
        part.map_or(Step::Large, Step::Part)
    }

    /// Reads a page of the history for an unsynced watch, or finds that it has caught up.
    fn read_page(&mut self, watch_id: i64, step: Step, read: Option<ReadHistory<'_>>) -> Option<WatchResponse> {
        let readers = self.current.replacements();
        let reader = self.current.get();
        let watch = self.unsynced.get_mut(&watch_id)?;
        if self.hub.join((self.number, watch_id), &watch.filter, watch.next, &reader, &self.queue) {
            self.unsynced.remove(&watch_id);
            self.caught_up();
            return None;
        }
        let handled = |next_revision| Selected { events: Vec::new(), next_revision, has_read: true };
        let frozen = watch.frozen_reader(&reader, read.is_some());
        let selected = match (step, read) {
            (Step::Part(part), _) => Ok(part),
            (Step::Page | Step::Large, Some(read)) => read(&reader, watch.next).map(handled),
            (Step::Page | Step::Large, None) => self.hub.history.events_for(
                frozen.as_ref().unwrap_or(&reader),
                &watch.filter,
                watch.next,
                self.hub.lagging(),
            ),
        };
        if frozen.is_none() && watch.frozen_reader(&reader, read.is_some()).is_some() {
            return None; // a compaction has overtaken the read, so the next one uses the retained history
        }
        match selected {
            // That file may have been replaced since, so the error says nothing about the present one.
            Err(Failure::Storage(_)) if frozen.is_some() => {
                watch.retained = None;
                None
            }
            Ok(Selected { events, next_revision, has_read }) => {
                watch.next = next_revision;
                watch.needs_large_read = false;
                self.steps_left =
                    if has_read { 0 } else { self.steps_left.saturating_sub(events.len() / EVENTS_PER_STEP) };
                if events.is_empty() {
                    return None;
                }
                let (revision, prev_kv) = (reader.revision(), watch.filter.prev_kv);
                if let Some(live) = self.live.get_mut(&watch_id) {
                    live.told = true;
                }
                Some(WatchResponse { watch_id, revision, prev_kv, kind: WatchKind::Events(events) })
            }
            // The member will be repaired, and then the watch continues at the same place.
            Err(Failure::Storage(error)) => {
                self.unreadable = Some(readers);
                (self.failed.0)(&error);
                None
            }
            Err(Failure::Operation(_)) => {
                let mut compact_revision = reader.compacted().max(1);
                if watch.next >= compact_revision {
                    // Clients know how to recover from a compaction: they read the keys again.
                    tracing::warn!(
                        revision = watch.next,
                        "canceling a watch with a compaction error, because the events of a single revision do not fit \
                         in this member's memory"
                    );
                    compact_revision = watch.next + 1;
                }
                self.forget(watch_id);
                self.compacted.insert(watch_id);
                if self.compacted.len() > WATCHES_MAX {
                    self.compacted.pop_first(); // the client does not seem to need the response
                }
                self.tell(watch_id, 0, WatchKind::Canceled { compact_revision });
                None
            }
        }
    }

    /// Reports progress to the watches that want it and have received nothing for a while.
    fn notify_progress(&mut self) {
        self.progress_at = self.clock.now() + self.progress_interval;
        let (queue, live) = (&self.queue, &mut self.live);
        self.hub.progress(self.number, |revision, synced| {
            for (watch_id, from) in synced {
                let Some(watch) = live.get_mut(&watch_id).filter(|watch| watch.progress_notify) else { continue };
                if !std::mem::take(&mut watch.told) && from <= revision + 1 {
                    let kind = WatchKind::Progress;
                    queue.push(Item::Response(WatchResponse { watch_id, revision, prev_kv: false, kind }));
                }
            }
        });
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.hub.leave_stream(self.number);
        self.hub.remove_watches(self.live.len(), self.live.values().map(|watch| watch.key_bytes).sum());
        self.hub.end_lag(self.unsynced.len());
    }
}

/// Up to a tenth of the interval, different for each stream. So streams that were opened together do not report at the
/// same time.
fn spread(interval: Duration, number: u64) -> Duration {
    let share = u32::try_from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54).unwrap_or(0); // ten bits
    interval / 10 * share / 1024
}
