//! The calls that read a group's state.

use std::sync::Arc;
use std::time::Duration;

use kontiki_engine::Event;
use tokio::sync::oneshot;

use crate::adapter::running::submit_at_once;
use crate::batch::BatchMachine;
use crate::call_error::CallError;
use crate::calls::Caller;
use crate::reads;
use crate::replica::Replica;
use crate::state::State;
use crate::task_queue::Task;

impl<M: BatchMachine> Caller<M> {
    /// A linearizable read.
    pub async fn read_state<T: Send + 'static>(
        &self,
        deadline: Duration,
        read: impl FnOnce(&State<M>) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.until_created().await;
        let mut asked = self.readable_replica()?.reads.add(read)?;
        self.context.post(Event::Read(self.id))?;
        self.read_result(self.context.until(deadline, asked.result()).await)
    }

    pub async fn read_state_apart<V: Send + 'static, T: Send + 'static>(
        &self,
        view: impl FnOnce(&State<M>) -> V + Send + 'static,
        read: impl FnOnce(V) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let (sender, result) = oneshot::channel();
        let common = Arc::clone(&self.context.common);
        let group = self.id;
        // The view goes straight to its thread. If this future held it, a caller that stops polling would block snapshots.
        let begin = move |state: &State<M>| {
            let view = view(state);
            common.run_with_view(group, move || {
                if !sender.is_closed() {
                    _ = sender.send(reads::guarded(|| read(view)));
                }
            });
        };
        self.read_state(self.deadline(), begin).await?;
        result.await.map_err(|_| CallError::Stopped)?
    }

    pub async fn read_local_state<T: Send + 'static>(
        &self,
        deadline: Duration,
        read: impl FnOnce(&State<M>) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        self.until_created().await;
        let replica = self.readable_replica()?;
        if self.context.has_stopped() {
            return Err(CallError::Stopped);
        }
        if replica.status().repairing {
            return Err(CallError::Unavailable);
        }
        let (reads, result) = reads::alone(read);
        submit_at_once(&self.context.common, replica, Task::Read(reads));
        self.read_result(self.context.until(deadline, result).await.map(Result::ok))
    }

    fn readable_replica(&self) -> Result<&Arc<Replica<M>>, CallError> {
        let replica = self.awaitable_replica()?;
        if replica.task_queue.lock().has_too_many_reads() { Err(CallError::Overloaded) } else { Ok(replica) }
    }

    /// The outer `None` means that time is up, and the inner one that the read was dropped.
    fn read_result<T>(&self, result: Option<Option<Result<T, CallError>>>) -> Result<T, CallError> {
        match result {
            Some(Some(result)) => result,
            Some(None) => self.member_replica().and(Err(CallError::Stopped)),
            None => self.member_replica().and(Err(CallError::Unavailable)),
        }
    }
}
