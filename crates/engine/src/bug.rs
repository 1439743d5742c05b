//! Names of the planted bugs in this crate. The numbers are those of `docs/internals/planted-bugs.md`.

pub(crate) const OLD_SNAPSHOT_INSTALLED: u8 = 28;
pub(crate) const LOG_CUT_AT_APPLIED: u8 = 30;
pub(crate) const PART_OF_OLD_TRANSFER_COUNTS: u8 = 31;
pub(crate) const READ_ID_REUSED: u8 = 40;
pub(crate) const READ_BEFORE_APPLIED: u8 = 43;
pub(crate) const FORMER_LEADER_PROPOSES: u8 = 44;
pub(crate) const LAST_ENTRY_APPLIED_AGAIN: u8 = 54;
pub(crate) const PARKED_WITHOUT_LIMIT: u8 = 63;
pub(crate) const FORWARDED_TWICE: u8 = 70;
pub(crate) const UNCONFIRMED_LEADER_ANSWERS: u8 = 73;
pub(crate) const UNFIT_LEADER_STAYS: u8 = 74;
pub(crate) const STALLED_LEADER_STAYS: u8 = 75;
pub(crate) const FIRST_SNAPSHOT_AWAITED: u8 = 81;
pub(crate) const GIVEN_UP_NOT_TOLD: u8 = 82;
pub(crate) const SILENCE_WAKES_NOBODY: u8 = 83;
pub(crate) const NEW_RUN_NOT_NOTICED: u8 = 84;
pub(crate) const SECOND_FOUNDING_HEARD: u8 = 100;
pub(crate) const PAYLOADS_NOT_COMPARED: u8 = 101;
