//! The most memory that a call can take, as far as its request shows.

use kontiki_api::rpc::{self, request_op::Request};
use kontiki_store::tenants::Breadth;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::methods::Method;

/// A short key takes up to this many times its stored size in a result.
const RESULT_GROWTH: usize = 4;
/// Allows for writes between a reservation and its read.
const RANGE_SPARE_BYTES: usize = 4 << 20;
/// Enough for the transaction that takes a lock, and for a list in pieces.
const FEW_VALUES: usize = 4;

/// The data that a response can contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Single keys with their values.
    pub values: usize,
    /// Parts that can each be as large as all of the tenant's data.
    pub ranges: usize,
    /// Ranges with a small limit, and the number of values that they hold together.
    pub limited_ranges: usize,
    pub limited_values: usize,
}

impl Extent {
    const NOTHING: Extent = Extent { values: 0, ranges: 0, limited_ranges: 0, limited_values: 0 };
    pub const VALUE: Extent = Extent { values: 1, ..Extent::NOTHING };
    pub const RANGE: Extent = Extent { ranges: 1, ..Extent::NOTHING };
    /// A range that is sent in pieces: two pieces at a time, each of which can end with a value of the largest size.
    pub const LIST: Extent = Extent { values: 3, ..Extent::NOTHING };
    /// The same for `KV.RangeStream`, whose chunks are larger.
    pub const CHUNKS: Extent = Extent { values: 4, ..Extent::NOTHING };

    fn of_keys(range_end: &[u8]) -> Extent {
        if range_end.is_empty() { Extent::VALUE } else { Extent::RANGE }
    }

    fn combine(self, other: Extent, with: fn(usize, usize) -> usize) -> Extent {
        Extent {
            values: with(self.values, other.values),
            ranges: with(self.ranges, other.ranges),
            limited_ranges: with(self.limited_ranges, other.limited_ranges),
            limited_values: with(self.limited_values, other.limited_values),
        }
    }

    fn plus(self, other: Extent) -> Extent {
        self.combine(other, usize::saturating_add)
    }

    pub fn is_few_values(self) -> bool {
        self.ranges == 0 && self.values + self.limited_values <= FEW_VALUES
    }

    /// The size of the data, given that of the largest value and that of the tenant's store.
    pub fn bytes(self, value_bytes: usize, stored_bytes: impl FnOnce() -> usize) -> usize {
        let values = self.values.saturating_mul(value_bytes);
        if self.ranges + self.limited_ranges == 0 {
            return values;
        }
        let range = stored_bytes().saturating_mul(RESULT_GROWTH).saturating_add(RANGE_SPARE_BYTES);
        let limited = self.limited_values.saturating_mul(value_bytes).min(self.limited_ranges.saturating_mul(range));
        values.saturating_add(limited).saturating_add(self.ranges.saturating_mul(range))
    }
}

/// For a range that is read as a whole. It holds one value more than its limit. A sort holds twice as many, in the room
/// that the encoding takes later.
pub(crate) fn of_whole_range(request: &rpc::RangeRequest) -> Extent {
    if request.range_end.is_empty() || Breadth::of_limit(request.limit) == Breadth::Wide {
        return Extent::of_keys(&request.range_end);
    }
    Extent { limited_ranges: 1, limited_values: request.limit as usize + 1, ..Extent::NOTHING }
}

/// For the methods whose extent does not depend on the request.
pub(crate) fn of_method(method: Method) -> Extent {
    match method {
        Method::LeaseLeases | Method::UserGet | Method::UserList | Method::RoleGet | Method::RoleList => Extent::RANGE,
        Method::Leader | Method::Alarm => Extent::VALUE,
        Method::Standby => Extent::LIST,
        // The other responses are short, or repeat a part of the request.
        _ => Extent::NOTHING,
    }
}

/// A put that keeps the value reads that value too.
pub(crate) fn of_put(request: &rpc::PutRequest) -> Extent {
    if request.prev_kv || request.ignore_value { Extent::VALUE } else { Extent::NOTHING }
}

pub(crate) fn of_delete(request: &rpc::DeleteRangeRequest) -> Extent {
    if request.prev_kv { Extent::of_keys(&request.range_end) } else { Extent::NOTHING }
}

pub(crate) fn of_time_to_live(request: &rpc::LeaseTimeToLiveRequest) -> Extent {
    if request.keys { Extent::RANGE } else { Extent::NOTHING }
}

/// Only one of the branches runs. The decoder has limited the depth.
pub(crate) fn of_txn(request: &rpc::TxnRequest) -> Extent {
    let of_operation = |operation: &rpc::RequestOp| match &operation.request {
        Some(Request::RequestRange(range)) if !range.count_only => of_whole_range(range),
        Some(Request::RequestPut(put)) => of_put(put),
        Some(Request::RequestDeleteRange(delete)) => of_delete(delete),
        Some(Request::RequestTxn(nested)) => of_txn(nested),
        Some(Request::RequestRange(_)) | None => Extent::NOTHING,
    };
    let of_branch =
        |operations: &[rpc::RequestOp]| operations.iter().map(of_operation).fold(Extent::NOTHING, Extent::plus);
    let success = of_branch(&request.success);
    let failure = of_branch(&request.failure);
    success.combine(failure, usize::max)
}

/// What a comparison or an operation takes in all of its decoded forms. On the wire, two bytes are enough.
pub(crate) const TXN_PART_BYTES: usize = 768;

/// Counts the comparisons and operations of an encoded transaction without decoding it. Counting stops at malformed
/// input, where the decoder stops too.
pub(crate) fn txn_parts(encoded: &[u8]) -> usize {
    const SUCCESS: u32 = 2;
    const FAILURE: u32 = 3;
    const REQUEST_TXN: u32 = 4;
    let mut parts = 0;
    let mut pending = vec![encoded]; // no recursion, because the client chooses the depth
    while let Some(txn) = pending.pop() {
        for (tag, part) in messages(txn) {
            parts += 1;
            if tag == SUCCESS || tag == FAILURE {
                pending.extend(messages(part).filter(|(tag, _)| *tag == REQUEST_TXN).map(|(_, nested)| nested));
            }
        }
    }
    parts
}

/// The length-delimited fields of a message, with their tags.
fn messages(mut rest: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        loop {
            let (tag, wire_type) = decode_key(&mut rest).ok()?;
            if wire_type != WireType::LengthDelimited {
                skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?;
                continue;
            }
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let (content, behind) = rest.split_at_checked(length)?;
            rest = behind;
            return Some((tag, content));
        }
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn nested_transactions_count_in_full() {
        let operation = |request| rpc::RequestOp { request: Some(request) };
        let range = |range_end: &'static str| {
            operation(Request::RequestRange(rpc::RangeRequest { range_end: range_end.into(), ..Default::default() }))
        };
        let nested = rpc::TxnRequest {
            compare: vec![rpc::Compare::default(); 5],
            success: vec![range(""), range("z")],
            failure: vec![range(""); 3],
        };
        let success = vec![operation(Request::RequestTxn(nested)), range("z")];
        let txn = rpc::TxnRequest { success, ..Default::default() };
        assert_eq!(of_txn(&txn), Extent { values: 3, ranges: 2, ..Extent::NOTHING });
        let encoded = txn.encode_to_vec();
        assert_eq!(txn_parts(&encoded), 12);
        assert!((0..encoded.len()).all(|length| txn_parts(&encoded[..length]) < 12));
    }
}
