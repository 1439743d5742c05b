//! Requests of transactions that arrive a second time, or very late.
//!
//! A request that has succeeded, or has had no response, may come again after up to half a minute. It then goes to whoever
//! leads its keys. One that was refused is not repeated: no client could report a failure if a commit could still follow
//! its refusal. Raw writes are not repeated either, because a second copy would be another write.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Error, Operation, Request, Response};
use kontiki_txn::{Reply, Write, key};
use kontiki_world::Random;

use super::clients::worker::Worker;
use super::site::Site;

const LATE_MAX: Duration = Duration::from_secs(30);
/// A copy waits in steps of this length, and is lost when the faults end.
const STEP: Duration = Duration::from_millis(500);
/// The number of the client that delivers the copies.
const COURIER: u64 = 1 << 33;

/// The write in a request, if chance wants a copy of it.
pub fn draw(site: &Site, request: &Request, random: &mut Random) -> Option<(Write, Duration)> {
    let Request::Range(_, Operation::Write(write) | Operation::WriteWhenFree(write, _)) = request else { return None };
    if site.habits.copies == 0 || !random.one_in(site.habits.copies) {
        return None;
    }
    let delay = Duration::from_micros(random.below(LATE_MAX.as_micros() as u64) >> random.below(12));
    Some((write.clone(), delay))
}

/// Sends the copy of a write whose client has got this result.
pub fn send(site: &Arc<Site>, (write, delay): (Write, Duration), result: &Result<Response, Error>) {
    let mark = match result {
        Ok(Response::Txn(Reply::Refused(_))) => return,
        Ok(_) => "shards: request arrived twice",
        Err(Error::Unknown(_)) => "shards: request arrived very late",
        Err(_) => return,
    };
    let (courier, arrives) = (Worker::new(site, COURIER + site.serial()), site.spawner.now() + delay);
    site.spawner.spawn(async move {
        let site = &courier.site;
        while site.spawner.now() < arrives && !site.state().rests {
            site.spawner.sleep_until(arrives.min(site.spawner.now() + STEP)).await;
        }
        let Some(position) = write.keys().first().map(|first| key::encode(first)) else { return };
        if site.state().rests {
            return;
        }
        let result = courier.client.at_key(&position, |_| Operation::Write(write.clone())).await;
        courier.say(format_args!("repeats {write:?} after {delay:?}: {:?}", result.as_ref().map(|(_, reply)| reply)));
        if result.is_ok() {
            site.reach(mark);
        }
    });
}
