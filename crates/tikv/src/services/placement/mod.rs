//! The services `pdpb.PD` and `keyspacepb.Keyspace`. Every store answers them.

mod header;
pub(crate) mod members;
pub(super) mod regions;
pub(super) mod safe_points;
mod timestamps;

pub(super) use timestamps::min_timestamp;
pub(crate) use timestamps::{hand_out, timestamps_wanted};
