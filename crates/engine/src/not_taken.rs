//! Reasons for refusing a proposal.

/// Why a proposal was refused. It is in no log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotTaken {
    /// Too many proposals are waiting.
    TooMuch,
    /// The leader's disk is full, and the proposal takes space.
    NoSpace,
}

impl NotTaken {
    /// The number in messages between members; see `docs/internals/formats/peer.md`.
    pub(crate) const fn code(self) -> u8 {
        match self {
            NotTaken::TooMuch => 1,
            NotTaken::NoSpace => 2,
        }
    }

    /// Decodes a reason. If this version does not know it, the caller may simply try again.
    pub(crate) const fn of_code(code: u8) -> NotTaken {
        match code {
            2 => NotTaken::NoSpace,
            _ => NotTaken::TooMuch,
        }
    }
}
