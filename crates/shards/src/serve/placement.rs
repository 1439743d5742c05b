//! What clients ask of placement. Every store answers from its own replica.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_txn::Timestamp;

use crate::api::{ClusterStatus, Error, Placement, Plan, RangeId, RangeInfo, Response, Span, StoreInfo, StoreStatus};
use crate::command::{Command, Update};
use crate::placement::Table;
use crate::question::{Answer, Question};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Limit for the timestamps of one request.
const TIMESTAMPS_MAX: u32 = 1 << 17;
/// A store takes at least so many IDs at a time.
const IDS_AT_A_TIME: u64 = 100;
/// The table is copied in portions of so many ranges, so that the engine never waits long for it.
const RANGES_AT_A_TIME: usize = 256;
/// Limit for the ranges of one response.
const RANGES_MAX: usize = 10_240;

/// The first ranges with keys of a span, as far as they follow each other without a gap. `None` if the first is missing.
fn without_gaps(table: &Table, span: &Span, limit: usize) -> Option<Vec<RangeInfo>> {
    let (mut found, mut next) = (Vec::new(), Some(&span.start));
    for range in table.ranges.within(span).take(limit) {
        if !next.is_some_and(|key| range.descriptor.span.contains(key)) {
            break;
        }
        found.push(range.clone());
        next = Some(&range.descriptor.span.end).filter(|end| !end.is_empty() && span.ends_after(end));
    }
    (next.is_none() || found.len() == limit).then_some(found)
}

impl Core {
    pub(super) async fn placement(&self, request: Placement, deadline: Duration) -> Result<Response, Error> {
        let one = |range: Option<&RangeInfo>| range.map(|range| vec![range.clone()]);
        match request {
            Placement::Timestamps(count) => self.timestamps(count, deadline).await.map(Response::Timestamp),
            Placement::Locate(key) => self.look_up(deadline, |table| one(table.ranges.at(&key))).await,
            Placement::LocateBefore(key) => self.look_up(deadline, |table| one(table.ranges.before(&key))).await,
            Placement::Range(id) => {
                self.look_up(deadline, |table| Some(one(table.ranges.get(id)).unwrap_or_default())).await
            }
            Placement::Ranges(span, _) if span.is_empty() => Ok(Response::Ranges(Vec::new())),
            Placement::Ranges(span, limit) => {
                self.look_up(deadline, |table| without_gaps(table, &span, (limit as usize).min(RANGES_MAX))).await
            }
            Placement::Cluster => {
                self.try_to_refresh(deadline).await?;
                Ok(Response::Cluster(Box::new(self.status())))
            }
            Placement::NewId => Ok(Response::Number(self.new_ids(1, deadline).await?.start)),
            Placement::RaiseSafePoint(wanted) => self.raise_safe_points(wanted, deadline).await,
            Placement::Settings(span) => {
                self.refresh_table(deadline).await?;
                let table = self.table();
                Ok(Response::Settings(table.globals.revision, table.settings_in(&span).cloned().collect()))
            }
            Placement::PutSetting(key, value) => self.update(Update::PutSetting(key, value), deadline).await,
            Placement::DeleteSettings(span) => self.update(Update::DeleteSettings(span), deadline).await,
        }
    }

    /// Takes new timestamps, and returns the last one.
    pub async fn timestamps(&self, count: u32, deadline: Duration) -> Result<Timestamp, Error> {
        if !(1..=TIMESTAMPS_MAX).contains(&count) {
            return Err(Error::Invalid(format!(
                "cannot issue {count} timestamps in one request: the count must be between 1 and {TIMESTAMPS_MAX}"
            )));
        }
        loop {
            let context = self.placement_context(deadline).await?;
            match self.ask(&self.placement, &Question::Timestamps(count), deadline).await {
                Some(Answer::Timestamps { last: None, limit: Some(limit), .. }) => {
                    self.update(Update::TimestampLimit(limit), deadline).await?;
                }
                Some(Answer::Timestamps { term, last: Some(last), limit }) => {
                    if let Some(limit) = limit {
                        // This is sent at once, and nobody waits for it.
                        let hasty = RequestContext { deadline: Duration::ZERO, ..self.renewed(&context) };
                        drop(self.propose(&hasty, &Command::Placement(Update::TimestampLimit(limit)), None).await);
                    }
                    // A leader that was replaced may not know it yet, and its timestamps would be too low.
                    if term == context.term && self.barrier(&context).await.is_ok() {
                        self.newest_timestamp.fetch_max(last.0, Relaxed);
                        self.counts.timestamps.fetch_add(count.into(), Relaxed);
                        return Ok(last);
                    }
                }
                _ => self.pause(self.settings.engine.tick).await,
            }
        }
    }

