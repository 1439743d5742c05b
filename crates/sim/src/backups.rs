//! What the profiles with backups share: their settings, and the machine on which the operator runs commands.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_backups::retention::Retention;
use kontiki_backups::scheduler::Schedule;
use kontiki_world::{Random, SeededEntropy};
use tokio::sync::oneshot;

use crate::clock::MemberClock;
use crate::executor::{Scope, Spawner};
use crate::marks::SharedMarks;
use crate::object_store::ObjectStore;
use crate::subject::Birth;
use crate::swarm::Dice;
use crate::threads::SimThreads;

/// The backup settings of all members.
#[derive(Clone)]
pub struct Backups {
    pub storage: ObjectStore,
    /// While there are faults, one in so many operations of the storage has one. Zero means none.
    pub faults_one_in: u64,
    interval: Duration,
    changes_interval: Duration,
    retention: Retention,
}

impl Backups {
    pub fn draw(random: &mut Random, marks: &SharedMarks) -> Backups {
        let storage_random = Random::new(random.next_u64());
        let mut dice = Dice(random);
        let interval = dice.millis(3_000, 15_000);
        Backups {
            storage: ObjectStore::new(storage_random, dice.percent(30), marks),
            faults_one_in: if dice.percent(80) { dice.any_size(30, 1_000) } else { 0 },
            interval,
            changes_interval: dice.millis(500, 7_000),
            retention: Schedule::retention_for(interval * dice.between(1, 6) as u32, interval),
        }
    }

    /// The schedule of one process.
    pub fn schedule(&self, spawner: &Spawner, host: &Host) -> Schedule {
        Schedule {
            destination: self.storage.connect(spawner, &host.threads),
            interval: self.interval,
            retention: Some(self.retention),
            changes_interval: Some(self.changes_interval),
            gap_check_pause: Duration::ZERO,
        }
    }
}

/// The clock, the random numbers and the threads of a member's process.
pub fn host_of(birth: &Birth) -> Host {
    Host::new(birth.clock.clone(), birth.entropy.clone(), SimThreads::new(&birth.spawner, birth.scope))
}

/// Starts a command on the operator's machine. Stopping the host that this returns interrupts it.
pub fn run_command<T: Send + 'static>(
    spawner: &Spawner,
    seed: u64,
    command: impl FnOnce(&Host) -> T + Send + 'static,
) -> (Host, oneshot::Receiver<T>) {
    let clock = Arc::new(MemberClock::new(spawner.clone(), Duration::ZERO));
    let host = Host::new(clock, Arc::new(SeededEntropy::new(seed)), SimThreads::new(spawner, Scope::RUN));
    let (sender, outcome) = oneshot::channel();
    let own = host.clone();
    let started = host.threads.spawn("command", Box::new(move || drop(sender.send(command(&own)))));
    started.expect("the run has not ended");
    (host, outcome)
}
