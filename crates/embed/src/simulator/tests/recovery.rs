//! Disaster recovery under faults. Members 1 to 3 are the original cluster, and members 4 to 6 replace the lost ones.

use kontiki_raft::Index;
use kontiki_sim::{ClockFault, Shape, Target};
use kontiki_world::{Damage, Disk, Fault, FaultyDisk, Operation, SimDisk};

use super::journal::{self, Command, Coverage, DiskJournal, Line, Machine, MemoryJournal, check_order, inspect};
use crate::adapter::common::Common;
use crate::simulator::*;
use crate::typed::Client;
use crate::typed::erased::Erased;

const ORIGINAL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const IMPORTER: NodeId = NodeId(4);
const JOINERS: [NodeId; 2] = [NodeId(5), NodeId(6)];

/// The ID and index of each acknowledged command.
type Acknowledged = Vec<(u64, Index)>;

/// What the operator and the clients share.
#[derive(Default)]
struct History {
    acknowledged: Acknowledged,
    /// What had been acknowledged when the last successful export began.
    exported: Acknowledged,
    is_exporting: bool,
    is_growing: bool,
}

async fn write<M: Machine>(mut client: Client<M>, history: Arc<Mutex<History>>) -> Result<(), Failure> {
    while let Some(group) = client.next().await {
        let command = Command::draw(&mut client);
        if let Ok(reply) = group.with_timeout(Duration::from_millis(500)).propose(command).await {
            history.lock().acknowledged.push((command.id, reply.index));
        }
    }
    Ok(())
}

/// Every export replaces the same file, so an interrupted export must leave a usable one.
fn export_path() -> PathBuf {
    PathBuf::from("/exports/latest")
}

async fn administer<M: Machine>(mut client: Client<M>, history: Arc<Mutex<History>>) -> Result<(), Failure> {
    while let Some(group) = client.next().await {
        if history.lock().is_exporting && client.random(10) == 0 {
            let acknowledged = history.lock().acknowledged.clone();
            if group.export(export_path()).await.is_ok() {
                history.lock().exported = acknowledged;
            }
        }
        if history.lock().is_growing {
            // Failed steps are repeated until the operator sees three voters.
            let joiner = JOINERS[client.random(2) as usize];
            let group = group.with_timeout(Duration::from_secs(1));
            _ = group.add_learner(joiner).await;
            _ = group.promote(joiner).await;
        }
    }
    Ok(())
}

/// For a process that ends before it runs any job.
struct NoWorkers;

impl Workers for NoWorkers {
    fn run(&self, _job: Job) {}
}

/// The members, with the options that the operator starts them with.
struct Site {
    members: Members<Erased>,
    exports: SimDisk,
    lost: Vec<NodeId>,
    forced: Option<NodeId>,
    has_import: bool,
    /// The disk of the next member to start, on which several starts are interrupted first.
    interrupted: Option<SimDisk>,
    /// What an import without faults yields.
    imported: Vec<Line>,
    lines_of: fn(&Common<Erased>) -> Option<Vec<Line>>,
    random: Random,
    coverage: Coverage,
}

impl Site {
    fn environment(&self, birth: &Birth) -> Environment {
        Environment { export_disk: Some(Arc::new(self.exports.clone())), ..self.members.environment(birth) }
    }

    fn plan(&self, birth: &Birth) -> Plan {
        let mut plan = self.members.plan(birth);
        plan.force_new_cluster = self.forced == Some(birth.member);
        if birth.member == IMPORTER {
            plan.founders = vec![IMPORTER];
            plan.imports.extend(self.has_import.then(|| (GROUP, export_path())));
        }
        plan
    }

