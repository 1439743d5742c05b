//! Compares the keys of both sides at one revision, with their values, revisions, versions and leases.

use std::time::Duration;

use kontiki_kv::standby::{Revision, Role};
use kontiki_kv::{KeyRange, KeyValue, RangeRequest};

use super::error::{Side, StandbyError, shown};
use super::pair::{Pair, page_of};
use super::remote::{CallError, Remote};
use super::scope;

/// How long a page is tried again, so that an election does not end a long comparison.
const PATIENCE: Duration = Duration::from_secs(20);

/// How much load a comparison puts on the stores.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    Full,
    /// It pauses after each page for as long as the page took.
    Half,
}

/// Returns the number of keys, or the first difference as an error.
pub(super) async fn compare<R: Remote>(
    pair: &Pair<R>,
    prefix: &[u8],
    revision: i64,
    pace: Pace,
) -> Result<u64, StandbyError> {
    // The Kontiki side chooses the pages. It can limit them by bytes, and etcd would count all remaining keys for each
    // page that has no end.
    let (keeper, keeper_side) = pair.keeper();
    let (other, other_side) = match pair.role {
        Role::Standby => (&pair.source, Side::Source),
        Role::SourceOfEtcd => (&pair.standby, Side::Standby),
    };
    let mut rest = scope::range_of(prefix);
    let mut keys = 0;
    loop {
        let began = pair.clock.now();
        let read_page =
            async || page_of(keeper, &rest, revision, false).await.map_err(|it| StandbyError::Call(keeper_side, it));
        let (page, more) = pair.persist(PATIENCE, read_page).await?;
        let end = page.last().filter(|_| more).map_or(rest.range_end.clone(), |last| scope::after(&last.key));
        let range = KeyRange { key: rest.key.clone(), range_end: end.clone() };
        let request = RangeRequest { range, revision, limit: page.len() as i64 + 1, ..RangeRequest::default() };
        let read_other = async || other.range(&request).await.map_err(|it| StandbyError::Call(other_side, it));
        let found = pair.persist(PATIENCE, read_other).await?.kvs;

        let (source, standby) = if keeper_side == Side::Source { (&page, &found) } else { (&found, &page) };
        if let Some(difference) = first_difference(source, standby) {
            return Err(StandbyError::Diverged { revision, difference });
        }
        keys += page.len() as u64;
        if !more {
            return Ok(keys);
        }
        rest.key = end;
        if pace == Pace::Half {
            pair.sleep(pair.clock.now().saturating_sub(began)).await;
        }
    }
}

fn first_difference(source: &[KeyValue], standby: &[KeyValue]) -> Option<String> {
    let equal = source.iter().zip(standby).take_while(|(one, other)| one == other).count();
    let missing = |kv: &KeyValue| format!("the standby lacks key {}", shown(&kv.key));
    let extra = |kv: &KeyValue| format!("only the standby has key {}", shown(&kv.key));
    Some(match (source.get(equal), standby.get(equal)) {
        (None, None) => return None,
        (Some(one), None) => missing(one),
        (None, Some(other)) => extra(other),
        (Some(one), Some(other)) if one.key < other.key => missing(one),
        (Some(one), Some(other)) if one.key > other.key => extra(other),
        (Some(one), Some(other)) if one.value != other.value => {
            format!("key {} has a different value", shown(&one.key))
        }
        (Some(one), Some(_)) => format!("key {} has a different revision, version or lease", shown(&one.key)),
    })
}

/// Checks that the standby has what the source has written in this revision, which is the standby's last. A source that
/// was rolled back has almost certainly written something else under that number.
pub(super) async fn check_last_revision<R: Remote>(
    pair: &Pair<R>,
    prefix: &[u8],
    Revision { revision, changes }: &Revision,
) -> Result<(), StandbyError> {
    let Some(change) = changes.iter().rfind(|change| change.key.starts_with(prefix)) else { return Ok(()) };
    let range = KeyRange { key: change.key.clone(), ..KeyRange::default() };
    let found = match pair.standby.range(&RangeRequest { range, revision: *revision, ..RangeRequest::default() }).await
    {
        Err(CallError::Compacted) => return Ok(()), // another follower has gone further
        found => found.map_err(StandbyError::at_standby)?.kvs,
    };
    let expected = if change.version == 0 { &[] } else { std::slice::from_ref(change) };
    match first_difference(expected, &found) {
        Some(difference) => Err(StandbyError::Diverged { revision: *revision, difference }),
        None => Ok(()),
    }
}

/// Compares only the numbers of keys, which takes little time.
pub(super) async fn compare_counts<R: Remote>(
    pair: &Pair<R>,
    prefix: &[u8],
    revision: i64,
) -> Result<(), StandbyError> {
    let request =
        RangeRequest { range: scope::range_of(prefix), revision, count_only: true, ..RangeRequest::default() };
    let (source, standby) = futures_util::future::join(pair.source.range(&request), pair.standby.range(&request)).await;
    let source = source.map_err(StandbyError::at_source)?.count;
    let standby = standby.map_err(StandbyError::at_standby)?.count;
    if source != standby {
        let difference = format!("the source has {source} keys, and the standby has {standby}");
        return Err(StandbyError::Diverged { revision, difference });
    }
    Ok(())
}
