//! Requests around each change of leader and each restart: the time when a member may answer with what is no longer
//! true.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_kv::Command;
use kontiki_raft::NodeId;

use super::leases::{self, Lease};
use crate::etcd::Request;
use crate::etcd::client::Client;
use crate::etcd::requests::{KeySpace, one, put, read};

/// How often the client looks for a new term.
const LOOKS_EVERY: Duration = Duration::from_millis(50);
/// After a change, this many writes are each followed by reads at all members.
const ROUNDS: u64 = 10;
/// A member that knows no leader receives this many writes of this size. It forwards them all at once when it knows one.
const WRITES: u64 = 60;
const BYTES: u64 = 60_000;
/// More would make the state so large that some settings need minutes to send a snapshot of it.
const BURSTS_MAX: u32 = 2;

/// The lease that is renewed at former leaders has this many seconds.
const LEASE_SECONDS: u64 = 4;
/// Reads of a member after its restart.
const READS: u64 = 4;

/// What can be seen from outside.
#[derive(Default)]
struct View {
    /// The newest term.
    term: u64,
    /// A member that knows no leader.
    alone: Option<NodeId>,
    /// A member that believes it leads, although there is a leader in a newer term.
    former: Option<NodeId>,
    /// The leader in the newest term that has one.
    leader: Option<NodeId>,
    /// The number of the process of each running member.
    lives: BTreeMap<NodeId, u64>,
}

/// Waits for a new term, a member without a leader, or a restart.
pub(crate) async fn run(mut client: Client, space: KeySpace) {
    let (mut before, mut lives, mut bursts) = (View::default(), BTreeMap::new(), 0);
    while client.thinks(LOOKS_EVERY).await {
        let now = look(&client);
        for (member, life) in &now.lives {
            if lives.insert(*member, *life).is_some_and(|known| known != *life) {
                read_after_restart(&mut client, &space, *member);
            }
        }
        if now.term > before.term {
            ask_everywhere(&mut client, &space).await;
        }
        if let Some(member) =
            now.alone.filter(|_| before.alone.is_none() && bursts < BURSTS_MAX && client.random.one_in(4))
        {
            bursts += 1;
            burst(&mut client, &space, member);
        }
        before = now;
    }
}

fn look(client: &Client) -> View {
    let members = client.site.directory.members();
    let connections: Vec<_> =
        members.into_iter().filter_map(|member| Some((member, client.site.directory.connect(member)?))).collect();
    let known = connections.iter().map(|(member, connection)| (*member, *connection.store.leadership().borrow()));
    let known: Vec<_> = known.collect();
    let newest = known.iter().filter(|(_, known)| known.is_leader).map(|(_, known)| known.term).max().unwrap_or(0);
    View {
        term: known.iter().map(|(_, known)| known.term).max().unwrap_or(0),
        alone: known.iter().find(|(_, known)| known.leader.is_none()).map(|(member, _)| *member),
        former: known.iter().find(|(_, known)| known.is_leader && known.term < newest).map(|(member, _)| *member),
        leader: known.iter().find(|(_, known)| known.is_leader && known.term == newest).map(|(member, _)| *member),
        lives: connections.iter().map(|(member, connection)| (*member, connection.life)).collect(),
    }
}

/// Whenever there are two leaders, writes a key at the new one and then reads it at the deposed one. Other clients seldom do
/// that, because their own writes are stuck at the deposed leader until it steps down.
pub(crate) async fn run_deposed(mut client: Client, space: KeySpace) {
    let mut last_term = 0;
    let mut rounds = 0;
    while client.thinks(LOOKS_EVERY).await {
        let View { term, former: Some(former), leader: Some(leader), .. } = look(&client) else { continue };
        // A paused leader stays deposed for seconds, and all reads wait for it.
        rounds = if term == last_term { rounds + 1 } else { 1 };
        last_term = term;
        if rounds > ROUNDS {
            continue;
        }
        let key = space.key(&mut client.random);
        let value = client.value(0);
        client.ask_only(leader);
        client.call(Request::Write(Command::Put(put(key.clone(), value, 0)))).await;
        if look(&client).former == Some(former) {
            client.site.marks.lock().reach("read at deposed leader");
        }
        let mut reader = client.companion();
        reader.ask_only(former);
        client.site.spawner.clone().spawn(async move {
            reader.call(Request::Range { range: read(one(key)), serializable: false }).await;
        });
    }
}

