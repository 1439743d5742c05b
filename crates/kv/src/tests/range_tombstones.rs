//! Large deletions. A member that uses range tombstones cannot be told apart from one that deletes keys one by one.

use std::cell::Cell;
use std::rc::Rc;

use super::crash_points::{recorded, see};
use super::*;

const KEYS: u64 = 120;
const LEASES: [i64; 3] = [-5, 1, i64::MAX];

/// Draws commands from a seed.
struct Draw(u64);

impl Draw {
    fn below(&mut self, limit: u64) -> u64 {
        (random(&mut self.0) >> 11) % limit
    }

    /// Keys contain zeros, which prefixes escape.
    fn key(&mut self) -> Bytes {
        let number = self.below(KEYS) as u8;
        vec![number / 12, number % 12].into()
    }

    fn range(&mut self) -> KeyRange {
        let range_end = match self.below(8) {
            0 => Bytes::new(),
            1 => bytes("\0"),
            _ => self.key(),
        };
        KeyRange { key: if self.below(12) == 0 { bytes("\0") } else { self.key() }, range_end }
    }

    fn lease(&mut self) -> i64 {
        LEASES[self.below(3) as usize]
    }

    fn put(&mut self, lease: i64) -> PutRequest {
        let value = vec![self.below(256) as u8; [0, 3, 40, 250][self.below(4) as usize]].into();
        PutRequest { key: self.key(), value, lease, prev_kv: self.below(2) == 0, ..PutRequest::default() }
    }

    fn deletion(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { range: self.range(), prev_kv: self.below(3) == 0 }
    }

    fn read(&mut self) -> RangeRequest {
        RangeRequest { range: self.range(), limit: self.below(4) as i64, ..RangeRequest::default() }
    }

    fn operation(&mut self) -> RequestOp {
        match self.below(5) {
            0 => RequestOp::Range(self.read()),
            1 | 2 => RequestOp::DeleteRange(self.deletion()),
            _ => RequestOp::Put(self.put(0)),
        }
    }

    fn command(&mut self, revision: i64) -> Command {
        let lease = self.lease();
        match self.below(20) {
            0..3 => Command::DeleteRange(self.deletion()),
            3..5 => txn((0..5).map(|_| self.operation()).collect()),
            5..8 => txn((0..25).map(|_| RequestOp::Put(self.put(0))).collect()),
            8..11 => txn((0..15).map(|_| RequestOp::Put(self.put(lease))).collect()),
            11..14 => Command::LeaseGrant { id: lease, ttl: 9 },
            14 => Command::LeaseRevoke { id: lease },
            15 => Command::Compact { revision: revision - self.below(4) as i64 },
            _ => Command::Put(self.put(0)),
        }
    }
}

fn txn(success: Vec<RequestOp>) -> Command {
    Command::Txn(TxnRequest { success, ..TxnRequest::default() })
}

/// Two members with the same log. Only `tested` uses range tombstones, makes checkpoints and crashes.
struct Members {
    tested: Machine,
    plain: Machine,
    log: Vec<Command>,
    checkpoint: Option<Checkpoint>,
    draw: Draw,
    unlisted_events: u64,
}

impl Members {
    fn step(&mut self) {
        self.tested.kv.batch().use_range_tombstones(1 + self.draw.below(12) as usize);
        match self.draw.below(40) {
            0..4 => self.checkpoint = self.checkpoint.take().or_else(|| self.tested.begin_checkpoint(Bytes::new())),
            4..9 => self.finish_checkpoint(),
            9 => self.restart(self.tested.disk.after_crash()),
            10 => self.restart(receive(self.tested.kv.snapshot(), 500)),
            11..14 => self.apply_detached(),
            _ => self.apply(),
        }
        self.compare();
    }

    fn next_command(&mut self) -> (Command, Outcome) {
        let command = self.draw.command(self.plain.kv.revision());
        self.log.push(command.clone());
        let expected = self.plain.apply(&command);
        (command, expected)
    }

    fn apply(&mut self) {
        let (command, mut expected) = self.next_command();
        self.tested.kv.batch().take_unlisted_events();
        let outcome = self.tested.apply(&command);
        let unlisted = self.tested.kv.batch().take_unlisted_events();
        expected.events.truncate(expected.events.len() - unlisted as usize);
        assert_eq!(outcome, expected, "{command:?}");
        self.unlisted_events += unlisted;
    }

