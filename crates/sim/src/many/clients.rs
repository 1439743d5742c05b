//! Clients of many groups. They write and read one key in each group, and the results must fit together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_engine::{Event, Inbox};
use kontiki_lincheck::{
    Checker, History, Operation, Register, RegisterCall, RegisterInput, RegisterOutput, Return, Verdict,
};
use kontiki_raft::{GroupId, NodeId};

use crate::executor::Spawner;
use crate::random::{purpose, stream};
use crate::registers::desk::{Desks, Outcome, at};
use crate::registers::{Registers, Write};

/// The key that all clients use.
pub const KEY: &str = "key";
/// One of this many groups is busy, and gets half of the requests.
const BUSY_ONE_IN: u64 = 100;
/// Limit for the search of an order that explains the results of a group.
const STEPS_MAX: u64 = 100_000;

/// With more requests to one group at the same time, the search for their order would take too long.
const WAITING_MAX: usize = 6;

/// A request.
struct Asked {
    group: GroupId,
    member: NodeId,
    writes: bool,
    began: Duration,
    /// When its client knew the result, and the value that was read.
    done: Option<(Duration, Option<String>)>,
    refused: bool,
}

/// Where the clients of a member send their requests.
struct Door {
    inbox: Arc<Inbox<Registers>>,
    desks: Desks,
}

/// All clients.
#[derive(Default)]
pub struct Clients {
    asked: Vec<Asked>,
    doors: BTreeMap<NodeId, Door>,
    /// True if no client sends requests by itself any more.
    pub rests: bool,
}

/// The clients, shared by their task and the run.
pub type SharedClients = Arc<Mutex<Clients>>;

/// Locks the clients. No code panics while it holds this lock.
pub fn of(clients: &SharedClients) -> MutexGuard<'_, Clients> {
    clients.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Clients {
    /// A process has started, and accepts requests.
    pub fn open(&mut self, member: NodeId, inbox: Arc<Inbox<Registers>>, desks: Desks) {
        self.doors.insert(member, Door { inbox, desks });
    }

    /// A process has ended. Nobody knows whether its open requests have an effect.
    pub fn close(&mut self, member: NodeId) {
        self.doors.remove(&member);
    }

    /// Number of requests so far.
    pub fn count(&self) -> u64 {
        self.asked.len() as u64
    }

    /// Sends a request to a member, and returns its number. `None` if the member is down.
    pub fn ask(&mut self, now: Duration, group: GroupId, member: NodeId, writes: bool) -> Option<usize> {
        let door = self.doors.get(&member)?;
        let mut desk = at(door.desks.get(&group)?);
        let id = self.asked.len();
        self.asked.push(Asked { group, member, writes, began: now, done: None, refused: false });
        if writes {
            let write = Write { request: id as u64, key: KEY.to_owned(), value: id.to_string() };
            desk.writes.insert(id as u64);
            door.inbox.post(Event::Propose { group, payload: write.payload() });
        } else {
            desk.reads.push((id as u64, KEY.to_owned()));
            door.inbox.post(Event::Read(group));
        }
        Some(id)
    }

    /// Number of requests to a group that have had no result in the last seconds.
    fn waiting(&self, group: GroupId, now: Duration) -> usize {
        let recent = self.asked.iter().rev().take_while(|asked| now - asked.began < super::WRITE_TIMEOUT);
        recent.filter(|asked| asked.group == group && asked.done.is_none() && !asked.refused).count()
    }

    /// Passes an event to a member, if it is running.
    pub fn post(&self, member: NodeId, event: Event<Registers>) {
        if let Some(door) = self.doors.get(&member) {
            door.inbox.post(event);
        }
    }

    /// Collects the results that these groups have at a member.
    pub fn collect(&mut self, now: Duration, member: NodeId, groups: &BTreeSet<GroupId>) {
        let Some(door) = self.doors.get(&member) else { return };
        for desk in groups.iter().filter_map(|group| door.desks.get(group)) {
            for (id, outcome) in std::mem::take(&mut at(desk).ended) {
                let asked = &mut self.asked[id as usize];
                match outcome {
                    Outcome::Done(value) => asked.done = Some((now, value)),
                    Outcome::Refused => asked.refused = true,
                }
            }
        }
    }

    /// True if a request was successful.
    pub fn is_done(&self, id: usize) -> bool {
        self.asked[id].done.is_some()
    }

    /// True if a request was refused.
    pub fn is_refused(&self, id: usize) -> bool {
        self.asked[id].refused
    }

    /// Looks for an order of all requests that explains their results. Returns what is wrong if there is none, and
    /// otherwise whether the search was complete.
    pub fn check(&self) -> Result<bool, String> {
        // Each write has a value of its own. If its outcome is unknown and nobody has read it, it explains nothing, and
        // would only make the search longer.
        let reads = self.asked.iter().filter(|asked| !asked.writes);
        let seen: BTreeSet<&String> = reads.filter_map(|asked| asked.done.as_ref()?.1.as_ref()).collect();
        let matters = |(id, asked): &(usize, &Asked)| asked.done.is_some() || seen.contains(&id.to_string());
        let operations: Vec<_> = self.asked.iter().enumerate().filter(matters).filter_map(operation).collect();
        let history = History::from_operations(operations).map_err(|error| error.to_string())?;
        match Checker::new(Register::default()).steps(STEPS_MAX).check(&history) {
            Verdict::Illegal(witness) => {
                let asked = &self.asked[witness.refused.client as usize];
                Err(format!("{} at {}: {witness}", asked.group, asked.member))
            }
            Verdict::Ok => Ok(true),
            Verdict::Unknown(_) => Ok(false),
        }
    }
}

type Input = RegisterInput<u64, String>;

/// A request as the checker knows it. `None` for reads without a result, and for everything that was refused.
fn operation((id, asked): (usize, &Asked)) -> Option<Operation<Input, RegisterOutput<String>>> {
    let output = |value: &Option<String>| {
        if asked.writes { RegisterOutput::Written } else { RegisterOutput::Read(value.clone()) }
    };
    let result = match &asked.done {
        Some((time, value)) => Return::Done { time: micros(*time), output: output(value) },
        None if asked.refused || !asked.writes => return None,
        None => Return::Unknown,
    };
    let call = if asked.writes { RegisterCall::Write(id.to_string()) } else { RegisterCall::Read };
    Some(Operation {
        client: id as u64,
        invoke: micros(asked.began),
        input: RegisterInput { key: asked.group.0, call },
        result,
    })
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// Sends requests to random groups until the clients rest. The pauses are shorter than `pause_max`.
pub fn work(clients: &SharedClients, spawner: &Spawner, seed: u64, groups: u64, pause_max: Duration) {
    let (clients, spawner_of_task) = (clients.clone(), spawner.clone());
    let mut random = stream(seed, purpose::CLIENTS, 0);
    spawner.spawn(async move {
        loop {
            let pause = Duration::from_micros(1 + random.below(pause_max.as_micros() as u64));
            spawner_of_task.sleep(pause).await;
            let mut all = of(&clients);
            if all.rests {
                return;
            }
            let among = if random.one_in(2) { groups.div_ceil(BUSY_ONE_IN) } else { groups };
            let group = GroupId(1 + random.below(among));
            let writes = !random.one_in(3);
            let open = all.doors.len() as u64;
            if open > 0
                && all.waiting(group, spawner_of_task.now()) < WAITING_MAX
                && let Some(member) = all.doors.keys().nth(random.below(open) as usize).copied()
            {
                all.ask(spawner_of_task.now(), group, member, writes);
            }
        }
    });
}
