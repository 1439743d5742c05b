//! Giving a replica its Raft core: at the start of the process, and again after a corrupt replica was repaired.

use std::sync::Arc;

use kontiki_log::Recovered;
use kontiki_raft::planted::planted;
use kontiki_raft::{Configuration, GroupId, HardState, Incarnation, Index, Input, LogPosition, Node, Start, Term};

use crate::bug;
use crate::engine::Engine;
use crate::entry::{self, Payload};
use crate::error::{Corruption, EngineError};
use crate::group::Group;
use crate::machine::StateMachine;
use crate::repair::Repair;
use crate::repair::accept::term_at;
use crate::replica::{Origin, Replica};

/// What the engine needs to add a replica, apart from its state machine.
#[derive(Clone, Debug)]
pub struct GroupStart {
    /// The group.
    pub group: GroupId,
    /// The first members. Used only if the state machine has no checkpoint yet.
    pub configuration: Arc<Configuration>,
    /// Identifies the present contents of this member's disk, so that a member that lost its disk is noticed. `None`
    /// turns this off.
    pub incarnation: Option<Incarnation>,
    /// Seed for random numbers. It must be different at each start.
    pub seed: u64,
    /// True if a quorum is lost for good, and this replica should continue alone; see [`Input::ForceNewCluster`].
    pub force_new_cluster: bool,
}

/// The log of a group that it does not know.
const NOTHING: Recovered = Recovered {
    hard_state: HardState { term: Term(0), voted_for: None },
    compacted: LogPosition::START,
    runs: Vec::new(),
    last: Index(0),
    gaps: Vec::new(),
};

/// The result of giving a replica its core.
pub(super) enum Started<S: StateMachine> {
    /// The replica takes part in its group.
    Running,
    /// The replica is corrupt, and takes no part until it is repaired.
    Corrupt(Box<Replica<S>>, Corruption),
}

/// What a start must know about the entries in a log.
#[derive(Default)]
struct Scanned {
    /// The configurations with their indexes, oldest first.
    configurations: Vec<(Index, Arc<Configuration>)>,
    /// The last empty entry that is not the first of its term, or zero.
    seal: Index,
}

impl<S: StateMachine> Engine<S> {
    /// Adds a replica with its recovered log and the checkpoint of its state machine. A corrupt replica takes no part
    /// in its group until it is repaired ([`Engine::is_mending`]).
    ///
    /// # Errors
    /// If the log is missing although there is a checkpoint, or if it cannot be read.
    ///
    /// # Panics
    /// If the group was already added, or [was removed](Engine::was_removed).
    pub fn add_group(
        &mut self,
        start: GroupStart,
        recovered: Option<Recovered>,
        machine: S,
    ) -> Result<(), EngineError> {
        let GroupStart { group, configuration, incarnation, seed, force_new_cluster } = start;
        self.assert_is_new(group);
        if force_new_cluster {
            self.forget_lineage(group);
        }
        let checkpoint = machine.checkpointed();
        if recovered.is_none() && (checkpoint.position.index > Index(0) || machine.state_lost()) {
            return Err(EngineError::LogLost { group: group.0, checkpoint: checkpoint.position.index.0 });
        }
        if let Some(recovered) = recovered {
            self.connect(group, &recovered, checkpoint.position);
        }
        let replica = Replica::new(group, Origin { configuration, incarnation, seed }, machine);
        replica.drop_what_is_saved(&mut self.shared.log);
        let at_checkpoint = checkpoint.configuration;
        let at_applied =
            if at_checkpoint.voters.is_empty() { Arc::clone(&replica.origin.configuration) } else { at_checkpoint };
        if let Started::Corrupt(mut replica, corruption) = self.start_core(replica)? {
            if corruption == Corruption::State {
                replica.lose_state()?;
            }
            let newest = self.newest_configuration(group).unwrap_or_else(|| Arc::clone(&at_applied));
            let repair = Repair::new(*replica, newest, at_applied, force_new_cluster, &self.shared);
            tracing::warn!(
                group = group.0,
                "a replica is corrupt and will not participate in its group until it is repaired"
            );
            self.repairs.insert(group, repair);
        } else if force_new_cluster {
            self.with(group, |group, shared| group.input(shared, Input::ForceNewCluster))?;
        }
        Ok(())
    }

    /// Adds a replica whose state machine could not be opened, as if it had been [halted](crate::Orders::halt). Its log
    /// stays as it is, and [`GroupStart::force_new_cluster`] has no effect.
    ///
    /// # Panics
    /// If the group was already added, or [was removed](Engine::was_removed).
    pub fn add_halted_group(&mut self, start: GroupStart, machine: S) {
        let GroupStart { group, configuration, incarnation, seed, .. } = start;
        self.assert_is_new(group);
        let newest = self.newest_configuration(group).unwrap_or_else(|| Arc::clone(&configuration));
        let origin = Origin { configuration: Arc::clone(&configuration), incarnation, seed };
        let mut repair = Repair::new(Replica::new(group, origin, machine), newest, configuration, false, &self.shared);
        repair.halt();
        self.repairs.insert(group, repair);
    }

    fn assert_is_new(&self, group: GroupId) {
        assert!(
            self.groups.place(group).is_none() && !self.repairs.contains_key(&group),
            "group {group} was already added"
        );
        assert!(!self.was_removed(group), "group {group} was removed");
    }

