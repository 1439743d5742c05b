//! The health of a sharded cluster, as `kontiki ranges`, the console and the metrics show it. Every store is asked, because what
//! placement knows is seconds old, and without its majority it knows nothing.

#![allow(missing_docs)]

mod checkup;
mod duties;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Client, Closure, ClusterStatus, Placement, RangeInfo, Request, Response, Setting, Span};
use crate::{StoreId, StoreInfo, StoreLoad, StoreState, StoreStatus};
use futures_util::future::{BoxFuture, join_all, join3};
use kontiki_code_size::{ColdSort, CollectTree};
use kontiki_health::duty::Duty;
use kontiki_health::level::LevelReport;
use kontiki_health::runbooks::{attach, sharded, split};
use kontiki_health::{ClusterHealth, Condition, Group, Member, Observation, Product, Remedy, State, Trouble, judge};

use crate::api::{Policy, Survival};
use crate::backup::Inventory;
use crate::findings::{self, Finding};
pub use checkup::Checkup;
pub use duties::{ClusterDuty, DutyReport};

/// Longest wait for a store. It takes up to a second for its own questions.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// A store that runs has been heard within this time: its report takes up to a second, and so does the news of it.
const HEARD_MS: u64 = 2_200;

/// Why a store has given no checkup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absence {
    Silent,
    /// Its port takes connections, but nothing answers in time.
    Hung,
    /// Its port takes connections, but they fail for this reason.
    Refuses(String),
}

/// Reaches stores for their checkups.
pub trait Examiner: Sync {
    /// The checkup of a store of this cluster, if it answers.
    fn examine<'a>(&'a self, cluster: u64, store: &'a StoreInfo) -> BoxFuture<'a, Result<Checkup, Absence>>;

    /// Whether the client port of a store accepts connections. The kernel does that even for a suspended process.
    fn is_listening<'a>(&'a self, _store: &'a StoreInfo) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }
}

/// The cluster as it is now.
#[derive(Debug)]
pub struct Health {
    /// In this status, a store is up if it answers or placement still hears it.
    pub status: ClusterStatus,
    /// Empty if they could not be listed.
    pub ranges: Vec<RangeInfo>,
    /// The problems come first.
    pub findings: Vec<Finding>,
    pub verdict: ClusterHealth,
    /// Of the stores that the cluster relies on.
    pub conditions: BTreeMap<StoreId, Condition>,
    /// Empty if placement has not answered.
    pub policy: Policy,
    /// Empty if no store has a label, or the ranges are not known.
    pub survival: Vec<Survival>,
    /// About how many bytes of one replica of all ranges are old versions.
    pub old_bytes: u64,
    /// True if a store has a schedule for backups.
    pub has_backups: bool,
    /// What the backup destination holds, if the store that runs the schedule could tell.
    pub backups: Option<Inventory>,
    /// The background duties of the stores that have answered.
    pub duties: Vec<ClusterDuty>,
    /// `None` if no store that has answered has feature levels.
    pub level: Option<LevelReport>,
}

