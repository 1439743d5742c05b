//! Keeps the bounds of ranges readable when raw keys of API version 1 share a cluster with other keys.
//!
//! Clients for those raw keys take any bytes as a bound. All others decode the bounds, and fail if they cannot. So once the
//! cluster has other keys, a range that splits by itself takes an encoded key as its bound, also among plain keys.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kontiki_txn::key;

use crate::api::{Column, ENCODED_KEYS_MARK, Error, Span};
use crate::bug::{self, planted};
use crate::command::Update;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// The key if it is encoded, and otherwise an encoded one shortly before it. Empty if there is none. The ninth byte of an
/// encoded key is a marker, so it cannot come between plain keys whose first eight bytes are the same.
pub fn encoded_bound(bound: Bytes) -> Bytes {
    if matches!(key::decode(&bound), Some((_, []))) {
        return bound;
    }
    let group = std::array::from_fn(|place| bound.get(place).copied().unwrap_or(0));
    let before = u64::from_be_bytes(group).checked_sub(1);
    before.map(|before| key::encode(&before.to_be_bytes()).into()).unwrap_or_default()
}

impl Core {
    /// Takes note that this store has seen data of a client that decodes bounds.
    pub fn note_encoded_keys(&self) {
        if !self.has_seen_encoded_keys.load(Relaxed) {
            self.has_seen_encoded_keys.store(true, Relaxed);
        }
    }

    /// Tells the other stores about it, unless they know.
    pub async fn publish_encoded_keys(&self) {
        if !self.has_seen_encoded_keys.load(Relaxed) {
            return;
        }
        let is_known = self.table().settings.contains_key(ENCODED_KEYS_MARK);
        let mark = Update::PutSetting(Bytes::from_static(ENCODED_KEYS_MARK), Bytes::new());
        if is_known || self.update(mark, self.now() + self.settings.election_timeout()).await.is_ok() {
            self.has_seen_encoded_keys.store(false, Relaxed);
        }
    }

    /// True if the cluster has data of clients that decode bounds, as far as this store knows.
    pub fn has_encoded_keys(&self) -> bool {
        self.has_seen_encoded_keys.load(Relaxed) || self.table().settings.contains_key(ENCODED_KEYS_MARK)
    }

    /// True if a range may split only at encoded keys. One that has a plain bound is lost to those clients anyway, so a
    /// stray transaction does not keep a cluster of raw keys from growing.
    pub fn needs_encoded_bounds(&self, context: &RequestContext) -> Result<bool, Error> {
        // The rows may be from a release that left no mark.
        let rows = self.rows(context, |_| ())?.0;
        let has_rows = |column| rows.rows(column, &Span::default(), false).next().is_some();
        if !self.has_encoded_keys() && [Column::Encoded, Column::Write].into_iter().any(has_rows) {
            self.note_encoded_keys();
        }
        Ok(self.has_encoded_keys() && context.span.is_encoded() && !planted(bug::SPLIT_AT_PLAIN_KEY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_bound_is_shortly_before_a_plain_key() {
        let keys = ["\0\0", "a", "greeting", "greetinh, and more", "z\0\0\0\0\0\0\0\0"].map(Bytes::from);
        assert_eq!(encoded_bound(keys[0].clone()), "");
        for pair in keys.windows(2) {
            let bound = encoded_bound(pair[1].clone());
            assert!(pair[0] < bound && bound < pair[1] && Span::new(bound.clone(), "").is_encoded(), "{bound:?}");
            assert_eq!(encoded_bound(bound.clone()), bound);
        }
    }
}
