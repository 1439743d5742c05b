//! The bytes that name the kinds of commands, and what can be wrong with the bytes of a command.

use crate::request::Alarm;

/// The first byte of every command.
pub(super) const VERSION: u8 = 1;

/// The deepest nesting of transactions that is decoded. Deeper ones are refused before they are proposed.
pub(crate) const DEPTH_MAX: usize = 256;

/// Why bytes are not a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// This program does not know the version byte.
    #[error(
        "command has encoding version {found}, but this binary reads version {VERSION}; run the version of Kontiki \
         that wrote it"
    )]
    Version {
        /// The version byte.
        found: u8,
    },
    /// The bytes end early, or a number or length in them is out of bounds.
    #[error("command is truncated or has an invalid length at offset {offset}")]
    Length {
        /// Its position in the bytes.
        offset: usize,
    },
    /// A byte has a value that does not exist.
    #[error("command has unknown {what} {found} at offset {offset}")]
    Kind {
        /// What the byte stands for.
        what: &'static str,
        /// Its value.
        found: u8,
        /// Its position in the bytes.
        offset: usize,
    },
    /// A name or URL is not UTF-8.
    #[error("command contains invalid UTF-8 before offset {offset}")]
    Text {
        /// The position after the text.
        offset: usize,
    },
    /// Transactions are nested too deeply.
    #[error("command nests transactions more than {DEPTH_MAX} levels deep")]
    Depth,
    /// More bytes follow after the command.
    #[error("command has unexpected trailing data at offset {offset}")]
    Trailing {
        /// The position of the first one.
        offset: usize,
    },
}

pub(super) const PUT: u8 = 1;
pub(super) const DELETE_RANGE: u8 = 2;
pub(super) const TXN: u8 = 3;
pub(super) const COMPACT: u8 = 4;
pub(super) const LEASE_GRANT: u8 = 5;
pub(super) const LEASE_REVOKE: u8 = 6;
pub(super) const ALARM: u8 = 7;
pub(super) const MEMBER_ATTRIBUTES: u8 = 8;
pub(super) const RANGE: u8 = 9;
pub(super) const MEMBER_ADD: u8 = 40;
pub(super) const MEMBER_UPDATE: u8 = 41;
pub(super) const MEMBERS_SETTLE: u8 = 42;
pub(super) const LEASE_CHECKPOINT: u8 = 50;
pub(super) const LEASE_EXPIRE: u8 = 51;
pub(super) const CLUSTER_VERSION: u8 = 52;
pub(super) const DOWNGRADE: u8 = 53;

/// The byte for an alarm, in commands and in the table `alarms`.
pub(crate) fn alarm_byte(alarm: Alarm) -> u8 {
    match alarm {
        Alarm::NoSpace => 1,
        Alarm::Corrupt => 2,
    }
}

/// The alarm for a byte.
pub(crate) fn alarm_of(byte: u8) -> Option<Alarm> {
    match byte {
        1 => Some(Alarm::NoSpace),
        2 => Some(Alarm::Corrupt),
        _ => None,
    }
}
