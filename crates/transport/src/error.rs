//! Errors in the bytes of a frame.

/// The bytes are not a valid frame of this protocol. The connection is then closed, because nobody knows where the next
/// frame would begin.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame is longer than any member sends.
    #[error("frame of {length} bytes exceeds the limit of {max} bytes")]
    TooLong {
        /// The length in the frame's head.
        length: u64,
        /// The limit.
        max: u64,
    },
    /// The given bytes are not exactly one frame.
    #[error("frame length mismatch: expected {expected} bytes, found {found}")]
    WrongLength {
        /// The length from the frame's head, including the head. If the head is incomplete, the length of a head.
        expected: u64,
        /// The number of given bytes.
        found: u64,
    },
    /// The bytes were changed on the way.
    #[error("frame checksum mismatch: computed {found:08x}, but the header has {expected:08x}")]
    Checksum {
        /// The checksum in the frame's head.
        expected: u32,
        /// The checksum of the bytes.
        found: u32,
    },
    /// A kind of frame that this release does not know.
    #[error("unknown frame kind {kind:#04x}")]
    UnknownKind {
        /// The kind.
        kind: u8,
    },
    /// The frame ends in the middle of a field.
    #[error("frame is truncated in the field `{what}` at offset {offset}")]
    Truncated {
        /// The field.
        what: &'static str,
        /// Position of the field, counted from the frame's first byte.
        offset: usize,
    },
    /// A field has an impossible value.
    #[error("frame field `{what}` at offset {offset} has the invalid value {value}")]
    Invalid {
        /// The field.
        what: &'static str,
        /// Position of the field, counted from the frame's first byte.
        offset: usize,
        /// The value.
        value: u64,
    },
    /// The frame continues after its last field.
    #[error("unexpected data after the frame's last field (offset {offset}, length {extra})")]
    Trailing {
        /// Position where the frame should have ended.
        offset: usize,
        /// Number of extra bytes.
        extra: usize,
    },
}
