//! Data directories are copied, swapped, or put back from an older time.

use kontiki_raft::NodeId;
use kontiki_shards::{Store, StoreId};

use super::scene::Scene;
use crate::observation::Violation;
use crate::script::Action;
use crate::shards::machines::{self, Copy};

const TAKES_NO_PART: &str = "an older copy takes no part";

fn copy(scene: &Scene<'_, '_>, store: StoreId) -> Result<Copy, Violation> {
    let disk = scene.driver.cluster.disk(NodeId(store.0)).expect("every store has a machine");
    machines::copy(disk).map_err(|error| scene.driver.violation("liveness", format!("no copy can be made: {error}")))
}

/// Replaces the disk of the victim, which then does not run.
fn replace_disk(scene: &mut Scene<'_, '_>, copy: Copy) -> Result<(), Violation> {
    scene.driver.site.stores.lock().machines.put_back.insert(scene.victim, copy);
    scene.act(Action::Wipe, scene.victim)
}

/// Lets the victim work, and starts it on the copy. It must end, also if all stores have lost their memory meanwhile.
fn return_to(scene: &mut Scene<'_, '_>, copy: Copy) -> Result<(), Violation> {
    let victim = scene.victim;
    scene.pass(5_000, 8_000)?;
    if scene.random.one_in(2) {
        scene.driver.cluster.act(&Action::CrashAll)?;
    }
    replace_disk(scene, copy)?;
    scene.act(Action::Start, victim)?;
    scene.pass(100, 2_000)?;
    scene.driver.cluster.act(&Action::StartAll)?;
    scene.until(TAKES_NO_PART, "a store still runs on an older copy of its directory", |scene| {
        scene.driver.site.stores.lock().dead == Some(victim)
    })
}

/// The directory of a stopped store is moved to a new disk, which is harmless. Later that copy is put back.
pub(super) fn put_back(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    scene.act(Action::Kill, scene.victim)?;
    let copy = copy(scene, scene.victim)?;
    replace_disk(scene, copy.clone())?;
    scene.start(scene.victim)?;
    return_to(scene, copy)
}

/// The disk of a running store is copied, and put back without a start in between.
pub(super) fn copy_running(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let copy = copy(scene, scene.victim)?;
    // Within one life, only checkpoints tell the copy from the original: one of the victim, and then one of the others.
    let checkpoints = scene.driver.site.habits.settings.report_interval.as_millis() as u64 * 70;
    scene.pass(checkpoints, checkpoints + 1_000)?;
    return_to(scene, copy)
}

/// Two machines get each other's disks. Their stores go on at the new addresses.
pub(super) fn swap(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let one = scene.any_store();
    let other = StoreId(one.0 % scene.driver.site.habits.stores + 1);
    scene.driver.site.stores.lock().machines.moved.extend([(one, other), (other, one)]);
    [one, other].into_iter().try_for_each(|store| scene.act(Action::Kill, store))?;
    [one, other].into_iter().try_for_each(|store| scene.start(store))?;
    scene.until("liveness", "placement has not recorded the new addresses", |scene| {
        scene.running().iter().all(Store::is_recorded)
    })
}
