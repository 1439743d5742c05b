//! Keeps long work from delaying the other tasks of a runtime thread.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` in the current task. If it `is_long`, the thread's other tasks move to another thread first. A simulation
/// has no other thread, and just runs the work.
pub fn block_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long && Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return tokio::task::block_in_place(work);
    }
    work()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_long_work() {
        let long = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            block_if(true, || receiver.recv_timeout(Duration::from_secs(20)))
        });
        assert_eq!(long.await.unwrap(), Ok(()));
    }
}
