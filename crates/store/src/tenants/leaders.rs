//! Spreads the leaderships over the members. Elections do that by chance, but a member that was away returns with none.
//!
//! Only members with the same priority share their leaderships. Raft itself moves them to a member with a higher one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_code_size::CollectTree;
use kontiki_raft::{GroupId, NodeId};

use super::host::Host;

/// The time between two looks, and the same while leaderships move.
const LOOK_EVERY: Duration = Duration::from_secs(10);
const LOOK_SOON: Duration = Duration::from_millis(500);
/// Most leaderships that a member gives away at a time. Their elections delay the other tenants.
const AT_ONCE: usize = 128;

impl Host {
    /// Runs for as long as the host does.
    pub(super) async fn spread_leaders(self: Arc<Host>) {
        let (own, mut pause, mut led_before) = (NodeId(self.site.identity.member_id), LOOK_EVERY, 0);
        loop {
            self.site.sleep(pause).await;
            let cluster = Arc::clone(&self.roster.borrow().configuration);
            let is_equal = |id: &NodeId| cluster.attributes(*id).priority == cluster.attributes(own).priority;
            let voters = self.founders().into_iter().map(|(id, _)| NodeId(id));
            let mut counts: BTreeMap<NodeId, usize> = voters.filter(is_equal).map(|id| (id, 0)).collect_map();
            let mut led = Vec::new();
            for slot in self.slots().values() {
                let replica = &slot.shared().replica;
                let Some(leader) = replica.leader.map(NodeId) else { continue };
                counts.entry(leader).and_modify(|count| *count += 1);
                led.extend((leader == own).then_some((replica.is_open, GroupId(slot.id))));
            }
            // Once begun, it goes on until the shares are even. A member that is down takes nothing, which ends it too.
            let is_moving = led.len() < led_before;
            let takers = takers(&counts, led.len(), is_moving);
            (pause, led_before) = match takers.is_empty() || pause == LOOK_SOON && !is_moving {
                true => (LOOK_EVERY, 0),
                false => (LOOK_SOON, led.len()),
            };
            if pause == LOOK_SOON {
                // By chance, so that groups which cannot move do not keep the others back. No client notices a dormant one move.
                led.sort_by_cached_key(|(is_open, _)| (*is_open, self.site.environment.entropy.draw()));
                led.into_iter().zip(takers).for_each(|((_, group), to)| self.orders.hand_over(group, to));
                self.wake_engine();
            }
        }
    }
}

/// A member for each leadership that should go. `counts` has the leaderships of each voter, and `led` is this member's number.
fn takers(counts: &BTreeMap<NodeId, usize>, led: usize, is_moving: bool) -> Vec<NodeId> {
    let share = counts.values().sum::<usize>().div_ceil(counts.len().max(1));
    let tolerated = if is_moving { 0 } else { share / 4 + 1 };
    if led <= share + tolerated {
        return Vec::new();
    }
    // In turns, so that one which is down does not get all offers.
    let lacks = |round| counts.iter().filter(move |(_, count)| **count + round < share).map(|(id, _)| *id);
    (0..AT_ONCE).flat_map(lacks).take(AT_ONCE.min(led - share)).collect()
}
