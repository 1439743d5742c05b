//! The health of a cluster of the etcd store. `ctl status` and the doctor collect the [`facts`] from outside, and a member collects them
//! for its console and its metrics. All of them get their [`report`] from the same [`judge`].
//!
//! Members report a typed [`status`]. [`messages`] and [`trouble`] turn the errors of calls and connections into types, and [`names`] has the flags that advice mentions.
//!
//! This crate is internal to the program `kontiki`: its items can change in any version.
#![allow(missing_docs)]

mod alarms;
pub mod duties;
pub mod facts;
pub mod judge;
mod legacy;
pub mod messages;
pub mod names;
mod observation;
pub mod peers;
pub mod report;
pub mod standby;
pub mod status;
pub mod tenants;
pub mod trouble;
