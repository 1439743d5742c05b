//! The decision table of `docs/internals/formats/log.md`: what recovery does with the batch that should be at a position.

use crate::error::Proof;

/// Where a valid copy of the batch's header and directory is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    /// In the segment's file.
    Here,
    /// Only in the ledger.
    Ledger,
    /// Both copies are damaged or missing.
    Nowhere,
}

/// Everything that is known about the batch at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    pub(crate) known: Known,
    /// True if all payloads in the directory are valid.
    pub(crate) whole: bool,
    /// Why the batch must have been durable, if there is a reason.
    pub(crate) proof: Option<Proof>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The batch is complete.
    Keep,
    /// The batch was durable. Its damaged payloads are lost, but it is known which entries they were.
    Gap,
    /// Like `Keep`, but header and directory must be restored from the ledger.
    Restore,
    /// Like `Gap`, but header and directory must be restored from the ledger.
    RestoreGap,
    /// The log ends before this batch, which was never reported as durable.
    Cut,
    /// The batch was durable, and its contents are unknown.
    Refuse(Proof),
}

impl Evidence {
    /// A write begins only when the one before it is durable. A row is written to the ledger, and a segment gets its
    /// name, only when the batch is durable. So each of these proves that the batch was durable, and without any of
    /// them it was never reported.
    pub(crate) fn judge(self) -> Verdict {
        match (self.known, self.whole, self.proof) {
            (Known::Here, true, _) => Verdict::Keep,                    // 1
            (Known::Here, false, Some(_)) => Verdict::Gap,              // 2
            (Known::Here, false, None) => Verdict::Cut,                 // 3
            (Known::Ledger, true, _) => Verdict::Restore,               // 4
            (Known::Ledger, false, _) => Verdict::RestoreGap,           // 5: the row itself is the proof
            (Known::Nowhere, _, Some(proof)) => Verdict::Refuse(proof), // 6
            (Known::Nowhere, _, None) => Verdict::Cut,                  // 7
        }
    }
}
