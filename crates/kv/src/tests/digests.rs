//! The digest of what was applied: the same on all members, and different as soon as anything is different.

use super::*;

/// Every kind of command, and some that are refused.
fn history() -> Vec<Command> {
    let member = Member { id: 3, name: "three".into(), ..Member::default() };
    let txn = TxnRequest {
        success: vec![RequestOp::Put(put_request("b", "1")), RequestOp::DeleteRange(delete_request("a", ""))],
        ..TxnRequest::default()
    };
    vec![
        put("a", "first"),
        Command::LeaseGrant { id: 7, ttl: 10 },
        put_leased("leased", 7),
        Command::Txn(txn),
        put_leased("refused", 8),
        put("a", "second"),
        Command::Compact { revision: 3 },
        Command::MemberAttributes(member),
        Command::Alarm { raise: true, member: 3, alarm: Alarm::NoSpace },
        Command::Alarm { raise: false, member: 3, alarm: Alarm::NoSpace },
        Command::LeaseCheckpoint { applied: 9, leases: vec![(7, Some(5)), (8, None)] },
        Command::ClusterVersion(FeatureLevel { major: 3, minor: 7 }),
        Command::Downgrade(Some(FeatureLevel { major: 3, minor: 6 })),
        Command::LeaseRevoke { id: 7 },
        delete("a", "z"),
    ]
}

fn applied(history: &[Command]) -> Vec<(u64, u64)> {
    let mut machine = Machine::new();
    let each = |command| {
        machine.apply(command);
        machine.kv.digest()
    };
    history.iter().map(each).collect()
}

#[test]
fn equal_histories_have_equal_digests() {
    let history = history();
    let expected = applied(&history);
    for stop in 0..history.len() {
        let mut machine = Machine::new();
        for (at, command) in history.iter().enumerate() {
            machine.apply(command);
            assert_eq!(machine.kv.digest(), expected[at]);
            if at == stop {
                machine.checkpoint();
                machine = machine.crash();
                assert_eq!(machine.kv.digest(), expected[at], "kept in the file");
            }
            if at == stop + 2 {
                machine.checkpoint();
                let disk = receive(machine.kv.snapshot(), 50);
                machine = Machine::open(disk);
                assert_eq!(machine.kv.digest(), expected[at], "sent along");
            }
        }
    }
}

#[test]
fn any_difference_in_one_entry_changes_the_digest_for_good() {
    let history = history();
    let expected = applied(&history);
    let grown = |change: &dyn Fn(&mut Vec<Command>)| {
        let mut other = history.clone();
        change(&mut other);
        *applied(&other).last().unwrap()
    };
    let last = *expected.last().unwrap();
    let others = [
        grown(&|h| h[0] = put("a", "firsT")),
        grown(&|h| h[0] = put("A", "first")),
        grown(&|h| h[0] = put("", "afirst")),
        grown(&|h| h[1] = Command::LeaseGrant { id: 7, ttl: 11 }),
        grown(&|h| h[2] = put("leased", "v")),
        grown(&|h| h[4] = put("refused", "v")),
        grown(&|h| h[6] = Command::Compact { revision: 2 }),
        grown(&|h| h[7] = Command::MemberAttributes(Member { id: 3, name: "four".into(), ..Member::default() })),
        grown(&|h| h[8] = Command::Alarm { raise: true, member: 4, alarm: Alarm::NoSpace }),
        grown(&|h| h.swap(0, 1)),
    ];
    for (at, other) in others.iter().enumerate() {
        assert_eq!(other.0, last.0);
        assert_ne!(other.1, last.1, "difference {at}");
        assert!(others[..at].iter().all(|before| before.1 != other.1), "difference {at} looks like one before");
    }
}

#[test]
fn a_blank_entry_changes_only_the_index() {
    let mut machine = Machine::new();
    machine.put("a", "1");
    let (index, digest) = machine.kv.digest();
    machine.kv.skip(index + 1, 1);
    assert_eq!(machine.kv.digest(), (index + 1, digest));
}

