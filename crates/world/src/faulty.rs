//! Injects faults into any disk: errors, missing space, delays, hanging operations, and silent damage.
//!
//! A [`Fault`] names the kind of operation, the files by a pattern, how many such operations succeed first, and how
//! many are affected then. A [`Damage`] is what happens to them. Faults are counted, so a test can check that its fault
//! occurred. The wrapped disk may be simulated or real. Only the position of a flipped bit is random, and it follows
//! from a seed.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kontiki_sync::{Condvar, Mutex, MutexGuard};

use crate::disk::{Disk, DiskSpace, File, OpenMode};
use crate::entropy::Random;
use crate::lock::DirectoryLock;

/// The kind of operation that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening a file.
    Open,
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Making a file's content durable.
    Sync,
    /// Reserving space and setting the length.
    Resize,
    /// Renaming a file or adding a name; the pattern is compared with the new name.
    Rename,
    /// Removing a file.
    Remove,
    /// Making the names in a directory durable; the pattern is compared with the name of the directory.
    SyncDir,
}

/// What a fault does to an operation. Each variant lists the operations that it applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias("corruption", "disk fault"))]
pub enum Damage {
    /// The operation does nothing and fails with EIO. Applies to all operations. After such a failed sync a later sync
    /// still makes the data durable; a real kernel may forget the data, as [`crate::SimDisk::fail_syncs`] does.
    Error,
    /// The operation does nothing and fails with ENOSPC. Applies to all operations.
    Full,
    /// The operation takes this much longer. Applies to all operations.
    Delay(Duration),
    /// The operation waits until [`FaultyDisk::release`] is called, and then continues. Applies to all operations.
    Hang,
    /// One bit is flipped in the bytes that are read or written. Other operations are not affected.
    Flip,
    /// The operation reports success without doing anything: a lost write, or a sync that does nothing. Reading and
    /// opening are not affected.
    Lose,
    /// A write goes this many bytes further on in the file. Other operations are not affected.
    Misdirect(u64),
}

/// A fault to inject.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The kind of operation that it affects.
    pub operation: Operation,
    /// The file names that it affects; `*` stands for any characters.
    pub name: String,
    /// How many matching operations succeed first.
    pub after: u64,
    /// How many are affected then; `u64::MAX` for all.
    pub times: u64,
    /// What happens to them.
    pub damage: Damage,
}

/// An operation that a fault has affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hit {
    /// The kind of operation. A file that could not grow beyond the limit of [`FaultyDisk::full`] counts as
    /// [`Operation::Resize`].
    pub operation: Operation,
    /// What happened to it.
    pub damage: Damage,
}

/// A disk with injected faults. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct FaultyDisk {
    inner: Arc<dyn Disk>,
    script: Arc<Script>,
}

/// Identifies a fault of one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultId(u64);

#[derive(Debug)]
struct Script {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Debug)]
struct State {
    random: Random,
    made: u64,
    faults: BTreeMap<FaultId, Line>,
    /// Number of calls of [`FaultyDisk::release`].
    releases: u64,
    hanging: u64,
    bytes_left: Option<u64>,
    /// True if space that files give up does not become available again.
    withholds_freed_space: bool,
    overlooking: bool,
    /// The first operation that was affected since the last call of [`FaultyDisk::take_hit`].
    hit: Option<Hit>,
}

#[derive(Debug)]
struct Line {
    fault: Fault,
    seen: u64,
    struck: u64,
    lifted: bool,
}

/// What an operation has to do, as far as it does not fail.
#[derive(Debug, PartialEq, Eq)]
enum Course {
    Pass,
    /// Flip this bit, modulo the number of bits that there are.
    Flip(u64),
    Lose,
    Misdirect(u64),
}

impl FaultyDisk {
    /// Wraps a disk, without faults at first. The positions of flipped bits follow from `seed`.
    #[must_use]
    pub fn new(inner: Arc<dyn Disk>, seed: u64) -> FaultyDisk {
        let state = State {
            random: Random::new(seed),
            made: 0,
            faults: BTreeMap::new(),
            releases: 0,
            hanging: 0,
            bytes_left: None,
            withholds_freed_space: false,
            overlooking: false,
            hit: None,
        };
        FaultyDisk { inner, script: Arc::new(Script { state: Mutex::new(state), released: Condvar::new() }) }
    }

    /// Adds a fault. If several faults match an operation, each counts it, and all that are due take effect, errors
    /// first.
    pub fn inject(&self, fault: Fault) -> FaultId {
        let mut state = self.script.lock();
        state.made += 1;
        let id = FaultId(state.made);
        state.faults.insert(id, Line { fault, seen: 0, struck: 0, lifted: false });
        id
    }

