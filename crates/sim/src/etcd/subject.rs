//! Runs the production store in the simulator: starts its members and its clients, and makes the final checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::{Engine, Settings};
use kontiki_kv::{Alarm, Failure};
use kontiki_raft::{GroupId, Index, Node, NodeId};
use kontiki_store::{
    GROUP, Given, InitialMember, MemberParts, MembershipOptions, Opened, Options, Peers, StartError, StoreMachine,
    Surroundings, Tuning, Upkeep, WatchBounds,
};
use kontiki_transport::{Frame, PeerStatistics};

use super::checks::bounded_memory::BoundedMemory;
use super::client::Site;
use super::clients::sizes::Sizes;
use super::committed::Committed;
use super::directory::Directory;
use super::probe::Probe;
use super::releases::Releases;
use super::workload::Mix;
use super::{Content, Recorder};
use crate::executor::{Scope, Spawner};
use crate::marks::SharedMarks;
use crate::observation::{End, Violation};
use crate::subject::{Birth, Process, StartFailure, Subject};
use crate::trace::Journal;

/// The data directory of every member.
pub(super) const DATA_DIR: &str = "/kontiki";
/// The list of initial members always has this many, so that all clusters have the same id.
const MEMBERS_MAX: u64 = 16;
/// Maximum size of a request: 1.5 MiB, as in etcd by default.
const REQUEST_BYTES_MAX: usize = 3 << 19;
/// Leaders report the remaining time of leases that are longer than this. It is the store's default.
pub(crate) const LEASE_ERROR: Duration = Duration::from_secs(2);
/// Time between progress notifications for watches. With etcd's ten minutes, a run would rarely show one.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// An odd number, by which indexes choose older revisions to compare.
const SPREAD: u64 = 0x9e37_79b9;

/// The etcd store with a mix of clients.
#[derive(Debug)]
pub struct EtcdSubject {
    mix: Mix,
    pub(super) directory: Directory,
    recorder: Recorder,
    committed: Committed,
    memory: BoundedMemory,
    /// The settings of all engines.
    settings: Settings,
    /// The options of all logs.
    log: kontiki_log::Options,
    journal: Journal,
    marks: SharedMarks,
    site: Option<Arc<Site>>,
    asks_deposed_leaders: bool,
    /// `None` if all members run this release.
    releases: Option<Releases>,
}

impl EtcdSubject {
    /// A store with these clients.
    #[must_use]
    pub fn new(mix: Mix) -> EtcdSubject {
        let recorder = Recorder::default();
        let committed = Committed::new(recorder.clone());
        EtcdSubject {
            memory: BoundedMemory::new(mix.watch),
            settings: Settings::default(),
            log: kontiki_log::Options::default(),
            mix,
            directory: Directory::default(),
            recorder,
            committed,
            journal: Journal::default(),
            marks: SharedMarks::default(),
            site: None,
            asks_deposed_leaders: false,
            releases: None,
        }
    }

    /// Sets where to count marks that only the store can see.
    #[must_use]
    pub fn tell_marks(self, marks: SharedMarks) -> EtcdSubject {
        EtcdSubject { marks, ..self }
    }

    /// Adds a client that reads at every leader that does not know of its successor.
    pub(crate) fn ask_deposed_leaders(self, asks_deposed_leaders: bool) -> EtcdSubject {
        EtcdSubject { asks_deposed_leaders, ..self }
    }

    /// Lets an operator install binaries of different feature levels.
    pub(crate) fn with_releases(self, releases: Option<Releases>) -> EtcdSubject {
        EtcdSubject { releases, ..self }
    }

    /// The clients that are working.
    #[must_use]
    pub fn working(&self) -> Vec<u64> {
        self.site.iter().flat_map(|site| site.working().clone()).collect()
    }

    /// The history of the run.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Begins to check that each of these members accepts a write, answers a read, and reports the write to a watch
    /// within a time. `None` before the clients have started.
    #[must_use]
    pub fn probe(&self, members: &[NodeId], within: Duration) -> Option<Probe> {
        self.site.as_ref().map(|site| Probe::begin(site, members, within))
    }

