//! Splits and merges that an operator asks for.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::api::{Descriptor, Error, Operation, Span};
use crate::client::Client;

/// Most bounds in one request.
const BOUNDS_MAX: usize = 64;
/// Ranges that are split at the same time.
const AT_ONCE: usize = 8;
/// How often a split whose result is not known is looked at again.
const DOUBTS_MAX: u32 = 3;

/// A read that succeeds at the leader of any range, and costs next to nothing.
#[must_use]
pub fn touch(range: &Descriptor) -> Operation {
    crate::backup::Captured::touch(range)
}

/// Begins to merge a range into the one before it.
///
/// # Errors
/// If the range is the first one, is too large, has changed or does not answer.
pub async fn merge(client: &Client, range: &Descriptor) -> Result<(), Error> {
    let id = range.id;
    if range.span.start.is_empty() {
        return Err(Error::Invalid(format!(
            "range {id} is the first range, so there is no preceding range to merge it into: merge the next range \
             instead"
        )));
    }
    // If the range has been merged meanwhile, the one that has its keys now must stay.
    let operation = |now: &Descriptor| if now.id == id { Operation::Merge } else { touch(now) };
    client.at_key(&range.span.start, operation).await.map(drop)
}

/// Makes sure that a range begins at each of these bounds. `progress` receives the number of bounds that are left.
///
/// # Errors
/// If a range refuses, or does not answer. Some of the splits may have happened.
pub async fn split(client: &Client, bounds: &BTreeSet<Bytes>, progress: impl Fn(usize)) -> Result<(), Error> {
    let (Some(first), Some(last)) = (bounds.first(), bounds.last()) else { return Ok(()) };
    let ranges = client.ranges(Span::new(first.clone(), [&last[..], &[0]].concat())).await?;
    let starts: Vec<Bytes> = ranges.into_iter().map(|range| range.descriptor.span.start).collect();
    let mut groups = divide(bounds.iter().cloned(), &starts);
    while !groups.is_empty() {
        progress(groups.iter().map(Vec::len).sum());
        let steps = stream::iter(groups).map(|group| split_once(client, group));
        groups = steps.buffer_unordered(AT_ONCE).try_concat().await?;
    }
    Ok(())
}

/// Splits the range of the first bound at some of the bounds, and returns the others by their new ranges.
async fn split_once(client: &Client, group: Vec<Bytes>) -> Result<Vec<Vec<Bytes>>, Error> {
    // Somebody else may have made the splits already. A split without bounds then changes nothing and only confirms the range.
    // A read would do that too, but a cluster refuses reads while it is being restored.
    let operation = |range: &Descriptor| Operation::Split(choose(&group, &range.span));
    let mut doubts = 0;
    let span = loop {
        match client.at_key(&group[0], operation).await {
            Ok((range, _)) => break range.span,
            // The bounds are chosen again for the range as it is then, so no split is made twice.
            Err(Error::Unknown(_)) if doubts < DOUBTS_MAX => doubts += 1,
            Err(error) => return Err(error),
        }
    };
    let mut starts = vec![span.start.clone()];
    starts.extend(choose(&group, &span));
    starts.extend(Some(span.end).filter(|end| !end.is_empty()));
    Ok(divide(group, &starts))
}

/// Some of the bounds inside a span, evenly spread, so that the parts can be split further at the same time.
fn choose(bounds: &[Bytes], span: &Span) -> Vec<Bytes> {
    let inside: Vec<&Bytes> = bounds.iter().filter(|bound| span.contains(bound) && **bound != span.start).collect();
    let step = inside.len().div_ceil(BOUNDS_MAX).max(1);
    inside.into_iter().skip(step / 2).step_by(step).cloned().collect()
}

/// Groups sorted bounds by the sorted starts of ranges, and leaves out those that are such a start.
fn divide(bounds: impl IntoIterator<Item = Bytes>, starts: &[Bytes]) -> Vec<Vec<Bytes>> {
    let mut groups = vec![Vec::new(); starts.len() + 1];
    for bound in bounds {
        if let Err(place) = starts.binary_search(&bound) {
            groups[place].push(bound);
        }
    }
    groups.retain(|group| !group.is_empty());
    groups
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::{LocalCluster, Placement, Request};
    use kontiki_world::RealClock;

    use super::*;
    use crate::RESTORE_MARK;

    #[tokio::test]
    async fn a_restore_continues_if_the_cluster_has_made_one_of_its_splits_first() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = LocalCluster::start(dir.path(), 1, LocalCluster::quick_settings()).await.unwrap();
        let client = Client::new(cluster.service(), Arc::new(RealClock::default()));
        let mark = Placement::PutSetting(Bytes::from_static(RESTORE_MARK), Bytes::from_static(b"backup"));
        client.call(Request::Placement(mark)).await.unwrap();

        let bound = Bytes::from_static(b"m");
        split(&client, &BTreeSet::from([bound.clone()]), |_| {}).await.unwrap();
        let remaining = split_once(&client, vec![bound]).await.unwrap();
        assert!(remaining.is_empty(), "{remaining:?}");
    }

    #[test]
    fn many_bounds_are_divided_into_even_groups() {
        let bounds: Vec<Bytes> = (0..10_000).map(|number| format!("{number:05}").into()).collect();
        let chosen = choose(&bounds, &Span::default());
        assert_eq!(chosen.len(), BOUNDS_MAX);
        let groups = divide(bounds.clone(), &chosen);
        assert_eq!(groups.iter().map(Vec::len).sum::<usize>(), 10_000 - BOUNDS_MAX);
        assert!(groups.iter().all(|group| group.len() < 160));
        assert_eq!(choose(&bounds, &Span::new("00001", "00004")), ["00002", "00003"]);
    }
}
