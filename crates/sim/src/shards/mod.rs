//! Runs of whole sharded clusters: the production stores with placement, and clients with raw keys and transactions.
//!
//! One store founds the cluster, and the others join. Then come faults of all kinds, while ranges are split, merged and
//! moved, by themselves and on the orders of an operator. One store may be lost for good. When the faults have ended, all
//! data must be readable, no lock may stay, and every range must have three equal replicas. At last everything that the
//! clients saw is checked. Use [`run`](crate::run()) with the profile [`PROFILE`].

mod checks;
mod clients;
mod copies;
mod driver;
mod ending;
mod habits;
pub(crate) mod health;
mod hot_key;
mod idle;
mod machines;
pub(crate) mod mistakes;
pub(crate) mod recovery;
mod scaling;
mod site;
mod stale;
mod subject;
mod watch;
mod wire;
mod zones;

use std::path::Path;
use std::time::Duration;

use kontiki_raft::NodeId;
use tokio::sync::oneshot;

use self::checks::isolation;
use self::clients::worker::Worker;
use self::clients::{bank, feed, indexed, lists, neighbours, operator, raw};
use self::driver::{Driver, OnLine};
use self::habits::Habits;
use self::stale::StaleActors;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::order::Report;
use crate::script::{Action, RotPlace, Target};
use crate::swarm::Plan;

pub use hot_key::{Contention, contend_for_one_key};
pub use idle::awake_under_a_feed;
pub use scaling::{Throughput, throughput};
pub use zones::spread_over_zones;

/// The name of the profile.
pub const PROFILE: &str = "shards";
/// A description of the profile in one line.
pub const ABOUT: &str = "a sharded cluster with transactions, splits, merges, moves and faults of all kinds";
/// The name of the profile in which an operator makes mistakes.
pub const MISTAKES: &str = "shard-mistakes";
/// A description of that profile in one line.
pub const ABOUT_MISTAKES: &str =
    "a sharded cluster with a wrong clock, a second cluster, or a directory that is put back";
/// The name of the profile with backups, restores and forced recovery.
pub const DISASTERS: &str = "shard-recovery";
/// A description of that profile in one line.
pub const ABOUT_DISASTERS: &str =
    "a sharded cluster with all features that loses stores, is recovered, and is restored";

/// Each of the last steps of a run must succeed within this time.
const RECOVERY: Duration = Duration::from_secs(90);
/// Time between two comparisons of the rows of replicas.
const COMPARE_EVERY: Duration = Duration::from_secs(3);
/// Number of clients of each kind: for raw keys, for the bank and for lists.
const CLIENTS: u64 = 3;

/// Makes a run.
pub(crate) fn run(plan: Plan, on_line: OnLine<'_>) -> (Report, Result<(), Violation>) {
    let (marks, habits) = (SharedMarks::default(), Habits::draw(&plan));
    let mut report = Report { members: plan.founders, ..Report::default() };
    let outcome = subject::start(plan, habits, &marks).and_then(|(cluster, site)| {
        let mut driver = Driver::new(cluster, site, on_line);
        let outcome = with_faults(&mut driver).and_then(|clients| recover(&mut driver, clients));
        report.note(&driver.cluster, driver.site.state().calls);
        report.search_given_up = !outcome?;
        Ok(())
    });
    report.note_marks(&marks);
    (report, outcome)
}

/// The tasks of the clients.
type Clients = Vec<oneshot::Receiver<()>>;

fn start_clients(driver: &Driver<'_>) -> Clients {
    let mut number = 0;
    let mut worker = || {
        number += 1;
        Worker::new(&driver.site, number)
    };
    let mut clients = vec![
        driver.spawn(operator::admit(worker())),
        driver.spawn(operator::collect_garbage(worker())),
        driver.spawn(operator::ask_for_timestamps(worker())),
    ];
    for _ in 0..CLIENTS {
        clients.push(driver.spawn(raw::work(worker())));
        clients.push(driver.spawn(bank::work(worker())));
        clients.push(driver.spawn(lists::work(worker())));
    }
    clients.push(driver.spawn(indexed::work(worker())));
    clients.push(driver.spawn(neighbours::hold_safe_points(worker())));
    clients.push(driver.spawn(neighbours::watch_bounds(worker())));
    clients.push(driver.spawn(feed::work(worker())));
    clients
}