    /// How many operations a fault has affected.
    #[must_use]
    pub fn struck(&self, id: FaultId) -> u64 {
        self.script.lock().faults.get(&id).map_or(0, |line| line.struck)
    }

    /// The first operation that a fault or the lack of space has affected since the last call. A test can use this to
    /// time a second event, such as a crash, right after the fault.
    #[must_use]
    pub fn take_hit(&self) -> Option<Hit> {
        self.script.lock().hit.take()
    }

    /// Ends a fault. Its count remains, and operations that hang in it continue to hang.
    pub fn lift(&self, id: FaultId) {
        if let Some(line) = self.script.lock().faults.get_mut(&id) {
            line.lifted = true;
        }
    }

    /// Ends and removes a fault. Returns how many operations it affected.
    pub fn withdraw(&self, id: FaultId) -> u64 {
        self.script.lock().faults.remove(&id).map_or(0, |line| line.struck)
    }

    /// While true, faults neither affect nor count operations. For checks that only observe the disk.
    pub fn overlook(&self, overlooking: bool) {
        self.script.lock().overlooking = overlooking;
    }

    /// Lets all hanging operations continue. Later ones hang again, unless their fault was lifted.
    pub fn release(&self) {
        self.script.lock().releases += 1;
        self.script.released.notify_all();
    }

    /// How many operations hang now.
    #[must_use]
    pub fn hanging(&self) -> u64 {
        self.script.lock().hanging
    }

    /// Limits by how many bytes files may grow in total; space of removed or shortened files becomes free again. `None`
    /// removes the limit.
    pub fn full(&self, bytes_left: Option<u64>) {
        self.script.lock().bytes_left = bytes_left;
    }

    /// While true, removing or shortening a file does not raise the limit of [`FaultyDisk::full`], as if another program
    /// or a file system snapshot took the space at once.
    pub fn withhold_freed_space(&self, withholds: bool) {
        self.script.lock().withholds_freed_space = withholds;
    }
}

impl Script {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Counts an operation and decides what happens to it. Delays and hanging take place here.
    fn strike(&self, operation: Operation, name: &str) -> io::Result<Course> {
        let mut course = Course::Pass;
        let (mut error, mut delay, mut hang) = (None, Duration::ZERO, false);
        let mut state = self.lock();
        if state.overlooking {
            return Ok(course);
        }
        let State { random, faults, hit, .. } = &mut *state;
        for line in faults.values_mut() {
            if !line.due(operation, name) {
                continue;
            }
            hit.get_or_insert(Hit { operation, damage: line.fault.damage });
            match line.fault.damage {
                Damage::Error => error = Some(broken as fn() -> io::Error),
                Damage::Full => error = error.or(Some(full)),
                Damage::Delay(time) => delay += time,
                Damage::Hang => hang = true,
                Damage::Flip => course = Course::Flip(random.next_u64()),
                Damage::Lose => course = Course::Lose,
                Damage::Misdirect(by) => course = Course::Misdirect(by),
            }
        }
        if hang {
            let releases = state.releases;
            state.hanging += 1;
            while state.releases == releases {
                state = self.released.wait(state);
            }
            state.hanging -= 1;
        }
        drop(state);
        if !delay.is_zero() {
            std::thread::sleep(delay);
        }
        error.map_or(Ok(course), |error| Err(error()))
    }

    /// Like [`Script::strike`], for operations that either take place or do not.
    fn happens(&self, operation: Operation, name: &str) -> io::Result<bool> {
        Ok(self.strike(operation, name)? != Course::Lose)
    }

    /// Takes the space that a file needs to grow, or returns the space that it gives up.
    fn resize(&self, before: u64, after: u64) -> io::Result<()> {
        let mut state = self.lock();
        let Some(left) = state.bytes_left else { return Ok(()) };
        state.bytes_left = Some(match after.checked_sub(before) {
            Some(growth) if growth > left => {
                state.hit.get_or_insert(Hit { operation: Operation::Resize, damage: Damage::Full });
                return Err(full());
            }
            Some(growth) => left - growth,
            None if state.withholds_freed_space => left,
            None => left.saturating_add(before - after),
        });
        Ok(())
    }

    fn counts_bytes(&self) -> bool {
        self.lock().bytes_left.is_some()
    }
}

impl Line {
    /// Counts an operation if it matches. True if the fault affects it.
    fn due(&mut self, operation: Operation, name: &str) -> bool {
        if self.lifted || self.fault.operation != operation || !fits(&self.fault.name, name) {
            return false;
        }
        self.seen += 1;
        let due = self.seen > self.fault.after && self.struck < self.fault.times;
        self.struck += u64::from(due);
        due
    }
}

