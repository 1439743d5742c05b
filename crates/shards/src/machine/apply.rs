//! Applies entries to the rows and the record of a replica.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kontiki_engine::Committed;
use kontiki_raft::{Index, LogPosition};
use kontiki_txn::Fault;

use crate::api::{Column, Error, RangeId, Response, Row, Span};
use crate::bug::{self, planted};
use crate::command::{Change, Command, Head};
use crate::placement::leader::Leader;
use crate::raw_value::{self, RawValue};
use crate::record::Record;
use crate::replica::{Replica, State};
use crate::shared::StoreContext;
use crate::storage::{Generation, Writer};

/// What a row counts in addition to its key and value.
pub const ROW_OVERHEAD: u64 = 8;

/// What the proposer of an entry is told.
pub type Outcome = Result<Response, Error>;

/// A replica while entries are applied. Readers and checkpoints see all of them, or none.
pub struct Applying<'a, 's> {
    pub shared: &'a StoreContext,
    pub id: RangeId,
    pub state: &'s mut State,
    pub record: Record,
    pub writer: Writer<'a>,
    pub born: Vec<Arc<Replica>>,
    /// True if bounds, members or layout have changed.
    pub is_reshaped: bool,
    /// True for a copy that is being [salvaged](crate::machine::salvage). Its splits and merges start nothing.
    pub is_copy: bool,
}

/// What remains to be done after entries were applied.
pub struct Applied {
    pub last: Index,
    pub generation: Generation,
    pub born: Vec<Arc<Replica>>,
    /// Set if an entry has needed damaged rows. The replica has then given up its state.
    pub damage: Option<Fault>,
}

impl Applying<'_, '_> {
    /// Applies entries. `leader` is set if they make this replica the leader of placement.
    pub fn all(
        shared: &StoreContext,
        replica: &Replica,
        entries: Vec<Committed>,
        leader: &mut Option<Box<Leader>>,
    ) -> Result<Applied, Fault> {
        let (id, mut state) = (replica.id, replica.state());
        let record =
            state.record.take().ok_or_else(|| Fault("an uninitialized replica received log entries".to_owned()))?;
        let (term_before, writer) = (record.applied.term, shared.storage.writer());
        let mut applying = Applying {
            shared,
            id,
            state: &mut state,
            record,
            writer,
            born: Vec::new(),
            is_reshaped: false,
            is_copy: false,
        };
        let outcome = entries.into_iter().try_for_each(|entry| applying.entry(entry, leader));
        let Applying { record, mut writer, born, is_reshaped, .. } = applying;
        let (last, generation) = (record.applied.index, writer.generation());
        // Some entries are applied and the record does not say so. No checkpoint may see that, so the writer is still held.
        if let Err(fault) = outcome {
            if record.other_voters(shared.id()).is_empty() || !record.is_damaged(&writer.view().damage()) {
                return Err(shared.storage.fail(fault));
            }
            record.discard(id, &mut writer);
            return Ok(Applied { last, generation, born, damage: Some(fault) });
        }
        if is_reshaped {
            record.save(id, &mut writer);
        } else {
            record.save_applied(id, &mut writer);
        }
        let applied = Applied { last, generation, born, damage: None };
        drop(writer);
        let is_news = is_reshaped || record.applied.term != term_before;
        state.record = Some(record);
        let leads = state.led_by(shared.id()).is_some();
        drop(state);
        if id == RangeId::PLACEMENT {
            shared.publish_table();
        } else if is_news && leads {
            shared.unreported.add(applied.born.iter().map(|child| child.id).chain([id]));
        }
        replica.changed.notify_waiters();
        Ok(applied)
    }

