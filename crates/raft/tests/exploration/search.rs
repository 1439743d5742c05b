//! A breadth-first search. It finishes each level before the next, so it has then seen all states of that depth. It
//! runs on the calling thread, so its result is the same on every machine.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::time::{Duration, Instant};

use super::event::Action;
use super::group::{Broken, Model, State};
use super::prelude;
use super::projection::Fingerprint;
use super::scenario::Scenario;
use super::sights::Sight;
use super::tables::ByFingerprint;

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub depth: usize,
    pub states: usize,
    /// Only manual runs have a time limit.
    pub time: Option<Duration>,
}

impl Limits {
    pub const fn depth(depth: usize) -> Limits {
        Limits { depth, states: usize::MAX, time: None }
    }
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of events that were tried.
    pub transitions: usize,
    /// The number of different states. States that differ only by symmetry count once.
    pub states: usize,
    /// All states up to this depth were seen.
    pub depth: usize,
    /// There are no further states.
    pub complete: bool,
    /// The situations that were reached, each with the smallest number of events that leads to it.
    pub sights: BTreeMap<Sight, usize>,
    pub violation: Option<Violation>,
}

/// The broken property, and the events after the prelude that led to it.
#[derive(Clone, Debug)]
pub struct Violation {
    pub what: String,
    pub path: Vec<String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n  {}", self.what, self.path.join("\n  "))
    }
}

/// A state from which the search continues, and its position in [`Search::origins`]. The first state has none.
struct Open {
    state: State,
    origin: Option<u32>,
}

/// How a state was first reached.
#[derive(Clone, Copy)]
struct Origin {
    parent: Option<u32>,
    action: Action,
}

/// Why a level was not finished.
enum Stop {
    Limit,
    Violation(Violation),
}

struct Search<'a> {
    model: Model<'a>,
    limits: Limits,
    began: Instant,
    seen: HashSet<Fingerprint, ByFingerprint>,
    origins: Vec<Origin>,
    report: Report,
}

/// Explores a scenario.
pub fn explore(scenario: &Scenario, limits: Limits) -> Report {
    let mut model = Model::new(scenario);
    let first = prelude::run(&mut model);
    let seen = [model.fingerprint(&first)].into_iter().collect();
    let mut search =
        Search { model, limits, began: Instant::now(), seen, origins: Vec::new(), report: Report::default() };
    search.run(first);
    search.print();
    search.report
}

impl Search<'_> {
    fn run(&mut self, first: State) {
        let mut open = vec![Open { state: first, origin: None }];
        while self.report.depth < self.limits.depth && !self.report.complete {
            let known = self.seen.len();
            let level = self.level(open);
            self.report.states = self.seen.len();
            for sight in &self.model.sights {
                self.report.sights.entry(*sight).or_insert(self.report.depth + 1);
            }
            open = match level {
                Ok(next) => next,
                Err(Stop::Limit) => return,
                Err(Stop::Violation(violation)) => {
                    self.report.violation = Some(violation);
                    return;
                }
            };
            self.report.depth += 1;
            self.report.complete = self.seen.len() == known;
        }
    }

    /// Tries every action in every open state, and returns the new states from which the search continues.
    fn level(&mut self, open: Vec<Open>) -> Result<Vec<Open>, Stop> {
        // Most states are on the last level. They are checked, but need not be stored.
        let continues = self.report.depth + 1 < self.limits.depth;
        let mut found = Vec::new();
        let mut actions = Vec::new();
        let mut next = State::default();
        for Open { state, origin: parent } in open {
            if self.seen.len() >= self.limits.states || self.limits.time.is_some_and(|time| self.began.elapsed() > time)
            {
                return Err(Stop::Limit);
            }
            self.model.actions(&state, &mut actions);
            self.report.transitions += actions.len();
            for action in actions.iter().copied() {
                let origin = Origin { parent, action };
                let is_new = self.visit(&state, action, &mut next).map_err(|broken| self.violation(broken, origin))?;
                if is_new && continues {
                    let position = u32::try_from(self.origins.len()).expect("fewer than 2^32 states");
                    self.origins.push(origin);
                    found.push(Open { state: next.clone(), origin: Some(position) });
                }
            }
        }
        Ok(found)
    }

    /// Applies an action, and checks the resulting state if it is new. Returns whether it is.
    fn visit(&mut self, state: &State, action: Action, next: &mut State) -> Result<bool, Broken> {
        let is_new = self.model.apply(state, action, next)? && self.seen.insert(self.model.fingerprint(next));
        if is_new {
            self.model.check(state, next)?;
        }
        Ok(is_new)
    }

    fn violation(&self, Broken(what): Broken, last: Origin) -> Stop {
        let origins = std::iter::successors(Some(last), |origin| Some(self.origins[origin.parent? as usize]));
        let mut path: Vec<String> = origins.map(|origin| self.model.describe(origin.action)).collect();
        path.reverse();
        Stop::Violation(Violation { what, path })
    }

    fn print(&self) {
        let Report { states, transitions, depth, complete, sights, .. } = &self.report;
        println!(
            "{:<18} {states:>9} states, {transitions:>10} transitions, depth {depth:>2}{}, {:>6.2} s; {} members, {} messages\n    {sights:?}",
            self.model.scenario.name,
            if *complete { " (all there are)" } else { "" },
            self.began.elapsed().as_secs_f64(),
            self.model.members.len(),
            self.model.parcels.len(),
        );
    }
}
