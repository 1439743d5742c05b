//! Whether a state file belongs to the data directory that it is in.
//!
//! People copy that single file, as they do with etcd's `db`. The log would then be applied to the keys of another
//! lineage. The file does not name its cluster, but it has a configuration, and that records the members' disks.

use kontiki_raft::{Configuration, Index, NodeId};

use super::Identity;

/// What is wrong with such a file.
pub const FOREIGN_STATE: &str =
    "this state file belongs to a different cluster, or to a different bootstrap or restore of this cluster";
/// What to do about it.
pub const FOREIGN_STATE_ADVICE: &str = "put this member's own state file back. If the original is lost, move the \
    mismatched file out of the data directory, and the member will rebuild its state from its log or from its peers. \
    To use the data in the mismatched file instead, run `kontiki snapshot save --data-dir` on the directory that the \
    file came from, and then `kontiki snapshot restore`";

/// True if a state with this last index and configuration cannot be this member's. `logged` reads the configurations in the
/// log, in order; that is seldom needed.
pub fn is_foreign_state(
    identity: &Identity,
    (index, state): (Index, &Configuration),
    logged: impl FnOnce() -> Vec<(Index, Configuration)>,
) -> bool {
    let disk = |configuration: &Configuration| configuration.attributes(NodeId(identity.member_id)).incarnation;
    let has_own_disk = |configuration: &Configuration| disk(configuration) == Some(identity.incarnation);
    if has_own_disk(state) || state.attributes.iter().all(|(_, attributes)| attributes.incarnation.is_none()) {
        return false;
    }
    // Its own state lacks its disk, too, before it is recorded and after its removal. Then the log says the same.
    let logged = logged();
    if let Some((_, in_force)) = logged.iter().rfind(|(at, _)| *at <= index) {
        return has_own_disk(in_force);
    }
    let knows_nobody = !identity.members.iter().any(|member| state.is_member(NodeId(member.id)));
    // If there are others, they judge another disk of this member. It may have been wiped, and got this state from them.
    let is_another_alone = disk(state).is_some() && state.members().len() == 1;
    !logged.iter().any(|(_, later)| has_own_disk(later)) && (is_another_alone || knows_nobody)
}

#[cfg(test)]
mod tests {
    use kontiki_raft::{Attributes, Incarnation};

    use super::*;
    use crate::data_dir::FirstMember;

    fn members(disks: &[(u64, u64)]) -> Configuration {
        let attributes = |disk| Attributes { incarnation: Some(Incarnation(disk)), ..Attributes::default() };
        Configuration {
            voters: disks.iter().map(|(id, _)| NodeId(*id)).collect(),
            attributes: disks.iter().map(|(id, disk)| (NodeId(*id), attributes(*disk))).collect(),
            ..Configuration::default()
        }
    }

    #[test]
    fn a_state_is_judged_by_its_disks_and_the_log() {
        let first = |id| FirstMember { id, name: String::new(), peer_urls: Vec::new() };
        let identity = Identity {
            cluster_id: 1,
            member_id: 1,
            incarnation: Incarnation(10),
            name: String::new(),
            token: String::new(),
            joined: false,
            members: vec![first(1), first(2)],
            level: Default::default(),
            logged_urls: Vec::new(),
        };
        let (own, without) = ([(1, 10), (2, 20)], [(2, 20)]);
        let at = |index, disks: &[(u64, u64)]| (Index(index), members(disks));
        for (why, state, logged, is_foreign) in [
            ("its own", &own[..], vec![], false),
            ("not recorded yet", &without, vec![at(9, &own)], false),
            ("removed", &without, vec![at(2, &own), at(4, &without)], false),
            ("removed long ago", &without, vec![], false),
            ("forced", &[(1, 11)], vec![at(9, &[(1, 10)])], false),
            ("a crash while it was forced", &[(1, 9), (2, 20)], vec![at(2, &[(1, 9), (2, 20)])], false),
            ("the same, with a short log", &[(1, 9), (2, 20)], vec![], false),
            ("wiped, and then sent a snapshot", &[(1, 11), (2, 20)], vec![], false),
            ("another founding", &[(1, 11), (2, 21)], vec![at(2, &own)], true),
            ("another founding, alone", &[(1, 11)], vec![], true),
            ("another cluster", &[(7, 70), (8, 80)], vec![], true),
        ] {
            assert_eq!(is_foreign_state(&identity, (Index(5), &members(state)), || logged), is_foreign, "{why}");
        }
    }
}
