//! Reads the errors in the status of etcd and of releases before 0.1.4, which send no [notices](kontiki_health::notice).

use kontiki_health::notice::Notice;
use kontiki_health::notice::entry::*;

pub fn read(error: &str) -> Notice {
    read_known(error).unwrap_or_else(|| Notice::Other(error.to_owned()))
}

fn read_known(error: &str) -> Option<Notice> {
    if let Some(text) = error.strip_prefix(TENANTS) {
        return Some(read_about_tenants(text).unwrap_or_else(|| Notice::TenantsUnserved(text.to_owned())));
    }
    if let Some(text) = error.strip_prefix(DUTY) {
        let (duty, complaint) = text.split_once(": ")?;
        return Some(Notice::DutyOverdue { duty: duty.to_owned(), complaint: complaint.to_owned() });
    }
    if let Some(text) = error.strip_prefix(REPLICATION) {
        let read_only = text.strip_prefix(READ_ONLY);
        return Some(Notice::Replication {
            is_read_only: read_only.is_some(),
            text: read_only.unwrap_or(text).to_owned(),
        });
    }
    if let Some(text) = error.strip_prefix(PEER_TLS) {
        let (peer, cause) = text.strip_prefix(" to ")?.split_once(": ")?;
        return Some(Notice::PeerTls { peer: peer.to_owned(), cause: cause.to_owned() });
    }
    // An alarm is a message in the text form of protobuf, which omits an ID of zero and varies its spaces.
    let first_but_id = error.split_whitespace().find(|field| !field.starts_with("memberID:"));
    match error {
        NO_LEADER => Some(Notice::NoLeader),
        DISK_HANGS => Some(Notice::DiskHangs),
        DISK_FULL => Some(Notice::DiskFull),
        _ if error.starts_with(SPLIT_BRAIN) => Some(Notice::SplitBrain(error.to_owned())),
        _ => first_but_id?.starts_with("alarm:").then(|| Notice::Alarm(error.to_owned())),
    }
}

fn read_about_tenants(text: &str) -> Option<Notice> {
    if let Some(cause) = text.strip_prefix(NO_DIRECTORY) {
        return Some(Notice::NoDirectory(cause.trim_start_matches(": ").to_owned()));
    }
    if let Some(fields) = text.strip_prefix(BEFORE_LEADERLESS) {
        let (count, list) = fields.split_once(BEFORE_NAMES)?;
        let names = list.strip_suffix(MORE_NAMES).unwrap_or(list).split(", ").map(str::to_owned).collect();
        return Some(Notice::TenantsLeaderless { count: count.parse().ok()?, names });
    }
    let (groups, voters) = text.strip_prefix(BEFORE_GROUPS)?.strip_suffix(')')?.split_once(BEFORE_VOTERS)?;
    let voters: Option<Vec<u64>> = voters.split(' ').map(|id| u64::from_str_radix(id, 16).ok()).collect();
    Some(Notice::TenantsMoving { groups: groups.parse().ok()?, voters: voters? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_released_versions_are_read_and_are_still_written_for_them() {
        let text = str::to_owned;
        for (entry, notice) in [
            ("etcdserver: no leader", Notice::NoLeader),
            ("memberID:7  alarm:CORRUPT", Notice::Alarm(text("memberID:7  alarm:CORRUPT"))),
            ("alarm:NOSPACE ", Notice::Alarm(text("alarm:NOSPACE "))),
            ("cannot read the alarm: disk", Notice::Other(text("cannot read the alarm: disk"))),
            ("HISTORY CONFLICT: no leader", Notice::SplitBrain(text("HISTORY CONFLICT: no leader"))),
            ("kontiki: a disk of this member is full", Notice::DiskFull),
            ("kontiki: the disk with this member's log does not respond", Notice::DiskHangs),
            (
                "kontiki: TLS refuses new connections to m1: a: b",
                Notice::PeerTls { peer: text("m1"), cause: text("a: b") },
            ),
            ("kontiki: tenants: cannot read the tenant directory: why", Notice::NoDirectory(text("why"))),
            (
                "kontiki: tenants: cannot serve 2 of the tenants",
                Notice::TenantsUnserved(text("cannot serve 2 of the tenants")),
            ),
            (
                "kontiki: tenants: sees no leader for 9 of the tenants: a, b and others",
                Notice::TenantsLeaderless { count: 9, names: vec![text("a"), text("b")] },
            ),
            (
                "kontiki: tenants: is waiting for tenants to apply a membership change (Raft groups: 12; their voters: ab 1)",
                Notice::TenantsMoving { groups: 12, voters: vec![0xab, 1] },
            ),
            ("kontiki: duty backup: late", Notice::DutyOverdue { duty: text("backup"), complaint: text("late") }),
            ("kontiki: replication: read-only: fine", Notice::Replication { is_read_only: true, text: text("fine") }),
        ] {
            assert_eq!(notice.to_string(), entry);
            assert_eq!(read(entry), notice);
        }
    }
}
