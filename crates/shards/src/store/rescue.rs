//! A store's part in a [rescue](crate::rescue). Only the steps that concern placement need it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use kontiki_code_size::CollectTree;
use kontiki_engine::{FIRST_STATE, Holding};
use kontiki_raft::{Configuration, GroupId, Index, LogPosition, NodeId};
use kontiki_txn::Timestamp;
use kontiki_world::before;
use tokio::sync::oneshot;

use crate::api::{DiscontinuityCause, Epoch, Error, RangeId, Request, Span, StoreId, Target, Warning};
use crate::backup::Captured;
use crate::codec::encode;
use crate::command::{Command, Update};
use crate::machine::Machine;
use crate::machine::salvage::{Source, salvage};
use crate::record::{Bounds, FIRST_INCARNATION, Record, Usage, first_members};
use crate::replica::Replica;
use crate::rescue::{Forced, Step, Survey, Survivor};
use crate::storage::Layout;
use crate::storage::meta::Kind;
use crate::store::Store;
use crate::store::recovery::{entries_after, forced_ranges};
use crate::upkeep::takeover;

fn has_changed(range: RangeId) -> Error {
    Error::Invalid(format!("range {range} changed during the recovery: try again"))
}

fn survivor(id: RangeId, record: &Record, last: LogPosition, members: &Configuration) -> Survivor {
    let stores = |ids: &Vec<NodeId>| ids.iter().map(|id| StoreId(id.0)).collect();
    Survivor {
        descriptor: record.descriptor(id),
        next: record.bounds.next,
        last: (last.term.0, last.index.0),
        voters: [&members.voters, &members.outgoing].map(stores),
    }
}

impl Store {
    /// What this store has, for [`rescue::plan`](crate::rescue::plan).
    ///
    /// # Errors
    /// If the store is stopping. [`Error::Busy`] if it is still writing to its disk.
    pub async fn survey(&self) -> Result<Survey, Error> {
        let core = &*self.0;
        // A snapshot that is still being written would make its replica newer than the one that the plan forces.
        // The wait is short, because a store that gives no answer could be taken for lost.
        let until = core.now() + core.settings.election_timeout();
        before(&*core.clock, until, core.in_background(|_| Ok(()))).await.ok_or(Error::Busy)?;
        let (sender, holdings) = oneshot::channel::<Vec<Holding>>();
        core.orders.holdings(|holdings| drop(sender.send(holdings)));
        let holdings = self.engine_answer(holdings).await?;
        let mut survey = Survey {
            store: self.id(),
            table: core.all_ranges(),
            newest_timestamp: self.newest_timestamp_seen(),
            noted_id: core.noted_id.load(Relaxed),
            forced: self.forced_ranges()?,
            ..Survey::default()
        };
        survey.next_id = core.table().globals.next_id;
        let held: BTreeSet<RangeId> = holdings.iter().map(|holding| RangeId(holding.group.0)).collect_set();
        for holding in holdings {
            if holding.is_damaged {
                survey.corrupt.push(RangeId(holding.group.0));
                continue;
            }
            let Some(replica) = core.replica(RangeId(holding.group.0)) else { continue };
            let state = replica.state();
            let Some(record) = &state.record else { continue };
            let follows_leader = state.leader.is_some() && record.applied.term.0 == state.term;
            if record.applied.index < holding.last.index && !follows_leader {
                survey.unapplied.push(replica.id);
            }
            survey.replicas.push(survivor(replica.id, record, holding.last, &holding.members));
        }
        // A range that was just split off gets its log only after a write to the disk. Until then its keys would look like a gap.
        for replica in core.ranges().into_iter().filter(|replica| !held.contains(&replica.id)) {
            let state = replica.state();
            let Some(record) = state.record.as_ref().filter(|record| record.applied == FIRST_STATE) else { continue };
            survey.replicas.push(survivor(replica.id, record, FIRST_STATE, &record.configuration));
        }
        let versions = survey.replicas.iter().map(|replica| (replica.descriptor.id, replica.descriptor.epoch.version));
        *core.surveyed.lock() = versions.collect_map();
        Ok(survey)
    }

    /// Waits for the answer to an order.
    async fn engine_answer<T>(&self, answer: oneshot::Receiver<T>) -> Result<T, Error> {
        self.0.wake_engine();
        let answer = before(&*self.0.clock, self.0.deadline(), answer).await.and_then(Result::ok);
        answer.ok_or_else(|| Error::Unavailable(format!("store {} is stopping", self.id())))
    }

    fn newest_timestamp_seen(&self) -> Timestamp {
        let of_replica = |replica: &Arc<Replica>| {
            let state = replica.state();
            state.commits.newest().max(state.newest_read)
        };
        self.0.ranges().iter().map(of_replica).fold(Timestamp(self.0.newest_timestamp.load(Relaxed)), Timestamp::max)
    }

