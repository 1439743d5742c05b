//! Clients ([`load`]) and [`watchers`] of the etcd API.
//!
//! [`pace`] decides which client may send next, and when; [`arrivals`] has the times at which operations of an open loop are
//! due. [`operate`] makes the calls on the [`keys`], and adds a [`stamp`] to values that are watched. [`tally`] counts the results.

pub mod arrivals;
pub mod keys;
pub mod load;
pub mod operate;
pub mod pace;
pub mod stamp;
pub mod tally;
pub mod watchers;
