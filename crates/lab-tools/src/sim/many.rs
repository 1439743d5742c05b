//! Runs many seeds, in as many processes as there are cores, and prints progress and a summary.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use kontiki_cli::output::print;
use kontiki_sim::{
    Failure, GroupsProfile, Order, Summary, UnknownProfile, VariedSeeds, marks, mistakes, shards, tenants,
};
use kontiki_sync::Mutex;

use super::worker::{self, Worker};
use super::{MINUTES_DEFAULT, SimArgs, one, replay};

/// Time between two lines of progress, on a terminal and elsewhere.
const EVERY: Duration = Duration::from_secs(1);
const EVERY_IN_A_LOG: Duration = Duration::from_secs(30);
/// Largest number of failures to print. More are only counted.
const FAILURES_SHOWN: usize = 20;

/// The seeds to run, in order.
type Seeds = Box<dyn Iterator<Item = u64> + Send>;

/// Runs the seeds. Returns true if all succeeded.
pub fn run(args: &SimArgs, order: &Order) -> Result<bool, String> {
    let (seeds, until): (Seeds, _) = match (args.seeds, args.minutes) {
        (Some((from, to)), _) => (Box::new(from..to), None),
        (None, minutes) => {
            let minutes = minutes.unwrap_or(MINUTES_DEFAULT);
            if !(minutes > 0.0 && minutes < 1e6) {
                return Err(format!("--minutes {minutes}: must be greater than 0 and less than 1000000"));
            }
            let first = args.from.unwrap_or_else(kontiki_sim::fresh_seed);
            let until = Instant::now() + Duration::from_secs_f64(minutes * 60.0);
            (endless(first, order)?, Some(until))
        }
    };
    let jobs = args.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)).max(1);
    let seeds = Mutex::new(seeds);
    let (done, summary) = (AtomicBool::new(false), Mutex::new(Summary::default()));
    let unusable: Mutex<Option<String>> = Mutex::default();
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs)
            .map(|_| {
                scope.spawn(|| {
                    let mut worker = Worker::new();
                    loop {
                        if until.is_some_and(|until| Instant::now() >= until) {
                            break;
                        }
                        let seed = seeds.lock().next();
                        let Some(seed) = seed else { break };
                        let order = Order { seed, ..order.clone() };
                        let outcome = worker.run(&order);
                        let mut summary = summary.lock();
                        match outcome {
                            Ok(report) => {
                                summary.add(&report);
                                report.failure.iter().for_each(|failure| tell(args, &order, failure));
                            }
                            Err(failure) if failure.property == worker::NO_PROCESS => {
                                unusable.lock().get_or_insert(failure.what);
                                break;
                            }
                            Err(failure) => {
                                summary.add_lost(seed, failure.clone());
                                tell(args, &order, &failure);
                            }
                        }
                    }
                })
            })
            .collect();
        scope.spawn(|| progress(&done, &summary, begin));
        for worker in workers {
            let _ = worker.join(); // a panic has been reported already
        }
        done.store(true, Relaxed);
    });
    if let Some(why) = unusable.into_inner() {
        return Err(why);
    }
    let summary = summary.into_inner();
    conclude(args, order, &summary, begin.elapsed())
}

/// Seeds for a run that ends with its time. They are chosen by their faults, unless a script gives all of them the same, or
/// the profile has many groups.
fn endless(first: u64, order: &Order) -> Result<Seeds, String> {
    let own_kinds = [
        mistakes::PROFILE,
        tenants::PROFILE,
        tenants::RECOVERY_PROFILE,
        kontiki_sim::etcd::FOLLOW_UPS,
        kontiki_sim::etcd::releases::PROFILE,
        kontiki_sim::etcd::recovery::PROFILE,
        kontiki_sim::etcd::standby::PROFILE,
    ];
    let is_own_kind = is_sharded(order) || own_kinds.contains(&&*order.profile);
    if order.script.is_some() || GroupsProfile::named(&order.profile).is_some() || is_own_kind {
        return Ok(Box::new(first..u64::MAX));
    }
    let profile = order.profile.parse().map_err(|error: UnknownProfile| error.to_string())?;
    Ok(Box::new(VariedSeeds::new(first, profile)))
}

fn is_sharded(order: &Order) -> bool {
    [shards::PROFILE, shards::MISTAKES, shards::DISASTERS].contains(&order.profile.as_str())
}

/// Immediately reports a seed that fails, and how to run it again.
fn tell(args: &SimArgs, order: &Order, failure: &Failure) {
    eprintln!("\rFAILED: {failure}\n        replay: {}", replay(order, args.script.as_deref()));
}

