//! What a store answers on its port for peers to one that has no connection yet: who it is, where the others are, and what it has
//! seen of their [incarnations](crate::incarnations).
//!
//! A store that returns at a new address may have missed that the leader of placement has moved, too. Neither can then dial the
//! other, and the log, which has the addresses, comes only from that leader. So the store asks those that it still reaches.

use std::fmt::Write as _;

use bytes::Bytes;

use crate::api::StoreId;
use crate::incarnations::Mark;

const EMPTY: &str = "an empty store\n";

/// Who answers at an address.
#[derive(Debug, PartialEq, Eq)]
pub enum Greeting {
    /// A store that belongs to no cluster yet.
    Empty,
    Store {
        cluster: u64,
        store: StoreId,
        addresses: Vec<(StoreId, String)>,
        marks: Vec<(StoreId, Mark)>,
    },
}

impl Greeting {
    pub fn encode(&self) -> Bytes {
        let Greeting::Store { cluster, store, addresses, marks } = self else { return EMPTY.into() };
        let mut text = format!("store {store} of cluster {cluster}\n");
        for (store, url) in addresses {
            let _ = writeln!(text, "{store} {url}");
        }
        // A release without marks reads these as addresses of store 0, which it never dials.
        for (store, Mark { incarnation, nonce, step }) in marks {
            let _ = writeln!(text, "0 {store} {incarnation} {nonce} {step}");
        }
        text.into()
    }

    /// `None` if it is not from a store.
    pub fn decode(bytes: &[u8]) -> Option<Greeting> {
        if bytes == EMPTY.as_bytes() {
            return Some(Greeting::Empty);
        }
        let mut lines = str::from_utf8(bytes).ok()?.lines();
        let (store, cluster) = lines.next()?.strip_prefix("store ")?.split_once(" of cluster ")?;
        let (mut addresses, mut marks) = (Vec::new(), Vec::new());
        for line in lines {
            match line.split_once(' ')? {
                ("0", numbers) => marks.extend(mark(numbers)),
                (store, url) => addresses.push((StoreId(store.parse().ok()?), url.to_owned())),
            }
        }
        Some(Greeting::Store { cluster: cluster.parse().ok()?, store: StoreId(store.parse().ok()?), addresses, marks })
    }
}

fn mark(numbers: &str) -> Option<(StoreId, Mark)> {
    let mut numbers = numbers.split(' ');
    let mut next = || numbers.next()?.parse().ok();
    Some((StoreId(next()?), Mark { incarnation: next()?, nonce: next()?, step: next()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_has_the_documented_text() {
        let (addresses, marks) = (
            vec![(StoreId(1), "http://a:1".to_owned())],
            vec![(StoreId(1), Mark { incarnation: 3, nonce: 4, step: 5 })],
        );
        let store = Greeting::Store { cluster: 7, store: StoreId(2), addresses, marks };
        assert_eq!(store.encode(), "store 2 of cluster 7\n1 http://a:1\n0 1 3 4 5\n");
        for greeting in [store, Greeting::Empty] {
            assert_eq!(Greeting::decode(&greeting.encode()), Some(greeting));
        }
        assert_eq!(Greeting::decode(b"members"), None);
    }
}