    /// Faults have ended for these members, so they must serve all clients now.
    pub fn settle(&self, members: &[NodeId]) {
        self.site.iter().for_each(|site| site.settle(members));
    }
}

impl Subject for EtcdSubject {
    type Machine = StoreMachine;

    fn groups(&self) -> Vec<GroupId> {
        vec![GROUP]
    }

    fn journal(&mut self, journal: &Journal) {
        self.journal = journal.clone();
    }

    fn start(&mut self, birth: Birth) -> Result<Process<StoreMachine>, StartFailure> {
        let member = birth.member;
        if birth.force_new_cluster {
            self.committed.fork();
        }
        self.recorder.history().lives.push((member, birth.spawner.now()));
        (self.settings, self.log) = (birth.settings, birth.log);
        let watch = self.mix.watch;
        let Some(releases) = &mut self.releases else {
            let opened = open(&birth, options(&birth, watch))?;
            return Ok(process(&self.directory, member, (birth.life, birth.scope), opened));
        };
        let open = |policy| kontiki_store::open_with_policy(options(&birth, watch), environment(&birth), policy);
        let (opened, policy) = releases.open(&birth, open).map_err(|error| refusal(member, &error))?;
        let parts = opened.assemble(Arc::new(Nobody), Arc::default());
        releases.started(&birth, policy, parts.store.levels().clone());
        Ok(process_of(&self.directory, member, (birth.life, birth.scope), parts))
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.directory.stop_reason(member).or_else(|| self.releases.as_ref()?.stop_reason(member))
    }

    fn arrived(&mut self, _at: Duration, sent: Duration, from: NodeId, to: NodeId, frame: &Frame) {
        self.releases.iter_mut().for_each(|releases| releases.arrived(sent, from, to, frame));
    }

    fn ended(&mut self, member: NodeId, end: &End) {
        self.releases.iter_mut().for_each(|releases| releases.ended(member, end));
        self.directory.ended(member);
        self.committed.ended(member);
        self.memory.ended(member);
    }

    fn begin(&mut self, spawner: &Spawner) {
        let (directory, recorder, journal) = (self.directory.clone(), self.recorder.clone(), self.journal.clone());
        let site = Site::new(spawner.clone(), directory, recorder, self.mix.line(), journal, self.marks.clone());
        self.mix.begin(&site, &Sizes::of(&self.settings, &self.log));
        if self.asks_deposed_leaders {
            self.mix.begin_reads_at_deposed_leaders(&site);
        }
        self.site = Some(site);
    }

    fn finish_work(&mut self) {
        self.site.iter().for_each(|site| site.stop());
    }

    fn is_idle(&self) -> bool {
        self.site.as_ref().is_none_or(|site| site.is_idle())
    }

    fn turned(&mut self, at: Duration, member: NodeId, engine: &mut Engine<StoreMachine>) -> Result<(), Violation> {
        if let Some(releases) = &mut self.releases {
            releases.turned(at, member, engine.node(GROUP).map(|node| &**node.configuration()))?;
        }
        if let (Some(mut held), Some(machine)) = (engine.held(GROUP), engine.machine(GROUP)) {
            // Before a new member has applied the entry that adds it, it can make no checkpoint. So it keeps in memory what
            // it has of the log until then.
            let joins = |node: &Node| node.configuration_at(node.applied()).voters.is_empty();
            if engine.node(GROUP).is_some_and(joins) {
                held.unsaved_bytes = 0;
            }
            self.memory.turned(at, member, &self.settings, &held, &machine.watch_backlog())?;
        }
        self.committed.turned(at, member, engine)?;
        let applied = engine.machine(GROUP).map(|machine| Index(machine.applied_index()));
        match applied.filter(|_| self.committed.is_whole()) {
            Some(index) => self.check_content(at, member, index, false),
            None => Ok(()),
        }
    }

