//! What a store can be asked and what it answers, as plain data.

mod closure;
mod cluster;
mod error;
mod holds;
mod range;
mod request;
mod response;
mod span;
mod warning;

pub use closure::{Closure, FOUNDING_MARK};
pub use cluster::{ClusterStatus, Counters, Keyspace, StoreId, StoreInfo, StoreLoad, StoreState, StoreStatus};
pub use error::Error;
pub use holds::{Hold, SafePoints};
pub use range::{Column, Descriptor, Epoch, Plan, RangeId, RangeInfo, Target};
pub use request::{
    Backup, ENCODED_KEYS_MARK, KEY_BYTES_MAX, Operation, Placement, REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX,
    RESTORE_MARK, Raw, RawPut, Request, Space, Steer,
};
pub use response::{Checksum, Response, Row, Setting};
pub use span::Span;
pub use warning::Warning;
