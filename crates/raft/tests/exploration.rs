//! Exhaustive exploration of the real code: all orders of events up to a certain length, in small groups.
//!
//! A state consists of three or four real [`kontiki_raft::Node`]s, their disks and a network. In each state, the search
//! tries everything that can happen next: any message arrives (late, again, or never), a write becomes durable, a
//! member starts an election or crashes and loses what was not durable, a client proposes an entry, or the membership
//! changes. Each new state is checked against the properties of Figure 3.2 and the invariants behind them
//! (`exploration/history.rs`, `exploration/member.rs`).
//!
//! Why this does not use the crate stateright: with several threads, its breadth-first search does not finish one level
//! before the next, so no depth is known to be complete; it then has no symmetry reduction either; it keeps 64-bit
//! fingerprints, and a whole path for each open state; and it needs 45 crates, among them a web server, which take
//! longer to build than the search takes in CI. The part that is needed is `exploration/search.rs`.
//!
//! The environment can ask for larger runs:
//!
//! ```text
//! EXPLORE_SCENARIO=replacement   only this scenario
//! EXPLORE_DEPTH=20               up to this depth
//! EXPLORE_SECONDS=120            for this time, each scenario
//! EXPLORE_STATES=50000000        up to this number of states, each scenario
//! cargo test --release -p kontiki-raft --test raft every_scenario -- --nocapture
//! ```
//!
//! `docs/internals/testing.md` says how far these runs get.

#[path = "exploration/disk.rs"]
mod disk;
#[path = "exploration/fault.rs"]
mod fault;
#[path = "exploration/group.rs"]
mod group;
#[path = "exploration/history.rs"]
mod history;
#[path = "exploration/member.rs"]
mod member;
#[path = "exploration/projection.rs"]
mod projection;
#[path = "exploration/quorums.rs"]
mod quorums;
#[path = "exploration/scenario.rs"]
mod scenario;
#[path = "exploration/search.rs"]
mod search;
#[path = "exploration/sights.rs"]
mod sights;
#[path = "exploration/tables.rs"]
mod tables;

use std::time::Duration;

use fault::Fault;
use scenario::Scenario;
use search::{Limits, Report, Violation, explore};

const FAR: Limits = Limits { depth: 100, states: 3_000_000, time: Duration::from_secs(3_600) };

fn from_environment(name: &str) -> Option<usize> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

fn limits(scenario: &Scenario) -> Limits {
    let seconds = from_environment("EXPLORE_SECONDS");
    let states = from_environment("EXPLORE_STATES");
    let open_end = if seconds.or(states).is_some() { 1_000 } else { scenario.depth };
    Limits {
        depth: from_environment("EXPLORE_DEPTH").unwrap_or(open_end),
        states: states.unwrap_or(usize::MAX),
        time: Duration::from_secs(seconds.unwrap_or(3_600) as u64),
    }
}

fn told(violation: &Violation) -> String {
    format!("{}\n  {}", violation.what, violation.path.join("\n  "))
}

/// No order of events breaks a property. The search must also see the events that each scenario names.
#[test]
fn every_scenario_keeps_every_property() {
    let only = std::env::var("EXPLORE_SCENARIO").ok();
    for scenario in
        scenario::all().into_iter().filter(|scenario| only.as_ref().is_none_or(|only| only == scenario.name))
    {
        let report = explore(&scenario, limits(&scenario), 2);
        if let Some(violation) = &report.violation {
            panic!("{}: {}", scenario.name, told(violation));
        }
        for sight in scenario.expected {
            assert!(report.sights.has(*sight), "{} never sees {sight:?}", scenario.name);
        }
    }
}

/// Using symmetry must not lose states: the search then finds at least a sixth of the states, and sees the same events.
#[test]
fn symmetry_leaves_nothing_out() {
    let reduced = scenario::elections();
    let full = Scenario { symmetry: vec![projection::IDENTITY], ..reduced.clone() };
    let limits = Limits { depth: 6, ..FAR };
    let (reduced, full) = (explore(&reduced, limits, 2), explore(&full, limits, 2));
    assert!(full.states > reduced.states && full.states <= 6 * reduced.states, "{} of {}", reduced.states, full.states);
    assert!(reduced.transitions < full.transitions && reduced.sights == full.sights);
    assert!(!reduced.complete && reduced.depth == full.depth);
}

fn planted(scenario: Scenario, fault: Fault) -> Report {
    let report = explore(&scenario.with(fault), FAR, 2);
    let violation = report.violation.as_ref().unwrap_or_else(|| panic!("{fault:?} goes unnoticed"));
    println!("{fault:?}: {}", told(violation));
    report
}

#[test]
fn writes_reported_too_early_are_found() {
    planted(scenario::elections(), Fault::DurableTooEarly);
}

#[test]
fn refusals_counted_as_votes_are_found() {
    planted(scenario::elections(), Fault::RefusalCountsAsVote);
}

#[test]
fn forgotten_votes_are_found() {
    planted(scenario::elections(), Fault::VoteForgotten);
}

#[test]
fn forgotten_entries_are_found() {
    planted(scenario::replication(), Fault::EntryForgotten);
}

#[test]
fn forgotten_truncations_are_found() {
    planted(scenario::divergence(), Fault::TruncationForgotten);
}

#[test]
fn forgotten_halves_of_a_joint_configuration_are_found() {
    planted(scenario::replacement(), Fault::JointHalfForgotten);
}
