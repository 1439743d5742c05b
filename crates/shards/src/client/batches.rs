//! Divides the keys of a transaction among their ranges. All lists of keys here are sorted.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use kontiki_txn::{Reply, Write, key};

use super::error::{TxnError, refusal, reply_of};
use super::router::{Client, Delivery};
use crate::api::{Descriptor, Error, Operation};

/// A batch has at most this many bytes, unless it has only one key.
const BATCH_BYTES: usize = 1 << 20;
/// What a key counts beyond its own bytes and those of its value.
const KEY_OVERHEAD: usize = 64;
/// Largest number of batches that are under way at the same time.
const CONCURRENCY: usize = 16;

/// The positions of those keys that are in a range.
pub(super) fn within(keys: &[Bytes], range: &Descriptor) -> Range<usize> {
    let first = keys.partition_point(|key| key::encode(key)[..] < range.span.start[..]);
    first..keys.partition_point(|key| range.span.ends_after(&key::encode(key)))
}

/// Runs futures at the same time, and returns their results in order.
pub(super) async fn concurrently<T>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(futures).buffered(CONCURRENCY).collect().await
}

impl Client {
    /// Divides keys into batches, each for one range as far as the client knows.
    pub(super) async fn divide(
        &self,
        keys: &[Bytes],
        value_bytes: &(dyn Fn(usize) -> usize + Sync),
    ) -> Result<Vec<Range<usize>>, Error> {
        let (mut batches, mut first) = (Vec::new(), 0);
        while let Some(key) = keys.get(first) {
            let route = self.locate(&key::encode(key)).await?;
            let mut bytes = 0;
            let fitting = (first..within(keys, &route.range).end).take_while(|at| {
                bytes += keys[*at].len() + value_bytes(*at) + KEY_OVERHEAD;
                bytes <= BATCH_BYTES
            });
            let end = first + fitting.count().max(1);
            batches.push(first..end);
            first = end;
        }
        Ok(batches)
    }

    /// Sends a write for one key.
    pub(super) async fn write_at(&self, key: &[u8], write: Write) -> Result<Reply, Error> {
        let operation = Operation::Write(write);
        reply_of(self.send(&key::encode(key), &mut Delivery::default(), &|_, _| operation.clone()).await?.1)
    }

    /// Sends a write for each batch of these keys. Returns all replies, or the first error when all batches have ended.
    pub(super) fn write_all<'a>(
        &'a self,
        keys: &'a [Bytes],
        write: &'a (dyn Fn(Vec<Bytes>) -> Write + Sync),
    ) -> BoxFuture<'a, Result<Vec<Reply>, Error>> {
        Box::pin(async move {
            let batches = self.divide(keys, &|_| 0).await?;
            let batches = batches.into_iter().map(|batch| self.write_batch(&keys[batch], write).boxed()).collect();
            let replies: Result<Vec<_>, Error> = concurrently(batches).await.into_iter().collect();
            Ok(replies?.into_iter().flatten().collect())
        })
    }

    /// Like [`Client::write_all`], for writes whose reply is [`Reply::Done`].
    pub(super) fn finish_all<'a>(
        &'a self,
        keys: &'a [Bytes],
        write: &'a (dyn Fn(Vec<Bytes>) -> Write + Sync),
    ) -> BoxFuture<'a, Result<(), TxnError>> {
        Box::pin(async move {
            let other = self.write_all(keys, write).await?.into_iter().find(|reply| *reply != Reply::Done);
            other.map_or(Ok(()), |reply| Err(refusal(reply)))
        })
    }

    /// If the range was split, the batch needs one request for each part.
    async fn write_batch(
        &self,
        mut keys: &[Bytes],
        write: &(dyn Fn(Vec<Bytes>) -> Write + Sync),
    ) -> Result<Vec<Reply>, Error> {
        let mut replies = Vec::new();
        while let Some(first) = keys.first() {
            let operation = |range: &Descriptor, _| Operation::Write(write(keys[within(keys, range)].to_vec()));
            let (range, response) = self.send(&key::encode(first), &mut Delivery::default(), &operation).await?;
            replies.push(reply_of(response)?);
            keys = &keys[within(keys, &range).end..];
        }
        Ok(replies)
    }
}
