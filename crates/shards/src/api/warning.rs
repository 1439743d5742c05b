//! What a store has noticed about clocks, other clusters and its files.

use kontiki_health::runbooks::{self, sharded};

use crate::api::cluster::StoreId;
use crate::api::range::RangeId;

/// Limit for the ranges that a text names.
const RANGES_NAMED: usize = 10;

/// Something that a store has noticed, and that an operator must put right. It ends by itself when its cause is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the texts explain the fields")]
pub enum Warning {
    /// The wall clock of a store differs from the time of the cluster.
    WrongClock { store: StoreId, ahead_ms: i64 },
    /// The clocks differ, and nothing shows which is right.
    ClocksDisagree { by_ms: u64 },
    /// A store of another cluster, which is at `address`, looks for its store `expected` at the address of `store`.
    Claimed { store: StoreId, cluster: u64, expected: StoreId, address: String },
    /// At the address of `store` there is one of another cluster, or an empty one.
    Replaced { store: StoreId, address: String, cluster: Option<u64> },
    /// `store` was told to join through `address`, which belongs to another cluster.
    JoinsOther { store: StoreId, address: String, cluster: u64 },
    /// The store at `address` was told to join this cluster, but belongs to another one.
    JoinedByOther { address: String, cluster: u64 },
    /// A store refuses clients, because they may take it for one of another cluster.
    RefusesClients { store: StoreId },
    /// The data directory of a store was deleted, moved or replaced while it runs.
    FilesGone { store: StoreId },
    /// So many replicas of a store have lost entries of which no other store has a copy.
    EntriesLost { store: StoreId, replicas: u64 },
    /// The disk of a store is full, so its ranges take no new data.
    DiskFull { store: StoreId },
    /// A store has damaged rows of these ranges, and has not fetched them from another one.
    #[doc(alias("corrupt", "corruption"))]
    RowsDamaged { store: StoreId, ranges: Vec<RangeId> },
    /// The replica of a store has other rows than another one, and no majority shows which is right.
    ReplicasDiffer { store: StoreId, range: RangeId },
    /// A forced recovery has begun to change these ranges of a store. If `is_blocked`, some of them serve no requests.
    RecoveryUnfinished { store: StoreId, ranges: Vec<RangeId>, is_blocked: bool },
}

fn name_ranges(ranges: &[RangeId]) -> String {
    let named: Vec<String> = ranges.iter().take(RANGES_NAMED).map(RangeId::to_string).collect();
    let noun = if ranges.len() == 1 { "range" } else { "ranges" };
    let more = if ranges.len() > RANGES_NAMED { " and more" } else { "" };
    format!("{noun} {}{more}", named.join(", "))
}

impl Warning {
    /// What is the case.
    #[must_use]
    pub fn what(&self) -> String {
        match self {
            Warning::WrongClock { store, ahead_ms } => format!(
                "The clock of store {store} is {} s {} cluster time. The cluster ignores this clock, and the store \
                 becomes the leader of a range only if no other store can.",
                ahead_ms.unsigned_abs().saturating_add(500) / 1_000,
                if *ahead_ms > 0 { "ahead of" } else { "behind" }
            ),
            Warning::ClocksDisagree { by_ms } => format!(
                "The stores' clocks differ by {} s, and no majority agrees on the time. Keys with a TTL may expire up \
                 to that much later than expected.",
                by_ms.saturating_add(500) / 1_000
            ),
            Warning::Claimed { store, cluster, expected, address } => format!(
                "Store {store} is using the address of store {expected} of another cluster ({cluster}). That cluster \
                 is trying to connect to this address from {address}."
            ),
            Warning::Replaced { store, address, cluster: Some(cluster) } => {
                format!("A store of another cluster ({cluster}) is running at {address}, the address of store {store}.")
            }
            Warning::Replaced { store, address, cluster: None } => {
                format!("A store with an empty data directory is running at {address}, the address of store {store}.")
            }
            Warning::JoinsOther { store, address, cluster } => format!(
                "The --join flag of store {store} lists {address}, which belongs to another cluster ({cluster}). A \
                 store that has data cannot move to a different cluster."
            ),
            Warning::JoinedByOther { address, cluster } => {
                format!(
                    "The store at {address} lists this cluster in --join but belongs to another cluster ({cluster})."
                )
            }
            Warning::RefusesClients { store } => {
                format!(
                    "Store {store} refuses clients because of a conflict with another cluster: clients could be \
                     connecting to the wrong cluster."
                )
            }
            Warning::FilesGone { store } => format!(
                "The files of store {store} were deleted or moved while it was running. The store can still read \
                 them, but it will soon reject new data and will not find them after a restart."
            ),
            Warning::EntriesLost { store, replicas } => format!(
                "Store {store} is running, but its Raft log is corrupt or has missing files. The store has stopped \
                 {replicas} of its replicas, because no other store has the lost entries."
            ),
            Warning::ReplicasDiffer { store, range } => {
                format!(
                    "The replica of range {range} on store {store} differs from another replica, and no majority of \
                     replicas agrees on the data."
                )
            }
            Warning::DiskFull { store } => {
                format!("The disk of store {store} is full. Its ranges reject new data; reads and deletes still work.")
            }
            Warning::RowsDamaged { store, ranges } => {
                format!("Store {store} has corrupt data on disk in {}.", name_ranges(ranges))
            }
            Warning::RecoveryUnfinished { store, ranges, is_blocked } => format!(
                "The forced recovery of {} on store {store} has not finished. Until it has, {}.",
                name_ranges(ranges),
                if *is_blocked { "requests for those keys fail" } else { "those keys get no further replicas" }
            ),
        }
    }

