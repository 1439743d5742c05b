//! Whether a store may be drained. An objection says why not, and what to do.

use kontiki_shards::{Client, ClusterStatus, Error, Span, StoreId, StoreState, StoreStatus};

use crate::operator::findings::{Finding, count, has_majority, is_up};

/// True if the replicas of the store have somewhere to go. One that is down may be drained without that, because a store that has lost
/// its disk must be draining before a new one can take its address.
///
/// # Errors
/// If the ranges cannot be listed.
pub async fn check(client: &Client, status: &ClusterStatus, store: StoreId) -> Result<Result<bool, Finding>, Error> {
    let room = check_room(status, store);
    Ok(match is_up(status, store) {
        true => check_others_are_up(status, store).and(room).map(|()| true),
        false => check_majorities(client, status, store).await?.map(|()| room.is_ok()),
    })
}

fn others(status: &ClusterStatus, store: StoreId) -> impl Iterator<Item = &StoreStatus> {
    status.stores.iter().filter(move |other| other.info.id != store && other.info.state == StoreState::Serving)
}

/// Objects if the replicas of a running store could only go to one that is down.
fn check_others_are_up(status: &ClusterStatus, store: StoreId) -> Result<(), Finding> {
    let (up, down): (Vec<_>, Vec<_>) = others(status, store).partition(|other| other.is_up);
    let Some(down) = down.first().map(|down| down.info.id).filter(|_| (up.len() as u64) < status.replicas) else {
        return Ok(());
    };
    let advice = format!("Bring back store {down} first. If store {down} is permanently lost, drain it instead.");
    Err(Finding::problem(format!("store {store} cannot be drained while store {down} is down"), advice))
}

/// Objects if a store is down, and a range cannot do without it.
///
/// # Errors
/// If the ranges cannot be listed.
pub async fn check_majorities(
    client: &Client,
    status: &ClusterStatus,
    store: StoreId,
) -> Result<Result<(), Finding>, Error> {
    // Without placement's majority no reports arrive, so all stores seem to be down.
    if is_up(status, store) || !has_majority(status, &status.placement.descriptor) {
        return Ok(Ok(()));
    }
    let ranges = client.ranges(Span::default()).await?;
    let mut ranges = ranges.iter().map(|range| &range.descriptor);
    Ok(ranges.find(|range| range.voters.contains(&store) && !has_majority(status, range)).map_or(Ok(()), |stuck| {
        Err(Finding::problem(
            format!("store {store} cannot be drained: it is down, and range {} has no quorum without it", stuck.id),
            "Bring back the stores that are down. If their disks are lost, run `kontiki ranges recover`.",
        ))
    }))
}

/// Objects if the replicas of a store have nowhere to go, however long one waits.
///
/// # Errors
/// The objection.
pub fn check_room(status: &ClusterStatus, store: StoreId) -> Result<(), Finding> {
    let others = others(status, store).count() as u64;
    if others >= status.replicas {
        return Ok(());
    }
    let (wanted, left) = (count(status.replicas, "replica"), count(others, "serving store"));
    let lower = if others > 0 { format!(", or run `kontiki ranges replicas {others}`") } else { String::new() };
    let later = if is_up(status, store) {
        " If the store has just gone down, wait several seconds and try again: a store that is down can be drained \
         without adding another store first."
    } else {
        ""
    };
    Err(Finding::problem(
        format!("store {store} cannot be drained: each range needs {wanted}, and only {left} would remain"),
        format!("First add a store with `kontiki store --join`{lower}.{later}"),
    ))
}
