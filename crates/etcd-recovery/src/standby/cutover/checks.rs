//! What is checked before a cutover touches the source. None of it keeps clients waiting.

use kontiki_kv::standby::{Fence, Phase, Record, Role};
use kontiki_kv::{Alarm, ROOT};

use super::{PATIENCE, Terms};
use crate::standby::compare::{Pace, compare};
use crate::standby::error::{Side, StandbyError};
use crate::standby::mirror;
use crate::standby::pair::{Pair, State, check_peer};
use crate::standby::reads::Ask;
use crate::standby::remote::Remote;
use crate::standby::reports::record_difference;
use crate::standby::{etcd, fence, prefix_fence, scope};

/// A comparison is repeated this often if a compaction interrupts it.
const COMPARISONS_MAX: usize = 3;
/// A busy etcd can be slow to serve its metrics, so a member counts as stalled only after this many attempts.
const METRICS_ATTEMPTS: usize = 3;
/// The largest `--max-request-bytes` that etcd accepts without a warning.
const REQUEST_BYTES_MAX: u64 = 10 << 20;

/// Checks that the standby can take over, warns about what the fence will do, and brings the standby's users and leases
/// up to date. Returns the epoch of the record that it has checked.
pub async fn check<R: Remote>(pair: &Pair<R>, terms: Terms) -> Result<u64, StandbyError> {
    let record = pair.persist(PATIENCE, async || pair.record().await).await?;
    match record.phase {
        Phase::Following => {}
        Phase::Copying { .. } => return Err(StandbyError::Copying),
        Phase::Promoted { .. } => return Err(StandbyError::AlreadyPromoted),
        Phase::Fencing | Phase::Drained | Phase::Aborting => return Err(StandbyError::CutoverInProgress),
    }
    StandbyError::check_record(&record)?;
    let first_checks = async || -> Result<(), StandbyError> {
        check_peer(pair, &record).await?;
        check_alarms(pair).await?;
        if terms.fences {
            fence::check_no_other(pair, &record).await?;
            fence::check_source_is_primary(pair).await?;
        }
        Ok(())
    };
    match first_checks().await {
        // This is the first contact with the source, so the cause may be a mistake in the flags.
        Err(error) if error.is_transient() => {
            pair.warn(format!("{error}; retrying for up to {PATIENCE:?}"));
            pair.persist(PATIENCE, first_checks).await?;
        }
        result => result?,
    }
    let compared = compare_all(pair, &record).await;
    if let Err(error) = &compared {
        drop(record_difference(pair, error).await); // the follower's next comparison finds it too
    }
    let (revision, keys) = compared?;
    pair.say(format!("both sides have the same {keys} keys at revision {revision}"));

    let refresh = async || {
        if pair.role == Role::SourceOfEtcd {
            etcd::lift_fences(pair, record.epoch).await?;
        }
        mirror::leases(pair, &record, Ask::AllUpTo(usize::MAX)).await?;
        let hides_passwords = mirror::hides_password_changes(pair).await?;
        mirror::accounts(pair, &record, pair.record().await?.accounts_mark.filter(|_| !hides_passwords)).await?;
        Ok(hides_passwords)
    };
    if pair.persist(PATIENCE, refresh).await? {
        pair.warn(
            "etcd 3.4 does not report password changes, so do not change any passwords until this command has finished",
        );
    }
    if terms.fences && record.prefix.is_empty() {
        pair.persist(PATIENCE, async || prefix_fence::warn_of_claims(pair, &record).await).await?;
        check_alarm_fence(pair, terms).await?;
    } else if terms.fences {
        pair.persist(PATIENCE, async || check_prefix_fence(pair, &record, terms).await).await?;
    }
    Ok(record.epoch)
}

async fn check_alarms<R: Remote>(pair: &Pair<R>) -> Result<(), StandbyError> {
    for (store, side) in [(&pair.source, Side::Source), (&pair.standby, Side::Standby)] {
        for (member, alarm) in store.alarms().await.map_err(|error| StandbyError::Call(side, error))? {
            match alarm {
                Alarm::Corrupt if Fence::read(member).is_none() => return Err(StandbyError::Alarm(side, "CORRUPT")),
                Alarm::NoSpace if side == Side::Standby => return Err(StandbyError::Alarm(side, "NOSPACE")),
                // A full source is a good reason to move.
                Alarm::Corrupt | Alarm::NoSpace => {}
            }
        }
    }
    Ok(())
}

/// Returns the revision and the number of keys.
async fn compare_all<R: Remote>(pair: &Pair<R>, record: &Record) -> Result<(i64, u64), StandbyError> {
    for _ in 0..COMPARISONS_MAX {
        let State { revision, .. } = pair.persist(PATIENCE, async || pair.state().await).await?;
        pair.persist(PATIENCE, async || pair.source_revision_from(revision).await).await?;
        match compare(pair, &record.prefix, revision, Pace::Full).await {
            Err(error) if error.is_compacted() => {}
            keys => return Ok((revision, keys?)),
        }
    }
    Err(StandbyError::TooFarBehind)
}

async fn check_alarm_fence<R: Remote>(pair: &Pair<R>, terms: Terms) -> Result<(), StandbyError> {
    pair.warn(
        "the fence is a CORRUPT alarm, which makes the source's /health and /readyz probes fail, but not /livez. A \
         liveness probe that uses /health will restart its members. Pause any automation that replaces unhealthy \
         members or disarms alarms",
    );
    if pair.source.is_kontiki() || terms.ignores_clients {
        return Ok(());
    }
    let mut activity = pair.source.activity().await;
    for _ in 1..METRICS_ATTEMPTS {
        if activity.stalled.is_empty() {
            break;
        }
        activity = pair.source.activity().await;
    }
    if !activity.stalled.is_empty() {
        return Err(StandbyError::MetricsStalled(activity.stalled));
    }
    if activity.members == 0 {
        return Err(StandbyError::CannotSeeClients(
            "etcd does not serve /metrics on its client port, so its remaining clients cannot be detected",
        ));
    }
    if let Some(room) = activity.room_behind_fence.filter(|room| *room < REQUEST_BYTES_MAX) {
        return Err(StandbyError::EtcdNearlyFull(room));
    }
    if !activity.unseen.is_empty() {
        pair.warn(format!(
            "clients that stay connected to {} cannot be detected, because /metrics does not respond there",
            activity.unseen.join(", ")
        ));
    }
    Ok(())
}

async fn check_prefix_fence<R: Remote>(pair: &Pair<R>, record: &Record, terms: Terms) -> Result<(), StandbyError> {
    prefix_fence::check_no_other(pair, record).await?;
    let all = pair.source.listed_accounts().await.map_err(StandbyError::at_source)?;
    let own = scope::accounts_of(&record.prefix, all.clone());
    let roles: Vec<String> = own.roles.into_iter().map(|(name, _)| name).filter(|name| name != ROOT).collect();
    if !all.enabled || roles.is_empty() {
        return match terms.ignores_clients {
            true => Ok(()),
            false => Err(StandbyError::CannotSeeClients(
                "a prefix is fenced by revoking the permissions within it, but the source grants no such permissions \
                 or has authentication disabled",
            )),
        };
    }
    let mut unfenced = scope::wider_roles(&record.prefix, &all);
    unfenced.push(ROOT.to_owned());
    pair.warn(format!(
        "the fence revokes the permissions within the prefix from the roles {roles:?}. It does not stop users with \
         the roles {unfenced:?}, and it does not end open watches, so disconnect those clients yourself"
    ));
    Ok(())
}