    fn check(&mut self, at: Duration, engines: &mut [(NodeId, &mut Engine<StoreMachine>)]) -> Result<(), Violation> {
        let members: Vec<NodeId> = engines.iter().map(|(member, _)| *member).collect();
        self.check_states(at, &members)?;
        self.check_alarms(at, &members)?;
        if let Some(releases) = &mut self.releases
            && let Some(node) = engines.first().and_then(|(_, engine)| engine.node(GROUP))
        {
            releases.check(at, &members, node.configuration())?;
        }
        for (member, engine) in engines {
            self.committed.turned(at, *member, engine)?;
            if let Some(machine) = engine.machine(GROUP).filter(|_| self.committed.is_whole()) {
                self.check_content(at, *member, Index(machine.applied_index()), true)?;
            }
        }
        if self.committed.is_whole() { self.committed.check_complete(at) } else { Ok(()) }
    }
}

impl EtcdSubject {
    /// Members that have applied the same entries show their clients the same. This is checked from time to time, and at
    /// the end of the run.
    fn check_content(&mut self, at: Duration, member: NodeId, index: Index, at_end: bool) -> Result<(), Violation> {
        let wanted = if at_end { Some(true) } else { self.committed.states.wants(member, index) };
        let Some(with_history) = wanted else { return Ok(()) };
        let Some(connection) = self.directory.connect(member) else { return Ok(()) };
        let reader = connection.store.reader();
        if reader.applied().0 != index.0 {
            return Ok(()); // clients still see the state from before a repair
        }
        match Content::of(&reader, with_history.then(|| index.0.wrapping_mul(SPREAD))) {
            Ok(content) => {
                if self.committed.states.shown(at, member, index, content)? {
                    self.marks.lock().reach("contents compared");
                }
                Ok(())
            }
            // The disk was damaged and nobody had noticed.
            Err(Failure::Storage(error)) if error.is_damage() => Ok(()),
            Err(error) => Err(unreadable(at, member, &error)),
        }
    }

    /// Members at the same revision have the same keys.
    fn check_states(&mut self, at: Duration, members: &[NodeId]) -> Result<(), Violation> {
        let readers: Vec<_> = self.readers(members).collect();
        for (member, reader) in readers {
            if reader.kept_segments() > 0 {
                self.marks.lock().reach("values in log");
            }
            match reader.hash_kv(0) {
                Ok(sum) => self.committed.states.summed(at, member, sum)?,
                // The disk was damaged and nobody had noticed. Now the member is being repaired.
                Err(Failure::Storage(error)) if error.is_damage() => {}
                Err(error) => return Err(unreadable(at, member, &error)),
            }
        }
        Ok(())
    }

    /// No member has found a difference between the states by its own comparison.
    fn check_alarms(&self, at: Duration, members: &[NodeId]) -> Result<(), Violation> {
        for (member, reader) in self.readers(members) {
            let alarms = reader.alarms().map_err(|error| unreadable(at, member, &error))?;
            if alarms.iter().any(|(_, alarm)| *alarm == Alarm::Corrupt) {
                let what = format!("member {member} has the alarms {alarms:?}");
                return Err(Violation { property: "equal states", at, what });
            }
        }
        Ok(())
    }

    fn readers<'m>(&self, members: &'m [NodeId]) -> impl Iterator<Item = (NodeId, kontiki_kv::Reader)> + use<'_, 'm> {
        members.iter().filter_map(|member| Some((*member, self.directory.connect(*member)?.store.reader())))
    }
}

fn unreadable(at: Duration, member: NodeId, error: &dyn std::error::Error) -> Violation {
    Violation { property: "equal states", at, what: format!("member {member} cannot read its state: {error}") }
}

/// Opens the files of a member.
pub(super) fn open(birth: &Birth, options: Options) -> Result<Opened, StartFailure> {
    kontiki_store::open(options, environment(birth)).map_err(|error| refusal(birth.member, &error))
}

pub(crate) fn environment(birth: &Birth) -> Surroundings {
    Surroundings {
        disk: birth.disk.clone(),
        clock: birth.clock.clone(),
        entropy: birth.entropy.clone(),
        aside: Arc::new(|work| work()),
        cores: 2,
    }
}

