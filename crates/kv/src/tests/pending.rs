//! Tests of pending heads, which are on their way to the table `keys`. Where they are has no visible effect.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;

use super::crash_points::{recorded, see};
use super::*;
use crate::file::base::{Base, File};

/// True if a machine's file has heads that `keys` does not have yet. Programs that do not know them must refuse such a
/// file.
fn has_pending(machine: &Machine) -> bool {
    let base = Base::pin(Arc::new(File::open(machine.disk.after_crash(), 1 << 20, 0).unwrap())).unwrap();
    let format = base.get(Table::Meta, b"format").unwrap().unwrap();
    assert_eq!(&format[..], &(if base.has_pending() { 4_u32 } else { 3 }).to_be_bytes());
    assert_eq!(&format[..], &base.format().to_be_bytes());
    base.has_pending()
}

fn filled(keys: usize) -> Machine {
    let mut machine = Machine::new();
    (0..keys).for_each(|n| machine.put(&format!("k{n:03}"), "first"));
    machine.checkpoint();
    assert!(!has_pending(&machine), "most keys changed");
    machine
}

#[test]
fn few_changes_in_a_large_store_are_gathered_and_many_are_not() {
    let mut machine = filled(100);
    for round in 0..40 {
        machine.put(&format!("k{:03}", round * 37 % 100), "later");
        machine.checkpoint();
        assert!(has_pending(&machine));
        assert_eq!(machine.rows("keys"), 100);
    }
    (0..100).for_each(|n| machine.put(&format!("k{n:03}"), "last"));
    machine.checkpoint();
    assert!(!has_pending(&machine), "all of them are in `keys`");
    assert_eq!(machine.rows("keys"), 100);
    let mut small = filled(10);
    small.put("k003", "later");
    small.checkpoint();
    assert!(!has_pending(&small));
}

#[test]
fn deleted_keys_are_removed_from_both_tables() {
    let mut machine = filled(60);
    machine.put("k001", "pending");
    machine.checkpoint();
    machine.must(&delete("k001", "k004"));
    machine.put("k002", "back again");
    machine.compact();
    machine.put("k005", "one more, so that there is a checkpoint");
    machine.checkpoint();
    machine.put("k005", "and another one");
    machine.compact();
    for _ in 0..20 {
        machine.put("k006", "sweeping goes on");
        machine.checkpoint();
    }
    assert!(has_pending(&machine));
    assert_eq!(machine.rows("keys"), 58);
}

/// Whatever happens in between, the visible keys are those of a simple map, and the file is consistent.
#[test]
fn pending_heads_have_no_visible_effect() {
    let (mut machine, mut map, mut seed) = (filled(60), BTreeMap::new(), 7_u64);
    map.extend((0..60).map(|n| (format!("k{n:03}"), "first".to_owned())));
    let mut draw = |below: u64| {
        seed = seed.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        (seed >> 33) % below
    };
    let mut gathered = 0;
    for round in 0..300 {
        for _ in 0..draw(8) {
            let key = format!("k{:03}", draw(90));
            if draw(4) == 0 {
                machine.must(&delete(&key, ""));
                map.remove(&key);
            } else {
                machine.put(&key, &format!("{round}"));
                map.insert(key, format!("{round}"));
            }
        }
        match draw(12) {
            0 => machine = machine.crash_after_checkpoint(),
            1 => {
                let revision = machine.kv.revision();
                if revision > machine.kv.compacted() {
                    machine.must(&Command::Compact { revision });
                }
            }
            2 => machine = received(&mut machine),
            3..=9 => machine.checkpoint(),
            _ => {}
        }
        let found = machine.range(&get("k", "l")).unwrap().kvs;
        let found: BTreeMap<String, String> = found
            .into_iter()
            .map(|kv| (String::from_utf8(kv.key.into()).unwrap(), String::from_utf8(kv.value.into()).unwrap()))
            .collect();
        assert_eq!(found, map, "round {round}");
        if round % 10 == 0 {
            machine.rows("keys");
            gathered += usize::from(has_pending(&machine));
        }
    }
    assert!(gathered > 10, "{gathered}");
}

