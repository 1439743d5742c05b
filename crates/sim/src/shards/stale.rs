//! Finds the moments in which a replica may be stale, and sends a [probe](super::clients::probe) to it at once.
//!
//! These windows last less than an election timeout, so clients that pick keys and stores at random seldom meet them. The
//! partitions of a script also know nothing of ranges: a leader that they cut off usually loses placement as well, and can then
//! do nothing wrong. So this module also partitions single leaders from just their followers.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_raft::{GroupId, NodeId};
use kontiki_shards::{Descriptor, RangeId, Span, StoreId};
use kontiki_world::Random;
use tokio::sync::oneshot;

use super::checks::layout::Replicas;
use super::clients::probe::{self, Probe, Reshape};
use super::clients::{lists, raw};
use super::driver::Driver;
use super::site::Site;
use crate::observation::Violation;
use crate::random::{purpose, stream};
use crate::script::{Action, Target};
use crate::swarm::Dice;

/// The least time between two probes for the same kind of change. Each kind has its own limit, so that frequent changes do not
/// crowd out the rare ones.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// The numbers of the clients of probes begin here.
const FIRST_CLIENT: u64 = 1 << 34;

/// What has just happened to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Elected,
    Split,
    Merge,
    Repair,
    Start,
}

impl Change {
    fn mark(self) -> Option<&'static str> {
        match self {
            Change::Elected => None, // the probe notes whether it has met the deposed leader
            Change::Split => Some("shards: asked after split"),
            Change::Merge => Some("shards: asked after merge"),
            Change::Repair => Some("shards: asked after repair"),
            Change::Start => Some("shards: asked after restart"),
        }
    }
}

/// A replica at the last look.
struct Seen {
    descriptor: Descriptor,
    leads: bool,
    is_in_repair: bool,
}

/// A leader that is partitioned from its followers.
struct Partition {
    leader: StoreId,
    followers: Vec<StoreId>,
    until: Duration,
}

pub struct StaleActors {
    random: Random,
    seen: BTreeMap<(StoreId, RangeId), Seen>,
    /// When the next probe may begin for each kind of change.
    next_probes: BTreeMap<Change, Duration>,
    next_client: u64,
    /// When the next leader is deposed. `None` in the runs that leave this to their script.
    next_partition: Option<Duration>,
    partition: Option<Partition>,
}

impl StaleActors {
    pub fn new(site: &Site) -> StaleActors {
        let mut random = stream(site.habits.seed, purpose::STALE_ACTORS, 0);
        let next_partition = Dice(&mut random).percent(70).then(|| site.spawner.now());
        StaleActors {
            random,
            seen: BTreeMap::new(),
            next_probes: BTreeMap::new(),
            next_client: FIRST_CLIENT,
            next_partition,
            partition: None,
        }
    }

    /// Looks at the stores, and returns the probes that it has begun.
    pub fn step(&mut self, driver: &mut Driver<'_>) -> Result<Vec<oneshot::Receiver<()>>, Violation> {
        let stores = driver.site.stores.replicas();
        let mut probes = self.follow_changes(driver, &stores);
        self.end_partition(driver)?;
        probes.extend(self.depose_leader(driver, &stores)?);
        Ok(probes.into_iter().map(|probe| driver.spawn(probe::run(driver.site.clone(), probe))).collect())
    }

    fn follow_changes(&mut self, driver: &Driver<'_>, stores: &Replicas) -> Vec<Probe> {
        let now = driver.cluster.now();
        let mut before = std::mem::take(&mut self.seen);
        let mut probes = Vec::new();
        for (store, replicas) in stores {
            let engine = driver.cluster.engine(NodeId(store.0));
            for replica in replicas {
                let range = replica.descriptor.id;
                let is_in_repair = engine.is_some_and(|engine| engine.is_mending(GroupId(range.0)));
                let seen = Seen { descriptor: replica.descriptor.clone(), leads: replica.leads, is_in_repair };
                let former = before.remove(&(*store, range));
                if let Some((change, span)) = change_of(former.as_ref(), &seen)
                    && self.next_probes.get(&change).is_none_or(|next| now >= *next)
                    && let Some(probe) = self.probe(&driver.site, &span)
                {
                    self.next_probes.insert(change, now + PROBE_EVERY);
                    let former = former.map(|former| former.descriptor);
                    probes.push(Probe { former, mark: change.mark(), ..probe });
                }
                self.seen.insert((*store, range), seen);
            }
        }
        // A replica that has lost its rows is not listed until it has fetched them again.
        for ((store, range), seen) in before {
            if driver.cluster.engine(NodeId(store.0)).is_some_and(|engine| engine.is_mending(GroupId(range.0))) {
                self.seen.insert((store, range), Seen { is_in_repair: true, ..seen });
            }
        }
        probes
    }

