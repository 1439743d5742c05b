//! Notices a data directory that was copied, or put back from an older time.
//!
//! Such a store has forgotten votes and entries that others rely on, and could help to elect a leader that lacks committed
//! writes. So every start begins a *life* with a random number, and every checkpoint is a *step* of it. A store tells the others
//! its [`Mark`] once that is durable, and they keep it. A directory that does not contain what another store has seen of it
//! is not the one that the cluster knows.

use std::collections::BTreeMap;

use kontiki_txn::Fault;
use serde::{Deserialize, Serialize};

use crate::api::StoreId;
use crate::bug::{self, planted};
use crate::codec::{decode, encode};
use crate::storage::{Generation, Storage, meta};

/// A store remembers so many of its lives. It believes what others say about earlier ones.
const LIVES_MAX: usize = 256;
/// A directory that is accepted although it is old skips so many lives, to get ahead of all that others may have seen.
const LIVES_SKIPPED: u64 = 1 << 32;

/// Why an older copy does not run, and what to do.
pub const OUTDATED: &str = "this data directory is a stale copy or was rolled back: other stores have seen a later \
    state of this store. Using it could make the cluster lose acknowledged writes. Start the store with its most \
    recent data directory. If that directory is lost, run `kontiki ranges drain` for this store, and start a new store \
    with an empty data directory and --join. Only if a majority of the stores have nothing but stale copies, start \
    them once with --accept-older-data";

/// A moment in the history of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Counts the starts.
    pub life: u64,
    /// Tells apart two copies of a directory that have both been started.
    pub nonce: u64,
    pub step: u64,
}

/// What is saved.
#[derive(Default, Serialize, Deserialize)]
struct Row {
    /// The last step of each life, the oldest first.
    own: Vec<Mark>,
    others: BTreeMap<StoreId, Mark>,
    /// Once this is known it stays so, also when the stores that knew it are down.
    is_outdated: bool,
    /// The store refuses clients because of another cluster. A start must not end that before the other one can call again.
    refuses_clients: bool,
}

/// The lives of this store, and what it has seen of the others.
#[derive(Default)]
pub struct Lives {
    row: Row,
    /// The newest own mark that is durable.
    announced: Mark,
    /// The generation of the storage that has a newer one.
    pending: Option<Generation>,
    is_changed: bool,
    /// True if a change must not wait for the next regular checkpoint.
    is_urgent: bool,
}

impl Lives {
    /// Begins a life. The caller must make a checkpoint before the store talks to another one.
    /// `accepted_at` is the time of day in milliseconds, if the directory is to be used although it may be old.
    pub fn begin(storage: &Storage, nonce: u64, accepted_at: Option<u64>) -> Result<Lives, Fault> {
        let saved = storage.view().get(&meta::lives())?;
        let mut row: Row =
            saved.map(|row| decode(&row, "the store's incarnation records")).transpose()?.unwrap_or_default();
        let mut life = row.own.last().map_or(0, |last| last.life) + 1;
        if let Some(millis) = accepted_at {
            // The same copy may be put back twice, and must then get ahead of its first return.
            (row.own, row.is_outdated, life) = (Vec::new(), false, (life + LIVES_SKIPPED).max(millis << 16));
        }
        let announced = Mark { life, nonce, step: 0 };
        row.own.push(announced);
        row.own.drain(..row.own.len().saturating_sub(LIVES_MAX));
        let lives = Lives { row, announced, ..Lives::default() };
        lives.write(storage);
        Ok(lives)
    }

    fn write(&self, storage: &Storage) -> Generation {
        let mut writer = storage.writer();
        writer.set(meta::lives(), Some(encode(&self.row)));
        writer.generation()
    }

    /// The mark that others may keep.
    pub fn own(&self) -> Mark {
        self.announced
    }

    /// The newest marks of the other stores.
    pub fn others(&self) -> Vec<(StoreId, Mark)> {
        self.row.others.iter().map(|(store, mark)| (*store, *mark)).collect()
    }

    pub fn is_outdated(&self) -> bool {
        self.row.is_outdated
    }

    pub fn refuses_clients(&self) -> bool {
        self.row.refuses_clients
    }

    pub fn set_refuses_clients(&mut self, refuses: bool) {
        if std::mem::replace(&mut self.row.refuses_clients, refuses) != refuses {
            (self.is_changed, self.is_urgent) = (true, true);
        }
    }

