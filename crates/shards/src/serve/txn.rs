//! Runs the rules of transactions at a range: with latches, and the bound for commits that the range chooses.
//!
//! A commit in one phase, or an asynchronous one, gets a timestamp after every read of its keys. So the leader remembers the
//! newest read. It does not know the reads at earlier leaders, or in ranges that had its keys before. But these came before
//! any timestamp that it gets from placement now, so it asks for one after every election, split and merge.
//!
//! A read and such a commit meet under the lock of the replica. If the read is first, it raises the newest read, and the
//! commit gets a later timestamp. If the commit is first, it has announced its earliest timestamp in the latches, and a read
//! at or after that waits until the write has ended, and then finds its lock or its version. So no commit appears below a
//! read that has not seen it.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Acquire, Bounds, MutationKind, Outcome, Prewrite, Read, Reply, Timestamp, Write, key};
use kontiki_world::before;

use crate::api::{Error, Response, Span};
use crate::bug::{self, planted};
use crate::command::Command;
use crate::question::{Answer, Question};
use crate::replica::latches::Ticket;
use crate::serve::budget::{Budgeted, check_count};
use crate::serve::consensus::{Latched, check_size};
use crate::serve::core::Core;
use crate::serve::headroom;
use crate::serve::prefetch::{prefetch_records, prefetch_versions};
use crate::serve::routing::RequestContext;
use crate::storage::RangeRows;

/// A client's timestamp is believed if it is at most so many milliseconds ahead of what this store knows.
const TRUSTED_AHEAD_MS: u64 = 5_000;
/// The locks of a whole range are ended in portions of so many.
const LOCKS_AT_A_TIME: u32 = 256;

/// The timestamp of a read, and its keys.
fn read_keys(read: &Read) -> Option<(Timestamp, Vec<Span>)> {
    let alone = |key: &Bytes| Span::new(key.clone(), [key, &[0][..]].concat());
    match read {
        Read::Get { keys, view } => Some((view.at, keys.iter().map(alone).collect())),
        Read::Scan { start, end, view, .. } => Some((view.at, vec![Span::new(start.clone(), end.clone())])),
        Read::Locks { start, end, until, .. } => Some((*until, vec![Span::new(start.clone(), end.clone())])),
        Read::History(_) => None,
    }
}

