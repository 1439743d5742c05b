//! The engine's output. The runtime passes it to sockets and threads, and a simulator does everything in its own time.

use kontiki_log::{ReserveJob, ScrubDone, ScrubJob, WriteJob};
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::Frame;

use crate::error::MachineError;
use crate::machine::{CheckpointJob, ScrubStateJob, ScrubbedState, StateMachine};
use crate::split_brain::commits_file::CommitsJob;
use crate::transfer::PartJob;

/// Receives the engine's work as soon as it can begin.
pub trait Outbox<S: StateMachine> {
    /// Sends these frames to a member, in order. They may get lost.
    fn send(&mut self, to: NodeId, frames: Vec<Frame>);

    /// Runs a write of the log on another thread, and returns the result in [`crate::Event::LogWritten`]. There is one
    /// at a time.
    fn write(&mut self, job: WriteJob);

    /// Reserves space for the log on another thread, but not during a write, and returns the result in
    /// [`crate::Event::LogReserved`].
    fn reserve(&mut self, job: ReserveJob);

    /// Writes a part of a snapshot on another thread, and returns the result in [`crate::Event::PartWritten`]. Parts
    /// and checkpoints must run in order.
    fn receive(&mut self, group: GroupId, job: PartJob);

    /// Reads parts of a snapshot that is being sent, on another thread, and returns the result in
    /// [`crate::Event::PartWritten`]. A transfer stalls while its job waits, so it should not wait for a checkpoint.
    fn read(&mut self, group: GroupId, job: PartJob) {
        self.receive(group, job);
    }

    /// Writes a checkpoint on another thread, and returns the result in [`crate::Event::CheckpointDone`].
    fn checkpoint(&mut self, group: GroupId, job: CheckpointJob<S::CheckpointDone>);

    /// Runs a part of the scrub on another thread with low priority, and returns the result in
    /// [`crate::Event::Scrubbed`]. There is one at a time.
    fn scrub(&mut self, job: Scrub);

    /// Runs a short write on another thread. It has no result. Without it, a replica that has crashed protects fewer of its
    /// entries against a majority that goes on from older copies.
    fn note_commits(&mut self, _job: CommitsJob) {}
}

/// A part of the scrub.
pub enum Scrub {
    /// A part of the log.
    Log(ScrubJob),
    /// A part of a group's state.
    State(GroupId, ScrubStateJob),
}

impl Scrub {
    /// Reads and checks the data.
    #[must_use]
    pub fn run(self) -> Scrubbed {
        match self {
            Scrub::Log(job) => Scrubbed::Log(job.run()),
            Scrub::State(group, job) => Scrubbed::State(group, job()),
        }
    }
}

impl std::fmt::Debug for Scrub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Scrub::Log(_) => write!(f, "Scrub::Log"),
            Scrub::State(group, _) => write!(f, "Scrub::State({group})"),
        }
    }
}

/// The result of a part of the scrub.
#[derive(Debug)]
pub enum Scrubbed {
    /// From the log.
    Log(ScrubDone),
    /// From a group's state.
    State(GroupId, Result<ScrubbedState, MachineError>),
}
