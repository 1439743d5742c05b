//! A whole cluster in one thread. It uses the real engine, log and frames on simulated disks, network and time, all
//! from one seed.

pub mod corruption;
mod disks;
pub mod ledger;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kontiki_engine::{COMMAND, CheckpointJob, Engine, Event, GroupStart, Outbox, PartJob, Scrub, Settings, Workers};
use kontiki_log::{Identity, Log, Options as LogOptions, ReserveJob, WriteJob};
use kontiki_raft::{Configuration, GroupId, Incarnation, Index, MemberChange, NodeId, RoleKind};
use kontiki_transport::{Frame, Received, decode, encode};
use kontiki_world::{Disk, OpenMode, Random, SimDisk};

use ledger::{Content, Ledger};

/// An event that will happen later.
#[allow(clippy::large_enum_variant, reason = "few are under way at a time")]
enum Happening {
    Frame { from: NodeId, to: NodeId, bytes: Bytes },
    Written { node: NodeId, life: u64, job: WriteJob },
    Reserved { node: NodeId, life: u64, job: ReserveJob },
    Part { node: NodeId, life: u64, group: GroupId, job: PartJob },
    Checkpoint { node: NodeId, life: u64, group: GroupId, job: CheckpointJob<Content> },
    Scrub { node: NodeId, life: u64, job: Scrub },
    Suspect { node: NodeId, peer: NodeId },
    Connected { node: NodeId, peer: NodeId },
}

struct Member {
    disk: SimDisk,
    engine: Option<Engine<Ledger>>,
    /// Counts the starts of a member. Work from before a restart is lost.
    life: u64,
    inbox: Vec<Event<Ledger>>,
    /// True if the last turn left work.
    more: bool,
}

/// The cluster.
pub struct Cluster {
    pub now: Duration,
    pub random: Random,
    members: BTreeMap<NodeId, Member>,
    groups: Vec<GroupId>,
    settings: Settings,
    happenings: BTreeMap<(Duration, u64), Happening>,
    sequence: u64,
    /// Connections that are cut in one direction, from the first member to the second.
    pub cut: BTreeSet<(NodeId, NodeId)>,
    /// One frame in this many is lost. Zero means none.
    pub loss: u64,
    /// The first command that any member applied at each index of each group. All others must apply the same (State
    /// Machine Safety).
    history: BTreeMap<(GroupId, u64), Bytes>,
    checked: BTreeMap<(NodeId, u64, GroupId), u64>,
    pub snapshots_sent: u64,
    next_command: u64,
    /// The first members of every group, if not all members are.
    founders: Option<BTreeSet<NodeId>>,
    /// How often each member lost its disk.
    wipes: BTreeMap<NodeId, u64>,
    /// Members that continue alone after their next start.
    forced: BTreeSet<NodeId>,
    /// Members whose process is paused.
    asleep: BTreeSet<NodeId>,
    /// Size of the logs' segments from the next start on.
    pub segment_bytes: u64,
    disks: disks::Disks,
    links: disks::Links,
    /// Bytes of entries that were sent to repair other members.
    pub repair_bytes: u64,
    /// How often a member was repaired.
    pub mends: u64,
    /// Entries that a member's log reports as lost at its next start.
    losses: BTreeMap<NodeId, Vec<(GroupId, u64, u64)>>,
    /// If groups may sleep: when followers that have not agreed are asked again.
    sleep: Option<Duration>,
    /// Frames that were sent, and those of them that belong to a group.
    pub frames: (u64, u64),
    /// Raft messages with more than 128 KiB of entries.
    pub large_messages: u64,
}

/// Collects the work of a turn, with random delays.
struct SimOutbox<'a> {
    from: NodeId,
    life: u64,
    now: Duration,
    random: &'a mut Random,
    out: Vec<(Duration, Happening)>,
    snapshots: u64,
    /// How many times slower than normal the disk is.
    slower: u32,
    repair_bytes: u64,
    /// Groups whose core sent messages in this turn.
    spoke: BTreeSet<GroupId>,
    frames: (u64, u64),
    large_messages: u64,
}

impl SimOutbox<'_> {
    fn after(&mut self, least: u64, spread: u64) -> Duration {
        self.now + Duration::from_micros(least + self.random.below(spread))
    }
}

