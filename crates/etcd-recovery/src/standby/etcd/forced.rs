//! Promotes an etcd whose source is gone. This needs only the etcd, although the record is at the source.

use std::time::Duration;

use kontiki_world::Clock;

use super::marker::{self, POLL};
use super::{SETTLE, leases};
use crate::standby::error::StandbyError;
use crate::standby::fence;
use crate::standby::remote::Remote;

/// A follower that still runs has noticed the promotion after this time, and writes no more.
const FOLLOWER_STOPS: Duration = POLL.saturating_mul(3);

/// What the forced promotion of an etcd would start from.
#[derive(Clone, Debug)]
pub struct ForcedEtcd {
    pub revision: i64,
    /// True if its follower had been stopped, or had never begun.
    pub is_fenced: bool,
    /// True if an earlier run has promoted it.
    pub is_promoted: bool,
    /// The cluster ID of its source, in hexadecimal.
    source: String,
}

impl ForcedEtcd {
    /// Reads the etcd's state, and checks that it is a standby.
    pub async fn prepare(etcd: &impl Remote) -> Result<ForcedEtcd, StandbyError> {
        let (source, is_promoted) = marker::source_of(etcd).await?.ok_or(StandbyError::EtcdNeverFollowed)?;
        let is_fenced = !fence::raised(etcd).await.map_err(StandbyError::at_standby)?.is_empty();
        let revision = etcd.head().await.map_err(StandbyError::at_standby)?.revision;
        Ok(ForcedEtcd { revision, is_fenced, is_promoted, source })
    }

    /// Fails if the source responds.
    pub async fn check_source_is_gone(&self, source: &impl Remote) -> Result<(), StandbyError> {
        fence::check_source_is_gone(source, None).await
    }

    /// Gives up the seal that a promoted etcd owes its former source.
    pub async fn forget_source(&self, etcd: &impl Remote, clock: &dyn Clock) -> Result<(), StandbyError> {
        assert!(self.is_promoted, "a standby would be promoted");
        finish(etcd, clock).await?;
        marker::remove_successor_markers(etcd).await
    }

    /// Lets the etcd accept writes, and returns its revision. Can be repeated.
    pub async fn promote(&self, etcd: &impl Remote, clock: &dyn Clock) -> Result<i64, StandbyError> {
        marker::mark_successor(etcd, &self.source).await?;
        finish(etcd, clock).await?;
        Ok(etcd.head().await.map_err(StandbyError::at_standby)?.revision)
    }
}

/// The steps after the etcd has been marked as the successor.
pub(in crate::standby) async fn finish(etcd: &impl Remote, clock: &dyn Clock) -> Result<(), StandbyError> {
    if !marker::is_standby(etcd).await? {
        return Ok(());
    }
    clock.sleep_until(clock.now() + FOLLOWER_STOPS).await;
    let fences = fence::raised(etcd).await.map_err(StandbyError::at_standby)?;
    // If another run has finished meanwhile, these could be the fences of a later cutover.
    if !marker::is_standby(etcd).await? {
        return Ok(());
    }
    // A single member cannot revive its leases. In an emergency, their holders must ask for new ones.
    if leases::any_expiring(etcd).await.map_err(StandbyError::at_standby)? && etcd.change_leader().await == Ok(true) {
        clock.sleep_until(clock.now() + SETTLE).await;
    }
    leases::renew_at_one_member(etcd).await?;
    for fence in fences {
        fence::set(etcd, fence, false).await.map_err(StandbyError::at_standby)?;
    }
    marker::remove_standby_markers(etcd).await
}
