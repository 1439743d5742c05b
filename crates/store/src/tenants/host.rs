//! The tenants of one member: their engine, and the way from a name to a store.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kontiki_engine::level::Levels;
use kontiki_engine::{Engine, Event, GroupStart, Inbox, Orders, Timings};
use kontiki_health::duty::Tracker;
use kontiki_log::Log;
use kontiki_raft::planted::planted;
use kontiki_raft::{Configuration, GroupId, Incarnation, Index, NodeId};
use kontiki_sync::{Mutex, RwLock, RwLockReadGuard};
use kontiki_world::data_dir::sync_inherited_names;
use kontiki_world::{DirectoryLock, OpenMode, before};
use tokio::sync::watch;

use super::effort::Breadth;
use super::error::TenantError;
use super::machine::TenantMachine;
use super::membership::{Roster, is_from_before_force};
use super::pool::{Background, Pool};
use super::site::{APPLY_WORKERS_MAX, FILE_WORKERS_MAX, MemberName, SharedEngine, Site, Spawn, Template};
use super::slot::{Active, Replica, Session, Slot};
use crate::auth;
use crate::bug;
use crate::catalog::STARTED;
use crate::catalog::{Catalog, DIRECTORY, Record, State};
use crate::data_dir::{Identity, StateDir, log_identity};
use crate::environment::Surroundings;
use crate::error::{StartError, StoreError};
use crate::mailbox::Request;
use crate::store::{SpaceWaits, Store};
use crate::upkeep::Task;

/// What the tenants of a member need.
pub struct HostOptions {
    /// The directory `member` in the data directory.
    pub member_dir: PathBuf,
    /// The lock of that directory.
    pub lock: Arc<DirectoryLock>,
    /// The cluster's ID.
    pub cluster_id: u64,
    /// This member's ID.
    pub member_id: u64,
    /// The incarnation of its disk.
    pub incarnation: Incarnation,
    /// The first members of the directory.
    pub founders: Arc<Configuration>,
    /// The members of the cluster.
    pub roster: watch::Receiver<Roster>,
    /// The cluster's feature level, which another engine keeps current.
    pub levels: Levels,
    /// Names a member for a message.
    pub member_name: MemberName,
    /// The settings of all tenants.
    pub template: Template,
    /// The memory that open tenants should take together.
    pub memory_bytes_max: Arc<AtomicU64>,
    /// A tenant that has not been used for this many milliseconds becomes dormant.
    pub idle_timeout_ms: Arc<AtomicU64>,
    /// After a write, a replicated tenant stays open at least this long, so that its members can compare their digests.
    pub open_after_write: Duration,
    /// Disk, time and chance.
    pub environment: Surroundings,
    /// Runs the tasks of open tenants.
    pub spawn: Spawn,
    /// Runs the workers that apply long commands.
    pub apply_in_background: Background,
}

/// The parts that the caller must run.
pub struct HostParts {
    /// The handle.
    pub host: Arc<Host>,
    /// The engine of all tenants.
    pub engine: Engine<TenantMachine>,
    /// Its events.
    pub inbox: Arc<Inbox<TenantMachine>>,
    /// To be run beside it.
    pub tasks: Vec<Task>,
    pub(super) waits: SpaceWaits,
}

impl HostParts {
    /// As [`MemberParts::hold`](crate::MemberParts::hold).
    pub fn hold(&self) -> impl Fn(bool) + Send + 'static {
        let state = self.waits.0.clone();
        move |held| state.hold(held)
    }
}

