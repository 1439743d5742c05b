//! A quorum is lost, and the operator runs `kontiki recover` on the disks of several survivors.
//!
//! What the survivors had is read from their running processes beforehand, not from their files, so the check does not
//! depend on the code that it checks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use kontiki_raft::{GroupId, Incarnation, LogPosition, NodeId};
use kontiki_store::recovery::{Group, Outcome, Output, Report, Survivor, recover_tenants};
use kontiki_store::tenants::State;
use kontiki_world::{Random, SeededEntropy, SimDisk};

use super::subject::{DIRECTORY, MEMBER_DIR, Tenants};
use crate::cluster::Cluster;
use crate::observation::Violation;

const PROPERTY: &str = "a recovery keeps what any survivor had";

/// What the survivors with sound disks have.
#[derive(Default)]
pub struct Holdings {
    /// The last committed entry of each group that is durable at one of them, whether or not they know that it is committed.
    committed: BTreeMap<GroupId, LogPosition>,
    /// The highest revision of each tenant that is durable at one of them.
    pub revisions: BTreeMap<u64, i64>,
    /// The tenants that one of them serves, and that nobody has tried to delete.
    pub tenants: BTreeMap<u64, String>,
}

impl Holdings {
    pub fn of(cluster: &Cluster<Tenants>, sound: &[NodeId]) -> Holdings {
        let mut holdings = Holdings::default();
        let world = cluster.subject().world();
        for (member, host) in world.hosts().filter(|(member, _)| sound.contains(member)) {
            let Some(engine) = cluster.engine(member) else { continue };
            // A member applies what the others have committed, even if its own disk hangs.
            let is_durable = |group| engine.node(group).is_some_and(|node| node.applied() <= node.durable_index());
            holdings.note_committed(cluster, member, DIRECTORY);
            for record in host.records() {
                let group = GroupId(record.id);
                let replica = host.replica(record.id);
                holdings.note_committed(cluster, member, group);
                if !is_durable(group) || replica.configuration.voters.is_empty() {
                    continue;
                }
                let revision = holdings.revisions.entry(record.id).or_default();
                *revision = replica.revision.max(*revision);
                if is_durable(DIRECTORY) && record.state == State::Serving && !world.doomed.contains(&record.name) {
                    holdings.tenants.insert(record.id, record.name.clone());
                }
            }
        }
        holdings
    }

    /// Compares the durable log of a survivor with the commit index of every member, including those that will be lost.
    fn note_committed(&mut self, cluster: &Cluster<Tenants>, survivor: NodeId, group: GroupId) {
        let Some(own) = cluster.engine(survivor) else { return };
        let Some(durable) = own.node(group).map(|node| node.durable_index()) else { return };
        for witness in cluster.ids().into_iter().filter_map(|id| cluster.engine(id)) {
            let Some(node) = witness.node(group) else { continue };
            let index = durable.min(node.commit_index());
            let Some(term) = own.log().term_at(group, index) else { continue };
            if index.0 > 0 && witness.log().term_at(group, index) == Some(term) {
                let known = self.committed.entry(group).or_default();
                *known = LogPosition { term, index }.max(*known);
            }
        }
    }

    /// Checks the logs with which the recovered member has started. Clients check the revisions later.
    pub fn check(&self, cluster: &Cluster<Tenants>, member: NodeId) -> Result<(), Violation> {
        let broken = |what| Violation { property: PROPERTY, at: cluster.now(), what };
        let engine = cluster.engine(member).ok_or_else(|| broken(format!("{member} does not start")))?;
        for (group, position) in &self.committed {
            let Some(node) = engine.node(*group) else {
                // Any other tenant may have been removed by entries that no survivor had applied.
                if *group == DIRECTORY || self.tenants.contains_key(&group.0) {
                    return Err(broken(format!("{member} has no replica of {:x}", group.0)));
                }
                continue;
            };
            let is_replaced = engine.log().term_at(*group, position.index).is_some_and(|term| term != position.term);
            // The last entry is the recovery's own.
            if is_replaced || node.last_index() <= position.index {
                return Err(broken(format!("{member} lacks the committed entry {position} of {:x}", group.0)));
            }
        }
        Ok(())
    }
}

/// The result of a recovery.
pub struct Recovered {
    pub volume: SimDisk,
    pub incarnation: Incarnation,
    /// The tenants of which no survivor had a copy.
    pub lost: BTreeSet<u64>,
}

/// Recovers to a new volume for the first survivor. Power failures and a full disk interrupt some attempts.
pub fn recover(cluster: &Cluster<Tenants>, survivors: &[NodeId], random: &mut Random) -> Result<Recovered, Violation> {
    let broken = |what| Violation { property: PROPERTY, at: cluster.now(), what };
    let disks: Vec<(NodeId, &SimDisk)> = survivors.iter().filter_map(|id| Some((*id, cluster.disk(*id)?))).collect();
    let fingerprint = || Vec::from_iter(disks.iter().map(|(_, disk)| (disk.bytes_written(), disk.files())));
    let before = fingerprint();
    let open = |(id, disk): &(NodeId, &SimDisk)| {
        let owner = kontiki_log::Identity { cluster_id: 1, member_id: id.0 };
        Survivor::on_disk(Arc::new(SimDisk::clone(disk)), Path::new(MEMBER_DIR), owner)
    };
    let sources: Vec<Survivor> = disks.iter().map(open).collect();

    let volume = SimDisk::new(random.next_u64());
    let output = Output {
        disk: Arc::new(volume.clone()),
        member_dir: MEMBER_DIR.into(),
        cluster_id: 1,
        member_id: survivors[0].0,
        incarnation: Incarnation(random.next_u64() | 1),
        log: kontiki_log::Options { salt: Some(random.next_u64()), ..cluster.plan().log },
        entropy: Arc::new(SeededEntropy::new(random.next_u64())),
        now_ms: 0,
    };
    let reach = |mark| cluster.subject().world().marks.lock().reach(mark);
    let report = loop {
        let fault = random.below(3);
        match fault {
            0 => volume.lose_power_after(random.below(400)),
            1 => volume.full(Some(random.below(1 << 20))),
            _ => {}
        }
        let attempt = recover_tenants(&sources, &output, &mut |_| ());
        // Also after a success, because that promises that everything is durable.
        volume.crash();
        volume.full(None);
        match attempt {
            Ok(report) => break report,
            Err(_) if fault < 2 => reach("tenant restores: recovery interrupted"),
            Err(error) => return Err(broken(error.to_string())),
        }
    };
    if fingerprint() != before {
        return Err(broken("the recovery has changed a survivor's disk".to_owned()));
    }

    let from_others = |from: &usize| *from > 0;
    if report.groups.iter().any(|group| group.state_from.iter().chain(&group.entries_from).any(from_others)) {
        reach("tenant restores: copy of another survivor");
    }
    Ok(Recovered { volume, incarnation: output.incarnation, lost: lost_tenants(&report) })
}

fn lost_tenants(report: &Report) -> BTreeSet<u64> {
    let lost = report.groups.iter().filter(|group| group.outcome == Outcome::Lost);
    let ids = lost.filter_map(|lost| match lost.group {
        Group::Tenant { id, .. } | Group::Unlisted { id, .. } => Some(id),
        Group::Default | Group::Directory => None,
    });
    ids.collect()
}
