//! Saves the change feed of all transactional keys, so that the moments between two backups can be restored. This blocks.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use kontiki_backups::destination::write_generated;
use kontiki_shards::backup::{Block, BlockWriter, HOLD_SERVICE};
use kontiki_shards::{Client, Feed, Placement, Policy, Request, Response, Setting, Span, Store, TxnError};
use kontiki_txn::{KeyChange, KeyError, Timestamp};

use super::branch::{Author, Branches};
use super::duties::Monitor;
use super::legacy::{self, Files};
use super::timeline;
use crate::error::BackupError;
use crate::repository::{Repository, Segment};

/// The feed is read at least this often, because the stores find only recent changes quickly.
pub const READ_INTERVAL: Duration = Duration::from_secs(5);
/// How often a store checks whether it is in charge of the change log.
pub const LEADER_CHECK: Duration = Duration::from_millis(200);
/// Without changes, a segment is written this often. It shows that there were none.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The recorder holds garbage collection back for this many seconds after its last success.
const HOLD_SECONDS: i64 = 3_600;

/// True if this store is the one that makes backups and saves changes.
pub fn is_in_charge(store: &Store) -> bool {
    store.leads_placement() && store.closure().is_none() && store.refusal().is_none()
}

/// Where a recorder begins.
pub struct Start {
    /// The changes continue without a gap from every backup at or after this timestamp.
    pub since: Timestamp,
    saved: Timestamp,
    timeline: Timestamp,
}

/// What a recorder works with.
#[derive(Clone, Copy)]
pub struct Context<'s> {
    pub store: &'s Store,
    pub client: &'s Client,
    pub repository: &'s Repository,
    pub monitor: &'s Monitor,
}

impl Context<'_> {
    /// Waits for a request, unless another store takes over meanwhile.
    pub fn wait<T, E: Into<BackupError>>(&self, request: impl Future<Output = Result<T, E>>) -> Result<T, BackupError> {
        let host = &self.repository.host;
        let deposed = async {
            while is_in_charge(self.store) {
                host.pause(LEADER_CHECK).await;
            }
        };
        match host.wait(select(std::pin::pin!(request), std::pin::pin!(deposed)))? {
            Either::Left((result, _)) => result.map_err(Into::into),
            Either::Right(_) => Err(BackupError::Deposed),
        }
    }

    /// Keeps garbage collection where the last recorder has held it. Returns that timestamp, or the present one.
    pub fn renew_hold(&self) -> Result<Timestamp, BackupError> {
        let state = self.wait(self.store.safe_points())?;
        let Some(hold) = state.holds.iter().find(|hold| hold.service == HOLD_SERVICE) else { return Ok(state.now) };
        self.wait(self.store.hold_safe_point(HOLD_SERVICE.into(), hold.safe_point, HOLD_SECONDS))?;
        Ok(hold.safe_point)
    }

    /// Continues where the files end, if they belong to the present timeline. Otherwise, and `after_gap`, it begins now.
    pub fn find_start(&self, held: Timestamp, after_gap: bool) -> Result<Start, BackupError> {
        let backups = self.repository.backups()?;
        self.repository.check_key(&backups, true)?;
        let log = self.repository.change_log()?;
        let timeline = self.wait(timeline::start(self.client, &backups, &log))?;
        if let Some(newest) = backups.iter().rfind(|backup| backup.is_scheduled && backup.at > timeline && !after_gap) {
            // The last recorder may have ended before it got as far as this backup. What it has not saved is still held.
            let behind = log.end().filter(|end| held.max(timeline) <= *end && *end < newest.at);
            return Ok(Start { since: newest.at, saved: behind.unwrap_or_else(|| log.reach(newest)), timeline });
        }
        if backups.first().is_some_and(|oldest| oldest.at < timeline) && !log.timelines.contains(&timeline) {
            self.repository.destination.write(&self.repository.timeline_path(timeline), b"\n")?;
        }
        let now = self.wait(self.client.timestamp())?;
        Ok(Start { since: now, saved: now, timeline })
    }

    fn next_changes(&self, feed: &mut Feed, timeline: Timestamp) -> Result<Vec<KeyChange>, BackupError> {
        self.monitor.state().awaits_feed = true;
        let batch = self.wait(feed.next());
        self.monitor.state().awaits_feed = false;
        match batch {
            Ok(batch) => Ok(batch.changes),
            Err(BackupError::Cluster(TxnError::Key(refusal))) if matches!(*refusal, KeyError::TooOld { .. }) => {
                Err(BackupError::ChangesCollected)
            }
            // A discontinuity is no failure.
            Err(problem) => Err(self.read_decisions(timeline).err().filter(is_new_timeline).unwrap_or(problem)),
        }
    }

    /// Also fails if the timeline has ended. Called after a segment's last timestamp was taken, this keeps it within the timeline.
    fn read_decisions(&self, timeline: Timestamp) -> Result<Vec<(Bytes, Bytes)>, BackupError> {
        let settings = self.policy_settings()?;
        if Policy::read(&settings).timeline_start() != timeline {
            return Err(BackupError::NewTimeline);
        }
        let decisions = settings.into_iter().filter(|setting| Policy::is_decision(&setting.key));
        Ok(decisions.map(|setting| (setting.key, setting.value)).collect())
    }

    fn policy_settings(&self) -> Result<Vec<Setting>, BackupError> {
        match self.wait(self.client.call(Request::Placement(Placement::Settings(Policy::span()))))? {
            Response::Settings(_, settings) => Ok(settings),
            _ => Err(BackupError::UnexpectedResponse),
        }
    }
}

