//! The cluster as JSON. Timestamps and the ID of the cluster are strings, because many readers round such large numbers.

use kontiki_health::level::{LevelReport, MemberRelease};
use kontiki_health::{Condition, State};
use kontiki_shards::health::{ClusterDuty, Health};
use kontiki_shards::{ClusterStatus, Keyspace, Labels, RangeInfo, StoreState, StoreStatus, Survival};
use serde_json::{Value, json};

use crate::operator::findings::{Finding, has_majority, range_state, store_state};
use crate::operator::keys;
use crate::operator::locks::{Lock, Report};

/// The cluster with its stores, but without its ranges.
#[must_use]
pub fn cluster(cluster: &ClusterStatus, findings: &[Finding]) -> Value {
    let finding = |found: &Finding| json!({ "problem": found.is_problem, "what": found.what, "advice": found.advice });
    json!({
        "cluster": cluster.cluster.to_string(),
        "healthy": !findings.iter().any(|finding| finding.is_problem),
        "findings": findings.iter().map(finding).collect::<Value>(),
        "answered_by": cluster.store,
        "placement": { "leader": cluster.placement.leader, "voters": cluster.placement.descriptor.voters },
        "range_count": cluster.ranges,
        "replicas": cluster.replicas,
        "under_replicated": cluster.under_replicated,
        "moving": cluster.moving,
        "balancing": cluster.balancing,
        "safe_point": cluster.safe_point.to_string(),
        "keyspaces": cluster.keyspaces,
        "stores": cluster.stores.iter().map(store).collect::<Value>(),
    })
}

/// The same with its verdict.
#[doc(hidden)]
#[must_use]
pub fn health(health: &Health) -> Value {
    let (mut json, verdict) = (cluster(&health.status, &health.findings), &health.verdict);
    json["healthy"] = (verdict.state == State::Healthy).into();
    for (place, store) in health.status.stores.iter().enumerate() {
        json["stores"][place]["labels"] = labels(health.policy.labels(store.info.id));
        json["stores"][place]["trouble"] = match health.conditions.get(&store.info.id) {
            Some(Condition::CutOff) if health.status.placement.leader.is_none() => "no majority".into(),
            Some(Condition::CutOff) => "cut off".into(),
            Some(Condition::DiskHangs) => "disk hangs".into(),
            Some(Condition::DiskFull) => "disk full".into(),
            Some(Condition::Hung) => "hung".into(),
            Some(Condition::Hidden) => "not reachable".into(),
            Some(Condition::Works | Condition::Silent | Condition::Abandoned | Condition::Unchecked) | None => {
                Value::Null
            }
        };
    }
    json["old_version_bytes"] = health.old_bytes.into();
    json["survival"] = survival(&health.survival);
    json["feature_level"] = health.level.as_ref().map(feature_level).into();
    json["duties"] = health.duties.iter().map(duty).collect();
    json["backups"] = json!({ "scheduled": health.has_backups, "inventory": health.backups });
    json["verdict"] = json!({
        "state": verdict.state.word(),
        "consequence": verdict.consequence,
        "action": verdict.action,
        "spare": verdict.spare,
    });
    json
}

fn duty(ClusterDuty { store, report, overdue_on }: &ClusterDuty) -> Value {
    json!({
        "duty": report.name,
        "overdue": !overdue_on.is_empty(),
        "overdue_on": overdue_on,
        "store": store,
        "since_progress_ms": report.since_progress_ms,
        "due_in_ms": report.due_in_ms,
        "cause": report.cause,
    })
}

/// The labels of a store, by their names.
#[must_use]
pub fn labels(labels: &Labels) -> Value {
    labels.all().collect()
}

/// Which losses a cluster survives.
#[must_use]
pub fn survival(levels: &[Survival]) -> Value {
    let vital: Value = levels.iter().map(|survival| (survival.level.name(), survival.vital.clone())).collect();
    json!({ "text": kontiki_shards::findings::survival(levels), "vital": vital })
}

/// A store.
#[must_use]
pub fn store(store: &StoreStatus) -> Value {
    json!({
        "id": store.info.id,
        "state": store_state(store),
        "up": store.is_up,
        "draining": store.info.state == StoreState::Draining,
        "silent_ms": store.silent_ms,
        "client_url": store.info.client_url,
        "peer_url": store.info.peer_url,
        "replicas": store.replicas,
        "leaders": store.leaders,
        "bytes": store.load.bytes,
        "quota": store.load.quota,
        "requests_per_second": store.load.requests,
    })
}

/// A range.
#[must_use]
pub fn range(cluster: &ClusterStatus, range: &RangeInfo) -> Value {
    let descriptor = &range.descriptor;
    json!({
        "id": descriptor.id,
        "start": bound(&descriptor.span.start, &cluster.keyspaces),
        "end": bound(&descriptor.span.end, &cluster.keyspaces),
        "version": descriptor.epoch.version,
        "leader": range.leader,
        "term": range.term,
        "voters": descriptor.voters,
        "learners": descriptor.learners,
        "bytes": range.bytes,
        "requests_per_second": range.load,
        "state": range_state(cluster, range),
        "has_majority": has_majority(cluster, descriptor),
    })
}

/// Null for no limit. The digits are those of the decoded key, so that `--hex` takes them back.
fn bound(bound: &[u8], keyspaces: &[Keyspace]) -> Value {
    if bound.is_empty() {
        return Value::Null;
    }
    let decoded = keys::decoded(bound);
    json!({
        "text": keys::bound_name(bound, keyspaces, ""),
        "hex": keys::hex(decoded.as_deref().unwrap_or(bound)),
        "encoded": decoded.is_some(),
    })
}

/// Locks.
#[must_use]
pub fn locks(report: &Report, keyspaces: &[Keyspace]) -> Value {
    let key = |key: &[u8]| json!({ "text": keys::name(key, keyspaces), "hex": keys::hex(key) });
    let lock = |lock: &Lock| {
        let waiters =
            lock.waiters.iter().map(|(start, ms)| json!({ "transaction": start.to_string(), "waited_ms": ms }));
        json!({
            "key": key(&lock.info.key),
            "kind": lock.kind(),
            "transaction": lock.info.start.to_string(),
            "primary": key(&lock.info.primary),
            "age_ms": lock.age_ms,
            "left_ms": lock.left_ms,
            "state": lock.state(),
            "waiters": waiters.collect::<Value>(),
        })
    };
    let locks: Value = report.locks.iter().map(lock).collect();
    json!({ "locks": locks, "more": report.more, "silent_stores": report.silent })
}

fn feature_level(report: &LevelReport) -> Value {
    let store = |it: &MemberRelease| json!({ "id": it.id.parse::<u64>().ok(), "release": it.release, "supported_level": it.supported_level });
    json!({
        "level": report.level,
        "held": report.is_held(),
        "rollback_possible": report.rollback_possible,
        "stores": report.members.iter().map(store).collect::<Value>(),
        "text": report.describe(),
    })
}
