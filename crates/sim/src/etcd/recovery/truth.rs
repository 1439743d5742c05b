//! Every state that the cluster has had, and what its clients were told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kontiki_kv::{Failure, RangeRequest, Reader};

use crate::etcd::content::keys_at;
use crate::etcd::requests::{every, read};

/// Keys with this prefix are written once and never deleted.
pub const LEDGER: &str = "ledger/";

/// The keys at one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub revision: i64,
    /// A fingerprint. Values are unique, so it tells apart the histories that have reused a revision.
    pub keys: u64,
}

impl Version {
    pub fn at(reader: &Reader, revision: i64) -> Result<Version, Failure> {
        Ok(Version { revision, keys: keys_at(reader, revision)? })
    }
}

/// What a restore must bring back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub version: Version,
    pub ledger: BTreeSet<String>,
    /// Each ID with the time to live that was granted.
    pub leases: Vec<(i64, i64)>,
    pub users: Vec<Arc<str>>,
}

impl State {
    pub fn of(reader: &Reader) -> Result<State, Failure> {
        let (found, revision) = reader.range(&RangeRequest { keys_only: true, ..read(every()) })?;
        let keys = found.kvs.iter().map(|row| String::from_utf8_lossy(&row.key).into_owned());
        Ok(State {
            version: Version::at(reader, revision)?,
            ledger: keys.filter(|key| key.starts_with(LEDGER)).collect(),
            leases: reader.leases()?,
            users: reader.user_names(),
        })
    }
}

/// The names of the users and the IDs of the leases.
pub type Accounts = BTreeSet<String>;

pub fn accounts(users: &[Arc<str>], leases: &[(i64, i64)]) -> Accounts {
    users.iter().map(ToString::to_string).chain(leases.iter().map(|(id, _)| format!("lease {id}"))).collect()
}

/// What a member has applied in one turn. The states within a turn cannot be observed.
#[derive(Clone, Debug)]
pub struct Turn {
    pub before: Accounts,
    pub after: Accounts,
    pub entries: u64,
}

impl Turn {
    /// Whether the member can have had these accounts. It takes two entries to add an account and to remove it again.
    pub fn explains(&self, found: &Accounts) -> bool {
        let unseen =
            found.symmetric_difference(&self.before).filter(|it| found.contains(*it) != self.after.contains(*it));
        unseen.count() as u64 <= self.entries / 2
    }
}

#[derive(Default)]
pub struct Truth {
    /// With the time of day at which a member first had it.
    pub existed: BTreeMap<Version, u64>,
    /// The turns in which the first member to get there had each version.
    pub turns: BTreeMap<Version, Vec<Turn>>,
    /// The index, the term and the version at the end of each of those turns.
    pub reached: BTreeSet<((u64, u64), Version)>,
    /// The number of restores and recoveries so far. A reply from before the last one promises nothing.
    pub era: u64,
    /// The keys of the ledger that the cluster must have: those that it began its era with, and those acknowledged since.
    pub ledger: BTreeSet<String>,
    pub requests: u64,
    /// Requests that have not ended.
    pub working: usize,
    /// No new request begins.
    pub rests: bool,
}

impl Truth {
    pub fn begin_era(&mut self, with: &State) {
        self.era += 1;
        self.ledger.clone_from(&with.ledger);
    }
}

#[derive(Clone, Default)]
pub struct SharedTruth(Arc<Mutex<Truth>>);

impl SharedTruth {
    /// No code panics while it holds this lock.
    pub fn lock(&self) -> MutexGuard<'_, Truth> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
