//! The rules.

use std::fmt;
use std::time::Duration;

use crate::observation::Condition::{
    self, Abandoned, CutOff, DiskFull, DiskHangs, Hidden, Hung, Silent, Unchecked, Works,
};
use crate::observation::{Group, Observation};
use crate::runbooks::Product;

/// An older observation says nothing about the present.
const AGE_MAX: Duration = Duration::from_secs(10);
/// A sentence names at most so many members.
const NAMED_MAX: usize = 4;

/// With broken links, all sets of voters are tried. For more voters than this, the number to spare is not known.
const TRIED_VOTERS_MAX: usize = 11;

/// The four states of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Nothing is wrong.
    Healthy,
    /// Writes work, but something needs an operator.
    Degraded,
    /// Writes fail, for all keys or for some.
    Down,
    /// Too little could be seen.
    Unknown,
}

impl State {
    /// All of them.
    pub const ALL: [State; 4] = [State::Healthy, State::Degraded, State::Down, State::Unknown];

    /// The word for programs.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            State::Healthy => "healthy",
            State::Degraded => "degraded",
            State::Down => "down",
            State::Unknown => "unknown",
        }
    }
}

/// The action of a health status, for programs. It has the names of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Start so many of these members.
    Start(usize, Vec<String>),
    /// Resume or restart the hung processes of these members.
    Resume(Vec<String>),
    /// Repair the disks of these members.
    Disks(Vec<String>),
    /// Repair the network between these members.
    NetworkBetween(Vec<String>),
    /// Repair the network between these members and all others.
    NetworkOf(Vec<String>),
}

/// An action, in words and for programs.
type Action = (String, Option<Remedy>);

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterHealth {
    /// Its state.
    pub state: State,
    /// What that means for clients, as a sentence.
    pub consequence: String,
    /// What to do first. Empty for a healthy cluster.
    pub action: String,
    /// The same, if it is one of the usual ones.
    pub remedy: Option<Remedy>,
    /// How many more members may fail, whichever they are, before writes stop. `None` if they have, or if it is not known.
    pub spare: Option<usize>,
}

impl fmt::Display for ClusterHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.consequence, if self.action.is_empty() { "" } else { " " }, self.action)
    }
}

/// Judges a cluster.
#[must_use]
pub fn judge(seen: &Observation) -> ClusterHealth {
    let all: Vec<usize> = (0..seen.members.len()).collect();
    let noun = seen.product.noun();
    let health = |state, consequence: &str, (action, remedy): Action, spare| ClusterHealth {
        state,
        consequence: consequence.to_owned(),
        action,
        remedy,
        spare,
    };
    let unknown = |action: String| {
        health(State::Unknown, "Cannot determine whether the cluster is accepting writes.", (action, None), None)
    };
    if seen.age > AGE_MAX {
        return unknown(format!("This status is {} s old: refresh it.", seen.age.as_secs()));
    }
    if seen.among(&all, &[Works, CutOff, DiskHangs, DiskFull]).is_empty() {
        if let Some((action, _)) = seen.repair(&all, Hung) {
            return unknown(action);
        }
        return unknown(format!(
            "No {noun} is responding. Check that the {noun}s are running, and check the addresses and certificates."
        ));
    }
    let stopped = || seen.groups.iter().filter(|group| seen.has_stopped(group));
    if let Some(group) = stopped().find(|group| group.is_vital).or(stopped().next()) {
        let is_total =
            group.is_vital || stopped().count() == seen.groups.iter().filter(|group| !group.is_vital).count();
        let has_reserve =
            group.is_confirmed != Some(false) && seen.among(&group.voters, &[Works, DiskFull]).len() >= quorum(group);
        let consequence = match is_total {
            _ if has_reserve => "Too many disks are full: writes are being rejected, or will be shortly.",
            true => "Writes have stopped.",
            false if seen.product == Product::Etcd => "Writes to some tenants have stopped.",
            false => "Writes to some keys have stopped.",
        };
        return health(State::Down, consequence, seen.revival(group), None);
    }
    if let Some(trouble) = seen.troubles.iter().find(|trouble| trouble.stops_writes) {
        let remedy = seen.repair(&all, DiskFull).and_then(|(_, remedy)| remedy);
        return health(
            State::Down,
            &format!("Writes are being rejected. {}", trouble.what),
            (trouble.action.clone(), remedy),
            None,
        );
    }
    let spare_in = |group: &Group| seen.spare_in(group);
    let unchecked = seen.among(&all, &[Unchecked]);
    if seen.groups.is_empty()
        || !unchecked.is_empty() && seen.groups.iter().any(|it| it.is_confirmed.is_none() && spare_in(it).is_none())
    {
        return unknown(format!(
            "Some {noun}s could not be queried. Check the addresses, certificates and credentials."
        ));
    }
    // `None` is the least, so one group with unseen voters makes the whole number unknown.
    let spare =
        seen.groups.iter().map(spare_in).min().flatten().filter(|_| seen.among(&all, &[Hidden, Unchecked]).is_empty());
    let works = if seen.is_standby { "This read-only standby works" } else { "Writes work" };
    let consequence = match spare {
        None => format!("{works}."),
        Some(0) => format!("{works}, but one more failure could make the cluster unavailable."),
        Some(1) => format!("{works}, and the cluster can tolerate one more {noun} failure."),
        Some(spare) => format!("{works}, and the cluster can tolerate {spare} more {noun} failures."),
    };
    // etcd clients need only one member, and may never reach the others. That must not conceal a known problem.
    let hidden = (seen.product != Product::Etcd || seen.troubles.is_empty()).then_some(Hidden);
    let repair = [Silent, Hung, DiskHangs, DiskFull, CutOff, Abandoned]
        .into_iter()
        .chain(hidden)
        .find_map(|condition| seen.repair(&all, condition));
    match (repair.or_else(|| seen.relink()), seen.troubles.first()) {
        (Some(action), _) => health(State::Degraded, &consequence, action, spare),
        (None, Some(trouble)) => {
            health(State::Degraded, &format!("{consequence} {}", trouble.what), (trouble.action.clone(), None), spare)
        }
        (None, None) if unchecked.is_empty() => health(State::Healthy, &healthy(seen, spare), Action::default(), spare),
        (None, None) => {
            let action = format!("Find out why {} could not be queried.", seen.names(&unchecked, "and"));
            let consequence = format!("{works}, but the health of some {noun}s is unknown.");
            health(State::Unknown, &consequence, (action, None), None)
        }
    }
}

