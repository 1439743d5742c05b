//! What the state machine of a tenant shares with its clients and with the tasks of the host. Only the state machine decides when
//! the store is opened and closed. Others leave their wishes here, and [poke](Slot::poke) it.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::StateMachine;
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_sync::{Mutex, MutexGuard};
use kontiki_transport::PeerStatistics;
use kontiki_world::before;
use tokio::sync::{Notify, watch};

use super::backup_age::BackupTracker;
use super::cpu::RangeWrites;
use super::effort::Breadth;
use super::error::TenantError;
use super::files::{Files, OpenError};
use super::open_tenant::OpenTenant;
use super::site::Site;
use crate::catalog::{DIRECTORY, Limits, Record};
use crate::data_dir::{HistoryId, Identity, LineageName};
use crate::environment::Peers;
use crate::error::StoreError;
use crate::link::Link;
use crate::machine::{MachineOptions, StoreMachine};
use crate::mailbox::{Mailbox, Request};
use crate::options::{AutoCompaction, MembershipOptions, Upkeep};
use crate::store::{Parts, Store};
use crate::upkeep;
use crate::watch::Hub;

/// The directory keeps this many revisions, for members whose view of it is behind.
const DIRECTORY_REVISIONS: i64 = 1_000;

/// The pauses of a checkpoint let the requests of other tenants through, but hold up their checkpoints.
const RESTS_PER_MIB: Duration = Duration::from_millis(50);

/// The slots whose stores are open or are being opened. Only these need a timer.
pub(super) type Active = Mutex<BTreeMap<u64, Arc<Slot>>>;

/// A tenant at one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// Its leader, if one is known.
    pub leader: Option<u64>,
    /// The members of its group, as far as they are applied. Empty without a state.
    pub configuration: Arc<Configuration>,
    /// Its revision.
    pub revision: i64,
    /// The index of the last entry that may have changed its state. At first, it is that of the checkpoint.
    pub last_command: u64,
    /// Its place when it last became dormant, if it has done so.
    pub saved_place: Option<kontiki_history::Place>,
    /// The size of its state.
    pub bytes: u64,
    /// True if it has the alarm NOSPACE.
    pub is_full: bool,
    /// False while it is dormant.
    pub is_open: bool,
    /// Calls since the member's start.
    pub requests: u64,
    /// Those of them that had to wait because of the limits.
    pub delayed: u64,
    /// Calls in the last ten seconds or so.
    pub recent_requests: u64,
    /// True while it is damaged, and waits for the data of other members.
    pub is_repairing: bool,
    /// Why it cannot be served here, if that needs an operator.
    pub trouble: Option<String>,
    /// Why this member cannot open its port.
    pub port_trouble: Option<String>,
    /// Why this member's last attempt to back it up has failed.
    pub backup_trouble: Option<String>,
}

/// A store that is open, for its clients.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub store: Store,
    /// Becomes true when the store is closed.
    pub closed: watch::Receiver<bool>,
    /// What the server keeps for the tenant while it is open.
    pub attachment: Arc<OnceLock<Arc<dyn Any + Send + Sync>>>,
    /// Whether the site's observer has been told of this session.
    pub is_observed: Arc<AtomicBool>,
}

/// A store that a worker has opened, for the state machine.
pub(super) struct Opened {
    pub machine: StoreMachine,
    pub session: Session,
    pub close: watch::Sender<bool>,
}

/// The part of a slot that changes.
#[derive(Default)]
pub(super) struct Shared {
    pub replica: Replica,
    pub session: Option<Session>,
    /// The result of a worker, with the [generation](Files::generation) for which it holds.
    pub delivery: Option<(u64, Result<Opened, OpenError>)>,
    /// A client waits for the store.
    pub is_wanted: bool,
    /// The store stays open until then.
    pub keep_until: Duration,
    /// When the state machine needs its next tick.
    pub due: Option<Duration>,
    /// Memory is short, so the state machine should make a checkpoint.
    pub must_save: bool,
    pub unsaved_bytes: u64,
    /// The time spent applying commands that the server has not charged to the tenant yet.
    pub apply_time: Duration,
    pub range_writes: [RangeWrites; Breadth::COUNT],
    /// The state has had everything that was committed when this process started.
    pub has_caught_up: bool,
    /// The engine has the replica, or the order to create it.
    pub is_created: bool,
    pub is_removed: bool,
    /// A member that has just become a voter while this one led.
    pub promoted: Option<NodeId>,
    /// [`Replica::requests`] when [`Replica::recent_requests`] was last computed.
    pub counted_requests: u64,
    pub backups: BackupTracker,
    /// If this member writes the change log: the time up to which it is complete, and whether later changes wait.
    pub change_log: Option<(Duration, bool)>,
    pub writes_change_log_since: Option<Duration>,
    /// Why the last attempt to write the change log has failed.
    pub change_log_failure: Option<String>,
    /// Since when every attempt to take a backup has failed.
    pub backup_fails_since: Option<Duration>,
}

