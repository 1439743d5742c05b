//! Lowers the alarms whose cause is gone: NOSPACE when there is space again, and CORRUPT when the member that it names
//! has been removed.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_kv::standby::Fence;
use kontiki_kv::{Alarm, Command};
use kontiki_raft::NodeId;

use crate::digests::NOBODY;
use crate::store::Store;

/// How often to check if the alarm can be lowered.
const LOOKS_EVERY: Duration = Duration::from_secs(5);

/// Runs for as long as the store does. Without `clears_no_space`, NOSPACE is left to the operator, as in etcd.
pub(super) fn lower_alarms(store: &Store, clears_no_space: bool) -> impl Future<Output = ()> + Send + 'static {
    let (clock, parts) = (store.0.environment.clock.clone(), Arc::downgrade(&store.0));
    async move {
        loop {
            clock.sleep_until(clock.now() + LOOKS_EVERY).await;
            let Some(parts) = parts.upgrade() else { return };
            let store = Store::of(parts);
            for (member, alarm) in obsolete_alarms(&store, clears_no_space) {
                let what = match alarm {
                    Alarm::NoSpace => "NOSPACE alarm, because at least 10% of the quota is free again",
                    Alarm::Corrupt => "CORRUPT alarm, because the member whose data differed has been removed",
                };
                match store.propose(Command::Alarm { raise: false, member, alarm }).await {
                    Ok(_) => tracing::info!(tenant_id = store.0.tenant_id(), "cleared the {what}"),
                    Err(error) => tracing::debug!(%error, ?alarm, "could not clear an alarm; will retry"),
                }
            }
        }
    }
}

/// True if this member's replica of a tenant has an alarm to lower.
pub(crate) fn can_lower_alarm(store: &Store) -> bool {
    !obsolete_alarms(store, true).is_empty()
}

fn obsolete_alarms(store: &Store, clears_no_space: bool) -> Vec<(u64, Alarm)> {
    let mut alarms = store.reader().alarms().unwrap_or_default();
    alarms.retain(|(member, alarm)| match alarm {
        Alarm::NoSpace => {
            clears_no_space && (has_quota_of(store, *member) || has_left(store, *member)) && has_room(store)
        }
        // The fence of a cutover names a member that never existed.
        Alarm::Corrupt => Fence::read(*member).is_none() && has_left(store, *member),
    });
    alarms
}

/// The member that has raised an alarm may be down. Another one can stand in for it only if both have the same quota.
fn has_quota_of(store: &Store, member: u64) -> bool {
    member == store.0.identity.member_id || store.0.is_quota_common.load(Relaxed)
}

/// True if a tenth of the quota is free, so that the next write does not raise the alarm again.
fn has_room(store: &Store) -> bool {
    let quota = store.0.quota.load(Relaxed);
    // The size by which the alarm is raised. The bytes in use are up to a third fewer.
    quota <= 0 || i64::try_from(store.reader().size().0).unwrap_or(i64::MAX) < quota - quota / 10
}

fn has_left(store: &Store, member: u64) -> bool {
    if store.0.tenant_id().is_none() {
        return store.member_list().is_ok_and(|list| list.removed.contains(&member));
    }
    // A tenant keeps no list of former members.
    let members = store.0.link.configuration.borrow();
    member != NOBODY && members.is_member(NodeId(store.0.identity.member_id)) && !members.is_member(NodeId(member))
}
