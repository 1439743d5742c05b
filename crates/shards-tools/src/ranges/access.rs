//! `access`: lists, grants and revokes the rights of client certificates.

use std::collections::BTreeSet;

use kontiki_cli::Failure;
use kontiki_cli::output::table::Table;
use kontiki_shards::{Decision, Placement, Policy, Right, Scope, StoreState};
use kontiki_tikv::operator::keys::{escape, quote};
use kontiki_tikv::operator::reshape;
use serde_json::{Value, json};

use super::answer::Answer;
use super::args::RightArgs;
use super::cluster::{Cluster, failed};

const OPEN: &str = "Access control is off: every client that can reach a store has full access.";

async fn policy(cluster: &Cluster) -> Result<Policy, Failure> {
    cluster.check_may_monitor().await?;
    cluster.client.policy().await.map_err(failed)
}

/// The names with which the stores call each other.
fn store_names<'p>(cluster: &Cluster, policy: &'p Policy) -> BTreeSet<&'p str> {
    let stores = cluster.status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
    stores.filter_map(|store| policy.stores.get(&store.info.id)?.name.as_deref()).collect()
}

pub async fn list(cluster: &Cluster) -> Result<Answer, Failure> {
    let policy = policy(cluster).await?;
    let keyspace = |scope| match scope {
        Scope::Keyspace(id) => {
            cluster.status.keyspaces.iter().find(|it| it.id == id).map_or(format!("#{id}"), |it| it.name.clone())
        }
        Scope::All | Scope::Unnamed => "*".to_owned(),
    };
    let (mut rows, mut all) = (Vec::new(), Vec::new());
    for (name, rights) in &policy.rights {
        let reads: Vec<_> = rights
            .granted()
            .filter_map(|it| if let Right::Read(scope) = it { Some(keyspace(scope)) } else { None })
            .collect();
        let writes: Vec<_> = rights
            .granted()
            .filter_map(|it| if let Right::Write(scope) = it { Some(keyspace(scope)) } else { None })
            .collect();
        let [monitors, steers] = [Right::Monitor, Right::Steer].map(|right| rights.allow(right));
        let cluster = if steers {
            "admin"
        } else if monitors {
            "monitor"
        } else {
            ""
        };
        rows.push(
            [name.clone(), reads.join(", "), writes.join(", "), cluster.to_owned()]
                .map(|cell| escape(cell.as_bytes()))
                .to_vec(),
        );
        all.push(json!({ "name": name, "read": reads, "write": writes, "monitor": monitors, "steer": steers }));
    }
    let stores = store_names(cluster, &policy);
    let named: Vec<String> = stores.iter().map(|name| quote(name.as_bytes())).collect();
    let text = match rows.is_empty() {
        true => OPEN.to_owned(),
        false => format!(
            "{}The stores' own certificates have full access: {}.",
            Table::new(&["name", "read", "write", "cluster"], rows).draw(),
            named.join(", ")
        ),
    };
    Ok(Answer::new(text, json!({ "enforced": !all.is_empty(), "rights": Value::from(all), "stores": stores })))
}

/// The rights that the flags name. Steering comes first, so that a user can keep it while the cluster closes.
fn named(cluster: &Cluster, policy: &Policy, args: &RightArgs) -> Result<Vec<Right>, Failure> {
    if args.name.is_empty() || args.name.to_ascii_uppercase().trim_start_matches('/').starts_with("CN=") {
        return Err(Failure::arguments("specify only the common name, for example shop for the subject CN=shop"));
    }
    // A permanently deleted keyspace has no name any more, and is listed by its ID.
    let deleted = |name: &str| policy.deletions.keys().copied().find(|id| name == format!("#{id}"));
    let keyspace = |name: &str| cluster.keyspace(name).or_else(|missing| deleted(name).ok_or(missing));
    let scope = |name: &String| if name == "*" { Ok(Scope::All) } else { keyspace(name.as_str()).map(Scope::Keyspace) };
    let flags = [(args.steer, Right::Steer), (args.monitor, Right::Monitor)].into_iter().filter(|(is_set, _)| *is_set);
    let reads = args.read.iter().map(|name| scope(name).map(Right::Read));
    flags
        .map(|(_, right)| Ok(right))
        .chain(reads)
        .chain(args.write.iter().map(|name| scope(name).map(Right::Write)))
        .collect()
}