/// True if a name matches a pattern in which `*` stands for any characters.
fn fits(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((head, rest)) => name
            .strip_prefix(head)
            .is_some_and(|tail| (0..=tail.len()).any(|at| tail.get(at..).is_some_and(|end| fits(rest, end)))),
    }
}

/// The error of a broken disk.
#[cfg(unix)]
fn broken() -> io::Error {
    rustix::io::Errno::IO.into()
}

/// The error of a full disk.
#[cfg(unix)]
fn full() -> io::Error {
    rustix::io::Errno::NOSPC.into()
}

#[cfg(not(unix))]
fn broken() -> io::Error {
    io::Error::other("Input/output error (os error 5)") // as Linux words it
}

#[cfg(not(unix))]
fn full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "No space left on device (os error 28)")
}

fn name_of(path: &Path) -> String {
    path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

fn flip(bytes: &mut [u8], bit: u64) {
    let bits = 8 * bytes.len() as u64;
    if let Some(byte) = bit.checked_rem(bits).and_then(|bit| bytes.get_mut((bit / 8) as usize)) {
        *byte ^= 1 << (bit % 8);
    }
}

impl FaultyDisk {
    fn len_of(&self, path: &Path) -> io::Result<u64> {
        self.inner.open(path, OpenMode::Existing)?.len()
    }
}

impl Disk for FaultyDisk {
    fn lock(&self, dir: &Path) -> io::Result<DirectoryLock> {
        self.inner.lock(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let name = name_of(path);
        self.script.strike(Operation::Open, &name)?;
        let inner = self.inner.open(path, mode)?;
        Ok(Arc::new(FaultyFile { inner, name, script: self.script.clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list_dirs(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.script.happens(Operation::Rename, &name_of(to))? {
            let replaced = if self.script.counts_bytes() { self.len_of(to).unwrap_or(0) } else { 0 };
            self.inner.rename(from, to)?;
            self.script.resize(replaced, 0)?;
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if self.script.happens(Operation::Remove, &name_of(path))? {
            let last = self.script.counts_bytes() && self.inner.names(path).is_ok_and(|names| names == 1);
            let removed = if last { self.len_of(path).unwrap_or(0) } else { 0 };
            self.inner.remove(path)?;
            self.script.resize(removed, 0)?;
        }
        Ok(())
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.script.happens(Operation::Rename, &name_of(to))? { self.inner.link(from, to) } else { Ok(()) }
    }

    fn names(&self, path: &Path) -> io::Result<u64> {
        self.inner.names(path)
    }

    fn hold_large(&self, path: &Path) -> Vec<Arc<dyn File>> {
        self.inner.hold_large(path)
    }

    fn background_share(&self) -> f64 {
        self.inner.background_share()
    }

    fn space(&self, dir: &Path) -> Option<DiskSpace> {
        let left = self.script.lock().bytes_left;
        left.map(|left| DiskSpace { available: left, capacity: left }).or_else(|| self.inner.space(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if self.script.happens(Operation::SyncDir, &name_of(dir))? { self.inner.sync_dir(dir) } else { Ok(()) }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }
}

/// A file of a [`FaultyDisk`]. Patterns are compared with the name by which it was opened.
#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn File>,
    name: String,
    script: Arc<Script>,
}

impl FaultyFile {
    /// Writes if there is enough space.
    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let len = self.inner.len()?;
        self.script.resize(len, len.max(offset.saturating_add(bytes.len() as u64)))?;
        self.inner.write_all_at(bytes, offset)
    }
}

impl File for FaultyFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let course = self.script.strike(Operation::Read, &self.name)?;
        self.inner.read_exact_at(buffer, offset)?;
        if let Course::Flip(bit) = course {
            flip(buffer, bit);
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        match self.script.strike(Operation::Write, &self.name)? {
            Course::Pass => self.write(bytes, offset),
            Course::Lose => Ok(()),
            Course::Misdirect(by) => self.write(bytes, offset.saturating_add(by)),
            Course::Flip(bit) => {
                let mut changed = bytes.to_vec();
                flip(&mut changed, bit);
                self.write(&changed, offset)
            }
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.script.happens(Operation::Sync, &self.name)? { self.inner.sync_data() } else { Ok(()) }
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.script.happens(Operation::Resize, &self.name)? {
            let before = self.inner.len()?;
            self.script.resize(before, before.max(len))?;
            self.inner.allocate(len)?;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        if self.script.happens(Operation::Resize, &self.name)? {
            self.script.resize(self.inner.len()?, len)?;
            self.inner.set_len(len)?;
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

#[cfg(test)]
mod tests;