/// Founds the cluster, and runs it until the end of the script.
fn with_faults(driver: &mut Driver<'_>) -> Result<Clients, Violation> {
    let (site, habits) = (driver.site.clone(), driver.site.habits);
    site.note(subject::FOUNDER, "habits", || format!("{habits:?}"));
    let mut clients = start_clients(driver);
    // A script that somebody has written may begin earlier than one that was drawn.
    if driver.cluster.plan().script.lines.first().is_none_or(|line| line.at >= Plan::FOUNDING) {
        driver.until("a new cluster replicates itself", Plan::FOUNDING, ending::replicate)?;
    }
    clients.push(driver.spawn(operator::work(Worker::new(&site, clients.len() as u64 + 1))));
    let (mut dies, mut compared) = (habits.victim.zip(habits.dies_at), Duration::ZERO);
    let (mut rotted, mut cut) = (driver.cluster.now(), driver.cluster.now());
    let mut stale = StaleActors::new(&site);
    driver.cluster.enable_follow_ups();
    while driver.cluster.now() < driver.cluster.plan().duration {
        driver.step()?;
        clients.extend(stale.step(driver)?);
        let now = driver.cluster.now();
        if let Some((victim, _)) = dies.take_if(|(_, at)| *at <= now) {
            driver.cluster.subject().bury(NodeId(victim.0), "shards: store stays down");
            driver.cluster.act(&Action::Crash(Target::Member(victim.0)))?;
        }
        if let Some((victim, _)) = habits.victim.zip(habits.rots_every).filter(|(_, pause)| now >= rotted + *pause) {
            rotted = now;
            driver.cluster.act(&Action::Rot(Target::Member(victim.0), RotPlace::State))?;
        }
        if habits.cuts_every.is_some_and(|pause| now >= cut + pause) {
            cut = now;
            let disk = driver.cluster.disk(NodeId(1 + driver.cluster.turns() % habits.stores));
            disk.inspect(|disk| disk.lose_power_after_removal(&Path::new(subject::DIR).join("tables")));
        }
        if now >= compared + COMPARE_EVERY {
            compared = now;
            let _ = watch::compare_rows(&site, &site.stores.replicas()); // a disk may fail during the faults
        }
    }
    Ok(clients)
}

/// Ends the faults, and makes the last checks. False if the search for a linearizable order has reached its limit.
fn recover(driver: &mut Driver<'_>, clients: Clients) -> Result<bool, Violation> {
    let site = driver.site.clone();
    site.state().rests = true;
    driver.cluster.heal_all()?;
    site.stores.lock().healed = true;
    let healed = driver.cluster.now();
    for (place, client) in clients.into_iter().enumerate() {
        if driver.wait(client, healed + RECOVERY)?.is_none() {
            return Err(driver.violation("liveness", format!("client {} does not end its work", place + 1)));
        }
    }
    let late = driver.cluster.now() + wire::LATE_MAX + site.habits.settings.request_timeout;
    while driver.cluster.now() < late {
        driver.step()?;
    }
    driver.until("liveness", RECOVERY, ending::let_all_serve)?;
    driver.until("liveness", RECOVERY, ending::read_everything)?;
    driver.until("no lock stays", RECOVERY, ending::resolve_locks)?;
    let lists = driver.until("liveness", RECOVERY, ending::read_everything)?;
    check_histories(driver, &lists)?;
    driver.until("ranges settle", RECOVERY, ending::settle)?;
    driver.until("liveness", RECOVERY, ending::remove_dead_store)?;
    driver.until("liveness", RECOVERY, ending::count)?;
    // Nothing may have been lost while the ranges settled.
    let lists = driver.until("liveness", RECOVERY, ending::read_everything)?;
    check_histories(driver, &lists)
}

fn check_histories(driver: &Driver<'_>, lists: &isolation::Lists) -> Result<bool, Violation> {
    let state = driver.site.state();
    isolation::check(&state.lists, lists).map_err(|what| driver.violation("snapshot isolation", what))?;
    state.keys.check().map_err(|what| driver.violation("linearizability", what))
}