    /// Starts a process that exits at once. Returns the state that it would have served.
    fn try_start(
        &self,
        birth: &Birth,
        plan: &Plan,
        disk: impl Disk + 'static,
    ) -> Result<Option<Vec<Line>>, StartError> {
        let environment = Environment { disk: Arc::new(disk), workers: Arc::new(NoWorkers), ..self.environment(birth) };
        // A real node also calls `undo_on_failure`, which needs a disk that can remove directories.
        let opened = self.members.open(plan, &environment)?;
        let lines = (self.lines_of)(&opened.common);
        opened.common.replicas.close_task_queues();
        Ok(lines)
    }

    fn start_with_fault(&mut self, birth: &Birth, disk: &SimDisk) {
        let faulty = FaultyDisk::new(Arc::new(disk.clone()), self.random.next_u64());
        let mut loses_power = self.random.one_in(2);
        let situation = match self.random.below(6) {
            0 => {
                let bytes_max = 16 << self.random.below(16);
                faulty.full(Some(self.random.below(bytes_max)));
                "start fails on a full disk"
            }
            1 => {
                use Operation::{Open, Read, Remove, Rename, Sync, SyncDir, Write};
                let operation = [Open, Read, Remove, Rename, Sync, SyncDir, Write][self.random.below(7) as usize];
                let after = self.random.below(12);
                faulty.inject(Fault { operation, name: "*".to_owned(), after, times: 1, damage: Damage::Error });
                "start fails with an I/O error"
            }
            2 => {
                disk.fail_one_sync_after(Some(self.random.below(30)));
                loses_power = true;
                "start fails in a sync"
            }
            _ => {
                // Nothing is written after this point. If the unsynced data is kept, that is the same as a kill.
                disk.lose_power_after(self.random.below(70));
                if loses_power { "power fails during a start" } else { "killed during a start" }
            }
        };
        match self.try_start(birth, &self.plan(birth), faulty) {
            Ok(Some(lines)) if self.has_import => assert!(lines == self.imported, "a partial import is served"),
            Ok(_) => {}
            Err(_) => self.coverage.reach(situation),
        }
        if loses_power {
            disk.crash();
        }
        disk.keep_power();
        disk.fail_one_sync_after(None);
        disk.close_files();
    }

    /// Starts a copy of the disk without the import. Returns true if the import has finished.
    fn check_forgotten_import(&self, birth: &Birth, disk: &SimDisk) -> bool {
        let plan = Plan { imports: BTreeMap::new(), ..self.plan(birth) };
        // Until its first file has a name, the directory cannot be told from a new one.
        let is_new = !disk.files().iter().any(|(path, _)| path.ends_with("imports") || path.ends_with("identity"));
        match self.try_start(birth, &plan, disk.copy(0).unwrap()) {
            Err(StartError::UnfinishedImport { .. }) => self.coverage.reach("unfinished import refused"),
            Err(error) => panic!("an interrupted import is reported as: {error}"),
            Ok(Some(lines)) if lines == self.imported => return true,
            Ok(_) => assert!(is_new, "a partial import is served from {:?}", disk.files()),
        }
        false
    }

    fn interrupt_import(&mut self, birth: &Birth, disk: &SimDisk) {
        for _ in 0..12 {
            self.start_with_fault(birth, disk);
            if self.check_forgotten_import(birth, disk) && self.random.one_in(2) {
                return;
            }
        }
    }

    fn interrupt_starts(&mut self, birth: &Birth, disk: &SimDisk) {
        if !self.has_import {
            return (0..self.random.below(40)).for_each(|_| self.start_with_fault(birth, disk));
        }
        let plan = self.plan(birth);
        self.imported = self.try_start(birth, &plan, SimDisk::new(0)).unwrap().unwrap();
        // Imports are much cheaper than clusters, so scratch disks cover more points of failure.
        for _ in 0..8 {
            let scratch = SimDisk::new(self.random.next_u64());
            self.interrupt_import(birth, &scratch);
            self.try_start(birth, &plan, scratch.clone()).unwrap();
            scratch.crash();
            assert!(self.check_forgotten_import(birth, &scratch), "a finished import is not durable");
        }
        self.interrupt_import(birth, disk);
    }
}