impl Health {
    /// Asks all stores of `status`.
    pub fn look<'a>(
        mut status: ClusterStatus,
        client: &'a Client,
        examiner: &'a dyn Examiner,
    ) -> BoxFuture<'a, Health> {
        Box::pin(async move {
            let began = client.now();
            let elapsed = || client.now() - began;
            let ask = async |store: &StoreStatus| {
                let checkup = client.within(TIMEOUT, examiner.examine(status.cluster, &store.info)).await;
                let is_hung = checkup.is_none()
                    && client.within(TIMEOUT / 6, examiner.is_listening(&store.info)).await == Some(true);
                (store.info.id, checkup.unwrap_or(Err(if is_hung { Absence::Hung } else { Absence::Silent })))
            };
            let present = status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
            let answers = join_all(present.map(ask)).await;
            let checkups: BTreeMap<StoreId, Checkup> =
                answers.iter().filter_map(|(id, answer)| Some((*id, answer.clone().ok()?))).collect_map();
            // Any other store may hang, or know only what was true before it was cut off.
            let best = checkups.iter().min_by_key(|(id, it)| (it.is_cut_off, it.does_disk_hang, **id != status.store));
            let client = &best.map_or_else(|| client.clone(), |(id, _)| client.through(*id));
            let is_reached = best.is_some_and(|(_, checkup)| !checkup.is_cut_off);
            if is_reached && status.stores.iter().any(|store| store.is_up && !checkups.contains_key(&store.info.id)) {
                // Only the next report shows whether such a store has just ended, or still runs.
                client
                    .within(Duration::from_millis(HEARD_MS).saturating_sub(elapsed()), std::future::pending::<()>())
                    .await;
            }
            let timeout = if is_reached { 2 * TIMEOUT } else { TIMEOUT / 2 };
            let (now, ranges, marks) = join3(
                client.within(timeout, client.call(Request::Placement(Placement::Cluster))),
                client.within(timeout, client.ranges(Span::default())),
                client.within(timeout, client.call(Request::Placement(Placement::Settings(findings::marks())))),
            )
            .await;
            if let Some(Ok(Response::Cluster(now))) = now {
                status = ClusterStatus { store: status.store, ..*now };
            }
            let mut ranges = ranges.and_then(Result::ok).unwrap_or_default();
            let marks = if let Some(Ok(Response::Settings(_, marks))) = marks { Some(marks) } else { None };
            let is_confirmed = marks.is_some() || is_reached;
            correct(&mut status, &mut ranges, &checkups, is_confirmed);
            let hung: Vec<StoreId> =
                answers.iter().filter(|(_, answer)| matches!(answer, Err(Absence::Hung))).map(|(id, _)| *id).collect();
            let mut health = conclude(status, ranges, &checkups, &hung, marks.as_deref(), is_confirmed, elapsed());
            for (id, answer) in &answers {
                if let Err(Absence::Refuses(reason)) = answer {
                    health.note_refusal(*id, reason);
                }
            }
            health.findings.cold_sort_by_key(|finding| !finding.is_problem);
            health
        })
    }

    /// The page of the manual for the action of the health status.
    #[must_use]
    pub fn runbook(&self) -> Option<&str> {
        let has_stalled_disk = self.conditions.values().any(|condition| *condition == Condition::DiskHangs);
        match self.verdict.remedy {
            Some(Remedy::Disks(_)) if has_stalled_disk => Some(sharded::DISK_LOST),
            Some(Remedy::Disks(_)) => Some(sharded::STORE_FULL),
            Some(_) if self.verdict.state == State::Down => Some(sharded::QUORUM_LOST),
            Some(_) => Some(sharded::STORE_DOWN),
            None => {
                let mut advice = self.findings.iter().map(|finding| split(&finding.advice));
                advice.find(|(action, _)| *action == self.verdict.action)?.1
            }
        }
    }

    /// Something runs at the address of a store, so starting it may not be what it needs.
    fn note_refusal(&mut self, id: StoreId, reason: &str) {
        const ADVICE: &str = "If the store is running, check its log, its address and its TLS flags before you change \
            or delete its data.";
        if self.conditions.get(&id) == Some(&Condition::Silent) {
            let what = format!(
                "The client port of store {id} accepts connections, but the server there did not identify itself as \
                 store {id}: {}.",
                printable(reason)
            );
            self.findings.insert(0, Finding::problem(what, attach(ADVICE, sharded::STORE_DOWN)));
            if matches!(&self.verdict.remedy, Some(Remedy::Start(_, names)) if names.contains(&format!("store {id}")))
                && !self.verdict.action.ends_with(ADVICE)
            {
                self.verdict.action += &format!(" {ADVICE}");
            }
        }
    }
}

