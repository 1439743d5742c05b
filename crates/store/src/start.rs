//! Opens a data directory, or joins a running cluster, and starts the member. Each step has its own error messages.

use std::net::IpAddr;
use std::num::NonZeroU8;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_engine::level::{LevelPolicy, Levels};
use kontiki_engine::{Engine, EngineError, Event, GroupStart, Inbox, Runtime, StateMachine, Timings};
use kontiki_kv::{Kv, Options as KvOptions};
use kontiki_log::{Contents, Finding, Log};
use kontiki_raft::{Attributes, Configuration, NodeId};
use kontiki_sync::Mutex;
use kontiki_transport::{Identity as PeerIdentity, Options as TransportOptions, Received, Tend, Transport};
use kontiki_world::{DirectoryLock, Disk, RealDisk};
use tokio::sync::{mpsc, watch};

use crate::auth;
use crate::data_dir::{self, Identity, LineageFile, Paths, StateDir, log_identity};
use crate::duties::PeerTls;
use crate::entry::GROUP;
use crate::environment::{Dialing, Peers, Surroundings};
use crate::error::{StartError, StopReason};
use crate::level;
use crate::link::Link;
use crate::machine::{CATCH_UP_BYTES_MAX, Discard, MachineOptions, StoreMachine};
use crate::membership::{MemberList, addresses};
use crate::options::Options;
use crate::status::FILES_GONE;
use crate::store::{Parts, Running, SpaceWaits, Store};
use crate::upkeep::{self, Task};
use crate::watch::Hub;

use self::claim::StartedMarker;
use self::flags::FirstFlags;
use self::join::{JOIN_TIMEOUT, Joined};
use self::rejections::Rejection;
use crate::mailbox::SoleGroup;
use crate::tenants::{self, Router};

mod claim;
mod etcd_probe;
mod flags;
mod force;
pub(crate) mod former_peers;
mod join;
pub(crate) mod logged_urls;
pub(crate) mod rebuilding;
mod rejections;

/// Further options for starting a member. Begin with the default, and change what you need.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// The local address of connections to other members.
    pub local_address: Option<IpAddr>,
    /// `--hold-feature-level`.
    pub holds_feature_level: bool,
    /// `--leader-priority`. `None` is the default of 100. A member with 0 would never stand for election, although it may be the
    /// only one that has a committed entry.
    pub leader_priority: Option<NonZeroU8>,
}

impl Store {
    /// Starts a member. Must be called in a tokio runtime. Connections and tasks run there, and the engine has its own
    /// threads.
    ///
    /// # Errors
    /// If the flags, the data directory or the operating system do not allow it. The text says what is wrong, where,
    /// and what to do.
    pub async fn start(options: Options) -> Result<Store, StartError> {
        Store::start_from(options, None).await
    }

    /// The same, but connections to other members come from this local address, if one is given.
    ///
    /// # Errors
    /// As for [`Store::start`].
    pub async fn start_from(options: Options, local_address: Option<IpAddr>) -> Result<Store, StartError> {
        Store::start_with(options, StartOptions { local_address, ..StartOptions::default() }).await
    }

    /// Starts a member with further options.
    ///
    /// # Errors
    /// As for [`Store::start`].
    pub async fn start_with(options: Options, further: StartOptions) -> Result<Store, StartError> {
        Store::start_boxed(options, further).await
    }

