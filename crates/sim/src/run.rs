//! Runs the etcd store as an order says, and reports the result. A run has three phases: with faults; without faults
//! for one quorum, which must recover while the other members stay as they are; and without faults for all members. At
//! the end everything that clients saw is checked.

use std::ops::Range;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_store::GROUP;

use crate::checkers;
use crate::cluster::Cluster;
use crate::etcd::checks::{self, Limits};
use crate::etcd::releases::{self, Releases};
use crate::etcd::{EtcdSubject, EtcdWitness, FOLLOW_UPS, History, LEASE_ERROR, Mix, Replay};
use crate::etcd::{recovery, standby};
use crate::many;
use crate::marks::SharedMarks;
use crate::mistakes;
use crate::observation::Violation;
use crate::order::{Failure, Order, OrderError, Report};
use crate::quality::Quality;
use crate::random::{purpose, stream};
use crate::script::{Action, ClockFault, Script};
use crate::shards;
use crate::subject::Subject;
use crate::swarm::{GroupsProfile, Plan, Profile};
use crate::tenants;
use crate::trace::Line;

/// The trace is reported in steps of this virtual time.
const STEP: Duration = Duration::from_secs(1);
/// Within this time, and this many election timeouts, a quorum without faults must agree and serve clients again.
const RECOVERY: Duration = Duration::from_secs(30);
const RECOVERY_ELECTIONS: u32 = 20;
/// Shorter pauses between commits do not excuse anything.
const QUIET_MAX: Duration = Duration::from_millis(500);
/// A leader always applies entries a little later than it commits them.
const BEHIND_MIN: Duration = Duration::from_millis(100);

/// The maximum time for clients to end their work. Watches first have to receive everything, perhaps from another
/// member.
const GOOD_BYE: Duration = Duration::from_secs(60);
/// Each watch at a member without faults must have received everything that is older than this.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Time between two checks whether the members have recovered.
const POLL: Duration = Duration::from_millis(50);

/// Checks that an order can be carried out.
///
/// # Errors
/// If its profile or its script is not valid.
pub fn check(order: &Order) -> Result<(), OrderError> {
    if order.planted > 0 && cfg!(not(feature = "planted")) {
        return Err(OrderError::NothingToPlant);
    }
    plan(order).map(|_| ())
}

/// The faults of an order, as the text of a script.
///
/// # Errors
/// As [`check`].
pub fn script(order: &Order) -> Result<String, OrderError> {
    Ok(plan(order)?.script.to_string())
}

fn plan(order: &Order) -> Result<Plan, OrderError> {
    let mut plan = match GroupsProfile::named(&order.profile) {
        Some(profile) => Plan::draw_for_groups(order.seed, profile),
        None if order.profile == shards::PROFILE => Plan::draw_for_shards(order.seed),
        None if order.profile == shards::DISASTERS => Plan::draw_for_shard_recovery(order.seed),
        None if order.profile == tenants::PROFILE => Plan::draw_for_tenants(order.seed),
        None if order.profile == tenants::RECOVERY_PROFILE => Plan::draw_for_tenants(order.seed).with_correct_clocks(),
        None if order.profile == recovery::PROFILE => Plan::draw_for_etcd_recovery(order.seed),
        None if order.profile == standby::PROFILE => Plan::draw_for_standby(order.seed),
        None if order.profile == releases::PROFILE => releases::plan(order.seed),
        None if order.profile == mistakes::PROFILE => mistakes::plan(order.seed),
        None if order.profile == shards::MISTAKES => {
            Plan { script: Script::default(), ..Plan::draw_for_shards(order.seed) }
        }
        None if order.profile == FOLLOW_UPS => Plan::draw(order.seed, Profile::Default).with_storage_faults(),
        None => Plan::draw(order.seed, order.profile.parse()?),
    };
    plan.settings.raft.check_quorum = true; // the store always needs it to renew leases safely
    if let Some(text) = &order.script {
        plan.script = text.parse::<Script>().map_err(|error| OrderError::Script(error.to_string()))?;
    }
    Ok(plan)
}

