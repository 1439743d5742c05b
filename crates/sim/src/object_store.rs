//! A backup destination that can be slow, hang, fail, lose the reply to a write that succeeded, or lose a file.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kontiki_backups::Threads;
use kontiki_backups::destination::{Destination, DestinationError, Encrypted, Key, Listing, Memory, Watchdog};
use kontiki_world::Random;

use crate::executor::Spawner;
use crate::marks::SharedMarks;

/// The production watchdog gives an operation up after this time.
const TIMEOUT: Duration = Duration::from_secs(4);
/// An operation that hangs takes effect up to this much later.
const HANG_MAX: Duration = Duration::from_secs(20);

/// The storage that all processes of a run share.
#[derive(Clone)]
pub struct ObjectStore {
    pub files: Memory,
    key: Option<Key>,
    marks: SharedMarks,
    faults: Arc<Mutex<Faults>>,
}

struct Faults {
    random: Random,
    /// One in this many operations has a fault. None has if this is zero.
    one_in: u64,
    has_lost_files: bool,
    /// Every operation fails.
    is_down: bool,
    /// Backups and segments stay although they are removed.
    keeps_files: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Slow,
    Hangs,
    Fails,
    LosesReply,
    LosesFile,
}

impl ObjectStore {
    pub fn new(random: Random, is_encrypted: bool, marks: &SharedMarks) -> ObjectStore {
        let faults = Arc::new(Mutex::new(Faults {
            random,
            one_in: 0,
            has_lost_files: false,
            is_down: false,
            keeps_files: false,
        }));
        ObjectStore { files: Memory::default(), key: is_encrypted.then(Key::generate), marks: marks.clone(), faults }
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives one in so many operations a fault, or none with zero.
    pub fn set_faults(&self, one_in: u64) {
        self.faults().one_in = one_in;
    }

    /// Begins or ends an outage.
    pub fn set_down(&self, is_down: bool) {
        self.faults().is_down = is_down;
    }

    /// Undoes the effect of retention from now on, so that a check can still use today's backup later.
    pub fn keep_files(&self) {
        self.faults().keeps_files = true;
    }

    pub fn has_lost_files(&self) -> bool {
        self.faults().has_lost_files
    }

    /// Another storage with the same files and the same key, and without faults.
    pub fn copy(&self) -> ObjectStore {
        let copy = ObjectStore { key: self.key.clone(), ..ObjectStore::new(Random::new(0), false, &self.marks) };
        copy.files.files().clone_from(&self.files.files());
        copy
    }

    /// The storage as a process with these threads sees it.
    pub fn connect(&self, spawner: &Spawner, threads: &Arc<dyn Threads>) -> Arc<dyn Destination> {
        let connection = Connection { store: self.clone(), spawner: spawner.clone(), threads: Arc::clone(threads) };
        let watched = Arc::new(Watchdog::new(Arc::new(connection), Arc::clone(threads), TIMEOUT));
        self.encrypted(watched)
    }

    /// The storage without faults and delays, for checks.
    pub fn inspect(&self) -> Arc<dyn Destination> {
        self.encrypted(Arc::new(self.files.clone()))
    }

    fn encrypted(&self, plain: Arc<dyn Destination>) -> Arc<dyn Destination> {
        match &self.key {
            Some(key) => Arc::new(Encrypted::with_key(plain, key)),
            None => plain,
        }
    }

    /// Decides about the next operation. The lengths of encrypted files are random, so nothing may depend on them.
    fn draw(&self) -> (Option<Fault>, Duration) {
        const FAULTS: [(Fault, &str); 5] = [
            (Fault::Slow, "backups: destination slow"),
            (Fault::Hangs, "backups: destination hangs"),
            (Fault::Fails, "backups: operation fails"),
            (Fault::LosesReply, "backups: reply lost"),
            (Fault::LosesFile, "backups: file lost"),
        ];
        let Faults { random, one_in, has_lost_files, is_down, .. } = &mut *self.faults();
        if *is_down {
            return (Some(Fault::Fails), Duration::from_millis(1));
        }
        let fault = (*one_in > 0 && random.one_in(*one_in)).then(|| FAULTS[random.below(FAULTS.len() as u64) as usize]);
        let longest = match fault {
            Some((Fault::Slow, _)) => TIMEOUT / 2,
            Some((Fault::Hangs, _)) => HANG_MAX,
            _ => Duration::from_millis(10),
        };
        if let Some((fault, mark)) = fault {
            self.marks.lock().reach(mark);
            let mut files = self.files.files();
            if fault == Fault::LosesFile
                && let Some(path) = files.keys().nth(random.below(files.len() as u64 + 1) as usize).cloned()
            {
                files.remove(&path);
                *has_lost_files = true;
            }
        }
        (fault.map(|(fault, _)| fault), Duration::from_micros(100 + random.below(longest.as_micros() as u64)))
    }
}

struct Connection {
    store: ObjectStore,
    spawner: Spawner,
    threads: Arc<dyn Threads>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the simulated object store")
    }
}

impl Connection {
    fn operate<'s, T>(
        &'s self,
        action: &'static str,
        path: &str,
        operation: impl FnOnce(&'s Memory) -> Result<T, DestinationError>,
    ) -> Result<T, DestinationError> {
        let wait = |time| {
            let waited = self.threads.wait(self.spawner.sleep(time), None);
            waited.map_err(|stopped| DestinationError::failed(action, self.show(path), stopped))
        };
        // A process that has ended draws no fault.
        wait(Duration::ZERO)?;
        let (fault, delay) = self.store.draw();
        wait(delay)?;
        let injected =
            || DestinationError::failed(action, self.show(path), io::Error::other("the connection was reset"));
        match fault {
            Some(Fault::Fails) => Err(injected()),
            Some(Fault::LosesReply) => operation(&self.store.files).and(Err(injected())),
            _ => operation(&self.store.files),
        }
    }
}

impl Destination for Connection {
    fn list(&self, directory: &str) -> Result<Listing, DestinationError> {
        self.operate("list", directory, |files| files.list(directory))
    }

    fn write_stream(&self, path: &str, from: &mut dyn Read, _: u64) -> Result<(), DestinationError> {
        // The whole upload comes first, so that a write which hangs can still take effect after its caller has given up.
        let mut content = Vec::new();
        from.read_to_end(&mut content).map_err(|error| DestinationError::failed("write", self.show(path), error))?;
        self.operate("write", path, |files| files.write(path, &content))
    }

    fn read(&self, path: &str) -> Result<Box<dyn Read + '_>, DestinationError> {
        self.operate("open", path, |files| files.read(path))
    }

    fn remove(&self, path: &str) -> Result<(), DestinationError> {
        let stays = self.store.faults().keeps_files && (path.contains("/backups/") || path.contains("/changes/"));
        self.operate("remove", path, |files| if stays { Ok(()) } else { files.remove(path) })
    }

    fn show(&self, path: &str) -> String {
        self.store.files.show(path)
    }

    fn local(&self, _: &str) -> Option<PathBuf> {
        None
    }
}
