//! The commands that a run refuses, with the reasons.

use kontiki_raft::GroupId;
use kontiki_sim::{Action, Target};

use super::{Run, membership};
use crate::clients;
use crate::command::{Call, Command, Request};
use crate::registers::SPLIT;
use crate::scenario::Variant;

impl Run {
    /// Refuses what could have no effect, with the reason.
    pub(super) fn check(&self, command: &Command) -> Result<(), String> {
        let exists = |target: &Target| match self.cluster.resolve(*target) {
            Some(_) => Ok(()),
            None => Err(match target {
                Target::Leader => "there is currently no leader".to_owned(),
                Target::Member(id) => format!("there is no member n{id}"),
                Target::Follower(_) => "there is currently no follower".to_owned(),
            }),
        };
        self.check_limits(command)?;
        match command {
            Command::Action(Action::Wipe(target)) => {
                exists(target)?;
                let id = self.cluster.resolve(*target).filter(|id| !self.cluster.can_wipe(*id));
                id.map_or(Ok(()), |id| {
                    Err(format!("cannot wipe {id}'s disk now: replacing the member requires a leader and a majority"))
                })
            }
            Command::Action(action) => {
                // The words of an action contain its members.
                let text = action.to_string();
                let mut words = text.split_whitespace().skip(1);
                words.try_for_each(|word| match format!("0 crash {word}").parse::<kontiki_sim::Script>() {
                    Ok(script) => match script.lines.first().map(|line| &line.action) {
                        Some(Action::Crash(target)) => exists(target),
                        _ => Ok(()),
                    },
                    Err(_) => Ok(()),
                })
            }
            Command::Link(from, to, _) => exists(from).and(exists(to)),
            Command::Drop(id) | Command::Hold(id) | Command::Deliver(id) => {
                let Some(frame) = self.cluster.frames().into_iter().find(|frame| frame.id == *id) else {
                    return Err(format!("message {id} is not in flight"));
                };
                let is_raft = matches!(frame.frame, kontiki_transport::Frame::Raft { .. });
                if matches!(command, Command::Hold(_)) && !is_raft {
                    return Err("only Raft protocol messages can be held".to_owned());
                }
                Ok(())
            }
            Command::Request(request) if !(1..=self.scenario.recipe.groups).contains(&request.group) => {
                Err(format!("there is no group {}", request.group))
            }
            Command::Request(request) => exists(&request.member),
            Command::Clients(_) => Ok(()),
        }
    }

    /// Refuses what this cluster cannot do, or would not survive. This also holds for the steps of a recipe.
    pub(super) fn check_limits(&self, command: &Command) -> Result<(), String> {
        match command {
            Command::Action(Action::Wipe(_) | Action::Members(_) | Action::Transfer(_))
                if !self.scenario.is_uniform() =>
            {
                Err("this command requires a cluster in which every member belongs to every group".to_owned())
            }
            Command::Action(Action::Wipe(target)) => {
                let Some(id) = self.cluster.resolve(*target) else { return Ok(()) };
                // Until a member with a new disk is replaced, it counts as lost, however long ago that was.
                let keeps_majority = |group: GroupId| {
                    let (voters, fit) = (&membership(self, group).voters, self.cluster.fit_members(group));
                    2 * voters.iter().filter(|voter| **voter != id && fit.contains(voter)).count() > voters.len()
                };
                if self.groups().into_iter().all(keeps_majority) {
                    return Ok(());
                }
                Err(format!(
                    "cannot wipe {id}'s disk: a majority of the voters must keep their data, or the cluster could only \
                     be recovered from a backup"
                ))
            }
            Command::Request(Request { key, call: Call::Write(at), .. })
                if key == SPLIT && self.scenario.variant == Variant::Ranges =>
            {
                let ranges = &clients::of(&self.clients).ranges;
                let half = self.scenario.upper_half(ranges.group_of(at));
                if ranges.begins_at(at) {
                    Err(format!("a range already starts at {at}"))
                } else if half.0 > 2 * self.scenario.recipe.groups || ranges.iter().any(|(_, group)| group == half) {
                    Err("in the playground, each initial range can be split only once".to_owned())
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
    }
}
