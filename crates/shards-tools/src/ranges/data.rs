//! `get`, `put`, `delete` and `scan`, on raw keys or in a transaction.

use std::ffi::OsStr;

use kontiki_cli::Failure;
use kontiki_shards::TxnOptions;
use kontiki_tikv::operator::keys::{self, Form};
use serde_json::{Value, json};

use super::answer::Answer;
use super::args::{KeyFlags, SpanArgs};
use super::cluster::{Cluster, failed, txn_failed};

pub fn shown(flags: &KeyFlags, bytes: &[u8]) -> String {
    if flags.hex { keys::hex(bytes) } else { keys::escape(bytes) }
}

pub fn bytes_json(bytes: &[u8]) -> Value {
    json!({ "text": keys::escape(bytes), "hex": keys::hex(bytes) })
}

pub async fn get(cluster: &Cluster, key: &OsStr, flags: &KeyFlags) -> Result<Answer, Failure> {
    let (form, typed) = (cluster.form(flags, Form::plain())?, flags.bytes(key)?);
    let key = form.key(&typed).map_err(Failure::arguments)?;
    let value = match flags.txn {
        true => {
            cluster.client.begin(TxnOptions::default()).await.map_err(txn_failed)?.get(key).await.map_err(txn_failed)?
        }
        false => cluster.client.raw(form.space()).get(key).await.map_err(failed)?,
    };
    let json = json!({ "key": bytes_json(&typed), "value": value.as_deref().map(bytes_json) });
    let missing = value.is_none().then(|| {
        let kind = if flags.txn { "transactional" } else { "raw" };
        Failure::error(format!("the {kind} key {} has no value", keys::quote(&typed)))
    });
    Ok(Answer::new(value.map(|value| shown(flags, &value) + "\n").unwrap_or_default(), json).failing(missing))
}

/// Sets a value, or without one removes it.
pub async fn write(
    cluster: &Cluster,
    key: &OsStr,
    value: Option<&OsStr>,
    ttl: Option<u64>,
    flags: &KeyFlags,
) -> Result<Answer, Failure> {
    let form = cluster.form(flags, Form::plain())?;
    let key = form.key(&flags.bytes(key)?).map_err(Failure::arguments)?;
    let value = value.map(|value| flags.bytes(value)).transpose()?;
    if flags.txn {
        // A write that reads nothing has no reason to fail for a conflict, so it waits for the lock.
        let mut transaction = cluster
            .client
            .begin(TxnOptions { pessimistic: true, ..TxnOptions::default() })
            .await
            .map_err(txn_failed)?;
        match value {
            Some(value) => transaction.put(key, value).await.map_err(txn_failed)?,
            None => transaction.delete(key).await.map_err(txn_failed)?,
        }
        let commit = transaction.commit().await.map_err(txn_failed)?;
        return Ok(Answer::new("OK", json!({ "done": true, "commit": commit.to_string() })));
    }
    let raw = cluster.client.raw(form.space());
    match (value, ttl) {
        (Some(value), Some(seconds)) => raw.put_with_ttl(key, value, seconds).await.map_err(failed)?,
        (Some(value), None) => raw.put(key, value).await.map_err(failed)?,
        (None, _) => raw.delete(key).await.map_err(failed)?,
    }
    Ok(Answer::new("OK", json!({ "done": true })))
}

/// One line for each pair, with a tab between the key and the value.
pub async fn scan(cluster: &Cluster, args: &SpanArgs, flags: &KeyFlags) -> Result<Answer, Failure> {
    let form = cluster.form(flags, Form::plain())?;
    let span = flags.span(&form, args)?;
    let mut pairs = match flags.txn {
        true => cluster
            .client
            .begin(TxnOptions::default())
            .await
            .map_err(txn_failed)?
            .scan(span, args.limit + 1)
            .await
            .map_err(txn_failed)?,
        false => cluster.client.raw(form.space()).scan(span, args.limit + 1).await.map_err(failed)?,
    };
    let more = pairs.len() > args.limit as usize;
    pairs.truncate(args.limit as usize);
    if more {
        eprintln!("There are more than {} keys: raise --limit, or start from a later key.", args.limit);
    }
    let pairs = pairs.iter().map(|(key, value)| (form.typed(key), value));
    let lines = pairs.clone().map(|(key, value)| format!("{}\t{}\n", shown(flags, key), shown(flags, value)));
    let pairs: Value =
        pairs.map(|(key, value)| json!({ "key": bytes_json(key), "value": bytes_json(value) })).collect();
    Ok(Answer::new(lines.collect::<String>(), json!({ "pairs": pairs, "more": more })))
}
