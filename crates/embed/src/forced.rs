//! Makes [`Builder::force_new_cluster`](crate::Builder::force_new_cluster) work once, even if it stays in the program. At
//! every start it would otherwise throw out the members that were added since, and the commands that only they have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kontiki_code_size::CollectTree;
use kontiki_engine::{Engine, StateMachine};
use kontiki_log::Recovered;
use kontiki_raft::{GroupId, Index};
use kontiki_world::Disk;

use crate::checked::{read_rows, write_rows};
use crate::error::{StartError, io};
use crate::import::first_index;

/// The file with the groups that were forced, each with the last index of its log before that.
const FILE: &str = "forced";
/// The file with the groups that were forced, each with an index that the lost members have not reached.
const SKIPS_FILE: &str = "skips";

/// The groups that go on alone at this start.
pub fn groups_to_force(
    disk: &dyn Disk,
    dir: &Path,
    is_wanted: bool,
    logs: &BTreeMap<GroupId, Recovered>,
) -> Result<BTreeSet<GroupId>, StartError> {
    let path = dir.join(FILE);
    if !is_wanted {
        if disk.exists(&path).map_err(io("look for", path.display()))? {
            disk.remove(&path).and_then(|()| disk.sync_dir(dir)).map_err(io("remove", path.display()))?;
        }
        return Ok(BTreeSet::new());
    }
    // A replica that has received nothing would found its group anew.
    let ends = logs.iter().map(|(group, log)| (*group, log.last.0)).filter(|(_, last)| *last > 0);
    let unreadable = |problem| {
        StartError::Storage(format!(
            "{} {problem}: start the node once without Builder::force_new_cluster",
            path.display()
        ))
    };
    let earlier: BTreeSet<[u64; 2]> = read_rows(disk, &path).map_err(unreadable)?.into_iter().collect_set();
    if earlier.is_empty() {
        if ends.clone().next().is_none() {
            return Err(StartError::Settings(format!(
                "Builder::force_new_cluster requires the data of an existing member, but the member in {} has never \
                 received any data: use a different member",
                dir.display()
            )));
        }
        tracing::warn!(
            "Builder::force_new_cluster: this node is now the only member; never restart the former members"
        );
        let written = write_rows(disk, &path, ends.clone().map(|(group, last)| [group.0, last]));
        written.map_err(io("write", path.display()))?;
        return Ok(ends.map(|(group, _)| group).collect_set());
    }
    tracing::warn!(
        "ignoring Builder::force_new_cluster because it was already applied at an earlier startup: remove the call. To \
         force a new cluster again, first start the node once without the call"
    );
    // Where the log has not grown, the node has ended before the change was on disk.
    Ok(ends.filter(|(group, last)| earlier.contains(&[group.0, *last])).map(|(group, _)| group).collect_set())
}

/// Makes the forced groups continue above all indexes that the lost members can have issued. Otherwise a subscriber's position
/// among the lost commands would silently refer to other commands. This is recorded before the engine's first write, and later
/// starts finish it, with or without the option.
pub fn skip_lost_indexes<S: StateMachine>(
    disk: &dyn Disk,
    dir: &Path,
    engine: &mut Engine<S>,
    all: impl Iterator<Item = GroupId>,
    forced: &BTreeSet<GroupId>,
    now_ms: u64,
) -> Result<(), StartError> {
    let path = dir.join(SKIPS_FILE);
    let unreadable = |problem| {
        StartError::Storage(format!(
            "{} {problem}: if this node has served requests since its forced recovery, delete the file. Otherwise, \
             delete it and the file `{FILE}`, and start the node with Builder::force_new_cluster",
            path.display()
        ))
    };
    let earlier: Vec<[u64; 2]> = read_rows(disk, &path).map_err(unreadable)?;
    let mut skips = earlier.iter().map(|[group, to]| (GroupId(*group), Index(*to))).collect_map();
    skips.extend(forced.iter().map(|group| (*group, first_index(engine.log().last(*group), now_ms))));
    skips.retain(|group, to| engine.skip_indexes(*group, *to));
    if let Some(to) = skips.values().min() {
        // A split in a surviving log creates a group that the file does not list. Its parent finishes after it.
        for group in all.filter(|group| !skips.contains_key(group)) {
            engine.skip_indexes(group, *to);
        }
        if !forced.is_empty() {
            let rows = skips.iter().map(|(group, to)| [group.0, to.0]);
            write_rows(disk, &path, rows).map_err(io("write", path.display()))?;
        }
    } else if !earlier.is_empty() {
        disk.remove(&path).and_then(|()| disk.sync_dir(dir)).map_err(io("remove", path.display()))?;
    }
    Ok(())
}
