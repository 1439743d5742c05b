//! PD's calls about the safe point of garbage collection, and about the services that hold it back.

use kontiki_shards::{Placement, Span};
use kontiki_tikv_api::pdpb;
use kontiki_txn::Timestamp;
use tonic::Status;

use crate::operator::holds::{self, COLLECTOR, Hold, key, seconds};
use crate::services::outcome::{ask, fresh_cluster, settings, timestamp};
use crate::services::placement::header::checked;
use crate::shared::Server;

const NEVER: i64 = i64::MAX;

async fn release(server: &Server, service: &[u8]) -> Result<(), Status> {
    let span = Span::new(key(service), [&key(service), &[0][..]].concat());
    ask(server, Placement::DeleteSettings(span)).await.map(drop)
}

/// The entries that have not expired. The others are removed.
async fn holds(server: &Server, now: Timestamp) -> Result<Vec<Hold>, Status> {
    let (_, entries) = settings(server, Placement::Settings(holds::span())).await?;
    let (live, expired): (Vec<_>, Vec<_>) = entries.iter().filter_map(Hold::read).partition(|hold| hold.is_live(now));
    for hold in expired {
        release(server, &hold.service).await?;
    }
    Ok(live)
}

async fn present(server: &Server) -> Result<Timestamp, Status> {
    Ok(fresh_cluster(server).await?.safe_point)
}

/// Raises the safe point as far as the services allow, and returns it.
pub(crate) async fn advance(server: &Server, wanted: Timestamp) -> Result<Timestamp, Status> {
    let now = timestamp(server, Placement::Timestamps(1)).await?;
    if wanted > now {
        let text = format!("the safe point {wanted} is in the future, where no transaction could begin: now is {now}");
        return Err(Status::invalid_argument(text));
    }
    let (_, entries) = settings(server, Placement::Settings(holds::span())).await?;
    let wanted = holds::allowed(&entries, wanted, now);
    let present = present(server).await?;
    if wanted <= present {
        return Ok(present);
    }
    // A client resolves only the locks of its own keyspace, but the safe point is for all. With many ranges this may take
    // longer than the client waits, so it has its own task.
    let client = server.client.clone();
    let failed = |error: &dyn std::fmt::Display| Status::unavailable(format!("cannot raise the safe point: {error}"));
    let raised = tokio::spawn(async move { client.collect_garbage(wanted).await }).await;
    raised.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
}

pub(crate) async fn get(
    server: &Server,
    request: pdpb::GetGcSafePointRequest,
) -> Result<pdpb::GetGcSafePointResponse, Status> {
    Ok(pdpb::GetGcSafePointResponse { header: checked(server, request.header)?, safe_point: present(server).await?.0 })
}

pub(crate) async fn raise(
    server: &Server,
    request: pdpb::UpdateGcSafePointRequest,
) -> Result<pdpb::UpdateGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let new_safe_point = advance(server, Timestamp(request.safe_point)).await?.0;
    Ok(pdpb::UpdateGcSafePointResponse { header, new_safe_point })
}

/// Sets or removes the entry of a service, and returns the lowest entry. A service that comes too late gets no entry,
/// and sees that the lowest one is higher than its own.
pub(crate) async fn hold(
    server: &Server,
    request: pdpb::UpdateServiceGcSafePointRequest,
) -> Result<pdpb::UpdateServiceGcSafePointResponse, Status> {
    let header = checked(server, request.header)?;
    let (service, wanted) = (&request.service_id, Timestamp(request.safe_point));
    if service.is_empty() {
        return Err(Status::invalid_argument("the safe point of a service needs the ID of the service"));
    }
    let now = timestamp(server, Placement::Timestamps(1)).await?;
    if request.ttl <= 0 {
        release(server, service).await?;
    } else if wanted >= lowest(server, now).await?.safe_point {
        let value = format!("{wanted} {}", seconds(now).saturating_add(request.ttl));
        ask(server, Placement::PutSetting(key(service), value.into())).await?;
    }
    let Hold { service, safe_point, expires } = lowest(server, now).await?;
    let ttl = expires - seconds(now);
    Ok(pdpb::UpdateServiceGcSafePointResponse { header, service_id: service, ttl, min_safe_point: safe_point.0 })
}

/// The lowest entry. The collector always has one, and none is before the safe point itself.
async fn lowest(server: &Server, now: Timestamp) -> Result<Hold, Status> {
    let (holds, present) = (holds(server, now).await?, present(server).await?);
    let (own, others): (Vec<_>, Vec<_>) = holds.into_iter().partition(|hold| hold.service == COLLECTOR);
    let safe_point = own.first().map_or(present, |own| own.safe_point);
    let collector = Hold { service: COLLECTOR.into(), safe_point, expires: NEVER };
    let lower = |lowest: Hold, hold: Hold| if hold.safe_point < lowest.safe_point { hold } else { lowest };
    let lowest = others.into_iter().fold(collector, lower);
    Ok(Hold { safe_point: lowest.safe_point.max(present), ..lowest })
}
