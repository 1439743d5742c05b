//! Tells a member of another cluster from a process that is merely waiting to bootstrap one.
//!
//! A member with an empty data directory and the wrong flags keeps dialing its initial members. It has no data and
//! serves no clients, so it is no side of a split brain.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_transport::Stranger;
use tokio::time::{Instant, timeout};

use super::MEMORY;
use crate::environment::Dialing;
use crate::membership::member_list::ReceivedList;

/// The shortest time between two probes of a process, and the time limit of a probe.
const INTERVAL: Duration = Duration::from_secs(1);

struct Probe {
    ended: Instant,
    /// `None` if the process has never responded.
    has_data: Option<bool>,
    is_first: bool,
}

/// The latest probe of each foreign process that has called recently, by boot number.
#[derive(Default)]
pub(super) struct Probes(BTreeMap<u64, Probe>);

impl Probes {
    /// True if the caller has data, or has failed to respond twice. A process that is still starting may miss one probe.
    pub(super) async fn may_have_data(&mut self, caller: &Stranger, dialing: &Dialing) -> bool {
        let boot = caller.identity.boot;
        self.0.retain(|_, probe| probe.ended.elapsed() < MEMORY);
        let previous = self.0.get(&boot);
        if previous.is_none_or(|probe| probe.ended.elapsed() >= INTERVAL) {
            let response = timeout(INTERVAL, ask_for_data(caller, dialing)).await.ok().flatten();
            let has_data = response.or(previous.and_then(|probe| probe.has_data));
            let is_first = previous.is_none();
            self.0.insert(boot, Probe { ended: Instant::now(), has_data, is_first });
        }
        self.0.get(&boot).is_some_and(|probe| probe.has_data.unwrap_or(!probe.is_first))
    }
}

async fn ask_for_data(caller: &Stranger, dialing: &Dialing) -> Option<bool> {
    for address in &caller.addresses {
        let Ok(response) = dialing.dialer().ask(address, INTERVAL).await else { continue };
        if let Some(list) = ReceivedList::decode(&response)
            && list.cluster_id == caller.identity.cluster_id
        {
            return Some(list.has_data());
        }
    }
    None
}
