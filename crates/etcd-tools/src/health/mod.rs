//! The health of a cluster, as `ctl status` and the doctor report it: the [`facts`] that the members give, the [`judge`]
//! that makes a [`report`] of them, and its form on a [`screen`].

pub mod facts;
pub mod judge;
mod observation;
pub mod report;
pub mod screen;
