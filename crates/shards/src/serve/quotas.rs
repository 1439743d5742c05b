//! The quotas of keyspaces. Such a keyspace has ranges of its own, so every store finds its size in the table.

use crate::api::{Error, Keyspace, Scope, Span};
use crate::lock::lock;
use crate::serve::core::Core;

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
        let fills = limited.map(fill).collect();
        *lock(&self.quotas) = fills;
    }

    /// The bytes and the quota of the keyspace to which a range belongs, if it has one.
    pub fn quota_of(&self, span: &Span) -> Option<(u64, u64)> {
        let quotas = lock(&self.quotas);
        quotas.first_key_value().and_then(|_| quotas.get(&Scope::keyspace_of_range(span)?)).copied()
    }

    /// Refuses to add data to a keyspace that is over its quota.
    pub(super) fn check_keyspace(&self, span: &Span) -> Result<(), Error> {
        let Some((bytes, quota)) = self.quota_of(span).filter(|(bytes, quota)| bytes > quota) else { return Ok(()) };
        Err(Error::Invalid(format!(
            "the keyspace is full: it holds {bytes} bytes, and its quota is {quota} bytes. Delete data, or ask an \
             administrator to raise the quota with `kontiki ranges keyspace set`. Data deleted by transactions takes \
             up space until the keyspace's retention period (--keep) has passed"
        )))
    }
}
