//! `--force-new-cluster`: a member goes on alone, and begins a new lineage.
//!
//! People forget to remove the flag. At the next restart it would throw out the members that they have added since, with
//! all that only those have. So the empty file `member/forced` says that the flag has done its work.

use std::sync::Arc;

use kontiki_raft::Incarnation;
use kontiki_world::{DirectoryLock, Disk, OpenMode};

use crate::data_dir::{Identity, LineageFile, Paths};
use crate::environment::Surroundings;
use crate::error::StartError;
use crate::link::Link;
use crate::membership::MemberList;
use crate::options::Options;
use crate::store::Store;
use crate::tenants::record_former_members;

/// True if the flag is given, and is not left over from an earlier start.
pub(super) fn is_wanted(disk: &dyn Disk, options: &Options, paths: &Paths) -> Result<bool, StartError> {
    let failed = |action| move |source| StartError::Io { action, path: paths.forced.clone(), source };
    if !disk.exists(&paths.forced).map_err(failed("access"))? {
        return Ok(options.force_new_cluster);
    }
    if options.force_new_cluster {
        tracing::warn!(
            file = %paths.forced.display(),
            "ignoring --force-new-cluster, because it was already applied at a previous startup: remove the flag. If \
             quorum really has been lost again, stop this member, delete the marker file named in this message's \
             `file` field, and start the member with the flag"
        );
    } else {
        disk.remove(&paths.forced).and_then(|()| disk.sync_dir(&paths.member)).map_err(failed("remove"))?;
    }
    Ok(false)
}

/// Creates `member/forced` when the member has committed that it is alone. After a crash before that, the flag counts again.
pub(super) async fn record_when_done(store: Store, paths: Paths, lock: Arc<DirectoryLock>) {
    if store.caught_up().wait_for(|caught_up| *caught_up).await.is_err() {
        return;
    }
    let disk = store.0.environment.disk.clone();
    (store.0.environment.aside)(Box::new(move || {
        if let Err(error) = disk.open(&paths.forced, OpenMode::ExistingOrNew).and_then(|_| disk.sync_dir(&paths.member))
        {
            let path = paths.forced.display();
            tracing::warn!(
                %path,
                %error,
                "could not record that --force-new-cluster was applied: be sure to remove the flag before the next \
                 start"
            );
        }
        drop(lock);
    }));
}

/// Makes this member the beginning of a new lineage, because it goes on without the others. With another incarnation,
/// it has no disk in common with them any more, so that they cannot be taken for its cluster if they return.
pub(super) fn begin_lineage(
    environment: &Surroundings,
    paths: &Paths,
    identity: &mut Identity,
    lineage: &mut LineageFile,
) -> Result<(), StartError> {
    let disk = &*environment.disk;
    lineage.name = None;
    let failed = |source| StartError::Io { action: "write", path: paths.history.clone(), source };
    lineage.write(disk, paths).map_err(failed)?;
    identity.incarnation = Incarnation(environment.entropy.draw().max(1));
    identity.write(disk, &paths.identity)
}

/// Records for the tenants' groups and for health reporting which members are gone.
pub(super) fn leave_members_behind(
    disk: &dyn Disk,
    paths: &Paths,
    identity: &Identity,
    link: &Link,
) -> Result<(), StartError> {
    let listed = MemberList::read(&link.reader(), &link.configuration.borrow(), identity).unwrap_or_default();
    let mut former = listed.removed.clone();
    former.extend(listed.others(identity.member_id).into_keys());
    former.extend(identity.logged_urls.iter().map(|(id, _)| *id));
    former.remove(&identity.member_id);
    let failed = |source| StartError::Io { action: "write to", path: paths.member.clone(), source };
    let left_behind = former.iter().filter(|id| !listed.removed.contains(id)).count();
    // Before its first checkpoint, the state lists no members.
    let members_before = if link.configuration.borrow().members().is_empty() {
        identity.members.len().max(left_behind + 1)
    } else {
        left_behind + 1
    };
    super::rebuilding::record(disk, paths, members_before).map_err(failed)?;
    record_former_members(disk, &paths.member, &former).map_err(failed)
}

/// The error if `--force-new-cluster` finds no data.
pub(super) fn nothing_to_force(options: &Options) -> StartError {
    StartError::Configuration(format!(
        "--force-new-cluster creates a single-member cluster from an existing member's data, but data directory {} \
         contains no such data: correct --data-dir, or remove the flag to start a new member. If only the write-ahead \
         log is lost, save the member's keys with `kontiki snapshot save --data-dir`",
        options.data_dir.display()
    ))
}

/// Explains to the operator what `--force-new-cluster` means.
pub(super) fn warn_of_force(identity: &Identity) {
    let member = format!("{:x}", identity.member_id);
    let others: Vec<&str> = identity
        .members
        .iter()
        .filter(|other| other.id != identity.member_id)
        .map(|other| other.name.as_str())
        .collect();
    tracing::warn!(member, "--force-new-cluster: this member is now the ONLY member of its cluster");
    tracing::warn!(
        member,
        "any writes that the cluster acknowledged but had not replicated to this member are LOST; restart all clients, \
         because revision numbers may be reused"
    );
    tracing::warn!(
        member,
        former_members = others.join(","),
        "NEVER start a former member with its old data directory, because that would cause a split brain; move the \
         former members' data directories aside, then add them as new members"
    );
    tracing::warn!(member, "remove --force-new-cluster before the next start");
}
