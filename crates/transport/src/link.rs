//! The sending side for one class of one peer: a bounded queue, and the connection that empties it, while there is one.
//!
//! A thread that holds the queue's lock may write to the socket, but never waits for it. So the engine's thread writes
//! a small batch itself if the queue is empty, which saves a switch to another thread. Only what the socket does not
//! accept at once is left to the connection's task.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use kontiki_sync::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::frame::{Class, Frame};
use crate::keepalive::{Keepalive, KeepaliveStep};
use crate::pending::{NotTaken, Pending};
use crate::statistics::Counters;
use crate::stream::Stream;

#[cfg(test)]
mod tests;

/// Batches up to this size are written by the thread that sends them.
const DIRECT_BYTES_MAX: usize = 128 << 10;

/// The task writes about this many bytes before it releases the lock.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// The sending side for one class of one peer.
pub(crate) struct Link {
    class: Class,
    queue: Mutex<Queue>,
    /// Wakes the connection's task when there is something to write.
    wake: Notify,
    /// Ends the pause before the next dial, because the peer is alive.
    redial: Notify,
}

struct Queue {
    pending: Pending,
    connection: Option<Connection>,
}

struct Connection {
    stream: Arc<Stream>,
    /// The boot number of the peer's process.
    boot: u64,
    since: Instant,
    keepalive: Keepalive,
    /// Dropped with the connection, which ends the connection's task.
    _cut: oneshot::Sender<()>,
}

/// Who writes a small batch to the socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// The thread that sends it, if the queue is empty.
    Sender,
    /// The connection's task.
    Task,
}

/// The state of the queue after a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// Empty.
    All,
    /// Not empty, and the socket may accept more.
    Part,
    /// Not empty, and the socket accepts nothing now.
    Blocked,
}

impl Link {
    pub(crate) fn new(class: Class, bytes_max: usize) -> Link {
        let queue = Queue { pending: Pending::new(bytes_max), connection: None };
        Link { class, queue: Mutex::new(queue), wake: Notify::new(), redial: Notify::new() }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.queue.lock().connection.is_some()
    }

    /// How long it has been connected.
    pub(crate) fn connected_for(&self) -> Option<Duration> {
        self.queue.lock().connection.as_ref().map(|connection| connection.since.elapsed())
    }

    pub(crate) fn bytes_pending(&self) -> u64 {
        self.queue.lock().pending.bytes() as u64
    }

    /// Queues frames, and writes them at once if they are small. Without a connection they are dropped, because they
    /// would be outdated when there is one again.
    pub(crate) fn send<'a>(&self, frames: impl Iterator<Item = &'a Frame>, counters: &Counters) {
        self.send_runs(frames.map(std::slice::from_ref), Writer::Sender, counters);
    }

    /// The same for [runs](crate::codec::batch::runs) of frames.
    pub(crate) fn send_runs<'a>(&self, runs: impl Iterator<Item = &'a [Frame]>, writer: Writer, counters: &Counters) {
        let mut guard = self.queue.lock();
        let queue = &mut *guard;
        let was_empty = queue.pending.is_empty();
        let (mut sent, mut dropped) = (0, 0);
        for run in runs {
            let count = run.len() as u64;
            if queue.connection.is_none() {
                dropped += count;
                continue;
            }
            match queue.pending.push_run(run) {
                Ok(()) => sent += count,
                Err(NotTaken::Full) => dropped += count,
                Err(NotTaken::Oversize(error)) => {
                    tracing::error!(group = %run[0].group(), %error, "a frame was dropped because it is too large");
                    dropped += count;
                }
            }
        }
        counters.frames_sent.add(sent);
        counters.frames_dropped.add(dropped);
        let direct = writer == Writer::Sender
            && self.class == Class::Consensus
            && was_empty
            && queue.pending.bytes() <= DIRECT_BYTES_MAX;
        // If the socket fails, the connection's task gets the same error and handles it.
        let done = direct && matches!(queue.flush(DIRECT_BYTES_MAX, counters), Ok(Flushed::All));
        let waits = direct || !queue.pending.is_empty();
        drop(guard);
        if waits && !done {
            self.wake.notify_one();
        }
    }

    /// Sets a new connection to the process with this boot number. The receiver completes when the connection must be
    /// closed.
    pub(crate) fn attach(&self, stream: Arc<Stream>, boot: u64) -> oneshot::Receiver<()> {
        let (cut, ended) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.pending.clear();
        queue.connection =
            Some(Connection { stream, boot, since: Instant::now(), keepalive: Keepalive::default(), _cut: cut });
        ended
    }

    /// Drops the connection, if there is one, and the queue, because half a frame may have been sent already.
    pub(crate) fn detach(&self) {
        let mut queue = self.queue.lock();
        queue.connection = None;
        queue.pending.clear();
    }

    /// Drops a connection to a process with another boot number.
    pub(crate) fn detach_unless(&self, boot: u64) {
        let mut queue = self.queue.lock();
        if queue.connection.as_ref().is_some_and(|connection| connection.boot != boot) {
            queue.connection = None;
            queue.pending.clear();
        }
    }

    /// The peer is alive: ends the pause before the next dial.
    pub(crate) fn redial_now(&self) {
        if !self.is_connected() {
            self.redial.notify_one();
        }
    }

    /// Returns when [`Link::redial_now`] is called.
    pub(crate) async fn redial_wanted(&self) {
        self.redial.notified().await;
    }

    /// Returns when there is something to write.
    pub(crate) async fn write_wanted(&self) {
        self.wake.notified().await;
    }

    /// Writes as much as the socket accepts now, up to a limit.
    pub(crate) fn flush(&self, counters: &Counters) -> io::Result<Flushed> {
        self.queue.lock().flush(WRITE_BYTES_MAX, counters)
    }

    /// Sends a ping, unless other traffic shows that the connection works. Returns false if the peer does not respond.
    pub(crate) fn ping(&self, stamp: u64) -> bool {
        let mut guard = self.queue.lock();
        let queue = &mut *guard;
        let Some(connection) = &mut queue.connection else { return true };
        let step = connection.keepalive.check(!queue.pending.is_empty());
        if step == KeepaliveStep::Ping {
            queue.pending.push_ping(stamp);
            drop(guard);
            self.wake.notify_one();
        }
        step != KeepaliveStep::Close
    }

    /// The last ping was answered.
    pub(crate) fn ping_answered(&self) {
        if let Some(connection) = &mut self.queue.lock().connection {
            connection.keepalive.answered();
        }
    }
}

impl Queue {
    fn flush(&mut self, bytes_max: usize, counters: &Counters) -> io::Result<Flushed> {
        let Some(connection) = &mut self.connection else { return Ok(Flushed::All) };
        if self.pending.is_empty() {
            return Ok(if connection.stream.try_flush()? { Flushed::All } else { Flushed::Blocked });
        }
        match self.pending.write_with(bytes_max, |slices| connection.stream.try_write_vectored(slices)) {
            Ok(0) => Err(ErrorKind::WriteZero.into()),
            Ok(written) => {
                connection.keepalive.written(written as u64);
                counters.bytes_sent.add(written as u64);
                Ok(match self.pending.is_empty() {
                    false => Flushed::Part,
                    true if connection.stream.try_flush()? => Flushed::All,
                    true => Flushed::Blocked,
                })
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Flushed::Blocked),
            Err(error) => Err(error),
        }
    }
}