/// The tenants of a member.
#[derive(Debug)]
pub struct Host {
    pub(super) site: Arc<Site>,
    pub(super) inbox: Arc<Inbox<TenantMachine>>,
    pub(super) orders: Orders<TenantMachine>,
    pub(super) roster: watch::Receiver<Roster>,
    /// The members that `--force-new-cluster` has left behind.
    pub(super) former_members: BTreeSet<u64>,
    /// All replicas here, including that of the directory.
    pub(super) slots: RwLock<BTreeMap<u64, Arc<Slot>>>,
    pub(super) active: Arc<Active>,
    pub(super) catalog: RwLock<Catalog>,
    /// The revision of the directory that the catalog shows. Zero until it is read.
    pub(super) revision: watch::Sender<i64>,
    /// The nonce of the last token that this process has issued for scheduled settings.
    pub(super) settings_nonce: std::sync::atomic::AtomicU32,
    /// Calls to all tenants since the start.
    requests: AtomicU64,
    /// Whether the member runs in strict identity mode.
    pub(super) is_strict: AtomicBool,
    /// Changes that concern the ports take turns.
    pub(super) port_turn: tokio::sync::Mutex<()>,
    /// So do the clients that find a tenant behind an abandoned fence.
    pub(super) epoch_turn: tokio::sync::Mutex<()>,
    /// The progress of membership changes in the groups that this member leads.
    pub(super) moving: Tracker,
}

/// Totals of all tenants at a member.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// Tenants that are served.
    pub serving: u64,
    /// Tenants that are deleted and can be brought back.
    pub deleted: u64,
    /// Of those that are served, the ones that are open here,
    pub open: u64,
    /// that this member leads,
    pub led: u64,
    /// for which it knows no leader,
    pub leaderless: u64,
    /// whose replica here is missing, damaged or stopped, or whose port is closed,
    pub troubled: u64,
    /// that have the alarm NOSPACE,
    pub full: u64,
    /// and whose voters are not the cluster's yet.
    pub moving: u64,
    /// For each set of voters, the number of groups that have it: those of the served tenants, and the directory's.
    pub voter_sets: BTreeMap<Vec<u64>, u64>,
    /// The size of all states.
    pub bytes: u64,
    /// The size of their log.
    pub log_bytes: u64,
    /// An estimate of the memory that the open ones take, and the budget for it.
    pub memory_bytes: u64,
    /// See `memory_bytes`.
    pub memory_bytes_max: u64,
    /// Calls since the start.
    pub requests: u64,
}

impl Figures {
    /// A replica without a state knows no voters, and is left out.
    fn count_voters(&mut self, voters: &[NodeId]) {
        let ids = || voters.iter().map(|id| id.0);
        // There are only a few different sets, and this avoids an allocation for each tenant.
        match self.voter_sets.iter_mut().find(|(set, _)| set.iter().copied().eq(ids())) {
            Some((_, groups)) => *groups += 1,
            None => self.voter_sets.extend((!voters.is_empty()).then(|| (ids().collect(), 1))),
        }
    }
}

/// A tenant that is open. It stays so for as long as this or a clone of its store exists.
#[derive(Clone, Debug)]
pub struct Tenant {
    /// Its record when it was found.
    pub record: Arc<Record>,
    session: Session,
    slot: Arc<Slot>,
}

impl Tenant {
    /// Its store.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.session.store
    }

    /// Counts a call that has to wait because of the limits.
    pub fn count_delay(&self) {
        self.slot.shared().replica.delayed += 1;
    }

    /// The time that this member has spent applying its commands since the last call, except for range writes.
    #[must_use]
    pub fn take_apply_time(&self) -> Duration {
        std::mem::take(&mut self.slot.shared().apply_time)
    }

    /// Waits until the tenant may propose a command that covers a range of keys: this member has applied the earlier
    /// ones, and their CPU time is paid for. Every member applies them, so it does not matter where they were proposed.
    pub async fn until_range_writes_are_paid(&self, breadth: Breadth) {
        let mut is_counted = false;
        loop {
            let percent = self.slot.cpu_percent();
            let wait = self.slot.shared().range_writes[breadth as usize].wait(self.slot.site.now(), percent);
            if wait.is_zero() {
                return;
            }
            if !std::mem::replace(&mut is_counted, true) {
                self.count_delay();
            }
            self.slot.site.sleep(wait).await;
        }
    }

    /// Keeps the tenant and its attachment from becoming dormant for this long, unless memory is short.
    pub fn keep_open_for(&self, time: Duration) {
        let mut shared = self.slot.shared();
        shared.keep_until = shared.keep_until.max(self.slot.site.now() + time);
    }

    /// Something that the caller keeps with the tenant until that becomes dormant. It must not contain the store.
    ///
    /// # Panics
    /// If an earlier call had another type.
    pub fn attachment<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let attachment = self.session.attachment.get_or_init(|| Arc::new(make()));
        Arc::clone(attachment).downcast().expect("there is one kind of attachment")
    }

    /// Returns when streams must end: the store is closed, or the tenant is deleted or may no longer be reached as before.
    pub async fn ended(&self) {
        let (mut closed, mut record, before) =
            (self.session.closed.clone(), self.slot.record.subscribe(), &self.record);
        let is_same = |now: &Record| {
            now.state == State::Serving && now.epoch <= before.epoch && now.admits.is_superset(&before.admits)
        };
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => {}
            () = self.store().until_fence(before.epoch + 1) => {}
            _ = record.wait_for(|now| !now.as_deref().is_some_and(is_same)) => {}
        }
    }
}

