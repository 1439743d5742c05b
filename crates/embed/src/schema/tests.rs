#![allow(dead_code, reason = "the types are only traced")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::num::NonZeroU32;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::trace::trace;
use super::{Comparison, Node, Schema};

fn compare<New: DeserializeOwned, Old: DeserializeOwned>() -> Comparison {
    trace::<New>().compare(&trace::<Old>(), "Command")
}

fn conflict<New: DeserializeOwned, Old: DeserializeOwned>() -> String {
    assert!(compare::<Old, New>().conflict.is_some(), "the change is found only in one direction");
    compare::<New, Old>().conflict.unwrap()
}

#[track_caller]
fn assert_same<New: DeserializeOwned, Old: DeserializeOwned>() {
    let Comparison { conflict, missing, .. } = compare::<New, Old>();
    assert_eq!((conflict, missing), (None, Vec::new()));
}

#[derive(Deserialize)]
enum Order {
    Deposit(i64),
    Move { from: u32, to: u32 },
    Batch(Vec<Order>),
}

#[test]
fn an_inserted_or_removed_variant_is_named() {
    #[derive(Deserialize)]
    enum Inserted {
        Deposit(i64),
        Refund(i64),
        Move { from: u32, to: u32 },
        Batch(Vec<Inserted>),
    }
    assert_eq!(conflict::<Inserted, Order>(), "the variant `Move` of `Inserted` is at position 3 instead of 2");
}

#[test]
fn a_variant_that_replaces_another_with_the_same_fields_is_named() {
    #[derive(Deserialize)]
    enum Replaced {
        Withdraw(i64),
    }
    assert!(conflict::<Replaced, Order>().starts_with("`Replaced::Withdraw` is at the same position as `Deposit`"));
}

#[test]
fn swapped_fields_of_the_same_type_are_named() {
    #[derive(Deserialize)]
    enum Swapped {
        Deposit(i64),
        Move { to: u32, from: u32 },
        Batch(Vec<Swapped>),
    }
    assert_eq!(conflict::<Swapped, Order>(), "the field `to` of `Swapped::Move` is at position 1 instead of 2");
}

#[test]
fn other_types_and_further_fields_are_named() {
    #[derive(Deserialize)]
    enum Unsigned {
        Deposit(u64),
    }
    #[derive(Deserialize)]
    enum Longer {
        Deposit(i64),
        Move { from: u32, to: u32, note: Option<String> },
    }
    assert_eq!(conflict::<Unsigned, Order>(), "`Unsigned::Deposit` has `u64` instead of `i64`");
    assert_eq!(conflict::<Longer, Order>(), "`Longer::Move` has 3 fields instead of 2 fields");
    assert!(conflict::<BTreeMap<String, Option<u8>>, BTreeMap<String, u8>>().contains("an `Option` instead of `u8`"));
}

#[test]
fn an_appended_variant_is_compatible_at_any_depth() {
    #[derive(Deserialize)]
    enum Appended {
        Deposit(i64),
        Move { from: u32, to: u32 },
        Batch(Vec<Appended>),
        Close,
    }
    let comparison = compare::<(u8, HashMap<String, Option<Appended>>), (u8, HashMap<String, Option<Order>>)>();
    assert_eq!(comparison.conflict, None);
    assert_eq!(comparison.missing.iter().map(ToString::to_string).collect::<Vec<_>>(), ["Appended::Close"]);
    assert_same::<Order, Appended>();
}

#[test]
fn changes_that_keep_the_bytes_are_compatible() {
    #[derive(Deserialize)]
    struct Cents(i64);
    #[derive(Deserialize)]
    enum Renamed {
        #[serde(alias = "Deposit", alias = "Add")]
        Credit(Cents),
        #[serde(alias = "Move")]
        Transfer {
            source: NonZeroU32,
            #[serde(alias = "to")]
            target: Box<u32>,
        },
        Batch(Box<[Renamed]>),
    }
    assert_same::<Renamed, Order>();
    assert_same::<Order, Renamed>();
    assert_same::<HashMap<u8, u16>, Vec<(u8, u16)>>();
    assert_same::<HashSet<u8>, bytes::Bytes>();
}

#[test]
fn a_type_that_validates_its_contents_does_not_hide_later_fields() {
    #[derive(Deserialize)]
    #[serde(try_from = "String")]
    struct Name;
    impl TryFrom<String> for Name {
        type Error = &'static str;
        fn try_from(_: String) -> Result<Name, &'static str> {
            Err("no name is valid")
        }
    }
    #[derive(Deserialize)]
    struct Host<T> {
        name: Name,
        address: SocketAddr,
        weight: T,
    }
    assert_eq!(conflict::<Host<u16>, Host<i16>>(), "`Command.weight` has `u16` instead of `i16`");
}

#[test]
fn instances_of_one_generic_type_are_told_apart() {
    type Results<T> = (Result<u8, ()>, Result<T, ()>);
    assert!(conflict::<Results<u16>, Results<i16>>().contains("`u16` instead of `i16`"));
}

#[test]
fn a_type_that_postcard_cannot_decode_is_opaque() {
    assert_eq!(trace::<serde_json::Value>(), Schema::opaque());
    assert_same::<serde_json::Value, Order>();
}

#[test]
fn a_malformed_schema_from_a_peer_ends_the_comparison() {
    let cycle = Node::Record(vec![super::Part { names: Vec::new(), node: 0 }]);
    for nodes in [vec![], vec![Node::Option(7)], vec![Node::Sequence(0)], vec![cycle]] {
        let malformed = Schema(nodes);
        assert_eq!(malformed.compare(&malformed, "Command").conflict, None);
        assert_eq!(malformed.compare(&trace::<Order>(), "Command").missing, []);
    }
}

#[test]
fn a_schema_has_the_documented_bytes() {
    #[derive(Deserialize)]
    enum E {
        A(Option<Vec<u8>>),
    }
    let nodes: [&[u8]; 4] = [b"\x05\x01E\x01\x01\x01A\x01", b"\x02\x02", b"\x03\x03", b"\x01\x02u8"];
    assert_eq!(super::trace::encoded::<E>()[..], [&[4], &nodes.concat()[..]].concat());
}