/// Puts what the stores have just said in the place of what placement remembers.
fn correct(
    status: &mut ClusterStatus,
    ranges: &mut [RangeInfo],
    checkups: &BTreeMap<StoreId, Checkup>,
    is_confirmed: bool,
) {
    for store in &mut status.stores {
        // A new leader of placement counts a store as heard even if it has never had a report of it.
        let is_heard = is_confirmed && store.silent_ms < HEARD_MS && store.load != StoreLoad::default();
        store.is_up = checkups.contains_key(&store.info.id) || store.is_up && is_heard;
        if !store.is_up {
            (store.leaders, store.load.requests) = (0, 0);
        }
    }
    forget_stale_leaders(status, ranges);
    // A store that cannot reach placement cannot tell it that it has stopped leading.
    let is_cut_off = |store: &StoreId| checkups.get(store).is_some_and(|checkup| checkup.is_cut_off);
    for range in ranges.iter_mut() {
        range.leader.take_if(|leader| is_cut_off(leader));
    }
    let live = |range: &RangeInfo| range.descriptor.voters.iter().filter(|id| findings::is_up(status, **id)).count();
    let under_replicated = ranges.iter().filter(|range| (live(range) as u64) < status.replicas).count();
    status.under_replicated = status.under_replicated.max(under_replicated as u64);
    // Placement remembers the last leader of each range, also if that cannot lead any more.
    for store in status.stores.iter_mut().filter(|_| !ranges.is_empty() || !is_confirmed) {
        store.leaders = ranges.iter().filter(|range| range.leader == Some(store.info.id)).count() as u64;
    }
    let can_lead = |leader: &StoreId| is_confirmed && findings::is_up(status, *leader) && !is_cut_off(leader);
    status.placement.leader = status.placement.leader.filter(can_lead);
}

/// Clears the recorded leader of each range that this leader cannot be leading any more.
pub fn forget_stale_leaders(status: &ClusterStatus, ranges: &mut [RangeInfo]) {
    for range in ranges {
        let has_majority = findings::has_majority(status, &range.descriptor);
        range.leader.take_if(|leader| !has_majority || !findings::is_up(status, *leader));
    }
}

/// Which outages the cluster would survive. A store that runs but cannot vote is no help in one.
fn survival(
    mut status: ClusterStatus,
    ranges: &[RangeInfo],
    policy: &Policy,
    checkups: &BTreeMap<StoreId, Checkup>,
) -> Vec<Survival> {
    for store in &mut status.stores {
        if checkups.get(&store.info.id).is_some_and(|it| it.is_cut_off || it.does_disk_hang || it.is_disk_full) {
            store.is_up = false;
        }
    }
    Survival::of(&status, ranges, policy)
}

