//! Random walks: groups of up to seven members with lost, repeated, late and reordered messages, slow disks, crashes
//! that lose data, lost disks, broken connections, pauses, clocks of different speed, and changes of the membership at
//! any time. After each step, everything in `cluster/facts.rs` must hold. When the faults end, everything that has
//! begun must come to an end.
//!
//! A walk is a list of actions. If one fails, it is shortened as long as it still fails for the same reason, and shown
//! as a script. `RAFT_SEED=17` repeats one walk, and `RAFT_RUNS=10000` sets their number.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::cluster::seen::Seen;
use crate::walk::Walk;
use crate::walk::action::Action;
use crate::walk::choose::choose;
use crate::walk::plan::Plan;
use crate::walk::random::Randomness;
use crate::walk::shrink::shrink;
use kontiki_raft::NodeId;

/// The number of actions in a walk.
const STEPS: usize = 1_200;

/// The number of walks in the release checks, almost five million steps in all. `cargo test` makes a quarter of them.
const RUNS: u64 = 4_000;

/// How a failed walk ended.
struct Failure {
    message: String,
    actions: Vec<Action>,
}

/// Makes a random walk, until its end or a panic.
fn walk(plan: &Plan, planted: bool) -> Result<Seen, Failure> {
    let mut actions = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut walk = Walk::new(plan.clone());
        walk.planted = planted;
        walk.cluster.trace.mute = true; // a walk that fails is repeated with its text
        let mut random = Randomness::new(plan.seed ^ 0x5eed);
        for _ in 0..STEPS {
            let action = choose(&walk, &mut random);
            actions.push(action.clone());
            walk.perform(&action);
        }
        // The replicas are in all kinds of states now.
        for node in walk.cluster.members.values().filter_map(|member| member.node.as_ref()) {
            let packed = node.pack();
            assert_eq!((&packed.unpack(), packed.configuration()), (node, node.configuration()));
        }
        walk.calm();
        walk.cluster.seen
    }));
    outcome.map_err(|panic| Failure { message: words(&*panic), actions })
}

/// Repeats the given actions. Returns the message of the panic, if there was one, and the walk.
fn repeat(plan: &Plan, actions: &[Action], planted: bool) -> (Option<String>, Walk) {
    let mut walk = Walk::new(plan.clone());
    walk.planted = planted;
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        actions.iter().for_each(|action| walk.perform(action));
        walk.calm();
    }));
    (outcome.err().map(|panic| words(&*panic)), walk)
}

fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).into())).unwrap_or_else(|| "no message".into())
}

/// The first words of a message without numbers. Two failures with the same reason have them in common.
fn reason(message: &str) -> String {
    let letters: String = message.chars().filter(|letter| !letter.is_ascii_digit()).collect();
    letters.split_whitespace().take(6).collect::<Vec<_>>().join(" ")
}

/// Shortens a failed walk and shows it as a script.
fn report(plan: &Plan, failure: &Failure, planted: bool) -> String {
    let wanted = reason(&failure.message);
    let fails = |actions: &[Action]| repeat(plan, actions, planted).0.is_some_and(|message| reason(&message) == wanted);
    let kept = shrink(&failure.actions, 4_000, fails);
    let (message, mut walk) = repeat(plan, &kept, planted);
    let told = walk.cluster.trace.take();
    let newest: Vec<&str> = told.lines().rev().take(60).collect();
    let told: Vec<&str> = newest.into_iter().rev().collect();
    format!(
        "seed {} fails: {}\n{} of {} actions are enough:\n{}{}\n\nwhat happened last:\n{}\n\nreplay with RAFT_SEED={}",
        plan.seed,
        message.unwrap_or_else(|| failure.message.clone()),
        kept.len(),
        failure.actions.len(),
        plan.script(),
        walk.script.join("\n"),
        told.join("\n"),
        plan.seed
    )
}

