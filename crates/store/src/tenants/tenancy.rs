//! Joins the tenants to a real member. Until the cluster has a directory of tenants, this is one task that waits.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::{Event, Inbox, Runtime, Workers};
use kontiki_raft::{Configuration, GroupId, NodeId};
use kontiki_sync::Mutex;
use kontiki_transport::{Frame, Received, Transport};
use kontiki_world::DirectoryLock;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::error::TenantError;
use super::host::{Host, HostOptions, HostParts};
use super::machine::TenantMachine;
use super::membership::Roster;
use super::site::{COMPARED_AFTER, IDLE_TIMEOUT_MS_DEFAULT, MEMORY_BYTES_DEFAULT, MemberName, Template};
use crate::bootstrap;
use crate::entry::GROUP;
use crate::error::{StartError, StopReason, StoreError};
use crate::level::Feature;
use crate::mailbox::Request;
use crate::store::{Pending, SpaceWaits, Store, Tenancy};
use crate::upkeep::Task;

/// Engines talk to each other in the name of this group.
const ENGINE: GroupId = GroupId(u64::MAX);
/// Between members, the engines of the tenants use this number instead, because they share the connections with the default tenant's.
const TENANTS_ENGINE: GroupId = GroupId(u64::MAX - 1);

fn rename(frame: &mut Frame, from: GroupId, to: GroupId) {
    if let Frame::Call { group, .. } | Frame::Forward { group, .. } = frame
        && *group == from
    {
        *group = to;
    }
}

/// Gives the engine of the tenants its part of what arrives from other members.
#[derive(Debug, Default)]
pub(crate) struct Router(OnceLock<Arc<Inbox<TenantMachine>>>);

impl Router {
    /// Returns what is for the default tenant, if there is anything.
    pub fn deliver(&self, received: Vec<Received>) -> Option<Vec<Received>> {
        let Some(inbox) = self.0.get() else { return Some(received) };
        let (mut default, mut tenants) = (Vec::new(), Vec::new());
        for news in received {
            match news {
                Received::Frame { from, mut frame } if ![GROUP, ENGINE].contains(&frame.group()) => {
                    rename(&mut frame, TENANTS_ENGINE, ENGINE);
                    tenants.push(Received::Frame { from, frame });
                }
                Received::Connected(peer) => {
                    [&mut default, &mut tenants].into_iter().for_each(|to| to.push(Received::Connected(peer)))
                }
                Received::Suspect(peer) => {
                    [&mut default, &mut tenants].into_iter().for_each(|to| to.push(Received::Suspect(peer)))
                }
                Received::Frame { .. } | Received::Refused { .. } => default.push(news),
            }
        }
        if !tenants.is_empty() {
            inbox.post(Event::Received(tenants));
        }
        (!default.is_empty()).then_some(default)
    }
}

/// What ends with the member.
#[derive(Debug)]
struct Running {
    /// Dropped before the threads are joined.
    waits: SpaceWaits,
    runtime: Runtime<TenantMachine>,
    tasks: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Member {
    host: watch::Sender<Option<Arc<Host>>>,
    running: Mutex<Option<Running>>,
    transport: Arc<Transport>,
    member_id: u64,
    is_strict: AtomicBool,
    memory_bytes_max: Arc<AtomicU64>,
    idle_timeout_ms: Arc<AtomicU64>,
}

/// The tenants of a member, which may have none yet.
#[derive(Clone, Debug)]
pub struct Tenants {
    store: Store,
    member: Arc<Member>,
}

impl Store {
    /// The other tenants of this member. None if this store is one of them, or was not started by [`Store::start`].
    #[doc(hidden)]
    #[must_use]
    pub fn tenants(&self) -> Option<Tenants> {
        let tenancy: Arc<dyn Any + Send + Sync> = self.0.tenancy.get()?.clone();
        Some(Tenants { store: self.clone(), member: tenancy.downcast().ok()? })
    }
}

impl Tenants {
    /// Sets the memory that the open tenants should take together.
    pub fn set_memory(&self, bytes: u64) {
        self.member.memory_bytes_max.store(bytes, Relaxed);
    }

    /// Sets how long an unused tenant stays open before it becomes dormant.
    pub fn set_idle_timeout(&self, timeout: Duration) {
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self.member.idle_timeout_ms.store(millis, Relaxed);
    }

    /// Turns on strict identity mode.
    pub fn set_strict(&self) {
        self.member.is_strict.store(true, Relaxed);
        if let Some(host) = self.running() {
            host.is_strict.store(true, Relaxed);
        }
    }

