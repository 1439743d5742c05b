//! The data directories that threads of this process are opening or closing.
//!
//! Such a thread outlives a cancelled start or a shutdown that has timed out, and keeps the directory locked. The next
//! start waits for that thread instead of reporting that another process has the directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kontiki_sync::{Condvar, Mutex};

/// After this time, a start reports the directory as locked.
const WAIT_MAX: Duration = Duration::from_secs(30);

static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static ENDED: Condvar = Condvar::new();

/// Lists a directory until it is dropped, which must happen after the directory's lock is released or handed to a node.
pub struct Transition(PathBuf);

impl Transition {
    pub fn begin(dir: &Path) -> Transition {
        DIRECTORIES.lock().push(dir.to_owned());
        Transition(dir.to_owned())
    }

    /// Blocks while the directory is listed, and then lists it.
    pub fn begin_after_others(dir: &Path) -> Transition {
        let is_listed = |listed: &mut Vec<PathBuf>| listed.iter().any(|other| other == dir);
        let (mut listed, _) = ENDED.wait_timeout_while(DIRECTORIES.lock(), WAIT_MAX, is_listed);
        listed.push(dir.to_owned());
        Transition(dir.to_owned())
    }
}

impl Drop for Transition {
    fn drop(&mut self) {
        let mut listed = DIRECTORIES.lock();
        let position = listed.iter().position(|dir| *dir == self.0).expect("a transition is listed");
        listed.swap_remove(position);
        ENDED.notify_all();
    }
}
