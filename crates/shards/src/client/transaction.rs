//! Transactions: what they have read, locked and written until they commit.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kontiki_txn::{Acquire, Guard, Mutation, MutationKind, Timestamp, Write};

use super::commit::{Commit, Committed};
use super::cursor::Prefix;
use super::error::TxnError;
use super::heartbeat::{Heartbeat, Life, keeping_alive};
use super::reads::Reader;
use super::router::Client;
use crate::api::{Error, REQUEST_BYTES_MAX, Span};

/// How a transaction works. The default is an optimistic one that commits in two phases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnOptions {
    /// Lock each key when it is written or read for an update, and wait for other writers instead of failing at the commit.
    pub pessimistic: bool,
    /// Commit with a single write if all keys are in one range and, with their values, have at most about 1 MiB.
    pub one_phase: bool,
    /// Be committed as soon as all keys are locked, if there are at most 256 keys with at most 4 KiB.
    pub async_commit: bool,
    /// Spread reads over all replicas. They are as fresh as those of the leader.
    pub any_replica: bool,
    /// Read at this timestamp of the past. Such a transaction cannot write.
    pub at: Option<Timestamp>,
}

/// A transaction with snapshot isolation over all ranges.
///
/// Reads see the state at its start, and its own writes. These stay in memory until the commit. Of two optimistic
/// transactions that run at the same time and write the same key, at most one commits. A pessimistic transaction waits for
/// the other one instead and then replaces its value, so it must read with [`Transaction::get_for_update`] what it wants
/// to change.
///
/// The client starts no tasks, so it keeps locks alive only during calls. After a pause longer than
/// [`Client::with_lock_ttl`], or if the transaction is dropped, others may roll it back.
#[derive(Debug)]
pub struct Transaction {
    life: Life,
    reader: Reader,
    options: TxnOptions,
    prefix: Prefix,
    entries: BTreeMap<Bytes, Entry>,
    /// Keys whose pessimistic lock was asked for without success. The request may still have taken it.
    strays: BTreeSet<Bytes>,
    /// Set with the first pessimistic lock.
    heartbeat: Option<Heartbeat>,
}

/// A key that takes part in the commit.
#[derive(Debug)]
struct Entry {
    /// What was written, or else what was read for an update.
    value: Option<Bytes>,
    written: bool,
    locked_at: Option<Timestamp>,
}

impl Client {
    /// Begins a transaction.
    ///
    /// # Errors
    /// If placement cannot be reached, or [`TxnOptions::at`] is in the future.
    pub async fn begin(&self, options: TxnOptions) -> Result<Transaction, TxnError> {
        let began = self.clock().now();
        let now = self.timestamp().await?;
        let start = options.at.unwrap_or(now);
        if start > now {
            return Err(
                Error::Invalid(format!("timestamp {start} is in the future: the current timestamp is {now}")).into()
            );
        }
        Ok(Transaction {
            life: Life { client: self.clone(), start, began },
            reader: Reader { client: self.clone(), at: start, any_replica: options.any_replica },
            options,
            prefix: Prefix::for_transactions(self.keyspace),
            entries: BTreeMap::new(),
            strays: BTreeSet::new(),
            heartbeat: None,
        })
    }

    /// Runs `body` in a transaction and commits it. After a [conflict](TxnError::is_conflict) or a deadlock, it runs
    /// `body` again in a new transaction, until the client's timeout ends.
    ///
    /// In a task that is spawned, `body` has to be an `async move` closure that holds no references. Otherwise the
    /// compiler cannot prove that the future is `Send`, and reports that an implementation "is not general enough".
    ///
    /// # Errors
    /// Those of `body` and of the commit. It never runs `body` again after an undetermined commit.
    pub async fn run<T>(
        &self,
        options: TxnOptions,
        mut body: impl AsyncFnMut(&mut Transaction) -> Result<T, TxnError>,
    ) -> Result<T, TxnError> {
        let mut backoff = self.backoff();
        loop {
            let mut transaction = self.begin(options).await?;
            let start = transaction.start();
            let error = match body(&mut transaction).await {
                Ok(result) => match transaction.commit().await {
                    Ok(_) => return Ok(result),
                    Err(error) => error,
                },
                Err(error) => {
                    // Locks that remain will expire.
                    let _ = transaction.rollback().await;
                    error
                }
            };
            if !error.is_conflict() || !backoff.pause_apart(start.0).await {
                return Err(error);
            }
        }
    }
}

