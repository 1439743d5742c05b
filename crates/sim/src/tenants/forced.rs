//! All members but one are lost in the middle of their work, and that one continues with `--force-new-cluster`.

use kontiki_raft::{GroupId, NodeId};

use super::subject::Tenants;
use crate::cluster::Cluster;
use crate::observation::Violation;
use crate::script::{Action, Target};

/// Forces a founder that runs and has a copy of every tenant that it knows. Returns false if there is none at present.
///
/// What only the lost members had is forgotten. The survivor must keep every revision that it has shown and written, and all other properties hold
/// again for what is acknowledged from now on.
pub fn force(cluster: &mut Cluster<Tenants>) -> Result<bool, Violation> {
    let victim = cluster.subject().victim;
    let is_fit = |id: &NodeId| {
        // Faults may have corrupted such a member unnoticed, and nobody would be left to repair it.
        if *id == victim || cluster.plan().damageable.contains(&id.0) {
            return false;
        }
        let world = cluster.subject().world();
        let Some(resident) = world.residents.get(id) else { return false };
        // A restored tenant begins at one member, and is lost with it until it has been copied.
        let has_copy = |tenant: u64| {
            let members = resident.host.replica(tenant).configuration;
            members.is_voter(*id) && members.attributes(*id).incarnation.is_some()
        };
        resident.host.records().iter().all(|record| has_copy(record.id)) && resident.host.has_fences()
    };
    let Some(survivor) = (1..=cluster.plan().founders).map(NodeId).find(is_fit) else { return Ok(false) };
    let checked = cluster.subject().world().check();
    checked.map_err(|(property, what)| Violation { property, at: cluster.now(), what })?;

    let members = cluster.subject().world().roster.borrow().configuration.members();
    for member in members.into_iter().chain([victim]).filter(|id| *id != survivor) {
        cluster.subject().world().remove(member);
        cluster.act(&Action::Crash(Target::Member(member.0)))?;
    }
    // A member applies what the others have committed, even if its own disk hangs. Only the lost members have these entries then.
    let is_durable = |tenant: u64| {
        let node = cluster.engine(survivor).and_then(|engine| engine.node(GroupId(tenant)));
        node.is_none_or(|node| node.applied() <= node.durable_index())
    };
    cluster.subject().world().shown.retain(|(member, tenant), _| *member != survivor || is_durable(*tenant));
    cluster.act(&Action::Kill(Target::Member(survivor.0)))?;
    {
        let mut world = cluster.subject().world();
        world.forced = Some(survivor);
        let history = std::mem::take(&mut world.history);
        world.values_before_force.extend(history.into_iter().filter_map(super::clients::written_value));
        world.created.clear();
        world.ended.clear();
        // Revisions that the survivor lacks are used again, so a backup with such a revision may be from before or after now.
        world.written.clear();
        world.marks.lock().reach("tenant restores: cluster forced");
    }
    cluster.act(&Action::Start(Target::Member(survivor.0)))?;
    Ok(true)
}
