//! Standbys in the status of a member. Like [overdue duties](crate::duties), they travel among its errors, and only to
//! callers that ask for them.

use std::fmt;

use kontiki_api::rpc::StatusResponse;

use crate::report::Finding;

/// The ID of the findings.
pub const FINDING: &str = "standby";
const PREFIX: &str = "kontiki: replication: ";
const READ_ONLY: &str = "read-only: ";

/// An entry in the errors of a status. It describes a replication, and does not mean that anything is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Note<'a> {
    /// True if the store that has sent the status is the standby.
    pub is_read_only: bool,
    pub text: &'a str,
}

impl Note<'_> {
    pub fn read(error: &str) -> Option<Note<'_>> {
        let text = error.strip_prefix(PREFIX)?;
        let read_only = text.strip_prefix(READ_ONLY);
        Some(Note { is_read_only: read_only.is_some(), text: read_only.unwrap_or(text) })
    }
}

impl fmt::Display for Note<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}{}", if self.is_read_only { READ_ONLY } else { "" }, self.text)
    }
}

/// True if a CORRUPT alarm for this member is the fence of a cutover.
pub fn is_fence(member: u64) -> bool {
    member >> 41 == 0xfe9ce0 >> 1
}

/// True if the store that has sent the status is a standby.
pub(crate) fn is_read_only(status: &StatusResponse) -> bool {
    status.errors.iter().filter_map(|error| Note::read(error)).any(|note| note.is_read_only)
}

/// The findings for the notes of the member that has applied the most entries. All members have the same reports.
pub(crate) fn findings<'s>(statuses: impl Iterator<Item = &'s StatusResponse>) -> Vec<Finding> {
    let notes = |status: &'s StatusResponse| status.errors.iter().filter_map(|error| Note::read(error));
    let newest = statuses.max_by_key(|status| (notes(status).count(), status.raft_applied_index));
    let finding =
        |note: Note<'_>| Finding::note(FINDING, note.text.to_owned(), "run `kontiki standby status` for details");
    newest.into_iter().flat_map(notes).map(finding).collect()
}