/// Lets a member run.
pub(super) fn process(
    directory: &Directory,
    member: NodeId,
    (life, scope): (u64, Scope),
    opened: Opened,
) -> Process<StoreMachine> {
    process_of(directory, member, (life, scope), opened.assemble(Arc::new(Nobody), Arc::default()))
}

/// The same for a member that is assembled.
pub(super) fn process_of(
    directory: &Directory,
    member: NodeId,
    (life, scope): (u64, Scope),
    parts: MemberParts,
) -> Process<StoreMachine> {
    let waits_for_space = parts.hold();
    // The other parts are dropped here. One of them would let a thread wait until a full disk has space, which is
    // impossible with a single thread.
    let MemberParts { engine, inbox, store, tasks, timings, .. } = parts;
    directory.began(member, life, scope, store);
    Process {
        engine,
        inbox,
        tasks,
        waits_for_space: Some(Box::new(waits_for_space)),
        log_written: Some(Box::new(move |time| timings.log_write.observe(time))),
    }
}

/// The options of a member. All members have the same list of initial members, so that they belong to the same cluster.
pub(crate) fn options(birth: &Birth, watch: WatchBounds) -> Options {
    let settings = birth.settings;
    let time = |ticks: u32| settings.tick * ticks;
    Options {
        name: name(birth.member.0),
        given: Given::default(),
        data_dir: DATA_DIR.into(),
        wal_dir: None,
        initial_cluster: (1..=MEMBERS_MAX).map(initial_member).collect(),
        initial_cluster_token: "simulated".into(),
        new_cluster: true,
        force_new_cluster: birth.force_new_cluster,
        advertise_peer_urls: initial_member(birth.member.0).peer_urls,
        advertise_client_urls: vec![format!("sim://client/{}", birth.member)],
        peer_listeners: Vec::new(),
        peer_connector: None,
        heartbeat_interval: time(settings.raft.heartbeat_interval_ticks),
        election_timeout: time(settings.raft.election_timeout_ticks),
        pre_vote: settings.raft.pre_vote,
        quota_bytes: -1,
        trailing_entries: settings.trailing_entries,
        progress_notify_interval: PROGRESS_INTERVAL,
        request_bytes_max: REQUEST_BYTES_MAX,
        upkeep: Upkeep { lease_error: LEASE_ERROR, ..Upkeep::default() },
        auth: kontiki_store::AuthOptions::default(),
        membership: MembershipOptions::default(),
        tuning: Tuning {
            log: birth.log,
            engine: settings,
            watch,
            founders: Some(birth.founders.clone()),
            numbered: Some(number),
            incarnation: Some(birth.incarnation),
            ..Tuning::default()
        },
    }
}

pub(super) fn name(member: u64) -> String {
    format!("m{member}")
}

pub(super) fn initial_member(member: u64) -> InitialMember {
    InitialMember { name: name(member), peer_urls: vec![format!("sim://peer/{member}")] }
}

/// The number of a member in the simulator.
pub(super) fn number(name: &str) -> u64 {
    name.trim_start_matches('m').parse().unwrap_or(0)
}

pub(crate) fn refusal(member: NodeId, error: &StartError) -> StartFailure {
    let damaged = match error {
        StartError::Damaged { .. }
        | StartError::Io { .. }
        | StartError::Log(_)
        | StartError::LogMissing { .. }
        | StartError::Kv { .. }
        | StartError::Engine(_) => true,
        StartError::Configuration(_)
        | StartError::Unsafe(_)
        | StartError::Locked { .. }
        | StartError::Foreign { .. } => false,
    };
    StartFailure { member, reason: error.to_string(), damaged }
}

/// The simulated network has no statistics.
#[derive(Debug)]
pub(super) struct Nobody;

impl Peers for Nobody {
    fn statistics(&self) -> BTreeMap<NodeId, PeerStatistics> {
        BTreeMap::new()
    }

    fn set_members(&self, _others: Vec<(NodeId, Vec<String>)>, _removed: BTreeSet<NodeId>) {}

    fn shutdown(&self) {}
}
