//! What the operator of this profile works with.

use std::sync::Arc;
use std::time::Duration;

use kontiki_backups::Host;
use kontiki_world::Random;
use tokio::sync::oneshot;

use super::truth::SharedTruth;
use crate::backups::run_command;
use crate::object_store::ObjectStore;
use crate::observation::Violation;
use crate::shards::clients::worker::Worker;
use crate::shards::driver::Driver;
use crate::shards::site::Site;

/// The numbers of the clients of this profile begin here.
pub const FIRST_CLIENT: u64 = 1 << 21;
/// The longest wait for the right moment of a disaster.
pub const AMBUSH: Duration = Duration::from_secs(15);
pub const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// The machine of the operator, on which commands run.
pub struct Terminal {
    pub site: Arc<Site>,
    pub random: Random,
}

impl Terminal {
    pub fn worker(&self) -> Worker {
        Worker::new(&self.site, 2 * FIRST_CLIENT + self.site.serial())
    }

    /// Starts a command. Stopping the host that this returns interrupts it.
    pub fn run<T: Send + 'static>(
        &mut self,
        command: impl FnOnce(&Host, Worker) -> T + Send + 'static,
    ) -> (Host, oneshot::Receiver<T>) {
        let worker = self.worker();
        run_command(&self.site.spawner, self.random.next_u64(), move |host| command(host, worker))
    }
}

/// Everything that the operator works with.
pub struct Scene<'d, 'a> {
    pub driver: &'d mut Driver<'a>,
    pub terminal: Terminal,
    pub truth: SharedTruth,
    pub storage: ObjectStore,
    pub random: Random,
}

impl Scene<'_, '_> {
    /// Lets between so many milliseconds pass.
    pub fn pass(&mut self, least: u64, most: u64) -> Result<(), Violation> {
        let until = self.driver.cluster.now() + Duration::from_millis(least + self.random.below(most - least));
        while self.driver.cluster.now() < until {
            self.driver.step()?;
        }
        Ok(())
    }

    /// Lets time pass until something is found. `None` after the timeout.
    pub fn wait_for<T>(
        &mut self,
        timeout: Duration,
        find: impl Fn(&Scene<'_, '_>) -> Option<T>,
    ) -> Result<Option<T>, Violation> {
        let until = self.driver.cluster.now() + timeout;
        while self.driver.cluster.now() < until {
            if let Some(found) = find(self) {
                return Ok(Some(found));
            }
            self.driver.step()?;
        }
        Ok(None)
    }

    /// Ends all faults. Stores that are lost stay down.
    pub fn heal(&mut self) -> Result<(), Violation> {
        self.storage.set_faults(0);
        self.driver.site.stores.lock().healed = true;
        self.driver.cluster.heal_all()
    }
}