/// Keeps a lease, and looks for a leader that does not know of its successor. That one is asked to renew the lease.
/// Then the client only waits: the new leader must not end the lease before its time.
pub(crate) async fn run_lease(mut client: Client) {
    let mut lease = None;
    while client.thinks(LOOKS_EVERY).await {
        let now = client.site.spawner.now();
        if let Some(former) = look(&client).former
            && let Some((held, _)) = lease.take()
        {
            renew_at(&mut client, held, former);
            client.thinks(Duration::from_secs(LEASE_SECONDS)).await;
            continue;
        }
        match lease {
            Some((_, again)) if now < again => continue,
            Some((held, _)) if leases::renew(&mut client, held).await => {}
            _ => lease = leases::grant(&mut client, LEASE_SECONDS).await.map(|held| (held, now)),
        }
        if let Some((_, again)) = &mut lease {
            *again = now + Duration::from_secs(LEASE_SECONDS) / 3;
        }
    }
}

/// Several attempts at once, because a member that is paused answers only afterwards.
fn renew_at(client: &mut Client, lease: Lease, leader: NodeId) {
    client.site.marks.lock().reach("former leader asked");
    for number in 0..4 {
        let mut keeper = client.companion();
        keeper.ask_only(leader);
        client.site.spawner.clone().spawn(async move {
            keeper.site.spawner.clone().sleep(number * LOOKS_EVERY).await;
            if leases::renew(&mut keeper, lease).await {
                keeper.site.marks.lock().reach("lease renewed by former leader");
            }
        });
    }
}

/// A member that has just started must not show an older state than before.
fn read_after_restart(client: &mut Client, space: &KeySpace, member: NodeId) {
    client.site.marks.lock().reach("read after restart");
    let mut reader = client.companion();
    reader.ask_only(member);
    let keys = space.all();
    client.site.spawner.clone().spawn(async move {
        for _ in 0..READS {
            reader.call(Request::Range { range: read(keys.clone()), serializable: true }).await;
            reader.ask_only(member);
            reader.back_off().await;
        }
    });
}

/// Writes, and then reads the same key at all members at the same time. Whoever answers must know the write.
async fn ask_everywhere(client: &mut Client, space: &KeySpace) {
    for _ in 0..ROUNDS {
        if client.is_stopping() {
            return;
        }
        let (key, value) = (space.key(&mut client.random), client.value(0));
        client.call(Request::Write(Command::Put(put(key.clone(), value, 0)))).await;
        for member in client.site.directory.members() {
            let mut reader = client.companion();
            reader.ask_only(member);
            let request = Request::Range { range: read(one(key.clone())), serializable: false };
            client.site.spawner.clone().spawn(async move {
                reader.call(request).await;
            });
        }
        let pause = Duration::from_millis(client.random.below(200));
        client.site.spawner.clone().sleep(pause).await;
    }
}

fn burst(client: &mut Client, space: &KeySpace, member: NodeId) {
    let bytes = client.random.below(BYTES);
    for _ in 0..client.random.below(WRITES) {
        let mut writer = client.companion();
        writer.ask_only(member);
        let key = space.key(&mut client.random);
        client.site.spawner.clone().spawn(async move {
            let value = writer.value(usize::try_from(bytes).unwrap_or(0));
            writer.call(Request::Write(Command::Put(put(key, value, 0)))).await;
        });
    }
}
