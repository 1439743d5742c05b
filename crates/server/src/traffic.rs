//! Counts which keys are used most, but only while somebody asks for it (`/debug/traffic`). At all other times a request
//! pays one load of a flag.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_api::rpc::{TxnRequest, request_op::Request};
use kontiki_code_size::ColdSort;
use kontiki_sync::{Mutex, MutexGuard};

/// Number of samples that can be taken at the same time.
const SAMPLES_MAX: usize = 4;
/// Number of counters in a ranking. A count is too low by at most the total divided by this number.
const COUNTERS: usize = 512;
/// Longer keys are counted by their beginning.
const KEY_BYTES_MAX: usize = 256;

/// What is done with a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    /// It is read.
    Read,
    /// It is written or deleted.
    Write,
    /// A watch on it is created.
    Watch,
    /// An event about it is sent to a watch.
    Event,
}

/// A key and the end of its range, which is empty for a single key.
pub(crate) type Keys = (Vec<u8>, Vec<u8>);

/// The most frequent keys of a stream, in limited memory (Misra and Gries, "Finding repeated elements", 1982).
#[derive(Debug, Default)]
pub(crate) struct Ranking {
    pub(crate) total: u64,
    counts: HashMap<Keys, u64>,
}

impl Ranking {
    fn count(&mut self, key: &[u8], range_end: &[u8]) {
        let cut = |bytes: &[u8]| bytes[..bytes.len().min(KEY_BYTES_MAX)].to_vec();
        self.total += 1;
        *self.counts.entry((cut(key), cut(range_end))).or_default() += 1;
        if self.counts.len() > COUNTERS {
            self.counts.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// The most frequent keys with their counts, the highest first.
    pub(crate) fn top(self, most: usize) -> Vec<(Keys, u64)> {
        let mut top: Vec<_> = self.counts.into_iter().collect();
        top.cold_sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        top.truncate(most);
        top
    }
}

/// A ranking for each [`Usage`], in the same order.
pub(crate) type Rankings = [Ranking; 4];

/// The samples that are being taken.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    is_sampled: AtomicBool,
    samples: Mutex<[Option<Rankings>; SAMPLES_MAX]>,
}

impl Traffic {
    /// Counts one use of a key or a range.
    pub(crate) fn note(&self, usage: Usage, key: &[u8], range_end: &[u8]) {
        self.note_all(usage, std::iter::once((key, range_end)));
    }

    /// Counts several uses.
    pub(crate) fn note_all<'a>(&self, usage: Usage, keys: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
        if !self.is_sampled.load(Ordering::Relaxed) {
            return;
        }
        let mut samples = self.samples();
        for (key, range_end) in keys {
            samples.iter_mut().flatten().for_each(|rankings| rankings[usage as usize].count(key, range_end));
        }
    }

    /// Counts what a transaction does if its comparisons hold. Attempts that fail load the member, too.
    pub(crate) fn note_txn(&self, txn: &TxnRequest) {
        if !self.is_sampled.load(Ordering::Relaxed) {
            return;
        }
        let ops = if txn.success.is_empty() { &txn.failure } else { &txn.success };
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            match request {
                Request::RequestRange(range) => self.note(Usage::Read, &range.key, &range.range_end),
                Request::RequestPut(put) => self.note(Usage::Write, &put.key, &[]),
                Request::RequestDeleteRange(delete) => self.note(Usage::Write, &delete.key, &delete.range_end),
                Request::RequestTxn(inner) => self.note_txn(inner),
            }
        }
    }

    /// Begins to count. None if too many samples are being taken.
    pub(crate) fn sample(&self) -> Option<Sample<'_>> {
        let mut samples = self.samples();
        let slot = samples.iter().position(Option::is_none)?;
        samples[slot] = Some(Rankings::default());
        self.is_sampled.store(true, Ordering::Relaxed);
        Some(Sample { traffic: self, slot })
    }

    fn samples(&self) -> MutexGuard<'_, [Option<Rankings>; SAMPLES_MAX]> {
        self.samples.lock()
    }
}

/// A running sample. Counting ends when it is dropped.
pub(crate) struct Sample<'a> {
    traffic: &'a Traffic,
    slot: usize,
}

impl Sample<'_> {
    /// Ends the sample and returns what was counted.
    pub(crate) fn finish(self) -> Rankings {
        self.traffic.samples()[self.slot].as_mut().map(std::mem::take).unwrap_or_default()
    }
}

impl Drop for Sample<'_> {
    fn drop(&mut self) {
        let mut samples = self.traffic.samples();
        samples[self.slot] = None;
        self.traffic.is_sampled.store(samples.iter().any(Option::is_some), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_key_is_found_among_many_rare_ones() {
        let mut ranking = Ranking::default();
        for number in 0..20_000_u32 {
            ranking.count(&number.to_be_bytes(), b"");
            if number % 10 == 0 {
                ranking.count(b"hot", b"");
            }
            assert!(ranking.counts.len() <= COUNTERS);
        }
        assert_eq!(ranking.total, 22_000);
        let ((key, _), count) = ranking.top(1).remove(0);
        assert!(key == b"hot" && (1_950..=2_000).contains(&count), "{key:?} {count}");
    }

    #[test]
    fn only_running_samples_count() {
        let traffic = Traffic::default();
        traffic.note(Usage::Read, b"before", b"");
        let mut samples: Vec<_> = std::iter::from_fn(|| traffic.sample()).collect();
        assert_eq!(samples.len(), SAMPLES_MAX);
        traffic.note(Usage::Read, b"a", b"b");
        let [reads, writes, ..] = samples.remove(0).finish();
        assert_eq!((reads.top(5), writes.total), (vec![((b"a".to_vec(), b"b".to_vec()), 1)], 0));
        assert!(traffic.is_sampled.load(Ordering::Relaxed));
        drop(samples);
        assert!(!traffic.is_sampled.load(Ordering::Relaxed));
    }
}
