//! Frees a large temporary file in steps.
//!
//! A file system that is mounted with `discard` reports every freed block to the disk. If gigabytes are freed at once, a member's
//! log on the same disk waits behind those reports for seconds.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

const STEP_BYTES: u64 = 8 << 20;

/// How many such files this process has begun to use.
static FILES: AtomicU64 = AtomicU64::new(0);

/// When this is dropped, a thread truncates the file. It must therefore outlive every reader of that file.
#[derive(Debug)]
pub struct FreedInSteps(Option<File>);

impl FreedInSteps {
    pub fn new(file: &File) -> io::Result<FreedInSteps> {
        FILES.fetch_add(1, Relaxed);
        Ok(FreedInSteps(Some(file.try_clone()?)))
    }
}

impl Drop for FreedInSteps {
    fn drop(&mut self) {
        let Some(file) = self.0.take() else { return };
        let files = FILES.load(Relaxed);
        let pause = move |step_time| {
            // This leaves half of the disk's time to others.
            thread::sleep(step_time);
            // A newer file needs the space, and a full disk would be worse than a slow one.
            if FILES.load(Relaxed) == files { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        // However the steps end, closing the file frees the rest.
        drop(thread::Builder::new().spawn(move || shrink(&file, pause)));
    }
}

/// Calls `pause` after each step, with the time that the step took.
fn shrink(file: &File, mut pause: impl FnMut(Duration) -> ControlFlow<()>) -> io::Result<()> {
    let mut length = file.metadata()?.len();
    while length > 0 {
        let began = Instant::now();
        length = length.saturating_sub(STEP_BYTES);
        file.set_len(length)?;
        // A journaling file system frees the blocks only when it commits.
        file.sync_data()?;
        if pause(began.elapsed()).is_break() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_shrinks_by_one_step_between_pauses() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(2 * STEP_BYTES + 1).unwrap();
        let mut lengths = Vec::new();
        let pause = |_| {
            lengths.push(file.metadata().unwrap().len());
            ControlFlow::Continue(())
        };
        shrink(&file, pause).unwrap();
        assert_eq!(lengths, [STEP_BYTES + 1, 1, 0]);
    }

    #[test]
    fn a_pause_can_end_the_steps() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(3 * STEP_BYTES).unwrap();
        shrink(&file, |_| ControlFlow::Break(())).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 2 * STEP_BYTES);
    }

    #[test]
    fn a_file_is_emptied_only_after_the_drop() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(100).unwrap();
        let freed = FreedInSteps::new(&file).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 100);
        drop(freed);
        let deadline = Instant::now() + Duration::from_secs(60);
        while file.metadata().unwrap().len() > 0 {
            assert!(Instant::now() < deadline, "the file has not been emptied");
            thread::sleep(Duration::from_millis(1));
        }
    }
}