fn progress(done: &AtomicBool, summary: &Mutex<Summary>, begin: Instant) {
    let terminal = std::io::stderr().is_terminal();
    let every = if terminal { EVERY } else { EVERY_IN_A_LOG };
    let mut told = Instant::now();
    while !done.load(Relaxed) {
        std::thread::sleep(Duration::from_millis(50));
        if told.elapsed() < every {
            continue;
        }
        told = Instant::now();
        let line = figures(&summary.lock(), begin.elapsed());
        eprint!("{}{line}{}", if terminal { "\r" } else { "" }, if terminal { "   " } else { "\n" });
        let _ = std::io::stderr().flush(); // an error means that nobody reads it
    }
    if terminal {
        eprintln!();
    }
}

fn figures(summary: &Summary, took: Duration) -> String {
    let faults: u64 = summary.faults.values().sum();
    let hours = summary.time.as_secs_f64() / 3_600.0;
    let speed = summary.time.as_secs_f64() / took.as_secs_f64().max(0.001);
    format!(
        "{} seeds, {hours:.2} virtual hours ({speed:.0} times real time), {} calls, {faults} faults, {} \
         linearizability checks abandoned, {} failures",
        summary.runs,
        summary.calls,
        summary.searches_given_up,
        summary.failures.len()
    )
}

fn conclude(args: &SimArgs, order: &Order, summary: &Summary, took: Duration) -> Result<bool, String> {
    if let Some(path) = &args.report {
        let text = serde_json::to_string_pretty(summary).map_err(|error| error.to_string())?;
        std::fs::write(path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    let mut text = String::new();
    let list = |title: &str, counts: &BTreeMap<String, u64>| {
        let counts: Vec<String> = counts.iter().map(|(name, count)| format!("{name} {count}")).collect();
        format!("{title}: {}\n", counts.join(", "))
    };
    text += &list("faults", &summary.faults);
    text += &list("marks", &summary.marks);
    let is_sharded = is_sharded(order);
    let is_of_shards = |name: &str| name.starts_with(marks::SHARDS) || name.starts_with(marks::RECOVERY);
    let names = marks::ALL.iter().map(|(name, _)| *name).filter(|name| is_of_shards(name) == is_sharded);
    let missed: Vec<&str> = names.filter(|name| !summary.marks.contains_key(*name)).collect();
    if !missed.is_empty() && order.profile != mistakes::PROFILE {
        text += &format!("not reached: {}\n", missed.join(", "));
    }
    for (seed, failure) in summary.failures.iter().take(FAILURES_SHOWN) {
        let order = Order { seed: *seed, ..order.clone() };
        text += &format!("FAILED: {failure}\n        replay: {}\n", replay(&order, args.script.as_deref()));
        if args.shrink {
            text += &one::smallest(&order, failure)?;
        }
    }
    let mut held = summary.failures.is_empty();
    let required: Vec<&str> = match GroupsProfile::named(&order.profile) {
        Some(_) => marks::required_of_groups().collect(),
        None if order.profile == shards::DISASTERS => marks::required_with_backups(marks::RECOVERY).collect(),
        None if order.profile == kontiki_sim::etcd::recovery::PROFILE => {
            marks::required_with_backups(marks::RESTORES).collect()
        }
        None if order.profile == tenants::RECOVERY_PROFILE => {
            marks::required_with_backups(marks::TENANT_RESTORES).collect()
        }
        None if order.profile == kontiki_sim::etcd::standby::PROFILE => marks::required_of_standby().collect(),
        None if order.profile == kontiki_sim::etcd::releases::PROFILE => marks::required_of_levels().collect(),
        None if is_sharded => marks::required_of_shards().collect(),
        None if order.profile == tenants::PROFILE => marks::required_of_tenants().collect(),
        None if order.profile == kontiki_sim::etcd::FOLLOW_UPS => marks::required_of_follow_ups().collect(),
        None if order.profile == mistakes::PROFILE => Vec::new(),
        None => marks::required().collect(),
    };
    let lacking: Vec<&str> = required.into_iter().filter(|name| !summary.marks.contains_key(*name)).collect();
    if args.require_marks && !lacking.is_empty() {
        held = false;
        text += &format!("FAILED: required coverage marks were not reached: {}\n", lacking.join(", "));
    }
    text += &format!("{}: {}\n", if held { "ok" } else { "FAILED" }, figures(summary, took));
    print(text.as_bytes())?;
    Ok(held)
}
