//! `backups restore`.

use kontiki_cli::Failure;
use kontiki_shards_recovery::restore::cluster::Target;
use kontiki_shards_recovery::restore::keyspace::KeyspaceRestore;
use kontiki_shards_recovery::restore::{self, Chosen};
use kontiki_tikv::operator::keys::quote;
use serde_json::json;

use crate::ranges::answer::{Answer, time};
use crate::ranges::args::RestoredKeyspace;
use crate::ranges::backup::remark_on;
use crate::ranges::cluster::Cluster;

pub async fn cluster(cluster: &Cluster, target: &Target, chosen: &Chosen) -> Result<Answer, Failure> {
    let restored = restore::cluster::restore(target, chosen).await;
    let permissions = restored.map_err(|error| cluster.not_restored(error))?;
    let json = json!({
        "cluster": chosen.manifest.head.cluster.to_string(),
        "backup": chosen.backup.at.to_string(),
        "timestamp": chosen.at.to_string(),
        "time": time(chosen.at),
    });
    Ok(Answer::new(format!("Restored {}{}", chosen.describe(), remark_on(&permissions)), json))
}

pub async fn keyspace(
    cluster: &Cluster,
    target: &Target,
    chosen: &Chosen,
    name: &str,
    args: &RestoredKeyspace,
) -> Result<Answer, Failure> {
    let into = args.into.as_deref().unwrap_or(name);
    let restore = KeyspaceRestore::prepare(target, chosen, name, into, args.replace).await;
    let restore = restore.map_err(|error| cluster.not_restored(error))?;
    let shown = quote(into.as_bytes());
    if restore.is_source_incomplete() {
        eprintln!(
            "WARNING: at the selected restore point, an earlier restore into this keyspace had not finished, so its \
             data may be incomplete"
        );
    }
    if args.replace && chosen.at != chosen.backup.at {
        eprintln!("Raw keys are not versioned, so they are restored as of {}.", time(chosen.backup.at));
    }
    eprintln!(
        "Restoring into keyspace {shown}. If this is interrupted, run the command again with {}.",
        restore.flags()
    );
    restore.run().await.map_err(|error| cluster.not_restored(error))?;
    let text = format!("Keyspace {shown} now contains keyspace {} of {}", quote(name.as_bytes()), chosen.describe());
    let json =
        json!({ "keyspace": into, "id": restore.into.id, "timestamp": chosen.at.to_string(), "time": time(chosen.at) });
    Ok(Answer::new(text, json))
}