/// A tenant at this member.
pub(super) struct Slot {
    pub id: u64,
    pub site: Arc<Site>,
    pub files: Mutex<Files>,
    /// None until the directory is read, and after the tenant is removed from it.
    pub record: watch::Sender<Option<Arc<Record>>>,
    shared: Mutex<Shared>,
    /// Wakes clients when the store is open, or will not be.
    pub changed: Notify,
}

impl std::fmt::Debug for Slot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Slot({:x})", self.id)
    }
}

impl Slot {
    pub fn new(site: &Arc<Site>, id: u64) -> Arc<Slot> {
        let (files, record) = (Mutex::new(site.files(id)), watch::Sender::new(None));
        Arc::new(Slot { id, site: Arc::clone(site), files, record, shared: Mutex::default(), changed: Notify::new() })
    }

    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    /// The name for the log.
    pub fn name(&self) -> String {
        match &*self.record.borrow() {
            Some(record) => record.name.clone(),
            None if self.id == DIRECTORY => "(tenant directory)".to_owned(),
            None => format!("{:x}", self.id),
        }
    }

    /// The tenant's CPU limit. Zero means none.
    pub fn cpu_percent(&self) -> u32 {
        self.record.borrow().as_ref().map_or(0, |record| record.limits.cpu_percent)
    }

    pub fn post(&self, request: Request) -> bool {
        self.site.engine.post(GroupId(self.id), request)
    }

    /// Makes the engine call the state machine, even if its group sleeps.
    pub fn poke(&self) {
        self.post(Request::Read);
    }

    /// Takes a new record. Its limits hold at once.
    pub fn set_record(&self, record: Option<Arc<Record>>) {
        self.record.send_replace(record);
        let mut shared = self.shared();
        if let Some(session) = &shared.session {
            self.apply_limits(&session.store);
        }
        // Only an open tenant lowers its alarm, and the quota may have grown.
        if shared.replica.is_full {
            (shared.is_wanted, shared.keep_until) =
                (shared.session.is_none(), self.site.now() + self.site.idle_timeout());
            drop(shared);
            self.poke();
        }
    }

