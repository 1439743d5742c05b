//! Encodes commands for the log. `docs/internals/formats/command.md` describes the bytes, and a golden test fixes them.
//!
//! Decoding trusts no input: every length is compared with the bytes that are left, the depth of nesting is limited,
//! and bytes after the command are an error. Keys and values are slices of the input.

pub(crate) mod auth;
mod decode;
mod encode;
mod layout;

use bytes::Bytes;

use crate::request::Command;

pub(crate) use decode::{Decoder, decode, decode_level, decode_member};
pub(crate) use encode::{append, encode, encode_level, encode_member};
pub use layout::DecodeError;
pub(crate) use layout::{DEPTH_MAX, alarm_byte, alarm_of};

impl Command {
    /// The command as it is stored in the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Appends the bytes of [`Command::encode`], for callers that write something before them.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        append(out, self);
    }

    /// Decodes a command. Keys and values are slices of `bytes`, not copies.
    ///
    /// # Errors
    /// If the bytes are not a command of this version.
    pub fn decode(bytes: &Bytes) -> Result<Command, DecodeError> {
        decode(bytes)
    }
}

#[cfg(test)]
mod tests;