    /// As a tenant applies commands. Meanwhile a checkpoint finishes, and readers see no change.
    fn apply_detached(&mut self) {
        let before = self.plain.range(&get("\0", "\0"));
        let mut detached = self.tested.kv.detach();
        for _ in 0..2 {
            let (command, expected) = self.next_command();
            assert_eq!(detached.batch().apply(self.log.len() as u64, 1, &command).unwrap().result, expected.result);
            self.finish_checkpoint();
            assert_eq!(self.tested.range(&get("\0", "\0")), before);
        }
        self.tested.kv.attach(&mut detached);
    }

    fn finish_checkpoint(&mut self) {
        if let Some(checkpoint) = self.checkpoint.take() {
            drop(self.tested.kv.finish_checkpoint(checkpoint.run().unwrap()));
            self.tested.rows("keys"); // checks the whole file
        }
    }

    fn restart(&mut self, disk: Disk) {
        self.checkpoint = None;
        self.tested = Machine { logs: true, ..Machine::open(disk) };
        self.tested.kv.batch().use_range_tombstones(1 + self.draw.below(30) as usize);
        for command in &self.log[self.tested.kv.applied().0 as usize..] {
            self.tested.apply(command);
        }
    }

    fn compare(&mut self) {
        assert_eq!(self.tested.kv.digest(), self.plain.kv.digest());
        let tested = self.tested.kv.reader();
        let plain = self.plain.kv.reader();
        assert_eq!(tested.hash().unwrap(), plain.hash().unwrap());
        let lease = self.draw.lease();
        assert_eq!(tested.lease_keys(lease).unwrap(), plain.lease_keys(lease).unwrap());
        for revision in [plain.revision(), (plain.revision() - self.draw.below(8) as i64).max(1)] {
            let read = at(revision, self.draw.read());
            assert_eq!(self.tested.range(&read), self.plain.range(&read), "{read:?}");
            assert_eq!(operation(tested.hash_kv(revision)), operation(plain.hash_kv(revision)));
            assert_eq!(operation(tested.events(revision, 3, 1 << 20)), operation(plain.events(revision, 3, 1 << 20)));
            let mut visited = Vec::new();
            let next = tested.visit_events(revision..=i64::MAX, usize::MAX, 20, |event| visited.push(event));
            let listed = plain.events_before_large(revision, usize::MAX, usize::MAX, 20).map(|mut page| {
                page.events.iter_mut().for_each(|event| event.prev_kv = None);
                (page.events, page.next_revision)
            });
            if revision > plain.compacted().max(1) {
                assert_eq!(operation(next.map(|next| (visited, next))), operation(listed));
            }
            let in_range = |reader: &Reader| reader.events_in_range(revision, &read.range, 1_000).unwrap();
            assert_eq!(in_range(&tested), in_range(&plain), "{read:?}");
            if revision > plain.compacted() {
                let than = self.draw.below(20) as u32;
                assert_eq!(
                    tested.has_more_events(revision, than).unwrap(),
                    plain.has_more_events(revision, than).unwrap()
                );
            }
        }
    }
}

#[test]
fn random_histories_are_the_same_with_and_without_range_tombstones() {
    for seed in 1..=effort::size(12, 200_u64) {
        println!("seed {seed}");
        let mut members = Members {
            tested: Machine::with_log(),
            plain: Machine::new(),
            log: Vec::new(),
            checkpoint: None,
            draw: Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            unlisted_events: 0,
        };
        (0..200).for_each(|_| members.step());
        members.finish_checkpoint();
        members.tested.checkpoint();
        assert_eq!(members.tested.kv.known_digest(), Some(members.plain.kv.digest()));
        assert!(members.unlisted_events > 0, "range tombstones were used");
    }
}

/// A machine whose file has this many keys, all attached to lease 7.
fn filled(count: usize) -> Machine {
    let mut machine = Machine::new();
    machine.must(&Command::LeaseGrant { id: 7, ttl: 9 });
    let put = |number| RequestOp::Put(PutRequest { lease: 7, ..put_request(&format!("k{number:05}"), "v") });
    machine.must(&txn((0..count).map(put).collect()));
    machine.checkpoint();
    machine.kv.batch().use_range_tombstones(20);
    machine
}

