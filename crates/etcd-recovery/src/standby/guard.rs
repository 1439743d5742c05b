//! A fenced etcd still serves reads. Until it is stopped, the follower reports any client that uses it.

use std::time::Duration;

use kontiki_kv::standby::{Phase, Record, Role, Takeover};

use super::fence;
use super::pair::Pair;
use super::remote::Remote;
use super::reports::{Progress, Task};

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// After this many refused connections in a row, etcd counts as stopped.
const REFUSALS_MAX: u32 = 5;

/// For how long the etcd is guarded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    Stopped,
    /// Or until it is known to have no clients, and so can become a standby.
    Unused,
}

/// Returns false if the record has been replaced meanwhile.
pub(super) async fn guard_former_source<R: Remote>(
    pair: &Pair<R>,
    progress: &Progress,
    record: &Record,
    until: Until,
) -> bool {
    let Phase::Promoted { revision, takeover: Takeover::Drained } = record.phase else { return true };
    // A Kontiki source that has been replaced refuses reads.
    if pair.role != Role::Standby || !record.prefix.is_empty() || matches!(pair.source_status().await, Ok(Some(_))) {
        return true;
    }
    progress.forget_troubles();
    pair.say("the standby has been promoted; checking that no client uses the old etcd");
    let mut refusals = 0;
    while refusals < REFUSALS_MAX {
        let earlier = pair.source.activity().await;
        pair.sleep(LOOK_EVERY).await;
        let activity = pair.source.activity().await;
        refusals = if activity.members == 0 && activity.stalled.is_empty() { refusals + 1 } else { 0 };
        let clients = fence::clients_between(&earlier, &activity);
        let is_unfenced = activity.members > 0 && accepts_writes(&pair.source, revision).await;
        let Ok(status) = pair.status().await else { continue };
        let Some(current) = status.record.as_ref().filter(|current| current.epoch == record.epoch) else {
            return false;
        };
        let trouble = match clients {
            _ if is_unfenced => Some("the old etcd is no longer fenced, and accepts writes: stop it".to_owned()),
            Some(clients) => Some(format!("clients are reading stale data from the old etcd ({clients}): stop it")),
            None => None,
        };
        let is_unused = trouble.is_none() && activity.stalled.is_empty();
        let must_report = current.report.trouble.is_some() || trouble.is_some();
        progress.note(pair, Task::Source, trouble);
        if must_report {
            drop(progress.report(pair, &status, true).await); // the next round reports again
        }
        if until == Until::Unused && is_unused {
            break;
        }
    }
    true
}

/// In etcd 3.4 and 3.5, a NOSPACE alarm lets deletions through a fence that was raised before it, so the revision is checked too.
async fn accepts_writes(etcd: &impl Remote, drained: i64) -> bool {
    fence::raised(etcd).await.is_ok_and(|fences| fences.is_empty())
        || etcd.head().await.is_ok_and(|head| head.revision > drained)
}
