//! Places in history, and the links from a version to earlier ones of the same key.

use crate::wire::{Wire, put_varint};

/// A place in the order of all changes: main revision, and number within that revision.
pub(crate) type ChangePosition = (i64, u32);

/// The links of a version to earlier versions of its key. A search for an old version follows `skip` as long as that
/// leads to versions that are too new, and then `previous`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Links<P> {
    /// The previous version.
    pub previous: Option<P>,
    /// A version further back.
    pub skip: Option<P>,
}

/// After this many versions, the versions that follow get a newer `skip` link.
pub(crate) const STRIDE: u32 = if cfg!(test) { 3 } else { 128 };

/// The end of a key's chain of versions: the newest version, and what the next one needs for its links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainTip<P> {
    pub newest: P,
    /// The `skip` link of the newest version.
    pub skip: Option<P>,
    /// The number of versions from that one, or from the first, to the newest.
    pub steps: u32,
}

impl<P: Copy> ChainTip<P> {
    /// The chain of a key with one version.
    pub(crate) fn begin(first: P) -> ChainTip<P> {
        ChainTip { newest: first, skip: None, steps: 0 }
    }

    /// Adds a version. Returns its links.
    pub(crate) fn extend(&mut self, newest: P) -> Links<P> {
        let previous = std::mem::replace(&mut self.newest, newest);
        if self.steps >= STRIDE {
            (self.skip, self.steps) = (Some(previous), 0);
        }
        self.steps += 1;
        Links { previous: Some(previous), skip: self.skip }
    }
}

/// Encodes a link: zero for none, otherwise how many revisions it leads back, plus one, and the number within that
/// revision.
pub(crate) fn put_link(row: &mut Vec<u8>, place: ChangePosition, to: Option<ChangePosition>) {
    match to {
        Some((main, sub)) => {
            put_varint(row, (place.0 - main) as u64 + 1);
            put_varint(row, u64::from(sub));
        }
        None => row.push(0),
    }
}

/// Decodes a link, which may be none. Returns `None` if the bytes are invalid.
pub(crate) fn read_link(wire: &mut Wire<'_>, place: ChangePosition) -> Option<Option<ChangePosition>> {
    let Some(back) = wire.varint()?.checked_sub(1) else { return Some(None) };
    let to = (place.0.checked_sub_unsigned(back)?, u32::try_from(wire.varint()?).ok()?);
    (to < place && to.0 > 0).then_some(Some(to))
}
