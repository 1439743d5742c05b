//! A store becomes unfit to lead: its clock is wrong, or it does not reach placement.

use std::time::Duration;

use kontiki_raft::GroupId;
use kontiki_shards::{Operation, Placement, RangeId, Raw, RawPut, Request, Response, Space, StoreId, Warning};
use kontiki_world::Clock as _;

use super::scene::{NOTICED, SAYS_WHY, Scene};
use crate::clock::MemberClock;
use crate::observation::Violation;
use crate::script::{Action, ClockFault, Shape, Target};
use crate::shards::clients::worker::Worker;

const ONE_CLOCK: &str = "one clock changes nothing";
const HANDS_OVER: &str = "an unfit leader hands over";
/// The time to live of a session, in seconds. No run is that long, and every wrong clock is further off.
const TTL: u64 = 1_800;
/// Times may be off by so many seconds: requests wait, and each new leader of placement begins a second ahead.
const SLACK: u64 = 60;

/// Writes values with a time to live until clients must rest. They must live for that time by the true clock, and timestamps
/// must follow it, too.
pub async fn keep_sessions(mut worker: Worker) {
    let (clock, space) = (MemberClock::new(worker.site.spawner.clone(), Duration::ZERO), worker.site.habits.space);
    let second = || clock.time_of_day_ms() / 1_000;
    let mut written = Vec::new();
    while worker.pause(Duration::from_millis(300)).await {
        let number = worker.site.serial();
        let put = RawPut { key: format!("s{number}").into(), value: "alive".into(), ttl: Some(TTL) };
        if send(&worker, space, number, Raw::Put(vec![put])).await.is_some() {
            written.push((number, second()));
        }
        if let Some(&(number, since)) = worker.pick(&written)
            && let Some(Response::Ttl(left)) = send(&worker, space, number, Raw::Ttl(format!("s{number}").into())).await
            && left.is_none_or(|left| (second() + left).abs_diff(since + TTL) > SLACK)
        {
            let what = format!("a value got {TTL} s to live {} s ago, and has {left:?} left", second() - since);
            worker.site.fail(ONE_CLOCK, what);
        }
        if let Ok(timestamp) = worker.client.timestamp().await
            && (timestamp.physical() / 1_000).abs_diff(second()) > SLACK
        {
            let what = format!("a timestamp has the second {}, and it is {}", timestamp.physical() / 1_000, second());
            worker.site.fail(ONE_CLOCK, what);
        }
    }
}

async fn send(worker: &Worker, space: Space, number: u64, request: Raw) -> Option<Response> {
    let key = format!("s{number}").into_bytes();
    let bound = if space == Space::Plain { key } else { kontiki_txn::key::encode(&key) };
    let sent = worker.client.at_key(&bound, |_| Operation::Raw(space, request.clone())).await;
    sent.ok().map(|(_, response)| response)
}

fn placement_leader(scene: &Scene<'_, '_>) -> Option<StoreId> {
    scene.driver.cluster.leader(GroupId(RangeId::PLACEMENT.0)).map(|leader| StoreId(leader.0))
}

fn leads_ranges(scene: &Scene<'_, '_>, store: StoreId) -> bool {
    scene.store(store).is_some_and(|store| store.replicas().iter().any(|replica| replica.leads))
}

/// Sets the clock of a store hours ahead or back. Mostly it is the one that makes the timestamps.
fn set_wrong(scene: &mut Scene<'_, '_>) -> Result<StoreId, Violation> {
    let any = scene.any_store();
    let store = placement_leader(scene).filter(|_| !scene.random.one_in(3)).unwrap_or(any);
    let millis = (3_600_000 + scene.random.below(86_400_000)).cast_signed();
    let ahead = if scene.random.one_in(3) { -millis } else { millis };
    scene.act(|target| Action::Clock(target, ClockFault::Wall(ahead)), store)?;
    Ok(store)
}

/// The others name the store, it gives up its leaderships, and all is well again when its clock is corrected.
fn outvote(scene: &mut Scene<'_, '_>, wrong: StoreId) -> Result<(), Violation> {
    let names_it = |warning: &Warning| matches!(warning, Warning::WrongClock { store, .. } if *store == wrong);
    scene.until(SAYS_WHY, "not all stores name the one with the wrong clock", |scene| {
        scene.running().iter().all(|store| store.warnings().iter().any(names_it))
    })?;
    scene.until(HANDS_OVER, "the store with the wrong clock still leads", |scene| {
        !leads_ranges(scene, wrong) && placement_leader(scene) != Some(wrong)
    })?;
    scene.pass(1_000, 6_000)?;
    scene.act(|target| Action::Clock(target, ClockFault::Wall(0)), wrong)?;
    scene.until(SAYS_WHY, "a clock is still named although all are right", |scene| {
        !scene.is_warned(Warning::is_about_clocks)
    })
}

/// The clock of a running store jumps.
pub(super) fn jump(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let wrong = set_wrong(scene)?;
    outvote(scene, wrong)
}

/// The power of all stores fails, and one returns with a wrong clock.
pub(super) fn start_wrong(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let wrong = set_wrong(scene)?;
    scene.driver.cluster.act(&Action::CrashAll)?;
    scene.start(wrong)?;
    scene.pass(100, 3_000)?;
    scene.driver.cluster.act(&Action::StartAll)?;
    outvote(scene, wrong)
}

/// A store loses its way to the leader of placement, and then to all stores.
pub(super) fn cut_off(scene: &mut Scene<'_, '_>) -> Result<(), Violation> {
    let (leader, any) = (placement_leader(scene), scene.any_store());
    let others = scene.running().into_iter().map(|store| store.id()).filter(|store| Some(*store) != leader);
    let store = others.into_iter().find(|store| leads_ranges(scene, *store)).unwrap_or(any);
    if let Some(leader) = leader {
        scene.act(|target| Action::Cut(target, Target::Member(leader.0)), store)?;
        scene.act(|target| Action::Cut(Target::Member(leader.0), target), store)?;
        scene.until(HANDS_OVER, "a store that does not reach placement still leads", |scene| {
            !leads_ranges(scene, store) || placement_leader(scene) != Some(leader)
        })?;
    }
    scene.act(|target| Action::Partition(Shape::Isolate(target)), store)?;
    scene.driver.until("no answer is invented", NOTICED, move |worker| async move {
        match worker.client.call_store(store, Request::Placement(Placement::Cluster)).await {
            Ok(Response::Cluster(status)) if status.placement.leader.is_none() => Ok(()),
            _ => Err(format!("store {store} is cut off, and does not say that it knows no leader of placement")),
        }
    })?;
    scene.driver.cluster.act(&Action::Heal)
}
