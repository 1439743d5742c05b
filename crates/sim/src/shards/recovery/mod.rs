//! Disaster recovery of a sharded cluster, with all its features at once.
//!
//! The stores run the production code for scheduled backups, the change log and retention, against an
//! [object store](crate::object_store) with faults. Meanwhile ranges split, merge and move, garbage is collected, and [`clients`]
//! use keyspaces, quotas and range deletions, and die holding locks. An operator loses stores for good and runs the production
//! code for forced recovery ([`disasters`]), and restores keyspaces and whole clusters ([`drills`]). The properties:
//!
//! - A restore yields a state that the cluster had at the reported time, or it fails.
//! - A forced recovery loses only what it announces and what no survivor has applied. It leaves alone the ranges that have kept their quorum.
//! - What is acknowledged after a recovery is lost neither by a later recovery nor by a restore.
//! - When the faults have ended, backups and feeds catch up by themselves.

mod clients;
mod disasters;
mod drills;
mod survivors;
mod truth;
mod victims;

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_shards::{Client, Store};
use kontiki_world::Random;
use tokio::sync::oneshot;

use self::truth::SharedTruth;
use super::clients::worker::Worker;
use super::clients::{bank, operator};
use super::driver::{Driver, OnLine};
use super::habits::Habits;
use super::site::Site;
use super::{RECOVERY, ending, subject};
use crate::backups::{Backups, run_command};
use crate::executor::Spawner;
use crate::marks::SharedMarks;
use crate::object_store::ObjectStore;
use crate::observation::Violation;
use crate::order::Report;
use crate::random::{purpose, stream};
use crate::swarm::{Dice, Plan};

/// The numbers of the clients of this profile begin here.
const FIRST_CLIENT: u64 = 1 << 21;

/// What `kontiki store --backup-to` runs in a process.
pub async fn run_backups(backups: Backups, spawner: Spawner, host: Host, store: Store, client: Client) {
    let schedule = backups.schedule(&spawner, &host);
    kontiki_shards_recovery::backup::service::run(host, store, client, schedule).await;
}

/// The machine of the operator, on which commands run.
struct Terminal {
    site: Arc<Site>,
    random: Random,
}

impl Terminal {
    /// Starts a command. Stopping the host that this returns interrupts it.
    fn run<T: Send + 'static>(
        &mut self,
        command: impl FnOnce(&Host, Worker) -> T + Send + 'static,
    ) -> (Host, oneshot::Receiver<T>) {
        let worker = Worker::new(&self.site, 2 * FIRST_CLIENT + self.site.serial());
        run_command(&self.site.spawner, self.random.next_u64(), move |host| command(host, worker))
    }
}

/// Everything that the operator works with.
struct Scene<'d, 'a> {
    driver: &'d mut Driver<'a>,
    terminal: Terminal,
    truth: SharedTruth,
    storage: ObjectStore,
    random: Random,
}

impl Scene<'_, '_> {
    /// Lets between so many milliseconds pass.
    fn pass(&mut self, least: u64, most: u64) -> Result<(), Violation> {
        let until = self.driver.cluster.now() + Duration::from_millis(least + self.random.below(most - least));
        while self.driver.cluster.now() < until {
            self.driver.step()?;
        }
        Ok(())
    }

    /// Ends all faults. Stores that are lost stay down.
    fn heal(&mut self) -> Result<(), Violation> {
        self.storage.set_faults(0);
        self.driver.site.stores.lock().healed = true;
        self.driver.cluster.heal_all()
    }
}

/// Makes a run.
pub(crate) fn run(plan: Plan, on_line: OnLine<'_>) -> (Report, Result<(), Violation>) {
    let marks = SharedMarks::default();
    let mut random = stream(plan.seed, purpose::CLIENTS, FIRST_CLIENT);
    let backups = Backups::draw(&mut random, &marks);
    let faults_one_in = backups.faults_one_in;
    let mut dice = Dice(&mut random);
    let habits = Habits {
        // The other machines replace the stores that are lost.
        stores: dice.between(3, 5),
        dies_at: None,
        rots_every: None,
        cuts_every: None,
        last_joins_at: Duration::ZERO,
        plain_bounds: false,
        has_zones: false,
        ..Habits::draw(&plan)
    };
    let mut report = Report { members: plan.founders, ..Report::default() };
    let outcome = subject::start(plan, habits, &marks).and_then(|(cluster, site)| {
        site.stores.lock().backups = Some(backups.clone());
        let mut driver = Driver::new(cluster, site.clone(), on_line);
        let terminal = Terminal { site: site.clone(), random: Random::new(random.next_u64()) };
        let mut scene =
            Scene { driver: &mut driver, terminal, truth: SharedTruth::default(), storage: backups.storage, random };
        let outcome = play(&mut scene, faults_one_in);
        report.note(&driver.cluster, site.state().calls);
        outcome
    });
    report.note_marks(&marks);
    (report, outcome)
}

fn play(scene: &mut Scene<'_, '_>, faults_one_in: u64) -> Result<(), Violation> {
    let site = scene.driver.site.clone();
    let mut numbers = FIRST_CLIENT + 1..;
    let mut worker = || Worker::new(&site, numbers.next().expect("numbers do not end"));
    site.spawner.spawn(operator::admit(worker()));
    scene.driver.until("a new cluster replicates itself", Plan::FOUNDING, ending::replicate)?;
    let mut running = vec![
        scene.driver.spawn(operator::work(worker())),
        scene.driver.spawn(operator::collect_garbage(worker())),
        scene.driver.spawn(bank::work(worker())),
        scene.driver.spawn(bank::work(worker())),
    ];
    running.extend(clients::all(&scene.truth, &mut worker).into_iter().map(|client| scene.driver.spawn(client)));
    running.push(drills::start(scene));
    scene.storage.set_faults(faults_one_in);

    while scene.driver.cluster.now() < scene.driver.cluster.plan().duration {
        scene.pass(8_000, 25_000)?;
        disasters::strike(scene)?;
    }
    drills::restore_earlier_state(scene)?;
    scene.heal()?;
    scene.pass(2_000, 3_000)?;
    // No restart follows this outage, so the running processes must get over it.
    scene.storage.set_down(true);
    scene.pass(1_000, 8_000)?;
    scene.storage.set_down(false);
    site.state().rests = true;
    let until = scene.driver.cluster.now() + RECOVERY;
    for (place, client) in running.into_iter().enumerate() {
        if scene.driver.wait(client, until)?.is_none() {
            return Err(scene.driver.violation("liveness", format!("client {} does not end its work", place + 1)));
        }
    }
    clients::check_ledger(scene)?;
    drills::restore_last_state(scene)
}