/// Makes a run. The lines of the trace are passed to `on_line`, if it is given.
///
/// # Errors
/// If the order cannot be carried out. A violated property is not an error, but part of the report.
///
/// # Panics
/// If an assertion in the production code fails.
pub fn run(order: &Order, on_line: Option<&mut dyn FnMut(&Line)>) -> Result<Report, OrderError> {
    check(order)?;
    #[cfg(feature = "planted")]
    kontiki_store::planted::plant(order.planted);
    let mut plan = plan(order)?;
    plan.keep_trace = on_line.is_some();
    let recovery = RECOVERY + election_timeout(&plan) * RECOVERY_ELECTIONS;
    if let Some(profile) = GroupsProfile::named(&order.profile) {
        let (report, outcome) = many::run(plan, profile, recovery, on_line);
        let profile = order.profile.clone();
        return Ok(Report { seed: order.seed, profile, failure: outcome.err().map(failure), ..report });
    }
    if [shards::PROFILE, shards::MISTAKES, shards::DISASTERS].contains(&order.profile.as_str()) {
        let run = match order.profile.as_str() {
            shards::PROFILE => shards::run,
            shards::MISTAKES => shards::mistakes::run,
            _ => shards::recovery::run,
        };
        let ((report, outcome), profile) = (run(plan, on_line), order.profile.clone());
        return Ok(Report { seed: order.seed, profile, failure: outcome.err().map(failure), ..report });
    }
    let with_operator = [tenants::PROFILE, tenants::RECOVERY_PROFILE, recovery::PROFILE, standby::PROFILE];
    if with_operator.contains(&order.profile.as_str()) {
        let (report, outcome) = match order.profile.as_str() {
            recovery::PROFILE => recovery::run(plan, on_line),
            standby::PROFILE => standby::run(plan, on_line),
            profile => tenants::run(plan, profile == tenants::RECOVERY_PROFILE, on_line),
        };
        let profile = order.profile.clone();
        return Ok(Report { seed: order.seed, profile, failure: outcome.err().map(failure), ..report });
    }
    if order.profile == mistakes::PROFILE {
        return Ok(run_mistakes(order, plan, on_line));
    }
    let mix = if order.profile == Profile::Storm.name() { Mix::storm(order.seed) } else { Mix::drawn(order.seed) };
    let marks = SharedMarks::default();
    let has_follow_ups = order.profile == FOLLOW_UPS;
    let releases = (order.profile == releases::PROFILE).then(|| Releases::new(&plan, marks.clone()));
    let subject =
        EtcdSubject::new(mix).tell_marks(marks.clone()).ask_deposed_leaders(has_follow_ups).with_releases(releases);
    let mut run = Run { on_line, recovery, search_given_up: false };
    let mut report =
        Report { seed: order.seed, profile: order.profile.clone(), members: plan.founders, ..Report::default() };
    let mut watching = checkers::all();
    watching.push(Box::new(marks.clone()));
    let outcome = match Cluster::new(plan, subject, watching) {
        Err(violation) => Err(violation),
        Ok(mut cluster) => {
            cluster.tell_marks(marks.clone());
            if has_follow_ups {
                cluster.enable_follow_ups();
            }
            let outcome = run.phases(&mut cluster);
            run.pass_lines(&mut cluster);
            report.note(&cluster, cluster.subject().recorder().history().calls.len() as u64);
            outcome
        }
    };
    report.search_given_up = run.search_given_up;
    report.note_marks(&marks);
    Ok(Report { failure: outcome.err().map(failure), ..report })
}

fn run_mistakes(order: &Order, plan: Plan, on_line: Option<&mut dyn FnMut(&Line)>) -> Report {
    let mut report =
        Report { seed: order.seed, profile: order.profile.clone(), members: plan.founders, ..Report::default() };
    let outcome = Cluster::new(plan, EtcdWitness::default(), Vec::new()).and_then(|mut cluster| {
        let outcome = mistakes::run(&mut cluster);
        on_line.into_iter().for_each(|on_line| cluster.take_lines().iter().for_each(on_line));
        report.note(&cluster, 0);
        cluster.drop_tasks();
        outcome
    });
    Report { failure: outcome.err().map(failure), ..report }
}

fn failure(Violation { property, at, what }: Violation) -> Failure {
    Failure { property: property.to_owned(), at, what }
}

struct Run<'a> {
    on_line: Option<&'a mut dyn FnMut(&Line)>,
    recovery: Duration,
    search_given_up: bool,
}

impl Run<'_> {
    fn phases(&mut self, cluster: &mut Cluster<EtcdSubject>) -> Result<(), Violation> {
        let plan = cluster.plan().clone();
        while cluster.now() < plan.duration {
            let until = plan.duration.min(cluster.now() + STEP);
            cluster.run_until(until)?;
            self.pass_lines(cluster);
        }
        let mut random = stream(plan.seed, purpose::PLAN, 1);
        if let Some(core) = cluster.draw_core(GROUP, &mut random) {
            cluster.heal(&core)?;
            self.recover(cluster, &core, "some quorum")?;
        }
        cluster.heal_all()?;
        let all = cluster.fit_members(GROUP);
        self.recover(cluster, &all, "all members")?;
        cluster.check(&all)?;
        let history = cluster.subject().recorder().history();
        self.search_given_up = !checks::all(&history, &limits(&history, cluster))?;
        Ok(())
    }

    /// After the end of their faults, these members must agree and serve clients.
    fn recover(&mut self, cluster: &mut Cluster<EtcdSubject>, core: &[NodeId], whose: &str) -> Result<(), Violation> {
        let begun = cluster.now();
        if let Some(probe) = cluster.subject().probe(core, self.recovery) {
            while !probe.is_over() {
                cluster.run_for(POLL)?;
            }
            self.pass_lines(cluster);
            // A change of the membership may have ended in the meantime.
            let members = cluster.fit_members(GROUP);
            probe
                .verdict(cluster.now(), &members)
                .map_err(|violation| unrecovered(cluster, violation.what, core, whose, begun))?;
        }
        cluster.subject_mut().finish_work();
        let until = cluster.now() + self.recovery + GOOD_BYE;
        while !cluster.converge(core, STEP)? {
            if cluster.now() >= until {
                let working = cluster.subject().working();
                let agree = if cluster.converged(core) { "agree" } else { "do not agree" };
                let lagging_watch = lagging_watch(cluster).map(|what| format!(": {what}")).unwrap_or_default();
                let what = format!("the members {agree}, and clients {working:?} are still working{lagging_watch}");
                return Err(unrecovered(cluster, what, core, whose, begun));
            }
            // Members that have been removed serve nobody.
            let members = cluster.fit_members(GROUP);
            let sound: Vec<NodeId> = core.iter().copied().filter(|id| members.contains(id)).collect();
            cluster.subject().settle(&sound);
        }
        self.pass_lines(cluster);
        Ok(())
    }

    fn pass_lines(&mut self, cluster: &mut Cluster<EtcdSubject>) {
        if let Some(on_line) = &mut self.on_line {
            cluster.take_lines().iter().for_each(on_line);
        }
    }
}