    /// Carries out a step of a rescue. **This can lose acknowledged writes.**
    ///
    /// # Errors
    /// If the store cannot do it now. Make a new plan then.
    pub async fn rescue(&self, step: Step) -> Result<(), Error> {
        let core = &*self.0;
        tracing::warn!(?step, "applying a step of a forced recovery from quorum loss, as requested by an operator");
        let bounds = |span, next, version| Bounds {
            span,
            epoch: Epoch { version, members: FIRST_STATE.index.0 },
            next,
            frozen: false,
        };
        if let Step::GoOnAlone { range, last } = step {
            self.check_unchanged(range, last)?;
        }
        match step {
            Step::GoOnAlone { range: RangeId::PLACEMENT, .. } => {
                takeover::begin(core, self.newest_timestamp_seen()).await?;
                self.force(RangeId::PLACEMENT);
                core.await_takeover(core.deadline()).await?;
            }
            Step::GoOnAlone { range, last } => {
                let replica = core.replica(range).ok_or(Error::RangeNotFound { range })?;
                let version = replica.state().record.as_ref().map_or(0, |record| record.bounds.epoch.version);
                let forced = Forced { version, last };
                // If the recovery is interrupted, its next run must know what is left to do, even after a restart.
                core.storage.writer().set(Kind::Forced.of(range), Some(encode(&forced)));
                replica.state().forced = Some(forced);
                core.save_now().await?;
                self.force(range);
            }
            Step::Fit { range, end, next, version } => {
                let replica = core.replica(range).ok_or(Error::RangeNotFound { range })?;
                let leader = replica.state().leader;
                let Some(context) = core.own_context(&replica) else {
                    self.wake(range).await;
                    return Err(Error::NotLeader { range, leader });
                };
                // If the range has absorbed its neighbour since the plan was made, the planned end would discard those keys.
                if core.surveyed.lock().get(&range) != Some(&context.version) || version <= context.version {
                    return Err(has_changed(range));
                }
                core.propose(&context, &Command::Fit { end, next, version }, None).await?;
            }
            Step::Create { range, span, next, version } => {
                self.create_empty(range, bounds(span, next, version)).await?
            }
            Step::Salvage { range, span, next, version, source } => {
                self.salvage(range, bounds(span, next, version), source).await?;
            }
            Step::Discard(range) => self.discard(range).await?,
            Step::Wake(range) => self.wake(range).await,
            Step::SkipIds(first) => {
                let missing = first.saturating_sub(core.table().globals.next_id);
                core.update(Update::Allocate(missing), core.deadline()).await?;
            }
            Step::Note { timestamp, id } => {
                core.newest_timestamp.fetch_max(timestamp.0, Relaxed);
                core.noted_id.fetch_max(id, Relaxed);
            }
            Step::RecordDiscontinuity => {
                core.record_discontinuity(Span::default(), DiscontinuityCause::ForcedRecovery, core.deadline()).await?;
            }
            Step::Finish => self.finish().await?,
        }
        Ok(())
    }

    /// The warning while ranges here have been forced, and their recovery has not finished.
    pub(super) fn unfinished_recovery(&self) -> Option<Warning> {
        let mut forced = self.0.ranges();
        forced.retain(|replica| replica.state().forced.is_some());
        let is_blocked = forced.iter().any(|replica| replica.state().awaits_fit(self.id()));
        let ranges: Vec<RangeId> = forced.iter().map(|replica| replica.id).collect();
        (!ranges.is_empty()).then(|| Warning::RecoveryUnfinished { store: self.id(), ranges, is_blocked })
    }

    /// An order to force a replica can arrive late, when an earlier one has been carried out and the range works again.
    fn check_unchanged(&self, range: RangeId, last: u64) -> Result<(), Error> {
        let replica = self.0.replica(range).ok_or(Error::RangeNotFound { range })?;
        let has_gone_on = replica.state().record.as_ref().is_some_and(|record| record.applied.index.0 > last);
        if has_gone_on { Err(has_changed(range)) } else { Ok(()) }
    }

    async fn finish(&self) -> Result<(), Error> {
        let core = &*self.0;
        let ranges = self.forced_ranges()?;
        for (range, _) in &ranges {
            core.storage.writer().set(Kind::Forced.of(*range), None);
        }
        core.save_now().await?;
        for replica in ranges.iter().filter_map(|(range, _)| core.replica(*range)) {
            replica.state().forced = None;
        }
        Ok(())
    }

    /// A replica stays forced until the deletion of its row is durable. So if [`Step::Finish`] fails, is cancelled or is still
    /// waiting for the disk, the next run of the recovery sees that the step is due.
    fn forced_ranges(&self) -> Result<Vec<(RangeId, Forced)>, Error> {
        let rows = forced_ranges(&self.0.storage.view()).map_err(|fault| self.0.fail(fault))?;
        let mut forced = rows.into_iter().collect_map();
        for replica in self.0.ranges() {
            forced.extend(replica.state().forced.map(|state| (replica.id, state)));
        }
        Ok(forced.into_iter().collect())
    }

