//! The comparison of the members' states around a deletion that uses a range tombstone.

use kontiki_kv::{DeleteRangeRequest, KeyRange};

use super::*;

#[test]
fn a_difference_after_a_large_deletion_is_found_once_the_checkpoint_has_computed_the_digest() {
    let mut machines = Machines::new();
    for number in 0..=WatchBounds::default().published_events {
        machines.apply(&put(&format!("key{number}"), "value"), None);
    }
    let range = KeyRange { key: "k".into(), range_end: "l".into() };
    machines.apply(&Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false }), None);
    machines.apply(&put("key7", "value"), Some((2, &put("key7", "valve"))));
    assert!(machines.pass(Duration::from_secs(11)).is_empty());

    let at = LogPosition { term: Term(1), index: Index(machines.index) };
    let configuration = Arc::new(Configuration::of(MEMBERS.map(NodeId)));
    for Member { machine, .. } in &mut machines.members {
        assert!(machine.wants_checkpoint());
        let checkpoint = machine.begin_checkpoint(at, &configuration, &|_| None).unwrap();
        machine.finish_checkpoint(checkpoint().unwrap()).unwrap();
        assert!(!machine.wants_checkpoint());
    }
    assert_eq!(machines.pass(Duration::from_secs(11)).first(), Some(&2));
}
