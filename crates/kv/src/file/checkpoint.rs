//! A checkpoint writes what is in memory to the file, in one durable transaction that also records the position in the
//! log. Commands do not wait for it: they write to new tables in memory meanwhile.

mod deletions;
mod memory;

use std::sync::Arc;

use bytes::Bytes;

use crate::error::KvError;
use crate::file::base::{Base, File, Mark, write_format, write_mark};
use crate::file::compact;
use crate::file::in_log::{InLog, Parts};
use crate::file::pace::Pace;
use crate::file::segments::SegmentChanges;
use crate::file::value_log::LogPart;
use crate::memory::memtable::SharedMemtable;
#[cfg(feature = "planted")]
use crate::planted::{bug, planted};
use memory::MemoryWriter;

/// A checkpoint to be written, on any thread that has time.
#[derive(Debug)]
#[must_use = "a checkpoint that does not run blocks those after it"]
pub struct Checkpoint {
    pub(crate) frozen: SharedMemtable,
    /// Where commands write meanwhile.
    pub(crate) active: SharedMemtable,
    /// Fences that changed, with their counts; none for those that were removed.
    pub(crate) fences: Vec<(Box<[u8]>, Option<u32>)>,
    pub(crate) base: Arc<Base>,
    /// The mark of the new checkpoint. `swept` and `bytes` still have the values of the previous one, and so has
    /// `digest` if the layer has range tombstones.
    pub(crate) mark: Mark,
    pub(crate) opaque: Bytes,
    /// Where the log has entries with large values.
    pub(crate) parts: Parts,
    /// The current state. Only a planted bug uses it.
    #[cfg(feature = "planted")]
    pub(crate) live: Option<Arc<dyn Live>>,
}

/// The current state, for a planted bug.
#[cfg(feature = "planted")]
pub(crate) trait Live: std::fmt::Debug + Send + Sync {
    /// Index and term of the last applied entry.
    fn applied(&self) -> (u64, u64);
}

/// A durable checkpoint, to be given back to the state machine.
#[derive(Debug)]
#[must_use = "the state machine keeps the old layers until it gets this"]
pub struct CheckpointDone {
    pub(crate) base: Base,
}

/// Layers that are no longer needed. Dropping them frees memory row by row, so do it on a thread that has time.
#[derive(Debug)]
#[must_use = "drop it where a few milliseconds do not matter"]
pub struct Retired {
    pub(crate) _frozen: Option<SharedMemtable>,
    pub(crate) _base: Arc<Base>,
}