impl Outbox<Ledger> for SimOutbox<'_> {
    fn send(&mut self, to: NodeId, frames: Vec<Frame>) {
        let at = self.after(50, 2_000);
        for frame in frames {
            self.frames.0 += 1;
            self.frames.1 += u64::from(frame.group() != GroupId(u64::MAX));
            self.snapshots += u64::from(matches!(frame, Frame::SnapshotChunk { sequence: 0, .. }));
            match &frame {
                Frame::Repaired { payloads, .. } => {
                    self.repair_bytes += payloads.iter().map(|payload| payload.len() as u64).sum::<u64>();
                }
                Frame::Raft { group, payloads, .. } => {
                    self.spoke.insert(*group);
                    self.large_messages += u64::from(payloads.iter().map(Bytes::len).sum::<usize>() > 128 << 10);
                }
                _ => {}
            }
            let mut bytes = BytesMut::new();
            encode(&frame, &mut bytes);
            self.out.push((at, Happening::Frame { from: self.from, to, bytes: bytes.freeze() }));
        }
    }

    fn write(&mut self, job: WriteJob) {
        let at = self.now + (self.after(100, 5_000) - self.now) * self.slower;
        self.out.push((at, Happening::Written { node: self.from, life: self.life, job }));
    }

    fn reserve(&mut self, job: ReserveJob) {
        let at = self.after(100, 1_000);
        self.out.push((at, Happening::Reserved { node: self.from, life: self.life, job }));
    }

    fn receive(&mut self, group: GroupId, job: PartJob) {
        // Always the same time, because parts must be written in order.
        let at = self.now + Duration::from_micros(300);
        self.out.push((at, Happening::Part { node: self.from, life: self.life, group, job }));
    }

    fn checkpoint(&mut self, group: GroupId, job: CheckpointJob<Content>) {
        let at = self.after(5_000, 50_000);
        self.out.push((at, Happening::Checkpoint { node: self.from, life: self.life, group, job }));
    }

    fn scrub(&mut self, job: Scrub) {
        let at = self.after(1_000, 20_000);
        self.out.push((at, Happening::Scrub { node: self.from, life: self.life, job }));
    }
}

impl Cluster {
    /// Members 1 to `size`, each with a replica of each group.
    pub fn new(seed: u64, size: u64, groups: u64, settings: Settings) -> Cluster {
        let mut cluster = Cluster {
            now: Duration::from_secs(1),
            random: Random::new(seed),
            members: BTreeMap::new(),
            groups: (1..=groups).map(GroupId).collect(),
            settings,
            happenings: BTreeMap::new(),
            sequence: 0,
            cut: BTreeSet::new(),
            loss: 0,
            history: BTreeMap::new(),
            checked: BTreeMap::new(),
            snapshots_sent: 0,
            next_command: 0,
            founders: None,
            wipes: BTreeMap::new(),
            forced: BTreeSet::new(),
            asleep: BTreeSet::new(),
            segment_bytes: 256 << 10,
            disks: disks::Disks::default(),
            links: disks::Links::default(),
            repair_bytes: 0,
            mends: 0,
            losses: BTreeMap::new(),
            sleep: None,
            frames: (0, 0),
            large_messages: 0,
        };
        for id in (1..=size).map(NodeId) {
            let disk = SimDisk::new(seed ^ id.0 << 32);
            cluster.members.insert(id, Member { disk, engine: None, life: 0, inbox: Vec::new(), more: false });
        }
        for id in (1..=size).map(NodeId) {
            cluster.start(id);
        }
        cluster
    }

    /// Like [`Cluster::new`], but only the first `founders` members are in the groups. The others wait to be added.
    pub fn founded(seed: u64, size: u64, founders: u64, settings: Settings) -> Cluster {
        let mut cluster = Cluster::new(seed, size, 1, settings);
        for id in cluster.ids() {
            cluster.wipe(id);
        }
        cluster.founders = Some((1..=founders).map(NodeId).collect());
        for id in cluster.ids() {
            cluster.start(id);
        }
        cluster
    }

    /// From now on, groups sleep while nothing is under way in them.
    pub fn let_groups_sleep(&mut self) {
        self.sleep = Some(Duration::from_secs(1));
        for id in self.ids() {
            if self.is_up(id) {
                self.crash(id);
                self.start(id);
            }
        }
    }

    /// Gives the running members real threads as workers.
    pub fn use_threads(&mut self, count: usize) {
        for engine in self.members.values_mut().filter_map(|member| member.engine.as_mut()) {
            engine.use_workers(Workers::threads(count));
        }
    }

    /// Identifies the present contents of a member's disk.
    fn incarnation(&self, id: NodeId) -> Incarnation {
        Incarnation(id.0 + 1_000 * (1 + self.wipes.get(&id).copied().unwrap_or(0)))
    }

