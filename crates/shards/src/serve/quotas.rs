//! The quotas of keyspaces. Such a keyspace has ranges of its own, so every store finds its size in the table.

use kontiki_code_size::CollectTree;

use crate::api::{Error, Keyspace, Scope, Span};
use crate::serve::core::Core;
use crate::serve::headroom;

impl Core {
    /// Adds up the ranges of the keyspaces that have quotas.
    pub fn review_quotas(&self) {
        let policy = self.policy();
        let limited = policy.keyspaces.iter().filter_map(|(number, limits)| Some((*number, limits.quota_bytes?)));
        let fill = |(number, quota): (u32, u64)| {
            let spans = Scope::spans(number);
            let table = self.table();
            (number, (Keyspace::bytes(number, spans.iter().flat_map(|span| table.ranges.within(span))), quota))
        };
        let fills = limited.map(fill).collect_map();
        *self.quotas.lock() = fills;
        headroom::review(self);
    }

    /// The bytes and the quota of the keyspace to which a range belongs, if it has one.
    pub fn quota_of(&self, span: &Span) -> Option<(u64, u64)> {
        let quotas = self.quotas.lock();
        quotas.first_key_value().and_then(|_| quotas.get(&Scope::keyspace_of_range(span)?)).copied()
    }

    /// Refuses to add data to a keyspace that is over its quota.
    pub(super) fn check_keyspace(&self, span: &Span) -> Result<(), Error> {
        let Some((bytes, quota)) = self.quota_of(span).filter(|(bytes, quota)| bytes > quota) else { return Ok(()) };
        Err(Error::Invalid(format!(
            "the keyspace is full: it holds {bytes} bytes, and its quota is {quota} bytes. Delete data, or ask an \
             administrator to raise the quota with `kontiki ranges keyspace set`. {}",
            self.explain_retention(span)
        )))
    }

    fn explain_retention(&self, span: &Span) -> String {
        let policy = self.policy();
        let scope = Scope::keyspace_of_range(span).map_or(Scope::Unnamed, Scope::Keyspace);
        let usual = policy.keep(self.stores.borrow().iter()).filter(|_| !policy.has_keyspace_level_gc(scope));
        let when = match policy.promised(scope).or(usual) {
            Some(keep) => format!("after the retention period of {} seconds: shorten it", keep.as_secs()),
            None => "which is not scheduled for this keyspace: set a retention period".to_owned(),
        };
        format!(
            "Data deleted by transactions counts until garbage collection, {when} with --keep. While the keyspace is \
             full, a transaction that both deletes and writes keys can exceed the quota only by a limited amount"
        )
    }
}
