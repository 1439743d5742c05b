//! The state machine: who holds each lock, who is waiting for it, and until when.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Read;
use std::time::Duration;

use kontiki_embed::typed::{ApplyError, Context, Failure, InMemory, Index, Snapshot, StateMachine, Timestamp};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Command {
    pub lock: String,
    pub action: Action,
}

#[derive(Serialize, Deserialize)]
pub enum Action {
    /// Takes the lock for `ttl`. If the lock is held, the request stays in its queue for up to `wait`.
    Acquire { ttl: Duration, wait: Duration },
    /// Extends the lease to at least `ttl` from now.
    Renew { token: u64, ttl: Duration },
    /// Passes the lock to the next request in its queue.
    Release { token: u64 },
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum LockError {
    #[error("the lock did not become free in time, or the lease has already ended: send a new acquire request")]
    NotAcquired,
    #[error("token {token} does not hold the lock: stop using the resource, and acquire the lock again")]
    NotHolder { token: u64 },
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Lease {
    /// The log index of the `Acquire` command, which identifies the request on every member.
    request: Index,
    pub token: u64,
    pub expires: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct Waiter {
    request: Index,
    ttl: Duration,
    gives_up: Timestamp,
}

/// Between commands, a lock has waiters only if it has a holder.
#[derive(Default, Serialize, Deserialize)]
struct Lock {
    holder: Option<Lease>,
    queue: VecDeque<Waiter>,
}

impl Lock {
    fn apply(&mut self, action: Action, context: &Context) -> Result<(), LockError> {
        let now = context.time();
        match action {
            Action::Acquire { wait: Duration::ZERO, .. } if self.holder.is_some() => {
                return Err(LockError::NotAcquired);
            }
            Action::Acquire { ttl, wait } => {
                self.queue.push_back(Waiter { request: context.index(), ttl, gives_up: now + wait });
            }
            // There is no need to check for expiry: `on_deadline` has run before any command that comes too late.
            Action::Renew { token, ttl } => {
                let lease = self.holder.as_mut().filter(|lease| lease.token == token);
                let lease = lease.ok_or(LockError::NotHolder { token })?;
                lease.expires = lease.expires.max(now + ttl);
            }
            Action::Release { token } => {
                self.holder.take_if(|lease| lease.token == token).ok_or(LockError::NotHolder { token })?;
            }
        }
        self.grant_if_free(context);
        Ok(())
    }

    fn expire(&mut self, context: &Context) {
        self.holder.take_if(|lease| lease.expires <= context.time());
        self.queue.retain(|waiter| waiter.gives_up > context.time());
        self.grant_if_free(context);
    }

    fn grant_if_free(&mut self, context: &Context) {
        if self.holder.is_none()
            && let Some(Waiter { request, ttl, .. }) = self.queue.pop_front()
        {
            // A counter in the state would not do: restoring a backup would issue the same tokens again.
            self.holder = Some(Lease { request, token: context.fencing_token(), expires: context.time() + ttl });
        }
    }

    /// When `expire` next has something to do, or `None` if the lock is free.
    fn deadline(&self) -> Option<Timestamp> {
        let expires = self.holder?.expires;
        Some(self.queue.iter().map(|waiter| waiter.gives_up).fold(expires, Timestamp::min))
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Locks {
    held: BTreeMap<String, Lock>,
    /// The deadline and name of each lock in `held`, so that the earliest deadline is cheap to find.
    deadlines: BTreeSet<(Timestamp, String)>,
}

impl Locks {
    pub fn holder(&self, name: &str) -> Option<Lease> {
        self.held.get(name)?.holder
    }

    /// What has become of an `Acquire` command, or `None` while it is in the queue.
    pub fn outcome(&self, name: &str, request: Index) -> Option<Result<Lease, LockError>> {
        if self.held.get(name).is_some_and(|lock| lock.queue.iter().any(|waiter| waiter.request == request)) {
            return None;
        }
        Some(self.holder(name).filter(|lease| lease.request == request).ok_or(LockError::NotAcquired))
    }

    /// Changes a lock, keeps `deadlines` up to date, and forgets the lock if it ends up free.
    fn update<T>(&mut self, name: &str, change: impl FnOnce(&mut Lock) -> T) -> T {
        let mut lock = self.held.remove(name).unwrap_or_default();
        if let Some(deadline) = lock.deadline() {
            self.deadlines.remove(&(deadline, name.to_owned()));
        }
        let result = change(&mut lock);
        if let Some(deadline) = lock.deadline() {
            self.deadlines.insert((deadline, name.to_owned()));
            self.held.insert(name.to_owned(), lock);
        }
        result
    }
}

impl StateMachine for Locks {
    type Command = Command;
    /// The lock's holder after the command.
    type Output = Option<Lease>;
    type Error = LockError;
    type Storage = InMemory;

    fn apply(&mut self, command: Command, context: &Context) -> Result<Option<Lease>, ApplyError<LockError>> {
        self.update(&command.lock, |lock| lock.apply(command.action, context))?;
        Ok(self.holder(&command.lock))
    }

    fn next_deadline(&self) -> Result<Option<Timestamp>, Failure> {
        Ok(self.deadlines.first().map(|(deadline, _)| *deadline))
    }

    fn on_deadline(&mut self, context: &Context) -> Result<(), Failure> {
        while let Some((deadline, name)) = self.deadlines.first().cloned()
            && deadline <= context.time()
        {
            self.update(&name, |lock| lock.expire(context));
        }
        Ok(())
    }

    fn snapshot(&self) -> Result<Snapshot, Failure> {
        Snapshot::encode(self)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        *self = Snapshot::decode(snapshot)?;
        Ok(())
    }
}