/// The consequence for a cluster in which nothing has failed.
fn healthy(seen: &Observation, spare: Option<usize>) -> String {
    let noun = seen.product.noun();
    let serves = if seen.is_standby { "Read-only standby" } else { "Accepting writes" };
    match spare {
        None => format!("{serves}."),
        Some(0) => format!("{serves}. The cluster cannot tolerate a {noun} failure."),
        Some(1) => format!("{serves}. The cluster can tolerate one {noun} failure."),
        Some(spare) => format!("{serves}. The cluster can tolerate {spare} {noun} failures."),
    }
}

fn quorum(group: &Group) -> usize {
    (group.voters.len() + group.removed_voters) / 2 + 1
}

impl Observation {
    /// Those of these members that are in one of these conditions.
    fn among(&self, members: &[usize], conditions: &[Condition]) -> Vec<usize> {
        members.iter().copied().filter(|member| conditions.contains(&self.members[*member].condition)).collect()
    }

    fn has_stopped(&self, group: &Group) -> bool {
        // A confirmed read shows that a majority is alive, even if it does not answer here. It shows nothing about disks.
        let may_vote: &[Condition] = match group.is_confirmed {
            Some(false) => return true,
            Some(true) => &[Works, CutOff, Silent, Hung, Abandoned, Hidden, Unchecked],
            None => &[Works, Hidden, Unchecked],
        };
        let hangs = !self.among(&group.voters, &[DiskHangs, DiskFull]).is_empty();
        self.among(&group.voters, if hangs { &[Works, Hidden, Unchecked] } else { may_vote }).len() < quorum(group)
    }

    fn is_linked(&self, one: usize, other: usize) -> bool {
        !self.broken_links.contains(&(one, other)) && !self.broken_links.contains(&(other, one))
    }

    /// How many voters may fail. Of those that are left, one must be linked to a majority, to lead them.
    fn spare_in(&self, group: &Group) -> Option<usize> {
        let working = self.among(&group.voters, &[Works]);
        let most = working.len().checked_sub(quorum(group))?;
        if working.iter().all(|one| working.iter().all(|other| self.is_linked(*one, *other))) {
            return Some(most);
        }
        // A set of voters is a number with a bit for each.
        let all = Some(working.len()).filter(|count| *count <= TRIED_VOTERS_MAX).map(|count| (1_u32 << count) - 1)?;
        let has_leader = |left: &u32| {
            let members =
                || working.iter().enumerate().filter(|(bit, _)| left >> bit & 1 == 1).map(|(_, member)| *member);
            members().any(|leader| members().filter(|other| self.is_linked(leader, *other)).count() >= quorum(group))
        };
        let fatal = (0..=all).filter(|left| !has_leader(left)).map(|left| (all ^ left).count_ones() as usize).min()?;
        fatal.checked_sub(1)
    }

