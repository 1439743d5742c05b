//! `backups restore --keyspace`: brings one keyspace back into a cluster that is in use.
//!
//! The keys are written as a client writes them. So feeds and later backups see them, and quotas hold.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use kontiki_cli::Failure;
use kontiki_cli::output::gotext::size;
use kontiki_cli::progress::Progress;
use kontiki_shards::{
    Client, Descriptor, Keyspace, Operation, Raw, RawPut, Response, Scope, Space, Span, Steer, TxnOptions,
};
use kontiki_tikv::operator::keys::quote;
use kontiki_txn::{KeyChange, key};
use serde_json::json;

use super::source::{Chosen, damaged_row, in_portions, unreadable};
use crate::ranges::answer::{Answer, time};
use crate::ranges::args::RestoredKeyspace;
use crate::ranges::cluster::{Cluster, failed, txn_failed, unexpected};
use crate::regular::shelf::blocking;

/// Portions that are written at the same time.
const AT_ONCE: usize = 4;
/// Keys that one transaction deletes.
const DELETED_AT_A_TIME: u32 = 256;
/// The bytes of a key that name its keyspace.
const PREFIX_BYTES: usize = 4;

/// Values by their keys without the keyspace. `None` deletes one.
type Values = BTreeMap<Bytes, Option<Bytes>>;

pub async fn restore(
    cluster: &Cluster,
    chosen: Chosen,
    name: &str,
    args: &RestoredKeyspace,
) -> Result<Answer, Failure> {
    let known = &chosen.manifest.head.keyspaces;
    let Some(source) = known.iter().find(|keyspace| keyspace.name == name).map(|keyspace| keyspace.id) else {
        let names: Vec<String> = known.iter().take(20).map(|keyspace| quote(keyspace.name.as_bytes())).collect();
        return Err(Failure::error(format!(
            "the backup has no keyspace {}, but {}",
            quote(name.as_bytes()),
            names.join(", ")
        )));
    };
    let into = args.into.as_deref().unwrap_or(name);
    let Response::Number(target) = cluster.steer(Steer::CreateKeyspace(into.to_owned())).await? else {
        return Err(unexpected());
    };
    let target = u32::try_from(target).map_err(|_| unexpected())?;
    let (client, shown) = (cluster.client.clone().with_keyspace(target).map_err(failed)?, quote(into.as_bytes()));
    let has_keys = !is_empty(&client).await?;
    if has_keys && !args.replace {
        let advice = "Restore beside it with --into NAME. Or stop its clients, and delete what it has now with --replace, as you must \
             after a restore that was interrupted.";
        return Err(Failure::error(format!("the keyspace {shown} has keys")).advising(Some(advice.to_owned())));
    }
    // Nothing is deleted for a backup that then turns out to be damaged, or too large.
    chosen.check(Scope::spans(source).to_vec()).await?;
    if has_keys {
        let from = chosen.clone();
        let needed = blocking(move || bytes_of(&from, source)).await.map_err(unreadable)?;
        check_quota(cluster, target, needed).await?;
    }
    let flags = format!("--replace --backup {} --time {}", chosen.backup.at, chosen.at);
    eprintln!("Filling the keyspace {shown}. If this is interrupted, repeat it with {flags}.");
    let again = format!("The keyspace {shown} is incomplete. Run the command again, with {flags}.");
    let work = async {
        if args.replace {
            clear(&client).await?;
        }
        fill(&client, &chosen, (source, target)).await
    };
    work.await.map_err(|failure| failure.advising(Some(again)))?;
    let text = format!("The keyspace {shown} now has {} of {}", quote(name.as_bytes()), chosen.describe());
    Ok(Answer::new(
        text,
        json!({ "keyspace": into, "id": target, "timestamp": chosen.at.to_string(), "time": time(chosen.at) }),
    ))
}

/// Reads all files that a keyspace needs. Returns about how many bytes its restore adds.
fn bytes_of(chosen: &Chosen, keyspace: u32) -> Result<u64, String> {
    let transactional = Scope::span(Scope::TRANSACTIONAL, keyspace);
    let mut bytes = 0;
    for contents in Scope::spans(keyspace).iter().flat_map(|span| chosen.contents(span)) {
        let contents = contents?;
        bytes += contents.raw_rows().map(|row| row.key.len() + row.value.len()).sum::<usize>();
        for value in contents.values(chosen.backup.at) {
            bytes += value.map_err(damaged_row)?.bytes();
        }
    }
    chosen.changes(|changes| {
        bytes +=
            changes.iter().filter(|change| transactional.contains(&change.key)).map(KeyChange::bytes).sum::<usize>();
        true
    })?;
    Ok(bytes as u64)
}

/// What is deleted keeps its space as old versions, so there must be room for both.
async fn check_quota(cluster: &Cluster, keyspace: u32, needed: u64) -> Result<(), Failure> {
    let policy = cluster.client.policy().await.map_err(failed)?;
    let Some(quota) = policy.keyspaces.get(&keyspace).and_then(|limits| limits.quota_bytes) else { return Ok(()) };
    let all = needed + Keyspace::bytes(keyspace, &cluster.client.ranges(Span::default()).await.map_err(failed)?);
    if all <= quota / 10 * 9 {
        return Ok(());
    }
    let text = format!(
        "nothing was changed, because the keyspace would have about {} with its old versions, and its quota is {}",
        size(all),
        size(quota)
    );
    Err(Failure::error(text)
        .advising(Some("Lift it for the restore with `kontiki ranges keyspace set NAME --quota none`.".to_owned())))
}