/// A machine that received another one's last checkpoint. All its heads are in `keys`.
fn received(machine: &mut Machine) -> Machine {
    machine.checkpoint();
    let receiver = Machine::open(receive(machine.kv.snapshot(), 500));
    assert_eq!(receiver.kv.reader().hash().unwrap(), machine.kv.reader().hash().unwrap());
    assert_eq!(receiver.kv.digest(), machine.kv.digest());
    assert!(!has_pending(&receiver));
    receiver.rows("keys");
    receiver
}

/// A large store with some pending heads.
fn gathered() -> Machine {
    let mut machine = filled(100);
    (0..35).for_each(|n| machine.put(&format!("k{:03}", n * 37 % 100), "pending"));
    machine.checkpoint();
    assert!(has_pending(&machine));
    machine
}

/// Changes few keys the first time, so that some pending heads are moved in several parts; then many, so that all are.
fn change_few_then_many(kv: &mut Kv, times: &Cell<u32>) {
    let count = if times.replace(times.get() + 1) == 0 { 25 } else { 60 };
    for n in 0..count {
        let index = kv.applied().0 + 1;
        kv.batch().apply(index, 1, &put(&format!("k{:03}", (n * 41 + 3) % 100), "changed")).unwrap().result.unwrap();
    }
}

#[test]
fn a_power_failure_while_heads_are_gathered_or_moved_is_harmless() {
    let image = gathered().disk.image();
    let (before, times) = (see(image.clone()).0, Cell::new(0));
    recorded(image, |kv| change_few_then_many(kv, &times), before);
    assert_eq!(times.get(), 2);
}

/// A disk that is full during one operation, and has room again afterwards.
#[derive(Clone, Debug)]
struct FullOnce {
    disk: Disk,
    /// The number of operations until then.
    left: Arc<AtomicI64>,
}

