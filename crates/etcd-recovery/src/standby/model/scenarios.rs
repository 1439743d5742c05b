//! The situations from which the model is checked. `KONTIKI_TESTS=thorough` allows one more fault in each.

use kontiki_sync::Mutex;
use stateright::{Checker, HasDiscoveries, Model};

use super::calls::Site::{A, B, Etcd};
use super::calls::Verb::{Abort, Follow, Force, Promote};
use super::calls::{Invocation, Site, Verb};
use super::runs::Runs;
use super::search::{Budget, Deed, FIRST_OF_SETUP, REPLACED, SAFE, Search};
use super::world::{Violation, World};
use crate::bug;

struct Scenario {
    /// The commands that lead to the first state. The first one's source has the data.
    setup: Vec<Invocation>,
    menu: Vec<Invocation>,
    deeds: Vec<Deed>,
    budget: Budget,
}

impl Scenario {
    fn with_another_fault(self) -> Scenario {
        Scenario { budget: Budget { faults: self.budget.faults + 1, ..self.budget }, ..self }
    }
}

fn commands(verbs: &[Verb], from: Site, to: Site) -> Vec<Invocation> {
    verbs.iter().map(|verb| Invocation { verb: *verb, from, to }).collect()
}

fn migration() -> Scenario {
    Scenario {
        setup: commands(&[Follow, Follow], Etcd, A),
        menu: commands(&[Promote, Abort, Force], Etcd, A),
        deeds: Vec::new(),
        budget: Budget { commands: 2, writes: 1, faults: 2 },
    }
}

/// Three faults can kill a cutover, disarm the etcd, and stop it.
fn resumed_migration() -> Scenario {
    Scenario {
        menu: commands(&[Promote], Etcd, A),
        budget: Budget { commands: 2, writes: 0, faults: 3 },
        ..migration()
    }
}

fn second_site() -> Scenario {
    Scenario {
        setup: commands(&[Follow, Follow], A, B),
        menu: [commands(&[Follow, Promote, Abort, Force], A, B), commands(&[Follow, Promote], B, A)].concat(),
        deeds: vec![Deed::Rebuild(A)],
        budget: Budget { commands: 3, writes: 1, faults: 1 },
    }
}

fn way_back() -> Scenario {
    Scenario {
        setup: [commands(&[Follow, Follow, Promote], Etcd, A), commands(&[Follow], A, Etcd)].concat(),
        menu: commands(&[Follow, Promote, Abort, Force], A, Etcd),
        deeds: vec![Deed::UseEtcd],
        budget: Budget { commands: 3, writes: 1, faults: 1 },
    }
}

fn two_standbys() -> Scenario {
    Scenario {
        setup: [commands(&[Follow, Follow], Etcd, A), commands(&[Follow, Follow], Etcd, B)].concat(),
        menu: [
            commands(&[Promote, Abort], Etcd, A),
            commands(&[Promote, Abort], Etcd, B),
            commands(&[Follow], A, Etcd),
        ]
        .concat(),
        deeds: Vec::new(),
        budget: Budget { commands: 2, writes: 0, faults: 2 },
    }
}

/// The etcd has been replaced by `A`, and `B` is still its standby.
fn stale_standby() -> Scenario {
    Scenario {
        setup: [commands(&[Follow, Follow], Etcd, B), way_back().setup].concat(),
        menu: [commands(&[Follow, Promote], Etcd, B), commands(&[Follow, Promote], A, Etcd)].concat(),
        deeds: vec![Deed::SeedEtcd(A)],
        budget: Budget { commands: 3, writes: 1, faults: 0 },
    }
}

/// The etcd is seeded from `A`, and may be promoted by force before a follower has made that known to `A`.
fn seeded_etcd() -> Scenario {
    Scenario {
        setup: [commands(&[Follow, Follow], Etcd, B), commands(&[Follow, Follow, Promote], Etcd, A)].concat(),
        menu: commands(&[Follow, Promote, Force], A, Etcd),
        deeds: vec![Deed::SeedEtcd(A)],
        budget: Budget { commands: 3, writes: 0, faults: 1 },
    }
}