impl Transaction {
    /// The timestamp at which it reads.
    #[must_use]
    pub fn start(&self) -> Timestamp {
        self.life.start
    }

    /// The value of a key at the start, or what this transaction has written.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, TxnError> {
        let key = self.prefix.add(key.as_ref())?;
        let written = self.entries.get(&key).filter(|entry| entry.written);
        let read = async {
            match written {
                Some(entry) => Ok(entry.value.clone()),
                None => self.reader.get(&key).await,
            }
        };
        keeping_alive(&mut self.heartbeat, read).await
    }

    /// Reads a key so that the transaction commits only if nobody else has changed it since. A pessimistic transaction
    /// locks the key now and gets its latest value, which can be newer than the start.
    pub async fn get_for_update(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, TxnError> {
        let key = self.prefix.add(key.as_ref())?;
        Ok(self.entry(key, true).await?.value.clone())
    }

    /// The first `limit` keys of a span with their values, as [`Transaction::get`] would return them.
    pub async fn scan(&mut self, span: Span, limit: u32) -> Result<Vec<(Bytes, Bytes)>, TxnError> {
        let (span, limit) = (self.prefix.add_to_span(&span), limit as usize);
        let entries = self.entries.range(span.start.clone()..).take_while(|(key, _)| span.ends_after(key));
        let written: Vec<_> = entries.filter(|(_, entry)| entry.written).collect();
        // Each deletion can hide one of the stored keys.
        let wanted = limit.saturating_add(written.iter().filter(|(_, entry)| entry.value.is_none()).count());
        let stored = keeping_alive(&mut self.heartbeat, self.reader.scan(span.clone(), wanted)).await?;
        let mut pairs: BTreeMap<Bytes, Bytes> = stored.into_iter().collect();
        for (key, entry) in written {
            match &entry.value {
                Some(value) => pairs.insert(key.clone(), value.clone()),
                None => pairs.remove(key),
            };
        }
        Ok(pairs.into_iter().take(limit).map(|(key, value)| (self.prefix.strip(&key), value)).collect())
    }

    /// Sets the value of a key.
    pub async fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), TxnError> {
        let key = self.prefix.add(key.as_ref())?;
        let bytes = key.len() + value.as_ref().len();
        if bytes > REQUEST_BYTES_MAX {
            return Err(Error::TooLarge { bytes: bytes as u64, limit: REQUEST_BYTES_MAX as u64 }.into());
        }
        let value = Bytes::copy_from_slice(value.as_ref());
        self.write(key, Some(value)).await
    }

    /// Removes the value of a key.
    pub async fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<(), TxnError> {
        let key = self.prefix.add(key.as_ref())?;
        self.write(key, None).await
    }

    /// Commits, and returns the timestamp of the commit. Without anything to commit, that is the start.
    ///
    /// After an error that is not [undetermined](TxnError::is_undetermined), the transaction has not committed and never
    /// will. If the future is dropped, it may have.
    pub async fn commit(self) -> Result<Timestamp, TxnError> {
        let (at, unlock) = self.commit_early().await?;
        unlock.await;
        Ok(at)
    }

    /// Like [`Transaction::commit`], but returns as soon as the commit is certain. The future that it returns removes the
    /// remaining locks, and should be spawned. If it is dropped, others remove them when they meet them, but after an
    /// asynchronous commit only once the locks have expired.
    pub async fn commit_early(self) -> Result<(Timestamp, BoxFuture<'static, ()>), TxnError> {
        let Transaction { life, options, entries, strays, heartbeat, .. } = self;
        let (client, start) = (life.client.hasty(), life.start);
        let keys: Vec<Bytes> = entries.keys().cloned().collect();
        let strays: Vec<Bytes> = strays.into_iter().collect();
        let decided = match keys.first().cloned() {
            None => Ok(Committed { at: start, locked: Vec::new() }),
            Some(first) => {
                let mut heartbeat = heartbeat.unwrap_or_else(|| Heartbeat::new(&life, first));
                let commit = Commit {
                    life,
                    primary: heartbeat.primary.clone(),
                    keys: keys.clone(),
                    for_update: entries.values().filter_map(|entry| entry.locked_at).max(),
                    mutations: entries.into_iter().map(|(key, entry)| entry.into_mutation(key)).collect(),
                    one_phase: options.one_phase,
                    asynchronous: options.async_commit,
                };
                heartbeat.during(commit.decide()).boxed().await
            }
        };
        // Errors do not matter from here on, because everybody who meets a lock can finish the work.
        match decided {
            Ok(Committed { at, locked }) => {
                let unlock = async move {
                    let _ = client.apply_fate(&locked, start, Some(at)).await;
                    let _ = client.release(&strays, start).await;
                };
                Ok((at, unlock.boxed()))
            }
            Err(error) if error.is_undetermined() => Err(error),
            Err(error) => {
                let _ = client.finish_all(&keys, &|keys| Write::Rollback { keys, start }).await;
                let _ = client.release(&strays, start).await;
                Err(error)
            }
        }
    }

    /// Ends the transaction without a commit, and gives up its locks. After an error, these stay until they expire.
    pub async fn rollback(mut self) -> Result<(), TxnError> {
        self.strays.extend(self.entries.into_iter().filter(|(_, entry)| entry.locked_at.is_some()).map(|(key, _)| key));
        let keys: Vec<Bytes> = self.strays.into_iter().collect();
        self.life.client.hasty().release(&keys, self.life.start).await
    }

    async fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), TxnError> {
        let entry = self.entry(key, false).await?;
        (entry.value, entry.written) = (value, true);
        Ok(())
    }

    /// Makes a key part of the commit.
    async fn entry(&mut self, key: Bytes, with_value: bool) -> Result<&mut Entry, TxnError> {
        if let Some(at) = self.options.at {
            return Err(Error::Invalid(format!(
                "a transaction that reads at the fixed timestamp {at} is read-only and cannot write or lock keys"
            ))
            .into());
        }
        let mut entry = Entry { value: None, written: false, locked_at: None };
        if self.entries.contains_key(&key) {
            keeping_alive(&mut self.heartbeat, async {}).await;
        } else if self.options.pessimistic {
            entry = self.lock(&key, with_value).await?;
        } else if with_value {
            entry.value = self.reader.get(&key).await?;
        }
        Ok(self.entries.entry(key).or_insert(entry))
    }

    async fn lock(&mut self, key: &Bytes, with_value: bool) -> Result<Entry, TxnError> {
        let (life, start) = (&self.life, self.life.start);
        let primary = self.heartbeat.as_ref().map_or(key, |heartbeat| &heartbeat.primary).clone();
        // The range locks the key also after a newer commit, and reports that. So no further timestamp is needed.
        let request = || Acquire {
            keys: vec![(key.clone(), false)],
            primary: primary.clone(),
            start,
            ttl: life.ttl(),
            for_update: start,
            min_commit: start.next(),
            values: with_value,
            force: true,
            ..Acquire::default()
        };
        self.strays.insert(key.clone());
        let acquired = keeping_alive(&mut self.heartbeat, life.client.acquire(key, &request)).await?;
        self.strays.remove(key);
        self.heartbeat.get_or_insert_with(|| Heartbeat::new(life, primary));
        let value = acquired.exists.then_some(acquired.value);
        Ok(Entry { value, written: false, locked_at: Some(acquired.conflict.unwrap_or(start)) })
    }
}

impl Entry {
    fn into_mutation(self, key: Bytes) -> Mutation {
        let (kind, value) = match (self.written, self.value) {
            (true, Some(value)) => (MutationKind::Put, value),
            (true, None) => (MutationKind::Delete, Bytes::new()),
            (false, _) => (MutationKind::Lock, Bytes::new()),
        };
        let guard = if self.locked_at.is_some() { Guard::Lock } else { Guard::None };
        Mutation { kind, key, value, exists: None, guard, locked_at: self.locked_at }
    }
}
