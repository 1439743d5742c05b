//! What clients were told about their writes, compared with what is there at the end.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_shards::Span;
use serde::Serialize;

/// Rows in one request of a scan.
const PAGE: u32 = 2_000;

/// What a client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write must be there.
    Acknowledged,
    /// It must not be there.
    Refused,
    /// It may be there.
    Unknown,
}

/// A write of a key that nobody else writes.
#[derive(Clone, Debug)]
pub struct Written {
    pub key: Bytes,
    pub value: Bytes,
    pub outcome: Outcome,
}

/// The number of writes with each outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    pub acknowledged: u64,
    pub refused: u64,
    pub unknown: u64,
}

/// Checks that exactly those rows were found which the outcomes allow.
pub fn compare(writes: impl Iterator<Item = Written>, mut found: BTreeMap<Bytes, Bytes>) -> Result<Tally, String> {
    let (mut tally, mut problems) = (Tally::default(), Vec::new());
    for Written { key, value, outcome } in writes {
        match (outcome, found.remove(&key)) {
            (_, Some(other)) if other != value => problems.push(format!("{key:?} has the wrong value {other:?}")),
            (Outcome::Acknowledged, None) => {
                problems.push(format!("the write of {key:?} was acknowledged, but the key is missing"))
            }
            (Outcome::Refused, Some(_)) => {
                problems.push(format!("the write of {key:?} was rejected, but the key exists"))
            }
            (Outcome::Acknowledged, Some(_)) => tally.acknowledged += 1,
            (Outcome::Refused, None) => tally.refused += 1,
            (Outcome::Unknown, _) => tally.unknown += 1,
        }
    }
    problems.extend(found.keys().map(|key| format!("{key:?} was never written, but exists")));
    match problems.len() {
        0 => Ok(tally),
        count => Err(format!("keys that failed verification ({count}): {}", problems[..count.min(5)].join("; "))),
    }
}

/// Reads all rows of a span, page by page.
pub async fn read_all<E: std::fmt::Display>(
    mut rest: Span,
    mut scan: impl AsyncFnMut(Span, u32) -> Result<Vec<(Bytes, Bytes)>, E>,
) -> Result<BTreeMap<Bytes, Bytes>, String> {
    let mut found = BTreeMap::new();
    loop {
        let pairs = scan(rest.clone(), PAGE).await;
        let pairs = pairs.map_err(|error| format!("cannot scan the keys starting at {:?}: {error}", rest.start))?;
        if pairs.is_empty() {
            return Ok(found);
        }
        for (key, value) in pairs {
            if !rest.contains(&key) {
                return Err(format!("a scan returned {key:?} twice or out of order"));
            }
            rest.start = [&key, &b"\0"[..]].concat().into();
            found.insert(key, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_wrong_row_is_noticed() {
        let judge = |found: &[(&'static str, &'static str)]| {
            let outcomes = [("a", Outcome::Acknowledged), ("r", Outcome::Refused), ("u", Outcome::Unknown)];
            let writes = outcomes.map(|(key, outcome)| Written { key: key.into(), value: "v".into(), outcome });
            compare(writes.into_iter(), found.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
        };
        let tally = Ok(Tally { acknowledged: 1, refused: 1, unknown: 1 });
        assert_eq!((judge(&[("a", "v")]), judge(&[("a", "v"), ("u", "v")])), (tally.clone(), tally));
        for (found, words) in [
            (&[][..], "is missing"),
            (&[("a", "v"), ("r", "v")], "was rejected"),
            (&[("a", "v"), ("u", "w")], "wrong value"),
            (&[("a", "v"), ("x", "v")], "never written"),
        ] {
            assert!(judge(found).unwrap_err().contains(words), "{words}");
        }
    }
}
