//! `backups restore` for a whole cluster.

use kontiki_cli::Failure;
use kontiki_shards::backup::Contents;
use kontiki_shards::{Row, Span};
use kontiki_txn::{KeyChange, Timestamp};
use serde_json::json;

use super::source::{Chosen, in_portions};
use crate::ranges::answer::{Answer, time};
use crate::ranges::args::MomentArgs;
use crate::ranges::backup::Restore;
use crate::ranges::cluster::Cluster;

/// The moment of an interrupted restore of this cluster's backups. The latest one is another by now if that cluster still runs.
pub async fn unfinished(cluster: &Cluster, source: u64) -> Result<Option<MomentArgs>, Failure> {
    let mark = cluster.unfinished_restore().await?.unwrap_or_default();
    let mark = String::from_utf8_lossy(&mark);
    let ["--cluster", of, "--backup", backup, "--time", time] = mark.split(' ').collect::<Vec<_>>()[..] else {
        return Ok(None);
    };
    let moment = MomentArgs { backup: backup.parse().ok(), time: time.parse().ok().map(Timestamp) };
    Ok((of.parse() == Ok(source)).then_some(moment))
}

pub async fn run(cluster: &Cluster, chosen: Chosen) -> Result<Answer, Failure> {
    let (head, at) = (&chosen.manifest.head, chosen.at);
    if head.cluster == cluster.status.cluster {
        let advice = "To fill a new cluster, choose the old one with --cluster. To restore into a cluster that is in use, give --keyspace.";
        return Err(Failure::error("this is a backup of this very cluster").advising(Some(advice.to_owned())));
    }
    chosen.check(vec![Span::default()]).await?;
    // A time such as "10m ago" is another one in the next attempt, and the user is then told what to repeat.
    let mark = format!("--cluster {} --backup {} --time {at}", head.cluster, chosen.backup.at);
    let restore = Restore::begin(cluster, head, &mark).await?;
    restore.write(chosen.stream(rows), chosen.bytes()).await?;
    let text = format!("Restored {}{}", chosen.describe(), restore.finish().await?);
    let (cluster, backup) = (head.cluster.to_string(), chosen.backup.at.to_string());
    Ok(Answer::new(
        text,
        json!({ "cluster": cluster, "backup": backup, "timestamp": at.to_string(), "time": time(at) }),
    ))
}

/// The versions keep their timestamps, so their order does not matter, and the past can be read as before.
fn rows(chosen: &Chosen, send: &mut dyn FnMut(Vec<Row>) -> bool) -> Result<(), String> {
    let rows_of = |changes: Vec<KeyChange>| changes.iter().flat_map(Contents::rows_of).collect();
    for contents in chosen.contents(&Span::default()) {
        let contents = contents?;
        let goes_on = in_portions(contents.raw_rows().map(Ok), |row| row.key.len() + row.value.len(), send)?
            && in_portions(contents.changes(chosen.backup.at), KeyChange::bytes, &mut |changes| {
                send(rows_of(changes))
            })?;
        if !goes_on {
            return Ok(());
        }
    }
    chosen.changes(|changes| send(rows_of(changes)))
}
