//! What the seed of a walk decides before it begins: the group, its settings, and the kinds of faults.

use kontiki_raft::{Attributes, Configuration, Lease, NodeId, Settings};

use super::random::Randomness;
use crate::cluster::{Beginning, life};

/// The number of members in each walk. Some of them wait to be added.
pub const MEMBERS: u64 = 7;

/// Everything about a walk except its actions.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub configuration: Configuration,
    pub settings: Settings,
    /// One member with other settings, as in the middle of an upgrade.
    pub other_settings: Option<(NodeId, Settings)>,
    pub lives: bool,
    pub applies_at_once: bool,
    pub faults: Faults,
    /// How much slower the slowest clock can be than the fastest, in thousandths. Leases need to know this. None if
    /// there is no limit.
    pub drift: Option<u32>,
    /// The speed of each clock: thousandths of a tick in one unit of time.
    pub rates: Vec<u64>,
}

/// The kinds of faults in a walk. No walk has all of them, because some hide others.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    /// In percent of all packets.
    pub loss: usize,
    pub repetition: usize,
    pub delay: usize,
    pub slow_disks: bool,
    pub crashes: bool,
    pub wipes: bool,
    pub cuts: bool,
    pub pauses: bool,
    pub snapshots: bool,
    pub changes: bool,
}

impl Plan {
    pub fn new(seed: u64) -> Plan {
        let mut random = Randomness::new(seed);
        let settings = settings(&mut random);
        let lives = random.percent(60);
        let bound = lives && random.percent(70);
        let drift = random.percent(40).then(|| random.of(&[0, 100, 250]));
        let rates = (0..MEMBERS).map(|_| 1000 - random.below(drift.unwrap_or(0) as usize + 1) as u64).collect();
        let faults = Faults {
            loss: random.of(&[0, 5, 20]),
            repetition: random.of(&[0, 5, 10]),
            delay: random.of(&[0, 5, 20]),
            slow_disks: random.one_in(2),
            crashes: !random.one_in(4),
            wipes: lives && random.one_in(2),
            cuts: !random.one_in(3),
            pauses: random.one_in(3),
            snapshots: !random.one_in(3),
            changes: !random.one_in(5),
        };
        let other_settings = random.one_in(6).then(|| {
            let other = Settings { pre_vote: !settings.pre_vote, ..settings };
            (NodeId(1 + random.below(5) as u64), other)
        });
        let configuration = configuration(&mut random, drift, bound, &settings);
        let applies_at_once = !random.one_in(3);
        Plan { seed, configuration, settings, other_settings, lives, applies_at_once, faults, drift, rates }
    }

    pub fn beginning(&self) -> Beginning {
        Beginning {
            configuration: self.configuration.clone(),
            settings: self.settings,
            seed: self.seed,
            lives: self.lives,
        }
    }

    /// The commands with which a script begins like this walk.
    pub fn script(&self) -> String {
        let ids = |list: &[NodeId]| list.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join("/");
        let Configuration { voters, outgoing, learners, lease, .. } = &self.configuration;
        let yes = |set: bool| if set { "yes" } else { "no" };
        let mut members = ids(voters);
        if !outgoing.is_empty() {
            members = format!("{}-{members}", ids(outgoing));
        }
        if !learners.is_empty() {
            members += &format!(".{}", ids(learners));
        }
        let settings = |settings: &Settings| {
            format!(
                "timeout={} heartbeat={} prevote={} quorumcheck={} atonce={} batch={} inflight={} window={} uncommitted={}",
                settings.election_timeout_ticks,
                settings.heartbeat_interval_ticks,
                yes(settings.pre_vote),
                yes(settings.check_quorum),
                yes(settings.tell_commit_at_once),
                settings.append_bytes_max,
                settings.inflight_messages_max,
                settings.inflight_bytes_max,
                settings.uncommitted_bytes_max
            )
        };
        let bound = self.configuration.attributes.iter().any(|(_, attributes)| attributes.incarnation.is_some());
        let lives = match (self.lives, bound) {
            (true, true) => " incarnations=bound",
            (true, false) => " incarnations=yes",
            (false, _) => "",
        };
        let lease = lease.map_or(String::new(), |lease| format!(" lease={}/{}", lease.ticks, lease.drift_permille));
        let priorities: Vec<String> = self
            .configuration
            .attributes
            .iter()
            .filter(|(_, attributes)| attributes.priority != Attributes::PRIORITY)
            .map(|(id, attributes)| format!("{}@{}", id.0, attributes.priority))
            .collect();
        let priorities =
            if priorities.is_empty() { String::new() } else { format!(" priorities={}", priorities.join("/")) };
        let apply = if self.applies_at_once { "" } else { " apply=manual" };
        let mut text = format!(
            "cluster members={members}{lives}{lease}{priorities}{apply} delivery=manual seed={} {}\n",
            self.seed,
            settings(&self.settings)
        );
        for id in (1..=MEMBERS).map(NodeId).filter(|id| !self.configuration.is_member(*id)) {
            text += &format!("join {} seed={}\n", id.0, self.seed);
        }
        if let Some((id, other)) = &self.other_settings {
            text += &format!("settings {} {}\n", id.0, settings(other));
        }
        text
    }
}

fn settings(random: &mut Randomness) -> Settings {
    Settings {
        election_timeout_ticks: 8 + random.below(8) as u32,
        heartbeat_interval_ticks: 1 + random.below(2) as u32,
        pre_vote: !random.one_in(4),
        check_quorum: !random.one_in(4),
        tell_commit_at_once: !random.one_in(3),
        append_bytes_max: 1 + random.below(4) as u64,
        inflight_messages_max: 1 + random.below(4),
        inflight_bytes_max: 2 + random.below(12) as u64,
        uncommitted_bytes_max: 20,
    }
}

/// Groups of three to seven members. Some have learners, and some are in the middle of a change.
fn configuration(random: &mut Randomness, drift: Option<u32>, bound: bool, settings: &Settings) -> Configuration {
    let ids = |range: std::ops::RangeInclusive<u64>| range.map(NodeId).collect::<Vec<_>>();
    let (voters, outgoing, learners) = match random.below(10) {
        0 => (ids(1..=2), vec![], vec![]),
        1 => (ids(1..=4), vec![], vec![]),
        2 => (ids(1..=5), vec![], ids(6..=6)),
        3 => (ids(1..=3), vec![], ids(4..=5)),
        4 => (ids(3..=5), ids(1..=3), vec![]),
        5 => (ids(1..=7), vec![], vec![]),
        6 => (ids(1..=1), vec![], ids(2..=3)),
        7 => (ids(1..=5), vec![], vec![]),
        _ => (ids(1..=3), vec![], vec![]),
    };
    let mut first = Configuration { voters, outgoing, learners, ..Configuration::default() };
    if let Some(drift_permille) = drift.filter(|_| random.percent(70)) {
        first.lease =
            Some(Lease { ticks: 3 + random.below(settings.election_timeout_ticks as usize) as u32, drift_permille });
    }
    for id in first.members() {
        let incarnation = bound.then(|| life(id, 1));
        let promote = first.is_learner(id) && random.one_in(2);
        let priority = if random.one_in(6) { random.of(&[50, 200]) } else { Attributes::PRIORITY };
        first.set_attributes(id, Attributes { incarnation, priority, promote });
    }
    first
}
