//! A machine loses its volume while the others cannot reach it, and founds a second cluster with the same flags.

use std::time::Duration;

use kontiki_shards::{Error, Operation, RangeId, Raw, RawPut, Request, Response, Space, Store, Target, Warning};

use super::scene::{SAYS_WHY, Scene};
use crate::observation::Violation;
use crate::script::{Action, Shape};
use crate::shards::subject::info;

const ONE_HISTORY: &str = "no client sees two histories";
const KEPT: &str = "data on a disk is kept";

/// Sends a request to the first range, as a client does that names no cluster. All new clusters have the same first range.
fn call(scene: &mut Scene<'_, '_>, store: &Store, raw: Raw) -> Result<Result<Response, Error>, Violation> {
    let (store, target) = (store.clone(), Target { range: RangeId::FIRST, version: 1, ..Target::default() });
    let request = Request::Range(target, Operation::Raw(Space::Plain, raw));
    let (task, now) = (scene.driver.spawn(async move { store.call(request).await }), scene.driver.cluster.now());
    let result = scene.driver.wait(task, now + Duration::from_secs(10))?;
    result.ok_or_else(|| scene.driver.violation("liveness", "a request to the second cluster does not end".to_owned()))
}

fn read(scene: &mut Scene<'_, '_>, store: &Store) -> Result<Result<Response, Error>, Violation> {
    call(scene, store, Raw::Get(vec!["early".into()]))
}

/// Founds the second cluster, and writes a key there. Nobody can know yet that it is one too many.
fn found(scene: &mut Scene<'_, '_>) -> Result<Store, Violation> {
    let victim = scene.victim;
    scene.act(|target| Action::Partition(Shape::Isolate(target)), victim)?;
    scene.act(Action::Wipe, victim)?;
    scene.driver.site.stores.lock().machines.estranged = Some(victim);
    scene.act(Action::Start, victim)?;
    scene.pass(3_000, 4_000)?;
    let stranger = scene.driver.site.stores.lock().machines.stranger.clone();
    let stranger = stranger.ok_or_else(|| scene.driver.violation("liveness", "an empty store does not run".into()))?;
    let put = RawPut { key: "early".into(), value: "kept".into(), ttl: None };
    match call(scene, &stranger, Raw::Put(vec![put]))? {
        Ok(_) => Ok(stranger),
        Err(error) => Err(scene.driver.violation("liveness", format!("a new cluster takes no write: {error}"))),
    }
}

/// The stranger refuses clients. When it has been left alone for a while, it serves its data again.
fn refuses_and_keeps(scene: &mut Scene<'_, '_>, stranger: &Store) -> Result<(), Violation> {
    if let Ok(response) = read(scene, stranger)? {
        let what = format!("a client of the first cluster gets {response:?} from the second one");
        return Err(scene.driver.violation(ONE_HISTORY, what));
    }
    scene.act(|target| Action::Partition(Shape::Isolate(target)), scene.victim)?;
    scene.until(SAYS_WHY, "the second cluster still warns although it is alone", |_| stranger.warnings().is_empty())?;
    let found = read(scene, stranger)?;
    if found != Ok(Response::Pairs(vec![("early".into(), "kept".into())])) {
        return Err(scene.driver.violation(KEPT, format!("the key of the second cluster reads as {found:?}")));
    }
    scene.act(Action::Crash, scene.victim)?;
    scene.driver.site.stores.lock().machines.estranged = None;
    scene.driver.cluster.act(&Action::Heal)
}

/// The first cluster reaches the machine again.
pub(super) fn second_cluster(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let (victim, stranger) = (scene.victim, found(scene)?);
    scene.driver.cluster.act(&Action::Heal)?;
    scene.until(SAYS_WHY, "the two clusters do not both name the other", |scene| {
        scene.is_warned(|warning| matches!(warning, Warning::Replaced { store, .. } if *store == victim))
            && stranger.warnings().iter().any(|warning| matches!(warning, Warning::Claimed { .. }))
    })?;
    refuses_and_keeps(scene, &stranger)
}

/// The forgotten `--join` is added. A store of the first cluster also gets one, which wrongly names the second.
pub(super) fn forgotten_join(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let (address, stranger) = (info(scene.victim).client_url, found(scene)?);
    let contact = scene.running().swap_remove(0);
    stranger.joins_through(&info(contact.id()).client_url, contact.cluster());
    contact.joined_by(&address, stranger.cluster());
    contact.joins_through(&address, stranger.cluster());
    let (warnings, refusal) = (contact.warnings(), contact.refusal());
    if warnings.len() < 2 || refusal.is_some() {
        let what = format!("a store of the first cluster warns of {warnings:?}, and refuses clients with {refusal:?}");
        return Err(scene.driver.violation(SAYS_WHY, what));
    }
    refuses_and_keeps(scene, &stranger)
}
