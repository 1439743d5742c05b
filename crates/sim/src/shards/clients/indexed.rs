//! A client that writes a row and its index as a SQL database does: it locks only the row, which protects the index too.
//!
//! The Rust client locks every key, so this one makes its requests itself. After any failure it just walks away.

use bytes::Bytes;
use kontiki_shards::{Operation, Response, TxnError, TxnOptions};
use kontiki_txn::{Acquire, Guard, Mutation, Prewrite, Reply, Write, key};

use super::worker::{Worker, number_in, value_of};

const ROWS: u64 = 4;
const PROPERTY: &str = "a row and its index agree";

/// Works until clients must rest.
pub async fn work(mut worker: Worker) {
    let mut acknowledged = [0; ROWS as usize];
    while worker.goes_on().await {
        let number = worker.random.below(ROWS);
        let keys = ["row", "index"].map(|kind| Bytes::from(format!("{kind}-{number}")));
        let least = &mut acknowledged[number as usize];
        if worker.random.one_in(2) {
            *least = count_up(&worker, &keys).await.unwrap_or(*least);
        } else if let Some([row, index]) = read(&worker, &keys).await
            && (row != index || row < *least)
        {
            worker.site.fail(PROPERTY, format!("{keys:?} have {row} and {index}, after {least} was acknowledged"));
        }
        worker.unpin();
    }
}

async fn read(worker: &Worker, [row, index]: &[Bytes; 2]) -> Option<[i64; 2]> {
    let mut transaction = worker.begin(TxnOptions::default()).await?;
    let values: Result<_, TxnError> = async { Ok([transaction.get(row).await?, transaction.get(index).await?]) }.await;
    let values = values.inspect_err(|error| worker.failed(transaction.start(), error)).ok()?;
    Some(values.map(|value| value.and_then(|value| number_in(&value)).unwrap_or(0)))
}

/// Sends a write for one key, and resolves the locks that it meets for the next try. `None` unless it succeeds.
async fn send(worker: &Worker, key: &[u8], write: Write) -> Option<Reply> {
    match worker.client.at_key(&key::encode(key), |_| Operation::Write(write.clone())).await.ok()?.1 {
        Response::Txn(Reply::Refused(errors)) => {
            if let [kontiki_txn::KeyError::Locked(lock)] = &errors[..] {
                let _ = worker.client.resolve(std::slice::from_ref(lock), false).await; // or later
            }
            None
        }
        Response::Txn(reply) => Some(reply),
        _ => None,
    }
}

/// Adds one to both keys with an asynchronous commit, and returns the new number if that has certainly happened.
async fn count_up(worker: &Worker, [row, index]: &[Bytes; 2]) -> Option<i64> {
    let start = worker.begin(TxnOptions::default()).await?.start();
    let (primary, ttl) = (row.clone(), worker.site.habits.lock_ttl.as_millis() as u64);
    let keys = vec![(row.clone(), false)];
    let lock = Acquire { keys, primary, start, ttl, for_update: start, values: true, ..Acquire::default() };
    let Reply::Acquired(found) = send(worker, row, Write::Acquire(lock)).await? else { return None };
    let new = number_in(&found.first()?.value).unwrap_or(0) + 1;
    let (min_commit, mut commit) = (worker.client.timestamp().await.ok()?, start);
    for (key, guard, secondaries) in [(row, Guard::Lock, vec![index.clone()]), (index, Guard::None, Vec::new())] {
        let mutations = vec![Mutation { key: key.clone(), value: value_of(new).into(), guard, ..Mutation::default() }];
        let (primary, for_update, secondaries) = (row.clone(), Some(start), Some(secondaries));
        let prewrite =
            Prewrite { mutations, primary, start, ttl, for_update, min_commit, secondaries, ..Prewrite::default() };
        let Reply::Prewritten { min_commit, .. } = send(worker, key, Write::Prewrite(prewrite)).await? else {
            return None;
        };
        commit = commit.max(min_commit?);
    }
    worker.site.reach("shards: key written without a lock");
    for key in [row, index] {
        send(worker, key, Write::Commit { keys: vec![key.clone()], start, commit }).await;
    }
    Some(new)
}
