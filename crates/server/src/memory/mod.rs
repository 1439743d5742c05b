//! The memory budget of a tenant's requests and responses at this member (`--tenant-request-memory`).
//!
//! The budget has two pools. A call holds its request while it waits for room for its response, so with one pool the
//! requests could fill it and wait for each other.
//!
//! - **Requests.** A call is charged from the moment its tenant is known, and its body as it arrives. These bytes exist
//!   already, so if they do not fit, the call fails.
//! - **Responses.** A call reserves the most that its response can take ([`footprint`]) before it runs, and waits if
//!   that does not fit. The reservation then shrinks to the response, which keeps it until the connection has written
//!   the last byte. Watches cannot know their next response. They pause while the pool is nearly full.

pub(crate) mod footprint;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use http::request::Parts;
use kontiki_rpc_server::memory::{Charge, Pool, StreamTable, keep_with};
use tonic::Status;

/// The default of `--tenant-request-memory`.
#[doc(hidden)]
pub const TENANT_REQUEST_MEMORY_DEFAULT: usize = 256 << 20;

/// The budget is raised to this many messages of the largest size, so that every valid request fits.
const MESSAGES_MIN: usize = 32;
/// What an open call takes without its headers, its messages and its HTTP/2 stream.
const CALL_BYTES: usize = 6 << 10;
/// What the connection keeps of a call whose response waits to be written.
const ENDED_CALL_BYTES: usize = 2 << 10;
/// The budgets of idle tenants are not swept while there are fewer entries than this.
const SWEEP_MIN: usize = 64;

const REQUESTS_REFUSAL: &str = "kontiki: this tenant's open requests and streams have used up its memory budget on \
                                this member; send fewer requests at a time, or raise --tenant-request-memory";
const RESPONSES_REFUSAL: &str = "kontiki: responses that this tenant's clients have not read have used up its memory \
                                 budget on this member; check for a stalled client, or raise --tenant-request-memory";

/// The budgets of all tenants. A budget lasts while anything is charged to it, even if its tenant becomes dormant.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// The size of each budget.
    pub bytes: usize,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    by_tenant: BTreeMap<u64, Entry>,
    /// The number of entries at which those of idle tenants are removed.
    sweep_at: usize,
}

#[derive(Debug, Default)]
struct Entry {
    requests: Weak<Pool>,
    responses: Weak<Pool>,
}

/// A call's access to the budget of its tenant. The call itself is charged for as long as this exists.
#[derive(Debug)]
pub(crate) struct CallMemory {
    call: Charge,
    pub responses: Arc<Pool>,
    connection: Arc<StreamTable>,
}

impl Budgets {
    pub fn new(bytes: usize, message_bytes_max: usize) -> Budgets {
        Budgets { bytes: bytes.max(message_bytes_max.saturating_mul(MESSAGES_MIN)), entries: Mutex::default() }
    }

    /// The largest reservation for one response.
    pub fn reservation_max(&self) -> usize {
        self.bytes / 8 * 3
    }

    /// Charges a new call to a tenant.
    pub fn enter(&self, tenant: u64, connection: &Arc<StreamTable>, head: &Parts) -> Result<CallMemory, Status> {
        let (requests, responses) = self.pools(tenant);
        let connection = connection.enter(&requests)?;
        let call = requests.try_charge(CALL_BYTES + head_bytes(head))?;
        Ok(CallMemory { call, responses, connection })
    }

    /// The pools for requests and for responses.
    fn pools(&self, tenant: u64) -> (Arc<Pool>, Arc<Pool>) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.by_tenant.len() >= entries.sweep_at {
            entries.by_tenant.retain(|_, entry| entry.requests.strong_count() + entry.responses.strong_count() > 0);
            entries.sweep_at = (2 * entries.by_tenant.len()).max(SWEEP_MIN);
        }
        let entry = entries.by_tenant.entry(tenant).or_default();
        let for_requests = self.bytes / 8 * 3;
        let for_responses = self.bytes - for_requests;
        let requests = revive(&mut entry.requests, || Pool::new(for_requests, for_requests, REQUESTS_REFUSAL));
        // Lists and watches leave an eighth to gets and writes, which include the health checks of most clients.
        let responses =
            revive(&mut entry.responses, || Pool::new(for_responses, for_responses / 8 * 7, RESPONSES_REFUSAL));
        (requests, responses)
    }
}

fn revive(entry: &mut Weak<Pool>, create: impl FnOnce() -> Arc<Pool>) -> Arc<Pool> {
    entry.upgrade().unwrap_or_else(|| {
        let pool = create();
        *entry = Arc::downgrade(&pool);
        pool
    })
}

fn head_bytes(head: &Parts) -> usize {
    /// An entry in the map of headers.
    const ENTRY_BYTES: usize = 96;
    let headers = head.headers.iter().map(|(name, value)| ENTRY_BYTES + name.as_str().len() + value.len());
    headers.sum::<usize>() + head.uri.path_and_query().map_or(0, |path| path.as_str().len())
}

impl CallMemory {
    pub fn requests(&self) -> &Arc<Pool> {
        self.call.pool()
    }

    /// Makes a response pay for its stream, which outlives the call if the client does not read.
    pub fn keep_stream(&self, response: Bytes) -> Bytes {
        let charge = self.requests().overdraw(ENDED_CALL_BYTES); // replaces the larger charge of the call
        keep_with(response, (charge, Arc::clone(&self.connection)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_budget_lasts_while_it_is_charged_and_no_longer() {
        let budgets = Budgets::new(1 << 20, 0);
        let unread = budgets.pools(0).1.overdraw(7);
        (1..1_000).for_each(|tenant| assert_eq!(budgets.pools(tenant).1.used(), 0));
        assert_eq!(budgets.pools(0).1.used(), 7);
        assert!(budgets.entries.lock().unwrap().by_tenant.len() <= SWEEP_MIN);
        drop(unread);
    }
}
