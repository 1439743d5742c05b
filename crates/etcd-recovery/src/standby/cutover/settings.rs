//! Finds what would not stop a cutover, but could make the clients fail afterwards.

use kontiki_kv::standby::Status;

use crate::standby::error::{Side, StandbyError};
use crate::standby::pair::{Pair, status_of};
use crate::standby::remote::{Activity, CallError, Remote};

/// What a store tells about itself.
enum Survey {
    Kontiki(Box<Status>),
    Etcd(Activity),
}

impl Survey {
    async fn of(store: &impl Remote, side: Side) -> Result<Survey, StandbyError> {
        match status_of(store).await {
            Ok(status) => Ok(Survey::Kontiki(Box::new(status))),
            Err(CallError::Unsupported) => Ok(Survey::Etcd(store.activity().await)),
            Err(error) => Err(StandbyError::Call(side, error)),
        }
    }

    /// The bytes that the store can still take, if it is known to have a quota.
    fn room(&self) -> Option<u64> {
        match self {
            Survey::Kontiki(status) => Some(status.room_bytes).filter(|room| *room < u64::MAX),
            Survey::Etcd(activity) => activity.room,
        }
    }
}

/// Describes each risk for the clients. Only the operator knows whether it matters.
pub async fn risks_for_clients<R: Remote>(pair: &Pair<R>) -> Result<Vec<String>, StandbyError> {
    let source = Survey::of(&pair.source, Side::Source).await?;
    let standby = Survey::of(&pair.standby, Side::Standby).await?;
    if matches!(source, Survey::Etcd(_)) || matches!(standby, Survey::Etcd(_)) {
        pair.say(
            "make sure that the standby's --max-request-bytes and --max-txn-ops are at least as high as the source's; \
             they cannot be checked, because etcd does not report them",
        );
    }
    Ok(risks(&source, &standby))
}

fn risks(source: &Survey, standby: &Survey) -> Vec<String> {
    let mut risks = Vec::new();
    if let (Some(before), Some(after)) = (source.room(), standby.room())
        && after < before / 2
    {
        risks.push(format!(
            "the standby has only {} MiB of its quota left, but the source has {} MiB left: raise the standby's quota",
            after >> 20,
            before >> 20
        ));
    }
    if let (Survey::Kontiki(source), Survey::Kontiki(standby)) = (source, standby)
        && standby.request_bytes_max < source.request_bytes_max
    {
        risks.push(
            "the standby would reject requests that the source accepts: raise its --max-request-bytes".to_owned(),
        );
    }
    let Survey::Etcd(etcd) = source else { return risks };
    if etcd.member_lists > 0 {
        risks.push(format!(
            "etcd has served {} requests for its member list. A client that discovers the members bypasses any proxy, so \
             it cannot be switched. For Patroni, set `use_proxies: true`. For etcd's Go client, disable \
             AutoSyncInterval. etcdctl, kubeadm and earlier runs of this command also make such requests, and do no harm",
            etcd.member_lists
        ));
    }
    if etcd.v2_requests > 0 {
        risks.push(format!(
            "etcd has served {} v2 API requests. Kontiki neither copies v2 data nor serves the v2 API, and the fence \
             does not block v2 requests: move those clients to the v3 API first",
            etcd.v2_requests
        ));
    }
    risks
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kontiki(room_bytes: u64, request_bytes_max: u64) -> Survey {
        let status = Status {
            cluster_id: 1,
            revision: 1,
            compacted: -1,
            is_empty: false,
            record: None,
            now_ms: 0,
            room_bytes,
            request_bytes_max,
        };
        Survey::Kontiki(Box::new(status))
    }

    #[test]
    fn each_risk_is_reported_only_if_it_exists() {
        let etcd = |activity| Survey::Etcd(Activity { room: Some(100), ..activity });
        let cases = [
            (etcd(Activity::default()), kontiki(50, 1), None),
            (kontiki(u64::MAX, 1), kontiki(50, 2), None),
            (etcd(Activity::default()), kontiki(49, 1), Some("quota")),
            (kontiki(300, 1), etcd(Activity { member_lists: 1, ..Activity::default() }), Some("quota")),
            (kontiki(100, 2), kontiki(100, 1), Some("--max-request-bytes")),
            (etcd(Activity { member_lists: 1, ..Activity::default() }), kontiki(100, 1), Some("use_proxies")),
            (etcd(Activity { v2_requests: 1, ..Activity::default() }), kontiki(100, 1), Some("v2 API")),
        ];
        for (source, standby, expected) in cases {
            let found = risks(&source, &standby);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(found.iter().zip(expected).all(|(risk, words)| risk.contains(words)), "{found:?}");
        }
    }
}
