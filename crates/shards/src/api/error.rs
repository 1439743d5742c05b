//! Why a store does not carry out a request.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::api::cluster::StoreId;
use crate::api::range::{Descriptor, RangeId};

/// Why a store does not carry out a request. After all errors but [`Error::Unknown`], the request has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum Error {
    /// Ask the leader, or another replica if none is known.
    #[error("this store is not the leader of range {range}")]
    NotLeader { range: RangeId, leader: Option<StoreId> },
    /// The range was split or merged. These ranges have its keys now, as far as this store knows.
    #[error("the boundaries of the range have changed because of a split or merge")]
    EpochNotMatch { current: Vec<Descriptor> },
    /// Ask placement for the range.
    #[error("this store has no replica of range {range}")]
    RangeNotFound { range: RangeId },
    /// Ask placement for the range.
    #[error("key {key:?} is not in range {}", .range.id)]
    KeyNotInRange { key: Bytes, range: Box<Descriptor> },
    /// Ask placement for the address of the store.
    #[error("the request is for store {asked}, but this is store {actual}")]
    StoreNotMatch { asked: StoreId, actual: StoreId },
    /// The request has to be divided.
    #[error("the request is {bytes} bytes, which exceeds the limit of {limit} bytes: split it into smaller requests")]
    TooLarge { bytes: u64, limit: u64 },
    /// A store of the range is over its quota, or its disk is full. Reads and deletions still work.
    #[error(
        "store {store} is full: add a store, enlarge its disk, raise its --quota-bytes, or delete data. Data deleted \
         by transactions takes up space until garbage collection (`kontiki ranges gc`)"
    )]
    Full { store: StoreId },
    /// Try again after a pause.
    #[error("the store is overloaded with pending requests: try again later")]
    Busy,
    /// No quorum has answered in time, the store cannot be reached, or it is stopping. Try again, perhaps at another store.
    #[error("{0}")]
    Unavailable(String),
    /// A write may or may not take effect.
    #[error("the write may or may not have been applied: {0}")]
    Unknown(String),
    /// The request is wrong, and will fail again.
    #[error("{0}")]
    Invalid(String),
    /// The store cannot read its data.
    #[error("{0}")]
    Storage(String),
}
