//! Commands need a limited amount of memory, however much they change, and this does not affect what they do.

use super::*;
use crate::apply::auth::Proposer;
use crate::apply::recorder::Recorder;
use crate::rows::digest::Digest;

/// A machine with this many keys, whose values have this many bytes in total.
fn filled(keys: usize, bytes: usize) -> Machine {
    let mut machine = Machine::new();
    for n in 0..keys {
        machine.put(&format!("k{n:02}"), &"v".repeat(bytes / keys));
    }
    machine
}

fn txn(success: Vec<RequestOp>) -> Command {
    Command::Txn(TxnRequest { success, ..TxnRequest::default() })
}

#[test]
fn ranges_are_read_only_if_a_client_awaits_the_response() {
    let deletion = DeleteRangeRequest { prev_kv: true, ..delete_request("k0", "k1") };
    let command = txn(vec![
        RequestOp::Put(put_request("a", "1")),
        RequestOp::Range(get("k", "l")),
        RequestOp::DeleteRange(deletion),
    ]);
    let [awaited, other] = [true, false].map(|awaited| {
        let mut machine = filled(20, 2_000);
        let index = machine.kv.applied().0 + 1;
        let outcome = machine.kv.batch().apply_as(index, 1, &Proposer::Member, &command, awaited).unwrap();
        let Ok(Reply::Txn(reply)) = outcome.result else { panic!("refused") };
        let kvs = reply.responses.iter().map(|response| match response {
            ResponseOp::Range(range, _) => range.kvs.len(),
            ResponseOp::DeleteRange(deletion, _) => deletion.prev_kvs.len(),
            ResponseOp::Put(..) | ResponseOp::Txn(_) => 0,
        });
        (kvs.collect::<Vec<_>>(), outcome.events, machine.kv.digest(), machine.kv.reader().hash().unwrap())
    });
    assert_eq!((awaited.0, other.0), (vec![0, 20, 10], vec![0, 0, 0]));
    assert_eq!((awaited.1, awaited.2, awaited.3), (other.1, other.2, other.3));
}

#[test]
fn a_range_that_ends_before_it_begins_has_no_keys() {
    let mut machine = filled(20, 2_000);
    for _ in ["in memory", "in the file"] {
        for (key, end) in [("k15", "k05"), ("k07", "k07"), ("z", "a")] {
            let found = machine.range(&get(key, end)).unwrap();
            assert_eq!((found.kvs.len(), found.count), (0, 0), "{key} to {end}");
        }
        machine.checkpoint();
    }
}

#[test]
fn a_too_large_response_is_refused_but_the_write_is_done() {
    let mut machine = filled(20, ANSWER_BYTES_MAX / 2);
    let ranges = |count| vec![RequestOp::Range(get("k", "l")); count];
    assert!(machine.kv.reader().txn_read(&TxnRequest { success: ranges(1), ..TxnRequest::default() }).is_ok());
    let read = machine.kv.reader().txn_read(&TxnRequest { success: ranges(2), ..TxnRequest::default() });
    assert_eq!(operation(read), Err(OperationError::AnswerTooLarge));

    let write = |key, count| {
        let mut operations = ranges(count);
        operations.push(RequestOp::Put(put_request(key, "written")));
        txn(operations)
    };
    assert!(machine.apply(&write("a", 1)).result.is_ok());
    let revision = machine.kv.revision();
    let outcome = machine.apply(&write("b", 2));
    assert_eq!((outcome.result, outcome.revision), (Err(OperationError::AnswerTooLarge), revision + 1));
    assert_eq!(machine.range(&get("b", "")).unwrap().count, 1);

    let largest =
        RangeRequest { sort_order: SortOrder::Descend, sort_target: SortTarget::Value, limit: 1, ..get("k", "l") };
    let sorted = vec![RequestOp::Range(largest); 9];
    let sorted = TxnRequest { success: sorted, ..TxnRequest::default() };
    assert!(machine.kv.reader().txn_read(&sorted).is_ok(), "only the response counts");
}

