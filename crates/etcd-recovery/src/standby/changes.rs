//! Reads every revision of the source in order, and replays it at the standby.
//!
//! The watch covers all keys, even with a prefix. Every revision must then arrive, so a lost event cannot go unnoticed,
//! and nothing depends on progress notifications, which older versions of etcd can send too early.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use kontiki_kv::standby::{Action, Replay, Revision, Role};

use super::compare::check_last_revision;
use super::error::StandbyError;
use super::history::Continuity;
use super::pair::Pair;
use super::remote::{CallError, Remote, Watch, Watched};
use super::{etcd, history};

/// How long to wait for a revision before the caller gets its turn.
const QUIET: Duration = Duration::from_secs(2);
/// A watch that has delivered nothing for this long, although the source has more, is opened again at another member.
const STALLED: Duration = Duration::from_secs(30);
/// The most watches that wait with later revisions.
const WATCHES_AHEAD_MAX: usize = 7;
/// The bytes that the metadata of a change takes at most.
const CHANGE_BYTES: usize = 48;

/// The size of a revision in a request.
pub(super) fn bytes_of(revision: &Revision) -> usize {
    revision.changes.iter().map(|change| change.key.len() + change.value.len() + CHANGE_BYTES).sum()
}

/// The revisions after the standby's. After an error, it must be dropped.
pub(super) struct Changes<'p, R: Remote> {
    pair: &'p Pair<R>,
    epoch: u64,
    prefix: Bytes,
    /// The standby's revision when the watch was opened.
    start: i64,
    /// True once the source has delivered that revision, and it has passed [`check_last_revision`].
    is_start_checked: bool,
    /// What the source's history says about the standby's.
    pub continuity: Continuity,
    /// The standby's revision.
    pub replayed: i64,
    /// The last revision that has arrived.
    received: i64,
    waiting: VecDeque<Revision>,
    waiting_bytes: usize,
    watch: R::Watch,
    /// Further watches, each with its first revision. etcd sends a watch that is behind only one window of revisions
    /// per round, which is less than it can write in that time.
    ahead: VecDeque<(i64, R::Watch)>,
    /// The source has reached at least this revision.
    head: i64,
    /// Since when the source is known to have a revision that has not arrived.
    behind_since: Option<Duration>,
}

impl<'p, R: Remote> Changes<'p, R> {
    /// `revision` is the standby's.
    pub async fn after(pair: &'p Pair<R>, epoch: u64, prefix: &Bytes, revision: i64) -> Result<Self, StandbyError> {
        let head = pair.source_revision_from(revision).await?;
        // This starts one revision early, because older versions of etcd drop the deletions of the compacted revision.
        // That revision also shows whether the source still has the standby's history.
        let watch = pair.source.watch(revision).await.map_err(StandbyError::at_source)?;
        // After the watch was opened, which a source that is replaced later would break.
        let continuity = history::advance(pair, epoch).await?;
        Ok(Changes {
            pair,
            epoch,
            prefix: prefix.clone(),
            start: revision,
            is_start_checked: revision == 1, // a store begins at this revision, which has no change
            continuity,
            replayed: revision,
            received: revision,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            watch,
            ahead: VecDeque::new(),
            head,
            behind_since: None,
        })
    }

    /// Waits for the watch's first revision, and replays nothing. Returns false if that is not the standby's last one,
    /// so that the watch cannot tell whether the source still has the standby's history.
    pub async fn check_start(&mut self) -> Result<bool, StandbyError> {
        let quiet_until = self.pair.clock.now() + QUIET;
        while !self.is_start_checked && self.waiting.is_empty() {
            // A revision without a change never arrives, so only a later one is worth a long wait.
            if self.head == self.start && self.pair.clock.now() >= quiet_until {
                break;
            }
            match self.pair.within(QUIET, self.watch.next()).await {
                Some(message) => self.receive(message).await?,
                None => self.check_silence().await?,
            }
        }
        Ok(self.is_start_checked)
    }

