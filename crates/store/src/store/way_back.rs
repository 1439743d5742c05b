//! Keeps the way back open while this store's standby is an etcd, which can neither skip revisions nor take them as fast.
//!
//! Both measures act on what a member proposes, so the replicated state does not depend on them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_kv::standby::{Record, Role};
use kontiki_kv::{Alarm, Command, OperationError, Reply};

use super::Store;
use crate::error::StoreError;
use crate::link::Applied;
use crate::standby::is_returning_to_etcd;

/// History is retained for this long after the follower's last report.
const RETENTION: Duration = Duration::from_secs(3_600);
/// A cutover that has not reported for this long throttles nobody.
const THROTTLE_LAPSES: Duration = Duration::from_secs(2);
const THROTTLE_POLL: Duration = Duration::from_millis(10);

fn is_recent(record: &Record, now_ms: u64, age_max: Duration) -> bool {
    record.report.at_ms > 0 && Duration::from_millis(now_ms.abs_diff(record.report.at_ms)) < age_max
}

/// The oldest revision that the etcd needs, if it can still catch up.
fn needed_revision(record: &Record, compacted: i64, now_ms: u64) -> Option<i64> {
    let can_catch_up = record.role == Role::SourceOfEtcd
        && !record.is_promoted()
        && record.difference().is_none()
        && is_recent(record, now_ms, RETENTION);
    Some(record.report.standby_revision).filter(|revision| can_catch_up && *revision >= compacted.max(1))
}

/// The revision that a cutover lets the store reach.
fn revision_limit(record: &Record, now_ms: u64) -> Option<i64> {
    let is_throttled = is_returning_to_etcd(record)
        && record.report.follower == record.epoch
        && is_recent(record, now_ms, THROTTLE_LAPSES);
    is_throttled.then_some(record.report.source_revision)
}

impl Store {
    /// A store must always be able to free its space, so it retains nothing once it is three quarters full.
    fn is_short_of_space(&self) -> Result<bool, StoreError> {
        let counters = &self.0.link.counters;
        let has_alarm = self.reader().alarms()?.iter().any(|(_, alarm)| *alarm == Alarm::NoSpace);
        Ok(has_alarm || counters.low_space.load(Relaxed) || self.room_bytes() < counters.state_bytes.load(Relaxed) / 3)
    }

    /// The revision to which a compaction must be limited, if the etcd lacks history before the requested one.
    pub(crate) async fn compaction_limit(&self, requested: i64) -> Result<Option<i64>, StoreError> {
        if !self.reader().standby().is_some_and(|record| record.role == Role::SourceOfEtcd && !record.is_promoted()) {
            return Ok(None);
        }
        self.read_barrier().await?;
        let reader = self.reader();
        let now_ms = self.0.environment.clock.time_of_day_ms();
        let needed = reader.standby().and_then(|record| needed_revision(&record, reader.compacted(), now_ms));
        // A future revision is an error, as always.
        let Some(needed) = needed.filter(|needed| *needed < requested && requested <= reader.revision()) else {
            return Ok(None);
        };
        let tenant_id = self.0.tenant_id();
        if self.is_short_of_space()? {
            tracing::warn!(
                requested,
                needed,
                tenant_id,
                "the store is nearly full; compacting history that the etcd standby still needs"
            );
            return Ok(None);
        }
        tracing::info!(requested, needed, tenant_id, "retaining the history that the etcd standby still needs");
        Ok(Some(needed))
    }

    /// Compacts less than a client has asked for. An earlier request may have gone just as far, which is no error of the client.
    pub(super) async fn compact_only_to(&self, revision: i64) -> Result<Applied, StoreError> {
        match self.propose(Command::Compact { revision }).await {
            Err(StoreError::Operation(OperationError::Compacted)) => {
                let term = self.0.link.counters.term.load(Relaxed);
                Ok(Applied { reply: Reply::Compact, revision: self.reader().revision(), term })
            }
            result => result,
        }
    }

    /// Holds a write back while the store is further ahead of the etcd than the cutover allows.
    pub(super) async fn until_unthrottled(&self) -> Result<(), StoreError> {
        let parts = &*self.0;
        let deadline = parts.now() + parts.request_timeout;
        loop {
            let reader = self.reader();
            let now_ms = parts.environment.clock.time_of_day_ms();
            let limit = reader.standby().and_then(|record| revision_limit(&record, now_ms));
            if limit.is_none_or(|limit| reader.revision() < limit) {
                return Ok(());
            }
            if parts.now() >= deadline {
                return Err(StoreError::TooManyRequests);
            }
            parts.sleep(THROTTLE_POLL).await;
        }
    }
}
