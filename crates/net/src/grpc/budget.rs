//! A limit for the memory of the large requests and responses of all connections together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tonic::Status;

/// Bytes that large requests may take. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

/// The part of a budget that one request has taken. It is returned when this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Budget {
        Budget { used: Arc::default(), limit }
    }

    /// A part that has taken nothing yet.
    pub fn charge(&self) -> Charge {
        Charge { budget: self.clone(), bytes: 0 }
    }
}

impl Charge {
    /// Takes more. Only bytes that have arrived are counted, so a client cannot use up the budget with mere claims.
    pub fn add(&mut self, bytes: usize) -> Result<(), Status> {
        self.bytes += bytes;
        if self.budget.used.fetch_add(bytes, Relaxed) + bytes > self.budget.limit {
            return Err(Status::resource_exhausted("the store has too many large requests: try again later"));
        }
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn bytes_come_back_also_after_a_refusal() {
        let budget = Budget::new(10);
        let (mut first, mut second) = (budget.charge(), budget.charge());
        first.add(6).unwrap();
        assert_eq!(second.add(5).unwrap_err().code(), tonic::Code::ResourceExhausted);
        drop(second);
        first.add(4).unwrap();
        drop(first);
        budget.charge().add(10).unwrap();
    }
}
