//! Calls for raw keys.

use kontiki_shards::{Error, RangeInfo, Raw, RawPut, Response, Space, Span, Target};
use kontiki_tikv_api::kvrpcpb as pb;

use super::TikvCluster;
use super::errors::{key_error, unsupported};
use super::regions::Replica;
use crate::method::Method;

/// How TiKV rejects a TTL if its storage format has none.
const TTL_NOT_ENABLED: &str = "ttl is not enabled";
/// How TiKV and Kontiki reject a wrong number of TTLs, which they check only if they support TTLs.
const WRONG_NUMBER_OF_TTLS: [&str; 2] = ["length of ttls", "number of key-value pairs"];
/// The number of regions that are searched for commit records.
const SAMPLED_REGIONS: u32 = 128;

impl TikvCluster {
    /// Finds out whether raw keys can have TTLs. Only then may a TTL be read: **`RawGetKeyTTL` crashes a TiKV store that has
    /// no TTLs.**
    ///
    /// # Errors
    /// If the cluster cannot be reached, or its response is inconclusive.
    pub async fn has_ttls(&self) -> Result<bool, Error> {
        if self.keyspace.is_some() {
            return Ok(true); // API version 2 always has them
        }
        let first = self.locate(bytes::Bytes::new()).await?.pop();
        let first = first.ok_or_else(|| Error::Unavailable("PD did not return the first region".to_owned()))?;
        let replica = self.leader_of(target(&first)).await?;
        // The protocol has no call for this question. A put without keys cannot change anything, and its error is the answer.
        let request =
            pb::RawBatchPutRequest { context: replica.context(), ttl: 1, ttls: vec![1, 1], ..Default::default() };
        ttl_support(replica.put(&request).await?)
    }

    /// True if a TiKV cluster without TTLs has commit records. A raw scan would see the values of its transactions in
    /// their internal form, and a raw deletion would destroy them.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub async fn has_transactions(&self) -> Result<bool, Error> {
        for region in self.regions(Span::default(), SAMPLED_REGIONS).await? {
            let replica = self.leader_of(target(&region)).await?;
            let Span { start, end } = region.descriptor.span;
            let request = pb::RawScanRequest {
                context: replica.context(),
                start_key: start,
                end_key: end,
                limit: 1,
                key_only: true,
                cf: "write".to_owned(),
                reverse: false,
            };
            let region_error = |it: &mut pb::RawScanResponse| it.region_error.take();
            if replica.call(Method::RawScan, &request, region_error).await?.kvs.iter().any(|it| it.error.is_none()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn target(region: &RangeInfo) -> Target {
    let version = region.descriptor.epoch.version;
    Target { range: region.descriptor.id, version, store: region.leader, any_replica: false }
}

fn ttl_support(error: String) -> Result<bool, Error> {
    if error.contains(TTL_NOT_ENABLED) {
        Ok(false)
    } else if WRONG_NUMBER_OF_TTLS.iter().any(|text| error.contains(text)) {
        Ok(true)
    } else if error.is_empty() {
        Err(Error::Invalid("cannot determine whether raw keys have TTLs: this version of TiKV is too old".to_owned()))
    } else {
        Err(Error::Invalid(error))
    }
}

fn done(error: String) -> Result<Response, Error> {
    if error.is_empty() { Ok(Response::Done) } else { Err(Error::Invalid(error)) }
}

impl Replica<'_> {
    pub async fn raw(&self, space: Space, request: Raw) -> Result<Response, Error> {
        let context = self.context();
        match request {
            Raw::Scan { spans, limit, reverse: false, keys_only: key_only } => {
                let [span] = &spans[..] else { return Err(unsupported()) };
                let start_key = span.start.clone();
                let end_key = self.scan_end(span.end.clone(), space == Space::Encoded);
                let request = pb::RawScanRequest { context, start_key, end_key, limit, key_only, ..Default::default() };
                let region_error = |it: &mut pb::RawScanResponse| it.region_error.take();
                pairs(self.call(Method::RawScan, &request, region_error).await?.kvs)
            }
            Raw::Ttl(key) => {
                let request = pb::RawGetKeyTtlRequest { context, key, ..Default::default() };
                let region_error = |it: &mut pb::RawGetKeyTtlResponse| it.region_error.take();
                let response = self.call(Method::RawGetKeyTTL, &request, region_error).await?;
                done(response.error)?;
                Ok(Response::Ttl((!response.not_found).then_some(response.ttl)))
            }
            // In TiKV's protocol, a TTL of zero means that the key never expires.
            Raw::Put(puts) if puts.iter().all(|put| put.ttl != Some(0)) => {
                let ttls = puts.iter().map(|put| put.ttl.unwrap_or(0)).collect();
                let pair = |RawPut { key, value, .. }| pb::KvPair { key, value, ..Default::default() };
                let pairs = puts.into_iter().map(pair).collect();
                done(self.put(&pb::RawBatchPutRequest { context, pairs, ttls, ..Default::default() }).await?)
            }
            Raw::Delete(keys) => {
                let request = pb::RawBatchDeleteRequest { context, keys, ..Default::default() };
                let region_error = |it: &mut pb::RawBatchDeleteResponse| it.region_error.take();
                done(self.call(Method::RawBatchDelete, &request, region_error).await?.error)
            }
            _ => Err(unsupported()),
        }
    }

    /// Returns the text of the response's error, which is empty after a success.
    async fn put(&self, request: &pb::RawBatchPutRequest) -> Result<String, Error> {
        let region_error = |it: &mut pb::RawBatchPutResponse| it.region_error.take();
        Ok(self.call(Method::RawBatchPut, request, region_error).await?.error)
    }
}

/// TiKV reports a failed scan as a pair that has an error and no key.
fn pairs(found: Vec<pb::KvPair>) -> Result<Response, Error> {
    let mut pairs = Vec::with_capacity(found.len());
    for pair in found {
        if let Some(error) = pair.error {
            return Err(Error::Invalid(key_error(*error)?.to_string()));
        }
        pairs.push((pair.key, pair.value));
    }
    Ok(Response::Pairs(pairs))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::abort;

    #[test]
    fn ttls_are_read_only_from_a_cluster_that_has_shown_to_have_them() {
        let support = |error: &str| ttl_support(error.to_owned()).ok();
        assert_eq!(support("ttl is not enabled, but get put request with ttl"), Some(false));
        assert_eq!(support("The length of ttls does not equal to the length of pairs"), Some(true));
        assert_eq!(support("Api version in request does not match with TiKV storage"), None);
        assert_eq!(support(""), None);
    }

    #[test]
    fn a_failed_scan_is_not_taken_for_a_key() {
        let failed = pb::KvPair { error: Some(Box::new(abort("wrong key mode".to_owned()))), ..Default::default() };
        assert_eq!(pairs(vec![failed]), Err(Error::Invalid("wrong key mode".to_owned())));
    }
}