async fn first_keys(client: &Client, start: Bytes, limit: u32) -> Result<Vec<(Bytes, Bytes)>, Failure> {
    client
        .begin(TxnOptions::default())
        .await
        .map_err(txn_failed)?
        .scan(Span::new(start, ""), limit)
        .await
        .map_err(txn_failed)
}

async fn is_empty(client: &Client) -> Result<bool, Failure> {
    let raw = client.raw(Space::Encoded).scan(Span::default(), 1).await.map_err(failed)?;
    Ok(raw.is_empty() && first_keys(client, Bytes::new(), 1).await?.is_empty())
}

async fn clear(client: &Client) -> Result<(), Failure> {
    client.raw(Space::Encoded).delete_span(Span::default()).await.map_err(failed)?;
    let (progress, mut start) = (Progress::of_steps("Keys deleted:"), Bytes::new());
    loop {
        let pairs = first_keys(client, start, DELETED_AT_A_TIME).await?;
        let Some((last, _)) = pairs.last() else { return Ok(()) };
        start = Span::only(last).end;
        progress.advance(pairs.len() as u64);
        commit(client, pairs.into_iter().map(|(key, _)| (key, None)).collect()).await?;
    }
}

async fn commit(client: &Client, values: Values) -> Result<(), Failure> {
    let written = client.run(TxnOptions { one_phase: true, ..TxnOptions::default() }, async |transaction| {
        for (key, value) in &values {
            match value {
                Some(value) => transaction.put(key, value).await?,
                None => transaction.delete(key).await?,
            }
        }
        Ok(())
    });
    written.await.map_err(txn_failed)
}

async fn fill(client: &Client, chosen: &Chosen, (source, target): (u32, u32)) -> Result<(), Failure> {
    let [raw, transactional] = [Scope::RAW, Scope::TRANSACTIONAL].map(|letter| Scope::span(letter, source));
    let (progress, now) = (&Progress::of_bytes("Restoring", 0), kontiki_world::time_of_day_ms() / 1_000);
    let write = async |changes: Vec<KeyChange>| {
        progress.advance(changes.iter().map(|change| change.bytes() as u64).sum());
        commit(client, changes.into_iter().map(|change| (change.key.slice(PREFIX_BYTES..), change.value)).collect())
            .await
    };
    let read_raw = move |chosen: &Chosen, send: &mut dyn FnMut(Vec<RawPut>) -> bool| {
        let put = |(key, value, ttl): (Bytes, Bytes, _)| RawPut {
            key: [&Scope::span(Scope::RAW, target).start, &key[PREFIX_BYTES..]].concat().into(),
            value,
            ttl,
        };
        for contents in chosen.contents(&raw.encoded()) {
            if !in_portions(
                contents?.raw_values(now).map(|it| it.map(put)),
                |put| put.key.len() + put.value.len(),
                send,
            )? {
                break;
            }
        }
        Ok(())
    };
    chosen.stream(read_raw).try_for_each_concurrent(AT_ONCE, |puts| put_raw(client, puts, progress)).await?;

    let span = transactional.encoded();
    let read_values = move |chosen: &Chosen, send: &mut dyn FnMut(Vec<KeyChange>) -> bool| {
        for contents in chosen.contents(&span) {
            if !in_portions(contents?.values(chosen.backup.at), KeyChange::bytes, send)? {
                break;
            }
        }
        Ok(())
    };
    chosen.stream(read_values).try_for_each_concurrent(AT_ONCE, &write).await?;

    let read_changes = move |chosen: &Chosen, send: &mut dyn FnMut(Vec<KeyChange>) -> bool| {
        chosen.changes(|changes| {
            let own = changes.into_iter().filter(|change| transactional.contains(&change.key));
            in_portions(own.map(Ok), KeyChange::bytes, send) == Ok(true)
        })
    };
    // One after the other, because a key may change again.
    chosen.stream(read_changes).try_for_each(&write).await
}

/// The keys are in order.
async fn put_raw(client: &Client, puts: Vec<RawPut>, progress: &Progress) -> Result<(), Failure> {
    progress.advance(puts.iter().map(|put| (put.key.len() + put.value.len()) as u64).sum());
    let mut rest = &puts[..];
    while let Some(first) = rest.first() {
        let inside =
            |range: &Descriptor| rest.partition_point(|put| range.span.ends_after(&key::encode(&put.key))).max(1);
        let operation = |range: &Descriptor| Operation::Raw(Space::Encoded, Raw::Put(rest[..inside(range)].to_vec()));
        let (range, _) = client.at_key(&key::encode(&first.key), operation).await.map_err(failed)?;
        rest = &rest[inside(&range)..];
    }
    Ok(())
}