    /// A future is compiled in the crate that makes a trait object of it. Without this, that would be the crate of each caller.
    #[inline(never)]
    fn start_boxed(
        options: Options,
        further: StartOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Store, StartError>> + Send>> {
        Box::pin(Store::open_and_start(options, further))
    }

    async fn open_and_start(options: Options, further: StartOptions) -> Result<Store, StartError> {
        let StartOptions { local_address, holds_feature_level, leader_priority } = further;
        let policy = LevelPolicy { is_held: holds_feature_level, ..LevelPolicy::default() };
        let environment = Surroundings::real();
        data_dir::check(&options.data_dir, &Paths::of(&options))?;
        let dialing = Dialing { connector: options.peer_connector.clone(), local_address };
        let joined = join(&options, &dialing).await?;
        // This reads files and may replay a log, so it must not block a thread that serves connections.
        let opened = tokio::task::spawn_blocking(move || {
            Paths::of(&options).make_private(&options.data_dir)?;
            let opened = open_as(options, joined, environment, policy)?;
            data_dir::make_familiar(&opened.options);
            Ok::<Opened, StartError>(opened)
        });
        let opened = opened.await;
        let opened =
            opened.map_err(|error| StartError::Configuration(format!("could not open the store: {error}")))??;
        opened.run(dialing, leader_priority.map_or(Attributes::PRIORITY, NonZeroU8::get))
    }
}

/// A member whose files are open.
#[derive(Debug)]
pub struct Opened {
    options: Options,
    auth: auth::Settings,
    identity: Identity,
    lineage: LineageFile,
    boot: u64,
    lock: Arc<DirectoryLock>,
    marker: Option<StartedMarker>,
    engine: Engine<StoreMachine>,
    levels: Levels,
    link: Arc<Link>,
    environment: Surroundings,
    waits: SpaceWaits,
}

/// The parts of a member, for programs that run them themselves: the engine, its inbox, and the tasks.
pub struct MemberParts {
    /// Does what Raft decides.
    pub engine: Engine<StoreMachine>,
    /// Events for the engine.
    pub inbox: Arc<Inbox<StoreMachine>>,
    /// The handle.
    pub store: Store,
    /// To be run beside the engine.
    pub tasks: Vec<Task>,
    /// Receives the time that the disk needs.
    pub timings: Arc<Timings>,
    waits: SpaceWaits,
    lock: Arc<DirectoryLock>,
}

impl std::fmt::Debug for MemberParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberParts").field("engine", &self.engine).finish_non_exhaustive()
    }
}

impl MemberParts {
    /// Returns a function that records if the writes of the state are held back because the disk is full. It is for
    /// programs in which a write cannot wait itself.
    pub fn hold(&self) -> impl Fn(bool) + Send + 'static {
        let state = self.waits.0.clone();
        move |held| state.hold(held)
    }
}

/// How long to ask the others if an earlier start has already written an identity.
const CORRECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks a running cluster who this member is, if it joins one and does not know yet.
async fn join(options: &Options, dialing: &Dialing) -> Result<Option<Joined>, StartError> {
    if options.new_cluster || options.force_new_cluster {
        return Ok(None);
    }
    let paths = Paths::of(options);
    let exists = |path: &Path| {
        let io = |source| StartError::Io { action: "access", path: path.to_owned(), source };
        RealDisk.exists(path).map_err(io)
    };
    if !exists(&paths.identity)? {
        return join::join(options, dialing, JOIN_TIMEOUT).await.map(Some);
    }
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let logged = tokio::task::spawn_blocking(move || data_dir::unused::logged(&disk, &paths)).await;
    if logged.unwrap_or(Contents::Entries) == Contents::Entries {
        return Ok(None);
    }
    // No earlier start has received data. Perhaps the state was "new" by mistake, or the member was added again since.
    Ok(join::join(options, dialing, CORRECTION_TIMEOUT).await.ok())
}

/// Opens a member's files, and does nothing else.
///
/// # Errors
/// As for [`Store::start`].
pub fn open(options: Options, environment: Surroundings) -> Result<Opened, StartError> {
    open_with_policy(options, environment, LevelPolicy::default())
}

/// The same for the simulator, whose members support different feature levels.
///
/// # Errors
/// As for [`Store::start`].
pub fn open_with_policy(
    options: Options,
    environment: Surroundings,
    policy: LevelPolicy,
) -> Result<Opened, StartError> {
    open_as(options, None, environment, policy)
}

