//! Erasing compacted entries. Their bytes otherwise stay until their segment is written again, which in a quiet log is never.

use crate::format::names::FileKind;
use crate::log::Log;
use crate::segments::Segment;
use crate::segments::files::SegmentNames;
use crate::write::job::Dead;
use crate::write::reserve::Space;

/// How far [`Log::erase_compacted`] has come.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Erasure {
    /// It begins with the next write.
    is_wanted: bool,
    /// The segments up to this one must go.
    last: u64,
}

impl Log {
    /// Makes the next writes remove every file that may contain entries which are compacted by now. They copy all other entries
    /// to new segments, so this costs as much as the log holds. It waits while the disk is nearly full, and a restart ends it.
    pub fn erase_compacted(&mut self) {
        self.erasure.is_wanted = true;
    }

    /// Begins an erasure that is wanted. No write may be running, because it could be making a spare.
    pub(super) fn begin_erasure(&mut self) {
        if !self.erasure.is_wanted || self.space() != Space::Ample {
            return;
        }
        self.erasure = Erasure { is_wanted: false, last: self.shared.segments.current().map_or(0, Segment::number) };
        // A closed segment takes no further batch, and does not become a spare.
        self.shared.segments.iter_mut().for_each(|segment| segment.closed = true);
        self.unremoved.iter_mut().for_each(|dead| dead.spare = None);
        let (used, reserve) = self.spares.drain(..).partition(is_used);
        self.spares = reserve;
        self.unremoved.extend(used.into_iter().map(|names| Dead { names, spare: None }));
    }

    /// The last segment whose entries must be copied now, if there is one.
    pub(super) fn last_to_erase(&self) -> Option<u64> {
        let last = self.erasure.last;
        (self.shared.segments.oldest()?.number() <= last && self.space() == Space::Ample).then_some(last)
    }

    /// True if a write without any change would bring the erasure forward: only writes begin and remove segments.
    pub(super) fn erasure_needs_write(&self) -> bool {
        let segments = &self.shared.segments;
        self.last_to_erase().is_some_and(|last| {
            segments.current().is_some_and(|current| current.number() == last)
                || self.unremoved.is_empty() && segments.oldest().is_some_and(|oldest| oldest.live == 0)
        })
    }
}

/// True for a spare that was a segment. The reserve has only zeros.
fn is_used(spare: &SegmentNames) -> bool {
    let name = spare.log.file_name().and_then(|name| name.to_str());
    !matches!(name.and_then(FileKind::of), Some((FileKind::Reserve, _)))
}
