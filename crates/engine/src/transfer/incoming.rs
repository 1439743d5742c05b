//! The receiving end of a snapshot.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::planted::planted;
use kontiki_raft::{NodeId, SnapshotMeta};

use crate::bug;
use crate::error::{EngineError, MachineError};
use crate::machine::{ReceiveJob, StateMachine};

/// Another transfer may replace one that has received nothing for this long.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// A snapshot that is being received. Each group has at most one.
#[derive(Debug)]
pub struct Incoming {
    pub(super) from: NodeId,
    pub(super) meta: SnapshotMeta,
    /// Number of the part that is expected next.
    pub(super) next: u64,
    /// Number of parts that are written.
    pub(super) written: u64,
    /// True from the arrival of the final part until it is written.
    pub(super) is_complete: bool,
    /// When the last part arrived.
    pub(super) heard: Duration,
    /// Identifies this transfer, so that late results of earlier ones are ignored.
    pub(super) token: Arc<()>,
}

/// A part of a snapshot, as it was received.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedPart<'a> {
    /// The member that sends the snapshot.
    pub from: NodeId,
    /// Identifies the snapshot.
    pub meta: &'a SnapshotMeta,
    /// Number of the part, from zero.
    pub sequence: u64,
    /// Whether it is the last part.
    pub last: bool,
    /// The data.
    pub rows: &'a Bytes,
}

/// What the receiver does with a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The part is written, now or earlier. More parts will follow.
    Taken,
    /// The part was the last one, and the snapshot is complete.
    Whole,
    /// There is no new result yet. Either the part is being written; then the last written part is acknowledged again,
    /// if there is one, to show that the receiver still works. Or earlier parts are missing and will be sent again.
    Pending(Option<u64>),
    /// The part is corrupt, the disk is full, or the first parts of this transfer are missing. The sender must start
    /// from the beginning.
    Refused,
}

impl Part {
    /// The acknowledgement to send for part `sequence`: the number of a part, and whether that was accepted.
    #[must_use]
    pub fn acknowledgement(self, sequence: u64) -> Option<(u64, bool)> {
        match self {
            Part::Taken | Part::Whole => Some((sequence, true)),
            Part::Pending(written) => written.map(|written| (written, true)),
            Part::Refused => Some((sequence, false)),
        }
    }
}

/// Writes a part of a snapshot. Runs on another thread.
pub struct PartJob {
    pub(super) token: Arc<()>,
    pub(super) last: bool,
    pub(super) job: ReceiveJob,
}

/// The result of a [`PartJob`].
#[derive(Debug)]
pub struct PartDone {
    pub(super) token: Arc<()>,
    pub(super) last: bool,
    pub(super) result: Result<bool, MachineError>,
}

impl PartDone {
    /// The error of a job that belongs to no transfer.
    pub(crate) fn check(self) -> Result<(), MachineError> {
        self.result.map(|_| ())
    }
}

impl PartJob {
    /// A job that belongs to no transfer, but runs on the same thread.
    pub(crate) fn alone(job: impl FnOnce() -> Result<(), MachineError> + Send + 'static) -> PartJob {
        PartJob { token: Arc::default(), last: true, job: Box::new(move || job().map(|()| true)) }
    }

    /// Writes the part.
    #[must_use]
    pub fn run(self) -> PartDone {
        PartDone { token: self.token, last: self.last, result: (self.job)() }
    }
}

impl std::fmt::Debug for PartJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartJob").field("last", &self.last).finish_non_exhaustive()
    }
}

/// What a part is to the present transfer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// The first part of another transfer.
    First,
    /// The part that is expected.
    Next,
    /// A part that is already written.
    Again,
    /// A part that is being written.
    Writing,
    /// A later part: others before it are missing.
    Early,
    /// A part of an unknown transfer, or of one that was replaced.
    Stray,
}

impl Incoming {
    /// True if parts are still arriving.
    #[must_use]
    pub fn is_active(&self, now: Duration) -> bool {
        now.saturating_sub(self.heard) < TRANSFER_TIMEOUT
    }

    /// True if all parts have arrived, so that the snapshot may be durable at any moment.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// True if parts are still arriving from a member other than `from`.
    #[must_use]
    pub fn excludes(&self, from: NodeId, now: Duration) -> bool {
        self.from != from && self.is_active(now)
    }