    /// Stops a member and replaces its disk with an empty one.
    pub fn wipe(&mut self, id: NodeId) {
        self.crash(id);
        *self.wipes.entry(id).or_default() += 1;
        let seed = self.random.next_u64();
        self.members.get_mut(&id).unwrap().disk = SimDisk::new(seed);
    }

    /// Gives an empty disk to a member that is no longer in any group. It waits to be added.
    pub fn renew(&mut self, id: NodeId) {
        self.wipe(id);
        if let Some(founders) = &mut self.founders {
            founders.remove(&id);
        }
        self.start(id);
    }

    /// After its next start the member continues alone.
    pub fn force(&mut self, id: NodeId) {
        self.forced.insert(id);
    }

    /// Requests a change of membership with this id at a member.
    pub fn change(&mut self, at: NodeId, group: GroupId, id: u64, changes: Vec<MemberChange>) {
        let event = Event::ChangeMembership { group, id, changes };
        self.members.get_mut(&at).unwrap().inbox.push(event);
    }

    /// Gives an event to a member.
    pub fn bring(&mut self, at: NodeId, event: Event<Ledger>) {
        self.members.get_mut(&at).unwrap().inbox.push(event);
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    pub fn is_up(&self, id: NodeId) -> bool {
        self.members[&id].engine.is_some()
    }

    pub fn disk(&self, id: NodeId) -> &SimDisk {
        &self.members[&id].disk
    }

    pub fn engine(&self, id: NodeId) -> Option<&Engine<Ledger>> {
        self.members[&id].engine.as_ref()
    }

    /// True if the last turn of a member left work, so that it runs again at once.
    pub fn is_busy(&self, id: NodeId) -> bool {
        self.members[&id].more
    }

    /// Starts a member from its disk.
    pub fn start(&mut self, id: NodeId) {
        let configuration = Arc::new(match &self.founders {
            None => Configuration::of(self.ids()),
            Some(founders) if founders.contains(&id) => Configuration::of(founders.iter().copied()),
            Some(_) => Configuration::default(), // waits to be added
        });
        let incarnation = Some(self.incarnation(id));
        let member = self.members.get_mut(&id).unwrap();
        assert!(member.engine.is_none());
        member.life += 1;
        member.inbox.clear();
        let disk: Arc<dyn kontiki_world::Disk> = Arc::new(member.disk.clone());
        let options = LogOptions {
            segment_bytes: self.segment_bytes,
            cache_bytes: 64 << 10,
            salt: Some(7),
            ..LogOptions::default()
        };
        let identity = Identity { cluster_id: 1, member_id: id.0 };
        let (mut log, mut recovered) = Log::open(disk.clone(), Path::new("/wal"), identity, options).unwrap();
        for (group, first, last) in self.losses.remove(&id).unwrap_or_default() {
            log.lose(group, Index(first), Index(last));
            recovered.insert(group, log.recovered(group).unwrap());
        }
        let mut engine = Engine::new(id, log, self.settings, self.now);
        engine.use_workers(Workers::simulated(4, id.0 << 32 | member.life));
        for group in &self.groups {
            let machine = Ledger::open(disk.clone(), &Path::new("/state").join(group.0.to_string()));
            let start = GroupStart {
                group: *group,
                configuration: configuration.clone(),
                incarnation,
                seed: self.random.next_u64(),
                force_new_cluster: self.forced.remove(&id),
            };
            engine.add_group(start, recovered.remove(group), machine).unwrap();
        }
        if let Some(quiet) = self.sleep {
            engine.let_groups_sleep(quiet, self.random.next_u64());
        }
        self.members.get_mut(&id).unwrap().engine = Some(engine);
    }

    /// The power fails at one member. Its unfinished writes are lost, completely or in part, and the connections to it
    /// break.
    pub fn crash(&mut self, id: NodeId) {
        let life = self.members[&id].life;
        let keys: Vec<_> = self
            .happenings
            .iter()
            .filter(|(_, what)| match what {
                Happening::Written { node, life: of, .. }
                | Happening::Reserved { node, life: of, .. }
                | Happening::Part { node, life: of, .. }
                | Happening::Checkpoint { node, life: of, .. }
                | Happening::Scrub { node, life: of, .. } => *node == id && *of == life,
                Happening::Frame { .. } | Happening::Suspect { .. } | Happening::Connected { .. } => false,
            })
            .map(|(key, _)| *key)
            .collect();
        for key in keys {
            // Half of the unfinished writes have reached the disk's cache, where the crash may tear them.
            if let Some(Happening::Written { job, .. }) = self.happenings.remove(&key)
                && self.random.one_in(2)
            {
                self.members[&id].disk.fail_syncs(true);
                assert!(job.run().is_err(), "no sync succeeds while the power fails");
            }
        }
        let member = self.members.get_mut(&id).unwrap();
        member.engine = None;
        member.more = false;
        member.disk.crash();
        member.disk.fail_syncs(false);
        for peer in self.ids().into_iter().filter(|peer| *peer != id) {
            let at = self.now + Duration::from_micros(self.random.below(3_000));
            self.schedule(at, Happening::Suspect { node: peer, peer: id });
        }
    }

    fn schedule(&mut self, at: Duration, what: Happening) {
        self.sequence += 1;
        self.happenings.insert((at, self.sequence), what);
    }

    /// Proposes a new command at a member. Returns its number.
    pub fn propose(&mut self, at: NodeId, group: GroupId) -> u64 {
        let filling = 40 + self.random.below(200) as usize;
        self.propose_filled(at, group, filling)
    }

    /// Proposes a new command that counts as one that frees space.
    pub fn propose_deletion(&mut self, at: NodeId, group: GroupId) -> u64 {
        self.propose_filled(at, group, 0)
    }

    /// Proposes a new command of about this size.
    pub fn propose_filled(&mut self, at: NodeId, group: GroupId, filling: usize) -> u64 {
        self.next_command += 1;
        let mut payload = BytesMut::new();
        payload.put_u8(COMMAND);
        payload.put_u64_le(self.next_command);
        payload.put_bytes(b'.', filling);
        let event = Event::Propose { group, payload: payload.freeze() };
        self.members.get_mut(&at).unwrap().inbox.push(event);
        self.next_command
    }

    /// Requests a linearizable read at a member.
    pub fn read(&mut self, at: NodeId, group: GroupId) {
        let member = self.members.get_mut(&at).unwrap();
        if let Some(engine) = &mut member.engine {
            engine.machine_mut(group).unwrap().reads_wanted += 1;
            member.inbox.push(Event::Read(group));
        }
    }

    /// Pauses the process of a member, while the others continue.
    pub fn sleep(&mut self, id: NodeId, time: Duration) {
        self.asleep.insert(id);
        self.run(time);
        self.asleep.remove(&id);
    }

    /// Runs the cluster for this time.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let next_tick = self
                .members
                .iter()
                .filter(|(id, _)| !self.asleep.contains(id))
                .filter_map(|(_, member)| member.engine.as_ref().map(Engine::next_tick))
                .min()
                .unwrap_or(end)
                .min(self.now + self.settings.tick); // an idle engine needs no ticks, but events may wait
            let next = self.happenings.keys().next().map_or(next_tick, |(at, _)| next_tick.min(*at));
            self.now = next.max(self.now).min(end);
            self.happen();
            self.turns();
        }
    }

    fn happen(&mut self) {
        while let Some(entry) = self.happenings.first_entry()
            && entry.key().0 <= self.now
        {
            match entry.remove() {
                Happening::Frame { from, to, bytes } => {
                    let lost = self.cut.contains(&(from, to)) || self.random.one_in(self.loss);
                    let lost = lost || self.meddle(from, to, &bytes);
                    let member = self.members.get_mut(&to).unwrap();
                    if !lost && member.engine.is_some() {
                        let frame = decode(bytes).unwrap();
                        member.inbox.push(Event::Received(vec![Received::Frame { from, frame }]));
                    }
                }
                Happening::Suspect { node, peer } => {
                    self.members.get_mut(&node).unwrap().inbox.push(Event::Received(vec![Received::Suspect(peer)]));
                }
                Happening::Connected { node, peer } => self.connect(node, peer),
                Happening::Written { node, life, job } if self.disks.hangs(node) => {
                    self.disks.hold(node, Happening::Written { node, life, job });
                }
                Happening::Written { node, life, job } => {
                    let member = self.members.get_mut(&node).unwrap();
                    if member.life == life && member.engine.is_some() {
                        member.inbox.push(Event::LogWritten(job.run()));
                    }
                }
                Happening::Reserved { node, life, job } => {
                    let member = self.members.get_mut(&node).unwrap();
                    if member.life == life && member.engine.is_some() {
                        member.inbox.push(Event::LogReserved(job.run()));
                    }
                }
                Happening::Part { node, life, group, job } => {
                    let member = self.members.get_mut(&node).unwrap();
                    if member.life == life && member.engine.is_some() {
                        member.inbox.push(Event::PartWritten(group, job.run()));
                    }
                }
                Happening::Checkpoint { node, life, group, job } => {
                    let member = self.members.get_mut(&node).unwrap();
                    if member.life == life && member.engine.is_some() {
                        member.inbox.push(Event::CheckpointDone(group, job()));
                    }
                }
                Happening::Scrub { node, life, job } => {
                    let member = self.members.get_mut(&node).unwrap();
                    if member.life == life && member.engine.is_some() {
                        member.inbox.push(Event::Scrubbed(job.run(), Duration::from_micros(100)));
                    }
                }
            }
        }
    }

    fn turns(&mut self) {
        let mut out = Vec::new();
        for (id, member) in &mut self.members {
            let Some(engine) = &mut member.engine else {
                member.inbox.clear();
                continue;
            };
            let due = engine.next_tick() <= self.now;
            if self.asleep.contains(id) || (!due && member.inbox.is_empty() && !member.more) {
                continue;
            }
            let (now, life, slower) = (self.now, member.life, self.disks.slower(*id));
            let (given, spoke) = (Vec::new(), BTreeSet::new());
            let random = &mut self.random;
            let mut outbox = SimOutbox {
                from: *id,
                life,
                now,
                random,
                out: given,
                snapshots: 0,
                slower,
                repair_bytes: 0,
                spoke,
                frames: (0, 0),
                large_messages: 0,
            };
            let mending: Vec<GroupId> = self.groups.iter().copied().filter(|group| engine.is_mending(*group)).collect();
            member.more = engine.turn(self.now, std::mem::take(&mut member.inbox), &mut outbox).unwrap();
            self.mends += mending.iter().filter(|group| !engine.is_mending(**group)).count() as u64;
            for group in mending.into_iter().filter(|group| engine.is_mending(*group)) {
                assert!(!outbox.spoke.contains(&group), "{id} takes part in {group} although it is damaged");
                assert!(engine.node(group).is_none(), "{id} has a core in {group} although it is damaged");
            }
            self.snapshots_sent += outbox.snapshots;
            self.frames = (self.frames.0 + outbox.frames.0, self.frames.1 + outbox.frames.1);
            self.repair_bytes += outbox.repair_bytes;
            self.large_messages += outbox.large_messages;
            out.append(&mut outbox.out);
        }
        for (at, what) in out {
            self.schedule(at, what);
        }
        self.check();
    }

    /// Checks State Machine Safety: all members apply the same commands at the same indexes, now and after every crash.
    /// The core itself checks Election Safety.
    fn check(&mut self) {
        for (id, member) in &self.members {
            let Some(engine) = &member.engine else { continue };
            for group in &self.groups {
                let content = &engine.machine(*group).unwrap().content;
                let checked = self.checked.entry((*id, member.life, *group)).or_insert(0);
                for (index, command) in content.commands.range(*checked + 1..) {
                    let before = self.history.entry((*group, *index)).or_insert_with(|| command.clone());
                    assert_eq!(before, command, "State Machine Safety: {group} entry {index} at {id}");
                }
                *checked = content.meta.position.index.0;
            }
        }
    }

    /// The running member that leads a group in the latest term.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.members
            .iter()
            .filter_map(|(id, member)| Some((*id, member.engine.as_ref()?.node(group)?)))
            .filter(|(_, node)| node.role() == RoleKind::Leader)
            .max_by_key(|(_, node)| node.term())
            .map(|(id, _)| id)
    }

    /// Numbers of all commands that any member has applied in a group.
    pub fn applied_commands(&self, group: GroupId) -> BTreeSet<u64> {
        self.history
            .range((group, 0)..=(group, u64::MAX))
            .map(|(_, command)| u64::from_le_bytes(command[..8].try_into().unwrap()))
            .collect()
    }

    /// Starts all members, ends all faults, and waits until all members have the same state. Fails after a virtual
    /// minute.
    pub fn converge(&mut self) {
        self.cut.clear();
        self.loss = 0;
        for id in self.ids() {
            if !self.is_up(id) {
                self.start(id);
            }
        }
        for _ in 0..60 {
            self.run(Duration::from_secs(1));
            if self.groups.iter().all(|group| self.agrees(*group)) {
                return;
            }
        }
        for group in &self.groups {
            for id in self.ids() {
                let engine = self.engine(id).unwrap();
                eprintln!("{group} {id}: {:?}", engine.node(*group).map(kontiki_raft::Node::status));
            }
        }
        panic!("no agreement within a minute after all faults ended");
    }

    fn agrees(&self, group: GroupId) -> bool {
        let mut contents =
            self.members.values().map(|member| &member.engine.as_ref().unwrap().machine(group).unwrap().content);
        let first = contents.next().unwrap();
        let committed = self.leader(group).map(|id| self.engine(id).unwrap().node(group).unwrap().last_index());
        committed == Some(first.meta.position.index) && contents.all(|other| other.commands == first.commands)
    }
}
