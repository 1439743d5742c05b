//! Checks that the survivors descend from one bootstrap of one cluster. Otherwise two entries with the same index and
//! term could differ, and a merged log would mix the data of two clusters.
//!
//! The cluster ID is derived from flags and can repeat. As in the engine (decision 47), two members belong together if
//! they know a common incarnation: a bootstrap, a restore and a forced recovery each begin with new ones.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_code_size::CollectTree;
use kontiki_engine::{Payload, decode_payload};
use kontiki_log::{Seen, What};
use kontiki_raft::{Configuration, Index};

use super::error::RecoveryError;
use super::sources::Survivor;
use crate::bootstrap::decode_checkpoint;
use crate::data_dir::{FOREIGN_STATE, FOREIGN_STATE_ADVICE, Identity, is_foreign_state};
use crate::entry::GROUP;
use crate::error::StartError;

/// The files in which the two engines record a split brain, below the directory `member`.
const FORKS: [&str; 2] = ["forks", "tenants/forks"];

/// Member IDs with the incarnations of their data directories.
type Incarnations = BTreeSet<(u64, u64)>;

/// `identities` has the identity of each survivor.
pub(super) fn check(survivors: &[Survivor], identities: &[Identity]) -> Result<(), RecoveryError> {
    let first = &survivors[0].dir;
    let expected = identities[0].cluster_id;
    let mut pending = Vec::new();
    for (survivor, identity) in survivors.iter().zip(identities) {
        let dir = survivor.dir.clone();
        if identity.cluster_id != expected {
            return Err(RecoveryError::OtherCluster {
                dir,
                found: identity.cluster_id,
                first: first.clone(),
                expected,
            });
        }
        // The file is emptied when the forks have been resolved.
        let has_forks = |name: &&str| match survivor.member.paths.member.join(name).metadata() {
            Ok(file) => file.len() > 0,
            Err(error) => error.kind() != std::io::ErrorKind::NotFound,
        };
        if survivors.len() > 1 && FORKS.iter().any(has_forks) {
            return Err(RecoveryError::Diverged(dir));
        }
        pending.push((dir, incarnations(survivor, identity)?));
    }

    // After several replacements, two survivors may be related only through a third one.
    let (_, mut known) = pending.remove(0);
    while let Some(related) = pending.iter().position(|(_, theirs)| !theirs.is_disjoint(&known)) {
        known.extend(pending.remove(related).1);
    }
    match pending.pop() {
        Some((dir, _)) => Err(RecoveryError::OtherLineage { dir, first: first.clone() }),
        None => Ok(()),
    }
}

/// The survivor's own incarnation, and those in the newest configuration of its default tenant.
fn incarnations(survivor: &Survivor, identity: &Identity) -> Result<Incarnations, RecoveryError> {
    let mut configurations: BTreeMap<Index, Configuration> = BTreeMap::new();
    let mut collect = |seen: Seen| {
        let What::Entries { entries: Some(entries), mended, .. } = seen.what else { return };
        for entry in entries {
            if !mended {
                drop(configurations.split_off(&entry.index)); // the entry replaces these
            }
            if let Ok(Payload::Configuration(configuration)) = decode_payload(&entry.payload) {
                configurations.insert(entry.index, configuration);
            }
        }
    };
    // Corruption is reported when the data is copied.
    drop(survivor.read_log(GROUP, &mut collect)?);

    if let Ok(Some(state)) = survivor.open_state(GROUP)?
        && let Some((configuration, _)) = decode_checkpoint(state.opaque())
    {
        let index = Index(state.applied().0);
        if is_foreign_state(identity, (index, &configuration), || configurations.clone().into_iter().collect()) {
            let path = survivor.member.state_path();
            return Err(StartError::Damaged { path, reason: format!("{FOREIGN_STATE}: {FOREIGN_STATE_ADVICE}") }.into());
        }
        configurations.insert(index, configuration);
    }

    let newest = configurations.pop_last().map(|(_, configuration)| configuration).unwrap_or_default();
    let recorded = newest.attributes.iter().filter_map(|(id, attributes)| Some((id.0, attributes.incarnation?.0)));
    Ok(recorded.chain([(identity.member_id, identity.incarnation.0)]).collect_set())
}