    async fn discard(&self, range: RangeId) -> Result<(), Error> {
        let core = &*self.0;
        let Some(replica) = core.replica(range) else { return Ok(()) };
        // An order can arrive late, when this store has become a member of the recovered range.
        let version = replica.state().record.as_ref().map(|record| record.bounds.epoch.version);
        if version.is_none() || core.surveyed.lock().get(&range) != version.as_ref() {
            return Err(has_changed(range));
        }
        // The log of a range is needed to repeat its splits until a checkpoint has them. Otherwise this works on a full disk.
        let last_split = replica.state().last_split;
        if !core.storage.is_durable(last_split) {
            core.save_now().await?;
        }
        core.orders.remove_unless_changed(GroupId(range.0), Index(u64::MAX));
        core.wake_engine();
        Ok(())
    }

    fn force(&self, range: RangeId) {
        self.0.orders.go_on_alone(GroupId(range.0));
        self.0.wake_engine();
    }

    /// An idle range elects a leader only when it gets a request. Its outcome does not matter.
    async fn wake(&self, range: RangeId) {
        let record = self.0.replica(range).and_then(|replica| replica.state().record.clone());
        let Some(descriptor) = record.map(|record| record.descriptor(range)) else { return };
        let target = Target { range, version: descriptor.epoch.version, store: None, any_replica: true };
        let read = self.0.call(Request::Range(target, Captured::touch(&descriptor)));
        before(&*self.0.clock, self.0.now() + self.0.settings.election_timeout(), read).await;
    }

    async fn create_empty(&self, id: RangeId, bounds: Bounds) -> Result<(), Error> {
        let core = &*self.0;
        let record = Record {
            bounds,
            usage: Usage::default(),
            applied: FIRST_STATE,
            configuration: Arc::new(first_members([NodeId(self.id().0)])),
            layout: Arc::new(Layout::new(core.storage.new_area().map_err(|fault| core.fail(fault))?)),
        };
        let replica = self.register(id)?;
        record.save(id, &mut core.storage.writer());
        self.start_range(replica, record).await
    }

    async fn salvage(&self, id: RangeId, bounds: Bounds, source: RangeId) -> Result<(), Error> {
        let source = self.read_source(source).await?;
        if !source.record.bounds.span.covers(&bounds.span) {
            return Err(Error::Invalid(
                "the outdated replica that the keys are being recovered from changed during the recovery: try again"
                    .to_owned(),
            ));
        }
        let replica = self.register(id)?;
        // From here on nothing may wait, because a caller that gave up would leave the range registered and never started.
        match salvage(&self.0.shared, source, id, bounds) {
            Ok(record) => self.start_range(replica, record).await,
            Err(fault) => {
                self.0.registry().replicas.remove(&id);
                Err(self.0.fail(fault))
            }
        }
    }

    /// Reads the state and the log of a replica within one turn of the engine, so that they fit together.
    async fn read_source(&self, range: RangeId) -> Result<Source, Error> {
        let replica = self.0.replica(range).ok_or(Error::RangeNotFound { range })?;
        let shared = Arc::clone(&self.0.shared);
        let (sender, source) = oneshot::channel();
        self.0.orders.read_log(move |log| {
            let state = replica.state();
            let Some(record) = state.record.clone().filter(|_| !state.is_gone) else { return drop(sender.send(None)) };
            let rows = record.rows(shared.storage.view());
            drop(state);
            let entries = entries_after(log, GroupId(range.0), record.applied);
            drop(sender.send(Some(Source { record, rows, entries })));
        });
        self.engine_answer(source).await?.ok_or(Error::RangeNotFound { range })
    }

    /// Reserves the ID of a new range, so that a repeated step does not create it twice.
    fn register(&self, id: RangeId) -> Result<Arc<Replica>, Error> {
        let replica = Arc::new(Replica::new(id, FIRST_INCARNATION, None, self.0.now()));
        let mut registry = self.0.registry();
        if registry.replicas.contains_key(&id) || registry.removed.contains(&id) {
            return Err(Error::Invalid(format!(
                "cannot create range {id} on store {}: the range ID is already in use",
                self.id()
            )));
        }
        registry.replicas.insert(id, Arc::clone(&replica));
        Ok(replica)
    }

    async fn start_range(&self, replica: Arc<Replica>, record: Record) -> Result<(), Error> {
        let core = &*self.0;
        let shared = Arc::clone(&core.shared);
        let orders = core.orders.clone();
        // No log of another range has this first state, so it must be durable before the group exists. Nor may a survey or a
        // report show it earlier, because the source of its keys would be given up.
        core.save_then(move || {
            replica.state().record = Some(record);
            orders.create(Machine::new_group(&shared, replica));
        });
        core.save_now().await
    }
}
