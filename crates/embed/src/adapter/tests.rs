//! The adapter, as the engine calls it.

use kontiki_raft::{Incarnation, NodeId, Term};
use kontiki_world::{Disk, OpenMode, SeededEntropy, SimDisk};

use super::*;
use crate::adapter::common::{Kind, Machines};
use crate::divergences::Divergences;
use crate::entry::Proposer;
use crate::incarnations::Incarnations;
use crate::states::States;
use crate::tests::{Inline, Log};

const GROUP: GroupId = GroupId(7);
const MEMBER: NodeId = NodeId(1);

fn common(disk: &SimDisk) -> Arc<Common<Log>> {
    common_on(Arc::new(disk.clone()))
}

fn common_on(disk: Arc<dyn Disk>) -> Arc<Common<Log>> {
    let incarnations = Incarnations::open(&SimDisk::new(1), "/returned".into(), Incarnation(1)).unwrap();
    let (make, workers) = (Box::new(|_: &crate::Place<'_>| Ok(Log::default())), Arc::new(Inline));
    let machines = Machines {
        make,
        workers,
        readers: Arc::new(Inline),
        kind: Kind::of::<Log>(),
        limits: Default::default(),
        stopping: Default::default(),
        export_disk: None,
        dir: "/machines".into(),
        has_real_files: false,
    };
    Arc::new(Common::new(
        MEMBER,
        incarnations,
        States::new(disk, "/states".into()),
        Divergences::open(Arc::new(SimDisk::new(1)), "/diverged".into()).unwrap(),
        crate::versions::Versions::for_test(),
        (Arc::new(kontiki_world::RealClock::default()), Arc::new(SeededEntropy::new(1))),
        machines,
    ))
}

fn open(disk: &SimDisk) -> Adapter<Log> {
    open_group(&common(disk), GROUP)
}

fn open_group(common: &Arc<Common<Log>>, group: GroupId) -> Adapter<Log> {
    let stored = common.states.list().unwrap().remove(&group).unwrap_or_default();
    Adapter::open(common, group, Arc::default(), common.find_state(group, stored).unwrap())
}

impl Adapter<Log> {
    fn machine(&self) -> Log {
        Log(self.replica.task_queue.lock().state().unwrap().machine.0.clone())
    }
}

/// A command that makes a state too large for a bundle.
fn large() -> String {
    "a".repeat(SMALL_BYTES)
}

fn members() -> Arc<Configuration> {
    Arc::new(Configuration::of([1, 2, 3].map(NodeId)))
}

fn at(index: u64) -> LogPosition {
    LogPosition { term: Term(1), index: Index(index) }
}

/// Applies commands, each as one entry, from this index on.
fn apply(adapter: &mut Adapter<Log>, first: u64, commands: &[&str]) {
    let entries = (first..).zip(commands).map(|(index, command)| {
        let payload = entry::encode(Proposer { member: NodeId(2), token: 0 }, Request::Apply(command.as_bytes()));
        Committed { index: Index(index), term: Term(1), command: Some(payload.slice(1..)), configuration: None }
    });
    adapter.apply(entries.collect()).unwrap();
}

fn begin_checkpoint(adapter: &mut Adapter<Log>, index: u64) -> CheckpointJob<Option<Saved>> {
    adapter.begin_checkpoint(at(index), &members(), &|_| None).expect("there is something to save")
}

fn checkpoint(adapter: &mut Adapter<Log>, index: u64) {
    let done = begin_checkpoint(adapter, index)().unwrap();
    adapter.finish_checkpoint(done).unwrap();
}

/// Sends the last checkpoint from one adapter to the other.
fn send(from: &mut Adapter<Log>, to: &mut Adapter<Log>) -> (SnapshotMeta, bool) {
    let (meta, mut parts) = from.snapshot().unwrap();
    assert!(to.receive_begin(&meta).unwrap());
    while let Some(part) = parts.next_rows(10).unwrap() {
        assert!(to.receive_job(&part, false).unwrap()().unwrap());
    }
    let whole = to.receive_job(&Bytes::new(), true).unwrap()().unwrap();
    (meta, whole)
}

fn damage(disk: &SimDisk) {
    let file = disk.open(&common(disk).states.path(GROUP), OpenMode::Existing).unwrap();
    let last = file.len().unwrap() - 1;
    file.write_all_at(&[0xff], last).unwrap();
}

#[test]
fn a_checkpoint_comes_back_after_a_restart() {
    let disk = SimDisk::new(1);
    let mut adapter = open(&disk);
    apply(&mut adapter, 1, &["a", "b"]);
    checkpoint(&mut adapter, 2);
    assert!(adapter.begin_checkpoint(at(2), &members(), &|_| None).is_none(), "nothing has changed");
    apply(&mut adapter, 3, &["c"]);

    disk.crash();
    let again = open(&disk);
    assert_eq!(again.machine(), Log(vec![b"a".to_vec(), b"b".to_vec()]));
    assert_eq!(again.checkpointed(), SnapshotMeta { position: at(2), configuration: members() });
    assert_eq!(again.replica.members().voters, [1, 2, 3].map(NodeId));
}

#[test]
fn a_damaged_checkpoint_is_given_up() {
    let disk = SimDisk::new(1);
    let mut adapter = open(&disk);
    apply(&mut adapter, 1, &[&large()]);
    checkpoint(&mut adapter, 1);
    assert!(adapter.scrub_job().unwrap()().is_ok());
    damage(&disk);
    assert!(adapter.scrub_job().unwrap()().unwrap_err().damaged, "the scrub finds it");

    let mut again = open(&disk);
    assert!(again.state_lost());
    assert_eq!(again.machine(), Log::default());
    again.lose_state().unwrap();
    assert!(!disk.exists(&again.common.states.path(GROUP)).unwrap());
    apply(&mut again, 1, &[&large()]);
    checkpoint(&mut again, 1);
    assert!(!again.state_lost());
}

#[test]
fn damage_in_a_file_that_was_replaced_does_not_count() {
    let disk = SimDisk::new(1);
    let mut adapter = open(&disk);
    apply(&mut adapter, 1, &[&large()]);
    checkpoint(&mut adapter, 1);
    let job = adapter.scrub_job().unwrap();
    damage(&disk);
    adapter.work().scrub = None; // as after a new checkpoint
    assert!(job().is_ok());
}

#[test]
fn a_snapshot_replaces_the_state_of_another_member() {
    let (disk, other_disk) = (SimDisk::new(1), SimDisk::new(2));
    let (mut adapter, mut other) = (open(&disk), open(&other_disk));
    apply(&mut adapter, 1, &["a", "b"]);
    checkpoint(&mut adapter, 2);
    apply(&mut other, 1, &["x"]);
    let late = begin_checkpoint(&mut other, 1);

    let (meta, whole) = send(&mut adapter, &mut other);
    assert!(whole);
    assert_eq!(other.machine().0.len(), 1, "the present state stays until the engine installs the new one");
    other.install(&meta).unwrap();
    late().unwrap(); // its state was replaced, so its file must not be used
    assert_eq!(other.machine(), adapter.machine());
    assert_eq!(other.checkpointed(), meta);
    other_disk.crash();
    assert_eq!(open(&other_disk).machine(), adapter.machine());
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let (disk, other_disk) = (SimDisk::new(1), SimDisk::new(2));
    let (mut adapter, mut other) = (open(&disk), open(&other_disk));
    apply(&mut adapter, 1, &[&large()]);
    checkpoint(&mut adapter, 1);
    let (meta, mut parts) = adapter.snapshot().unwrap();
    let part = parts.next_rows(1 << 20).unwrap().unwrap();
    assert!(other.receive_begin(&meta).unwrap());
    assert!(other.receive_job(&part.slice(..part.len() - 1), false).unwrap()().unwrap());
    assert!(!other.receive_job(&Bytes::new(), true).unwrap()().unwrap());
    assert!(other.install(&meta).is_err());

    damage(&disk);
    let (_, mut parts) = adapter.snapshot().unwrap();
    assert!(parts.next_rows(1 << 20).unwrap_err().damaged, "the sender notices its own damage");
}

#[test]
fn a_refused_command_is_reported_to_its_caller() {
    let adapter = &mut open(&SimDisk::new(1));
    let common = Arc::clone(&adapter.common);
    let expected = common.proposals.expect(1).unwrap();
    let payload = entry::encode(Proposer { member: MEMBER, token: expected.token() }, Request::Apply(b"a"));
    let foreign = entry::encode(Proposer { member: NodeId(9), token: expected.token() }, Request::Apply(b"a"));
    adapter.refused(foreign, NotTaken::TooMuch);
    adapter.refused(payload, NotTaken::TooMuch);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let mut expected = expected;
    assert_eq!(runtime.block_on(expected.result()), Some(Err(CallError::Overloaded)));
}

#[test]
fn small_checkpoints_share_their_syncs_but_not_their_damage() {
    let disk = SimDisk::new(1);
    let (shared, groups) = (common(&disk), || (0..50).map(|place| GroupId(GROUP.0 + 256 * place)));
    let mut adapters: Vec<_> = groups().map(|group| open_group(&shared, group)).collect();
    adapters.iter_mut().for_each(|adapter| apply(adapter, 1, &[&adapter.group().to_string()]));
    let (syncs, jobs) =
        (disk.syncs(), adapters.iter_mut().map(|adapter| begin_checkpoint(adapter, 1)).collect::<Vec<_>>());
    adapters.iter_mut().zip(jobs).for_each(|(adapter, job)| adapter.finish_checkpoint(job().unwrap()).unwrap());
    assert!(disk.syncs() - syncs <= 2, "the file and its directory");

    disk.crash();
    disk.open(&shared.states.bundle_path(GROUP), OpenMode::Existing).unwrap().write_all_at(&[0xff], 30).unwrap();
    for mut adapter in adapters {
        let (again, is_damaged) = (open_group(&common(&disk), adapter.group()), adapter.group() == GROUP);
        assert_eq!((again.state_lost(), again.machine() == adapter.machine()), (is_damaged, !is_damaged));
        assert_eq!(adapter.scrub_job().unwrap()().is_err(), is_damaged);
    }
}

#[test]
fn a_state_moves_between_the_bundle_and_its_own_file() {
    let disk = SimDisk::new(1);
    for (index, command) in (1..).zip(["small", &large(), "small again"]) {
        let mut adapter = open(&disk);
        adapter.change(|_, _, _| Ok(State::new(Log::default())));
        apply(&mut adapter, index, &[command]);
        checkpoint(&mut adapter, index);
        disk.crash();
        assert_eq!(open(&disk).machine(), adapter.machine());
        assert_eq!(disk.exists(&adapter.common.states.path(GROUP)).unwrap(), index == 2);
    }
    open(&disk).removed().unwrap()().unwrap();
    assert!(common(&disk).states.list().unwrap().is_empty());
}

#[test]
fn a_checkpoint_that_a_restart_has_found_survives_a_power_cut() {
    use kontiki_world::{Damage, Fault, FaultyDisk, Operation};
    for (seed, command) in (0..16).zip(["small".to_owned(), large()].iter().cycle()) {
        // As if the process was killed between a rename and the sync of its directory.
        let disk = SimDisk::new(seed);
        let unsynced = FaultyDisk::new(Arc::new(disk.clone()), seed);
        let name = "*".to_owned();
        unsynced.inject(Fault { operation: Operation::SyncDir, name, after: 0, times: u64::MAX, damage: Damage::Lose });
        let mut adapter = open_group(&common_on(Arc::new(unsynced)), GROUP);
        apply(&mut adapter, 1, &[command]);
        checkpoint(&mut adapter, 1);

        assert_eq!(open(&disk).checkpointed().position, at(1));
        disk.crash();
        assert_eq!(open(&disk).checkpointed().position, at(1), "seed {seed}");
    }
}

#[test]
fn a_full_disk_postpones_a_checkpoint_and_refuses_commands_meanwhile() {
    for command in ["small".to_owned(), large()] {
        let (inner, second) = (SimDisk::new(1), Duration::from_secs(1));
        let disk = Arc::new(kontiki_world::FaultyDisk::new(Arc::new(inner.clone()), 1));
        let common = common_on(disk.clone());
        let mut adapter = open_group(&common, GROUP);
        apply(&mut adapter, 1, &[&command]);
        disk.full(Some(0));
        checkpoint(&mut adapter, 1);
        assert!(adapter.is_low_on_space() && adapter.wants_checkpoint());
        assert_eq!(adapter.checkpointed().position, LogPosition::START);

        disk.full(None);
        adapter.tick(second, false);
        assert!(adapter.begin_checkpoint(at(1), &members(), &|_| None).is_none(), "it is too early");
        adapter.tick(2 * second, false);
        checkpoint(&mut adapter, 1);
        assert!(!adapter.is_low_on_space());
        assert_eq!(open(&inner).checkpointed().position, at(1));
    }
}