    pub fn apply_limits(&self, store: &Store) {
        let limits = self.record.borrow().as_ref().map(|record| record.limits);
        let Some(Limits { quota_bytes, watches, .. }) = limits else { return };
        let quota = quota_bytes.map_or(self.site.template.quota, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        store.0.quota.store(quota, Relaxed);
        store.0.is_quota_common.store(quota_bytes.is_some(), Relaxed);
        // The watch of the change log is not the tenant's.
        let own_watches = usize::from(watches > 0 && self.site.observer.get().is_some());
        store.0.link.hub.limit_watches(watches as usize + own_watches);
    }

    /// What the store does without being asked.
    pub fn upkeep(&self) -> Upkeep {
        let upkeep = self.site.template.upkeep;
        if self.id == DIRECTORY {
            return Upkeep { auto_compaction: Some(AutoCompaction::Revisions(DIRECTORY_REVISIONS)), ..upkeep };
        }
        upkeep
    }

    /// The store, which is opened if necessary. It stays open for `keep`, and for as long as the result exists.
    pub async fn session(&self, keep: Duration) -> Result<Session, TenantError> {
        let deadline = self.site.now() + self.site.template.request_timeout;
        let (session, has_caught_up) = loop {
            let changed = self.changed.notified();
            {
                let mut shared = self.shared();
                shared.keep_until = shared.keep_until.max(self.site.now() + keep);
                if let Some(trouble) = &shared.replica.trouble {
                    return Err(TenantError::Unavailable(trouble.clone()));
                }
                if let Some(session) = &shared.session {
                    break (session.clone(), shared.has_caught_up);
                }
                if shared.is_removed {
                    return Err(StoreError::Stopped.into());
                }
                shared.is_wanted = true;
            }
            self.poke();
            let late = || TenantError::Unavailable("the member does not have the tenant's data yet".to_owned());
            before(&*self.site.environment.clock, deadline, changed).await.ok_or_else(late)?;
        };
        if !has_caught_up {
            // Before this, the state may be older than what clients have seen at this member.
            session.store.read_barrier().await?;
            self.shared().has_caught_up = true;
        }
        Ok(session)
    }

    /// Opens the state, and makes a store of it. This blocks.
    pub fn open(&self, files: &mut Files) -> Result<Opened, OpenError> {
        let Site { template, environment, .. } = &*self.site;
        let (kv, state) = files.open(self.site.kv_options())?;
        let hub = Hub::new(kv.revision(), template.watch).sharing(Arc::clone(&self.site.queued));
        let link = Link::new(kv.reader(), environment.entropy.draw(), hub, Arc::default());
        let link = Arc::new(link.with_token_ttl(template.auth.token_ttl));
        // The ID is never used again, so it also names the tenant's one history.
        link.hear_lineage_name(HistoryId::new(self.id).map(|id| LineageName { index: 0, id }));
        link.backups.branch.store(1, Relaxed);
        link.caught_up.send_replace(true); // clients get the store only after that
        link.rests_per_mib.get_or_init(|| RESTS_PER_MIB);
        let aside = Arc::clone(&environment.aside);
        let options = MachineOptions {
            member_id: self.site.identity.member_id,
            origin: 0,
            data_dir: self.site.dir.clone(),
            state,
            kv: template.kv,
            election_timeout: template.election_timeout,
            request_timeout: template.request_timeout,
            discard: Box::new(move |retired| aside(Box::new(move || drop(retired)))),
            clock: Arc::clone(&environment.clock),
            entropy: Arc::clone(&environment.entropy),
            lease_error: template.upkeep.lease_error,
        };
        let machine = StoreMachine::new(options, kv, Arc::clone(&link), false)
            .map_err(|error| OpenError::Damaged(error.reason))?;
        if machine.checkpointed().configuration.voters.is_empty() {
            return Err(OpenError::Damaged("the file is empty".to_owned()));
        }
        let (close, closed) = watch::channel(false);
        let session = Session {
            store: self.store(link, closed.clone()),
            closed,
            attachment: Arc::default(),
            is_observed: Arc::default(),
        };
        // Before the store applies an entry, so that the observer sees every change when it happens.
        self.tell_observer(&session, false);
        Ok(Opened { machine, session, close })
    }

    /// Tells the site's observer, once, that the tenant is open.
    pub fn tell_observer(&self, session: &Session, is_observed_late: bool) {
        let Some(observer) = self.site.observer.get() else { return };
        if session.is_observed.swap(true, Relaxed) || self.id == DIRECTORY {
            return;
        }
        self.apply_limits(&session.store);
        let has_caught_up = self.shared().has_caught_up;
        let parts = Arc::downgrade(&session.store.0);
        let mut closed = session.closed.clone();
        let task = observer(OpenTenant { id: self.id, has_caught_up, is_observed_late, parts, closed: closed.clone() });
        (self.site.spawn)(Box::pin(async move {
            tokio::select! {
                biased;
                _ = closed.wait_for(|closed| *closed) => {}
                () = task => {}
            }
        }));
    }

    fn store(&self, link: Arc<Link>, closed: watch::Receiver<bool>) -> Store {
        let Site { template, environment, identity, .. } = &*self.site;
        let parts = Parts {
            identity: Identity { cluster_id: self.id, ..identity.clone() },
            data_dir: self.site.dir.clone(),
            link,
            inbox: Box::new(TenantMailbox { group: GroupId(self.id), site: Arc::clone(&self.site), closed }),
            engine: None,
            tenancy: OnceLock::new(),
            levels: self.site.levels.clone(),
            environment: environment.clone(),
            peers: Arc::new(NoPeers),
            timings: Arc::clone(&self.site.timings),
            election_timeout: template.election_timeout,
            request_timeout: template.request_timeout,
            request_bytes_max: template.request_bytes_max,
            quota: AtomicI64::new(if self.id == DIRECTORY { 0 } else { template.quota }),
            is_quota_common: false.into(),
            auth: self.site.auth.for_tenant(environment),
            progress_interval: template.progress_interval,
            membership: MembershipOptions::default(),
            logged: None,
            running: Mutex::new(None),
        };
        Store::of(Arc::new(parts))
    }

    /// Runs the tasks of a store until it is closed.
    pub fn spawn_tasks(&self, session: &Session) {
        for task in upkeep::tenant_tasks(&session.store, self.upkeep()) {
            let mut closed = session.closed.clone();
            (self.site.spawn)(Box::pin(async move {
                tokio::select! {
                    biased;
                    _ = closed.wait_for(|closed| *closed) => {}
                    () = task => {}
                }
            }));
        }
    }
}

/// Clients never run the turns of the shared engine, which would let the work of others delay them.
#[derive(Debug)]
struct TenantMailbox {
    group: GroupId,
    site: Arc<Site>,
    closed: watch::Receiver<bool>,
}

impl Mailbox for TenantMailbox {
    /// A store that is closed would never hear the result.
    fn post(&self, request: Request) -> bool {
        !*self.closed.borrow() && self.site.engine.post(self.group, request)
    }
}

/// The connections between the members are not a tenant's business.
#[derive(Debug)]
struct NoPeers;

impl Peers for NoPeers {
    fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics> {
        BTreeMap::new()
    }

    fn set_members(&self, _others: Vec<(NodeId, Vec<String>)>, _removed: BTreeSet<NodeId>) {}

    fn shutdown(&self) {}
}
