//! Gives up on a destination that hangs.
//!
//! A system call on a network file system can block for ever, and cannot be cancelled. So each operation runs on a thread of its
//! own, which is abandoned if it makes no progress. Large files pass through in chunks, and the timeout applies to each chunk.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::sync::{mpsc, oneshot};

use super::error::{Cause, DestinationError};
use super::interface::{Destination, Listing};
use crate::host::{Interrupted, Threads};

const CHUNK_BYTES: u64 = 256 << 10;
/// Limit for the threads of one destination. Far fewer work at a time, so it is reached only by those that hang.
const THREADS_MAX: usize = 64;

/// A destination whose operations fail if they make no progress for some time.
#[derive(Debug)]
pub struct Watchdog {
    inner: Arc<dyn Destination>,
    threads: Arc<dyn Threads>,
    timeout: Duration,
    running: Arc<AtomicUsize>,
}

/// Counts a thread for as long as it lives.
struct Running(Arc<AtomicUsize>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// The outcome of an operation that runs on its own thread.
type Outcome<T> = oneshot::Receiver<Result<T, DestinationError>>;

impl Watchdog {
    pub fn new(inner: Arc<dyn Destination>, threads: Arc<dyn Threads>, timeout: Duration) -> Watchdog {
        Watchdog { inner, threads, timeout, running: Arc::default() }
    }

    fn start<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&dyn Destination) -> Result<T, DestinationError> + Send + 'static,
    ) -> Result<Outcome<T>, Cause> {
        let others = self.running.fetch_add(1, Relaxed);
        let running = Running(Arc::clone(&self.running));
        if others >= THREADS_MAX {
            return Err(Cause::StillHanging);
        }
        let (sender, outcome) = oneshot::channel();
        let inner = Arc::clone(&self.inner);
        let work = move || {
            let result = operation(&*inner);
            drop(running);
            drop(sender.send(result)); // the caller may have given up
        };
        self.threads.spawn("backup-file", Box::new(work))?;
        Ok(outcome)
    }

    fn finish<T>(&self, outcome: Outcome<T>) -> Result<Result<T, DestinationError>, Cause> {
        Ok(self.threads.wait(outcome, Some(self.timeout))?.map_err(|_| Interrupted::Stopped)?)
    }

    fn run<T: Send + 'static>(
        &self,
        action: &'static str,
        path: &str,
        operation: impl FnOnce(&dyn Destination, &str) -> Result<T, DestinationError> + Send + 'static,
    ) -> Result<T, DestinationError> {
        let owned = path.to_owned();
        let outcome = self.start(move |inner| operation(inner, &owned)).and_then(|outcome| self.finish(outcome));
        outcome.map_err(|cause| DestinationError::failed(action, self.show(path), cause))?
    }

    /// A change log has a hundred thousand files, so on a file server its listing can take much longer than the timeout.
    fn list_patiently(&self, directory: &str) -> Result<Result<Listing, DestinationError>, Cause> {
        let has_advanced = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_advanced);
        let owned = directory.to_owned();
        let mut outcome = self.start(move |inner| inner.list_with_progress(&owned, &|| flag.store(true, Relaxed)))?;
        loop {
            match self.threads.wait(&mut outcome, Some(self.timeout)) {
                Err(Interrupted::TimedOut(_)) if has_advanced.swap(false, Relaxed) => {}
                waited => return Ok(waited?.map_err(|_| Interrupted::Stopped)?),
            }
        }
    }

    fn pump(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<Result<(), DestinationError>, Cause> {
        let (sender, receiver) = mpsc::channel(1);
        // The source may be slow for good reasons, so the writing thread waits for it without a timeout.
        let mut content = Chunks::new(receiver, &self.threads, None);
        let owned = path.to_owned();
        let outcome = self.start(move |inner| inner.write_stream(&owned, &mut content, estimate))?;
        let sent = send_chunks(from, sender, &*self.threads, Some(self.timeout));
        if let Err(Cause::Interrupted(interrupted)) = sent {
            return Err(interrupted.into());
        }
        // Also after an error of the source, so that the partial file is gone when this returns.
        self.finish(outcome)
    }
}

impl Destination for Watchdog {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        let listed = self.list_patiently(directory);
        listed.map_err(|cause| DestinationError::failed("list", self.show(directory), cause))?
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
        self.pump(path, from, estimate).map_err(|cause| DestinationError::failed("write", self.show(path), cause))?
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        let (sender, receiver) = mpsc::channel(1);
        let (report_opened, opened) = oneshot::channel();
        let owned = path.to_owned();
        let threads = Arc::clone(&self.threads);
        let read = move |inner: &dyn Destination| {
            match inner.read(&owned) {
                Ok(mut file) => {
                    drop(report_opened.send(Ok(())));
                    drop(send_chunks(&mut file, sender, &*threads, None)); // the reader gets the error
                }
                Err(error) => drop(report_opened.send(Err(error))),
            }
            Ok(())
        };
        let opened = self.start(read).and_then(|_| self.finish(opened));
        opened.map_err(|cause| DestinationError::failed("open", self.show(path), cause))??;
        Ok(Box::new(Chunks::new(receiver, &self.threads, Some(self.timeout))))
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        self.run("remove", path, |inner, path| inner.remove(path))
    }

    fn show(&self, path: &str) -> String {
        self.inner.show(path)
    }

    fn local(&self, path: &str) -> Option<PathBuf> {
        self.inner.local(path)
    }
}

