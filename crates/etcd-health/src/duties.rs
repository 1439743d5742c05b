//! Overdue [background duties](kontiki_health::duty) in the status of a member.
//!
//! They travel among the errors of the status, but only to callers that send [`HEADER`]. Tools that manage etcd take any
//! error there for a broken member and may replace it, which would not repair a backup.

use std::fmt;

use kontiki_health::duty::Duty;

use crate::facts::Facts;
use crate::report::{Finding, Row};

/// The gRPC metadata key that asks for the overdue duties.
pub const HEADER: &str = "kontiki-duties";
/// The ID of their findings.
pub const FINDING: &str = "duty-overdue";
const PREFIX: &str = "kontiki: duty ";

/// An entry in the errors of a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue<'a> {
    /// The duty's name. A newer member may have duties that this version does not know.
    pub name: &'a str,
    pub complaint: &'a str,
}

impl Overdue<'_> {
    pub fn read(error: &str) -> Option<Overdue<'_>> {
        let (name, complaint) = error.strip_prefix(PREFIX)?.split_once(": ")?;
        Some(Overdue { name, complaint })
    }
}

impl fmt::Display for Overdue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}: {}", self.name, self.complaint)
    }
}

/// Removes the causes, which can name files and tenants, for a reader who has not logged in.
pub fn hide_causes(facts: &mut Facts) {
    let statuses = facts.answers.iter_mut().filter_map(|answer| answer.status.as_mut().ok());
    for error in statuses.flat_map(|status| &mut status.errors) {
        if let Some(Overdue { name, .. }) = Overdue::read(error) {
            let complaint = format!("{} is overdue", Duty::named(name).map_or(name, |duty| duty.title()));
            *error = Overdue { name, complaint: &complaint }.to_string();
        }
    }
}

/// The finding for an overdue duty of this member.
pub(crate) fn finding(row: &Row, overdue: Overdue<'_>) -> Finding {
    let advice = match Duty::named(overdue.name) {
        Some(Duty::Certificates) => {
            "install a valid certificate and its key. The member reloads them without a restart"
        }
        Some(Duty::ReReplication) => {
            "add the missing members with `kontiki ctl member add`, and make sure that they run and have disk space. If \
             the cluster is meant to stay at its current size, set --expected-voters to that size"
        }
        Some(Duty::Standby) => {
            "run `kontiki standby status` for details, and make sure that `kontiki standby follow` is running"
        }
        Some(Duty::Backup | Duty::ChangeLog) => {
            "make sure that the member can write to the backup destination (--backup-to). It retries automatically"
        }
        Some(Duty::Compaction) => "fix the error that prevents the compaction. The leader retries automatically",
        Some(Duty::Scrub) => "check the disk that holds the member's data directory",
        Some(Duty::GarbageCollection | Duty::ResolvedTimestamp) | None => "check the member's log",
    };
    Finding::problem(FINDING, format!("on {}, {}", row.name, overdue.complaint), advice).about(row.id)
}