fn refuse_store(cluster: &Cluster, policy: &Policy, name: &str) -> Result<(), Failure> {
    if !store_names(cluster, policy).contains(name) {
        return Ok(());
    }
    let text = format!(
        "{} is the common name of a store, and a store's certificate always has full access",
        quote(name.as_bytes())
    );
    Err(Failure::error(text).advising(Some("Give each client a certificate with its own common name.".to_owned())))
}

pub async fn grant(cluster: &Cluster, args: &RightArgs) -> Result<Answer, Failure> {
    let (policy, name) = (policy(cluster).await?, &args.name);
    let rights = named(cluster, &policy, args)?;
    if !args.steer {
        refuse_store(cluster, &policy, name)?;
    }
    // A range that keyspaces share would show the keys of one as bounds to the other. The stores split it anyway, but later.
    let keyspaces = rights.iter().filter_map(|right| match right {
        Right::Read(Scope::Keyspace(id)) | Right::Write(Scope::Keyspace(id)) => Some(*id),
        _ => None,
    });
    let bounds = keyspaces.flat_map(Scope::spans).flat_map(|span| [span.start, span.end]).collect();
    for right in &rights {
        cluster.client.decide(&Decision::Grant(name.clone(), *right)).await.map_err(failed)?;
    }
    reshape::split(&cluster.client, &bounds, |_| ()).await.map_err(failed)?;
    let closed = if policy.rights.is_empty() {
        " Access control is now on: clients without permissions are rejected."
    } else {
        ""
    };
    Ok(Answer::new(
        format!("Granted the permissions to {}.{closed}", quote(name.as_bytes())),
        json!({ "name": name, "done": true }),
    ))
}

pub async fn revoke(cluster: &Cluster, args: &RightArgs) -> Result<Answer, Failure> {
    let (policy, name, shown) = (policy(cluster).await?, &args.name, quote(args.name.as_bytes()));
    let see = || Some("`kontiki ranges access list` shows the permissions.".to_owned());
    let Some(granted) = policy.rights.get(name).map(|rights| rights.granted().collect::<Vec<_>>()) else {
        refuse_store(cluster, &policy, name)?;
        return Err(Failure::error(format!("{shown} has no permissions")).advising(see()));
    };
    let mut rights = Some(named(cluster, &policy, args)?).filter(|named| !named.is_empty()).unwrap_or(granted.clone());
    let left: Vec<Right> = granted.iter().copied().filter(|right| !rights.contains(right)).collect();
    // Whoever revokes a right believes afterwards that it is gone.
    if rights.iter().any(|right| !granted.contains(right)) {
        let text = format!("{shown} was not granted that exact permission, so nothing was revoked");
        return Err(Failure::error(text).advising(see()));
    }
    if policy.rights.len() == 1 && left.is_empty() {
        let text = "cannot revoke the last remaining permissions, because that would give every client full access";
        return Err(Failure::error(text)
            .advising(Some("To turn access control off, run `kontiki ranges access off`.".to_owned())));
    }
    rights.sort_by_key(|right| *right == Right::Steer);
    for right in &rights {
        cluster.client.decide(&Decision::Revoke(name.clone(), *right)).await.map_err(failed)?;
    }
    let rest = if left.is_empty() { "" } else { " It still has other permissions: see `kontiki ranges access list`." };
    Ok(Answer::new(format!("Revoked the permissions from {shown}.{rest}"), json!({ "name": name, "done": true })))
}

pub async fn turn_off(cluster: &Cluster) -> Result<Answer, Failure> {
    cluster.ask(Placement::DeleteSettings(Policy::span_of_rights())).await?;
    Ok(Answer::new(OPEN, json!({ "enforced": false })))
}