/// Sends a stream in chunks, followed by an empty chunk or by its error. Stops early if the receiver has gone.
fn send_chunks(
    from: &mut dyn Read,
    sender: mpsc::Sender<io::Result<Bytes>>,
    threads: &(dyn Threads + 'static),
    timeout: Option<Duration>,
) -> Result<(), Cause> {
    loop {
        let mut chunk = Vec::new();
        let read = (&mut *from).take(CHUNK_BYTES).read_to_end(&mut chunk);
        let is_last = read.as_ref().map_or(true, |length| *length == 0);
        let is_received = threads.wait(sender.send(read.map(|_| chunk.into())), timeout)?.is_ok();
        if is_last || !is_received {
            return Ok(());
        }
    }
}

/// Reads what [`send_chunks`] sends. A sender that disappears is an error, so an abandoned write never gets its name.
struct Chunks {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    threads: Arc<dyn Threads>,
    timeout: Option<Duration>,
    chunk: Bytes,
    has_ended: bool,
}

impl Chunks {
    fn new(
        receiver: mpsc::Receiver<io::Result<Bytes>>,
        threads: &Arc<dyn Threads>,
        timeout: Option<Duration>,
    ) -> Chunks {
        Chunks { receiver, threads: Arc::clone(threads), timeout, chunk: Bytes::new(), has_ended: false }
    }
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() && !self.has_ended {
            let next = self.threads.wait(self.receiver.recv(), self.timeout).map_err(io::Error::other)?;
            self.chunk = next.ok_or_else(|| io::Error::other("the transfer was abandoned"))??;
            self.has_ended = self.chunk.is_empty();
        }
        let length = self.chunk.len().min(buffer.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_sync::RwLock;

    use super::super::Memory;
    use super::*;
    use crate::RealThreads;

    /// Hangs while the test holds the write lock.
    #[derive(Debug, Default)]
    struct Stalling(Memory, RwLock<()>);

    impl Destination for Stalling {
        fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
            drop(self.1.read());
            self.0.list(directory)
        }

        /// The listing of `slow/` takes two seconds.
        fn list_with_progress(&self, directory: &str, advance: &dyn Fn()) -> Result<Listing, DestinationError> {
            let started = std::time::Instant::now();
            while directory == "slow/" && started.elapsed() < Duration::from_secs(2) {
                advance();
                std::thread::sleep(Duration::from_millis(5));
            }
            self.list(directory)
        }

        fn write_stream(&self, path: &str, from: &mut dyn Read, estimate: u64) -> Result<(), DestinationError> {
            drop(self.1.read());
            self.0.write_stream(path, from, estimate)
        }

        fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
            drop(self.1.read());
            self.0.read(path)
        }

        fn remove(&self, path: &str) -> Result<(), DestinationError> {
            drop(self.1.read());
            self.0.remove(path)
        }

        fn show(&self, path: &str) -> String {
            self.0.show(path)
        }

        fn local(&self, _: &str) -> Option<PathBuf> {
            None
        }
    }

    #[test]
    fn files_of_any_length_pass_through() {
        let watched = Watchdog::new(Arc::new(Memory::default()), Arc::new(RealThreads::default()), Duration::MAX);
        for length in [0, 1, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
            let content: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            watched.write("file", &content).unwrap();
            assert!(watched.read_all("file").unwrap() == content, "{length} bytes");
        }
        assert!(watched.read("missing").is_err());
    }

    #[test]
    fn a_listing_may_take_longer_than_the_timeout_while_it_advances() {
        let threads = Arc::new(RealThreads::default());
        let watched = Watchdog::new(Arc::new(Stalling::default()), threads, Duration::from_millis(1_500));
        assert!(watched.list("slow/").unwrap().files.is_empty());
    }

    #[test]
    fn operations_that_hang_fail_and_leave_few_threads_and_no_partial_file() {
        let inner = Arc::new(Stalling::default());
        let watched = Watchdog::new(inner.clone(), Arc::new(RealThreads::default()), Duration::from_millis(1));
        let stall = inner.1.write();
        let errors = [
            watched.write("large", &vec![7; 4 * CHUNK_BYTES as usize]).unwrap_err(),
            watched.list("").unwrap_err(),
            watched.read_all("large").unwrap_err(),
            watched.remove("other").unwrap_err(),
        ];
        assert!(errors.iter().all(|error| error.to_string().contains("no response within")), "{errors:?}");
        for _ in 0..THREADS_MAX {
            watched.list("").unwrap_err();
        }
        let last = watched.list("").unwrap_err();
        assert!(last.to_string().contains("still hanging"), "{last}");
        assert_eq!(watched.running.load(Relaxed), THREADS_MAX);

        drop(stall);
        while watched.running.load(Relaxed) > 0 {
            std::thread::yield_now();
        }
        assert!(inner.0.files().is_empty());
    }
}