    /// IDs that nobody else gets.
    pub async fn new_ids(&self, count: u64, deadline: Duration) -> Result<Range<u64>, Error> {
        {
            let mut free = self.ids.lock();
            if free.end - free.start >= count {
                free.start += count;
                return Ok(free.start - count..free.start);
            }
        }
        let reserved = count + IDS_AT_A_TIME;
        let Response::Number(first) = self.update(Update::Allocate(reserved), deadline).await? else {
            unreachable!("placement answers with the first ID")
        };
        *self.ids.lock() = first + count..first + reserved;
        Ok(first..first + count)
    }

    /// Brings the table up to date if that is possible at once. Ranges work without placement, so an old table is better
    /// than none.
    async fn try_to_refresh(&self, deadline: Duration) -> Result<(), Error> {
        let (has_state, has_leader) = {
            let state = self.placement.state();
            (state.record.is_some(), state.leader.is_some())
        };
        if !has_state {
            return self.refresh_table(deadline).await;
        }
        if has_leader {
            drop(self.refresh_table(self.now() + self.settings.election_timeout() / 4).await);
        }
        Ok(())
    }

    /// Finds ranges in the table. If it has a gap there, the missing report is on its way.
    async fn look_up(
        &self,
        deadline: Duration,
        find: impl Fn(&Table) -> Option<Vec<RangeInfo>>,
    ) -> Result<Response, Error> {
        self.try_to_refresh(deadline).await?;
        let found = self.wait_for(&self.table_changed, deadline, || find(&self.table())).await;
        found.map(Response::Ranges).ok_or_else(|| {
            Error::Unavailable(
                "the range that contains the key has not reported to the placement service yet".to_owned(),
            )
        })
    }

    /// A copy of all ranges in the table. It is not of one moment.
    pub fn all_ranges(&self) -> Vec<RangeInfo> {
        let mut all: Vec<RangeInfo> = Vec::new();
        loop {
            let (before, last) = (all.len(), all.last().map_or(RangeId::PLACEMENT, |range| range.descriptor.id));
            all.reserve(RANGES_AT_A_TIME);
            all.extend(self.table().ranges.after(last).take(RANGES_AT_A_TIME).cloned());
            if all.len() == before {
                return all;
            }
        }
    }

    fn status(&self) -> ClusterStatus {
        let (ranges, mut placement) = (self.all_ranges(), RangeInfo::default());
        {
            let state = self.placement.state();
            (placement.leader, placement.term) = (state.leader, state.term);
            placement.descriptor =
                state.record.as_ref().map(|record| record.descriptor(self.placement.id)).unwrap_or_default();
        }
        // A replica that does not vote remembers its last leader however long that has been silent.
        let last_answer = self.heard.lock().0.max(self.started);
        if self.now() >= last_answer + self.silence_max() + 2 * self.settings.election_timeout() {
            placement.leader = None;
        }
        let (globals, keyspaces, stores) = {
            let table = self.table();
            (table.globals, table.keyspaces(), table.stores.values().cloned().collect::<Vec<_>>())
        };
        let count = |is_so: &dyn Fn(&RangeInfo) -> bool| ranges.iter().filter(|range| is_so(range)).count() as u64;
        let status = |info: StoreInfo| {
            let heard = self.heard_of(info.id);
            StoreStatus {
                load: heard.map(|heard| heard.load).unwrap_or_default(),
                silent_ms: heard.map_or(self.now().saturating_sub(self.started).as_millis() as u64, |it| it.silent_ms),
                is_up: self.is_up(info.id),
                replicas: count(&|range| range.descriptor.has(info.id)),
                leaders: count(&|range| range.leader == Some(info.id)),
                info,
            }
        };
        let stores: Vec<StoreStatus> = stores.into_iter().map(status).collect();
        let working = |range: &RangeInfo| {
            stores.iter().filter(|store| store.is_up && range.descriptor.voters.contains(&store.info.id)).count() as u64
        };
        ClusterStatus {
            cluster: self.cluster,
            store: self.id(),
            placement,
            ranges: ranges.len() as u64,
            replicas: globals.replicas,
            under_replicated: count(&|range| working(range) < globals.replicas),
            moving: count(&|range| range.plan != Plan::default()),
            balancing: globals.balancing,
            safe_point: globals.safe_point,
            keyspaces,
            stores,
        }
    }
}