/// Applies a command that must neither read nor write more than a few pages of keys.
fn apply_briefly(machine: &mut Machine, command: &Command) -> Outcome {
    let pauses = Rc::new(Cell::new(0));
    let counted = Rc::clone(&pauses);
    let outcome = with_pauses(move || counted.set(counted.get() + 1), || machine.apply(command));
    assert!(pauses.get() < 80, "{} pauses for {command:?}", pauses.get());
    outcome
}

#[test]
fn a_large_deletion_neither_visits_nor_holds_its_keys() {
    let mut machine = filled(3_000);
    let outcome = apply_briefly(&mut machine, &delete("k", "l"));
    assert_eq!(outcome.result, Ok(Reply::DeleteRange(DeleteRangeReply { deleted: 3_000, prev_kvs: Vec::new() })));
    assert!(machine.kv.memory_bytes() < 1_000);
    apply_briefly(&mut machine, &txn(vec![RequestOp::Range(get("k", "l"))]));
    assert_eq!(apply_briefly(&mut machine, &Command::LeaseRevoke { id: 7 }).revision, outcome.revision);
    machine.checkpoint();
    assert_eq!([machine.rows("revisions"), machine.rows("lease_keys")], [6_000, 0]);
}

#[test]
fn later_writes_do_not_visit_the_deleted_keys_and_compaction_removes_their_fences() {
    let mut machine = filled(3_000);
    machine.must(&delete("k", "l"));
    let mut machine = machine.crash_after_checkpoint();
    for prefix in ["a", "k01500", "z"] {
        for number in 0..12 {
            apply_briefly(&mut machine, &put(&format!("{prefix}/{number}"), "v"));
        }
    }
    assert_eq!(apply_briefly(&mut machine, &delete("k", "l")).events.len(), 12);

    let compacted = machine.compact();
    while machine.kv.reader().swept() < compacted {
        machine.put("a", "v");
        machine.checkpoint();
    }
    machine.put("a", "v");
    machine.checkpoint();
    assert!(machine.rows("fences") < 15);
}

#[test]
fn later_writes_do_not_visit_keys_that_were_deleted_one_by_one() {
    let mut machine = filled(3_000);
    machine.must(&Command::LeaseRevoke { id: 7 });
    let mut machine = machine.crash_after_checkpoint();
    for number in 10..40 {
        apply_briefly(&mut machine, &put(&format!("a/{number}"), "v"));
        apply_briefly(&mut machine, &put(&format!("z/{}", 99 - number), "v"));
    }
    assert_eq!(apply_briefly(&mut machine, &delete("k", "l")).events.len(), 0);
}

#[test]
fn writes_before_a_queue_do_not_visit_its_deleted_keys() {
    let mut machine = Machine::new();
    machine.put("z", "v");
    for number in 0..1_000 {
        machine.put(&format!("q/{number}"), "v");
        machine.must(&delete(&format!("q/{number}"), ""));
    }
    for number in 10..40 {
        apply_briefly(&mut machine, &put(&format!("a/{number}"), "v"));
    }
}

#[test]
fn previous_values_that_cannot_fit_into_the_response_are_not_read() {
    let mut machine = filled(ANSWER_BYTES_MAX / size_of::<KeyValue>() + 1);
    let deletion = Command::DeleteRange(DeleteRangeRequest { prev_kv: true, ..delete_request("k", "l") });
    assert_eq!(apply_briefly(&mut machine, &deletion).result, Err(OperationError::AnswerTooLarge));
    assert_eq!(machine.range(&get("k", "l")).unwrap().count, 0);
}

#[test]
fn a_power_failure_leaves_all_of_a_large_deletion_or_nothing() {
    let image = filled(100).disk.image();
    let before = see(image.clone()).0;
    let changes = |kv: &mut Kv| {
        let puts = (0..30).map(|number| RequestOp::Put(put_request(&format!("k{number}"), "new")));
        kv.batch().use_range_tombstones(20);
        for command in [txn(puts.collect()), delete("k00010", "l"), put("k00050", "again")] {
            let index = kv.applied().0 + 1;
            kv.batch().apply(index, 1, &command).unwrap();
        }
        assert_eq!(kv.known_digest(), None);
    };
    recorded(image, changes, before);
}
