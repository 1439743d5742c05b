//! Where the regions are.

use std::time::Duration;

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_shards::{Descriptor, Operation, Placement, Plan, RangeId, RangeInfo, Response, Span};
use kontiki_tikv_api::pdpb::{self, ErrorType, OperatorStatus, ResponseHeader};
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::access::Session;
use crate::convert::{leader, region};
use crate::services::outcome::{ask, check_bounds, mismatch, status};
use crate::services::placement::header::{checked, failed};

/// Ranges that placement is asked for at a time.
const PAGE: usize = 1024;
/// Limit for the keys, IDs or spans of one request, each of which is a request to placement.
const ITEMS_MAX: usize = 16_384;
/// How long a response waits for a leader that is being elected. The Go client gives a store one second.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_millis(400);
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Clients pause for long when a region has no leader, and the leader of a new one reports within a moment. So this waits for it.
async fn ranges(server: &Session<'_>, request: Placement) -> Result<Vec<RangeInfo>, Status> {
    let until = Instant::now() + LEADER_TIMEOUT;
    loop {
        let Response::Ranges(ranges) = ask(server, request.clone()).await? else { return Err(status(mismatch())) };
        if ranges.iter().all(|range| leader(range).is_some()) || Instant::now() >= until {
            return Ok(ranges);
        }
        sleep(LOOK_AGAIN).await;
    }
}

async fn locate(server: &Session<'_>, key: Bytes) -> Result<Option<RangeInfo>, Status> {
    Ok(ranges(server, Placement::Locate(key)).await?.pop())
}

/// The range before the one that has this key.
async fn locate_previous(server: &Session<'_>, key: Bytes) -> Result<Option<RangeInfo>, Status> {
    match locate(server, key).await?.map(|range| range.descriptor.span.start) {
        Some(start) if !start.is_empty() => Ok(ranges(server, Placement::LocateBefore(start)).await?.pop()),
        Some(_) | None => Ok(None),
    }
}

async fn look_up(server: &Session<'_>, id: u64) -> Result<Option<RangeInfo>, Status> {
    if RangeId(id) == RangeId::PLACEMENT {
        return Ok(None);
    }
    Ok(ranges(server, Placement::Range(RangeId(id))).await?.pop())
}

/// Adds the ranges with keys of a span until there are `limit`. Keys that the last range already has are skipped.
async fn extend(server: &Session<'_>, found: &mut Vec<RangeInfo>, mut span: Span, limit: i32) -> Result<(), Status> {
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    while found.len() < limit {
        if let Some(end) = found.last().map(|last| &last.descriptor.span.end) {
            if end.is_empty() {
                break;
            }
            span.start = span.start.max(end.clone());
        }
        if span.is_empty() {
            break;
        }
        let page = ranges(server, Placement::Ranges(span.clone(), PAGE.min(limit - found.len()) as u32)).await?;
        if page.is_empty() {
            break;
        }
        found.extend(page);
    }
    Ok(())
}

fn check_items(count: usize) -> Result<(), Status> {
    if count > ITEMS_MAX {
        return Err(Status::invalid_argument(format!("the request has {count} items: send at most {ITEMS_MAX}")));
    }
    Ok(())
}

fn one(header: Option<ResponseHeader>, range: Option<RangeInfo>) -> pdpb::GetRegionResponse {
    let region = range.as_ref().map(|range| region(&range.descriptor));
    pdpb::GetRegionResponse { header, region, leader: range.as_ref().and_then(leader) }
}

fn listed(range: &RangeInfo) -> pdpb::Region {
    pdpb::Region { region: Some(region(&range.descriptor)), leader: leader(range) }
}

pub(crate) async fn with_key(
    server: &Session<'_>,
    request: pdpb::GetRegionRequest,
) -> Result<pdpb::GetRegionResponse, Status> {
    Ok(one(checked(server, request.header)?, locate(server, request.region_key).await?))
}

pub(crate) async fn before_key(
    server: &Session<'_>,
    request: pdpb::GetRegionRequest,
) -> Result<pdpb::GetRegionResponse, Status> {
    Ok(one(checked(server, request.header)?, locate_previous(server, request.region_key).await?))
}

pub(crate) async fn with_id(
    server: &Session<'_>,
    request: pdpb::GetRegionByIdRequest,
) -> Result<pdpb::GetRegionResponse, Status> {
    Ok(one(checked(server, request.header)?, look_up(server, request.region_id).await?))
}

pub(crate) async fn scan(
    server: &Session<'_>,
    request: pdpb::ScanRegionsRequest,
) -> Result<pdpb::ScanRegionsResponse, Status> {
    let (header, mut found) = (checked(server, request.header)?, Vec::new());
    extend(server, &mut found, Span::new(request.start_key, request.end_key), request.limit).await?;
    Ok(pdpb::ScanRegionsResponse {
        header,
        region_metas: found.iter().map(|range| region(&range.descriptor)).collect(),
        leaders: found.iter().map(|range| leader(range).unwrap_or_default()).collect(),
        regions: found.iter().map(listed).collect(),
    })
}

