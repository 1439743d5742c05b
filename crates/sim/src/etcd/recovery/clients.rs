//! Clients that use everything that a backup must contain.

use std::time::Duration;

use kontiki_kv::{AuthCommand, Command, DeleteRangeRequest, KeyRange, PutRequest, RequestOp, TxnRequest};
use kontiki_store::Store;
use kontiki_world::Random;

use super::truth::{LEDGER, SharedTruth};
use crate::etcd::directory::Directory;
use crate::executor::Spawner;
use crate::random::{purpose, stream};
use crate::swarm::Dice;

const KEYS: u64 = 8;
const WORKING_MAX: usize = 16;
/// A compaction keeps at least this many revisions, which is more than a member applies in one turn of its leader.
const HISTORY_MIN: i64 = 2 * WORKING_MAX as i64;

/// Begins requests at random members, for as long as the run lasts.
pub async fn work(directory: Directory, truth: SharedTruth, spawner: Spawner, seed: u64) {
    let mut random = stream(seed, purpose::CLIENTS, 0);
    let pause_max_ms = 100 << random.below(4);
    loop {
        spawner.sleep(Duration::from_millis(1 + random.below(pause_max_ms))).await;
        let connection = Dice(&mut random).pick(&directory.members()).and_then(|member| directory.connect(member));
        let Some(connection) = connection.filter(|connection| *connection.store.caught_up().borrow()) else { continue };
        let Some(working) = Working::begin(&truth) else { continue };
        let random = Random::new(random.next_u64());
        spawner.spawn_in(connection.scope, Box::pin(request(connection.store, working, random)));
    }
}

/// Counts a request until it ends, by itself or with its member's process.
struct Working(SharedTruth);

impl Working {
    fn begin(shared: &SharedTruth) -> Option<Working> {
        let mut truth = shared.lock();
        if truth.rests || truth.working >= WORKING_MAX {
            return None;
        }
        truth.working += 1;
        truth.requests += 1;
        Some(Working(shared.clone()))
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.0.lock().working -= 1;
    }
}

fn put(random: &mut Random, lease: i64) -> PutRequest {
    let padding = "x".repeat(random.below(2_000) as usize);
    let value = format!("{:x} {padding}", random.next_u64());
    PutRequest {
        key: format!("key/{}", random.below(KEYS)).into(),
        value: value.into(),
        lease,
        ..PutRequest::default()
    }
}

/// Faults, the quota and other clients may make any request fail.
async fn request(store: Store, working: Working, mut random: Random) {
    let truth = &working.0;
    let lease = 1 + random.below(3).cast_signed();
    let user = format!("user{}", random.below(4));
    let command = match random.below(100) {
        0..15 => {
            let key = format!("{LEDGER}{:x}", random.next_u64());
            let era = truth.lock().era;
            let written =
                store.propose(Command::Put(PutRequest { key: key.clone().into(), ..PutRequest::default() })).await;
            let mut truth = truth.lock();
            if written.is_ok() && truth.era == era {
                truth.ledger.insert(key);
            }
            return;
        }
        15..25 => {
            let first = put(&mut random, 0);
            let second = PutRequest { key: "other".into(), ..put(&mut random, 0) };
            Command::Txn(TxnRequest { success: [first, second].map(RequestOp::Put).into(), ..TxnRequest::default() })
        }
        25..30 => {
            let range = KeyRange { key: format!("key/{}", random.below(KEYS)).into(), range_end: "key0".into() };
            Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
        }
        30..34 => {
            Command::Compact { revision: store.reader().revision() - HISTORY_MIN - random.below(50).cast_signed() }
        }
        34..40 => Command::LeaseGrant { id: lease, ttl: [5, 10, 3_600][random.below(3) as usize] },
        40..42 => Command::LeaseRevoke { id: lease },
        42..52 => Command::Put(put(&mut random, lease)),
        52..55 => Command::Auth(AuthCommand::UserAdd { name: user, password: None }),
        55..57 => Command::Auth(AuthCommand::UserDelete { name: user }),
        _ => Command::Put(put(&mut random, 0)),
    };
    drop(store.propose(command).await);
}
