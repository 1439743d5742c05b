//! `keyspace`: lists and creates keyspaces, and sets their limits.

use kontiki_cli::Failure;
use kontiki_cli::output::gotext::{duration, size};
use kontiki_cli::output::table::Table;
use kontiki_health::exact_size;
use kontiki_shards::{Decision, Keyspace, Response, Scope, Span, Steer};
use kontiki_tikv::operator::keys;
use kontiki_txn::Timestamp;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::answer::{Answer, time};
use super::args::{LimitArgs, OrNone};
use super::cluster::{Cluster, failed, unexpected};
use super::status::POLICY_TIMEOUT;

/// The limits and safe points are shown only if there are any.
pub async fn list(cluster: &Cluster) -> Answer {
    let status = &cluster.status;
    let policy = timeout(POLICY_TIMEOUT, cluster.client.policy()).await.ok().and_then(Result::ok).unwrap_or_default();
    let usual = policy.keep(status.stores.iter().map(|store| &store.info));
    let has_more = !policy.keyspaces.is_empty() || !policy.safe_points.is_empty() || usual.is_some();
    let ranges = if has_more { cluster.client.ranges(Span::default()).await.ok() } else { None };
    let (mut rows, mut all) = (Vec::new(), Vec::new());
    for Keyspace { id, name } in &status.keyspaces {
        let limits = policy.keyspaces.get(id);
        let (keep, quota) = (limits.and_then(|it| it.keep).or(usual), limits.and_then(|it| it.quota_bytes));
        // Other keyspaces may share their ranges.
        let bytes = limits.and(ranges.as_ref()).map(|ranges| Keyspace::bytes(*id, ranges));
        let safe_point = policy.safe_point(Scope::Keyspace(*id), status.safe_point);
        let shown = [
            bytes.map(size),
            quota.map(exact_size),
            keep.map(duration),
            (safe_point > Timestamp::ZERO).then(|| time(safe_point)),
        ];
        let shown = shown.into_iter().filter(|_| has_more).map(|cell| cell.unwrap_or("-".to_owned()));
        rows.push([id.to_string(), keys::escape(name.as_bytes())].into_iter().chain(shown).collect());
        all.push(json!({
            "id": id,
            "name": name,
            "bytes": bytes,
            "quota": quota,
            "keep_seconds": keep.map(|keep| keep.as_secs()),
            "safe_point": safe_point.to_string(),
        }));
    }
    let titles = &["id", "name", "data", "quota", "keeps versions", "safe point"][..if has_more { 6 } else { 2 }];
    Answer::new(Table::new(titles, rows).draw(), json!({ "keyspaces": Value::from(all) }))
}

pub async fn create(cluster: &Cluster, name: &str, limits: &LimitArgs) -> Result<Answer, Failure> {
    if let Some(id) = cluster.keyspace(name).ok().filter(|_| limits.keep.is_some() || limits.quota.is_some()) {
        let own = cluster.client.policy().await.map_err(failed)?.keyspaces.get(&id).copied().unwrap_or_default();
        if limits.keep.is_some_and(|it| it.0 != own.keep) || limits.quota.is_some_and(|it| it.0 != own.quota_bytes) {
            let text = format!("keyspace {} already exists with different limits", keys::quote(name.as_bytes()));
            return Err(
                Failure::error(text).advising(Some("To change them, use `kontiki ranges keyspace set`.".to_owned()))
            );
        }
    }
    let Response::Number(id) = cluster.administer(Steer::CreateKeyspace(name.to_owned())).await? else {
        return Err(unexpected());
    };
    let limits = limit(cluster, u32::try_from(id).map_err(|_| unexpected())?, limits).await?;
    let exists = if cluster.keyspace(name).is_ok() { "already exists and " } else { "" };
    let text = format!("Keyspace {} {exists}has ID {id}.{limits}", keys::quote(name.as_bytes()));
    Ok(Answer::new(text, json!({ "id": id, "name": name })))
}

pub async fn set(cluster: &Cluster, name: &str, limits: &LimitArgs) -> Result<Answer, Failure> {
    let id = cluster.keyspace(name)?;
    let text = format!("Updated keyspace {}.{}", keys::quote(name.as_bytes()), limit(cluster, id, limits).await?);
    Ok(Answer::new(text, json!({ "id": id, "name": name })))
}

/// Sets the limits that are given, and returns a sentence for each.
async fn limit(cluster: &Cluster, id: u32, limits: &LimitArgs) -> Result<String, Failure> {
    let mut text = String::new();
    if let Some(OrNone(keep)) = limits.keep {
        cluster.client.decide(&Decision::Keep(id, keep)).await.map_err(failed)?;
        text += &format!(
            " It keeps old versions {}.",
            keep.map_or("for the cluster's default period".to_owned(), |it| format!("for {}", duration(it)))
        );
    }
    if let Some(OrNone(quota)) = limits.quota {
        cluster.client.decide(&Decision::Quota(id, quota)).await.map_err(failed)?;
        text += &quota_sentence(quota);
    }
    Ok(text)
}

fn quota_sentence(quota: Option<u64>) -> String {
    match quota {
        Some(quota) => format!(" Its quota is {}.", exact_size(quota)),
        None => " It has no quota.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_echoed_in_the_unit_in_which_it_was_entered() {
        assert_eq!(quota_sentence(Some(100 << 30)), " Its quota is 100 GiB.");
        assert_eq!(quota_sentence(Some(100_000_000_000)), " Its quota is 100 GB.");
        assert_eq!(quota_sentence(None), " It has no quota.");
    }
}