    /// What to do. The text ends with the path of the runbook.
    #[must_use]
    pub fn advice(&self) -> String {
        runbooks::attach(&self.action(), self.runbook())
    }

    fn runbook(&self) -> &'static str {
        match self {
            Warning::WrongClock { .. } | Warning::ClocksDisagree { .. } => sharded::CLOCK_SKEW,
            Warning::Claimed { .. }
            | Warning::Replaced { .. }
            | Warning::JoinsOther { .. }
            | Warning::JoinedByOther { .. }
            | Warning::RefusesClients { .. } => sharded::WRONG_CLUSTER,
            Warning::FilesGone { .. } | Warning::EntriesLost { .. } => sharded::DISK_LOST,
            Warning::DiskFull { .. } => sharded::STORE_FULL,
            Warning::RowsDamaged { .. } | Warning::ReplicasDiffer { .. } => sharded::DATA_CORRUPTION,
            Warning::RecoveryUnfinished { .. } => sharded::QUORUM_LOST,
        }
    }

    fn action(&self) -> String {
        match self {
            Warning::WrongClock { .. } => "Correct this store's clock. If the clock is already correct, fix the other \
                                           stores' clocks instead; in a single-store cluster, restart the store."
                .to_owned(),
            Warning::ClocksDisagree { .. } => "Synchronize the clocks, for example with NTP.".to_owned(),
            Warning::Claimed { store, cluster, expected, .. } => format!(
                "Decide which cluster the machine of store {store} belongs to. If it belongs to cluster {cluster}, \
                 which knows it as store {expected}: stop the store, move its data directory aside, run `kontiki \
                 ranges drain {expected}` against cluster {cluster}, and start the store with --join. If it belongs to \
                 its current cluster: give it different addresses, or drain and remove store {expected} from cluster \
                 {cluster}, or stop all stores of cluster {cluster}."
            ),
            Warning::Replaced { store, .. } => format!(
                "If the data directory of store {store} still exists, start the store with that directory. \
                 Otherwise, if every range still has a quorum, start the store with an empty directory, --join and \
                 --replace {store}. If a range has lost its quorum, run `kontiki ranges recover`."
            ),
            Warning::JoinsOther { .. } | Warning::JoinedByOther { .. } => {
                "If --join is wrong, start the store without it. If --join was missing on the first start, the \
                 store has bootstrapped its own cluster: start it without --join, save its keys with `kontiki \
                 ranges backup` if you need them, move its data directory aside, and start it again with --join."
                    .to_owned()
            }
            Warning::RefusesClients { .. } => {
                "Decide which cluster to keep. The store retains its data and resumes serving clients a few seconds \
                 after the conflict is resolved."
                    .to_owned()
            }
            Warning::FilesGone { store } => format!(
                "If the files were moved, stop the store and put them back. If they were deleted, back up the data \
                 immediately with `kontiki ranges backup`. Then add a store, and run `kontiki ranges drain {store}` \
                 before you stop this store."
            ),
            Warning::EntriesLost { .. } => "If files in `log/` were moved, stop the store and put them back. If a \
                                            store that holds other replicas is down, start it. Otherwise, restore a \
                                            backup into a new cluster."
                .to_owned(),
            Warning::ReplicasDiffer { .. } => "Start any stores that are down so that a majority can decide which \
                                               replica is correct. Copy the data directories, test the machines' \
                                               memory, and report this as a bug."
                .to_owned(),
            Warning::RecoveryUnfinished { .. } => {
                "Unless `kontiki ranges recover` is still running, repeat it with the same arguments.".to_owned()
            }
            Warning::DiskFull { .. } => "Add a store, enlarge the disk, or delete data. Versions that transactions \
                                         have deleted or overwritten occupy space until `kontiki ranges gc` removes \
                                         them. Do not delete any files in the data directory."
                .to_owned(),
            Warning::RowsDamaged { .. } => "Start any stores that are down: this store repairs the range as soon as \
                                            enough of its other replicas are up and intact. If there is no other \
                                            replica, restore a backup or delete the key span that cannot be read. \
                                            Also check the disk."
                .to_owned(),
        }
    }

    /// True if it is about another cluster.
    #[must_use]
    pub fn is_about_other_cluster(&self) -> bool {
        let is_about_files = matches!(
            self,
            Warning::FilesGone { .. }
                | Warning::EntriesLost { .. }
                | Warning::DiskFull { .. }
                | Warning::RowsDamaged { .. }
                | Warning::ReplicasDiffer { .. }
                | Warning::RecoveryUnfinished { .. }
        );
        !self.is_about_clocks() && !is_about_files
    }

    /// True if it is about clocks.
    #[must_use]
    pub fn is_about_clocks(&self) -> bool {
        matches!(self, Warning::WrongClock { .. } | Warning::ClocksDisagree { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_ends_with_the_runbook() {
        let advice = Warning::DiskFull { store: StoreId(2) }.advice();
        assert!(advice.ends_with("data directory. Runbook: docs/sharded/runbooks/store-full.md"), "{advice}");
    }
}
