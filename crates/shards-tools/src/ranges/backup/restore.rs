//! `restore`: fills an empty cluster from a backup. Every step can be repeated, so the whole can.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kontiki_cli::Failure;
use kontiki_cli::progress::Progress;
use kontiki_shards::{Decision, Descriptor, Error, Operation, Placement, Policy, Right, Row, Span, Steer};
use kontiki_tikv::operator::findings::RESTORE_MARK;
use kontiki_tikv::operator::{keys, reshape};

use super::checked::{Checked, describe, name, refusal};
use super::file::{Head, Totals};
use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::{Cluster, failed, printable, restore_mark};

/// Placement has no compare-and-swap. So a restore that begins writes a setting with this prefix, and goes on only if its
/// own is the earliest one.
const CLAIMS: &str = "/kontiki/restore-claims/";
/// The key after all that have the prefix.
const CLAIMS_END: &str = "/kontiki/restore-claims0";
/// A claim that has not become a mark after this time is left from a restore that was interrupted.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests that write rows at the same time.
const AT_ONCE: usize = 8;
/// A request has so many bytes of rows at most, unless it has only one row.
const REQUEST_BYTES: usize = 1 << 20;

pub async fn restore(cluster: &Cluster, backup: Checked) -> Result<Answer, Failure> {
    let head = &backup.head;
    let mark = format!("cluster {} at {}, checksum {:08x}", head.cluster, time(head.timestamp), backup.checksum);
    let unreadable = |fault| refusal(&backup.path, &fault);
    let mut reader = backup.reader().map_err(unreadable)?;
    let restore = Restore::begin(cluster, head, &mark).await?;
    let pages = stream::iter(std::iter::from_fn(|| reader.rows().transpose())).map(|page| page.map_err(unreadable));
    restore.write(pages, backup.totals.bytes).await?;
    if reader.checksum() != backup.checksum {
        return Err(unfinished(Failure::error(format!("{} has changed during the restore", name(&backup.path)))));
    }
    let remark = restore.finish().await?;
    Ok(describe(&format!("Restored {}.{remark}", name(&backup.path)), &backup.path, head, backup.totals))
}

/// An empty cluster that is being filled. It refuses clients until the restore is finished.
pub struct Restore<'a> {
    cluster: &'a Cluster,
    head: &'a Head,
}

fn unfinished(failure: Failure) -> Failure {
    failure.advising(Some(
        "The restore has not finished. Clients are refused until you run the same command again.".to_owned(),
    ))
}

impl<'a> Restore<'a> {
    /// `mark` names the backup. A restore with the same one takes up the work of another that was interrupted.
    pub async fn begin(cluster: &'a Cluster, head: &'a Head, mark: &str) -> Result<Restore<'a>, Failure> {
        cluster.ask(Placement::PutSetting(claim(mark.as_bytes()).start, mark.to_owned().into())).await?;
        let begun = begin(cluster, head, mark.as_bytes()).await;
        cluster.ask(Placement::DeleteSettings(claim(mark.as_bytes()))).await?;
        begun?;
        prepare(cluster, head).await.map_err(unfinished)?;
        Ok(Restore { cluster, head })
    }

    /// Writes rows with about so many bytes, in any order.
    pub async fn write(&self, pages: impl Stream<Item = Result<Vec<Row>, Failure>>, bytes: u64) -> Result<(), Failure> {
        let progress = &Progress::of_bytes("Restoring", bytes);
        let advice = "The restore has not finished, and clients are refused. Put back a good copy of a damaged file, and run the same \
                      command again. For an earlier backup or time, start the stores with new data directories.";
        let pages = pages.map_err(|failure| failure.advising(Some(advice.to_owned())));
        pages
            .try_for_each_concurrent(AT_ONCE, async |rows| {
                ingest(self.cluster, rows, progress).await.map_err(unfinished)
            })
            .await
    }

    /// Opens the cluster. Returns what the user should know about its rights.
    pub async fn finish(self) -> Result<String, Failure> {
        let client = &self.cluster.client;
        let note = async { client.decide(&Decision::Restored(client.timestamp().await?)).await };
        note.await.map_err(|error| unfinished(failed(error)))?;
        let remark = grant_rights(self.cluster, &self.head.policy()).await.map_err(unfinished)?;
        self.cluster.ask(Placement::DeleteSettings(restore_mark())).await.map_err(unfinished)?;
        Ok(remark)
    }
}

/// The user's own right comes first, because the first one closes the cluster to all others.
async fn grant_rights(cluster: &Cluster, policy: &Policy) -> Result<String, Failure> {
    if policy.rights.is_empty() {
        return Ok(String::new());
    }
    let own = cluster.name.clone().map(|name| Decision::Grant(name, Right::Steer));
    let grants = policy
        .rights
        .iter()
        .flat_map(|(name, rights)| rights.granted().map(|right| Decision::Grant(name.clone(), right)));
    for (place, grant) in own.into_iter().chain(grants).enumerate() {
        match cluster.client.decide(&grant).await {
            Err(Error::Invalid(reason)) if place == 0 => {
                return Ok(format!(
                    "\nWARNING: Its rights were NOT restored, so every client may do everything: {}.",
                    printable(&reason)
                ));
            }
            granted => granted.map_err(failed)?,
        }
    }
    let is_new = |name: &&String| policy.rights.get(*name).is_none_or(|rights| !rights.allow(Right::Steer));
    let own = cluster
        .name
        .as_ref()
        .filter(is_new)
        .map(|name| format!(" Your certificate {} may steer it, too.", keys::quote(name.as_bytes())));
    Ok(format!(" Its rights are in force.{}", own.unwrap_or_default()))
}

