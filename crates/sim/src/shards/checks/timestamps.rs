//! Checks that timestamps are unique, and have the order of real time.

use std::collections::BTreeMap;

use kontiki_txn::Timestamp;

/// The timestamps that placement has handed out.
#[derive(Debug, Default)]
pub struct Timestamps {
    /// The first and the last one of each response.
    issued: BTreeMap<u64, u64>,
}

impl Timestamps {
    /// The highest one so far. A request that begins now must get higher ones.
    pub fn newest(&self) -> Timestamp {
        Timestamp(self.issued.last_key_value().map_or(0, |(_, last)| *last))
    }

    /// Takes the response to a request that began when `floor` was the newest timestamp.
    pub fn add(&mut self, floor: Timestamp, count: u32, last: Timestamp) -> Result<(), String> {
        let first = last.0.saturating_sub(u64::from(count.max(1)) - 1);
        if first <= floor.0 {
            return Err(format!("timestamp {first} was requested after {floor} had been handed out"));
        }
        if let Some((from, to)) = self.issued.range(..=last.0).next_back().filter(|(_, to)| **to >= first) {
            return Err(format!("one request got the timestamps {from} to {to}, and another one {first} to {last}"));
        }
        self.issued.insert(first, last.0);
        Ok(())
    }
}