fn conclude(
    status: ClusterStatus,
    ranges: Vec<RangeInfo>,
    checkups: &BTreeMap<StoreId, Checkup>,
    hung: &[StoreId],
    marks: Option<&[Setting]>,
    is_confirmed: bool,
    age: Duration,
) -> Health {
    let lacks_marks = marks.is_none() && is_confirmed;
    let marks = marks.unwrap_or_default();
    let placement = &status.placement.descriptor.voters;
    let is_needed = |store: &&StoreStatus| {
        store.replicas > 0 || placement.contains(&store.info.id) || checkups.contains_key(&store.info.id)
    };
    let stores: Vec<&StoreStatus> = status.stores.iter().filter(is_needed).collect();
    let condition = |store: &StoreStatus| match checkups.get(&store.info.id) {
        Some(checkup) if checkup.does_disk_hang => Condition::DiskHangs,
        Some(checkup) if checkup.is_disk_full => Condition::DiskFull,
        Some(checkup) if checkup.is_cut_off => Condition::CutOff,
        Some(_) => Condition::Works,
        None if store.is_up => Condition::Hidden,
        None if store.info.state == StoreState::Draining => Condition::Abandoned,
        None if hung.contains(&store.info.id) => Condition::Hung,
        None => Condition::Silent,
    };
    let places =
        |voters: &[StoreId]| (0..stores.len()).filter(|place| voters.contains(&stores[*place].info.id)).collect();
    let voters: BTreeSet<&[StoreId]> = ranges.iter().map(|range| &range.descriptor.voters[..]).collect_set();
    let mut groups =
        vec![Group { voters: places(placement), removed_voters: 0, is_vital: true, is_confirmed: Some(is_confirmed) }];
    groups.extend(voters.into_iter().map(|voters| Group {
        voters: places(voters),
        removed_voters: 0,
        is_vital: false,
        is_confirmed: None,
    }));

    if ranges.is_empty() && is_confirmed || lacks_marks {
        groups.clear(); // any range may lack its majority, or the cluster may be closed
    }

    let place = |id: &StoreId| stores.iter().position(|store| store.info.id == *id);
    let links = checkups.iter().flat_map(|(id, checkup)| checkup.unconnected.iter().map(move |other| (id, other)));
    let broken_links: Vec<_> = links.filter_map(|(id, other)| place(id).zip(place(other))).collect();

    // Several stores may have noticed the same.
    let warnings: BTreeSet<_> = checkups.values().flat_map(|checkup| &checkup.warnings).collect_set();
    let mut found: Vec<Finding> =
        warnings.into_iter().map(|(what, advice)| Finding::problem(printable(what), printable(advice))).collect();
    found.extend(stores.iter().filter_map(|store| of_store(store, condition(store), checkups, is_confirmed)));
    let works = |place: usize| condition(stores[place]) == Condition::Works;
    if let Some((from, to)) = broken_links.iter().find(|(from, to)| works(*from) && works(*to)) {
        found.push(Finding::problem(
            format!(
                "Store {} has no connection to store {}, although both are running.",
                stores[*from].info.id, stores[*to].info.id
            ),
            attach(
                "Check the network between their peer ports, and their peer certificates. The logs of both stores \
                 give the reason.",
                sharded::STORE_DOWN,
            ),
        ));
    }
    let conditions: BTreeMap<_, _> = stores.iter().map(|store| (store.info.id, condition(store))).collect_map();
    // Placement misses the replicas of a store that is cut off, and no waiting brings them back.
    let is_any_cut_off = conditions.values().any(|condition| *condition == Condition::CutOff);
    let under_replicated = if is_any_cut_off { 0 } else { status.under_replicated };
    let mut others = findings::with_marks(&ClusterStatus { under_replicated, ..status.clone() }, &ranges, marks);
    for store in stores.iter().filter(|store| condition(store) == Condition::Hung) {
        findings::note_hung(&mut others, store);
    }
    // Both only follow from a placement without a majority, which has a finding of its own.
    if ranges.is_empty() && findings::has_majority(&status, &status.placement.descriptor) {
        others.insert(0, findings::no_ranges());
    } else if lacks_marks || !is_confirmed && !others.iter().any(|finding| finding.is_problem) {
        others.insert(0, findings::unconfirmed());
    }
    found.extend(others);

    let closure = Closure::of(|mark| marks.iter().any(|setting| setting.key == mark));
    let over_quota = |store: &&&StoreStatus| {
        store.is_up && store.replicas > 0 && store.load.quota.is_some_and(|quota| store.load.bytes > quota)
    };
    // A full store without ranges keeps nobody from writing.
    let has_ranges = |id: &StoreId| stores.iter().any(|store| store.info.id == *id && store.replicas > 0);
    let refusing = checkups.iter().filter(|(id, checkup)| !checkup.is_disk_full || has_ranges(id));
    let refusals = refusing.filter_map(|(_, checkup)| checkup.refusal.as_ref());
    let refusals = refusals.map(|(what, advice)| Finding::problem(printable(what), printable(advice)));
    let refusals = refusals
        .chain(closure.map(findings::closed))
        .chain(stores.iter().filter(over_quota).filter_map(|store| findings::fill(store)));
    let trouble = |stops_writes, finding: Finding| {
        let (action, _) = split(&finding.advice);
        Trouble { stops_writes, what: finding.what, action: action.to_owned() }
    };
    let duties = duties::gather(checkups);
    let mut backups: BTreeSet<&String> = checkups.values().flat_map(|checkup| &checkup.backup_problems).collect_set();
    for duty in &duties {
        let Some(finding) = duty.finding() else { continue };
        // An expired certificate explains unreachable stores. The other duties suffer from those, so they come later.
        let is_root_cause = Duty::named(&duty.report.name) == Some(Duty::Certificates);
        found.insert(if is_root_cause { 0 } else { found.len() }, finding);
        // A failure that has made its duty overdue is reported only once.
        backups.retain(|problem| duty.report.cause.as_ref() != Some(*problem));
    }
    let advice = "Check the backup flags and the backup destination. The stores retry automatically; to retry \
                  immediately, run `kontiki ranges backups now`.";
    found.extend(
        backups
            .into_iter()
            .map(|problem| Finding::problem(printable(problem), attach(advice, sharded::BACKUP_FAILING))),
    );
    found.extend(unequal_backups(checkups));
    let problems = found.iter().filter(|finding| finding.is_problem).map(|finding| trouble(false, finding.clone()));
    let seen = Observation {
        product: Product::Sharded,
        age,
        members: stores
            .iter()
            .map(|store| Member { name: format!("store {}", store.info.id), condition: condition(store) })
            .collect(),
        groups,
        broken_links,
        troubles: refusals.map(|finding| trouble(true, finding)).chain(problems).collect(),
        recovery: "run `kontiki ranges recover`".to_owned(),
        is_standby: false,
    };
    let policy = Policy::read(marks);
    let survival = if ranges.is_empty() { Vec::new() } else { survival(status.clone(), &ranges, &policy, checkups) };
    let add = |(all, old): (u64, u64), it: &Checkup| (all.saturating_add(it.bytes.0), old.saturating_add(it.bytes.1));
    let bytes = checkups.values().fold((0, 0), add);
    found.extend(findings::old_versions(&status, &policy, bytes));
    Health {
        conditions,
        verdict: judge(&seen),
        findings: found,
        status,
        ranges,
        policy,
        survival,
        old_bytes: bytes.1,
        level: LevelReport::choose(checkups.values().filter_map(|checkup| checkup.level.as_ref())),
        duties,
        backups: checkups.values().filter(|checkup| !checkup.is_cut_off).find_map(|checkup| checkup.backups.clone()),
        has_backups: checkups.values().any(|checkup| checkup.backup_keys.is_some()),
    }
}