/// `A` may give up the etcd, be replaced by `B`, and then be pointed at the etcd by mistake.
fn detached_etcd() -> Scenario {
    Scenario {
        setup: [way_back().setup, commands(&[Follow, Follow], A, B)].concat(),
        menu: [commands(&[Follow], A, Etcd), commands(&[Promote], A, B), commands(&[Follow, Promote], Etcd, A)]
            .concat(),
        deeds: vec![Deed::DetachEtcd(A)],
        budget: Budget { commands: 5, writes: 0, faults: 1 },
    }
}

/// Returns the first violation, and the way to it.
fn check(Scenario { setup, menu, deeds, budget }: Scenario, bug: u8) -> Option<(Violation, String)> {
    let mut start = World::with_primary(setup[0].from);
    start.has_proxy = setup.iter().all(|invocation| invocation.to != B);
    let mut search = Search { start: start.clone(), budget, menu, deeds, bug, runs: Mutex::new(Runs::new(bug)) };
    for (number, invocation) in (FIRST_OF_SETUP..).zip(setup) {
        assert!(search.run_alone(&mut start, invocation, number), "{invocation:?} fails: {start:?}");
    }
    assert_eq!(start.violation, None);
    search.start = start;
    let checker = search.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    let Some(path) = checker.discovery(SAFE) else {
        checker.assert_any_discovery(REPLACED);
        return None;
    };
    Some((path.last_state().world.violation.unwrap(), checker.model().describe(&path.into_actions())))
}

fn assert_safe(scenario: Scenario) {
    let is_thorough = std::env::var("KONTIKI_TESTS").is_ok_and(|level| level == "thorough");
    let scenario = if is_thorough { scenario.with_another_fault() } else { scenario };
    if let Some((violation, path)) = check(scenario, 0) {
        panic!("{violation:?} after\n{path}");
    }
}

#[test]
fn a_cutover_from_etcd_keeps_its_promises() {
    assert_safe(migration());
    assert_safe(resumed_migration());
}

#[test]
fn a_cutover_to_a_second_site_keeps_its_promises() {
    assert_safe(second_site());
}

#[test]
fn a_return_to_etcd_keeps_its_promises() {
    assert_safe(way_back());
    assert_safe(seeded_etcd());
}

#[test]
fn only_one_of_two_standbys_takes_over() {
    assert_safe(two_standbys());
}

#[test]
fn no_standby_takes_over_from_an_etcd_that_is_a_standby_itself() {
    assert_safe(stale_standby());
    let budget = Budget { commands: 4, writes: 0, faults: 0 };
    assert_safe(Scenario { deeds: vec![Deed::DetachEtcd(A), Deed::SeedEtcd(A)], budget, ..stale_standby() });
}

#[test]
fn no_standby_takes_over_from_a_detached_etcd() {
    assert_safe(detached_etcd());
}

#[test]
fn the_model_finds_each_planted_bug() {
    let bugs = [
        (bug::ETCD_IN_USE_FENCED, way_back(), Violation::PrimaryFenced),
        (bug::EARLIER_DRAIN_TRUSTED, resumed_migration(), Violation::TwoPrimaries),
        (bug::FORCED_BESIDE_LIVE_SOURCE, second_site(), Violation::TwoPrimaries),
        (bug::SEAL_NOT_OWED, second_site(), Violation::TwoPrimariesUnreported),
        (bug::SOURCE_NOT_SEALED, second_site(), Violation::TwoPrimaries),
        (bug::REBUILT_SOURCE_FOLLOWED, second_site(), Violation::HistoryReplaced),
        (bug::FENCE_TRUSTED, migration(), Violation::WriteLost),
        (bug::SWITCH_OUTLIVES_ABORT, migration(), Violation::SwitchedAfterAbort),
        (bug::EXPORT_NOT_MARKED, stale_standby(), Violation::TwoPrimaries),
        (bug::SEEDED_ETCD_IGNORED, seeded_etcd(), Violation::DeadEnd),
        (bug::OWN_MARKER_IGNORED, detached_etcd(), Violation::TwoPrimaries),
    ];
    for (bug, scenario, expected) in bugs {
        let (violation, path) = check(scenario, bug).unwrap_or_else(|| panic!("bug {bug} is not found"));
        assert_eq!(violation, expected, "bug {bug}:\n{path}");
    }
}
