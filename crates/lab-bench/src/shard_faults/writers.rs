//! Clients that write raw keys, each key once, all over their part of the keys.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_shards::{Client, Error, Space, Span};
use kontiki_world::Random;
use tokio::time::{sleep, timeout};

use super::outcome::{Outcome, Tally, Written, compare, read_all};

/// The pause between two writes. It keeps the data of a long run small.
const PAUSE: Duration = Duration::from_millis(10);
/// A request is given up after this time, so that one range without a leader does not end the load on all others.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The key and the value of a write.
pub fn row(writer: u64, number: u64) -> (Bytes, Bytes) {
    let mut random = Random::new(writer << 40 | number);
    let key = format!("raw/{:04x}/{writer}/{number}", random.next_u64() >> 48);
    (key.into(), format!("{:032x}", random.next_u64()).into())
}

/// Writes until the time is over, and returns the outcomes in order. In between it reads what it has written.
pub async fn write(client: Client, writer: u64, mut random: Random, until: Instant) -> Result<Vec<Outcome>, String> {
    let mut outcomes = Vec::new();
    while Instant::now() < until {
        let number = outcomes.len() as u64;
        let (key, value) = row(writer, number);
        let written = timeout(TIMEOUT, client.raw(Space::Encoded).put(&key, &value)).await;
        outcomes.push(match written.unwrap_or_else(|late| Err(Error::Unknown(late.to_string()))) {
            Ok(()) => Outcome::Acknowledged,
            Err(Error::Unknown(_)) => Outcome::Unknown,
            Err(error @ (Error::Invalid(_) | Error::Storage(_))) => return Err(format!("writing {key:?}: {error}")),
            Err(_) => Outcome::Refused,
        });
        let earlier = if random.one_in(2) { number } else { random.below(number + 1) };
        if random.one_in(4) && outcomes[earlier as usize] == Outcome::Acknowledged {
            let (key, value) = row(writer, earlier);
            let raw = client.raw(Space::Encoded).with_any_replica(random.one_in(2));
            if let Ok(Ok(found)) = timeout(TIMEOUT, raw.get(&key)).await
                && found.as_ref() != Some(&value)
            {
                return Err(format!("the write of {key:?} was acknowledged, but a later read returned {found:?}"));
            }
        }
        sleep(PAUSE).await;
    }
    Ok(outcomes)
}

/// Compares the outcomes of all writers with what is there.
pub async fn check(client: &Client, outcomes: &[Vec<Outcome>]) -> Result<Tally, String> {
    let raw = client.raw(Space::Encoded);
    let found = read_all(Span::new("raw/", "raw0"), async |span, limit| raw.scan(span, limit).await).await?;
    let writes = (0..).zip(outcomes).flat_map(|(writer, outcomes)| {
        (0..).zip(outcomes).map(move |(number, &outcome)| {
            let (key, value) = row(writer, number);
            Written { key, value, outcome }
        })
    });
    compare(writes, found)
}
