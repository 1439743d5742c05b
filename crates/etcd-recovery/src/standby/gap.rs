//! Works out what happened in revisions that the source has compacted before the standby could replay them.

use bytes::Bytes;
use kontiki_code_size::ColdSort;
use kontiki_kv::KeyValue;
use kontiki_kv::standby::Refusal;
use sha2::{Digest, Sha256};

use super::copy::PATIENCE;
use super::error::StandbyError;
use super::pair::{Pair, page_of};
use super::remote::{CallError, Remote, Snapshot, is_bump};
use super::scope;

/// Stands for a key in memory. It is long enough that two keys never have the same one.
type KeyHash = [u8; 16];

fn hash_of(key: &[u8]) -> KeyHash {
    *Sha256::digest(key).first_chunk().expect("a digest has 32 bytes")
}

/// The deletions that the source has made after the standby's revision, and has compacted away since. Nothing but the
/// absence of their keys shows them.
///
/// This also checks that the snapshot continues the standby's history. A source that was restored from an older backup
/// must not overwrite what may be the last copy of the newer data. Unless `is_same_source`, most keys must have survived.
pub(super) async fn lost_deletions<R: Remote>(
    pair: &Pair<R>,
    snapshot: &mut R::Snapshot,
    prefix: &Bytes,
    (revision, floor): (i64, i64),
    is_same_source: bool,
) -> Result<Vec<KeyValue>, StandbyError> {
    let Compacted { newest, continuation } =
        compacted_part(snapshot, prefix, revision, floor).await.map_err(StandbyError::at_source)?;
    let mut unmatched = newest.iter().filter(|version| !version.is_deletion() && version.revision <= revision).count();
    let mut replaced = 0;
    let (mut own_keys, mut survivors) = (0, 0);
    let mut deletions = Vec::new();
    let mut rest = scope::range_of(prefix);
    loop {
        let read = async || page_of(&pair.standby, &rest, 0, true).await.map_err(StandbyError::at_standby);
        let (keys, more) = pair.persist(PATIENCE, read).await?;
        for own in &keys {
            let hash = hash_of(&own.key);
            let found = newest.binary_search_by_key(&hash, |version| version.key).map(|at| &newest[at]);
            own_keys += 1;
            survivors += usize::from(found.is_ok_and(|version| version.created == own.create_revision));
            match found {
                Ok(version) if version.revision > revision => replaced += 1,
                Ok(version) if !version.is_deletion() => unmatched -= usize::from(version.revision == own.mod_revision),
                Ok(_) | Err(_) => {
                    deletions.push(KeyValue {
                        key: own.key.clone(),
                        mod_revision: revision + 1,
                        ..KeyValue::default()
                    });
                }
            }
        }
        match keys.last() {
            Some(last) if more => rest.key = scope::after(&last.key),
            _ => break,
        }
    }
    let has_jumped = match continuation {
        Some(version) => is_bump(&version),
        // Kontiki keeps the changes of the compacted revision. Older versions of etcd drop them if they are deletions.
        None => pair.source.is_kontiki(),
    };
    let Some(sign) = sign_of_restore(unmatched, has_jumped, replaced + deletions.len()) else {
        let is_confirmed = is_same_source || own_keys == 0 || 2 * survivors > own_keys;
        return if is_confirmed { Ok(deletions) } else { Err(StandbyError::SourceUnconfirmed(own_keys)) };
    };
    // The pages were read at the standby's current revision, so they prove nothing if that has changed.
    if pair.persist(PATIENCE, async || pair.state().await).await?.revision != revision {
        pair.say("another follower has advanced the standby during the download");
        return Err(Refusal::Superseded.into());
    }
    let difference = format!("{sign}, so it may have been restored from an older backup");
    Err(StandbyError::Diverged { revision, difference })
}

/// Says why the source's history does not continue the standby's, if it does not.
fn sign_of_restore(unmatched_keys: usize, has_jumped: bool, changed_keys: usize) -> Option<String> {
    if unmatched_keys > 0 {
        Some(format!(
            "the source has {unmatched_keys} keys that were last modified before that revision, but whose versions the \
             standby never received"
        ))
    } else if has_jumped && changed_keys > 0 {
        Some(format!(
            "the source has skipped revisions, and lacks or has replaced {changed_keys} of the standby's keys"
        ))
    } else {
        None
    }
}

/// What is left of a snapshot's history up to its compacted revision.
struct Compacted {
    /// The newest version of each key with the prefix, sorted by the hashes of the keys.
    newest: Vec<NewestVersion>,
    /// The first version after the standby's revision, with or without the prefix.
    continuation: Option<KeyValue>,
}

#[derive(Clone, Copy)]
struct NewestVersion {
    key: KeyHash,
    revision: i64,
    /// The revision that created the key, or zero for a deletion.
    created: i64,
}

impl NewestVersion {
    fn is_deletion(&self) -> bool {
        self.created == 0
    }
}

async fn compacted_part(
    snapshot: &mut impl Snapshot,
    prefix: &[u8],
    revision: i64,
    floor: i64,
) -> Result<Compacted, CallError> {
    let mut continuation = None;
    let mut newest = Vec::new();
    loop {
        let versions = snapshot.next_versions().await?;
        for version in versions.iter().filter(|it| it.mod_revision <= floor) {
            if continuation.is_none() && version.mod_revision > revision {
                continuation = Some(version.clone());
            }
            if scope::includes(prefix, version) {
                let key = hash_of(&version.key);
                let created = if version.version == 0 { 0 } else { version.create_revision };
                newest.push(NewestVersion { key, revision: version.mod_revision, created });
            }
        }
        if versions.last().is_none_or(|last| last.mod_revision > floor) {
            break;
        }
    }
    snapshot.rewind();
    // The sort is stable, so the newest version of each key comes first, and is the one that stays.
    newest.reverse();
    newest.cold_sort_by_key(|version| version.key);
    newest.dedup_by_key(|version| version.key);
    Ok(Compacted { newest, continuation })
}
