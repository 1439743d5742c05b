//! Notices when the resolved timestamp of a range stands still, and finds out why.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Kind, LockInfo, Read, Reply, Timestamp};

use crate::api::{Error, RangeId};
use crate::jobs::Obstacle;
use crate::replica::Replica;
use crate::serve::core::Core;

/// A range lags when it has stood still for this part of the grace period. It counts as followed for equally long.
const GRACE_DIVISOR: u32 = 4;
/// After so many grace periods, a lock is resolved even if no feed waits. It also holds back reads from local replicas.
const UNFOLLOWED_PERIODS: u32 = 5;
/// The search for the lock that holds a range back reads at most this many.
const LOCKS_MAX: u32 = 4_096;

struct Lag {
    resolved: Timestamp,
    /// When `resolved` last rose.
    risen: Duration,
    /// When it last rose, or did not have to.
    advanced: Duration,
    followed_until: Duration,
    /// True if a quorum has confirmed the leader in the last round.
    is_confirmed: bool,
}

/// The ranges that this store leads.
#[derive(Default)]
pub struct Lags {
    ranges: BTreeMap<RangeId, Lag>,
    /// Why the last round got no timestamp.
    pub timestamp_error: Option<Error>,
}

fn patience(core: &Core) -> Duration {
    core.settings.duty_grace() / GRACE_DIVISOR
}

impl Lags {
    /// Forgets all ranges but these, which are in the order of their IDs.
    pub fn keep_only(&mut self, led: &[Arc<Replica>]) {
        self.ranges.retain(|id, _| led.binary_search_by_key(id, |replica| replica.id).is_ok());
    }

    pub fn begin_round(&mut self, core: &Core, replicas: &[Arc<Replica>], followed: &BTreeSet<RangeId>) {
        let now = core.now();
        for replica in replicas {
            let new =
                Lag { resolved: Timestamp::ZERO, risen: now, advanced: now, followed_until: now, is_confirmed: false };
            let lag = self.ranges.entry(replica.id).or_insert(new);
            lag.is_confirmed = false;
            if followed.contains(&replica.id) {
                lag.followed_until = now + patience(core);
            }
        }
    }

    /// Records what a round has resolved for a range.
    pub fn confirmed(&mut self, core: &Core, range: RangeId, resolved: Timestamp, now: Duration) {
        let Some(lag) = self.ranges.get_mut(&range) else { return };
        // An old lock is normal until somebody needs to get past it. Only then do the stores try to resolve it.
        if resolved > lag.resolved || now >= lag.followed_until {
            lag.advanced = now;
        }
        if resolved > lag.resolved {
            lag.risen = now;
        } else if now >= lag.risen + core.settings.duty_grace() * UNFOLLOWED_PERIODS {
            core.followed.add([range]);
        }
        lag.resolved = resolved;
        lag.is_confirmed = true;
    }

    pub fn is_lagging(&self, core: &Core, range: RangeId, now: Duration) -> bool {
        self.ranges.get(&range).is_some_and(|lag| now >= lag.advanced + patience(core))
    }

    /// What holds back the range that has stood still for longest. Call this after a round over all ranges.
    pub fn obstacle(&self, core: &Core) -> Option<Obstacle> {
        let (range, lag) = self.ranges.iter().min_by_key(|(_, lag)| lag.advanced)?;
        let age = Some(core.now() - lag.advanced).filter(|age| *age >= patience(core))?;
        let replica = core.replica(*range)?;
        let is_frozen = replica.state().record.as_ref().is_some_and(|record| record.bounds.frozen);
        let cause = if let Some(error) = &self.timestamp_error {
            format!("the placement service is not issuing timestamps: {error}")
        } else if is_frozen {
            format!("range {range} is waiting for a merge to finish")
        } else {
            match blocking_lock(core, &replica, lag.resolved) {
                Err(error) => format!("cannot read the locks of range {range}: {error}"),
                Ok(_) if !lag.is_confirmed => format!("the leader of range {range} cannot reach a quorum"),
                Ok(Some(blocking)) => {
                    format!("a lock held by transaction {} is holding back range {range}", blocking.start)
                }
                Ok(None) => format!("an unfinished commit is holding back range {range}"),
            }
        };
        Some(Obstacle { cause, age, tolerated: core.settings.duty_grace() })
    }
}

/// A lock whose transaction may still commit just after `resolved`.
fn blocking_lock(core: &Core, replica: &Arc<Replica>, resolved: Timestamp) -> Result<Option<LockInfo>, Error> {
    let Some(context) = core.own_context(replica) else { return Ok(None) };
    let read = Read::Locks { start: Bytes::new(), end: Bytes::new(), until: resolved, limit: LOCKS_MAX };
    let reply = kontiki_txn::read(&core.rows(&context, |_| ())?.0, &read, Timestamp::ZERO);
    let Reply::Locks(locks) = reply.map_err(|fault| core.fail(fault))? else { return Ok(None) };
    let blockers = core.blockers.lock();
    Ok(locks.into_iter().find(|found| {
        let pushed_to = blockers.get(&found.start).map_or(Timestamp::ZERO, |blocker| blocker.min_commit);
        matches!(found.kind, Kind::Put | Kind::Delete) && found.min_commit.max(pushed_to) <= resolved.next()
    }))
}