    /// Makes the log fit the checkpoint. A crash after a snapshot was installed, but before the log was reset, leaves a
    /// checkpoint that the log does not contain. The log is then emptied, and begins after the checkpoint.
    fn connect(&mut self, group: GroupId, recovered: &Recovered, checkpoint: LogPosition) {
        let begins_behind = recovered.compacted.index > checkpoint.index;
        if !begins_behind && term_at(recovered, checkpoint.index) != Some(checkpoint.term) {
            self.shared.log.reset(group, checkpoint);
        }
    }

    /// Gives a replica its core, which starts from the log. Returns the replica if it is corrupt: entries are lost, or
    /// the log begins after the state.
    pub(super) fn start_core(&mut self, replica: Replica<S>) -> Result<Started<S>, EngineError> {
        self.start_core_as(replica, None)
    }

    /// `stands_first` says whether this replica of a new group is the one that leads or stands for election first, if that
    /// is settled. The others leave it time, however many groups there are.
    pub(super) fn start_core_as(
        &mut self,
        mut replica: Replica<S>,
        stands_first: Option<bool>,
    ) -> Result<Started<S>, EngineError> {
        let id = replica.id;
        let recovered = self.shared.log.recovered(id).unwrap_or(NOTHING);
        if let Some(corruption) = missing_entries(&recovered, replica.applied.index) {
            return Ok(Started::Corrupt(Box::new(replica), corruption));
        }
        let before = replica.applied.index.previous();
        if planted(bug::LAST_ENTRY_APPLIED_AGAIN)
            && let Some(term) = term_at(&recovered, before)
        {
            replica.applied = LogPosition { term, index: before };
        }
        let Scanned { configurations, seal } = match self.scan(id, recovered.compacted.index, recovered.last) {
            Ok(scanned) => scanned,
            Err(error) => {
                let corruption = error.corruption().ok_or(error)?;
                if let Corruption::Entries(first, last) = corruption {
                    self.shared.log.lose(id, first, last);
                }
                return Ok(Started::Corrupt(Box::new(replica), corruption));
            }
        };
        let node = Node::new(Start {
            id: self.shared.id,
            incarnation: replica.origin.incarnation,
            hard_state: recovered.hard_state,
            compacted: recovered.compacted,
            configuration: configuration_in_force(&replica, &configurations),
            configurations,
            runs: recovered.runs.into(),
            last: recovered.last,
            applied: replica.applied.index,
            seed: replica.origin.next_seed(),
            settings: Arc::clone(&self.shared.raft),
        });
        let place = self.groups.insert(Group::new(replica, node).with_seal(seal));
        if let Some(slot) = self.groups.at(place).filter(|_| stands_first == Some(false)) {
            slot.rest.campaigned = Some(recovered.hard_state.term);
        }
        if stands_first.is_some() || !self.quiesces_until_election(place) {
            self.touch(place);
        }
        Ok(Started::Running)
    }

    /// Reads the entries after `compacted`.
    fn scan(&self, group: GroupId, compacted: Index, last: Index) -> Result<Scanned, EngineError> {
        let (mut found, mut term) = (Scanned::default(), None);
        let mut next = compacted.next();
        while next <= last {
            for entry in self.shared.log.entries(group, next, last, self.shared.settings.apply_bytes_max)? {
                next = entry.index.next();
                match entry::decode(&entry.payload) {
                    Ok(Payload::Configuration(members)) => found.configurations.push((entry.index, Arc::new(members))),
                    Ok(Payload::Blank) if term == Some(entry.term) => found.seal = entry.index,
                    Ok(Payload::Blank | Payload::Command(_)) | Err(_) => {}
                }
                term = Some(entry.term);
            }
        }
        Ok(found)
    }

    /// The newest configuration among all readable entries of a log.
    fn newest_configuration(&self, group: GroupId) -> Option<Arc<Configuration>> {
        let log = &self.shared.log;
        let whole_until = |index| log.gaps(group).iter().find(|gap| gap.last >= index).map(|gap| (gap.first, gap.last));
        let (mut next, last, mut newest) = (log.first(group), log.last(group), None);
        while next <= last {
            let until = match whole_until(next) {
                Some((first, last)) if first <= next => {
                    next = last.next();
                    continue;
                }
                Some((first, _)) => first.previous(),
                None => last,
            };
            match self.scan(group, next.previous(), until) {
                Ok(mut found) => newest = found.configurations.pop().map(|(_, configuration)| configuration).or(newest),
                Err(error) => {
                    tracing::debug!(group = group.0, %error, "cannot read some configuration entries from the log")
                }
            }
            next = until.next();
        }
        newest
    }
}

/// The entries that are missing if the replica cannot start: lost ones, or the last one before the log if the state
/// does not contain it.
fn missing_entries(recovered: &Recovered, applied: Index) -> Option<Corruption> {
    let compacted = recovered.compacted.index;
    if compacted > applied {
        return Some(Corruption::Entries(compacted, compacted));
    }
    recovered.gaps.first().map(|gap| Corruption::Entries(gap.first, gap.last))
}

/// The configuration at the last applied entry.
fn configuration_in_force<S: StateMachine>(
    replica: &Replica<S>,
    configurations: &[(Index, Arc<Configuration>)],
) -> Arc<Configuration> {
    let in_log = configurations.iter().rev().find(|(index, _)| *index <= replica.applied.index);
    let checkpoint = replica.machine.checkpointed().configuration;
    match in_log {
        Some((_, configuration)) => Arc::clone(configuration),
        None if checkpoint.voters.is_empty() => Arc::clone(&replica.origin.configuration),
        None => checkpoint,
    }
}