fn open_as(
    mut options: Options,
    joined: Option<Joined>,
    mut environment: Surroundings,
    policy: LevelPolicy,
) -> Result<Opened, StartError> {
    let Surroundings { disk, entropy, .. } = &environment;
    let auth = auth::Settings::new(&options.auth, &environment)?;
    let paths = Paths::of(&options);
    let io = |action, path: &Path| {
        let path = path.to_owned();
        move |source| StartError::Io { action, path, source }
    };
    // This refuses a directory from a later feature level before anything in it is changed.
    if Identity::read_supporting(&**disk, &paths.identity, policy.supported)?.is_none() {
        if options.force_new_cluster {
            return Err(force::nothing_to_force(&options));
        }
        claim::first(disk, &options, joined.as_ref(), &**entropy)?; // fails before anything is created
    }
    disk.create_dir_all(&paths.member).map_err(io("create", &paths.member))?;
    let lock = Arc::new(data_dir::lock(&**disk, &options.data_dir, &paths.member)?);
    environment.disk = lock.fence(environment.disk);
    let Surroundings { disk, clock, entropy, aside, .. } = &environment;
    options.force_new_cluster = force::is_wanted(&**disk, &options, &paths)?;
    let mut identity = claim::identify(disk, &options, &paths, &lock, joined.as_ref(), &**entropy, policy.supported)?;
    disk.create_dir_all(&paths.log).map_err(io("create", &paths.log))?;
    let log_options = options.tuning.log;
    let (log, mut recovered) = Log::open(disk.clone(), &paths.log, log_identity(&identity), log_options)?;
    for finding in log.findings() {
        match finding {
            Finding::Cut { .. } => tracing::info!(
                %finding,
                "recovering the write-ahead log"
            ), // no damage: a crash may leave this
            damage => tracing::warn!(finding = %damage, "recovering the write-ahead log"),
        }
    }
    if options.force_new_cluster {
        if recovered.is_empty() {
            return Err(force::nothing_to_force(&options));
        }
        force::warn_of_force(&identity);
    }
    identity.logged_urls = logged_urls::logged_urls(&log);
    let marker = claim::check_log(disk, &paths, recovered.is_empty(), &lock)?;
    let state = StateDir::open(disk.clone(), &paths.state, lock.clone()).map_err(io("open", &paths.state))?;
    let state = state.beside_log(&paths.log);
    let waits = SpaceWaits(state.clone());
    let aside = aside.clone();
    let discard: Discard = Box::new(move |retired| aside(Box::new(move || drop(retired))));
    let mut lineage = LineageFile::read(&**disk, &paths).map_err(io("read", &paths.history))?;
    let (machine, link, boot) = open_state(state, &options, &identity, lineage.origin, discard, &environment)?;
    claim::check_state(&paths, &machine.checkpointed(), link.reader().revision(), &log)?;
    if !recovered.is_empty() {
        claim::check_owner(&paths, &identity, &machine.checkpointed(), &log)?;
    }
    if options.force_new_cluster && link.configuration.borrow().members() != [NodeId(identity.member_id)] {
        former_peers::record(&**disk, &paths, &identity, &link).map_err(io("write", &paths.former_peers))?;
        force::begin_lineage(&environment, &paths, &mut identity, &mut lineage)?;
        force::leave_members_behind(&**disk, &paths, &identity, &link)?;
    }
    link.hear_lineage_name(lineage.name);
    let mut engine = Engine::new(NodeId(identity.member_id), log, options.engine_settings(), clock.now());
    engine.remember_forks(disk.clone(), &paths.member).map_err(io("read the split-brain records in", &paths.member))?;
    let start = GroupStart {
        group: GROUP,
        configuration: founders(&options, &identity),
        incarnation: Some(identity.incarnation),
        seed: entropy.draw(),
        force_new_cluster: options.force_new_cluster,
    };
    engine.add_group(start, recovered.remove(&GROUP), machine)?;
    if options.given.name && options.name != identity.name {
        identity.take_name(&options, &member_list(&engine, &link, &identity, &options)?)?;
        claim::rename(disk, &paths, &identity);
    }
    let levels = level::open(&identity, disk.clone(), paths.identity, policy, boot);
    engine.use_levels(&levels);
    link.levels.get_or_init(|| levels.clone());
    Ok(Opened { options, auth, identity, lineage, boot, lock, marker, engine, levels, link, environment, waits })
}

/// The members, by everything that is known before the start.
fn member_list(
    engine: &Engine<StoreMachine>,
    link: &Link,
    identity: &Identity,
    options: &Options,
) -> Result<MemberList, StartError> {
    let membership = engine.membership(GROUP).expect("the group was added");
    let directory = MemberList::read(&link.reader(), membership, identity);
    directory.map_err(|source| StartError::Kv { path: options.data_dir.clone(), source })
}