impl FullOnce {
    fn count(&self) -> io::Result<()> {
        if self.left.fetch_sub(1, Ordering::SeqCst) == 1 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl StorageBackend for FullOnce {
    fn len(&self) -> io::Result<u64> {
        self.disk.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.disk.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.count()?;
        self.disk.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.count()?;
        self.disk.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.count()?;
        self.disk.write(offset, data)
    }
}

/// Wherever a checkpoint fails, the file still has one of the two states after it is closed.
#[test]
fn a_disk_that_is_full_for_a_moment_leaves_a_whole_state() {
    let image = gathered().disk.image();
    for many in [0, 1] {
        for failing in 1.. {
            let disk = FullOnce { disk: Disk::of(image.clone()), left: Arc::default() };
            let mut kv = Kv::open(disk.clone(), Options::default()).unwrap();
            let mut states = vec![(kv.applied(), kv.reader().hash().unwrap())];
            change_few_then_many(&mut kv, &Cell::new(many));
            states.push((kv.applied(), kv.reader().hash().unwrap()));
            let checkpoint = kv.begin_checkpoint(Bytes::new()).unwrap();
            disk.left.store(failing, Ordering::SeqCst);
            let failed = checkpoint.run().is_err();
            disk.left.store(0, Ordering::SeqCst);
            drop(kv);
            let report = check_file(disk.disk.after_crash());
            assert_eq!(report.findings, [] as [String; 0]);
            let at = states.iter().position(|state| *state == (report.applied, report.hash));
            assert!(at.is_some(), "operation {failing}");
            if !failed {
                assert!(at == Some(1) && failing > 10, "{failing} operations");
                break;
            }
        }
    }
}

#[test]
fn when_keys_are_few_again_no_head_stays_pending() {
    let mut machine = filled(60);
    for n in 0..5 {
        machine.must(&delete(&format!("k0{n}"), &format!("k0{}", n + 1)));
        machine.put("k055", &format!("{n}"));
        machine.checkpoint();
        assert!(has_pending(&machine));
    }
    machine.compact();
    for n in 0..20 {
        machine.put("k056", &format!("{n}"));
        machine.checkpoint();
    }
    assert!(!has_pending(&machine));
    assert_eq!(machine.rows("keys"), 10);
    assert_eq!(machine.range(&get("k", "l")).unwrap().count, 10);
}

/// A pass of the scrub ends among the pending heads, and these are gone when it continues. The next pass is complete.
#[test]
fn a_scrub_reads_everything_after_pending_heads_are_gone() {
    let name = |n: u32| format!("k{n:03}{}", "-".repeat(200)); // so that `keys` has several pages
    let mut machine = Machine::new();
    (0..100).for_each(|n| machine.put(&name(n), "first"));
    machine.checkpoint();
    (80..99).for_each(|n| machine.put(&name(n), "pending"));
    machine.checkpoint();
    assert!(has_pending(&machine));
    let portions =
        |scrub: &mut Scrub| std::iter::from_fn(|| Some(scrub.next(1).unwrap())).position(|next| next.wrapped);
    let last = portions(&mut machine.kv.scrub()).unwrap();
    let mut scrub = machine.kv.scrub();
    (0..last).for_each(|_| assert!(!scrub.next(1).unwrap().wrapped));
    (0..100).for_each(|n| machine.put(&name(n), "last"));
    machine.checkpoint();
    assert!(!has_pending(&machine) && scrub.next(1).unwrap().wrapped);
    assert_eq!(portions(&mut scrub), portions(&mut machine.kv.scrub()));
}

#[test]
fn a_scrub_finds_every_fault_that_a_list_of_keys_finds() {
    let image = gathered().disk.image();
    let mut found = 0;
    for at in (8_192..image.len()).step_by(4_096).filter(|at| image[at + 100] != 0) {
        let disk = Disk::of(image.clone());
        let kv = Kv::open(disk.clone(), Options { cache_bytes: 0, ..Options::default() }).unwrap();
        disk.edit(|bytes| bytes[at + 100] ^= 1);
        let scrubbed = kv.scrub().next(u64::MAX).is_ok();
        let listed = kv.reader().range(&get("k", "l")).is_ok();
        assert!(listed || !scrubbed, "fault at {at}");
        found += u32::from(!listed);
    }
    assert!(found > 2, "{found}: there are pages in both tables");
}

/// A machine that writes checkpoints, and one that has applied the same commands and never wrote any.
struct Twins {
    machine: Machine,
    plain: Machine,
    log: Vec<(Command, Outcome)>,
    /// What the plain machine had after each command: checksum and digest.
    seen: Vec<(u32, u64)>,
    begun: Option<Checkpoint>,
    run: Option<CheckpointDone>,
    /// How many files were checked, by whether they had pending heads.
    checked: [usize; 2],
}

impl Twins {
    fn new() -> Twins {
        let (log, seen) = (Vec::new(), vec![(Machine::new().kv.reader().hash().unwrap(), 0)]);
        Twins { machine: Machine::new(), plain: Machine::new(), log, seen, begun: None, run: None, checked: [0; 2] }
    }

    fn apply(&mut self, command: Command) {
        let outcome = self.machine.apply(&command);
        assert_eq!(outcome, self.plain.apply(&command), "{command:?}");
        self.seen.push((self.plain.kv.reader().hash().unwrap(), self.plain.kv.digest().1));
        self.log.push((command, outcome));
    }

    /// Continues with a machine that has applied fewer entries.
    fn replace(&mut self, machine: Machine) {
        (self.begun, self.run, self.machine) = (None, None, machine);
        for (command, outcome) in &self.log[self.machine.kv.applied().0 as usize..] {
            assert_eq!(&self.machine.apply(command), outcome, "{command:?}");
        }
    }

    fn finish(&mut self, done: CheckpointDone) {
        drop(self.machine.kv.finish_checkpoint(done));
        let report = check_file(self.machine.disk.after_crash());
        assert_eq!(report.findings, [] as [String; 0]);
        assert_eq!((report.hash, report.digest), self.seen[report.applied.0 as usize]);
        self.checked[usize::from(has_pending(&self.machine))] += 1;
    }

    fn shrink(&mut self) {
        let Some(shrink) = self.machine.kv.begin_shrink(bytes("opaque")) else { return };
        (0..3).for_each(|n| self.apply(put(&format!("k{n:03}"), "while it shrinks")));
        let small = Disk::default();
        let done = shrink.run(small.clone(), 5, || Ok(small.clone())).unwrap().done;
        self.machine.disk = small;
        self.finish(done);
        assert!(!has_pending(&self.machine));
    }

    fn compare_reads(&self, revision: i64) {
        let request = at(revision, get("k", "l"));
        assert_eq!(self.machine.range(&request), self.plain.range(&request));
        let (a, b) = (self.machine.kv.reader(), self.plain.kv.reader());
        assert_eq!(operation(a.hash_kv(revision)), operation(b.hash_kv(revision)));
    }
}

/// A transaction that writes a key and then deletes it.
pub(super) fn written_twice(key: &str) -> Command {
    let nested = |operation| RequestOp::Txn(TxnRequest { success: vec![operation], ..TxnRequest::default() });
    let success = vec![
        nested(RequestOp::Put(put_request(key, "soon gone"))),
        nested(RequestOp::DeleteRange(delete_request(key, ""))),
    ];
    let txn = TxnRequest { success, ..TxnRequest::default() };
    check(&txn, 128).unwrap();
    Command::Txn(txn)
}

/// What a put remembers of its key in the file is still true when its layer is written, whatever happens in between.
#[test]
fn checkpoints_beside_commands_write_what_a_store_without_checkpoints_has() {
    let mut checked = [0; 2];
    for seed in 1..=12_u64 {
        let (mut twins, mut seed) = (Twins::new(), seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut draw = |below: u64| random(&mut seed) % below;
        (0..80).for_each(|n| twins.apply(put(&format!("k{n:03}"), "first")));
        for _ in 0..600 {
            let key = format!("k{:03}", draw(110));
            match draw(40) {
                0..16 => twins.apply(put(&key, &"v".repeat(draw(12) as usize))),
                16..18 => twins.apply(put_leased(&key, draw(3) as i64 + 1)),
                18..22 => twins.apply(delete(&key, "")),
                22 => twins.apply(delete(&key, &format!("{key}~"))),
                23 => twins.apply(written_twice(&key)),
                24 => twins.apply(Command::LeaseGrant { id: draw(3) as i64 + 1, ttl: 9 }),
                25 if draw(3) == 0 => twins.apply(Command::LeaseRevoke { id: draw(3) as i64 + 1 }),
                26 => {
                    let revision = twins.plain.kv.revision() - draw(30) as i64;
                    twins.apply(Command::Compact { revision });
                }
                27..30 => twins.begun = twins.machine.begin_checkpoint(bytes("opaque")).or(twins.begun.take()),
                30..33 => {
                    if let Some(checkpoint) = twins.begun.take() {
                        twins.run = Some(checkpoint.run().unwrap());
                    }
                }
                33..37 => {
                    if let Some(done) = twins.run.take() {
                        twins.finish(done);
                    }
                }
                37 => twins.compare_reads(twins.plain.kv.revision() - draw(60) as i64),
                38 => match draw(6) {
                    0 => twins.replace(Machine::open(twins.machine.disk.after_crash())),
                    1 => twins.replace(Machine::open(receive(twins.machine.kv.snapshot(), 300))),
                    2 => twins.shrink(),
                    3 => twins.apply(delete("k02", "k07")),
                    _ => {}
                },
                _ => twins.apply(put("k050", "often")),
            }
        }
        twins.compare_reads(0);
        checked = [checked[0] + twins.checked[0], checked[1] + twins.checked[1]];
    }
    assert!(checked.iter().all(|files| *files > 20), "{checked:?}");
}
