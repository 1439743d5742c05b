//! Limits on the number of connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use kontiki_sync::Mutex;

use crate::settings::Limits;

/// Counts the open connections of one kind of listener.
#[derive(Debug, Default)]
pub struct OpenConnections {
    total: AtomicUsize,
    by_address: Mutex<BTreeMap<IpAddr, usize>>,
}

/// The limit that a new connection would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitReached {
    Total,
    Address,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    open: Arc<OpenConnections>,
    address: Option<IpAddr>,
}

impl OpenConnections {
    /// Counts a new connection, if the limits allow it. Connections on a Unix socket have no address, so only the total
    /// limit applies.
    pub(crate) fn enter(
        self: &Arc<OpenConnections>,
        address: Option<IpAddr>,
        limits: &Limits,
    ) -> Result<ConnectionPermit, LimitReached> {
        if self.total.load(Relaxed) >= limits.connections_max {
            return Err(LimitReached::Total);
        }
        if let Some(address) = address {
            let mut by_address = self.by_address.lock();
            let here = by_address.entry(address).or_default();
            if *here >= limits.connections_per_address_max {
                return Err(LimitReached::Address);
            }
            *here += 1;
        }
        self.total.fetch_add(1, Relaxed);
        Ok(ConnectionPermit { open: Arc::clone(self), address })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.open.total.fetch_sub(1, Relaxed);
        let Some(address) = self.address else { return };
        let mut by_address = self.open.by_address.lock();
        if let Some(here) = by_address.get_mut(&address) {
            *here -= 1;
            if *here == 0 {
                by_address.remove(&address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn places_come_back() {
        let limits = Limits { connections_max: 3, connections_per_address_max: 2, ..Limits::default() };
        let open = Arc::new(OpenConnections::default());
        let [one, other] = ["192.0.2.1", "192.0.2.2"].map(|text| Some(text.parse().unwrap()));
        let first = open.enter(one, &limits).unwrap();
        let _second = open.enter(one, &limits).unwrap();
        assert_eq!(open.enter(one, &limits).unwrap_err(), LimitReached::Address);
        let _third = open.enter(other, &limits).unwrap();
        assert_eq!(open.enter(None, &limits).unwrap_err(), LimitReached::Total);
        drop(first);
        let _again = open.enter(one, &limits).unwrap();
    }
}
