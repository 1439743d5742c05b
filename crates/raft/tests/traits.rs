//! Conversions, parsing, error traits and serialization of the public types.
#![allow(clippy::unwrap_used)]

use kontiki_raft::*;

#[test]
fn ids_convert_and_parse() {
    macro_rules! check {
        ($($name:ident),*) => {$(
            for number in [0, 16, 999, 1000, u64::MAX] {
                let id = $name::from(number);
                assert_eq!(u64::from(id), number);
                assert_eq!(id.to_string().parse(), Ok(id));
                assert_eq!(format!("{id:#x}").parse(), Ok(id));
                #[cfg(feature = "serde")]
                assert_eq!(serde_json::to_string(&id).unwrap(), number.to_string());
            }
            assert_eq!("7".parse(), Ok($name(7)));
            for text in ["", "n", "0x", "-1", "+1", " 1", "nn1", "é", "18446744073709551616"] {
                assert!(text.parse::<$name>().unwrap_err().to_string().contains(&format!("{text:?}")));
            }
        )*};
    }
    check!(NodeId, GroupId, Term, Index, Incarnation, ReadId, Ticket);
}

#[test]
fn digits_are_decimal_except_in_an_incarnation() {
    assert_eq!("400".parse(), Ok(NodeId(400)));
    assert_eq!("400".parse(), Ok(Incarnation(0x400)));
}

#[test]
fn errors_can_be_boxed_and_sent() {
    fn check<E: std::error::Error + Send + Sync + 'static>() {}
    check::<ParseIdError>();
    check::<Refusal>();
    check::<Exclusion>();
    check::<NoLeader>();
    check::<NotCommitted>();
    assert!(Refusal::NotLeader(Some(NodeId(2))).to_string().contains("n2"));
}

#[test]
fn term_runs_can_be_extended() {
    let added = [1, 2].map(|n| TermRun { term: Term(n), first: Index(n) });
    let mut runs = TermRuns::None;
    runs.extend(added);
    assert_eq!(runs[..], added);
}

#[cfg(feature = "serde")]
#[test]
fn a_message_keeps_its_serialized_form() {
    let json = serde_json::json!({"term": 2, "incarnation": 9, "body": {"AppendEntries": {
        "entries": {
            "prev": {"term": 0, "index": 0}, "last": 1, "runs": [{"term": 2, "first": 1}],
            "configurations": [[1, {"voters": [1], "outgoing": [], "learners": [2], "attributes": [], "lease": null}]]
        },
        "leader_commit": 0, "session": 0
    }}});
    let message: Message = serde_json::from_value(json.clone()).unwrap();
    assert!(message.is_well_formed());
    assert_eq!(serde_json::to_value(message).unwrap(), json);
}

#[cfg(feature = "serde")]
#[test]
fn malformed_configurations_are_rejected() {
    for (voters, valid) in [(vec![], true), (vec![1, 2], true), (vec![2, 1], false), (vec![1, 1], false)] {
        let json = serde_json::json!({"voters": voters, "outgoing": [], "learners": [], "attributes": []});
        assert_eq!(serde_json::from_value::<Configuration>(json).is_ok(), valid);
    }
}
