//! Runs in which an operator makes one mistake while the clients of a sharded cluster work.
//!
//! The seed chooses the mistake. Whatever it is, no client may see two histories mixed, data that is on some disk must stay there,
//! and a store that does not work must say why. Afterwards the run ends with all checks of the profile `shards`.

mod clocks;
mod directories;
mod founding;
mod scene;
mod strangers;

use std::time::Duration;

use self::scene::Scene;
use super::clients::operator;
use super::clients::worker::Worker;
use super::driver::{Driver, OnLine};
use super::habits::Habits;
use super::{ending, recover, start_clients, subject};
use crate::marks::SharedMarks;
use crate::observation::Violation;
use crate::order::Report;
use crate::random::{purpose, stream};
use crate::swarm::Plan;

/// The numbers of the operator and of the other clients of this profile begin here.
const FIRST_CLIENT: u64 = 1 << 20;

type Mistake = fn(&mut Scene<'_, '_>) -> Result<(), Violation>;

const MISTAKES: [(&str, Mistake); 8] = [
    ("wrong-clock", clocks::jump),
    ("second-cluster", strangers::second_cluster),
    ("directory-put-back", directories::put_back),
    ("forgotten-join", strangers::forgotten_join),
    ("cut-off-from-placement", clocks::cut_off),
    ("directories-swapped", directories::swap),
    ("start-with-wrong-clock", clocks::start_wrong),
    ("directory-copied", directories::copy_running),
];

/// Makes a run.
pub(crate) fn run(plan: Plan, on_line: OnLine<'_>) -> (Report, Result<(), Violation>) {
    let (name, mistake) = MISTAKES[(plan.seed % MISTAKES.len() as u64) as usize];
    let habits = Habits { dies_at: None, last_joins_at: Duration::ZERO, ..Habits::draw(&plan) };
    let (marks, mut random) = (SharedMarks::default(), stream(plan.seed, purpose::CLIENTS, FIRST_CLIENT));
    let mut report = Report { members: plan.founders, ..Report::default() };
    let started = founding::run(&mut random).and_then(|()| subject::start(plan, habits, &marks));
    let outcome = started.and_then(|(cluster, site)| {
        let mut driver = Driver::new(cluster, site.clone(), on_line);
        let mut clients = start_clients(&driver);
        let outcome =
            driver.until("a new cluster replicates itself", Plan::FOUNDING, ending::replicate).and_then(|()| {
                clients.push(driver.spawn(operator::work(Worker::new(&site, FIRST_CLIENT + 1))));
                clients.push(driver.spawn(clocks::keep_sessions(Worker::new(&site, FIRST_CLIENT + 2))));
                let mut scene =
                    Scene { driver: &mut driver, random, victim: habits.victim.unwrap_or(subject::FOUNDER) };
                scene.pass(2_000, 5_000)?;
                mistake(&mut scene)?;
                scene.pass(1_000, 3_000)?;
                recover(&mut driver, clients)
            });
        report.note(&driver.cluster, site.state().calls);
        report.faults.insert(name.to_owned(), 1);
        site.stores.lock().machines.stranger = None;
        report.search_given_up = !outcome?;
        Ok(())
    });
    report.note_marks(&marks);
    (report, outcome)
}