/// Makes the walks with all these seeds, on every processor, and reports the first failure.
fn walk_all(seeds: std::ops::Range<u64>) -> Seen {
    let (next, seen) = (AtomicU64::new(seeds.start), Mutex::new(Seen::default()));
    let failure: Mutex<Option<(Plan, Failure)>> = Mutex::new(None);
    let work = || {
        while failure.lock().unwrap().is_none() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let plan = Plan::new(seed);
            match walk(&plan, false) {
                Ok(more) => seen.lock().unwrap().add(&more),
                Err(found) => *failure.lock().unwrap() = Some((plan, found)),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(work);
        }
    });
    if let Some((plan, found)) = failure.into_inner().unwrap() {
        std::panic::set_hook(Box::new(|_| {})); // while a walk is shortened, the same panic occurs many times
        let text = report(&plan, &found, false);
        drop(std::panic::take_hook());
        panic!("{text}");
    }
    seen.into_inner().unwrap()
}

#[test]
fn no_walk_breaks_a_property_and_every_walk_recovers() {
    if let Ok(seed) = std::env::var("RAFT_SEED") {
        let seed = seed.parse().expect("a seed is a number");
        walk_all(seed..seed + 1);
        return;
    }
    let usual = crate::effort::size(RUNS / 4, RUNS);
    let runs = std::env::var("RAFT_RUNS").map_or(usual, |runs| runs.parse().expect("runs are a number"));
    let seen = walk_all(0..runs);
    println!("{runs} walks of {STEPS} steps: {seen:?}");
    let enough = |number: u64, of_a_hundred_walks: u64| assert!(number * 100 >= runs * of_a_hundred_walks, "{seen:?}");
    enough(seen.elections, 300);
    enough(seen.committed, 1_000);
    enough(seen.changes, 200);
    enough(seen.joint_changes, 20);
    enough(seen.rollbacks, 2);
    enough(seen.truncations, 50);
    enough(seen.reads_served, 300);
    enough(seen.reads_refused, 100);
    enough(seen.lease_reads, 20);
    enough(seen.snapshots, 50);
    enough(seen.pulls, 2);
    enough(seen.transfers, 50);
    enough(seen.resignations, 20);
    enough(seen.exclusions, 5);
    enough(seen.strangers, 2);
    enough(seen.wipes, 5);
    enough(seen.pauses, 20);
    enough(seen.crashes, 200);
}

/// A failure whose necessary actions are known.
#[test]
fn a_list_is_shrunk_to_what_is_needed() {
    let list: Vec<u32> = (0..500).collect();
    let needs = |rest: &[u32]| {
        let place = |wanted: u32| rest.iter().position(|number| *number == wanted);
        matches!((place(17), place(300), place(444)), (Some(one), Some(two), Some(three)) if one < two && two < three)
    };
    assert_eq!(shrink(&list, 10_000, needs), [17, 300, 444]);
    assert_eq!(shrink(&list, 10_000, |_| true), Vec::<u32>::new());
}

/// The test itself makes a walk fail if two members are down at the same time. That needs two crashes and nothing else.
#[test]
fn a_walk_is_shrunk_to_what_is_needed() {
    let found = (0..50).map(Plan::new).find_map(|plan| walk(&plan, true).err().map(|failure| (plan, failure)));
    let (plan, failure) = found.expect("some walk has two members down");
    assert!(failure.message.starts_with("planted"), "{}", failure.message);
    let wanted = reason(&failure.message);
    let fails = |actions: &[Action]| repeat(&plan, actions, true).0.is_some_and(|message| reason(&message) == wanted);
    let kept = shrink(&failure.actions, 4_000, fails);
    let crashed: Vec<NodeId> = kept
        .iter()
        .map(|action| match action {
            Action::Crash { at, .. } => *at,
            other => panic!("{other} is not needed"),
        })
        .collect();
    assert!(crashed.len() == 2 && crashed[0] != crashed[1], "{kept:?}");
}
