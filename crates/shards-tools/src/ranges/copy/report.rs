//! What a copy tells the operator.

use std::fmt::Write as _;

use kontiki_cli::Failure;
use kontiki_health::size;
use kontiki_shards_recovery::copy::{CopyError, Tally};
use kontiki_tikv::operator::keys;
use kontiki_txn::Timestamp;
use serde_json::{Value, json};

use crate::ranges::answer::{Answer, time};
use crate::ranges::cluster::printable;

pub struct Report {
    /// `None` if no transactional keys were read.
    pub snapshot: Option<Timestamp>,
    pub has_raw_keys: bool,
    /// True if the source has further keys, in the range that is reserved for keyspaces.
    pub omits_keyspaces: bool,
    /// The differences that the copy has corrected. `None` if the clusters were only compared.
    pub corrected: Option<Tally>,
    pub verified: Tally,
}

impl Report {
    pub fn answer(&self) -> Answer {
        let json = json!({
            "snapshot": self.snapshot.map(|at| at.0),
            "keys": self.verified.keys,
            "bytes": self.verified.bytes,
            "omits_keyspaces": self.omits_keyspaces,
            "corrected": self.corrected.as_ref().map(differences),
            "differences": differences(&self.verified),
            "verified": self.verified.first_difference.is_none(),
        });
        Answer::new(self.text(), json).failing(self.failure())
    }

    fn text(&self) -> String {
        let mut text = String::new();
        if let Some(Tally { missing, changed, extra, .. }) = &self.corrected {
            let _ = writeln!(text, "Keys created: {missing}, overwritten: {changed}, deleted: {extra}.");
        }
        if self.verified.first_difference.is_none() {
            let Tally { keys, bytes, .. } = self.verified;
            let _ = writeln!(text, "Verified: the destination matches the source (keys: {keys}, {}).", size(bytes));
        }
        if self.omits_keyspaces {
            text.push_str(
                "Not copied: the source also has keys that start with \"x\" and a keyspace ID. To copy a keyspace, select \
                 it by name.\n",
            );
        }
        if let Some(at) = self.snapshot {
            let _ = writeln!(text, "Transactional keys are as of {} ({at}). Later writes are not included.", time(at));
        }
        text
    }

    fn failure(&self) -> Option<Failure> {
        let Tally { missing, changed, extra, first_difference, .. } = &self.verified;
        let text = format!(
            "the destination differs from the source (keys missing: {missing}, different: {changed}, extra: {extra}). \
             The first difference is at key {}",
            keys::quote(first_difference.as_ref()?)
        );
        let advice = match (&self.corrected, self.has_raw_keys) {
            (None, _) => "To make the destination equal to the source, use --replace instead of --verify-only.",
            (Some(_), true) => "Stop all writes to both clusters, and run the command again with --replace.",
            (Some(_), false) => "Stop all writes to the destination, and run the command again with --replace.",
        };
        Some(Failure::error(text).advising(Some(advice.to_owned())))
    }
}

fn differences(tally: &Tally) -> Value {
    json!({ "missing": tally.missing, "different": tally.changed, "extra": tally.extra })
}

pub fn copy_failed(error: &CopyError, may_have_written: bool) -> Failure {
    let advice = match error {
        CopyError::Cluster { .. } => None,
        CopyError::SourceIsEmpty => {
            Some("Check --txn or --raw, the keyspace, the prefix and the direction of the copy.")
        }
        CopyError::DestinationHasKeys(_) => Some(
            "To resume a copy, add --replace, which overwrites and deletes keys until the destination equals the source. \
             To see how many keys differ, add --verify-only.",
        ),
        CopyError::TtlNotEnabled(_) => Some("Use a TiKV cluster that was created with storage.enable-ttl = true."),
        CopyError::KeyOfKeyspace(_) => Some(
            "Keys that start with \"x\" and a keyspace ID belong to that keyspace. Select a keyspace in the \
             destination, or limit the copy with --prefix.",
        ),
        CopyError::DeletesMostKeys { .. } => Some(
            "Nothing was changed. Check the endpoints, the keyspaces, the prefix and the direction of the copy. To delete \
             these keys anyway, add --force.",
        ),
    };
    let incomplete =
        may_have_written.then_some("The copy is incomplete, and may have changed or deleted keys in the destination. To resume it, run the command \
         with --replace.",);
    let advice: Vec<&str> = advice.into_iter().chain(incomplete).collect();
    Failure::error(printable(&error.to_string())).advising((!advice.is_empty()).then(|| advice.join(" ")))
}
