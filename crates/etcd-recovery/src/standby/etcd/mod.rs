//! The way back: an etcd as the standby of a Kontiki store.
//!
//! etcd has no command that sets a revision. It gets equal revisions only if it receives exactly one write for each
//! revision of the source, and makes none of its own. So no client may reach it, and none of its leases may expire.

mod accounts;
mod forced;
mod leases;
mod marker;
mod revisions;

use std::time::Duration;

use kontiki_kv::standby::{Fence, Phase, Refusal};

pub(super) use self::accounts::set_accounts;
pub use self::forced::ForcedEtcd;
pub(super) use self::forced::finish as finish_forced_promotion;
pub(super) use self::leases::{RENEW_EVERY, keep_renewing, mirror_leases, renew_all};
pub(super) use self::marker::{
    check_source_is_unmarked, has_taken_over, has_taken_over_from, is_marked, marks_in, may_have_seeded_etcd,
    remove_successor_markers, unmark, unmark_source, until_taken_over, without_markers,
};
pub use self::marker::{is_marker, marker_for_export};
pub(super) use self::revisions::replay;
use super::error::StandbyError;
use super::fence;
use super::pair::Pair;
use super::remote::Remote;
use crate::bug::{self, planted};

/// The time for the revocations that the former leader has proposed to be rejected by the fence.
const SETTLE: Duration = Duration::from_secs(1);

/// Lets the etcd accept writes. It has a fence from the cutover that replaced it, or from a follower that has stopped.
pub(super) async fn lift_fences<R: Remote>(pair: &Pair<R>, epoch: u64) -> Result<(), StandbyError> {
    // If another standby has replaced the source, the etcd may belong to that one now.
    fence::check_no_other(pair, &pair.record().await?).await.map_err(|error| match error {
        StandbyError::ForeignFence => StandbyError::SourceIsFenced, // its cutover may still be aborted
        error => error,
    })?;
    // From now on, the marker keeps the etcd's former standbys from taking over.
    marker::mark(pair, epoch).await?;
    let etcd = &pair.standby;
    let fences = fence::raised(etcd).await.map_err(StandbyError::at_standby)?;
    if fences.is_empty() {
        return Ok(());
    }
    // The fence has kept expired leases from being revoked. They cannot be renewed, but a new leader revives them.
    if leases::any_expiring(etcd).await.map_err(StandbyError::at_standby)? {
        if !etcd.change_leader().await.map_err(StandbyError::at_standby)? {
            return Err(StandbyError::EtcdLeasesExpired);
        }
        pair.sleep(SETTLE).await;
    }
    renew_all(pair).await?;
    // The fences were listed before this check, so none of them belongs to a later cutover away from the etcd.
    let record = pair.record().await?;
    if record.epoch != epoch || !matches!(record.phase, Phase::Following | Phase::Fencing) {
        return Err(Refusal::Superseded.into());
    }
    // The fence has kept everybody else from writing.
    pair.etcd_revision_max.set(etcd.head().await.map_err(StandbyError::at_standby)?.revision);
    for fence in fences {
        fence::set(etcd, fence, false).await.map_err(StandbyError::at_standby)?;
    }
    Ok(())
}

/// Keeps the etcd's leases from expiring while no follower renews them. An etcd that may be in use is left alone.
pub(super) async fn fence_while_idle<R: Remote>(pair: &Pair<R>) {
    let etcd = &pair.standby;
    let is_standby = async || Ok::<_, StandbyError>(is_marked(pair).await? && !has_taken_over(etcd).await?);
    let raise = async {
        if !is_standby().await? {
            return Ok(());
        }
        let revision = etcd.head().await.map_err(StandbyError::at_standby)?.revision;
        if revision > pair.etcd_revision_max.get() && !planted(bug::ETCD_IN_USE_FENCED) {
            return Err(StandbyError::EtcdHasClients("it has revisions that this follower has not written".to_owned()));
        }
        let own = Fence::of(pair.new_epoch());
        fence::set(etcd, own, true).await.map_err(StandbyError::at_standby)?;
        // A forced promotion may have lifted the fences just before this one arrived.
        if !is_standby().await? {
            fence::set(etcd, own, false).await.map_err(StandbyError::at_standby)?;
        }
        Ok(())
    };
    if let Err(error) = raise.await {
        pair.warn(format!("etcd has not been fenced, so restart the follower before etcd's leases expire: {error}"));
    }
}