struct EngineHandle {
    inbox: Arc<Inbox<TenantMachine>>,
    orders: Orders<TenantMachine>,
}

impl SharedEngine for EngineHandle {
    fn post(&self, group: GroupId, request: Request) -> bool {
        self.inbox.post(request.event(group))
    }

    fn halt(&self, group: GroupId) {
        self.orders.halt(group);
        self.inbox.post(Event::Received(Vec::new()));
    }
}

fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> StartError + use<> {
    let path = path.to_owned();
    move |source| StartError::Io { action, path, source }
}

impl Host {
    /// Opens the log of the tenants, and gives the engine every replica in it. This blocks.
    ///
    /// # Errors
    /// If the log is missing or cannot be used. A tenant whose own files fail is no error.
    pub fn open(options: HostOptions) -> Result<HostParts, StartError> {
        let HostOptions { member_dir, lock, cluster_id, member_id, incarnation, founders, roster, template, .. } =
            options;
        let (environment, dir) = (options.environment, member_dir.join("tenants"));
        let (disk, log_dir, started) = (environment.disk.clone(), dir.join("wal"), member_dir.join(STARTED));
        let (name, token, members, logged_urls) = Default::default();
        let identity = Identity {
            cluster_id,
            member_id,
            incarnation,
            name,
            token,
            joined: false,
            members,
            level: Default::default(),
            logged_urls,
        };

        let has_started = disk.exists(&started).map_err(io("access", &started))?;
        let former_members = super::former_members::read(&*disk, &member_dir).map_err(io("read", &member_dir))?;
        let missing = || StartError::LogMissing { dir: member_dir.clone(), log: log_dir.clone() };
        if has_started && !disk.exists(&log_dir).map_err(io("access", &log_dir))? {
            return Err(missing());
        }
        let space =
            StateDir::open(disk.clone(), &dir, Arc::new(DirectoryLock::unshared(&dir))).map_err(io("create", &dir))?;
        disk.create_dir_all(&log_dir).map_err(io("create", &log_dir))?;
        sync_inherited_names(&*disk, &dir).map_err(io("sync", &dir))?;
        let (log, recovered) = Log::open(disk.clone(), &log_dir, log_identity(&identity), template.log)?;
        log.findings().iter().for_each(|finding| tracing::info!(%finding, "recovering the tenants' write-ahead log"));
        if has_started && recovered.is_empty() {
            return Err(missing());
        }

        let mut engine = Engine::new(NodeId(member_id), log, template.engine, environment.clock.now());
        engine.remember_forks(disk, &dir).map_err(io("read the split-brain records in", &dir))?;
        engine.let_groups_sleep(template.election_timeout / 10, environment.entropy.draw());
        engine.follow_levels(&options.levels);
        let (inbox, orders) = (Arc::<Inbox<TenantMachine>>::default(), engine.orders());
        let site = Arc::new(Site {
            dir,
            space: space.clone(),
            file_workers: Pool::new(FILE_WORKERS_MAX, Arc::clone(&environment.aside), &lock),
            apply_workers: Pool::new(APPLY_WORKERS_MAX, options.apply_in_background, &lock),
            identity,
            auth: auth::Settings::new(&template.auth, &environment)?,
            template,
            environment,
            spawn: options.spawn,
            levels: options.levels,
            member_name: options.member_name,
            engine: Box::new(EngineHandle { inbox: Arc::clone(&inbox), orders: orders.clone() }),
            timings: Arc::new(Timings::default()),
            repairs: AtomicU64::new(0),
            memory_bytes_max: options.memory_bytes_max,
            idle_timeout_ms: options.idle_timeout_ms,
            open_after_write: options.open_after_write,
            queued: Arc::default(),
            last_turn: Mutex::default(),
            observer: std::sync::OnceLock::new(),
            must_erase: false.into(),
            unsettled: Mutex::default(),
        });

        let (mut slots, active) = (BTreeMap::new(), Arc::<Active>::default());
        let members = Some(Arc::clone(&roster.borrow().configuration)).filter(|members| !members.voters.is_empty());
        for (group, log) in recovered {
            if engine.was_removed(group) {
                site.must_erase.store(true, Relaxed); // the last process may have ended too soon for it
                continue;
            }
            let slot = Slot::new(&site, group.0);
            slot.shared().is_created = true;
            // These members only say whom a replica without its state asks for one. A new replica must know none.
            let configuration =
                if log.last == Index(0) { Arc::default() } else { members.clone().unwrap_or_else(|| founders.clone()) };
            let seed = site.environment.entropy.draw();
            let start =
                GroupStart { group, configuration, incarnation: Some(incarnation), seed, force_new_cluster: false };
            let machine = TenantMachine::recover(&slot, Arc::downgrade(&active), engine.log());
            engine.add_group(start, Some(log), machine)?;
            if engine
                .node(group)
                .is_some_and(|node| is_from_before_force(node.configuration(), &site.identity, &former_members))
            {
                orders.go_on_alone(group);
            }
            slots.insert(group.0, slot);
        }
        let host = Arc::new(Host {
            site,
            inbox: Arc::clone(&inbox),
            orders,
            roster,
            former_members,
            slots: RwLock::new(slots),
            active,
            catalog: RwLock::default(),
            revision: watch::Sender::new(0),
            settings_nonce: 0.into(),
            requests: AtomicU64::new(0),
            is_strict: AtomicBool::new(false),
            port_turn: tokio::sync::Mutex::default(),
            epoch_turn: tokio::sync::Mutex::default(),
            moving: Tracker::default(),
        });
        host.ensure_replica(DIRECTORY, &founders, false);
        let mut tasks: Vec<Task> = vec![
            Box::pin(Arc::clone(&host).follow_directory()),
            Box::pin(Arc::clone(&host).keep_house()),
            Box::pin(Arc::clone(&host).follow_members()),
            Box::pin(Arc::clone(&host).spread_leaders()),
            Box::pin(Arc::clone(&host).purge()),
            Box::pin(Arc::clone(&host).serve_fence_requests()),
        ];
        tasks.extend((!has_started).then(|| Box::pin(Arc::clone(&host).mark_started(member_dir)) as Task));
        Ok(HostParts { host, engine, inbox, tasks, waits: SpaceWaits(space) })
    }