    /// Keeps the mark of another store. Of two copies in the same life, the first one stays, and the other will hear of it.
    pub fn witness(&mut self, store: StoreId, mark: Mark) {
        let known = self.row.others.entry(store).or_default();
        let is_new_life = mark.life > known.life;
        if is_new_life || (mark.life, mark.nonce) == (known.life, known.nonce) && mark.step > known.step {
            *known = mark;
            self.is_changed = true;
            self.is_urgent |= is_new_life;
        }
    }

    /// Compares the past of this directory with what another store has seen of it. True if that is the first proof that it
    /// is outdated, which the next checkpoint saves.
    pub fn is_disproved_by(&mut self, seen: Mark, storage: &Storage) -> bool {
        let is_forgotten = self.row.own.first().is_some_and(|first| seen.life < first.life);
        let contains = |own: &Mark| (own.life, own.nonce) == (seen.life, seen.nonce) && own.step >= seen.step;
        if self.row.is_outdated || is_forgotten || self.row.own.iter().any(contains) || planted(bug::OLDER_COPY_RUNS) {
            return false;
        }
        self.row.is_outdated = true;
        self.write(storage);
        true
    }

    /// Gives the next checkpoint a new step and the marks of the others. True if it should be made now: a directory is most
    /// often copied while its store is stopped, so the start after that must not be forgotten in a crash.
    pub fn advance(&mut self, storage: &Storage) -> bool {
        let current = self.row.own.last_mut().expect("a life has begun");
        if self.pending.take_if(|generation| storage.is_durable(*generation)).is_some() {
            self.announced = *current;
        }
        if self.pending.is_none() && storage.unsaved_bytes() > 0 {
            current.step += 1;
            self.pending = Some(self.write(storage));
        } else if self.is_changed {
            self.write(storage);
        }
        self.is_changed = false;
        std::mem::take(&mut self.is_urgent)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use kontiki_world::{Disk, SimDisk};

    use super::*;

    fn storage() -> Storage {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("/store")).unwrap();
        Storage::open(&(std::sync::Arc::new(disk) as _), Path::new("/store"), &crate::Settings::default(), 1).unwrap().0
    }

    fn copy_of(original: &Storage) -> Storage {
        let copy = storage();
        copy.writer().set(meta::lives(), original.view().get(&meta::lives()).unwrap());
        copy
    }

    #[test]
    fn a_step_is_announced_only_when_it_is_durable() {
        let original = storage();
        let mut lives = Lives::begin(&original, 7, None).unwrap();
        let early = copy_of(&original);
        lives.advance(&original);
        lives.advance(&original);
        assert_eq!(lives.own().step, 0);
        original.save_all().unwrap();
        lives.advance(&original);
        assert_eq!(lives.own().step, 1);
        assert!(!Lives::begin(&original, 8, None).unwrap().is_disproved_by(lives.own(), &original));
        assert!(Lives::begin(&early, 9, None).unwrap().is_disproved_by(lives.own(), &early));
    }

    #[test]
    fn of_two_copies_the_second_stays_refused_until_it_is_accepted() {
        let original = storage();
        let mut witness = Lives::begin(&storage(), 1, None).unwrap();
        Lives::begin(&original, 2, None).unwrap();
        let copy = copy_of(&original);
        let (mut first, mut second) =
            (Lives::begin(&original, 3, None).unwrap(), Lives::begin(&copy, 4, None).unwrap());
        witness.witness(StoreId(2), first.own());
        witness.witness(StoreId(2), second.own());
        let seen = witness.others()[0].1;
        assert!(!first.is_disproved_by(seen, &original) && second.is_disproved_by(seen, &copy));
        assert!(Lives::begin(&copy, 5, None).unwrap().is_outdated());
        let again = copy_of(&copy);
        let mut accepted = Lives::begin(&copy, 6, Some(1_800_000_000_000)).unwrap();
        assert!(!Lives::begin(&again, 7, Some(1_800_000_060_000)).unwrap().is_disproved_by(accepted.own(), &again));
        assert!(!accepted.is_disproved_by(seen, &copy) && !accepted.is_outdated());
        witness.witness(StoreId(2), accepted.own());
        assert!(first.is_disproved_by(witness.others()[0].1, &original));
    }
}
