//! Finds the moments in which a member may have a stale state of a tenant, and sends a client there at once.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_store::tenants::State;

use super::clients::{Errand, visit};
use super::world::{SharedWorld, World};
use crate::executor::{Scope, Spawner};
use crate::random::{purpose, stream};
use crate::swarm::Dice;

const LOOKS_EVERY: Duration = Duration::from_millis(50);
/// A look begins at most this many probes. A restart concerns all tenants of a member at once.
const PROBES_MAX: usize = 3;

/// A replica at one look.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Seen {
    process: Scope,
    is_repairing: bool,
    leads: bool,
    /// Another member that also believes it leads.
    rival: Option<NodeId>,
}

/// The replicas by the name of their tenant and their member.
type Replicas = BTreeMap<(String, NodeId), Seen>;

/// Works until clients must rest.
pub async fn watch(world: SharedWorld, spawner: Spawner, seed: u64) {
    let mut random = stream(seed, purpose::STALE_ACTORS, 0);
    // Replicas of members that are down stay in here, so that their restart is noticed.
    let mut known = Replicas::new();
    while !world.lock().rests {
        let replicas = look(&world.lock());
        let mut suspects = Vec::new();
        for (key, now) in &replicas {
            let before = known.insert(key.clone(), *now);
            suspects.extend(before.and_then(|before| suspicion(before, *now)).map(|mark| (key, now.rival, mark)));
        }
        for _ in 0..PROBES_MAX.min(suspects.len()) {
            let ((name, reader), rival, mark) = suspects.swap_remove(random.below(suspects.len() as u64) as usize);
            // One read arrives at once, and the other after a write that the member may have missed.
            visit(&world, &spawner, *reader, random.next_u64(), Errand::Read { name: name.clone(), mark });
            let others: Vec<NodeId> = world.lock().hosts().map(|(id, _)| id).filter(|id| id != reader).collect();
            if let Some(writer) = rival.or_else(|| Dice(&mut random).pick(&others)) {
                let errand = Errand::WriteThenRead { name: name.clone(), reader: *reader, mark };
                visit(&world, &spawner, writer, random.next_u64(), errand);
            }
        }
        spawner.sleep(LOOKS_EVERY).await;
    }
}

fn look(world: &World) -> Replicas {
    let mut replicas = Replicas::new();
    for (member, host) in world.hosts() {
        let process = world.residents[&member].scope;
        for record in host.records().into_iter().filter(|record| record.state == State::Serving) {
            let replica = host.replica(record.id);
            let leads = replica.leader == Some(member.0);
            let seen = Seen { process, is_repairing: replica.is_repairing, leads, rival: None };
            replicas.insert((record.name.clone(), member), seen);
        }
    }
    let leaders: Vec<(String, NodeId)> =
        replicas.iter().filter(|(_, seen)| seen.leads).map(|(key, _)| key.clone()).collect();
    for ((name, member), seen) in replicas.iter_mut().filter(|(_, seen)| seen.leads) {
        seen.rival = leaders.iter().find(|(led, leader)| led == name && leader != member).map(|(_, leader)| *leader);
    }
    replicas
}

/// The mark of the change that makes a replica worth asking, if there was one.
fn suspicion(before: Seen, now: Seen) -> Option<&'static str> {
    if now.is_repairing != before.is_repairing {
        Some(if now.is_repairing { "tenants: asked during repair" } else { "tenants: asked after repair" })
    } else if now.process != before.process {
        Some("tenants: asked after restart")
    } else if now.rival.is_some() && now.rival != before.rival {
        Some("tenants: deposed leader asked")
    } else {
        None
    }
}
