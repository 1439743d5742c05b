//! Lowers the alarm NOSPACE when there is space again.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kontiki_kv::{Alarm, Command};

use crate::store::Store;

/// How often to check if the alarm can be lowered.
const LOOKS_EVERY: Duration = Duration::from_secs(5);

/// Lowers this member's alarm NOSPACE once a tenth of the quota is free again, so that the next write does not raise it
/// again.
pub(super) fn lower_alarms(store: &Store) -> impl Future<Output = ()> + Send + 'static {
    let (clock, parts) = (store.0.environment.clock.clone(), Arc::downgrade(&store.0));
    async move {
        loop {
            clock.sleep_until(clock.now() + LOOKS_EVERY).await;
            let Some(parts) = parts.upgrade() else { return };
            let store = Store::of(parts);
            let member = store.0.identity.member_id;
            if !can_lower_alarm(&store) {
                continue;
            }
            match store.propose(Command::Alarm { raise: false, member, alarm: Alarm::NoSpace }).await {
                Ok(_) => tracing::info!(
                    tenant_id = store.0.tenant_id(),
                    "cleared the NOSPACE alarm, because at least 10% of the quota is free again"
                ),
                Err(error) => tracing::debug!(%error, "could not clear the NOSPACE alarm; will retry"),
            }
        }
    }
}

/// True if this member has raised the NOSPACE alarm, and a tenth of the quota is free again.
pub(crate) fn can_lower_alarm(store: &Store) -> bool {
    let member = store.0.identity.member_id;
    let reader = store.reader();
    let raised = reader.alarms().is_ok_and(|alarms| alarms.contains(&(member, Alarm::NoSpace)));
    let quota = store.0.quota.load(Relaxed);
    // The size by which the alarm is raised. The bytes in use are up to a third fewer.
    let has_room = quota <= 0 || i64::try_from(reader.size().0).unwrap_or(i64::MAX) < quota - quota / 10;
    raised && has_room
}
