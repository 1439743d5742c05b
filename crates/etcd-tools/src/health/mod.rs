//! The health of a cluster, as `ctl status` and the doctor report it: the [`facts`] that the members give, the [`judge`]
//! that makes a [`report`] of them, and its form on a [`screen`].

pub mod facts;
pub mod peers;
pub mod report;
pub mod screen;
#[cfg(test)]
mod tests;

pub use kontiki_etcd_health::judge;