    /// The tenants, if they run now.
    #[must_use]
    pub fn running(&self) -> Option<Arc<Host>> {
        self.member.host.borrow().clone()
    }

    /// Whether this member knows that the cluster has tenants. They may not run yet.
    #[must_use]
    pub fn are_founded(&self) -> bool {
        self.store.0.link.founders.borrow().is_some()
    }

    /// Whether the cluster has tenants, but this member has not read the tenant directory since it started.
    #[must_use]
    pub fn are_unknown(&self) -> bool {
        self.are_founded() && self.running().is_none_or(|host| *host.revision.borrow() == 0)
    }

    /// Waits until the tenants are no longer [unknown](Tenants::are_unknown). False after the request timeout.
    pub async fn until_known(&self) -> bool {
        let parts = &*self.store.0;
        let read = async { self.until_running().await.until_seen(1).await };
        !self.are_unknown() || matches!(parts.within(parts.request_timeout, read).await, Some(Ok(())))
    }

    /// Waits until the cluster has tenants, perhaps for ever.
    pub async fn until_running(&self) -> Arc<Host> {
        let mut host = self.member.host.subscribe();
        let host = host.wait_for(Option::is_some).await.ok().and_then(|host| host.clone());
        host.expect("this holds the sender, and has waited for a host")
    }

    /// The tenants. None if the cluster has never had one.
    ///
    /// # Errors
    /// If the cluster has no quorum.
    pub async fn host(&self) -> Result<Option<Arc<Host>>, TenantError> {
        if let Some(host) = self.running() {
            return Ok(Some(host));
        }
        let parts = &*self.store.0;
        self.store.read_barrier().await?;
        if parts.link.founders.borrow().is_none() {
            return Ok(None);
        }
        let starting = || TenantError::Unavailable("the member is still opening its tenants".to_owned());
        parts.within(parts.request_timeout, self.until_running()).await.map(Some).ok_or_else(starting)
    }