pub(crate) async fn scan_many(
    server: &Session<'_>,
    request: pdpb::BatchScanRegionsRequest,
) -> Result<pdpb::BatchScanRegionsResponse, Status> {
    let (header, mut found) = (checked(server, request.header)?, Vec::new());
    if !request.ranges.is_sorted_by_key(|range| &range.start_key) {
        return Err(Status::invalid_argument("the key ranges must be sorted by start key"));
    }
    for range in request.ranges {
        extend(server, &mut found, Span::new(range.start_key, range.end_key), request.limit).await?;
    }
    Ok(pdpb::BatchScanRegionsResponse { header, regions: found.iter().map(listed).collect() })
}

pub(crate) async fn query(
    server: &Session<'_>,
    request: pdpb::QueryRegionRequest,
) -> Result<pdpb::QueryRegionResponse, Status> {
    let mut out = pdpb::QueryRegionResponse { header: checked(server, request.header)?, ..Default::default() };
    check_items(request.keys.len() + request.prev_keys.len() + request.ids.len())?;
    let mut note = |range: Option<RangeInfo>| {
        let Some(range) = range else { return 0 };
        let (id, pdpb::Region { region, leader }) = (range.descriptor.id.0, listed(&range));
        // If a range is split meanwhile, its earlier description still has all keys that were found in it.
        out.regions_by_id.entry(id).or_insert(pdpb::RegionResponse { region, leader });
        id
    };
    for key in request.keys {
        out.key_id_map.push(note(locate(server, key).await?));
    }
    for key in request.prev_keys {
        out.prev_key_id_map.push(note(locate_previous(server, key).await?));
    }
    for id in request.ids {
        note(look_up(server, id).await?);
    }
    Ok(out)
}

pub(crate) async fn split(
    server: &Session<'_>,
    request: pdpb::SplitRegionsRequest,
) -> Result<pdpb::SplitRegionsResponse, Status> {
    let arguments = vec![("keys", request.split_keys.len().to_string())];
    server.audit_work("SplitRegions", arguments, split_at_keys(server, request)).await
}

async fn split_at_keys(
    server: &Session<'_>,
    request: pdpb::SplitRegionsRequest,
) -> Result<pdpb::SplitRegionsResponse, Status> {
    let (header, mut keys) = (checked(server, request.header)?, request.split_keys);
    check_items(keys.len())?;
    server.check(&Operation::Split(keys.clone()))?;
    check_bounds(server, &keys).map_err(status)?;
    keys.cold_sort();
    keys.dedup();
    let (mut rest, mut regions_id) = (&keys[..], Vec::new());
    while let Some(key) = rest.first() {
        if locate(server, key.clone()).await?.is_some_and(|range| range.descriptor.span.start == key) {
            rest = &rest[1..];
            continue;
        }
        let within = |range: &Descriptor| rest.iter().take(PAGE).take_while(|key| range.span.ends_after(key)).count();
        let operation = |range: &Descriptor| {
            Operation::Split(rest[..within(range)].iter().filter(|key| **key > range.span.start).cloned().collect())
        };
        let (range, Response::Ranges(parts)) = server.client.at_key(key, operation).await.map_err(status)? else {
            return Err(status(mismatch()));
        };
        regions_id.extend(parts.iter().skip(1).map(|part| part.descriptor.id.0));
        rest = &rest[within(&range).max(1)..];
    }
    Ok(pdpb::SplitRegionsResponse { header, finished_percentage: 100, regions_id })
}

/// Placement spreads the ranges over the stores by itself.
pub(crate) fn scatter(
    server: &Session<'_>,
    request: pdpb::ScatterRegionRequest,
) -> Result<pdpb::ScatterRegionResponse, Status> {
    Ok(pdpb::ScatterRegionResponse { header: checked(server, request.header)?, finished_percentage: 100 })
}

/// Clients ask this to wait for a scattered region. They wait while placement moves it.
pub(crate) async fn operator(
    server: &Session<'_>,
    request: pdpb::GetOperatorRequest,
) -> Result<pdpb::GetOperatorResponse, Status> {
    let (header, region_id) = (checked(server, request.header)?, request.region_id);
    let Some(range) = look_up(server, region_id).await? else {
        let header = failed(server, ErrorType::RegionNotFound, format!("region {region_id} not found"));
        return Ok(pdpb::GetOperatorResponse { header, region_id, ..Default::default() });
    };
    let status = if range.plan == Plan::default() { OperatorStatus::Success } else { OperatorStatus::Running };
    Ok(pdpb::GetOperatorResponse { header, region_id, desc: "scatter-region".into(), status: status.into() })
}