    /// Gives a part to the state machine. `incoming` is the present transfer, if there is one. If the state machine
    /// returns a job, `begin` receives it; its result goes to [`Incoming::finish`].
    ///
    /// # Errors
    /// If the state machine cannot write the part.
    pub fn take<S: StateMachine>(
        incoming: &mut Option<Incoming>,
        machine: &mut S,
        now: Duration,
        part: &ReceivedPart<'_>,
        begin: impl FnOnce(PartJob),
    ) -> Result<Part, EngineError> {
        let ReceivedPart { from, meta, sequence, last, rows } = *part;
        let turn = Incoming::turn(incoming.as_ref(), now, from, meta, sequence);
        if let Some(current) = incoming
            && !matches!(turn, Turn::First | Turn::Stray)
        {
            current.heard = now;
        }
        match turn {
            Turn::Next => {}
            Turn::Again => return Ok(Part::Taken),
            Turn::Writing => {
                let written = incoming.as_ref().and_then(|current| current.written.checked_sub(1));
                return Ok(Part::Pending(written));
            }
            Turn::Early => return Ok(Part::Pending(None)),
            Turn::Stray => return Ok(Part::Refused),
            Turn::First => {
                *incoming = None;
                if !machine.receive_begin(meta)? {
                    return Ok(Part::Refused);
                }
                let (meta, token) = (meta.clone(), Arc::default());
                *incoming = Some(Incoming { from, meta, next: 0, written: 0, is_complete: false, heard: now, token });
            }
        }
        let Some(current) = incoming else { return Ok(Part::Refused) };
        current.next += 1;
        current.is_complete = last;
        if let Some(job) = machine.receive_job(rows, last) {
            begin(PartJob { token: Arc::clone(&current.token), last, job });
            return Ok(Part::Pending(None));
        }
        let whole = if last { machine.receive_end()? } else { machine.receive_rows(rows)? };
        Ok(Incoming::wrote(incoming, last, whole))
    }

    /// Handles the result of a [`PartJob`]: returns the part, and what to do with it. `None` if its transfer has ended
    /// in the meantime.
    ///
    /// # Errors
    /// If the state machine could not write the part.
    pub fn finish(
        incoming: &mut Option<Incoming>,
        done: PartDone,
    ) -> Result<Option<(NodeId, SnapshotMeta, u64, Part)>, EngineError> {
        let whole = done.result?;
        let is_of =
            |current: &&Incoming| planted(bug::PART_OF_OLD_TRANSFER_COUNTS) || Arc::ptr_eq(&current.token, &done.token);
        let Some(current) = incoming.as_ref().filter(is_of) else {
            return Ok(None);
        };
        let (from, meta, sequence) = (current.from, current.meta.clone(), current.written);
        Ok(Some((from, meta, sequence, Incoming::wrote(incoming, done.last, whole))))
    }

    /// Takes note of the result for the oldest part that was not written.
    fn wrote(incoming: &mut Option<Incoming>, last: bool, whole: bool) -> Part {
        if let Some(current) = incoming {
            current.written += 1;
        }
        if last || !whole {
            *incoming = None;
        }
        match (whole, last) {
            (false, _) => Part::Refused,
            (true, true) => Part::Whole,
            (true, false) => Part::Taken,
        }
    }

    pub(super) fn turn(
        incoming: Option<&Incoming>,
        now: Duration,
        from: NodeId,
        meta: &SnapshotMeta,
        sequence: u64,
    ) -> Turn {
        match incoming {
            Some(current) if current.from == from && current.meta == *meta => match sequence {
                written if written < current.written => Turn::Again,
                next if next == current.next => Turn::Next,
                early if early > current.next => Turn::Early,
                _ => Turn::Writing,
            },
            // An older snapshot from the same member is late, unless the newer one has stopped arriving. An older
            // snapshot from another member may be the only one that there is.
            Some(current)
                if current.from == from && meta.position < current.meta.position && current.is_active(now) =>
            {
                Turn::Stray
            }
            Some(_) if planted(bug::FIRST_SNAPSHOT_AWAITED) => Turn::Stray,
            Some(_) | None if sequence == 0 => Turn::First,
            Some(_) | None => Turn::Stray,
        }
    }
}
