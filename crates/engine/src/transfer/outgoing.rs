//! The sending end of a snapshot.

use std::collections::VecDeque;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{GroupId, SnapshotMeta};
use kontiki_transport::Frame;

use crate::error::EngineError;
use crate::machine::SnapshotSource;
use crate::pacing::Allowance;
use crate::settings::Settings;
use crate::transfer::reader::Reader;
use crate::transfer::{HOLDS_ALL, PartJob};

/// Parts are sent again if there is no acknowledgement for this long.
pub(super) const SEND_AGAIN: Duration = Duration::from_secs(1);

/// A receiver that is still writing gets this many times more time than a silent one.
const WRITING_TIMEOUT_FACTOR: u32 = 6;

/// A snapshot that is being sent to one member.
pub struct Outgoing {
    meta: SnapshotMeta,
    reader: Reader,
    /// Parts that were read but not acknowledged, oldest first; at most a window of them. The first one has the number
    /// `acknowledged`.
    pub(super) held: VecDeque<Bytes>,
    /// Number of acknowledged parts.
    acknowledged: u64,
    /// Total size of these parts.
    acknowledged_bytes: u64,
    /// Number of the part to send next.
    next: u64,
    /// Number of the last part, when it was read.
    end: Option<u64>,
    allowance: Allowance,
    /// True if the connection broke. Nothing is sent until it is back, or until it is time for another attempt.
    broken: bool,
    /// When a part was acknowledged last.
    progress: Duration,
    /// When the receiver last reported that it is still writing.
    heard: Duration,
    /// When the unacknowledged parts were last sent from the beginning.
    began: Duration,
}

/// What an acknowledgement means for the transfer.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// More parts must be sent.
    Continues,
    /// The receiver has the whole snapshot.
    Arrived,
    /// The receiver has given up, or has lost the first parts.
    Failed,
}

impl Outgoing {
    /// Starts a transfer.
    #[must_use]
    pub fn new(meta: SnapshotMeta, source: Box<dyn SnapshotSource>, now: Duration) -> Outgoing {
        Outgoing {
            meta,
            reader: Reader::new(source),
            held: VecDeque::new(),
            acknowledged: 0,
            acknowledged_bytes: 0,
            next: 0,
            end: None,
            allowance: Allowance::default(),
            broken: false,
            progress: now,
            heard: now,
            began: now,
        }
    }

    /// From now on the parts are read only by the jobs of [`Outgoing::read_job`].
    pub(crate) fn read_ahead(&mut self) {
        self.reader.read_ahead();
    }

    /// The job that reads the next parts, if one is due.
    pub(crate) fn read_job(&self, settings: &Settings) -> Option<PartJob> {
        self.reader.job(settings)
    }

    /// Identifies the snapshot.
    #[must_use]
    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Bytes of the parts that the receiver has.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        self.acknowledged_bytes
    }

    /// Returns the parts that can be sent now. `transfers` is the number of transfers that share the limit for bytes
    /// per second.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn parts(
        &mut self,
        group: GroupId,
        now: Duration,
        settings: &Settings,
        transfers: usize,
    ) -> Result<Vec<Frame>, EngineError> {
        self.allowance.refill(now, settings.snapshot_bytes_per_second.div_ceil(transfers.max(1) as u64), settings.tick);
        let mut frames = Vec::new();
        while !self.broken
            && self.next - self.acknowledged < settings.snapshot_window
            && self.end.is_none_or(|end| self.next <= end)
            && self.allowance.is_left()
        {
            let at = usize::try_from(self.next - self.acknowledged).expect("a window fits in memory");
            if at == self.held.len() {
                let Poll::Ready(rows) = self.reader.next(settings)? else { break };
                if rows.is_none() {
                    self.end = Some(self.next);
                }
                self.held.push_back(rows.unwrap_or_default());
            }
            let rows = self.held[at].clone();
            self.allowance.spend(rows.len());
            frames.push(Frame::SnapshotChunk {
                group,
                meta: self.meta.clone(),
                sequence: self.next,
                last: self.end == Some(self.next),
                rows,
            });
            self.next += 1;
        }
        if self.held.is_empty() && self.reader.awaits_machine(settings) {
            self.progress = now; // the receiver owes nothing, and a new transfer would have to wait just as long
        }
        Ok(frames)
    }

    /// Handles an answer to a part. The receiver uses parts in order, so it has also received everything before an
    /// accepted part. A refusal counts only if all earlier parts are acknowledged; otherwise the part arrived too
    /// early.
    pub fn acknowledge(&mut self, sequence: u64, accepted: bool, now: Duration) -> Outcome {
        if sequence == HOLDS_ALL && accepted {
            return Outcome::Arrived;
        }
        let known = sequence.checked_sub(self.acknowledged).filter(|ahead| *ahead < self.held.len() as u64);
        match known {
            Some(0) if !accepted => return Outcome::Failed,
            Some(ahead) if accepted => {
                let arrived = self.held.drain(..=usize::try_from(ahead).expect("a window fits in memory"));
                self.acknowledged_bytes += arrived.map(|part| part.len() as u64).sum::<u64>();
                self.acknowledged = sequence + 1;
                self.next = self.next.max(self.acknowledged);
                self.broken = false;
                self.progress = now;
            }
            None if accepted && sequence < self.acknowledged => self.heard = now,
            Some(_) | None => {}
        }
        if self.end.is_some_and(|end| self.acknowledged > end) { Outcome::Arrived } else { Outcome::Continues }
    }

    /// The connection to the receiver broke. The parts that were under way are lost.
    pub fn disconnected(&mut self) {
        self.next = self.acknowledged;
        self.broken = true;
    }

    /// Sends all unacknowledged parts again, because the receiver can perhaps be reached (again).
    pub fn begin_again(&mut self, now: Duration) {
        self.next = self.acknowledged;
        self.broken = false;
        self.began = now;
    }

    /// Sends parts again if there was no acknowledgement for a while: they may be lost.
    pub fn pass_time(&mut self, now: Duration) {
        let waits = self.next > self.acknowledged || self.broken;
        if waits && now.saturating_sub(self.progress.max(self.began)) >= SEND_AGAIN {
            self.begin_again(now);
        }
    }

    /// True if nothing was acknowledged for too long. A receiver that reports that it is still writing gets more time:
    /// it acknowledges the last part only when everything is durable, and starting again would not help.
    #[must_use]
    pub fn stalled(&self, now: Duration, settings: &Settings) -> bool {
        let timeout = settings.snapshot_timeout;
        now.saturating_sub(self.progress.max(self.heard)) > timeout
            || now.saturating_sub(self.progress) > timeout * WRITING_TIMEOUT_FACTOR
    }
}