    /// What to do about a broken link between members that work, if there is one.
    fn relink(&self) -> Option<Action> {
        let pair = self
            .broken_links
            .iter()
            .map(|(one, other)| [*one, *other])
            .find(|pair| self.among(pair, &[Works]).len() == 2)?;
        Some((
            format!("Check the network between {}.", self.names(&pair, "and")),
            Some(Remedy::NetworkBetween(self.list(&pair))),
        ))
    }

    /// What gives a group its majority back. No change of members can, because that needs the majority.
    fn revival(&self, group: &Group) -> Action {
        let absent = self.among(&group.voters, &[Silent, Hung, Abandoned, Unchecked]);
        let hanging = self.among(&group.voters, &[DiskHangs, DiskFull]);
        let (needed, answering) = (quorum(group), group.voters.len() - absent.len());
        if needed > group.voters.len() {
            return (format!("Too many of the voters have been removed: {}.", self.recovery), None);
        }
        if answering >= needed {
            // Enough members run. Either their disks or their connections keep them from being a majority.
            let running = self.among(&group.voters, &[Works, CutOff, DiskHangs, DiskFull, Hidden]);
            let network = || {
                (
                    format!("Check the network between {}.", self.names(&running, "and")),
                    Some(Remedy::NetworkBetween(self.list(&running))),
                )
            };
            return self
                .repair(&group.voters, DiskHangs)
                .or_else(|| self.repair(&group.voters, DiskFull))
                .filter(|_| answering - hanging.len() < needed)
                .unwrap_or_else(network);
        }
        // A hung process cannot be started, and it still has its data.
        if let Some(action) = self.repair(&absent, Hung) {
            return action;
        }
        let start = match needed - answering {
            missing if missing == absent.len() => self.names(&absent, "and"),
            1 => self.names(&absent, "or"),
            missing => format!("{missing} of {}", self.names(&absent, "and")),
        };
        let words = format!("Start {start}. If the data is permanently lost, {}.", self.recovery);
        (words, Some(Remedy::Start(needed - answering, self.list(&absent))))
    }

    /// What to do about those of these members that are in a condition, if there are any.
    fn repair(&self, members: &[usize], condition: Condition) -> Option<Action> {
        let members = Some(self.among(members, &[condition])).filter(|members| !members.is_empty())?;
        let (names, list) = (self.names(&members, "and"), self.list(&members));
        Some(match condition {
            Silent => (format!("Start {names}."), Some(Remedy::Start(list.len(), list))),
            Hung => {
                let verb = if members.len() == 1 { "is" } else { "are" };
                let words = format!("Resume or restart {names}, which {verb} running but not responding.");
                (words, Some(Remedy::Resume(list)))
            }
            DiskHangs => (format!("Check the disk of {names}."), Some(Remedy::Disks(list))),
            DiskFull => (format!("Free up disk space on {names}."), Some(Remedy::Disks(list))),
            CutOff => (
                format!("Check the network between {names} and the rest of the cluster."),
                Some(Remedy::NetworkOf(list)),
            ),
            Abandoned => (
                format!("Add a replacement for {names}. If you have already done so, wait for the replicas to move."),
                None,
            ),
            Hidden => (format!("Find out why clients cannot reach {names} at the advertised client address."), None),
            Works | Unchecked => return None,
        })
    }

    fn list(&self, members: &[usize]) -> Vec<String> {
        members.iter().map(|member| self.members[*member].name.clone()).collect()
    }

    fn names(&self, members: &[usize], last_word: &str) -> String {
        let mut names = self.list(members);
        names.sort_by_key(|name| (name.len(), name.clone())); // so that 9 comes before 10
        names.truncate(NAMED_MAX);
        names.extend((members.len() > NAMED_MAX).then(|| format!("{} more", members.len() - NAMED_MAX)));
        match names.split_last() {
            Some((last, others @ [_, ..])) => format!("{} {last_word} {last}", others.join(", ")),
            _ => names.concat(),
        }
    }
}
