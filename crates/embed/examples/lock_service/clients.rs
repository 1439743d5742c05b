//! The client protocol: a line of words for each request, and a line of JSON for each response.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use kontiki_embed::typed::{CallError, Group, Index, NodeId, ProposeError, Reply, SessionId};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::locks::{Action, Command, Lease, LockError, Locks};

const MAX_LINE_BYTES: u64 = 4_096;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const POSITIVE: RangeInclusive<u64> = 1..=u64::MAX;
/// How late the outcome of a queued request may be, for example because of an election.
const GRACE: Duration = Duration::from_secs(5);

type Connection = BufReader<TcpStream>;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(
        "invalid request; send: session | acquire SESSION SERIAL LOCK TTL_MS WAIT_MS | renew SESSION SERIAL LOCK TOKEN \
         TTL_MS | release SESSION SERIAL LOCK TOKEN | holder LOCK | watch LOCK | add ID | promote ID | remove ID | \
         export FILE | status"
    )]
    Usage,
    #[error("a request must be a line of UTF-8 with at most {MAX_LINE_BYTES} bytes, including the newline")]
    BadLine,
    #[error("{name} must be an integer from {} to {}, not {found:?}", range.start(), range.end())]
    BadNumber { name: &'static str, range: RangeInclusive<u64>, found: String },
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Error {
    /// True if the client should send the same line again, preferably to another member.
    fn is_retryable(&self) -> bool {
        match self {
            Error::Call(CallError::Unknown) => true,
            Error::Call(error) => error.is_retryable() || error.needs_another_member(),
            Error::Usage | Error::BadLine | Error::BadNumber { .. } | Error::Lock(_) => false,
        }
    }
}

/// Answers a client's requests, one at a time, until it disconnects.
pub async fn serve(group: Group<Locks>, socket: TcpStream) -> io::Result<()> {
    let mut connection = BufReader::new(socket);
    loop {
        let mut bytes = Vec::new();
        if (&mut connection).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).await? == 0 {
            return Ok(());
        }
        // A truncated line could look like a different request, so it is never executed.
        let Some(line) = String::from_utf8(bytes).ok().filter(|line| line.ends_with('\n')) else {
            return respond(&mut connection, Err(Error::BadLine)).await;
        };
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["watch", lock] => watch(&group, lock, &mut connection).await?,
            _ => respond(&mut connection, answer(&group, &words).await).await?,
        }
    }
}

async fn answer(group: &Group<Locks>, words: &[&str]) -> Result<Value, Error> {
    Ok(match *words {
        ["session"] => json!(group.open_session().await?.id()),
        ["acquire", session, serial, lock, ttl, wait] => {
            let ttl = time_to_live(ttl)?;
            let wait = Duration::from_millis(number("WAIT_MS", wait, 0..=DAY_MS)?);
            // A retry gets the index of the original command, so it keeps its position in the queue.
            let request = execute(group, session, serial, lock, Action::Acquire { ttl, wait }).await?.index;
            describe(Some(until_granted(group, lock.to_owned(), request, wait).await?))
        }
        ["renew", session, serial, lock, token, ttl] => {
            let action = Action::Renew { token: number("TOKEN", token, POSITIVE)?, ttl: time_to_live(ttl)? };
            describe(execute(group, session, serial, lock, action).await?.output)
        }
        ["release", session, serial, lock, token] => {
            let action = Action::Release { token: number("TOKEN", token, POSITIVE)? };
            execute(group, session, serial, lock, action).await?;
            json!("released")
        }
        ["holder", lock] => {
            let lock = lock.to_owned();
            describe(group.read(move |locks| locks.holder(&lock)).await?)
        }
        ["add", id] => group.add_learner(member(id)?).await.map(|()| json!("added"))?,
        ["promote", id] => group.promote(member(id)?).await.map(|()| json!("promoted"))?,
        ["remove", id] => group.remove(member(id)?).await.map(|()| json!("removed"))?,
        ["export", path] => json!(group.export(path).await?),
        ["status"] => json!({ "leader": group.status()?.leader, "voters": group.members()?.voters }),
        _ => return Err(Error::Usage),
    })
}

/// Executes a command once, however often and to whichever members the client sends it.
async fn execute(
    group: &Group<Locks>,
    session: &str,
    serial: &str,
    lock: &str,
    action: Action,
) -> Result<Reply<Option<Lease>>, Error> {
    let session = SessionId(number("SESSION", session, POSITIVE)?);
    let serial = number("SERIAL", serial, POSITIVE)?;
    match group.propose_once(session, serial, Command { lock: lock.to_owned(), action }).await {
        Ok(reply) => Ok(reply),
        Err(ProposeError::Rejected(error)) => Err(error.into()),
        Err(ProposeError::Call(error)) => Err(error.into()),
    }
}

/// Waits until the state machine has granted a queued request, or has dropped it after `wait`.
async fn until_granted(group: &Group<Locks>, lock: String, request: Index, wait: Duration) -> Result<Lease, Error> {
    let outcome = group.wait_for(move |locks| locks.outcome(&lock, request));
    match tokio::time::timeout(wait + GRACE, outcome).await {
        Ok(outcome) => Ok(outcome??),
        // This member is probably partitioned. Another one may know the outcome.
        Err(_) => Err(CallError::Unresolved.into()),
    }
}

/// Sends the lock's lease now and whenever it changes, until the client disconnects or sends another request.
async fn watch(group: &Group<Locks>, lock: &str, connection: &mut Connection) -> io::Result<()> {
    let mut last_sent = None;
    loop {
        let lock = lock.to_owned();
        let change = group.wait_for(move |locks| {
            let holder = locks.holder(&lock);
            (last_sent != Some(holder)).then_some(holder)
        });
        let changed = tokio::select! {
            changed = change => changed,
            input = connection.fill_buf(), if last_sent.is_some() => return input.map(drop),
        };
        let holder = match changed {
            Ok(holder) => holder,
            Err(error) => return respond(connection, Err(error.into())).await,
        };
        respond(connection, Ok(describe(holder))).await?;
        last_sent = Some(holder);
    }
}

async fn respond(connection: &mut Connection, result: Result<Value, Error>) -> io::Result<()> {
    let response = match result {
        Ok(value) => json!({ "ok": value }),
        Err(error) => json!({ "error": error.to_string(), "again": error.is_retryable() }),
    };
    connection.write_all(format!("{response}\n").as_bytes()).await
}

fn describe(holder: Option<Lease>) -> Value {
    holder.map_or(Value::Null, |lease| json!({ "token": lease.token, "expires": lease.expires }))
}

fn number(name: &'static str, word: &str, range: RangeInclusive<u64>) -> Result<u64, Error> {
    match word.parse() {
        Ok(number) if range.contains(&number) => Ok(number),
        _ => Err(Error::BadNumber { name, range, found: word.to_owned() }),
    }
}

fn time_to_live(word: &str) -> Result<Duration, Error> {
    number("TTL_MS", word, 1..=DAY_MS).map(Duration::from_millis)
}

fn member(word: &str) -> Result<NodeId, Error> {
    number("ID", word, POSITIVE).map(NodeId)
}
