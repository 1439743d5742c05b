//! Counts which keys of one tenant are used most, while somebody asks for `/debug/traffic`.

use kontiki_api::rpc::{TxnRequest, request_op::Request};

use kontiki_rpc_server::observe::{Ranking, Sampler};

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

/// The samples that are being taken. Each has a ranking for each [`Usage`], in the same order.
#[derive(Debug, Default)]
pub(crate) struct Traffic(pub(crate) Sampler<[Ranking<Keys>; 4]>);

impl Traffic {
    /// Counts one use of a key or a range.
    pub(crate) fn note(&self, usage: Usage, key: &[u8], range_end: &[u8]) {
        let cut = |bytes: &[u8]| bytes[..bytes.len().min(KEY_BYTES_MAX)].to_vec();
        self.0.count(|rankings| rankings[usage as usize].add(&(cut(key), cut(range_end)), 1));
    }

    /// Counts several uses.
    pub(crate) fn note_all<'a>(&self, usage: Usage, keys: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
        if self.0.is_active() {
            keys.for_each(|(key, range_end)| self.note(usage, key, range_end));
        }
    }

    /// Counts what a transaction does if its comparisons hold. Attempts that fail load the member, too.
    pub(crate) fn note_txn(&self, txn: &TxnRequest) {
        if !self.0.is_active() {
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
}
