//! What a store has noticed about clocks, other clusters and its files.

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
    RowsDamaged { store: StoreId, ranges: Vec<RangeId> },
    /// The replica of a store has other rows than another one, and no majority shows which is right.
    ReplicasDiffer { store: StoreId, range: RangeId },
}

impl Warning {
    /// What is the case.
    #[must_use]
    pub fn what(&self) -> String {
        match self {
            Warning::WrongClock { store, ahead_ms } => format!(
                "The clock of store {store} is {} s {} the time of the cluster. It is not used, and the store leads nothing \
                 that another one can lead.",
                ahead_ms.unsigned_abs().saturating_add(500) / 1_000,
                if *ahead_ms > 0 { "ahead of" } else { "behind" }
            ),
            Warning::ClocksDisagree { by_ms } => format!(
                "The clocks of the stores differ by {} s, and no majority agrees. Values may live that much longer than they \
                 should.",
                by_ms.saturating_add(500) / 1_000
            ),
            Warning::Claimed { store, cluster, expected, address } => format!(
                "Store {store} has the address of store {expected} of another cluster, {cluster}, which calls it from \
                 {address}."
            ),
            Warning::Replaced { store, address, cluster: Some(cluster) } => {
                format!("At {address}, the address of store {store}, there is a store of another cluster, {cluster}.")
            }
            Warning::Replaced { store, address, cluster: None } => {
                format!("At {address}, the address of store {store}, there is a store with an empty data directory.")
            }
            Warning::JoinsOther { store, address, cluster } => format!(
                "The --join of store {store} names {address}, which belongs to another cluster, {cluster}. A store with data \
                 cannot change its cluster."
            ),
            Warning::JoinedByOther { address, cluster } => {
                format!(
                    "The store at {address} names this cluster in its --join, but belongs to another one, {cluster}."
                )
            }
            Warning::RefusesClients { store } => {
                format!("Store {store} refuses clients, because they may take it for a store of another cluster.")
            }
            Warning::FilesGone { store } => format!(
                "The files of store {store} were deleted or moved while it runs. It can still read them, but will soon refuse new \
                 data, and its next start will not find them."
            ),
            Warning::EntriesLost { store, replicas } => format!(
                "Store {store} runs, but its log is damaged or has lost files. {replicas} of its replicas have stopped, because no \
                 other store has what they lack."
            ),
            Warning::ReplicasDiffer { store, range } => {
                format!(
                    "The replica of range {range} on store {store} differs from another one, and no majority agrees."
                )
            }
            Warning::DiskFull { store } => {
                format!("The disk of store {store} is full. Its ranges refuse new data; reads and deletions work.")
            }
            Warning::RowsDamaged { store, ranges } => {
                let named: Vec<String> = ranges.iter().take(RANGES_NAMED).map(RangeId::to_string).collect();
                let more = if ranges.len() > RANGES_NAMED { " and more" } else { "" };
                format!("Store {store} has damaged data on its disk, in range {}{more}.", named.join(", "))
            }
        }
    }

    /// What to do.
    #[must_use]
    pub fn advice(&self) -> String {
        match self {
            Warning::WrongClock { .. } => "Correct the clock. If it is right, correct those of the other stores; if there is \
                                           no other store, start this one again."
                .to_owned(),
            Warning::ClocksDisagree { .. } => "Correct the clocks, for example with NTP.".to_owned(),
            Warning::Claimed { store, cluster, expected, .. } => format!(
                "To go on with cluster {cluster}: stop store {store}, move its data directory away, run `kontiki ranges drain \
                 {expected}` in that cluster, and start the store with --join. To go on with this cluster: stop the stores of \
                 the other one, or drain and remove store {expected} there, or give store {store} other addresses."
            ),
            Warning::Replaced { store, .. } => format!(
                "If the data directory of store {store} still exists, start the store on it. Otherwise, if no range has lost \
                 its majority, start the store with an empty directory, --join and --replace {store}. If one has, run \
                 `kontiki ranges recover`."
            ),
            Warning::JoinsOther { .. } | Warning::JoinedByOther { .. } => {
                "If that --join is wrong, start the store without it. If it was forgotten at first, the store has founded a \
                 cluster of its own: start it without --join, save its keys with `kontiki ranges backup` if you need them, \
                 move its data directory away, and start it with --join again."
                    .to_owned()
            }
            Warning::RefusesClients { .. } => {
                "Decide which cluster goes on. The store keeps its data, and serves again some seconds later.".to_owned()
            }
            Warning::FilesGone { store } => format!(
                "If they were moved, stop the store and put them back. If they were deleted, save the data now with `kontiki \
                 ranges backup`. Then add a store, and run `kontiki ranges drain {store}` before you stop this one."
            ),
            Warning::EntriesLost { .. } => "If files of `log/` were moved, stop the store and put them back. If a store with other \
                                            replicas is down, start it. Otherwise restore a backup into a new cluster."
                .to_owned(),
            Warning::ReplicasDiffer { .. } => "Start the stores that are down, so that a majority can decide. Copy the data \
                                               directories, test the memory of the machines, and report this as a bug."
                .to_owned(),
            Warning::DiskFull { .. } => "Add a store, enlarge the disk, or delete data. What transactions have deleted or replaced \
                                         keeps its space until `kontiki ranges gc`. Delete no file in the data directory."
                .to_owned(),
            Warning::RowsDamaged { .. } => "The store fetches the range as soon as enough of its other replicas are up and whole: \
                                            start the stores that are down. If there is no other replica, restore a backup, or \
                                            delete a span with the keys that cannot be read. Check the disk."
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
        );
        !self.is_about_clocks() && !is_about_files
    }

    /// True if it is about clocks.
    #[must_use]
    pub fn is_about_clocks(&self) -> bool {
        matches!(self, Warning::WrongClock { .. } | Warning::ClocksDisagree { .. })
    }
}
