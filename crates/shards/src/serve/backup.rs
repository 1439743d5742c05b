//! A store's part in a backup and a restore (decision 46).
//!
//! Raw keys have no versions, so one moment of all ranges exists only while no range takes writes. Writes wait from `Hold` until
//! `Capture`, which keeps a view of the storage and copies nothing. A range counts only if this store led it in one term
//! from before the first until after the second. Then nobody else has written to it in between.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_code_size::CollectTree;

use crate::api::{Backup, Column, Error, RangeInfo, Response, Row};
use crate::command::Command;
use crate::raw_value::RawValue;
use crate::serve::consensus::check_size;
use crate::serve::core::{Captured, CapturedRange, Core};
use crate::serve::routing::RequestContext;

const HOLD_MAX: Duration = Duration::from_secs(1);
/// A backup that is not used for this long is forgotten. Until then the tables that it reads are not deleted.
const UNUSED_MAX: Duration = Duration::from_secs(600);
const BACKUPS_MAX: usize = 16;
const PAGE_BYTES: usize = 1 << 20;

fn unknown() -> Error {
    Error::Unavailable(
        "the store no longer holds the snapshot for this backup: the store restarted, or a backup step timed out"
            .to_owned(),
    )
}

impl Core {
    pub(super) async fn backup(&self, step: Backup, deadline: Duration) -> Result<Response, Error> {
        match step {
            Backup::Hold(backup) => self.hold(backup)?,
            Backup::Capture(backup) => self.capture(backup)?,
            Backup::Confirm(backup) => return self.confirm(backup, deadline).await,
            Backup::Rows { backup, range, after } => {
                let rows = self.backups.lock().get_mut(&backup).and_then(|captured| {
                    captured.used = self.now();
                    Some(captured.ranges.get(&range)?.rows.as_ref()?.1.clone())
                });
                let page = rows.ok_or_else(unknown)?.page(after.as_ref(), PAGE_BYTES);
                return page.map(Response::Rows).map_err(|fault| self.fail(fault));
            }
            Backup::End(backup) => {
                self.backups.lock().remove(&backup);
                self.review_backups();
            }
        }
        Ok(Response::Done)
    }

    /// Forgets backups that are not used, and lets writes wait for just as long as the others need.
    pub fn review_backups(&self) {
        let (mut backups, now) = (self.backups.lock(), self.now());
        let has_lapsed = |captured: &Captured| captured.holds_until.is_some_and(|until| until <= now);
        backups.retain(|_, captured| now < captured.used + UNUSED_MAX && !has_lapsed(captured));
        let until = backups.values().filter_map(|captured| captured.holds_until).max().unwrap_or_default();
        self.held_until.store(until.as_micros() as u64, Relaxed);
        self.released.notify_waiters();
    }

    fn hold(&self, backup: u64) -> Result<(), Error> {
        let led = self.ranges().into_iter().filter_map(|replica| {
            let term = replica.state().led_by(self.id())?.applied.term.0;
            Some((replica.id, CapturedRange { replica, term, rows: None, index: 0 }))
        });
        let captured =
            Captured { ranges: led.collect_map(), holds_until: Some(self.now() + HOLD_MAX), used: self.now() };
        let mut backups = self.backups.lock();
        if backups.len() >= BACKUPS_MAX {
            return Err(Error::Busy);
        }
        backups.insert(backup, captured);
        drop(backups);
        self.review_backups();
        Ok(())
    }

    fn capture(&self, backup: u64) -> Result<(), Error> {
        let mut backups = self.backups.lock();
        let captured = backups.get_mut(&backup).ok_or_else(unknown)?;
        let Some(until) = captured.holds_until else { return Ok(()) };
        for (id, range) in &mut captured.ranges {
            let state = range.replica.state();
            // Followers may have shown entries to clients that the leader has not applied.
            let record = state.led_by(self.id()).filter(|_| state.term == range.term && !state.is_held_back);
            range.index = record.map_or(0, |record| record.applied.index.0);
            range.rows = record.map(|record| (record.descriptor(*id), record.rows(self.storage.view())));
        }
        let is_in_time = captured.holds_until.take_if(|_| self.now() < until).is_some();
        drop(backups);
        self.review_backups();
        if is_in_time { Ok(()) } else { Err(unknown()) }
    }

    async fn confirm(&self, backup: u64, deadline: Duration) -> Result<Response, Error> {
        let mut ranges = Vec::new();
        for range in self.backups.lock().get(&backup).ok_or_else(unknown)?.ranges.values() {
            ranges.extend(
                range.rows.as_ref().map(|(descriptor, _)| (range.replica.clone(), range.term, descriptor.clone())),
            );
        }
        let confirmed = join_all(ranges.into_iter().map(|(replica, term, descriptor)| async move {
            // The bounds may have changed since.
            while let Some(context) =
                self.own_context(&replica).filter(|context| context.term == term && self.now() < deadline)
            {
                match self.barrier(&RequestContext { deadline, ..context }).await {
                    Ok(()) => {
                        return Some(RangeInfo { descriptor, leader: Some(self.id()), term, ..RangeInfo::default() });
                    }
                    Err(Error::Unavailable(_)) => break,
                    Err(_) => {}
                }
            }
            None
        }));
        Ok(Response::Ranges(confirmed.await.into_iter().flatten().collect()))
    }

    pub(super) async fn ingest(&self, context: &RequestContext, rows: &[Row]) -> Result<Response, Error> {
        // The last row of a page may be as long as a whole request.
        check_size(rows.iter().map(|row| row.key.len() + row.value.len()).sum::<usize>() / 2)?;
        self.check_stores(context)?;
        for row @ Row { key, .. } in rows {
            context.check_key(&key.slice(..key.len().min(crate::api::KEY_BYTES_MAX)), key)?;
            if !is_readable(row) {
                return Err(Error::Invalid(format!("row {key:?} in the backup has an invalid encoding")));
            }
        }
        let changes = rows.iter().map(|row| (row.column, row.key.clone(), Some(row.value.clone())));
        self.propose(context, &Command::Write(changes.collect()), None).await
    }
}

fn is_readable(Row { column, key, value }: &Row) -> bool {
    let of_transaction = |column| kontiki_txn::check_row(column, key, value).is_ok();
    match column {
        Column::Plain => RawValue::decode(value).is_ok(),
        Column::Encoded => matches!(kontiki_txn::key::decode(key), Some((_, []))) && RawValue::decode(value).is_ok(),
        Column::Lock => of_transaction(kontiki_txn::Column::Lock),
        Column::Write => of_transaction(kontiki_txn::Column::Write),
        Column::Data => of_transaction(kontiki_txn::Column::Data),
    }
}
