//! Interrupts the application's code while it reads or writes a snapshot, by failing its next I/O call.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::machine::Snapshot;

/// A flag that stays raised. Clones share it.
#[derive(Clone, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn raise(&self) {
        self.0.store(true, SeqCst);
    }

    pub fn is_raised(&self) -> bool {
        self.0.load(SeqCst)
    }

    /// The error's kind is not `Interrupted`, which readers and writers would retry.
    pub fn check(&self) -> io::Result<()> {
        if self.is_raised() { Err(io::Error::other("the call was cancelled, or the node is stopping")) } else { Ok(()) }
    }

    /// Raises the flag if the future that owns the result is cancelled.
    pub fn on_drop(&self) -> RaiseOnDrop {
        RaiseOnDrop(Some(self.clone()))
    }

    pub fn stream<S>(&self, stream: S) -> Interruptible<'_, S> {
        Interruptible { interrupt: self, stream }
    }

    pub fn snapshot(&self, snapshot: Snapshot) -> Snapshot {
        let interrupt = self.clone();
        Snapshot::write_later(move |out| {
            snapshot.write(&mut interrupt.stream(out))?;
            // The state machine may have ignored the error, as a `BufWriter` does when it is dropped.
            Ok(interrupt.check()?)
        })
    }
}

pub struct RaiseOnDrop(Option<Interrupt>);

impl RaiseOnDrop {
    pub fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for RaiseOnDrop {
    fn drop(&mut self) {
        if let Some(interrupt) = &self.0 {
            interrupt.raise();
        }
    }
}

pub struct Interruptible<'a, S> {
    interrupt: &'a Interrupt,
    stream: S,
}

impl<S: Read> Read for Interruptible<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.interrupt.check()?;
        self.stream.read(buffer)
    }
}

impl<S: Write> Write for Interruptible<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.interrupt.check()?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
