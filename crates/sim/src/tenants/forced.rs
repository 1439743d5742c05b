//! The quorum is lost in the middle of the members' work. One member continues alone: with `--force-new-cluster`, or with
//! a volume that `kontiki recover` has made from the disks of several survivors.

use kontiki_raft::{GroupId, NodeId};

use super::subject::Tenants;
use super::survivors::{self, Holdings};
use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::random::{purpose, stream};
use crate::script::{Action, Target};

/// Lets one member continue alone. Returns false if none is fit for that at present.
///
/// What only the lost members had is forgotten. The member must keep every revision that a survivor has shown and written, and all other
/// properties hold again for what is acknowledged from now on.
pub fn force(cluster: &mut Cluster<Tenants>) -> Result<bool, Violation> {
    let mut random = stream(cluster.plan().seed, purpose::PLAN, 2);
    let is_merged = !random.one_in(3);
    let victim = cluster.subject().victim;
    // Faults may have corrupted any other member unnoticed, and nobody would be left to repair it.
    let is_sound = |id: &NodeId| *id != victim && !cluster.plan().damageable.contains(&id.0);
    let is_fit = |id: &NodeId| {
        let world = cluster.subject().world();
        let Some(resident) = world.residents.get(id) else { return false };
        // A restored tenant begins at one member, and is lost with it until it has been copied.
        let has_copy = |tenant: u64| !resident.host.replica(tenant).configuration.voters.is_empty();
        is_merged || resident.host.records().iter().all(|record| has_copy(record.id))
    };
    let candidates: Vec<NodeId> = (1..=cluster.plan().founders).map(NodeId).filter(is_sound).filter(is_fit).collect();
    if candidates.is_empty() {
        return Ok(false);
    }
    let member = candidates[random.below(candidates.len() as u64) as usize];
    let others = cluster.ids().into_iter().filter(|id| is_merged && *id != member && !random.one_in(3));
    let survivors: Vec<NodeId> = [member].into_iter().chain(others).collect();
    let sound: Vec<NodeId> = survivors.iter().copied().filter(is_sound).collect();
    forget_shown_before_crashes(cluster);
    let holdings = Holdings::of(cluster, &sound);
    let checked = cluster.subject().world().check();
    checked.map_err(|(property, what)| Violation { property, at: cluster.now(), what })?;

    let members = cluster.subject().world().roster.borrow().configuration.members();
    for other in members.into_iter().chain([victim]).filter(|id| *id != member) {
        cluster.subject().world().remove(other);
        cluster.act(&Action::Crash(Target::Member(other.0)))?;
    }
    // A member applies what the others have committed, even if its own disk hangs. Only the lost members have these entries then.
    let is_durable = |tenant: u64| {
        let node = cluster.engine(member).and_then(|engine| engine.node(GroupId(tenant)));
        node.is_none_or(|node| node.applied() <= node.durable_index())
    };
    cluster.subject().world().shown.retain(|(shown_by, tenant), _| *shown_by != member || is_durable(*tenant));
    cluster.act(&Action::Kill(Target::Member(member.0)))?;
    forget_history(cluster, member);

    if !is_merged {
        cluster.act(&Action::Start(Target::Member(member.0)))?;
        return Ok(true);
    }
    let recovered = survivors::recover(cluster, &survivors, &mut random)?;
    {
        let mut world = cluster.subject().world();
        world.recovered = Some(recovered.incarnation);
        world.lost = recovered.lost;
        world.created.clone_from(&holdings.tenants);
        world.surviving_revisions.clone_from(&holdings.revisions);
    }
    cluster.mount(member, Some(recovered.volume), "recover")?;
    cluster.act(&Action::Start(Target::Member(member.0)))?;
    holdings.check(cluster, member)?;
    Ok(true)
}

/// A member can show entries that only the others have synced, and lose them in a crash. It gets them back before it serves again,
/// but not if the others are lost first.
fn forget_shown_before_crashes(cluster: &Cluster<Tenants>) {
    let mut world = cluster.subject().world();
    let mut shown = std::mem::take(&mut world.shown);
    shown.retain(|(member, tenant), revision| {
        world.residents.get(member).is_none_or(|resident| resident.host.replica(*tenant).revision >= *revision)
    });
    world.shown = shown;
}

/// Begins a new history for the checks.
fn forget_history(cluster: &Cluster<Tenants>, member: NodeId) {
    let mut world = cluster.subject().world();
    world.forced = Some(member);
    world.recoveries += 1;
    let removed = world.roster.borrow().removed.clone();
    world.former_members = removed;
    let history = std::mem::take(&mut world.history);
    world.values_before_force.extend(history.into_iter().filter_map(super::clients::written_value));
    world.created.clear();
    world.ended.clear();
    // Revisions that the member lacks are used again, so a backup with such a revision may be from before or after now.
    world.written.clear();
    world.roles.clear();
    world.marks.lock().reach("tenant restores: cluster forced");
}
