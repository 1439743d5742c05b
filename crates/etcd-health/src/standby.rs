//! Standbys in the status of a member. Like [overdue duties](crate::duties), they are reported only to callers that ask.

use kontiki_health::notice::Notice;

use crate::report::Finding;
use crate::status::MemberStatus;

/// The ID of the findings.
pub const FINDING: &str = "standby";

/// True if a CORRUPT alarm for this member is the fence of a cutover.
pub fn is_fence(member: u64) -> bool {
    member >> 41 == 0xfe9ce0 >> 1
}

/// True if the store that has sent the status is a standby.
pub(crate) fn is_read_only(status: &MemberStatus) -> bool {
    status.notices.iter().any(|notice| matches!(notice, Notice::Replication { is_read_only: true, .. }))
}

fn replications(status: &MemberStatus) -> impl Iterator<Item = &String> {
    status.notices.iter().filter_map(|notice| match notice {
        Notice::Replication { text, .. } => Some(text),
        _ => None,
    })
}

/// The findings for the replications of the member that has applied the most entries. All members have the same reports.
pub(crate) fn findings<'s>(statuses: impl Iterator<Item = &'s MemberStatus>) -> Vec<Finding> {
    let newest = statuses.max_by_key(|status| (replications(status).count(), status.raft_applied_index));
    let finding = |text: &String| Finding::note(FINDING, text.clone(), "run `kontiki standby status` for details");
    newest.into_iter().flat_map(replications).map(finding).collect()
}