/// Describes an open watch that has not received old events, if there is one.
fn lagging_watch(cluster: &Cluster<EtcdSubject>) -> Option<String> {
    let history = cluster.subject().recorder().history();
    let replay = Replay::of(&history).ok()?;
    let lags = checks::watch::check_caught_up(&history, &replay, cluster.now().saturating_sub(SILENCE_MAX));
    lags.err().map(|violation| violation.what)
}

fn unrecovered(
    cluster: &Cluster<EtcdSubject>,
    what: String,
    core: &[NodeId],
    whose: &str,
    begun: Duration,
) -> Violation {
    let members = cluster.describe().join("\n    ");
    let at = cluster.now();
    let what = format!("{what}, {:?} after faults ended for {whose} ({core:?}):\n    {members}", at - begun);
    Violation { property: "liveness", at, what }
}

fn election_timeout(plan: &Plan) -> Duration {
    plan.settings.tick * plan.settings.raft.election_timeout_ticks
}

/// What the checks have to permit in this run.
fn limits(history: &History, cluster: &Cluster<EtcdSubject>) -> Limits {
    let plan = cluster.plan();
    let mut unavailable = unavailable(history, &cluster.out_of_service(GROUP), election_timeout(plan));
    // Such a leader commits what others propose, so the history does not show that it ends no leases.
    let behind = cluster.leader_behind(GROUP).into_iter();
    unavailable.extend(behind.filter(|period| period.end - period.start > BEHIND_MIN));
    Limits {
        election_timeout: election_timeout(plan),
        lease_error: LEASE_ERROR,
        leader_doubt: election_timeout(plan) + cluster.longest_standstill(),
        unavailable,
        question_way: question_way(plan),
        clock_drift_permille: drift_permille(&plan.script),
    }
}

/// The periods in which nothing could be committed: nothing was committed, and there was a fault, or members were
/// recovering from one.
fn unavailable(history: &History, troubles: &[Range<Duration>], election_timeout: Duration) -> Vec<Range<Duration>> {
    let ends = history.applied.iter().map(|entry| entry.at).chain([Duration::MAX]);
    let mut before = Duration::ZERO;
    let mut quiet = Vec::new();
    for at in ends {
        if at > before.saturating_add(QUIET_MAX) {
            quiet.push(before..at);
        }
        before = before.max(at);
    }
    let common = |quiet: &Range<Duration>, trouble: &Range<Duration>| {
        let over = trouble.end.saturating_add(election_timeout);
        quiet.start.max(trouble.start)..quiet.end.min(over)
    };
    let pairs = quiet.iter().flat_map(|quiet| troubles.iter().map(move |trouble| common(quiet, trouble)));
    pairs.filter(|common| common.start < common.end).collect()
}

/// The quality of all links during a run.
fn qualities(plan: &Plan) -> impl Iterator<Item = &Quality> {
    let scripted = plan.script.lines.iter().filter_map(|line| match &line.action {
        Action::Links(quality) | Action::Link(_, _, quality) => Some(quality),
        _ => None,
    });
    scripted.chain([&plan.network])
}

/// The maximum time that a request needs to another member: it may be held back first, and then has the delay of the
/// link.
fn question_way(plan: &Plan) -> Duration {
    let stalls = plan.script.lines.iter().filter_map(|line| match line.action {
        Action::Stall(_, _, time) => Some(time),
        _ => None,
    });
    let delays = qualities(plan).map(Quality::delay_max);
    stalls.max().unwrap_or_default() + delays.max().unwrap_or_default()
}

/// The maximum drift of clocks, in parts per thousand.
fn drift_permille(script: &Script) -> u32 {
    let drifts = script.lines.iter().filter_map(|line| match line.action {
        Action::Clock(_, ClockFault::Drift(ppm)) => Some(ppm.unsigned_abs()),
        _ => None,
    });
    drifts.max().unwrap_or(0).div_ceil(1_000)
}

/// A random seed.
#[must_use]
pub fn fresh_seed() -> u64 {
    kontiki_world::entropy() >> 24
}
