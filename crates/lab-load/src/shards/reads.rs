//! Measures timestamps and scans.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::future::try_join_all;
use kontiki_shards::{Client, Error, Operation, Placement, Raw, RawPut, Request, Response, Space, Span, StoreId};

use super::results::{Scan, Timestamps};

/// Numbers of clients, and of timestamps in each request. A client of TiKV has one request in progress, and asks for as
/// many timestamps as its callers have wanted since the last one.
const BATCHES: [(usize, u32); 3] = [(1, 1), (1, 256), (8, 256)];
/// Bytes of values in one request that writes, or in one response of the scan, but at most so many rows.
const PAGE: (usize, usize) = (1 << 20, 1_000);

/// Requests timestamps from the placement leader, for `time` with each batch size.
pub fn timestamps(client: &Client, time: Duration) -> LocalBoxFuture<'_, Result<Vec<Timestamps>, Error>> {
    Box::pin(async move {
        let mut results = Vec::new();
        for (clients, at_once) in BATCHES {
            let Response::Cluster(status) = client.call(Request::Placement(Placement::Cluster)).await? else {
                return Err(unexpected());
            };
            let (leader, begin) = (status.placement.leader.unwrap_or(status.store), Instant::now());
            let requests = try_join_all((0..clients).map(|_| ask(client, leader, at_once, begin + time))).await?;
            let requests_per_second = requests.iter().sum::<u64>() as f64 / begin.elapsed().as_secs_f64();
            let per_second = requests_per_second * f64::from(at_once);
            results.push(Timestamps { clients, at_once, requests_per_second, per_second });
        }
        Ok(results)
    })
}

/// Returns the number of requests.
async fn ask(client: &Client, leader: StoreId, at_once: u32, until: Instant) -> Result<u64, Error> {
    let (mut requests, mut last) = (0, None);
    while Instant::now() < until {
        match client.call_store(leader, Request::Placement(Placement::Timestamps(at_once))).await? {
            Response::Timestamp(timestamp) if Some(timestamp) > last => last = Some(timestamp),
            _ => return Err(Error::Invalid("a timestamp is not greater than the previous timestamp".to_owned())),
        }
        requests += 1;
    }
    Ok(requests)
}

/// Writes `rows` rows. One client then scans them repeatedly for `time`.
pub fn scan<'a>(
    client: &'a Client,
    prefix: &'a str,
    rows: u64,
    value: &'a Bytes,
    time: Duration,
) -> LocalBoxFuture<'a, Result<Scan, Error>> {
    Box::pin(async move {
        let page = (PAGE.0 / value.len()).clamp(1, PAGE.1);
        let mut written = 0;
        while written < rows {
            let keys = (written..rows).take(page).map(|row| Bytes::from(format!("{prefix}{row:010}")));
            written += put(client, &keys.collect::<Vec<_>>(), value).await? as u64;
        }
        let (raw, begin, mut read) = (client.raw(Space::Encoded), Instant::now(), 0);
        while read == 0 || begin.elapsed() < time {
            let (mut rest, mut found) = (span(prefix), 0);
            loop {
                let pairs = raw.scan(rest.clone(), page as u32).await?;
                let Some((last, _)) = pairs.last() else { break };
                rest.start = [last, &b"\0"[..]].concat().into();
                found += pairs.len() as u64;
            }
            if found != rows {
                return Err(Error::Invalid(format!("{rows} rows were written, but {found} were found")));
            }
            read += found;
        }
        Ok(Scan { rows, value_bytes: value.len(), page, rows_per_second: read as f64 / begin.elapsed().as_secs_f64() })
    })
}

/// Writes those of the sorted keys that are in the same range as the first one, and returns their number.
async fn put(client: &Client, keys: &[Bytes], value: &Bytes) -> Result<usize, Error> {
    let inside = |span: &Span| keys.partition_point(|key| span.ends_after(&bound(key)));
    let put = |key: &Bytes| RawPut { key: key.clone(), value: value.clone(), ttl: None };
    let puts = |span: &Span| Raw::Put(keys[..inside(span)].iter().map(put).collect());
    let (range, _) = client.at_key(&bound(&keys[0]), |range| Operation::Raw(Space::Encoded, puts(&range.span))).await?;
    Ok(inside(&range.span))
}

/// The keys that begin with a prefix whose last character is `/`.
pub fn span(prefix: &str) -> Span {
    Span::new(prefix.to_owned(), format!("{}0", &prefix[..prefix.len() - 1]))
}

/// A key in the form of the bounds of ranges.
pub fn bound(key: impl AsRef<[u8]>) -> Bytes {
    Span::new(key.as_ref().to_vec(), "").encoded().start
}

fn unexpected() -> Error {
    Error::Invalid("the response does not match the request".to_owned())
}
