//! What a log has recorded, which decides whether the files of a refused start may be removed.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kontiki_raft::Index;
use kontiki_world::Disk;

use crate::finding::Finding;
use crate::format::names::FileKind;
use crate::inspect::{What, inspect};

/// The most important thing that a log has ever recorded, in ascending order.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contents {
    /// There is no log, or it has no record.
    Nothing,
    /// Terms that the member has learned from its peers.
    Terms,
    /// A vote.
    Votes,
    /// Entries or the position of a snapshot. A log that is corrupt or cannot be read may have had them too.
    Entries,
}

impl Contents {
    /// Examines the log in `dir`. This reads at most one segment, and changes nothing.
    #[must_use]
    pub fn of(disk: &Arc<dyn Disk>, dir: &Path) -> Contents {
        let names = match disk.list(dir) {
            Ok(names) => names,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Contents::Nothing,
            Err(_) => return Contents::Entries,
        };
        if names.iter().filter_map(|name| FileKind::of(name)).any(|(_, number)| number > 1) {
            return Contents::Entries;
        }
        let mut contents = Contents::Nothing;
        let inspected =
            inspect(Arc::clone(disk), dir, &mut |seen| contents = contents.max(Contents::of_record(&seen.what)));
        let is_torn_write = |finding: &Finding| matches!(finding, Finding::Cut { .. } | Finding::Ledger { .. });
        match inspected {
            Ok(inspection) if inspection.findings.iter().all(is_torn_write) => contents,
            Ok(_) | Err(_) => Contents::Entries,
        }
    }

    fn of_record(record: &What) -> Contents {
        match record {
            What::HardState(hard_state) | What::Head { hard_state, last: Index(0), .. } => match hard_state.voted_for {
                Some(_) => Contents::Votes,
                None => Contents::Terms,
            },
            What::Head { .. } | What::Entries { .. } | What::Compacted(_) | What::Reset(_) => Contents::Entries,
        }
    }
}

/// Durably removes the files of a log that is not open, and no other files. Does nothing if `dir` is missing.
///
/// # Errors
/// Errors of the operating system.
#[doc(hidden)]
pub fn remove_log(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if !disk.exists(dir)? {
        return Ok(());
    }
    // The names are sorted, so a ledger goes before its segment. Alone, it would mean that the segment is lost.
    for name in disk.list(dir)?.iter().filter(|name| FileKind::of(name).is_some()) {
        disk.remove(&disk.join(dir, name))?;
    }
    disk.sync_dir(dir)
}