impl Core {
    fn check_keys<'k>(
        &self,
        context: &RequestContext,
        keys: impl IntoIterator<Item = &'k Bytes, IntoIter: ExactSizeIterator>,
    ) -> Result<(), Error> {
        let mut keys = keys.into_iter().peekable();
        check_count(keys.len())?;
        if context.leads {
            context.replica.state().load.count(|| keys.peek().map(|key| key::encode(key).into()));
        }
        keys.try_for_each(|key| context.check_key(key, &key::encode(key)))
    }

    /// A client's timestamp, but not one from the future: all later commits of the range would be there, too.
    async fn believed(&self, at: Timestamp, deadline: Duration) -> Result<Timestamp, Error> {
        let time_ms = self.time().map_or(0, |time| time.earliest_ms);
        let known = Timestamp(self.newest_timestamp.load(Relaxed)).physical().max(time_ms);
        if at.physical() <= known + TRUSTED_AHEAD_MS {
            return Ok(at);
        }
        Ok(at.min(Box::pin(self.timestamps(1, deadline)).await?))
    }

    pub(super) async fn read(&self, context: &RequestContext, read: &Read) -> Result<Reply, Error> {
        match read {
            Read::Get { keys, .. } => self.check_keys(context, keys)?,
            Read::History(key) => self.check_keys(context, [key])?,
            Read::Scan { .. } => self.check_keys(context, [])?,
            // Garbage collection asks every range for these. As load, they would keep all from being merged.
            Read::Locks { .. } => {}
        }
        match read_keys(read) {
            // The latest value is not promised to stay the same, so later commits need not come after this read.
            Some((Timestamp::MAX, spans)) if context.leads && !matches!(read, Read::Locks { .. }) => {
                self.await_commits(context, &spans).await?;
            }
            Some((at, spans)) => {
                let at = self.believed(at, context.deadline).await?;
                if context.leads {
                    self.announce_read(context, at, &spans).await?;
                } else {
                    Box::pin(self.announce_to_leader(context, at, spans)).await?;
                }
            }
            None => {}
        }
        // The barrier comes after the announcement. It shows that the leader who has noted the read still led afterwards, and
        // it brings this replica every write for which the read has waited.
        self.barrier(context).await?;
        // Another leader may have collected garbage by a safe point that this store has not heard of. The record has that
        // one, and it is read together with the rows.
        let (rows, collected) = self.rows(context, |record| record.usage.safe_point)?;
        self.read_versions(rows, read, collected.max(self.safe_point_in(&context.span)), context.deadline).await
    }

    /// Answers a read from these rows.
    pub(super) async fn read_versions(
        &self,
        rows: RangeRows,
        read: &Read,
        safe_point: Timestamp,
        deadline: Duration,
    ) -> Result<Reply, Error> {
        let source = Budgeted::for_keys(rows, if let Read::Get { keys, .. } = read { &keys[..] } else { &[] });
        let work = move |source: &Budgeted, read: &Read| {
            prefetch_versions(&source.rows, read);
            kontiki_txn::read(source, read, safe_point)
        };
        self.read_rows(source, deadline, read, work).await
    }

    /// Makes sure that later commits come after a read, and waits for those that may come before it.
    async fn announce_read(&self, context: &RequestContext, at: Timestamp, spans: &[Span]) -> Result<(), Error> {
        let look = || {
            let mut state = context.replica.state();
            if !planted(bug::COMMIT_BELOW_READ) {
                state.newest_read = state.newest_read.max(at);
            }
            let is_clear = !spans.iter().any(|span| state.latches.may_commit_before(span, at));
            context.check(&state).map(|_| is_clear.then_some(())).transpose()
        };
        self.wait_for(&context.replica.changed, context.deadline, look).await.unwrap_or_else(|| Err(stuck(context)))
    }

    /// Waits for the commits of these keys whose timestamps are chosen already. Later ones could keep it waiting for ever.
    async fn await_commits(&self, context: &RequestContext, spans: &[Span]) -> Result<(), Error> {
        let chosen: Vec<_> = {
            let state = context.replica.state();
            spans.iter().flat_map(|span| state.latches.commits(span)).map(|(ticket, _)| ticket).collect()
        };
        self.await_release(context, &chosen).await
    }

    /// Waits until the writes with these tickets have ended.
    pub(super) async fn await_release(&self, context: &RequestContext, tickets: &[Ticket]) -> Result<(), Error> {
        let look = || {
            let state = context.replica.state();
            let is_clear = !tickets.iter().any(|ticket| state.latches.is_claimed(*ticket));
            context.check(&state).map(|_| is_clear.then_some(())).transpose()
        };
        self.wait_for(&context.replica.changed, context.deadline, look).await.unwrap_or_else(|| Err(stuck(context)))
    }

    /// Announces a read at a follower. The barrier after it shows whether the one that has answered still leads.
    async fn announce_to_leader(&self, context: &RequestContext, at: Timestamp, spans: Vec<Span>) -> Result<(), Error> {
        let question = Question::Read(at, spans);
        while self.now() < context.deadline {
            if let Some(Answer::Read { term, version, clear: true }) =
                self.ask(&context.replica, &question, context.deadline).await
                && (term, version) == (context.term, context.version)
            {
                return Ok(());
            }
            // Whatever was in the way is committed soon, and this follower should then have it.
            self.barrier(context).await?;
            self.pause(Duration::from_millis(1)).await;
        }
        Err(stuck(context))
    }

    pub async fn write(&self, context: &RequestContext, write: &Write) -> Result<Reply, Error> {
        let (latched, outcome) = self.evaluate(context, write).await?;
        self.conclude(context, write, latched, outcome).await
    }

    /// Takes the latches of a write, and works out what it changes.
    ///
    /// Leader and bounds may change at any moment. That does no harm: the entry names the term and the version of the context,
    /// and has no effect in any other. The checks on the way only end such a write early.
    pub(super) async fn evaluate<'s>(
        &self,
        context: &'s RequestContext,
        write: &Write,
    ) -> Result<(Latched<'s>, Outcome), Error> {
        debug_assert!(context.leads, "only the leader has the latches of a range");
        let keys = write.keys();
        self.check_write(context, write, &keys)?;
        let reads_at = match write.reads_at() {
            Some(at) => self.believed(at, context.deadline).await?,
            None => Timestamp::ZERO,
        };
        if matches!(write, Write::Prewrite(_)) {
            self.learn_of_the_past(context).await?;
        }
        let latched = self.latch(context, &keys).await?;
        let (rows, bounds) = self.view_for_write(context, write, &latched, reads_at)?;
        let rows = Budgeted::for_keys(rows, keys);
        let work = move |source: &Budgeted, write: &Write| {
            // The other writes mostly look at locks, which are recent.
            if source.rows.view.may_block && matches!(write, Write::Prewrite(_) | Write::Acquire(_)) {
                prefetch_records(&source.rows, &write.keys());
            }
            kontiki_txn::write(source, write, bounds)
        };
        let outcome = self.read_rows(rows, context.deadline, write, work).await?;
        // A repeated prewrite that finds its own locks or its commit changes nothing, and keeps its reply.
        if let Write::Prewrite(prewrite) = write
            && !outcome.changes.is_empty()
            && let Some(conflict) = self.conflict_with_discontinuity(context, prewrite)
        {
            return Ok((latched, Outcome { reply: Reply::Refused(vec![conflict]), changes: Vec::new() }));
        }
        Ok((latched, outcome))
    }

    /// Refuses a write that has keys of another range, is too large, or adds data to a full store.
    fn check_write(&self, context: &RequestContext, write: &Write, keys: &[&Bytes]) -> Result<(), Error> {
        self.check_keys(context, keys.iter().copied())?;
        // Every lock has a copy of the primary key.
        if let Write::Prewrite(Prewrite { primary, .. }) | Write::Acquire(Acquire { primary, .. }) = write {
            check_size(primary.len().saturating_mul(keys.len()))?;
        }
        if let Write::Prewrite(prewrite) = write {
            check_size(prewrite.mutations.iter().map(|mutation| mutation.key.len() + mutation.value.len()).sum())?;
            if prewrite.mutations.iter().any(|each| matches!(each.kind, MutationKind::Put | MutationKind::Insert)) {
                headroom::admit(self, context, prewrite)?;
                self.note_encoded_keys();
            }
        }
        Ok(())
    }

    /// Makes the newest read of the replica cover the reads at earlier leaders and with earlier bounds. Afterwards, this store
    /// also knows the discontinuities that have affected the rows, because each is recorded before it changes the term or the
    /// version, and getting a timestamp brings this store's table up to date.
    async fn learn_of_the_past(&self, context: &RequestContext) -> Result<(), Error> {
        if context.replica.state().newest_read_for == (context.term, context.version) {
            return Ok(());
        }
        // A sole voter is elected even before its store has recorded that it runs on older data.
        self.await_takeover(context.deadline).await?;
        // The term and the version of the context began before this request, so the timestamp is after all those reads.
        let fresh = Box::pin(self.timestamps(1, context.deadline)).await?;
        let mut state = context.replica.state();
        // After the wait, because an outdated request must not replace the mark of a later term or version.
        context.check(&state)?;
        state.newest_read = state.newest_read.max(fresh);
        state.newest_read_for = (context.term, context.version);
        state.continuous_since = fresh;
        Ok(())
    }

    /// Waits until all earlier writes of these keys have ended.
    async fn latch<'s>(&self, context: &'s RequestContext, keys: &[&Bytes]) -> Result<Latched<'s>, Error> {
        let (ticket, free) = context.replica.state().latches.claim(keys.iter().copied().cloned().collect());
        // Before the wait, so that a request that is dropped or late leaves the queues.
        let latched = Latched { replica: &context.replica, ticket: Some(ticket) };
        if let Some(free) = free {
            before(&*self.clock, context.deadline, free).await.and_then(Result::ok).ok_or_else(|| stuck(context))?;
        }
        Ok(latched)
    }

    /// The rows and the bounds by which a write is decided.
    ///
    /// The view is taken after the latches. An earlier write of these keys kept them until it was applied or could no longer
    /// be, so the view has it, and the rows of these keys stay as they are until this write ends.
    fn view_for_write(
        &self,
        context: &RequestContext,
        write: &Write,
        latched: &Latched<'_>,
        reads_at: Timestamp,
    ) -> Result<(RangeRows, Bounds), Error> {
        let mut state = context.replica.state();
        let record = context.check(&state)?;
        let (mut rows, collected) = (record.rows(self.storage.view_of_locked_range()), record.usage.safe_point);
        state.newest_read = state.newest_read.max(reads_at);
        let newest_read = state.newest_read;
        // The bound is read and the commit is announced under one lock. So no read can come between the two.
        if let Some(ticket) = latched.ticket.filter(|_| write.chooses_commit()) {
            debug_assert_eq!(state.newest_read_for, (context.term, context.version), "earlier reads are not covered");
            state.latches.announce_commit(ticket, newest_read.next());
        }
        drop(state);

        if planted(bug::LATE_PREWRITE_LOCKS) && bug::overlooks_own_commit(write) {
            rows.span = Span::new("\0", "\0");
        }
        let is_early = planted(bug::GARBAGE_COLLECTED_EARLY) && matches!(write, Write::CollectGarbage { .. });
        let safe_point = if is_early { newest_read } else { collected.max(self.safe_point_in(&context.span)) };
        Ok((rows, Bounds { newest_read, safe_point }))
    }

    /// Replicates the changes of a write. If it has none, a quorum confirms that its reply is current.
    pub(super) async fn conclude(
        &self,
        context: &RequestContext,
        write: &Write,
        latched: Latched<'_>,
        outcome: Outcome,
    ) -> Result<Reply, Error> {
        let Outcome { reply, changes } = outcome;
        if changes.is_empty() {
            drop(latched);
            return self.barrier(context).await.map(|()| reply);
        }
        let changes: Vec<_> =
            changes.into_iter().map(|change| (change.column.into(), change.key, change.value)).collect();
        let command = if matches!(write, Write::CollectGarbage { .. }) {
            self.counts.collected.fetch_add(changes.len() as u64, Relaxed);
            // The safe point only grows, so the record gets at least the one by which these changes were chosen.
            Command::Collect(changes, self.safe_point_in(&context.span))
        } else {
            Command::Write(changes)
        };
        self.propose(context, &command, Some(latched)).await.map(|_| reply)
    }

    pub(super) async fn resolve_all(
        &self,
        context: &RequestContext,
        fates: &[(Timestamp, Option<Timestamp>)],
    ) -> Result<Response, Error> {
        let concerns = |start| fates.iter().any(|(decided, _)| *decided == start);
        self.end_locks(context, concerns, |keys| Write::Resolve { keys, fates: fates.to_vec() }).await
    }

    pub(super) async fn release_all(
        &self,
        context: &RequestContext,
        start: Timestamp,
        for_update: Timestamp,
    ) -> Result<Response, Error> {
        self.end_locks(context, |other| other == start, |keys| Write::Release { keys, start, for_update }).await
    }

    /// Makes a write for the keys of the range that are locked by certain transactions.
    async fn end_locks(
        &self,
        context: &RequestContext,
        concerns: impl Fn(Timestamp) -> bool,
        write: impl Fn(Vec<Bytes>) -> Write,
    ) -> Result<Response, Error> {
        self.barrier(context).await?;
        let (rows, mut start) = (self.rows(context, |_| ())?.0, Bytes::new());
        loop {
            let read = Read::Locks { start, end: Bytes::new(), until: Timestamp::MAX, limit: LOCKS_AT_A_TIME };
            // These locks go into no response, so they do not count against the budget.
            let work = |source: &Budgeted, read: &Read| kontiki_txn::read(&source.rows, read, Timestamp::ZERO);
            let reply = self.read_rows(Budgeted::new(rows.clone()), context.deadline, &read, work).await?;
            let Reply::Locks(locks) = reply else { return Ok(Response::Txn(reply)) };
            let Some(last) = locks.last() else { return Ok(Response::Txn(Reply::Done)) };
            start = [&last.key, &[0][..]].concat().into();
            let keys: Vec<Bytes> = locks.into_iter().filter(|lock| concerns(lock.start)).map(|lock| lock.key).collect();
            if !keys.is_empty()
                && let refused @ Reply::Refused(_) = self.write(context, &write(keys)).await?
            {
                return Ok(Response::Txn(refused));
            }
        }
    }
}

fn stuck(context: &RequestContext) -> Error {
    Error::Unavailable(format!("timed out waiting for an earlier write to range {}", context.replica.id))
}
