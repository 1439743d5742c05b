//! The calls that wait for the local replica to make progress.

use std::sync::Arc;

use kontiki_raft::Index;

use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::replica::Status;
use crate::state::State;

impl<M: BatchMachine> Caller<M> {
    /// Waits, without a timeout, until the status satisfies a condition or the replica can no longer serve.
    pub async fn until_status(&self, is_wanted: impl Fn(&Status) -> bool) -> Result<Status, CallError> {
        self.until_created().await;
        let changes = self.replica()?.changes();
        loop {
            let changed = changes.notified(); // before the status is read, so that nothing is missed
            let status = self.awaitable_replica()?.status();
            if self.context.has_stopped() {
                return Err(CallError::Stopped);
            }
            if is_wanted(&status) {
                return Ok(status);
            }
            changed.await;
        }
    }

    pub async fn until_applied(&self, index: Index) -> Result<Status, CallError> {
        self.until_status(|status| status.applied >= index && !status.repairing).await
    }

    /// Reads a local state that contains the entry at `index`. `read` also gets the index of that state.
    pub async fn read_state_after<T: Send + 'static>(
        &self,
        index: Index,
        read: impl FnOnce(&State<M>, Index) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let deadline = self.deadline();
        self.context.until(deadline, self.until_applied(index)).await.ok_or(CallError::Unavailable)??;
        let replica = Arc::clone(self.replica()?);
        let read_if_current = move |state: &State<M>| {
            // A repair may have reset the state since the wait.
            let applied = replica.status().applied;
            (applied >= index).then(|| read(state, applied))
        };
        self.read_local_state(deadline, read_if_current).await?.ok_or(CallError::Unavailable)
    }

    /// For calls without a timeout: waits before the next attempt, or returns an error that will not pass.
    pub async fn pause_if_retryable(&self, error: CallError) -> Result<(), CallError> {
        if !error.is_retryable() {
            return Err(error);
        }
        self.context.pause(self.context.settings.heartbeat_interval).await;
        Ok(())
    }
}
