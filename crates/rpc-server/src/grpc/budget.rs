//! A limit for the memory of the large requests and responses of all connections together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tonic::Status;

/// Bytes that large requests may take. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget {
    used: Arc<AtomicUsize>,
    limit: usize,
    /// For one client: what it has taken, and up to where that counts as modest.
    own: Option<(Arc<AtomicUsize>, usize)>,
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
        Budget { used: Arc::default(), limit, own: None }
    }

    /// The same budget for one client. A quarter of it is kept for clients that have at most `modest` bytes, so a greedy one
    /// cannot shut them out.
    pub fn share(&self, modest: usize) -> Budget {
        Budget { own: Some((Arc::default(), modest)), ..self.clone() }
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
        let Budget { used, limit, own } = &self.budget;
        let is_greedy = own.as_ref().is_some_and(|(own, modest)| own.fetch_add(bytes, Relaxed) + bytes > *modest);
        if used.fetch_add(bytes, Relaxed) + bytes > if is_greedy { limit / 4 * 3 } else { *limit } {
            return Err(Status::resource_exhausted("the server is handling too many large requests; try again later"));
        }
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Relaxed);
        if let Some((own, _)) = &self.budget.own {
            own.fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_greedy_client_leaves_room_for_modest_ones() {
        let budget = Budget::new(100);
        let (greedy, modest) = (budget.share(10), budget.share(10));
        let mut held = greedy.charge();
        held.add(75).unwrap();
        assert!(greedy.charge().add(1).is_err() && modest.charge().add(11).is_err());
        modest.charge().add(10).unwrap();
    }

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
