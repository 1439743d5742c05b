//! What an engine puts out in one turn.

use super::member::{Background, LogJob};
use kontiki_engine::{CheckpointJob, Outbox, PartJob, Scrub, StateMachine};
use kontiki_log::{ReserveJob, WriteJob};
use kontiki_raft::{GroupId, NodeId};
use kontiki_transport::Frame;

/// The output of a turn.
pub(super) struct TurnOutput<M: StateMachine> {
    pub frames: Vec<(NodeId, Vec<Frame>)>,
    pub log_jobs: Vec<LogJob>,
    pub background: Vec<Background<M>>,
    /// Reads of snapshots wait for no other job, so they run right after the turn.
    pub reads: Vec<(GroupId, PartJob)>,
}

impl<M: StateMachine> Default for TurnOutput<M> {
    fn default() -> TurnOutput<M> {
        TurnOutput { frames: Vec::new(), log_jobs: Vec::new(), background: Vec::new(), reads: Vec::new() }
    }
}

impl<M: StateMachine> Outbox<M> for TurnOutput<M> {
    fn send(&mut self, to: NodeId, frames: Vec<Frame>) {
        self.frames.push((to, frames));
    }

    fn write(&mut self, job: WriteJob) {
        self.log_jobs.push(LogJob::Write(job));
    }

    fn reserve(&mut self, job: ReserveJob) {
        self.log_jobs.push(LogJob::Reserve(job));
    }

    fn receive(&mut self, group: GroupId, job: PartJob) {
        self.background.push(Background::Part(group, job));
    }

    fn read(&mut self, group: GroupId, job: PartJob) {
        self.reads.push((group, job));
    }

    fn checkpoint(&mut self, group: GroupId, job: CheckpointJob<M::CheckpointDone>) {
        self.background.push(Background::Checkpoint(group, job));
    }

    fn scrub(&mut self, job: Scrub) {
        self.background.push(Background::Scrub(job));
    }

    fn note_commits(&mut self, job: kontiki_engine::CommitsJob) {
        job.run();
    }
}