impl Subject for Site {
    type Machine = Adapter<Erased>;

    fn start(&mut self, birth: Birth) -> Result<Process<Self::Machine>, StartFailure> {
        if let Some(disk) = self.interrupted.take() {
            self.interrupt_starts(&birth, &disk);
        }
        self.members.launch(&self.plan(&birth), self.environment(&birth))
    }

    fn stays_down(&self, member: NodeId) -> bool {
        self.lost.contains(&member)
    }

    fn gives_up(&self, member: NodeId) -> Option<String> {
        self.members.gives_up(member)
    }

    fn handles_full_disk(&self) -> bool {
        true
    }

    fn ended(&mut self, member: NodeId, end: &End) {
        self.members.ended(member, end);
    }

    fn begin(&mut self, spawner: &Spawner) {
        self.members.begin(spawner);
    }

    fn turned(&mut self, at: Duration, member: NodeId, engine: &mut Engine<Self::Machine>) -> Result<(), Violation> {
        self.members.turned(at, member, engine)
    }
}

struct Operator {
    cluster: Cluster<Site>,
    history: Arc<Mutex<History>>,
    random: Random,
}

impl Operator {
    /// Runs the original cluster under faults.
    fn begin<M: Machine>(seed: u64, coverage: &Coverage) -> Operator {
        let history = Arc::new(Mutex::new(History { is_exporting: true, ..History::default() }));
        let of_writer = Arc::clone(&history);
        let of_administrator = Arc::clone(&history);
        let simulation = journal::simulation::<M>()
            .client(move |client| write(client, Arc::clone(&of_writer)))
            .client(move |client| administer(client, Arc::clone(&of_administrator)));
        let mut random = Random::new(seed);
        let exports = SimDisk::new(seed);
        exports.create_dir_all(export_path().parent().unwrap()).unwrap();
        let site = Site {
            members: Members { loses_data: false, ..simulation.erased.members(seed) },
            exports,
            lost: Vec::new(),
            forced: None,
            has_import: false,
            interrupted: None,
            imported: Vec::new(),
            lines_of: |common| inspect::<M, _>(common, |journal| journal.lines.clone()),
            random: Random::new(random.next_u64()),
            coverage: coverage.clone(),
        };
        let faults = Faults { founders: 3, spares: 3, ..Faults::draw(seed, Profile::Calm) };
        // A recovery begins another log, so the checkers of Raft's properties do not apply.
        let mut cluster = Cluster::new(faults, site, Vec::new()).unwrap();
        cluster.stop_script();
        let mut operator = Operator { cluster, history, random };
        operator.until("a first export", |this| !this.history.lock().exported.is_empty());
        operator.disturb(&ORIGINAL, 10, 2_000);
        operator
    }

    fn act(&mut self, action: impl FnOnce(Target) -> Action, member: NodeId) {
        self.cluster.act(&action(Target::Member(member.0))).unwrap();
    }

    fn until(&mut self, what: &str, has_happened: impl Fn(&Operator) -> bool) {
        let deadline = self.cluster.now() + CONVERGENCE_TIMEOUT;
        while !has_happened(self) {
            assert!(self.cluster.now() < deadline, "timed out waiting for {what}: {:#?}", self.cluster.describe());
            self.cluster.run_for(PAUSE_MAX).unwrap();
        }
    }

    fn until_write(&mut self) {
        let before = self.history.lock().acknowledged.len();
        self.until("a write", |this| this.history.lock().acknowledged.len() > before);
    }