/// The setting with which a restore claims the cluster.
fn claim(mark: &[u8]) -> Span {
    Span::only(&[CLAIMS.as_bytes(), mark].concat())
}

/// Marks an empty cluster as being restored from this backup, unless it has that mark already.
async fn begin(cluster: &Cluster, head: &Head, mark: &[u8]) -> Result<(), Failure> {
    let (mut since, mut is_empty) = (Instant::now(), false);
    loop {
        // The claims come first: whoever has withdrawn one has set its mark before, or has given up.
        let claims = cluster.settings(Span::new(CLAIMS, CLAIMS_END)).await?;
        let has_claim = claims.iter().any(|claim| claim.value == mark);
        let earlier = claims.into_iter().min_by_key(|claim| claim.created).filter(|claim| claim.value != mark);
        match (cluster.unfinished_restore().await?, earlier) {
            (Some(found), _) if found == mark => return Ok(()),
            (Some(found), _) => {
                let text = format!("the restore of another backup has not finished ({})", keys::escape(&found));
                return Err(Failure::error(text).advising(Some(
                    "Repeat that one, without a --time of your own, or start a new cluster.".to_owned(),
                )));
            }
            (None, _) if !has_claim => {
                return Err(Failure::error("another restore has taken over, so this one did nothing"));
            }
            (None, Some(_)) if since.elapsed() < CLAIM_TIMEOUT => tokio::time::sleep(CLAIM_TIMEOUT / 50).await,
            (None, Some(abandoned)) => {
                cluster.ask(Placement::DeleteSettings(claim(&abandoned.value))).await?;
                since = Instant::now();
            }
            // The check takes time, so the claim is looked at again after it.
            (None, None) if !is_empty => is_empty = check_empty(cluster, head).await.map(|()| true)?,
            (None, None) => {
                let mark = Placement::PutSetting(Bytes::from_static(RESTORE_MARK), Bytes::copy_from_slice(mark));
                return cluster.ask(mark).await.map(drop);
            }
        }
    }
}

/// This looks at the rows, because a scan would miss the deletions of transactions, which would hide restored values.
async fn check_empty(cluster: &Cluster, head: &Head) -> Result<(), Failure> {
    let refuse = |why: String| {
        let advice = "Start stores with new data directories, and restore before clients connect.";
        Err(Failure::error(format!("a restore needs an empty cluster, but {why}")).advising(Some(advice.to_owned())))
    };
    if let Some(other) = cluster.status.keyspaces.iter().find(|keyspace| !head.keyspaces.contains(keyspace)) {
        return refuse(format!("this one has the keyspace {}", keys::quote(other.name.as_bytes())));
    }
    // Locks in the backup may need commits that a later safe point would let go.
    if cluster.status.safe_point > head.safe_point {
        return refuse("the safe point of this one was raised beyond that of the backup".to_owned());
    }
    let captured = cluster.capture().await?;
    let first = captured.rows().try_next().await;
    captured.end().await;
    match first.map_err(failed)? {
        Some(_) => refuse("this one has keys, or versions of deleted keys".to_owned()),
        None => Ok(()),
    }
}

/// Gives placement what it must know before the rows, and makes the ranges.
async fn prepare(cluster: &Cluster, head: &Head) -> Result<(), Failure> {
    let Head { timestamp, safe_point, keyspaces, settings, bounds, .. } = head.clone();
    cluster.steer(Steer::Restore { timestamp, safe_point, keyspaces }).await?;
    for (key, value) in settings.into_iter().filter(|(key, _)| !Policy::span_of_rights().contains(key)) {
        cluster.ask(Placement::PutSetting(key, value)).await?;
    }
    let progress = Progress::of_steps("Splits left:");
    reshape::split(&cluster.client, &bounds.into_iter().collect(), |left| progress.reach(left as u64))
        .await
        .map_err(failed)
}

/// Writes rows into the ranges that have their keys now.
async fn ingest(cluster: &Cluster, mut rows: Vec<Row>, progress: &Progress) -> Result<(), Failure> {
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    let mut rest = &rows[..];
    while let Some(first) = rest.first() {
        let operation = |range: &Descriptor| Operation::Ingest(portion(rest, &range.span).to_vec());
        let (range, _) = cluster.client.at_key(&first.key, operation).await.map_err(failed)?;
        let written = portion(rest, &range.span);
        progress.advance(Totals::of(written).bytes);
        rest = &rest[written.len()..];
    }
    Ok(())
}

/// The first of these sorted rows, and as many more as fit into the span and into one request.
fn portion<'a>(rows: &'a [Row], span: &Span) -> &'a [Row] {
    let mut bytes = 0;
    let fits = |row: &&Row| {
        bytes += row.key.len() + row.value.len();
        bytes <= REQUEST_BYTES && span.ends_after(&row.key)
    };
    &rows[..rows.iter().take_while(fits).count().max(1)]
}

#[cfg(test)]
mod tests {
    use kontiki_shards::Column;

    use super::*;

    #[test]
    fn a_request_stays_in_its_range_and_below_its_limit() {
        let row =
            |key: &'static str, bytes| Row { column: Column::Plain, key: key.into(), value: vec![0; bytes].into() };
        let rows = [row("a", 1), row("b", 1), row("c", 2 * REQUEST_BYTES), row("d", 1)];
        assert_eq!(portion(&rows, &Span::new("", "b")).len(), 1);
        assert_eq!(portion(&rows, &Span::default()).len(), 2);
        assert_eq!(portion(&rows[2..], &Span::default()).len(), 1);
    }
}