    pub fn entry(&mut self, entry: Committed, leader: &mut Option<Box<Leader>>) -> Result<(), Fault> {
        let (term, own) = (entry.term.0, self.shared.id());
        debug_assert!(entry.index > self.record.applied.index, "an entry is applied once, and in order");
        if entry.term > self.record.applied.term {
            // An entry counts only in the term in which it was proposed, and no entry of an earlier term can follow this one.
            // So these proposals have certainly failed: their latches are free, and their callers may try again.
            self.state.finish_before(term, &Error::NotLeader { range: self.id, leader: self.state.leader });
            self.state.is_heir = false;
            if self.id == RangeId::PLACEMENT && (self.state.term, self.state.leader) == (term, Some(own)) {
                *leader = Some(Box::new(Leader::new(term, &self.shared.table(), self.shared.now())));
            }
        }
        self.record.applied = LogPosition { term: entry.term, index: entry.index };
        if let Some(configuration) = entry.configuration {
            (self.record.configuration, self.record.bounds.epoch.members) = (configuration, entry.index.0);
            self.is_reshaped = true;
        }
        let Some(bytes) = entry.command else { return Ok(()) };
        let (head, command) = Command::decode(&bytes)?;
        let outcome = match self.refusal(head, term, &command) {
            Some(error) => Err(error),
            None => self.execute(command, head)?,
        };
        if head.store == own {
            self.state.finish(head.token, outcome);
        }
        Ok(())
    }

    /// Why an entry does not count.
    ///
    /// A command was worked out from the rows and bounds that its proposer saw. A leader of another term did not respect the
    /// proposer's latches, and with another version the keys may belong to another range. The answer depends only on the log,
    /// so all replicas refuse the same entries.
    fn refusal(&self, head: Head, term: u64, command: &Command) -> Option<Error> {
        if head.term != term {
            return Some(Error::NotLeader { range: self.id, leader: self.state.leader });
        }
        let (bounds, writes) = (&self.record.bounds, matches!(command, Command::Write(_)));
        let is_stale = head.version != bounds.epoch.version && !(writes && planted(bug::WRITE_AFTER_SPLIT))
            || bounds.frozen && !(writes && planted(bug::FROZEN_RANGE_WRITES));
        is_stale.then(|| Error::EpochNotMatch { current: Vec::new() })
    }

    fn execute(&mut self, command: Command, head: Head) -> Result<Outcome, Fault> {
        match command {
            Command::Write(mut changes) => {
                if planted(bug::LOCK_ONLY_AT_LEADER) && head.store != self.shared.id() {
                    changes.retain(|(column, _, value)| *column != Column::Lock || value.is_none());
                }
                // Every end of a transaction leaves a version. A pessimistic lock that is only given up leaves none.
                let has_ended = changes.iter().any(|(column, ..)| *column == Column::Write);
                for (_, key, lock) in changes.iter().filter(|(column, ..)| *column == Column::Lock) {
                    match lock {
                        Some(lock) => self.state.lock_waits.locked(key, lock),
                        None => self.state.lock_waits.unlocked(key, has_ended, || self.shared.now()),
                    }
                }
                changes.into_iter().for_each(|change| self.change(change));
            }
            Command::Collect(changes, safe_point) => {
                self.record.usage.safe_point = self.record.usage.safe_point.max(safe_point);
                changes.into_iter().for_each(|change| self.change(change));
            }
            Command::Swap { row: Row { column, key, value }, expected, now } => {
                let previous = RawValue::live(self.row(column, &key)?, now)?.map(|live| live.value);
                let done = previous == expected;
                if done {
                    self.change((column, key, Some(value)));
                }
                return Ok(Ok(Response::Swapped { done, previous }));
            }
            Command::Expire { keys, .. } if keys.is_empty() => {
                self.state.to_digest = Some((self.record.applied.index.0, self.record.rows(self.writer.view())));
                self.shared.undigested.add([self.id]);
            }
            Command::Expire { keys, now } => {
                // Only the leader has read these rows recently.
                let saved = self.shared.storage.saved();
                keys.iter().for_each(|(column, key)| saved.prefetch(&self.record.layout.key(*column, key), false));
                for (column, key) in keys {
                    if self
                        .row(column, &key)?
                        .and_then(|row| raw_value::expiry(&row))
                        .is_some_and(|second| second <= now)
                    {
                        self.change((column, key, None));
                    }
                }
            }
            Command::Clear(columns, span) => self.clear(&columns, &span)?,
            Command::Measured { bytes, at, expires } => self.measured(bytes, at, expires),
            Command::Split(parts) => return Ok(self.split(parts, head.term)),
            Command::Freeze(bytes_max) => return Ok(self.freeze(bytes_max)),
            Command::Absorb { range, bounds, usage, rows } => return self.absorb(range, bounds, usage, rows),
            Command::Fit { end, next, version } => return Ok(self.fit(end, next, version)),
            Command::Placement(update) => {
                let mut rows = Vec::new();
                let outcome = self.shared.table().apply(update, &mut rows);
                rows.into_iter()
                    .for_each(|(key, row)| self.writer.set(self.record.layout.key(Column::Plain, &key), row));
                return Ok(outcome);
            }
        }
        Ok(Ok(Response::Done))
    }