fn open_state(
    state: StateDir,
    options: &Options,
    identity: &Identity,
    origin: u64,
    discard: Discard,
    environment: &Surroundings,
) -> Result<(StoreMachine, Arc<Link>, u64), StartError> {
    let Surroundings { clock, entropy, .. } = environment;
    let io = |source| StartError::Io { action: "open", path: state.current(), source };
    let kv_options = KvOptions { salt: entropy.draw(), ..options.tuning.kv };
    let opened = Kv::open_beside(state.kept(), state.open_current().map_err(io)?, kv_options);
    let mut lost = false;
    let kv = match opened {
        Err(error) if error.is_damage() => {
            tracing::warn!(
                path = %state.current().display(),
                %error,
                "the state file is corrupt; rebuilding it from the log or from another member"
            );
            lost = true;
            state.set_aside().map_err(io)?;
            let kv_options = KvOptions { salt: entropy.draw(), ..kv_options };
            Kv::open_beside(state.kept(), state.open_current().map_err(io)?, kv_options)
        }
        opened => opened,
    };
    let kv = kv.map_err(|source| StartError::Kv { path: state.current(), source })?;
    let boot = entropy.draw();
    let founders = founders(options, identity);
    let link = Link::new(kv.reader(), entropy.draw(), Hub::new(kv.revision(), options.tuning.watch), founders);
    let link = Arc::new(link.with_token_ttl(options.auth.token_ttl));
    let machine_options = MachineOptions {
        member_id: identity.member_id,
        origin,
        data_dir: options.data_dir.clone(),
        state,
        kv: kv_options,
        election_timeout: options.election_timeout,
        request_timeout: options.request_timeout(),
        discard,
        clock: clock.clone(),
        entropy: entropy.clone(),
        lease_error: options.upkeep.lease_error,
    };
    let machine = StoreMachine::new(machine_options, kv, link.clone(), lost).map_err(EngineError::from)?;
    Ok((machine, link, boot))
}

/// The first configuration of the group.
fn founders(options: &Options, identity: &Identity) -> Arc<Configuration> {
    options.tuning.founders.clone().unwrap_or_else(|| identity.configuration().into())
}

impl Opened {
    /// Assembles the parts of the store, with the connections to the others.
    #[must_use]
    pub fn assemble(self, peers: Arc<dyn Peers>, inbox: Arc<Inbox<StoreMachine>>) -> MemberParts {
        let Opened { options, auth, identity, lock, marker, mut engine, levels, link, environment, waits, .. } = self;
        let timings = Arc::new(Timings::default());
        let parts = Parts {
            data_dir: options.data_dir.clone(),
            link,
            inbox: Box::new(SoleGroup { group: GROUP, inbox: inbox.clone() }),
            engine: Some((engine.orders(), inbox.clone())),
            tenancy: OnceLock::new(),
            peers,
            timings: timings.clone(),
            election_timeout: options.election_timeout,
            request_timeout: options.request_timeout(),
            request_bytes_max: options.request_bytes_max,
            quota: options.quota().into(),
            is_quota_common: false.into(),
            progress_interval: options.progress_notify_interval,
            membership: options.membership,
            logged: engine.membership(GROUP).cloned(),
            running: Mutex::new(None),
            auth,
            identity,
            levels,
            environment,
        };
        let store = Store::of(Arc::new(parts));
        let mut tasks = upkeep::tasks(&store, options.upkeep, options.advertise_client_urls);
        if let Some(marker) = marker {
            tasks.push(Box::pin(marker.make_in_time(store.clone())));
        }
        MemberParts { engine, inbox, store, tasks, timings, waits, lock }
    }

    /// The same, with the tasks that name the member's lineage and complete a forced recovery. Backups depend on them.
    #[doc(hidden)]
    #[must_use]
    pub fn assemble_with_lineage(self, peers: Arc<dyn Peers>, inbox: Arc<Inbox<StoreMachine>>) -> MemberParts {
        let lineage = self.lineage;
        let paths = Paths::of(&self.options);
        let is_forced = self.options.force_new_cluster;
        let mut parts = self.assemble(peers, inbox);
        let MemberParts { store, tasks, lock, .. } = &mut parts;
        if is_forced {
            tasks.push(Box::pin(force::record_when_done(store.clone(), paths.clone(), lock.clone())));
        }
        tasks.push(Box::pin(upkeep::naming::name_lineage(store.clone(), lineage, paths, lock.clone())));
        parts
    }