    /// Replays the next batch of revisions, or returns after a short time if there are none.
    pub async fn advance(&mut self) -> Result<(), StandbyError> {
        let bytes_max = self.pair.batch_bytes();
        if self.waiting.is_empty() {
            match self.pair.within(QUIET, self.watch.next()).await {
                Some(message) => self.receive(message).await?,
                None => return self.check_silence().await,
            }
        }
        // Whatever has arrived during the last replay goes into one batch.
        while self.waiting_bytes < bytes_max
            && let Some(message) = self.watch.next().now_or_never()
        {
            self.receive(message).await?;
        }
        let batch = self.take_batch(bytes_max);
        let until = batch.until;
        if until > batch.after {
            match self.pair.role {
                Role::Standby => self.pair.apply(self.epoch, Action::Replay(batch)).await?,
                Role::SourceOfEtcd => etcd::replay(self.pair, &batch).await?,
            }
        }
        self.replayed = until;
        Ok(())
    }

    /// True if the standby has every revision that the source is known to have.
    pub fn is_current(&self) -> bool {
        self.replayed >= self.head
    }

    /// Replays everything up to a revision, and perhaps more.
    pub async fn advance_to(&mut self, revision: i64) -> Result<(), StandbyError> {
        while self.replayed < revision {
            self.advance().await?;
        }
        Ok(())
    }

    async fn receive(&mut self, message: Result<Watched, CallError>) -> Result<(), StandbyError> {
        let Watched { revisions, head } = message.map_err(StandbyError::at_source)?;
        self.head = self.head.max(head);
        for revision in revisions {
            if revision.revision == self.start {
                check_last_revision(self.pair, &self.prefix, &revision).await?;
                self.is_start_checked = true;
            }
            if revision.revision <= self.received {
                continue;
            }
            if revision.revision != self.received + 1 {
                // As after a compaction, only a snapshot can tell what has happened in between.
                return Err(StandbyError::at_source(CallError::Compacted));
            }
            self.received = revision.revision;
            self.behind_since = None;
            self.waiting_bytes += bytes_of(&revision);
            self.waiting.push_back(revision);
        }
        while self.ahead.front().is_some_and(|(from, _)| *from <= self.received)
            && let Some((_, next)) = self.ahead.pop_front()
        {
            self.watch = next;
        }
        self.watch_ahead().await
    }

    async fn watch_ahead(&mut self) -> Result<(), StandbyError> {
        let Some(window) = self.pair.source.watch_window() else { return Ok(()) };
        while self.ahead.len() < WATCHES_AHEAD_MAX {
            // Neighbouring windows overlap by one revision.
            let from = self.ahead.back().map_or(self.received, |(from, _)| *from) + window - 1;
            if from + window > self.head {
                break;
            }
            let watch = self.pair.source.watch(from).await.map_err(StandbyError::at_source)?;
            self.ahead.push_back((from, watch));
        }
        Ok(())
    }

    fn take_batch(&mut self, bytes_max: usize) -> Replay {
        let mut batch = Replay { after: self.replayed, revisions: Vec::new(), until: self.replayed };
        let mut bytes = 0;
        while let Some(next) = self.waiting.front().map(bytes_of)
            && (bytes == 0 || bytes + next <= bytes_max)
            && let Some(mut revision) = self.waiting.pop_front()
        {
            bytes += next;
            batch.until = revision.revision;
            revision.changes.retain(|change| change.key.starts_with(&self.prefix));
            if !revision.changes.is_empty() {
                batch.revisions.push(revision);
            }
        }
        self.waiting_bytes -= bytes;
        batch
    }

    async fn check_silence(&mut self) -> Result<(), StandbyError> {
        if self.pair.source_revision_from(self.received).await? == self.received {
            return Ok(());
        }
        let now = self.pair.clock.now();
        if now - *self.behind_since.get_or_insert(now) < STALLED {
            return Ok(());
        }
        self.pair.source.change_member();
        let problem = format!("the watch has delivered no events since revision {}", self.received);
        Err(StandbyError::at_source(CallError::Unavailable(problem)))
    }
}
