//! Measures how long splits take, and how long they make a writer wait.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::future::try_join_all;
use kontiki_code_size::ColdSort;
use kontiki_shards::{Client, Descriptor, Error, Operation, Raw, RawPut, Space};

use super::reads::{bound, span};
use super::results::{Quantiles, Splits, Waits};

/// Pause between two splits under the steady writer.
const SPLIT_PAUSE: Duration = Duration::from_millis(20);
/// Longest wait for placement to know all new ranges.
const KNOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// One client writes sequentially for `time`, while the `splitter` keeps splitting the range that it writes to.
/// The key is always in the new part, which is the worse case: that part needs a leader, and the client has to find it.
pub fn waits<'a>(
    client: &'a Client,
    prefix: &'a str,
    value: &'a Bytes,
    time: Duration,
    splitter: Option<&'a Client>,
) -> LocalBoxFuture<'a, Result<Waits, Error>> {
    Box::pin(async move {
        let put = RawPut { key: format!("{prefix}z").into(), value: value.clone(), ttl: None };
        let (position, put) = (bound(&put.key), Operation::Raw(Space::Encoded, Raw::Put(vec![put])));
        let write = async || client.at_key(&position, |_| put.clone()).await.map(|(range, _)| range.id);
        let mut range = write().await?; // opens the connection
        let until = Instant::now() + time;
        let writing = async {
            let (mut all, mut first) = (Vec::new(), Vec::new());
            while all.is_empty() || Instant::now() < until {
                let (begin, before) = (Instant::now(), range);
                range = write().await?;
                all.push(begin.elapsed());
                first.extend(all.last().filter(|_| range != before));
            }
            Ok((all, first))
        };
        let splitting = async {
            let mut splits = 0;
            while let Some(splitter) = splitter.filter(|_| Instant::now() < until) {
                split(splitter, &[bound(format!("{prefix}{splits:010}"))]).await?;
                splits += 1;
                tokio::time::sleep(SPLIT_PAUSE).await;
            }
            Ok::<u64, Error>(splits)
        };
        let ((all, first), splits) = tokio::try_join!(writing, splitting)?;
        Ok(Waits { splits, all: quantiles(all), first_in_range: (!first.is_empty()).then(|| quantiles(first)) })
    })
}

/// There must be at least one wait.
fn quantiles(mut waits: Vec<Duration>) -> Quantiles {
    waits.cold_sort();
    let at = |share: f64| waits[((waits.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e3;
    Quantiles { writes: waits.len(), median_ms: at(0.5), p99_ms: at(0.99), longest_ms: at(1.0) }
}

/// Makes `count` splits, with up to `at_once` bounds in each request. Each client has its own part of the keys.
pub fn many<'a>(
    client: &'a Client,
    prefix: &'a str,
    count: usize,
    at_once: usize,
    clients: usize,
) -> LocalBoxFuture<'a, Result<Splits, Error>> {
    Box::pin(async move {
        let bounds: Vec<Bytes> = (0..count).map(|number| bound(format!("{prefix}{number:010}"))).collect();
        let parts: Vec<&[Bytes]> = bounds.chunks(count.div_ceil(clients)).collect();
        let begin = Instant::now();
        for part in &parts {
            split(client, &part[..1]).await?;
        }
        let divide = async |part: &[Bytes]| {
            for bounds in part[1..].chunks(at_once) {
                split(client, bounds).await?;
            }
            Ok::<(), Error>(())
        };
        try_join_all(parts.iter().map(|part| divide(part))).await?;
        let seconds = begin.elapsed().as_secs_f64();
        loop {
            let ranges = client.ranges(span(prefix).encoded()).await?;
            let is_new = |range: &Descriptor| bounds.binary_search(&range.span.start).is_ok();
            if ranges.iter().filter(|range| range.leader.is_some() && is_new(&range.descriptor)).count() == count {
                break;
            }
            if begin.elapsed().as_secs_f64() > seconds + KNOWN_TIMEOUT.as_secs_f64() {
                return Err(Error::Unavailable(format!(
                    "the placement service still does not list all new ranges after {KNOWN_TIMEOUT:?}"
                )));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let seconds_until_known = begin.elapsed().as_secs_f64();
        Ok(Splits { count, at_once, clients: parts.len(), seconds, seconds_until_known, resident_bytes: Vec::new() })
    })
}

/// Splits at these sorted bounds. That is one request, unless they are in several ranges.
async fn split(client: &Client, mut bounds: &[Bytes]) -> Result<(), Error> {
    while let Some(first) = bounds.first() {
        let inside = |range: &Descriptor| bounds.partition_point(|bound| range.span.ends_after(bound));
        let (range, _) = client.at_key(first, |range| Operation::Split(bounds[..inside(range)].to_vec())).await?;
        bounds = &bounds[inside(&range)..];
    }
    Ok(())
}
