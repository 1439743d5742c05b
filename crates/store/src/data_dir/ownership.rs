//! Whether a state file belongs to the data directory that it is in.
//!
//! People copy that single file, as they do with etcd's `db`. The log would then be applied to the keys of another history. The file
//! does not name its cluster, but it has a configuration, and that records the members' disks.

use kontiki_raft::{Configuration, Index, NodeId};

use super::Identity;

/// What is wrong with such a file.
pub const FOREIGN_STATE: &str = "this file is from another cluster, or from another founding or restore of this one";
/// What to do about it.
pub const FOREIGN_STATE_ADVICE: &str = "put this member's own file back. If that is lost, move this one away: the member makes \
    its state again from its log or from the others. To serve the other data, use `kontiki snapshot save --data-dir` on the \
    directory that it came from, and `kontiki snapshot restore`";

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
    !logged.iter().any(|(_, later)| has_own_disk(later)) && (disk(state).is_some() || knows_nobody)
}