impl Checkpoint {
    /// The last log entry in the checkpoint: index and term.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        (self.mark.index, self.mark.term)
    }

    /// Finds large values in the log, so that they need not be copied. `part` returns the part of the log that has an
    /// entry, or none if the entry is not durable yet. It is called once for each part.
    pub fn find_in_log(&mut self, part: impl Fn(u64) -> Option<LogPart>) {
        self.parts = Parts::of_layer(&self.frozen.read(), part);
    }

    /// Writes the checkpoint and makes it durable.
    ///
    /// # Errors
    /// Every error is final, and the replica stops. The file still has the previous checkpoint.
    pub fn run(self) -> Result<CheckpointDone, KvError> {
        self.run_with_rests(&mut || ())
    }

    /// As [`Checkpoint::run`], for a thread that should let others go first. It calls `rest` again and again while the
    /// checkpoint is early, and then holds no lock that others need. A checkpoint is in time if it ends before commands
    /// have written half as many bytes as it writes itself.
    ///
    /// # Errors
    /// As [`Checkpoint::run`].
    pub fn run_with_rests(self, rest: &mut dyn FnMut()) -> Result<CheckpointDone, KvError> {
        let file = Arc::clone(self.base.file());
        let unfinished = Unfinished(&file);
        let done = self.write(rest).map_err(|error| file.explain(error))?;
        std::mem::forget(unfinished);
        Ok(done)
    }

    fn write(self, rest: &mut dyn FnMut()) -> Result<CheckpointDone, KvError> {
        let mut mark = self.mark;
        #[cfg(feature = "planted")]
        if let Some(live) = self.live.filter(|_| planted(bug::CHECKPOINT_CLAIMS_LATER_ENTRIES)) {
            (mark.index, mark.term) = live.applied();
        }
        let file = self.base.file();
        let frozen = self.frozen.read_without_writers();
        let in_log = InLog::find(&self.base, &frozen, &self.parts)?;
        let mut segments = SegmentChanges::default();
        let sweep_limit = has_history_to_remove(&mark, self.base.mark()).then(|| compact::limit(frozen.changes()));
        let mut pace = Pace::new(&frozen, self.active, rest);
        // The sweep comes last, so the rests before it have to leave time for it.
        pace.expect(sweep_limit.unwrap_or(0));
        let mut writer = MemoryWriter::new(file, &frozen, pace);
        let had_pending = self.base.has_pending();
        let (transaction, has_pending) = writer.write(had_pending, &in_log, &mut segments, &mut mark.digest)?;
        let mut written = writer.finish();
        drop(frozen);
        written.fences(&transaction, self.fences)?;
        mark.bytes = mark.bytes.saturating_add_signed(written.bytes);
        if let Some(limit) = sweep_limit {
            let swept = compact::sweep(&transaction, mark.swept, mark.compacted, limit, &mut segments, has_pending)?;
            mark.swept = swept.below;
            mark.bytes = mark.bytes.saturating_sub(swept.bytes);
        }
        if !(segments.is_empty() && self.base.segments().is_empty()) {
            segments.write(&transaction, file.kept(), |segment| in_log.length(segment))?;
        }
        if has_pending != had_pending {
            write_format(&transaction, has_pending)?;
        }
        write_mark(&transaction, &mark, &self.opaque)?;
        transaction.commit("committing a checkpoint to")?;
        let base = Base::pin(Arc::clone(file))?;
        let before = self.base.segments().iter().chain(in_log.segments());
        before.filter(|segment| !base.segments().contains(segment)).for_each(|segment| file.kept().retire(*segment));
        Ok(CheckpointDone { base })
    }
}

/// When everything up to the compacted revision is removed, there is nothing to do until the next compaction.
fn has_history_to_remove(mark: &Mark, before: &Mark) -> bool {
    mark.compacted > 0 && (mark.compacted, mark.compacted) != (before.compacted, before.swept)
}

impl CheckpointDone {
    /// True if a read has found the file corrupt. A read that the disk has failed does not count.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.base.file().sealed().damage().is_some_and(|damage| damage.is_damage())
    }

    /// The last log entry in the checkpoint: index and term. The log is not needed up to there.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        (self.base.mark().index, self.base.mark().term)
    }
}

/// Exists while a checkpoint is being written. If that fails, nothing more is written to the file. Otherwise redb would
/// make the parts that are already committed durable when it closes the file, and these are not a complete state.
struct Unfinished<'f>(&'f File);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.sealed().refuse_writes();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::memory::commit_part;
    use super::*;
    use crate::tests::Disk;
    use crate::{Kv, Options};

    /// Commits a part with another log position, and closes the file.
    fn part_alone(of_a_checkpoint: bool) -> u64 {
        let disk = Disk::default();
        drop(Kv::open(disk.clone(), Options::default()).unwrap());
        let file = File::open(disk.clone(), 1 << 20, 0).unwrap();
        let unfinished = of_a_checkpoint.then(|| Unfinished(&file));
        let part = file.begin().unwrap();
        write_mark(&part, &Mark { index: 9, ..Mark::fresh() }, &[]).unwrap();
        drop(commit_part(&file, part).unwrap());
        drop(unfinished);
        drop(file);
        Kv::open(disk, Options::default()).unwrap().applied().0
    }

    #[test]
    fn a_part_never_becomes_durable_without_the_others() {
        assert_eq!(part_alone(true), 0);
        assert_eq!(part_alone(false), 9, "the storage library makes durable what it has when it closes");
    }
}
