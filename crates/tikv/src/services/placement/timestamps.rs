//! Timestamps. Requests that have arrived together share one request to placement.

use bytes::Bytes;
use kontiki_shards::Placement;
use kontiki_tikv_api::pdpb;
use kontiki_txn::Timestamp;
use tonic::Status;

use crate::access::Session;
use crate::grpc::{Frame, decode};
use crate::services::outcome::timestamp;
use crate::services::placement::header::{checked, ours};

/// What placement hands out at a time.
const COUNT_MAX: u32 = 1 << 17;

/// Checks a request, and returns its count.
pub(crate) fn timestamps_wanted(server: &Session<'_>, bytes: Bytes) -> Result<u32, Status> {
    let pdpb::TsoRequest { header, count } = decode(bytes)?;
    checked(server, header)?;
    if !(1..=COUNT_MAX).contains(&count) {
        return Err(Status::invalid_argument(format!(
            "cannot issue {count} timestamps in one request: the count must be between 1 and {COUNT_MAX}"
        )));
    }
    Ok(count)
}

/// The finished frames of the responses to requests with these counts.
pub(crate) async fn hand_out(server: &Session<'_>, mut counts: &[u32]) -> Result<Bytes, Status> {
    let mut frames = Vec::with_capacity(counts.len() * 40);
    while !counts.is_empty() {
        let sums = counts.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum).filter(|sum| *sum <= COUNT_MAX)
        });
        let (served, sum) = sums.fold((0, 0), |(served, _), sum| (served + 1, sum));
        let mut last = timestamp(server, Placement::Timestamps(sum)).await?.0 - u64::from(sum);
        for &count in &counts[..served] {
            last += u64::from(count);
            let response = pdpb::TsoResponse { header: ours(server), count, timestamp: parts(Timestamp(last)) };
            frames.extend_from_slice(&Frame::of(&response).finish()?);
        }
        counts = &counts[served..];
    }
    Ok(frames.into())
}

/// There is only one source of timestamps, so a new one is also the lowest of all sources.
pub(crate) async fn min_timestamp(
    server: &Session<'_>,
    request: pdpb::GetMinTsRequest,
) -> Result<pdpb::GetMinTsResponse, Status> {
    let header = checked(server, request.header)?;
    Ok(pdpb::GetMinTsResponse { header, timestamp: parts(timestamp(server, Placement::Timestamps(1)).await?) })
}

fn parts(timestamp: Timestamp) -> Option<pdpb::Timestamp> {
    Some(pdpb::Timestamp { physical: timestamp.physical() as i64, logical: timestamp.logical() as i64 })
}