/// The digest as `docs/internals/formats/state.md` defines it. Members of different releases compare theirs.
struct Words(Vec<u64>);

impl Words {
    fn words(mut self, words: &[u64]) -> Words {
        self.0.extend(words);
        self
    }

    fn bytes(mut self, bytes: &[u8]) -> Words {
        self.0.push(bytes.len() as u64);
        self.0.extend(bytes.chunks(8).map(|part| part.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))));
        self
    }

    fn after(&self, digest: u64) -> u64 {
        self.0.iter().fold(digest, |digest, word| {
            let mixed = (digest ^ word).wrapping_mul(0x9e6c_63d0_876a_3f6b);
            (mixed ^ (mixed >> 29)).wrapping_add(0x9e6c_63d0_876a_3f6b)
        })
    }
}

#[test]
fn each_command_adds_the_words_of_the_format() {
    const NONE: u64 = u64::MAX;
    let words = |words: &[u64]| Words(words.to_vec());
    let small = "s".repeat(crate::rows::large_value::SMALL_BYTES_MAX);
    let large = format!("{small}l");
    let sum = u64::from(crc32c::crc32c(large.as_bytes()));
    let member = Member { id: 3, name: "three".into(), ..Member::default() };
    let level = FeatureLevel { major: 3, minor: 7 };
    let whole = |kind, command: Command| {
        let words = words(&[5, 4, kind]).bytes(&command.encode()).words(&[0]);
        (command, words)
    };
    // After the index: revision, compacted revision, the response, and the events, each with the version before it.
    let steps = [
        (Command::LeaseGrant { id: 7, ttl: 10 }, words(&[1, NONE, 5, 7, 10, 0])),
        (put_leased("a", 7), words(&[2, NONE, 1, 1, 1]).bytes(b"a").bytes(b"v").words(&[2, 2, 1, 7, NONE])),
        (
            put("a", &small),
            words(&[3, NONE, 1, 1, 1])
                .bytes(b"a")
                .bytes(small.as_bytes())
                .words(&[2, 3, 2, 0])
                .bytes(b"a")
                .words(&[0, 2, 2, 1, 7]),
        ),
        (
            put("a", &large),
            words(&[4, NONE, 1, 1, 1])
                .bytes(b"a")
                .words(&[large.len() as u64, sum, 2, 4, 3, 0])
                .bytes(b"a")
                .words(&[0, 2, 3, 2, 0]),
        ),
        (
            delete("a", ""),
            words(&[5, NONE, 2, 1, 1, 2]).bytes(b"a").words(&[0, 0, 5, 0, 0]).bytes(b"a").words(&[0, 2, 4, 3, 0]),
        ),
        (Command::Compact { revision: 4 }, words(&[5, 4, 4, 0])),
        (put_leased("a", 8), words(&[5, 4, NONE, 12, 0])),
        (Command::Txn(TxnRequest::default()), words(&[5, 4, 3, 1, 0])),
        whole(50, Command::LeaseCheckpoint { applied: 8, leases: vec![(7, Some(5))] }),
        (Command::LeaseRevoke { id: 7 }, words(&[5, 4, 6, 7, 0])),
        whole(52, Command::ClusterVersion(level)),
        whole(53, Command::Downgrade(Some(FeatureLevel { minor: 6, ..level }))),
        whole(9, Command::Auth(AuthCommand::RoleAdd { name: "role".into() })),
        (
            Command::MemberAttributes(member.clone()),
            words(&[5, 4, 8]).bytes(&crate::request::codec::encode_member(&member)).words(&[0]),
        ),
        (Command::Alarm { raise: true, member: 3, alarm: Alarm::NoSpace }, words(&[5, 4, 7, 3, 1, 0])),
    ];
    let mut machine = Machine::new();
    for (command, added) in steps {
        let (index, before) = machine.kv.digest();
        machine.apply(&command);
        assert_eq!(machine.kv.digest(), (index + 1, words(&[index + 1]).words(&added.0).after(before)), "{command:?}");
    }
}