/// Any store may come to lead placement, and then its flags decide whether and how backups are made.
fn unequal_backups(checkups: &BTreeMap<StoreId, Checkup>) -> Option<Finding> {
    // Encryption counts before none, and then what most stores have.
    let rank = |keys: &Option<String>| {
        (keys.as_ref().map(|keys| !keys.is_empty()), checkups.values().filter(|it| it.backup_keys == *keys).count())
    };
    let (best, checkup) = checkups.iter().max_by_key(|(_, checkup)| rank(&checkup.backup_keys))?;
    let (other, differing) = checkups.iter().find(|(_, other)| other.backup_keys != checkup.backup_keys)?;
    let what = match differing.backup_keys.as_deref() {
        None => "no --backup-to",
        Some("") => "no --backup-age-key-file",
        Some(_) => "different keys in --backup-age-key-file",
    };
    Some(Finding::problem(
        format!(
            "Unlike store {best}, store {other} has {what}. Backups may stop while store {other} leads the placement \
             service."
        ),
        attach("Start all stores with the same backup flags.", sharded::BACKUP_FAILING),
    ))
}

/// What only asking a store shows.
fn of_store(
    store: &StoreStatus,
    condition: Condition,
    checkups: &BTreeMap<StoreId, Checkup>,
    is_confirmed: bool,
) -> Option<Finding> {
    let (id, url) = (store.info.id, printable(&store.info.client_url));
    let missed_by = checkups.iter().find(|(_, checkup)| checkup.misses.contains(&id)).map(|(other, _)| other);
    match (condition, missed_by) {
        (Condition::DiskHangs, _) => Some(Finding::problem(
            format!("The disk of store {id} is not responding, so the store cannot persist writes."),
            attach("Check the disk. If it has failed, replace the store.", sharded::DISK_LOST),
        )),
        (Condition::CutOff, _) if is_confirmed => Some(Finding::problem(
            format!("Store {id} is running but cannot reach the leader of the placement service."),
            attach("Check the network between the stores' peer ports, and that store's log.", sharded::STORE_DOWN),
        )),
        (Condition::Hidden, _) => Some(Finding::problem(
            format!("Store {id} is sending heartbeats to the placement service but is not responding at {url}."),
            attach(
                "Check the store's --advertise and --listen flags, its certificate, and the network.",
                sharded::STORE_DOWN,
            ),
        )),
        (Condition::Works, Some(other)) if checkups.get(&id).is_some_and(|checkup| checkup.refusal.is_none()) => {
            Some(Finding::problem(
                format!("Store {other} cannot reach store {id} at {url}, so garbage collection may fail."),
                attach(
                    "Make sure that the stores can reach each other's advertised client addresses and trust the \
                     certificates presented there.",
                    sharded::GARBAGE_COLLECTION,
                ),
            ))
        }
        _ => None,
    }
}

/// Text from another process cannot move the cursor of a terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
