//! A standby and its cutover, between two simulated clusters.
//!
//! Both clusters have their own faults, and clients write to both. An operator runs the production code of
//! `kontiki standby follow`, `promote` and `abort`, kills these commands at random points, and runs them again. The
//! commands' requests can be lost or arrive late. The properties:
//!
//! - At most one side accepts writes, and an unforced promotion loses no acknowledged write.
//! - Both sides have the same keys at the same revision.
//! - A standby expires no lease, and a promotion neither loses nor shortens one.
//! - When the faults have ended, the follower catches up, and `promote` and `abort` finish.

mod clients;
mod commands;
mod ending;
mod environment;
mod operator;
mod remote;
mod scenario;
mod site;
mod snapshot;
mod subject;
mod truth;
mod watch;
mod world;

use self::operator::Operator;
use self::scenario::Scenario;
use self::world::World;
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::order::Report;
use crate::swarm::Plan;
use crate::trace::Line;

/// The name of the profile.
pub const PROFILE: &str = "standby";
/// What it does.
pub const ABOUT: &str = "a standby of the etcd store, its cutover and the way back, with faults in both clusters";

/// Makes a run. The plan is that of the first source. The other cluster's plan follows from the seed.
pub(crate) fn run(plan: Plan, on_line: Option<&mut dyn FnMut(&Line)>) -> (Report, Result<(), Violation>) {
    run_scenario(Scenario::draw(plan.seed), plan, on_line)
}

/// Makes a run whose cutover omits the fence, which the checkers must notice. A unit test would compile the simulator again.
#[doc(hidden)]
pub fn run_without_fence(seed: u64) -> Result<(), Violation> {
    let scenario = Scenario { fences: false, ..Scenario::draw(seed) };
    run_scenario(scenario, Plan::draw_for_standby(seed), None).1
}

fn run_scenario(
    scenario: Scenario,
    plan: Plan,
    on_line: Option<&mut dyn FnMut(&Line)>,
) -> (Report, Result<(), Violation>) {
    let marks = SharedMarks::default();
    let mut report = Report::default();
    let outcome = World::new(scenario, plan, &marks).and_then(|mut world| {
        let mut operator = Operator::new(&mut world);
        let outcome = operator.work_under_faults().and_then(|()| ending::finish(&mut operator));
        on_line.into_iter().for_each(|on_line| world.take_lines().iter().for_each(on_line));
        report = world.end();
        outcome
    });
    report.note_marks(&marks);
    (report, outcome)
}
