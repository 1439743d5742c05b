//! Creates the files of a member that continues a member of another store, with the IDs that it has there.

use std::path::Path;

use kontiki_code_size::ColdSort;
use kontiki_kv::SnapshotSource;
use kontiki_raft::{Configuration, Incarnation, NodeId};
use kontiki_world::entropy;

use super::error::SnapshotError;
use super::restore::{Contents, Volume, write_member};
use crate::bootstrap::encode_checkpoint;
use crate::data_dir::{FirstMember, Identity, Paths, keep_etcd_out};

/// Who a member is, and who the others are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adoption {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// The ID of this member, which is one of `members`.
    pub member_id: u64,
    /// All members.
    pub members: Vec<kontiki_kv::Member>,
}

/// Writes the files of a member into the new directory `dir`, which the caller then renames to `member`. The log is
/// written to `wal_dir` if that is given. `progress` receives numbers of bytes.
///
/// # Errors
/// If the files cannot be written. The caller must remove them.
pub fn adopt(
    state: SnapshotSource,
    adoption: &Adoption,
    dir: &Path,
    wal_dir: Option<&Path>,
    progress: &mut dyn FnMut(u64),
) -> Result<(), SnapshotError> {
    let mut members = adoption.members.clone();
    members.cold_sort_by_key(|member| member.id);
    let ids = |learners| members.iter().filter(move |member| member.is_learner == learners).map(|one| NodeId(one.id));
    let configuration = Configuration { learners: ids(true).collect(), ..Configuration::of(ids(false)) };
    let first = |member: &kontiki_kv::Member| FirstMember {
        id: member.id,
        name: member.name.replace(['\n', '\r'], " "),
        peer_urls: member.peer_urls.clone(),
    };
    let members: Vec<FirstMember> = members.iter().map(first).collect();
    let own = members.iter().find(|member| member.id == adoption.member_id);
    let mut identity = Identity {
        cluster_id: adoption.cluster_id,
        member_id: adoption.member_id,
        incarnation: Incarnation(entropy().max(1)),
        name: own.map(|member| member.name.clone()).unwrap_or_default(),
        token: String::new(), // etcd does not store it
        joined: false,
        members,
        level: Default::default(),
        logged_urls: Vec::new(),
    };
    let paths = Paths::at(dir.to_owned(), wal_dir.map(Path::to_owned));
    let metadata = encode_checkpoint(&configuration, None);
    write_member(Contents::State(Box::new(state)), &mut identity, metadata, 0, &Volume::real(&paths), progress)?;
    if wal_dir.is_none() {
        keep_etcd_out(&paths); // a directory that is shared with etcd's log gets this file at the first start
    }
    Ok(())
}