/// The changes after the last segment.
pub struct Recorder<'s> {
    context: Context<'s>,
    feed: Feed,
    timeline: Timestamp,
    /// Everything up to here is at the destination.
    pub saved: Timestamp,
    /// The next segment.
    open: BlockWriter,
    has_changes: bool,
    /// When the last segment was written.
    written: Option<Duration>,
    /// When the hold was last renewed.
    held: Option<Duration>,
    /// The decisions in the last segment.
    decisions: Vec<(Bytes, Bytes)>,
}

impl<'s> Recorder<'s> {
    pub fn new(context: Context<'s>, start: &Start) -> Recorder<'s> {
        Recorder {
            context,
            feed: context.client.feed(&Span::default(), start.saved),
            timeline: start.timeline,
            saved: start.saved,
            open: BlockWriter::default(),
            has_changes: false,
            written: None,
            held: None,
            decisions: Vec::new(),
        }
    }

    /// Everything up to here is at the destination, or has no changes.
    pub fn safe_until(&self) -> Timestamp {
        if self.has_changes { self.saved } else { self.feed.resolved() }
    }

    /// Reads the changes up to now, and writes a segment if the last one is older than `interval`. After an error the recorder is
    /// useless, and a new one begins where the files end.
    pub fn step(&mut self, interval: Duration) -> Result<(), BackupError> {
        let Context { store, client, repository, .. } = self.context;
        let host = &repository.host;
        if self.held.is_none_or(|held| host.now() >= held + IDLE_INTERVAL) {
            self.context.wait(store.hold_safe_point(HOLD_SERVICE.into(), self.saved, HOLD_SECONDS))?;
            self.held = Some(host.now());
        }
        let until = self.context.wait(client.timestamp())?;
        self.feed.stop_at(until);
        while self.feed.resolved() < until
            && self.open.bytes.len() <= self.context.repository.thresholds.change_log_buffer_bytes
        {
            self.read_changes()?;
        }
        let decisions = self.context.read_decisions(self.timeline)?;
        // Until the segments reach a new backup, the listing would show a gap before it.
        let is_behind_backup = self.saved.physical() <= store.backup_status().last_success_ms;
        let has_news = self.has_changes || decisions != self.decisions || is_behind_backup;
        let interval = if has_news { interval } else { interval.max(IDLE_INTERVAL) };
        // The steps come after the same time as the segments, or after a part of it, and do not take equally long.
        let is_due =
            self.written.is_none_or(|written| host.now() + READ_INTERVAL.min(interval) / 2 >= written + interval);
        if is_due || self.open.bytes.len() > self.context.repository.thresholds.change_log_buffer_bytes {
            self.write_segment(until, decisions)?;
        }
        Ok(())
    }

    fn read_changes(&mut self) -> Result<(), BackupError> {
        let Context { monitor, repository, .. } = self.context;
        let changes = self.context.next_changes(&mut self.feed, self.timeline)?;
        if !changes.is_empty() {
            self.open.add(&Block::Changes(changes));
            self.has_changes = true;
            monitor.state().changes.advanced = repository.host.now();
        }
        Ok(())
    }

    /// Waits until every transaction up to a timestamp has been decided. A large segment is written before the feed gets there.
    fn await_decisions(&self, until: Timestamp) -> Result<(), BackupError> {
        if self.feed.resolved() >= until {
            return Ok(());
        }
        let mut last_moment = self.context.client.feed(&Span::default(), Timestamp(until.0 - 1));
        last_moment.stop_at(until);
        while last_moment.resolved() < until {
            self.context.next_changes(&mut last_moment, self.timeline)?;
        }
        Ok(())
    }

    fn write_segment(&mut self, until: Timestamp, decisions: Vec<(Bytes, Bytes)>) -> Result<(), BackupError> {
        let Context { client, repository, .. } = self.context;
        let Response::Cluster(status) = self.context.wait(client.call(Request::Placement(Placement::Cluster)))? else {
            return Err(BackupError::UnexpectedResponse);
        };
        self.await_decisions(until)?;
        Branches { repository, client, author: Author::Store(self.context.store.id()) }.announce()?;
        self.context.wait(legacy::announce(client, Files::Changes, until))?;
        let segment = Segment { after: self.saved, until };
        let path = repository.segment_path(&segment);
        let mut last_blocks =
            Some([Block::Keyspaces(status.keyspaces), Block::Decisions(decisions.clone()), Block::End]);
        write_generated(&*repository.destination, &path, 0, || {
            if self.feed.resolved() < until {
                self.read_changes()?;
            } else {
                let Some(blocks) = last_blocks.take() else { return Ok::<_, BackupError>(None) };
                blocks.iter().for_each(|block| self.open.add(block));
            }
            Ok(Some(std::mem::take(&mut self.open.bytes).into()))
        })?;
        if let Err(problem) = repository.read_segment(&segment, |_| true) {
            drop(repository.destination.remove(&path));
            return Err(problem);
        }
        self.open = BlockWriter::default();
        self.has_changes = false;
        self.saved = until;
        self.written = Some(repository.host.now());
        self.decisions = decisions;
        Ok(())
    }
}

fn is_new_timeline(problem: &BackupError) -> bool {
    matches!(problem, BackupError::NewTimeline)
}