    /// A probe for keys in a span. `None` if clients use no key there.
    fn probe(&mut self, site: &Site, span: &Span) -> Option<Probe> {
        let mut dice = Dice(&mut self.random);
        let raw_key = dice.pick(&raw::keys_of(site.habits.space, span));
        let list = dice.pick(&lists::in_use(site, span));
        raw_key.or(list)?;
        let first_client = self.next_client;
        self.next_client += probe::CLIENTS;
        Some(Probe { first_client, raw_key, list, former: None, deposed: None, reshape: None, mark: None })
    }

    fn depose_leader(&mut self, driver: &mut Driver<'_>, stores: &Replicas) -> Result<Option<Probe>, Violation> {
        let now = driver.cluster.now();
        if self.next_partition.is_none_or(|next| now < next) {
            return Ok(None);
        }
        let placement = driver.cluster.leader(GroupId(RangeId::PLACEMENT.0)).map(|leader| StoreId(leader.0));
        let mut leaders = Vec::new();
        for (store, replicas) in stores {
            // The deposed leader must still get timestamps.
            let keeps_placement = |range: &Descriptor| {
                placement.is_some_and(|placement| placement == *store || !range.voters.contains(&placement))
            };
            let led = replicas.iter().filter(|replica| replica.leads).map(|replica| &replica.descriptor);
            leaders.extend(led.filter(|range| keeps_placement(range)).map(|range| (*store, range)));
        }
        // Transactions have more ways to read than raw keys, so their ranges come first.
        if !self.random.one_in(4) {
            leaders.retain(|(_, range)| !lists::in_use(&driver.site, &range.span).is_empty());
        }
        let Some((leader, range)) = Dice(&mut self.random).pick(&leaders) else { return Ok(None) };
        let Some(probe) = self.probe(&driver.site, &range.span) else { return Ok(None) };

        let followers: Vec<StoreId> = range.voters.iter().copied().filter(|voter| *voter != leader).collect();
        for follower in &followers {
            let one = Target::Member(leader.0);
            let other = Target::Member(follower.0);
            // Followers whose connection ends elect a new leader at once, long before the old one steps down.
            for action in [Action::Cut(one, other), Action::Cut(other, one), Action::Reset(one, other)] {
                driver.cluster.act(&action)?;
            }
        }
        let mut dice = Dice(&mut self.random);
        let until = now + dice.millis(1_500, 3_000);
        self.partition = Some(Partition { leader, followers, until });
        self.next_partition = Some(until + dice.millis(1_000, 6_000));
        let reshape = dice.pick(&[None, None, None, None, Some(Reshape::Split), Some(Reshape::Merge)]).flatten();
        Ok(Some(Probe { deposed: Some(leader), reshape, ..probe }))
    }

    fn end_partition(&mut self, driver: &mut Driver<'_>) -> Result<(), Violation> {
        let now = driver.cluster.now();
        let Some(partition) = self.partition.take_if(|partition| now >= partition.until) else { return Ok(()) };
        let one = Target::Member(partition.leader.0);
        for follower in partition.followers {
            let other = Target::Member(follower.0);
            driver.cluster.act(&Action::Join(one, other))?;
            driver.cluster.act(&Action::Join(other, one))?;
        }
        Ok(())
    }
}

/// What has happened to a replica since the last look, and which keys that concerns.
fn change_of(former: Option<&Seen>, now: &Seen) -> Option<(Change, Span)> {
    let span = &now.descriptor.span;
    if now.is_in_repair || former.is_some_and(|former| former.is_in_repair) {
        return Some((Change::Repair, span.clone()));
    }
    let Some(former) = former else { return Some((Change::Start, span.clone())) };
    let former_end = &former.descriptor.span.end;
    if *former_end == span.end {
        return (now.leads && !former.leads).then(|| (Change::Elected, span.clone()));
    }
    // The start of a range never changes, so the keys between the two ends have changed their range.
    if !span.end.is_empty() && former.descriptor.span.ends_after(&span.end) {
        Some((Change::Split, Span::new(span.end.clone(), former_end.clone())))
    } else {
        Some((Change::Merge, Span::new(former_end.clone(), span.end.clone())))
    }
}
