//! Orders splits, merges and moves beyond those that happen by themselves, counts them, and checks the ranges at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_shards::{
    Client, Descriptor, Error, Operation, Placement, RangeId, RangeInfo, Raw, Request, Response, Space, Span, Steer,
    StoreId, Target,
};
use kontiki_world::Random;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::{bank, writers};

const ORDER_PAUSE: Duration = Duration::from_millis(100);
/// An order to a range without a leader is given up after this time, so that the other ranges go on changing.
const ORDER_TIMEOUT: Duration = Duration::from_secs(1);
const LOOK_PAUSE: Duration = Duration::from_millis(250);

/// The changes that were seen. Those that were undone between two looks are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub splits: usize,
    pub merges: usize,
    pub moves: usize,
}

/// Gives orders at random until the time is over.
pub async fn administer(client: Client, mut random: Random, until: Instant) -> Result<(), String> {
    while Instant::now() < until {
        // Many orders are refused, for example a merge of a large range, or a move to a store that is away.
        let _ = timeout(ORDER_TIMEOUT, order(&client, &mut random)).await;
        sleep(ORDER_PAUSE).await;
    }
    Ok(())
}

async fn order(client: &Client, random: &mut Random) -> Result<(), Error> {
    let key = match random.one_in(2) {
        true => Bytes::from(bank::account(random.below(bank::ACCOUNTS))),
        false => writers::row(0, random.below(1 << 30)).0,
    };
    let bound = Span::new(key, "").encoded().start;
    let kind = random.below(8);
    if kind < 4 {
        let operation = if kind < 3 { Operation::Split(vec![bound.clone()]) } else { Operation::Merge };
        return client.at_key(&bound, |_| operation.clone()).await.map(drop);
    }
    let located = client.call(Request::Placement(Placement::Locate(bound))).await?;
    let (Response::Ranges(ranges), Response::Cluster(status)) =
        (located, client.call(Request::Placement(Placement::Cluster)).await?)
    else {
        return Ok(());
    };
    let Some(range) = ranges.first().map(|range| &range.descriptor) else { return Ok(()) };
    let others: Vec<StoreId> = status.stores.iter().map(|store| store.info.id).filter(|id| !range.has(*id)).collect();
    let mut any = |stores: &[StoreId]| stores.get(random.below(stores.len().max(1) as u64) as usize).copied();
    let order = match (any(&range.voters), any(&others)) {
        (Some(from), Some(to)) if kind < 7 => Steer::Move { range: range.id, from, to },
        (Some(voter), _) => Steer::Lead(range.id, voter),
        (None, _) => return Ok(()),
    };
    client.call(Request::Steer(order)).await.map(drop)
}

/// All ranges that placement has listed during the run, each as it was last.
#[derive(Debug, Default)]
pub struct Seen {
    ranges: BTreeMap<RangeId, Descriptor>,
    moves: usize,
}

impl Seen {
    /// Looks at the ranges again and again until the time is over.
    pub async fn watch(&mut self, client: Client, until: Instant) -> Result<(), String> {
        while Instant::now() < until {
            self.note(&client.ranges(Span::default()).await.unwrap_or_default());
            sleep(LOOK_PAUSE).await;
        }
        Ok(())
    }

    fn note(&mut self, ranges: &[RangeInfo]) {
        for RangeInfo { descriptor: now, .. } in ranges {
            let before = self.ranges.entry(now.id).or_insert_with(|| now.clone());
            if now.epoch.members > before.epoch.members {
                self.moves += now.voters.iter().filter(|voter| !before.voters.contains(voter)).count();
                *before = now.clone();
            }
        }
    }

    /// The changes of a run that began with one range and has ended with these. An ID is never used again, so each one
    /// stands for a split, and each one that is gone for a merge.
    pub fn counts(mut self, last: &[RangeInfo]) -> Counts {
        self.note(last);
        Counts { splits: self.ranges.len() - 1, merges: self.ranges.len() - last.len(), moves: self.moves }
    }
}

/// Waits until placement lists ranges that have every key once, and the leader of each agrees. Returns them.
pub async fn check(client: &Client, time_limit: Duration) -> Result<Vec<RangeInfo>, String> {
    let until = Instant::now() + time_limit;
    loop {
        match confirmed(client).await {
            Err(_) if Instant::now() < until => sleep(LOOK_PAUSE).await, // a merge or a move may still be under way
            outcome => return outcome,
        }
    }
}

async fn confirmed(client: &Client) -> Result<Vec<RangeInfo>, String> {
    let ranges = client.ranges(Span::default()).await.map_err(|error| format!("cannot list the ranges: {error}"))?;
    check_cover(&ranges)?;
    for RangeInfo { descriptor: Descriptor { id, span, epoch, .. }, leader, .. } in &ranges {
        let leader = leader.ok_or_else(|| format!("range {id} has no leader"))?;
        let target = Target { range: *id, version: epoch.version, store: Some(leader), any_replica: false };
        let read = Raw::Scan { spans: vec![span.clone()], limit: 1, reverse: false, keys_only: true };
        let answer = client.call_store(leader, Request::Range(target, Operation::Raw(Space::Plain, read))).await;
        answer
            .map_err(|error| format!("range {id} does not match its description in the placement service: {error}"))?;
    }
    Ok(ranges)
}

fn check_cover(ranges: &[RangeInfo]) -> Result<(), String> {
    let (mut ids, mut next) = (BTreeSet::new(), Some(Bytes::new()));
    for RangeInfo { descriptor: Descriptor { id, span, .. }, .. } in ranges {
        if next.as_ref() != Some(&span.start) || span.is_empty() || !ids.insert(id) {
            return Err(format!("range {id} with {span:?} is not contiguous with the preceding range"));
        }
        next = Some(span.end.clone()).filter(|end| !end.is_empty());
    }
    next.map_or(Ok(()), |key| Err(format!("no range covers the keys starting at {key:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(id: u64, start: &'static str, end: &'static str) -> RangeInfo {
        let descriptor = Descriptor { id: RangeId(id), span: Span::new(start, end), ..Descriptor::default() };
        RangeInfo { descriptor, ..RangeInfo::default() }
    }

    #[test]
    fn gaps_and_overlaps_are_noticed() {
        assert_eq!(check_cover(&[range(2, "", "m"), range(3, "m", "")]), Ok(()));
        for wrong in [
            vec![],
            vec![range(2, "", "m")],
            vec![range(2, "a", "")],
            vec![range(2, "", "m"), range(3, "n", "")],
            vec![range(2, "", "m"), range(3, "l", "")],
            vec![range(2, "", ""), range(3, "", "")],
            vec![range(2, "", "m"), range(2, "m", "")],
        ] {
            assert!(check_cover(&wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn changes_are_counted_once_even_if_a_list_is_old() {
        let on = |store, members| {
            let mut range = range(2, "", "m");
            (range.descriptor.voters, range.descriptor.epoch.members) = (vec![StoreId(store)], members);
            range
        };
        let mut seen = Seen::default();
        seen.note(&[on(1, 1), range(3, "m", "")]);
        seen.note(&[on(2, 2)]);
        seen.note(&[on(1, 1)]);
        assert_eq!(seen.counts(&[on(2, 2), range(4, "m", "")]), Counts { splits: 2, merges: 1, moves: 1 });
    }
}
