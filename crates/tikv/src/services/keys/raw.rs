//! Keys without transactions.

use std::mem::take;

use bytes::Bytes;
use kontiki_shards::{Error, Operation, Raw, RawPut, Response, Space};
use kontiki_tikv_api::kvrpcpb::{self as pb, ApiVersion, ChecksumAlgorithm, Context, KvPair};

use crate::services::keys::keyspace::{check_prefix, confine};
use crate::services::keys::range_call::{RangeCall, span};

/// Checks what all raw requests have in common, and chooses their set of keys.
fn operation(context: &Context, family: &str, mut raw: Raw) -> Result<Operation, Error> {
    if !family.is_empty() && family != "default" {
        let family: String = family.chars().take(32).collect();
        return Err(Error::Invalid(format!("there is no column family {family:?}: raw keys are all in `default`")));
    }
    match &mut raw {
        Raw::Get(keys) | Raw::Delete(keys) => check_prefix(context, b'r', &*keys)?,
        Raw::Ttl(key) | Raw::Swap { put: RawPut { key, .. }, .. } => check_prefix(context, b'r', [&*key])?,
        Raw::Put(puts) => check_prefix(context, b'r', puts.iter().map(|put| &put.key))?,
        Raw::Scan { spans, .. } | Raw::Checksum(spans) => {
            spans.iter_mut().try_for_each(|span| confine(context, b'r', span))?;
        }
        Raw::DeleteSpan(span) => confine(context, b'r', span)?,
    }
    let space = if context.api_version() == ApiVersion::V2 { Space::Encoded } else { Space::Plain };
    Ok(Operation::Raw(space, raw))
}

fn put(key: Bytes, value: Bytes, ttl: u64) -> RawPut {
    RawPut { key, value, ttl: (ttl != 0).then_some(ttl) }
}

fn pairs(response: Response) -> Option<Vec<KvPair>> {
    let Response::Pairs(pairs) = response else { return None };
    Some(pairs.into_iter().map(|(key, value)| KvPair { key, value, ..Default::default() }).collect())
}

fn done<R: Default>(response: &Response) -> Option<R> {
    matches!(response, Response::Done).then(R::default)
}

impl RangeCall for pb::RawGetRequest {
    type Response = pb::RawGetResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Get(vec![take(&mut self.key)]))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let Response::Pairs(mut pairs) = response else { return None };
        let not_found = pairs.is_empty();
        Some(pb::RawGetResponse { value: pairs.pop().unwrap_or_default().1, not_found, ..Default::default() })
    }
}

impl RangeCall for pb::RawBatchGetRequest {
    type Response = pb::RawBatchGetResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Get(take(&mut self.keys)))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::RawBatchGetResponse { pairs: pairs(response)?, region_error: None })
    }
}

impl RangeCall for pb::RawPutRequest {
    type Response = pb::RawPutResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Put(vec![put(take(&mut self.key), take(&mut self.value), self.ttl)]))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        done(&response)
    }
}

impl RangeCall for pb::RawBatchPutRequest {
    type Response = pb::RawBatchPutResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let (pairs, ttls) = (take(&mut self.pairs), &self.ttls);
        if ttls.len() > 1 && ttls.len() != pairs.len() {
            let (pairs, ttls) = (pairs.len(), ttls.len());
            return Err(Error::Invalid(format!(
                "the request has {ttls} TTLs, but the number of key-value pairs is {pairs}: send a single TTL, or one \
                 per pair"
            )));
        }
        let ttl = |index| ttls.get(index).or(ttls.first()).copied().unwrap_or(self.ttl);
        let puts = pairs.into_iter().enumerate().map(|(index, pair)| put(pair.key, pair.value, ttl(index)));
        operation(context, &self.cf, Raw::Put(puts.collect()))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        done(&response)
    }
}

impl RangeCall for pb::RawDeleteRequest {
    type Response = pb::RawDeleteResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Delete(vec![take(&mut self.key)]))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        done(&response)
    }
}

impl RangeCall for pb::RawBatchDeleteRequest {
    type Response = pb::RawBatchDeleteResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Delete(take(&mut self.keys)))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        done(&response)
    }
}

impl RangeCall for pb::RawDeleteRangeRequest {
    type Response = pb::RawDeleteRangeResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::DeleteSpan(span(&self.start_key, &self.end_key, false)))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        done(&response)
    }
}

impl RangeCall for pb::RawScanRequest {
    type Response = pb::RawScanResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let Self { limit, reverse, key_only: keys_only, .. } = *self;
        let spans = vec![span(&self.start_key, &self.end_key, reverse)];
        operation(context, &self.cf, Raw::Scan { spans, limit, reverse, keys_only })
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::RawScanResponse { kvs: pairs(response)?, region_error: None })
    }
}

impl RangeCall for pb::RawBatchScanRequest {
    type Response = pb::RawBatchScanResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let Self { each_limit: limit, reverse, key_only: keys_only, .. } = *self;
        let spans = self.ranges.iter().enumerate().map(|(index, range)| {
            // As in TiKV, a span without an end goes as far as the beginning of the next one.
            let next = self.ranges.get(index + 1).filter(|_| range.end_key.is_empty());
            span(&range.start_key, next.map_or(&range.end_key, |next| &next.start_key), reverse)
        });
        operation(context, &self.cf, Raw::Scan { spans: spans.collect(), limit, reverse, keys_only })
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        Some(pb::RawBatchScanResponse { kvs: pairs(response)?, region_error: None })
    }
}

impl RangeCall for pb::RawGetKeyTtlRequest {
    type Response = pb::RawGetKeyTtlResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        operation(context, &self.cf, Raw::Ttl(take(&mut self.key)))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let Response::Ttl(ttl) = response else { return None };
        Some(pb::RawGetKeyTtlResponse { ttl: ttl.unwrap_or(0), not_found: ttl.is_none(), ..Default::default() })
    }
}

impl RangeCall for pb::RawCasRequest {
    type Response = pb::RawCasResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        let expected = (!self.previous_not_exist).then(|| take(&mut self.previous_value));
        let put = put(take(&mut self.key), take(&mut self.value), self.ttl);
        operation(context, &self.cf, Raw::Swap { put, expected })
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let Response::Swapped { done, previous } = response else { return None };
        let (previous_not_exist, previous_value) = (previous.is_none(), previous.unwrap_or_default());
        Some(pb::RawCasResponse { succeed: done, previous_not_exist, previous_value, ..Default::default() })
    }
}

impl RangeCall for pb::RawChecksumRequest {
    type Response = pb::RawChecksumResponse;

    fn operation(&mut self, context: &Context) -> Result<Operation, Error> {
        if ChecksumAlgorithm::try_from(self.algorithm).is_err() {
            return Err(Error::Invalid(format!("unknown checksum algorithm {}: use Crc64_Xor", self.algorithm)));
        }
        let spans = self.ranges.iter().map(|range| span(&range.start_key, &range.end_key, false));
        operation(context, "", Raw::Checksum(spans.collect()))
    }

    fn respond(&self, response: Response) -> Option<Self::Response> {
        let Response::Checksum(sum) = response else { return None };
        let (checksum, total_kvs, total_bytes) = (sum.crc, sum.pairs, sum.bytes);
        Some(pb::RawChecksumResponse { checksum, total_kvs, total_bytes, ..Default::default() })
    }
}