    fn disturb(&mut self, members: &[NodeId], faults: u64, longest_pause_ms: u64) {
        for _ in 0..faults {
            let member = members[self.random.below(members.len() as u64) as usize];
            let amount = self.random.below(20);
            match self.random.below(5) {
                0 => self.act(Action::Crash, member),
                1 => self.act(Action::Kill, member),
                2 => self.act(|target| Action::CrashInWork(target, amount), member),
                3 => self.act(|target| Action::Disk(target, DiskFault::Full(amount * 100)), member),
                _ => self.act(|target| Action::Partition(Shape::Isolate(target)), member),
            }
            if self.random.one_in(2) {
                self.act(Action::Start, member);
            }
            self.cluster.run_for(Duration::from_millis(self.random.below(longest_pause_ms))).unwrap();
            if self.random.one_in(2) {
                self.cluster.heal_all().unwrap();
            }
        }
    }

    fn lines(&self, member: NodeId) -> Option<Vec<Line>> {
        let site = self.cluster.subject();
        (site.lines_of)(&site.members.town.contexts.lock().get(&member)?.common)
    }

    fn voters(&self, member: NodeId) -> Option<usize> {
        Some(self.cluster.engine(member)?.membership(GROUP)?.voters.len())
    }

    /// Loses members permanently. Returns the last line that a running member had, and what had been acknowledged.
    fn lose(&mut self, members: Vec<NodeId>) -> (Option<Line>, Acknowledged) {
        let last = ORIGINAL.iter().filter_map(|member| self.lines(*member)?.pop()).max_by_key(|line| line.index);
        members.iter().for_each(|member| self.act(Action::Crash, *member));
        self.cluster.subject_mut().lost = members;
        self.history.lock().is_exporting = false;
        self.cluster.heal_all().unwrap();
        // A survivor syncs what it has applied, and the last calls end.
        self.cluster.run_for(Duration::from_secs(3)).unwrap();
        (last, std::mem::take(&mut self.history.lock().acknowledged))
    }

    /// Recovers on `first`, grows to three voters, and returns the lines on which they agree.
    fn recover(&mut self, first: NodeId) -> Vec<Line> {
        self.cluster.subject_mut().interrupted = self.cluster.disk(first).cloned();
        self.act(Action::Start, first);
        let early_faults = self.random.below(6);
        self.disturb(&[first], early_faults, 10);
        if early_faults > 0 {
            self.cluster.heal_all().unwrap();
        }
        self.until_write();
        let site = self.cluster.subject_mut();
        if self.random.one_in(2) {
            site.coverage.reach("option removed");
            site.has_import = false;
            site.forced = None;
        } else {
            site.coverage.reach("option left in");
        }

        let members = [first, JOINERS[0], JOINERS[1]];
        JOINERS.iter().for_each(|joiner| self.act(Action::Start, *joiner));
        self.history.lock().is_growing = true;
        self.disturb(&members, 8, 1_500);
        self.cluster.heal_all().unwrap();
        self.until("three voters", |this| members.iter().all(|member| this.voters(*member) == Some(3)));
        self.history.lock().is_growing = false;

        // A repeated recovery would now lose a write that only the new members have.
        self.act(Action::Crash, first);
        self.until_write();
        self.act(Action::Start, first);
        self.cluster.subject_mut().members.finish_work();
        self.until("agreement", |this| {
            let subject = &this.cluster.subject().members;
            subject.is_idle()
                && this.cluster.converged(&members)
                && members.iter().all(|id| subject.town.has_settled(*id))
        });
        let lines = self.lines(first).unwrap();
        for member in members {
            assert_eq!(self.voters(member), Some(3));
            assert!(self.lines(member).unwrap() == lines, "{member} differs from {first}");
        }
        check_contains(&lines, &self.history.lock().acknowledged);
        lines
    }

    /// Checks that the first write after the recovery comes after the last line of the lost cluster.
    fn check_continues(&self, lines: &[Line], lost: Option<Line>) {
        let (_, index) = self.history.lock().acknowledged[0];
        let new = lines.iter().find(|line| line.index == index).unwrap();
        assert!(lost.is_none_or(|lost| lost.time < new.time && lost.token < new.token), "{new:?} follows {lost:?}");
    }
}

