//! Searches for the largest values. It reads page by page from one member, without a quorum, and within a budget of time
//! and bytes. If there are more keys than that allows, it reads the beginning of each large folder.

use std::time::Duration;

use bytes::Bytes;
use kontiki_api::rpc::RangeRequest;
use kontiki_etcd_client::keys::{behind, prefix_end};
use kontiki_etcd_client::{Connection, Context};
use tokio::time::{Instant, sleep_until, timeout};

const BYTES_PER_SECOND: f64 = 16e6;
/// Pages begin small, because a value can have megabytes, and grow while they stay below this size.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_KEYS_MIN: i64 = 8;
const PAGE_KEYS_MAX: i64 = 256;
/// A folder may use one of so many parts of the time.
const PARTS: u32 = 4;
/// Number of keys that are kept.
const KEPT: usize = 5;

/// The result.
#[derive(Debug, Default)]
pub struct Scan {
    /// Number of keys that were read.
    pub read: usize,
    /// Number of keys in the cluster.
    pub total: usize,
    pub is_complete: bool,
    /// The sizes of the largest values with their keys, in falling order.
    pub largest: Vec<(usize, Bytes)>,
}

/// Searches for at most `time`, and the time for one response.
pub async fn scan(context: &Context, member: &Connection, time: Duration) -> Result<Scan, String> {
    if time.is_zero() {
        return Err("--scan-time is 0".to_owned());
    }
    let (began, time_limit) = (Instant::now(), context.settings.command_timeout);
    let (mut scan, mut bytes, mut has_skipped) = (Scan::default(), 0, false);
    let (mut key, mut limit) = (Bytes::from_static(&[0]), PAGE_KEYS_MIN);
    let mut stretch: Option<(Instant, Bytes)> = None;
    while began.elapsed() < time {
        let range_end = Bytes::from_static(&[0]);
        let request = RangeRequest { key, range_end, limit, serializable: true, ..RangeRequest::default() };
        let page = match timeout(time_limit, member.kv().range(request)).await {
            Ok(Err(status)) if status.message().contains("--require-tenant") => {
                return Err("the default tenant is closed (--require-tenant). To scan a tenant's keys, run `kontiki \
                            doctor --tenant NAME`"
                    .to_owned());
            }
            Ok(page) => page.map_err(|status| member.failure(&status).in_one_line())?.into_inner(),
            Err(_) if scan.read == 0 => return Err(format!("no response within {time_limit:?}")),
            Err(_) => break,
        };
        scan.total = scan.total.max(usize::try_from(page.count).unwrap_or_default());
        scan.read += page.kvs.len();
        scan.largest.extend(page.kvs.iter().map(|pair| (pair.value.len(), Bytes::copy_from_slice(&pair.key))));
        scan.largest.sort_by_key(|(size, _)| std::cmp::Reverse(*size));
        scan.largest.truncate(KEPT);
        let (true, Some(first), Some(last)) = (page.more, page.kvs.first(), page.kvs.last()) else {
            scan.is_complete = !has_skipped;
            break;
        };
        key = behind(&last.key);
        let (since, from) = stretch.get_or_insert_with(|| (Instant::now(), first.key.clone()));
        if since.elapsed() > time / PARTS {
            // A skip is needed only if the rest cannot be read in time.
            let needed = began.elapsed().as_secs_f64() * page.count as f64 / scan.read as f64;
            let is_short = needed > time.saturating_sub(began.elapsed()).as_secs_f64();
            if let Some(folder) = folder(from, &last.key).filter(|_| is_short) {
                (key, has_skipped) = (prefix_end(folder), true);
            }
            stretch = None;
        }
        let size: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
        limit = if size < PAGE_BYTES { limit * 2 } else { limit / 2 }.clamp(PAGE_KEYS_MIN, PAGE_KEYS_MAX);
        bytes += size;
        sleep_until(began + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND).min(time)).await;
    }
    Ok(scan)
}

/// The longest beginning of both keys that ends with a slash, if it is more than a slash.
fn folder<'a>(first: &[u8], last: &'a [u8]) -> Option<&'a [u8]> {
    let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let slash = last[..common].iter().rposition(|byte| *byte == b'/').filter(|at| *at > 0)?;
    Some(&last[..=slash])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_folder() {
        assert_eq!(folder(b"/registry/events/a/1", b"/registry/events/ab/2"), Some(&b"/registry/events/"[..]));
        assert_eq!((folder(b"/a1", b"/a2"), folder(b"a/1", b"b/1"), folder(b"", b"a/")), (None, None, None));
    }
}
