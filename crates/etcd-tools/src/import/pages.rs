//! Reads all keys of a cluster at one revision, in order, page by page.

use bytes::Bytes;
use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::{RangeRequest, RangeResponse};
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::keys::{KeyRange, behind};

/// Approximate size of a page in bytes.
const PAGE_BYTES: usize = 2 << 20;
/// Largest number of keys in a page.
const PAGE_KEYS: i64 = 5_000;

/// Reads one page after the other.
pub struct Pages<'a> {
    context: &'a Context,
    /// The revision at which the keys are read. Zero until the first page has arrived.
    pub revision: i64,
    next: Option<Bytes>,
    end: Bytes,
    limit: i64,
}

impl<'a> Pages<'a> {
    /// Begins at the first key, at this revision. Zero means the current one.
    pub fn new(context: &'a Context, revision: i64) -> Pages<'a> {
        Pages::with_prefix(context, revision, Bytes::new())
    }

    /// The same for the keys with a prefix.
    pub fn with_prefix(context: &'a Context, revision: i64, prefix: Bytes) -> Pages<'a> {
        let KeyRange { key, range_end } = KeyRange::prefix(prefix);
        Pages { context, revision, next: Some(key), end: range_end, limit: 100 }
    }

    /// The next page, or none after the last one.
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Failure> {
        let Some(key) = self.next.take() else {
            return Ok(None);
        };
        let request = RangeRequest {
            key,
            range_end: self.end.clone(),
            limit: self.limit,
            revision: self.revision,
            ..Default::default()
        };
        let page: RangeResponse =
            self.context.read(async |from| Ok(from.kv().range(request.clone()).await?.into_inner())).await?;
        if self.revision == 0 {
            self.revision = page.header.unwrap_or_default().revision;
        }
        let bytes: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len() + 32).sum();
        let wanted = self.limit.saturating_mul(PAGE_BYTES as i64) / (bytes as i64).max(1);
        self.limit = wanted.clamp(1, PAGE_KEYS.min(self.limit * 8));
        self.next = page.kvs.last().filter(|_| page.more).map(|last| behind(&last.key));
        Ok(Some(page.kvs))
    }
}

/// The current revision of a cluster.
pub async fn present_revision(cluster: &Context) -> Result<i64, Failure> {
    let request = RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
    let answer = cluster.read(async |from| Ok(from.kv().range(request.clone()).await?.into_inner())).await?;
    Ok(answer.header.unwrap_or_default().revision)
}
