//! Keeps a command out of the log until every member can decode it.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::level::Support;
use kontiki_raft::NodeId;

use crate::call_error::CallError;
use crate::description::Description;
use crate::restrictions::{Restrictions, description_of};
use crate::typed::group::Group;
use crate::typed::machine::StateMachine;
use crate::versions::Versions;

/// How often a command checks the level while it waits for a rise.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn restrictions(versions: &Versions) -> Arc<Restrictions> {
    versions.restrictions.get(&versions.levels, &versions.own)
}

/// The members that keep a command from being supported.
#[derive(Default)]
struct Obstacles {
    outdated: Vec<NodeId>,
    holding: Vec<NodeId>,
    unreachable: Vec<NodeId>,
}

impl Obstacles {
    fn of<M: StateMachine>(versions: &Versions, command: &M::Command) -> Obstacles {
        let own = Description::decode(&versions.own).expect("this process has encoded it");
        let mut obstacles = Obstacles::default();
        for member in versions.levels.status().members {
            let mut restrictions = Restrictions::default();
            if let Some(reader) = description_of(&member) {
                restrictions.add(&own, &reader);
            }
            if member.support == Support::Silent || restrictions.violation(M::VERSION, command).is_some() {
                obstacles.outdated.push(member.id);
            } else if !member.is_reachable {
                obstacles.unreachable.push(member.id);
            }
            obstacles.holding.extend(member.is_held().then_some(member.id));
        }
        obstacles
    }

    fn into_error(self, what: &str) -> CallError {
        let step = |members: &[NodeId], before: &str, after: &str| {
            let names: Vec<String> = members.iter().map(|member| format!("member {}", member.0)).collect();
            (!names.is_empty()).then(|| format!("{before} {}{after}", names.join(", ")))
        };
        let steps = [
            step(&self.outdated, "upgrade", ""),
            step(&self.holding, "restart", " without Builder::hold_feature_level"),
            step(&self.unreachable, "start or remove", " (not responding)"),
        ];
        let steps: Vec<String> = steps.into_iter().flatten().collect();
        let advice = if steps.is_empty() { "run the same release on all members".to_owned() } else { steps.join("; ") };
        let mut members = [self.outdated, self.holding, self.unreachable].concat();
        members.sort_unstable();
        members.dedup();
        CallError::NotSupported { reason: format!("the cluster does not support {what} yet: {advice}"), members }
    }
}

/// # Upgrades
impl<M: StateMachine> Group<M> {
    /// Whether all members are known to support a command, so that proposing it does not fail with
    /// [`CallError::NotSupported`]. Use this to offer a new feature only once an upgrade has finished.
    #[must_use]
    pub fn supports(&self, command: &M::Command) -> bool {
        restrictions(self.versions()).violation(M::VERSION, command).is_none()
    }

    pub(super) fn versions(&self) -> &Versions {
        &self.caller.context.common.versions
    }

    /// Fails unless every member can decode a command.
    pub(super) async fn check_support(&self, command: &M::Command, deadline: Duration) -> Result<(), CallError> {
        let restrictions = restrictions(self.versions());
        if !self.knows(&restrictions) || restrictions.violation(M::VERSION, command).is_some() {
            // In a box, because every call would otherwise carry this rare future.
            Box::pin(self.until_supported(command, deadline)).await?;
        }
        Ok(())
    }

    fn knows(&self, restrictions: &Restrictions) -> bool {
        // If the group is missing, the proposal itself reports that.
        restrictions.are_known(None)
            || self.caller.status().map_or(true, |status| restrictions.are_known(status.leader))
    }

    /// Waits until the members' answers show what may be proposed.
    async fn until_known(&self, deadline: Duration) -> Result<(), CallError> {
        let context = &self.caller.context;
        while !self.knows(&restrictions(self.versions())) {
            // After a read, a node that has just started or joined knows the members, and that it can reach the leader.
            self.caller.read_state(deadline, |_| ()).await?;
            if self.knows(&restrictions(self.versions())) {
                break;
            }
            context.pause(POLL_INTERVAL).await;
            if context.clock.now() >= deadline {
                return Err(CallError::Unavailable);
            }
        }
        Ok(())
    }

    async fn until_supported(&self, command: &M::Command, deadline: Duration) -> Result<(), CallError> {
        let context = &self.caller.context;
        self.until_known(deadline).await?;
        let deadline = deadline.min(context.clock.now() + 2 * context.settings.election_timeout);
        loop {
            let Some(what) = restrictions(self.versions()).violation(M::VERSION, command) else { return Ok(()) };
            let obstacles = Obstacles::of::<M>(self.versions(), command);
            // Otherwise the level is about to rise.
            if !obstacles.outdated.is_empty() || !obstacles.holding.is_empty() || context.clock.now() >= deadline {
                return Err(obstacles.into_error(&what));
            }
            context.pause(POLL_INTERVAL).await;
        }
    }

    /// Whether results of another version of the application have the same encoding as this one's.
    pub(super) fn reads_results_of(&self, version: u16) -> bool {
        let versions = self.versions();
        let own = Description::decode(&versions.own).expect("this process has encoded it");
        let earlier = versions.releases.iter().filter_map(|release| Description::decode(release));
        let members = versions.levels.status().members;
        let mut known = earlier.chain(members.iter().filter_map(description_of));
        known.find(|other| other.version == version).is_some_and(|other| own.result_conflict(&other).is_none())
    }
}
