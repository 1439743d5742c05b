//! Checks that locks are always taken in the same order, so that a deadlock is found without having to occur.
//!
//! Locks that are created by the same expression and hold the same type form a *class*. Waiting for one lock while holding
//! another adds an edge between their classes to a graph that the whole process shares. Two locks of one class are ordered
//! individually. **The graph never has a cycle:** the call that would close one panics before it waits.
//!
//! The check covers only these locks. It knows nothing about async locks, channels or joined threads.

mod graph;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::panic::Location;
use std::sync::OnceLock;

use self::graph::{Acquisition, LockId, Node, graph};

/// `.cargo/config.toml` sets this variable, so applications that embed the library are not checked. Their callbacks may
/// safely nest the locks of different nodes, which classes cannot tell apart.
const IS_ENABLED: bool = option_env!("KONTIKI_TEST_LOCK_ORDER").is_some();
/// If this variable names a file, violations of the order are appended to it, so that one run finds all of them.
const REPORT_VARIABLE: &str = "KONTIKI_TEST_LOCK_REPORT";

/// What the checker stores in each lock.
pub struct Identity {
    created: &'static Location<'static>,
    /// Assigned at the first use, because locks can be created in constants.
    id: OnceLock<LockId>,
}

/// Lists a lock as held by this thread until it is dropped.
pub struct Held(Option<Node>);

struct ThreadLocks {
    held: Vec<Acquisition>,
    /// Edges between classes that the graph already has. They spare most calls the graph's lock.
    known_edges: BTreeSet<(Node, Node)>,
}

thread_local! {
    static LOCKS: RefCell<ThreadLocks> =
        const { RefCell::new(ThreadLocks { held: Vec::new(), known_edges: BTreeSet::new() }) };
}

/// Does nothing while the thread's local variables are being destroyed.
fn with_thread_locks(action: impl FnOnce(&mut ThreadLocks)) {
    let _ = LOCKS.try_with(|locks| action(&mut locks.borrow_mut()));
}

impl Identity {
    #[track_caller]
    pub const fn new() -> Identity {
        Identity { created: Location::caller(), id: OnceLock::new() }
    }

    /// Call this before waiting for the lock. `content` is the name of the type in the lock.
    #[track_caller]
    pub fn acquire(&self, content: &'static str) -> Held {
        let held = self.acquired_without_waiting(content);
        held.reacquire();
        held
    }

    #[track_caller]
    pub fn acquired_without_waiting(&self, content: &'static str) -> Held {
        if !IS_ENABLED {
            return Held::UNTRACKED;
        }
        let lock = *self.id.get_or_init(|| graph().register(self.created, content));
        let acquisition = Acquisition { lock, content, place: Location::caller() };
        with_thread_locks(|locks| locks.held.push(acquisition));
        Held(Some(lock.instance))
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        if let Some(lock) = self.id.get() {
            graph().remove(lock.instance);
        }
    }
}

impl Held {
    pub const UNTRACKED: Held = Held(None);

    /// Checks that the thread may wait for this lock while it holds all its others, as it does after a condition variable.
    pub fn reacquire(&self) {
        if let Some(instance) = self.0 {
            with_thread_locks(|locks| locks.check_wait(instance));
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(instance) = self.0 {
            with_thread_locks(|locks| {
                locks.held.remove(locks.position(instance));
            });
        }
    }
}

impl ThreadLocks {
    fn position(&self, instance: Node) -> usize {
        self.held.iter().rposition(|held| held.lock.instance == instance).expect("a guard stays on its thread")
    }

    fn check_wait(&mut self, instance: Node) {
        // A second panic would abort the process, and hide the first one.
        if self.held.len() == 1 || std::thread::panicking() {
            return;
        }
        let position = self.position(instance);
        let wanted = self.held[position];
        for held in self.held[..position].iter().chain(&self.held[position + 1..]) {
            assert!(held.lock.instance != instance, "lock re-entry: taking {wanted} while holding {held}");
            let classes = (held.lock.class, wanted.lock.class);
            if self.known_edges.contains(&classes) {
                continue;
            }
            let added = graph().add(*held, wanted);
            if let Err(cycle) = added {
                report(&cycle.to_string());
            }
            if held.lock.class != wanted.lock.class {
                self.known_edges.insert(classes);
            }
        }
    }
}

fn report(violation: &str) {
    let Some(path) = std::env::var_os(REPORT_VARIABLE) else { panic!("{violation}") };
    let file = std::fs::OpenOptions::new().create(true).append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(violation.as_bytes())) {
        panic!("{violation}cannot append this report to {}: {error}", path.display());
    }
}