    fn run(mut self, dialing: Dialing, leader_priority: u8) -> Result<Store, StartError> {
        if let Some(acceptor) = self.options.peer_listeners.iter().find_map(|listener| listener.tls.clone()) {
            self.link.duties.peer_tls.get_or_init(|| PeerTls { acceptor, connector: dialing.connector.clone() });
        }
        let inbox: Arc<Inbox<StoreMachine>> = Arc::default();
        let (tell_verdict, verdicts) = watch::channel(String::new());
        let (tell_rejection, rejections) = mpsc::channel(rejections::QUEUED_MAX);
        let router = Arc::new(Router::default());
        let transport = self.connect(inbox.clone(), router.clone(), &dialing, tell_verdict, tell_rejection)?;
        let template = tenants::Template::of(&self.options);
        let removed = StopReason::Removed { member: self.identity.member_id, dir: self.options.data_dir.clone() };
        let (stopped, clock, data_dir) =
            (self.link.clone(), self.environment.clock.clone(), self.options.data_dir.clone());
        let flags = FirstFlags::of(&self.options);
        let founders = self.other_founders();
        let advertised = self.options.advertise_peer_urls.clone();
        let has_listed_others = self.options.given.initial_cluster && self.options.initial_cluster.len() > 1;
        let paths = Paths::of(&self.options);
        // No other group shares this log, so only a follower that is behind keeps old segments.
        self.engine.keep_segments(CATCH_UP_BYTES_MAX * 5 / 4 / self.options.tuning.log.segment_bytes);
        let parts = self.assemble_with_lineage(transport.clone(), inbox);
        let MemberParts { engine, inbox, store, mut tasks, timings, waits, lock } = parts;
        tasks.push(tenants::attach(&store, template, transport.clone(), router, lock.clone()));
        tasks.push(Box::pin(upkeep::priority::announce(store.clone(), leader_priority)));
        tasks.push(Box::pin(upkeep::leader_log::report(store.clone())));
        data_dir::warm_in_background(waits.0.clone());
        let former = former_peers::read(&*store.0.environment.disk, &paths);
        if !former.is_empty() {
            tasks.push(Box::pin(former_peers::watch(
                store.clone(),
                former,
                advertised,
                dialing.clone(),
                transport.strangers(),
                paths.clone(),
                lock.clone(),
            )));
        }
        tasks.extend(rebuilding::resume(&store, &paths, lock.clone()));
        let files = lock.watch(vec![paths.identity.clone(), paths.log.clone()], FILES_GONE);
        let files =
            files.map_err(|source| StartError::Io { action: "start threads for", path: data_dir.clone(), source })?;
        stopped.files.get_or_init(|| files);
        let strangers = transport.strangers();
        let following = upkeep::foreign_members::follow(store.clone(), strangers, has_listed_others, dialing.clone());
        tasks.push(Box::pin(following));
        tasks.push(Box::pin(upkeep::foreign_members::appeal(store.clone(), verdicts, removed)));
        tasks.push(Box::pin(flags.tell_ignored(store.clone())));
        tasks.push(Box::pin(rejections::review(store.clone(), rejections, dialing.clone())));
        tasks.push(Box::pin(etcd_probe::yield_to_etcd(store.clone(), founders, dialing)));
        let told = Arc::downgrade(&store.0); // weak, because the store holds the transport
        let tell = move || told.upgrade().map(|parts| Store::of(parts).tell_members()).unwrap_or_default();
        transport.answer_with(Arc::new(tell));
        let (tended, calls) = (Arc::clone(&inbox), Arc::clone(&stopped));
        transport.tend_with(Tend { turn: Box::new(move || tended.turn()), gathers: Box::new(move || calls.is_busy()) });
        let runtime = Runtime::start(engine, inbox, transport, clock, timings, move |error| {
            stopped.stop();
            stopped.fail(StopReason::Engine(error.to_string()));
        })
        .map_err(|source| StartError::Io { action: "start threads for", path: data_dir, source })?;
        let tasks = tasks.into_iter().map(tokio::spawn).collect();
        let running = Running { waits, runtime, tasks, _lock: lock };
        *store.0.running.lock() = Some(running);
        Ok(store)
    }