    /// The directory can be read only when the log has it.
    async fn mark_started(self: Arc<Host>, member_dir: PathBuf) {
        drop(self.revision.subscribe().wait_for(|revision| *revision > 0).await);
        let disk = self.site.environment.disk.clone();
        self.site.work(super::site::Urgency::Now, move || {
            let made =
                disk.open(&member_dir.join(STARTED), OpenMode::ExistingOrNew).and_then(|_| disk.sync_dir(&member_dir));
            if let Err(error) = made {
                tracing::warn!(%error, "could not record that this member has tenants; will retry at the next startup");
            }
        });
    }

    pub(super) fn catalog(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read()
    }

    pub(super) fn slots(&self) -> RwLockReadGuard<'_, BTreeMap<u64, Arc<Slot>>> {
        self.slots.read()
    }

    pub(super) fn slot(&self, id: u64) -> Option<Arc<Slot>> {
        self.slots().get(&id).cloned()
    }

    /// Whether the engine has stopped, so that no request can succeed any more.
    pub(super) fn has_stopped(&self) -> bool {
        self.slot(DIRECTORY).is_none_or(|directory| directory.shared().is_removed)
    }

    /// Makes the engine look at its orders.
    pub(super) fn wake_engine(&self) {
        self.inbox.post(Event::Received(Vec::new()));
    }

    pub(super) async fn directory(&self) -> Result<Session, TenantError> {
        self.slot(DIRECTORY).expect("the directory has a slot from the start").session(Duration::ZERO).await
    }

    /// Waits until the catalog shows this revision of the directory.
    pub(super) async fn until_seen(&self, revision: i64) -> Result<(), TenantError> {
        let mut seen = self.revision.subscribe();
        let deadline = self.site.now() + self.site.template.request_timeout;
        let waited = before(&*self.site.environment.clock, deadline, seen.wait_for(|seen| *seen >= revision)).await;
        waited.map(drop).ok_or(StoreError::Timeout.into())
    }

    /// Waits until this member knows of every change of tenants that was complete before the call.
    ///
    /// # Errors
    /// If the directory has no quorum.
    pub async fn catch_up(&self) -> Result<(), TenantError> {
        let store = self.directory().await?.store;
        store.read_barrier().await?;
        self.until_seen(store.reader().revision()).await
    }

    /// The tenant that is served under this name. It may have been created at another member a moment ago.
    ///
    /// # Errors
    /// If there is none, or if the directory has no quorum.
    pub async fn find(&self, name: &str) -> Result<Arc<Record>, TenantError> {
        if let Some(record) = self.named(name) {
            return Ok(record);
        }
        Box::pin(self.catch_up()).await?;
        self.named(name).ok_or_else(|| TenantError::NotFound(name.to_owned()))
    }

    /// The tenant that is served under this name, as far as this member knows.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<Arc<Record>> {
        self.catalog().named(name).map(|(record, _)| Arc::clone(record))
    }

    /// The record of a tenant as this member knows it, in any state.
    #[must_use]
    pub fn record(&self, id: u64) -> Option<Arc<Record>> {
        self.catalog().records.get(&id).map(|(record, _)| Arc::clone(record))
    }

    /// All records that this member knows, in any state.
    #[must_use]
    pub fn records(&self) -> Vec<Arc<Record>> {
        self.catalog().records.values().map(|(record, _)| Arc::clone(record)).collect()
    }

    /// Changes whenever the directory does.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<i64> {
        self.revision.subscribe()
    }

    /// The tenants that have a port, by its position in the ranges of the members.
    #[must_use]
    pub fn ports(&self) -> BTreeMap<u16, u64> {
        self.catalog().ports.clone()
    }

    /// Opens a tenant for a call.
    ///
    /// # Errors
    /// If it is not served, or if this member does not have its data.
    pub async fn enter(&self, record: Arc<Record>) -> Result<Tenant, TenantError> {
        let tenant = self.open_for(record, self.site.idle_timeout()).await?;
        self.requests.fetch_add(1, Relaxed);
        tenant.slot.shared().replica.requests += 1;
        Ok(tenant)
    }

    /// The same for work of the member itself, after which a dormant tenant need not stay open.
    ///
    /// # Errors
    /// As for [`Host::enter`].
    pub async fn visit(&self, record: Arc<Record>) -> Result<Tenant, TenantError> {
        self.open_for(record, Duration::ZERO).await
    }

    async fn open_for(&self, record: Arc<Record>, keep: Duration) -> Result<Tenant, TenantError> {
        let directory = self.directory_replica();
        if directory.trouble.is_some() || directory.is_repairing {
            // It would not learn that a tenant is deleted or replaced, or admits another one no longer.
            return Err(TenantError::Unavailable("the member cannot read the tenant directory".to_owned()));
        }
        let is_namesake = |other: &Arc<Record>| other.name == record.name;
        let namesake = planted(bug::NAMESAKE_SERVED).then(|| self.records().into_iter().find(is_namesake)).flatten();
        let slot = self.slot(namesake.map_or(record.id, |other| other.id)).filter(|_| record.state == State::Serving);
        let slot = slot.ok_or_else(|| TenantError::NotFound(record.name.clone()))?;
        let mut session = slot.session(keep).await?;
        let fence = session.store.fence();
        if record.epoch < fence {
            Box::pin(self.pass_fence(record.id, fence)).await?;
            // The caller has admitted its client according to the former record.
            return Err(TenantError::Unavailable("the tenant's configuration has just changed".to_owned()));
        }
        // Opening the tenant can take seconds, and a cluster of one member has no fence that would stop this client.
        if self.record(record.id).is_none_or(|current| current.state != State::Serving) {
            return Err(TenantError::Unavailable("the tenant has just been deleted or replaced".to_owned()));
        }
        session.store = session.store.admitted_in(record.epoch);
        Ok(Tenant { record, session, slot })
    }

    /// Whether a record has been replaced by one that may admit other clients. If opening the tenant has failed, the caller should
    /// then look for it again.
    #[must_use]
    pub fn is_superseded(&self, record: &Record) -> bool {
        self.record(record.id).is_none_or(|current| current.epoch > record.epoch)
    }

    /// What this member has of a tenant. This does not open it.
    #[must_use]
    pub fn replica(&self, id: u64) -> Replica {
        self.slot(id).map(|slot| slot.shared().replica.clone()).unwrap_or_default()
    }

    /// The quota of a tenant at this member. Zero means none.
    #[must_use]
    pub fn quota(&self, record: &Record) -> u64 {
        record.limits.quota_bytes.unwrap_or(self.site.template.quota.max(0).cast_unsigned())
    }

    /// Sets [`Replica::port_trouble`].
    pub fn note_port(&self, id: u64, trouble: Option<String>) {
        self.slot(id).into_iter().for_each(|slot| slot.shared().replica.port_trouble.clone_from(&trouble));
    }

    /// Sets [`Replica::backup_trouble`].
    pub fn note_backup(&self, id: u64, trouble: Option<String>) {
        let Some(slot) = self.slot(id) else { return };
        let mut shared = slot.shared();
        shared.backup_fails_since = trouble.as_ref().map(|_| shared.backup_fails_since.unwrap_or(self.site.now()));
        shared.replica.backup_trouble = trouble;
    }

    /// What this member has of the directory of tenants.
    #[must_use]
    pub fn directory_replica(&self) -> Replica {
        self.replica(DIRECTORY)
    }

    /// Totals of all tenants.
    #[must_use]
    pub fn figures(&self) -> Figures {
        let (own, members) = (self.site.identity.member_id, Arc::clone(&self.roster.borrow().configuration));
        let mut figures = Figures {
            log_bytes: self.site.timings.log_bytes.load(Relaxed),
            memory_bytes: self.active.lock().values().map(|slot| self.memory_of(&slot.shared())).sum(),
            memory_bytes_max: self.site.memory_bytes_max.load(Relaxed),
            requests: self.requests.load(Relaxed),
            ..Figures::default()
        };
        figures.count_voters(&self.directory_replica().configuration.voters);
        for record in self.records() {
            let replica = self.replica(record.id);
            figures.bytes += replica.bytes;
            figures.deleted += u64::from(matches!(record.state, State::Deleted { .. }));
            if record.state == State::Serving {
                let has_state = !replica.configuration.voters.is_empty();
                figures.count_voters(&replica.configuration.voters);
                figures.serving += 1;
                figures.full += u64::from(replica.is_full);
                figures.open += u64::from(replica.is_open);
                figures.led += u64::from(replica.leader == Some(own));
                figures.leaderless += u64::from(replica.leader.is_none());
                figures.troubled +=
                    u64::from(replica.is_repairing || replica.trouble.is_some() || replica.port_trouble.is_some());
                figures.moving += u64::from(!has_state || replica.configuration.voters != members.voters);
            }
        }
        figures
    }
}
