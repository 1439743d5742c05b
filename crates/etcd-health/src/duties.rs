//! Overdue [background duties](kontiki_health::duty) in the status of a member.
//!
//! Only callers that send [`HEADER`] are told about them. Tools that manage etcd take any
//! error in a status for a broken member and may replace it, which would not repair a backup.

use kontiki_health::duty::Duty;
use kontiki_health::notice::Notice;

use crate::facts::Facts;
use crate::report::{Finding, Row};

/// The gRPC metadata key that asks for the overdue duties.
pub const HEADER: &str = "kontiki-duties";
/// The ID of their findings.
pub const FINDING: &str = "duty-overdue";

/// Removes the causes, which can name files and tenants, for a reader who has not logged in.
pub fn hide_causes(facts: &mut Facts) {
    let statuses = facts.answers.iter_mut().filter_map(|answer| answer.status.as_mut().ok());
    hide_in(statuses.flat_map(|status| &mut status.notices));
}

fn hide_in<'n>(notices: impl Iterator<Item = &'n mut Notice>) {
    let mut tenants: Vec<&mut String> = Vec::new();
    for notice in notices {
        match notice {
            Notice::DutyOverdue { duty, complaint } => {
                *complaint = format!("{} is overdue", Duty::named(duty).map_or(duty.as_str(), |duty| duty.title()));
            }
            Notice::TenantsUnserved(text) => "cannot serve some of the tenants".clone_into(text),
            Notice::TenantsLeaderless { names, .. } => tenants.extend(names),
            _ => {}
        }
    }
    // The verdict compares the members' lists, so the numbers that replace the names keep their equality and their order.
    let names: Vec<String> = tenants.iter().map(|name| (**name).clone()).collect();
    for name in tenants {
        let rank = names.iter().filter(|other| **other <= *name).count();
        *name = format!("#{rank:03}");
    }
}

/// The finding for an overdue duty of this member.
pub(crate) fn finding(row: &Row, duty: &str, complaint: &str) -> Finding {
    let advice = match Duty::named(duty) {
        Some(Duty::Certificates) => {
            "install a valid certificate and its key. The member reloads them without a restart"
        }
        Some(Duty::ReReplication) => {
            "add the missing members with `kontiki ctl member add`, and make sure that they are running and have free \
             disk space. If the cluster is meant to stay at its current size, set --expected-voters to that size"
        }
        Some(Duty::Standby) => {
            "run `kontiki standby status` for details, and make sure that `kontiki standby follow` is running"
        }
        Some(Duty::Backup) if complaint.contains(kontiki_health::duty::SECOND_WRITER) => {
            "look for members that were started from copies of this cluster's data directories. This finding clears 15 \
             minutes after those members write their last backup file"
        }
        Some(Duty::Backup | Duty::ChangeLog) => {
            "make sure that the member can write to the backup destination (--backup-to). It retries automatically"
        }
        Some(Duty::Compaction) => "fix the error that prevents the compaction. The leader retries automatically",
        Some(Duty::Scrub) => "check the disk that holds the member's data directory",
        Some(Duty::GarbageCollection | Duty::ResolvedTimestamp) | None => "check the member's log",
    };
    Finding::problem(FINDING, format!("on {}, {complaint}", row.name), advice).about(row.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_causes_name_no_tenant_but_can_still_be_compared() {
        let leaderless = |names: &[&str]| Notice::TenantsLeaderless {
            count: 9,
            names: names.iter().map(|name| (*name).to_owned()).collect(),
        };
        let unserved = |text: &str| Notice::TenantsUnserved(text.to_owned());
        let mut notices = [leaderless(&["bank", "shop"]), leaderless(&["shop"]), unserved("cannot serve shop")];
        hide_in(notices.iter_mut());
        let expected =
            [leaderless(&["#001", "#003"]), leaderless(&["#003"]), unserved("cannot serve some of the tenants")];
        assert_eq!(notices, expected);
    }
}
