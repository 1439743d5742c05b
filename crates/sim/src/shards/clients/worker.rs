//! What all clients have in common.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Client, StoreId};
use kontiki_world::Random;

use crate::clock::MemberClock;
use crate::random::{purpose, stream};
use crate::shards::site::Site;
use crate::shards::wire::Wire;

/// How long a client repeats a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// One client, with connections and a knowledge of ranges of its own.
pub struct Worker {
    pub number: u64,
    pub site: Arc<Site>,
    pub client: Client,
    pub wire: Arc<Wire>,
    pub random: Random,
}

impl Worker {
    /// The number must be above zero, and no other client of the run may have it.
    pub fn new(site: &Arc<Site>, number: u64) -> Worker {
        Worker::partitioned_from(site, number, None)
    }

    /// A client that cannot reach one store. So its requests do not get stuck at a leader there that has lost its quorum.
    pub fn partitioned_from(site: &Arc<Site>, number: u64, store: Option<StoreId>) -> Worker {
        let mut random = stream(site.habits.seed, purpose::CLIENTS, number);
        let wire = Arc::new(Wire::new(site.clone(), Random::new(random.next_u64()), store));
        let clock = MemberClock::new(site.spawner.clone(), Duration::ZERO);
        let client = Client::new(wire.clone(), Arc::new(clock));
        let client = client.with_patience(REQUEST_TIMEOUT).with_lock_ttl(site.habits.lock_ttl);
        Worker { number, site: site.clone(), client, wire, random }
    }

    /// The same client, for another task.
    pub fn fork(&mut self) -> Worker {
        let random = Random::new(self.random.next_u64());
        Worker {
            number: self.number,
            site: self.site.clone(),
            client: self.client.clone(),
            wire: self.wire.clone(),
            random,
        }
    }

    /// Waits for a random time up to this one. False if the client must not begin new work.
    pub async fn pause(&mut self, most: Duration) -> bool {
        let time = Duration::from_micros(1 + self.random.below(most.as_micros() as u64));
        self.site.spawner.sleep(time).await;
        !self.site.state().rests
    }

    /// The pause between two pieces of work. It is often short, so that clients get in each other's way.
    pub async fn goes_on(&mut self) -> bool {
        let most = self.site.habits.pause / if self.random.one_in(3) { 50 } else { 1 };
        self.pause(most).await
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        from.get(self.random.below(from.len() as u64) as usize)
    }

    pub fn say(&self, what: std::fmt::Arguments<'_>) {
        self.site.journal.say("client", format!("c{} {what}", self.number));
    }
}

/// A value that holds a number. Its length follows from the number, so that some are short and some are long.
pub fn value_of(number: i64) -> Vec<u8> {
    let mut value = number.to_string().into_bytes();
    value.resize(value.len() + (number.unsigned_abs() * 149 % 400) as usize, b' ');
    value
}

/// The number in a value. `None` if no client has written such a value.
pub fn number_in(value: &[u8]) -> Option<i64> {
    let number = std::str::from_utf8(value).ok()?.trim_end().parse().ok()?;
    (value_of(number) == value).then_some(number)
}