fn check_contains(lines: &[Line], acknowledged: &Acknowledged) {
    let indexes = check_order(lines);
    for (id, index) in acknowledged {
        assert_eq!(indexes.get(id), Some(index), "the acknowledged command {id} is lost");
    }
}

fn import<M: Machine>(seed: u64, coverage: &Coverage) {
    let mut operator = Operator::begin::<M>(seed, coverage);
    let (last, acknowledged) = operator.lose(ORIGINAL.to_vec());
    operator.cluster.subject().exports.crash();
    operator.cluster.subject_mut().has_import = true;
    // With a wrong clock, time and tokens must still exceed the exported ones, but not those that were lost.
    let is_clock_behind = seed.is_multiple_of(3);
    if is_clock_behind {
        operator.act(|target| Action::Clock(target, ClockFault::Wall(-3_600_000)), IMPORTER);
    }
    let lines = operator.recover(IMPORTER);

    let imported = &operator.cluster.subject().imported;
    check_contains(imported, &operator.history.lock().exported);
    assert!(lines.starts_with(imported), "imported commands are lost");
    assert!(acknowledged.iter().all(|(_, index)| *index < lines[imported.len()].index), "an index is reused");
    if !is_clock_behind {
        operator.check_continues(&lines, last);
    }
    if last.is_some_and(|last| !lines.contains(&last)) {
        coverage.reach("the lost members were ahead");
    }
}

fn force<M: Machine>(seed: u64, coverage: &Coverage) {
    let mut operator = Operator::begin::<M>(seed, coverage);
    let mut lost = ORIGINAL.to_vec();
    let survivor = lost.remove(operator.random.below(3) as usize);
    if seed.is_multiple_of(3) {
        operator.cluster.heal_all().unwrap();
        operator.act(|target| Action::Partition(Shape::Isolate(target)), survivor);
        operator.until_write();
    }
    let (last, acknowledged) = operator.lose(lost);
    operator.until("the survivor's state", |this| this.lines(survivor).is_some());
    let held = operator.lines(survivor).unwrap();
    operator.act(Action::Kill, survivor);
    operator.cluster.subject_mut().forced = Some(survivor);
    let lines = operator.recover(survivor);

    assert!(lines.starts_with(&held), "commands that the survivor had applied are lost");
    let (_, first_new) = operator.history.lock().acknowledged[0];
    assert!(acknowledged.iter().all(|(_, index)| *index < first_new), "an index is reused");
    operator.check_continues(&lines, last);
    if last.is_some_and(|last| !lines.contains(&last)) {
        coverage.reach("the lost members were ahead");
    }
}

const SITUATIONS: &[&str] = &[
    "power fails during a start",
    "killed during a start",
    "start fails in a sync",
    "option removed",
    "option left in",
    "the lost members were ahead",
];
const IMPORT_SITUATIONS: &[&str] =
    &["start fails on a full disk", "start fails with an I/O error", "unfinished import refused"];

#[test]
fn an_import_in_memory_is_atomic_and_complete() {
    Coverage::run("RECOVERY_SEEDS", 6, &[SITUATIONS, IMPORT_SITUATIONS].concat(), import::<MemoryJournal>);
}

#[test]
fn an_import_on_disk_is_atomic_and_complete() {
    Coverage::run("RECOVERY_SEEDS", 6, &[SITUATIONS, IMPORT_SITUATIONS].concat(), import::<DiskJournal>);
}

#[test]
fn forced_recovery_in_memory_keeps_what_the_survivor_has() {
    Coverage::run("RECOVERY_SEEDS", 6, SITUATIONS, force::<MemoryJournal>);
}

#[test]
fn forced_recovery_on_disk_keeps_what_the_survivor_has() {
    Coverage::run("RECOVERY_SEEDS", 6, SITUATIONS, force::<DiskJournal>);
}