    fn row(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.writer.view().get(&self.record.layout.key(column, key))
    }

    pub fn change(&mut self, (column, key, value): Change) {
        let usage = &mut self.record.usage;
        usage.written += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64 + ROW_OVERHEAD;
        match (column, &value) {
            (Column::Plain | Column::Encoded, Some(row)) => usage.expire_at(raw_value::expiry(row)),
            (Column::Write, Some(_)) => self.state.commits.note(&key, self.shared.thresholds.commit_index_bytes),
            (Column::Lock, None) => return self.writer.erase(self.record.layout.key(column, &key)),
            (_, None) => self.shared.has_deleted.store(true, Relaxed),
            _ => {}
        }
        self.writer.set(self.record.layout.key(column, &key), value);
    }

    fn clear(&mut self, columns: &[Column], span: &Span) -> Result<(), Fault> {
        let Some(span) = span.intersect(&self.record.bounds.span) else { return Ok(()) };
        let mut has_lost_versions = false;
        for column in columns {
            has_lost_versions |= self.clear_column(*column, &span)? && *column >= Column::Lock;
        }
        // Writes of transactions that are under way were worked out from these rows, and must not count.
        if has_lost_versions {
            self.record.bounds.epoch.version += 1;
            self.bounds_changed();
        }
        Ok(())
    }

    /// True if there were rows.
    fn clear_column(&mut self, column: Column, span: &Span) -> Result<bool, Fault> {
        let rows = self.record.rows(self.writer.view());
        let mut keys = Vec::new();
        for row in rows.rows(column, span, false).take(self.shared.thresholds.cleared_rows + 1) {
            match row {
                Ok((key, _)) => keys.push(key),
                // The replicas need agree only on whether there were rows.
                Err(fault) if keys.is_empty() && self.record.configuration.members().len() > 1 => return Err(fault),
                // This is how an operator gets rid of damaged rows that have no copy.
                Err(_) => {
                    keys.resize(self.shared.thresholds.cleared_rows + 1, Bytes::new());
                    break;
                }
            }
        }
        drop(rows);
        self.record.usage.is_guess |= !keys.is_empty();
        self.shared.has_deleted.fetch_or(!keys.is_empty(), Relaxed);
        if keys.len() <= self.shared.thresholds.cleared_rows {
            keys.iter().for_each(|key| self.writer.set(self.record.layout.key(column, key), None));
        } else {
            self.writer.discard(self.record.layout.pieces(column, span));
            Arc::make_mut(&mut self.record.layout).assign(column, span, self.writer.new_area()?);
            self.is_reshaped = true;
        }
        Ok(!keys.is_empty())
    }

    pub fn bounds_changed(&mut self) {
        (self.is_reshaped, self.state.reshaped) = (true, self.shared.now());
        self.state.lock_waits.wake_all();
    }

    fn measured(&mut self, bytes: u64, at: u64, expires: Option<u64>) {
        let usage = &mut self.record.usage;
        if at < usage.measured_at {
            return;
        }
        // Later writes may have added values that expire sooner.
        if at == usage.written {
            usage.expires = expires;
        }
        (usage.measured, usage.measured_at, usage.is_guess) = (bytes, at, false);
    }
}