#[test]
fn a_sorted_range_needs_room_only_for_its_result() {
    let machine = filled(20, 2 * ANSWER_BYTES_MAX);
    let read = |limit| {
        let newest =
            RangeRequest { sort_order: SortOrder::Descend, sort_target: SortTarget::Mod, limit, ..get("k", "l") };
        let success = vec![RequestOp::Range(newest)];
        operation(machine.kv.reader().txn_read(&TxnRequest { success, ..TxnRequest::default() }))
    };
    assert!(read(1).is_ok());
    assert_eq!(read(0), Err(OperationError::AnswerTooLarge));
}

#[test]
fn a_large_deletion_needs_little_memory_and_has_the_same_digest() {
    let leased = |machine: &mut Machine| {
        machine.must(&Command::LeaseGrant { id: 7, ttl: 10 });
        for n in 0..20 {
            let value = "v".repeat(PREVIOUS_BYTES_MAX / 10);
            machine.must(&Command::Put(PutRequest { lease: 7, ..put_request(&format!("k{n:02}"), &value) }));
        }
    };
    for command in [delete("k", "l"), Command::LeaseRevoke { id: 7 }] {
        let mut machine = Machine::new();
        leased(&mut machine);
        machine.checkpoint();
        let digest = machine.kv.digest().1;
        let outcome = machine.apply(&command);
        let shown = outcome.events.iter().take_while(|event| event.prev_kv.is_some()).count();
        assert_eq!((outcome.events.len(), shown), (20, 11));
        assert!(outcome.events[shown..].iter().all(|event| event.prev_kv.is_none()));

        let events = machine.kv.reader().events(outcome.revision, 1, 1).unwrap().events;
        assert!(events.iter().all(|event| event.prev_kv.is_some()), "history shows all of it");
        let reader = machine.kv.reader();
        let mut state = reader.state.write();
        let applied = state.digest.replace(Digest::of(digest));
        let mut all_shown = Recorder::new(true);
        all_shown.shown = events.len();
        state.add_to_digest(&command, &Outcome { events, ..outcome }, &all_shown).unwrap();
        assert_eq!(state.digest, applied);
    }
}

/// Members differ in what they read and keep: one has a watch that wants previous values, and another has none.
#[test]
fn the_digest_does_not_depend_on_what_events_show() {
    let puts = ["k03", "k19", "new"].map(|key| RequestOp::Put(put_request(key, &"n".repeat(50))));
    let all = [RequestOp::DeleteRange(delete_request("\0", "\0"))];
    let commands = [[&all[..], &puts].concat(), [&puts[..], &all].concat()].map(txn);
    for (command, changes) in commands.iter().zip([23, 24]) {
        let [whole, shown, limited] = [(false, usize::MAX), (true, usize::MAX), (true, 2)].map(|(shows, most)| {
            let mut machine = filled(20, 2 * PREVIOUS_BYTES_MAX);
            machine.checkpoint();
            let index = machine.kv.applied().0 + 1;
            let mut batch = machine.kv.batch();
            batch.show_previous(shows);
            batch.limit_events(most);
            let outcome = batch.apply(index, 1, command).unwrap();
            assert_eq!(outcome.events.len(), most.min(changes));
            assert_eq!(batch.take_unlisted_events() as usize, changes - outcome.events.len());
            drop(batch);
            let history = machine.kv.reader().events(outcome.revision, 1, 1).unwrap().events;
            (machine.kv.digest(), outcome.result, history)
        });
        assert!(whole == shown && whole == limited);
    }
}

#[test]
fn a_pair_counts_with_its_key_its_value_and_its_own_size() {
    let pair = KeyValue { key: bytes("key"), value: bytes("a value"), ..KeyValue::default() };
    assert_eq!(pair.held_bytes(), size_of::<KeyValue>() + 10);
}