    /// Gives the cluster a directory of tenants.
    ///
    /// # Errors
    /// If the cluster has no quorum, or its feature level is too low.
    pub async fn found(&self) -> Result<Arc<Host>, TenantError> {
        if let Some(host) = self.host().await? {
            return Ok(host);
        }
        self.store.require(Feature::Tenants).await.map_err(TenantError::LevelTooLow)?;
        let parts = &*self.store.0;
        let cluster = Arc::clone(&parts.link.configuration.borrow());
        let mut founders = Configuration::of(cluster.voters.iter().copied());
        cluster.voters.iter().for_each(|id| founders.set_attributes(*id, cluster.attributes(*id)));
        parts.inbox.post(Request::Propose(bootstrap::encode_entry(
            parts.identity.member_id,
            parts.link.token(),
            &founders,
        )));
        parts.within(parts.request_timeout, self.until_running()).await.ok_or(StoreError::Timeout.into())
    }
}

/// Gives a store its tenants. The task starts them when the cluster has any, and then tells them of its members.
pub(crate) fn attach(
    store: &Store,
    template: Template,
    transport: Arc<Transport>,
    router: Arc<Router>,
    lock: Arc<DirectoryLock>,
) -> Task {
    let member = Arc::new(Member {
        host: watch::Sender::new(None),
        running: Mutex::new(None),
        transport,
        member_id: store.0.identity.member_id,
        is_strict: AtomicBool::new(false),
        memory_bytes_max: Arc::new(AtomicU64::new(MEMORY_BYTES_DEFAULT)),
        idle_timeout_ms: Arc::new(AtomicU64::new(IDLE_TIMEOUT_MS_DEFAULT)),
    });
    store.0.tenancy.get_or_init(|| member.clone());
    let store = store.clone();
    Box::pin(async move {
        let link = &store.0.link;
        let founders =
            link.founders.subscribe().wait_for(Option::is_some).await.ok().and_then(|founders| founders.clone());
        let Some(founders) = founders else { return };
        let (mut configuration, mut described) = (link.configuration.subscribe(), link.members_changed.subscribe());
        let roster = watch::Sender::new(roster_of(&store).unwrap_or_default());
        let runtime = tokio::runtime::Handle::current();
        let options = HostOptions {
            member_dir: store.0.data_dir.join("member"),
            lock,
            cluster_id: store.0.identity.cluster_id,
            member_id: store.0.identity.member_id,
            incarnation: store.0.identity.incarnation,
            founders,
            roster: roster.subscribe(),
            levels: store.0.levels.clone(),
            member_name: member_name(&store),
            template,
            memory_bytes_max: Arc::clone(&member.memory_bytes_max),
            idle_timeout_ms: Arc::clone(&member.idle_timeout_ms),
            open_after_write: COMPARED_AFTER,
            environment: store.0.environment.clone(),
            spawn: Arc::new(move |task| drop(runtime.spawn(task))),
            apply_in_background: Arc::clone(&store.0.environment.aside),
        };
        let Ok(opened) = tokio::task::spawn_blocking(move || Host::open(options)).await else { return };
        if let Err(error) = opened.and_then(|parts| member.run(parts, &router, &store)) {
            return link.fail(StopReason::Engine(format!("cannot open the tenants: {error}")));
        }
        loop {
            tokio::select! {
                changed = configuration.changed() => if changed.is_err() { return },
                changed = described.changed() => if changed.is_err() { return },
            }
            roster_of(&store).into_iter().for_each(|now| drop(roster.send_replace(now)));
        }
    })
}

fn member_name(store: &Store) -> MemberName {
    let parts = Arc::downgrade(&store.0); // weak, because the store holds the tenants
    Arc::new(move |id| parts.upgrade().map_or_else(|| format!("{:x}", id.0), |parts| Store::of(parts).member_name(id)))
}

/// None while the state cannot be read.
fn roster_of(store: &Store) -> Option<Roster> {
    let configuration = Arc::clone(&store.0.link.configuration.borrow());
    let removed = store.member_list_of(&configuration).ok().filter(|_| store.check_state().is_ok())?.removed;
    Some(Roster { configuration, removed })
}

impl Member {
    fn run(&self, parts: HostParts, router: &Router, store: &Store) -> Result<(), StartError> {
        let HostParts { host, mut engine, inbox, tasks, waits } = parts;
        router.0.get_or_init(|| Arc::clone(&inbox));
        let connected = self.transport.statistics().into_iter().filter(|(_, peer)| peer.connected);
        inbox.post(Event::Received(connected.map(|(id, _)| Received::Connected(id)).collect()));
        let (transport, link) = (Arc::clone(&self.transport), Arc::clone(&store.0.link));
        let send = move |to, mut frames: Vec<Frame>| {
            frames.iter_mut().for_each(|frame| rename(frame, ENGINE, TENANTS_ENGINE));
            transport.send_batched(to, &frames);
        };
        let failed = move |error| link.fail(StopReason::Engine(format!("tenants: {error}")));
        let (clock, timings) = (Arc::clone(&host.site.environment.clock), Arc::clone(&host.site.timings));
        // Each tenant has its own files, so their checkpoints are independent.
        engine.use_workers(Workers::for_this_machine().with_parallel_checkpoints());
        let runtime = Runtime::start_with(engine, inbox, send, clock, timings, failed)
            .map_err(|source| StartError::Io { action: "start threads for", path: host.site.dir.clone(), source })?;
        *self.running.lock() = Some(Running { waits, runtime, tasks: tasks.into_iter().map(tokio::spawn).collect() });
        // Under the lock, so that `set_strict` either comes before this or finds the host.
        self.host.send_modify(|running| {
            host.is_strict.store(self.is_strict.load(Relaxed), Relaxed);
            *running = Some(host);
        });
        Ok(())
    }

    fn is_connected(&self, id: u64) -> bool {
        id == self.member_id || self.transport.statistics().get(&NodeId(id)).is_some_and(|peer| peer.connected)
    }
}

impl Tenancy for Member {
    fn prepare_removal(&self, member: u64) -> Pending<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let Some(host) = self.host.borrow().clone() else { return Ok(()) };
            let members = host.roster.borrow().configuration.members();
            let connected: Vec<u64> = members.into_iter().map(|id| id.0).filter(|id| self.is_connected(*id)).collect();
            host.prepare_removal(member, |id| connected.contains(&id)).await.map_err(|error| match error {
                TenantError::Store(error) => error,
                error => StoreError::Storage(error.to_string()),
            })
        })
    }

    fn stop(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let (host, running) = (self.host.borrow().clone(), self.running.lock().take());
            let (Some(host), Some(Running { waits, runtime, tasks })) = (host, running) else { return };
            let site = &host.site;
            if self.transport.statistics().values().any(|peer| peer.connected) {
                kontiki_engine::hand_over(
                    &host.orders,
                    &host.inbox,
                    &*site.environment.clock,
                    site.template.election_timeout,
                )
                .await;
            }
            tasks.iter().for_each(JoinHandle::abort);
            drop(waits);
            if let Err(error) = tokio::task::spawn_blocking(move || drop(runtime)).await {
                tracing::error!(%error, "a thread of the tenant engine panicked");
            }
        })
    }
}
