//! Ranges, locks and errors in the form that TiKV's clients expect.

mod fingerprint;
mod locks;
mod regions;

pub(crate) use locks::{abort, key_error, lock_info, operation, wait_entry};
pub(crate) use regions::{Failure, failure, final_error, leader, region};
