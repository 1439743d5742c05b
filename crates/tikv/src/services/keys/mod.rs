//! The service `tikvpb.Tikv`: raw keys and transactions.

mod keyspace;
mod locks;
mod range_call;
mod raw;
mod reads;
pub(super) mod whole;
mod writes;

pub(super) use range_call::{at_range, range_call};
pub(crate) use whole::health_feedback;
