//! No wake-up is lost: a follower does not sleep on after its leader has stopped leading.
//!
//! This holds under every fault. Either the leader's process is heard, and says so, or it is silent.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId, RoleKind, Term};

use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::subject::Subject;

/// Time between two looks at all replicas.
const LOOKS_EVERY: Duration = Duration::from_secs(1);
/// A follower must wake within this many election timeouts, plus the time that a slow link may take.
const TIMEOUTS: u32 = 2;
const SLOW_LINK: Duration = Duration::from_secs(3);

/// The followers that sleep without a leader, and since when.
#[derive(Default)]
pub struct WakeUps {
    due: BTreeMap<(NodeId, GroupId, Term), Duration>,
    looked: Duration,
}

impl WakeUps {
    pub fn check<S: Subject>(&mut self, cluster: &Cluster<S>) -> Result<(), Violation> {
        let (now, settings) = (cluster.now(), &cluster.plan().settings);
        let mut running = cluster.ids();
        running.retain(|id| cluster.member_view(*id).is_some_and(|member| member.runs && !member.paused));
        self.due.retain(|(id, ..), _| running.contains(id));
        if now < self.looked + LOOKS_EVERY {
            return Ok(());
        }
        self.looked = now;
        let timeout = settings.tick * settings.raft.election_timeout_ticks * TIMEOUTS + SLOW_LINK;
        let before = std::mem::take(&mut self.due);
        for group in cluster.subject().groups() {
            for id in &running {
                let Some((leader, term)) = former_leader(cluster, *id, group) else { continue };
                let since = before.get(&(*id, group, term)).copied().unwrap_or(now);
                if now - since > timeout {
                    let what = format!("{group} sleeps at {id}, but {leader} has not led term {term} since {since:?}");
                    return Err(Violation { property: "no wake-up is lost", at: now, what });
                }
                self.due.insert((*id, group, term), since);
            }
        }
        Ok(())
    }
}

/// The leader on which a sleeping replica relies, if it does not lead any more.
fn former_leader<S: Subject>(cluster: &Cluster<S>, id: NodeId, group: GroupId) -> Option<(NodeId, Term)> {
    let node = cluster.engine(id).filter(|engine| engine.sleeps(group))?.node(group)?;
    let (leader, term) = (node.leader()?, node.term());
    let there = cluster.engine(leader).and_then(|engine| engine.node(group));
    there.is_none_or(|there| there.role() != RoleKind::Leader || there.term() != term).then_some((leader, term))
}