    /// True if this member is to found a cluster and has not taken part in an election yet.
    fn is_fresh(&self) -> bool {
        self.engine.node(GROUP).is_some_and(|node| node.term().0 == 0) && !self.identity.joined
    }

    /// The peer URLs of the other founders. Empty after the cluster was founded.
    fn other_founders(&self) -> Vec<String> {
        let others = self.identity.members.iter().filter(|member| member.id != self.identity.member_id);
        others.filter(|_| self.is_fresh()).flat_map(|member| member.peer_urls.clone()).collect()
    }

    /// `verdicts` gets the address of each peer that says that this member was removed.
    fn connect(
        &mut self,
        inbox: Arc<Inbox<StoreMachine>>,
        router: Arc<Router>,
        dialing: &Dialing,
        verdicts: watch::Sender<String>,
        rejections: mpsc::Sender<Rejection>,
    ) -> Result<Arc<Transport>, StartError> {
        let own = PeerIdentity {
            cluster_id: self.identity.cluster_id,
            member_id: NodeId(self.identity.member_id),
            boot: self.boot,
        };
        let directory = member_list(&self.engine, &self.link, &self.identity, &self.options)?;
        let mut peers = directory.others(own.member_id.0);
        if directory.members.is_empty() {
            peers.extend(self.identity.members.iter().map(|member| (member.id, member.peer_urls.clone())));
        }
        let addresses = |urls: &[String], id| addresses(urls, &self.identity, id);
        let peers: Vec<(NodeId, Vec<String>)> =
            peers.iter().map(|(id, urls)| (NodeId(*id), addresses(urls, *id))).collect();
        let own_addresses = addresses(&self.options.advertise_peer_urls, own.member_id.0);
        let fresh = self.is_fresh();
        let deliver = Arc::new(move |received: Vec<Received>| {
            for news in &received {
                match news {
                    Received::Refused { removed: true, address, .. } => {
                        drop(verdicts.send_replace(address.to_string()))
                    }
                    Received::Refused { address, reason, .. } if fresh => {
                        drop(rejections.try_send(Rejection { address: address.clone(), reason: reason.clone() }));
                    }
                    _ => {}
                }
            }
            let Some(received) = router.deliver(received) else { return };
            let frames = received.iter().all(|news| matches!(news, Received::Frame { .. }));
            let event = Event::Received(received);
            if frames {
                inbox.add(event); // the task that read them runs the engine next, see `tend_with` in `run`
            } else {
                inbox.post(event);
            }
        });
        let listeners = std::mem::take(&mut self.options.peer_listeners);
        let connector = dialing.connector.clone();
        // The others are known from the beginning, but dialed only when this member knows its own addresses: the first
        // connection reports them, and it may last.
        let known = peers.iter().map(|(id, _)| (*id, Vec::new())).collect();
        let started = Transport::start(own, listeners, known, connector, deliver, TransportOptions::default());
        let transport = started.map_err(|source| StartError::Io {
            action: "listen for peer connections for",
            path: self.options.data_dir.clone(),
            source,
        })?;
        let levels = self.levels.clone();
        let configuration = self.link.configuration.subscribe();
        transport.require_level(move || {
            // Only a member that has never started can join. An old member that was forced to continue alone asks too, and
            // needs the list to detect the split brain.
            let members = Arc::clone(&configuration.borrow());
            let is_awaited = |id: &NodeId| members.attributes(*id).incarnation.is_none();
            if members.members().iter().any(is_awaited) { levels.record().promised.number } else { 0 }
        });
        transport.dial_from(dialing.local_address);
        transport.set_own_addresses(own_addresses);
        transport.set_peers(peers);
        // If all members have moved at once, only the flags know where they are.
        let listed = self.options.initial_cluster.iter().filter(|member| member.name != self.options.name);
        listed.flat_map(|member| &member.peer_urls).for_each(|url| transport.search_at(url.clone()));
        Ok(Arc::new(transport))
    }
}

#[cfg(test)]
mod tests;
