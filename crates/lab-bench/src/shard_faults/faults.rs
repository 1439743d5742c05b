//! Kills stores and cuts them off at random, and brings them back.

use std::time::{Duration, Instant};

use kontiki_world::Random;
use serde::Serialize;

use kontiki_lab_processes::stores::Stores;

const TICK: Duration = Duration::from_millis(50);

/// The faults of a run.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counts {
    pub kills: u64,
    pub kills_of_all: u64,
    pub cuts: u64,
}

/// Causes faults until the time is over. Then all stores run and are connected. With `tells`, it prints each fault.
pub async fn cause(stores: &mut Stores, mut random: Random, until: Instant, tells: bool) -> Result<Counts, String> {
    let (begin, mut counts) = (Instant::now(), Counts::default());
    // When each store returns, if it is away.
    let mut away: Vec<Option<Instant>> = vec![None; stores.count()];
    let mut next = begin + between(&mut random, 500, 1_500);
    loop {
        let now = Instant::now();
        for (store, back) in away.iter_mut().enumerate() {
            if back.take_if(|back| now >= until.min(*back)).is_some() {
                stores.cut(store, false);
                if stores.process(store).is_none() {
                    stores.start(store).await.map_err(|error| error.to_string())?;
                }
            }
        }
        if now >= until {
            return Ok(counts);
        }
        if now >= next {
            next = now + between(&mut random, 500, 4_000);
            if let Some(fault) = strike(stores, &mut away, &mut random, &mut counts).await.filter(|_| tells) {
                eprintln!("{:7.1} s  {fault}", begin.elapsed().as_secs_f64());
            }
        }
        pause(stores).await?;
    }
}

/// Causes one fault and describes it. Mostly one store is away, and sometimes two, which stops some of the ranges.
async fn strike(
    stores: &mut Stores,
    away: &mut [Option<Instant>],
    random: &mut Random,
    counts: &mut Counts,
) -> Option<String> {
    if random.one_in(30) {
        stores.end().await;
        away.fill_with(|| Some(Instant::now() + between(random, 0, 1_000)));
        counts.kills_of_all += 1;
        return Some("killed all stores".to_owned());
    }
    let allowed = if random.one_in(3) { 2 } else { 1 };
    if away.iter().flatten().count() >= allowed {
        return None;
    }
    let any = random.below(away.len() as u64) as usize;
    let leader = if random.one_in(3) { placement_leader(stores).await } else { None };
    let store = Some(leader.unwrap_or(any)).filter(|store| away[*store].is_none())?;
    // The long ones count as dead, so their replicas are replaced before they return.
    let time = if random.one_in(6) { between(random, 6_000, 9_000) } else { between(random, 200, 2_500) };
    away[store] = Some(Instant::now() + time);
    let done = if random.one_in(2) {
        stores.kill(store).await;
        counts.kills += 1;
        "killed"
    } else {
        stores.cut(store, true);
        counts.cuts += 1;
        "partitioned"
    };
    Some(format!("{done} {} for {time:?}", stores.name(store)))
}

async fn placement_leader(stores: &Stores) -> Option<usize> {
    let status = stores.status().await?;
    let leader = status.placement.leader?;
    (0..stores.count()).find(|store| stores.find(*store, &status).is_some_and(|found| found.info.id == leader))
}

/// Waits a moment. It is an error if a store has ended without being killed.
pub async fn pause(stores: &mut Stores) -> Result<(), String> {
    match tokio::time::timeout(TICK, stores.ended()).await {
        Ok((store, reason)) => Err(format!("{} exited unexpectedly: {reason}", stores.name(store))),
        Err(_) => Ok(()),
    }
}

fn between(random: &mut Random, least_ms: u64, most_ms: u64) -> Duration {
    Duration::from_millis(least_ms + random.below(most_ms - least_ms))
}
