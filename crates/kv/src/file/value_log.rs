//! Large values that are not copied into the state file. They are in the log already, so the state keeps the log
//! segments that have them, even after the log has removed them, and refers to the values there. (WiscKey separates
//! values from keys in this way: Lu et al., FAST 2016. Here the value log is the log of the consensus itself.)
//!
//! A segment is kept as long as a state needs it: the current one, one that is still being read, or one that is being
//! written.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use kontiki_sync::{Mutex, MutexGuard};

use crate::error::KvError;
use crate::planted::{bug, planted};
use crate::rows::segment::LogPointer;

/// Log segments that can still be read after the log has removed them.
pub trait ValueLog: fmt::Debug + Send + Sync + 'static {
    /// The segments that are kept, by number.
    ///
    /// # Errors
    /// As for the file system.
    fn kept(&self) -> io::Result<Vec<u64>>;

    /// Keeps a segment of the log from now on. This is durable after [`ValueLog::sync`].
    ///
    /// # Errors
    /// `AlreadyExists` if a segment with this number is kept. After any other error the values are copied instead.
    fn keep(&self, segment: u64) -> io::Result<()>;

    /// Makes durable which segments are kept.
    ///
    /// # Errors
    /// As for the file system; every error is final.
    fn sync(&self) -> io::Result<()>;

    /// Reads from a kept segment.
    ///
    /// # Errors
    /// `NotFound` if the segment is not kept, `UnexpectedEof` if it is too short, others as for the file system.
    fn read(&self, segment: u64, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Releases a kept segment.
    ///
    /// # Errors
    /// As for the file system.
    fn release(&self, segment: u64) -> io::Result<()>;
}

/// A durable part of a segment that does not change any more: a batch of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPart {
    /// Number of the segment.
    pub segment: u64,
    /// Length of the segment's file.
    pub segment_bytes: u64,
    /// Where the part begins in the segment.
    pub offset: u64,
    /// Length of the part.
    pub bytes: u64,
    /// Index of the last entry in the part that directly continues the requested one.
    pub last: u64,
}

/// Memory for a value of up to this length is allocated without looking at its segment first.
const UNPROVEN_BYTES_MAX: u64 = 4 << 20;

/// The kept segments of a member. The current state and the one that it replaced share them.
#[derive(Clone, Debug)]
pub struct KeptSegments(Arc<SegmentUses>);

#[derive(Debug)]
struct SegmentUses {
    log: Box<dyn ValueLog>,
    /// The segments that are in use.
    uses: Mutex<BTreeMap<u64, Use>>,
}

#[derive(Debug, Default)]
struct Use {
    holders: usize,
    /// The current state does not need the segment any more. It is released with its last user.
    obsolete: bool,
}

impl KeptSegments {
    /// The segments that `log` keeps.
    #[must_use]
    pub fn of(log: impl ValueLog) -> KeptSegments {
        KeptSegments(Arc::new(SegmentUses { log: Box::new(log), uses: Mutex::default() }))
    }

    /// Without a log. All values are copied.
    #[must_use]
    pub fn none() -> KeptSegments {
        KeptSegments::of(NoLog)
    }

    fn uses(&self) -> MutexGuard<'_, BTreeMap<u64, Use>> {
        self.0.uses.lock()
    }

    /// Marks kept segments as used.
    pub(crate) fn hold(&self, segments: Vec<u64>) -> Held {
        let mut uses = self.uses();
        segments.iter().for_each(|segment| uses.entry(*segment).or_default().holders += 1);
        Held { kept: self.clone(), segments }
    }

    /// Keeps a segment of the log, and marks it as used.
    pub(crate) fn adopt(&self, segment: u64) -> io::Result<Held> {
        let mut uses = self.uses();
        match uses.get(&segment) {
            Some(Use { obsolete: true, .. }) => return Err(io::ErrorKind::AlreadyExists.into()),
            Some(_) => {}
            None => match self.0.log.keep(segment) {
                // It is left from a checkpoint that failed. No state refers to it, or it would be in use.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    self.0.log.release(segment)?;
                    self.0.log.keep(segment)?;
                }
                kept => kept?,
            },
        }
        uses.entry(segment).or_default().holders += 1;
        Ok(Held { kept: self.clone(), segments: vec![segment] })
    }

    /// Makes durable which segments were adopted.
    pub(crate) fn sync(&self) -> Result<(), KvError> {
        if planted(bug::KEPT_SEGMENTS_NOT_SYNCED) {
            return Ok(());
        }
        self.0.log.sync().map_err(|source| KvError::from_io("retaining log segments for", source))
    }

    /// Releases a segment that the current state no longer needs, durably. If it is still in use, it is released with
    /// its last user.
    pub(crate) fn retire(&self, segment: u64) {
        let mut uses = self.uses();
        match uses.get_mut(&segment) {
            Some(held) => held.obsolete = true,
            None => self.release(segment),
        }
    }

    /// If the disk fails here, the next start tries again.
    fn release(&self, segment: u64) {
        let _ = self.0.log.release(segment);
    }

    /// Retires all segments except `needed`, which must exist. The others are left from a crash or from another state.
    pub(crate) fn retire_others(&self, needed: &[u64]) -> Result<(), KvError> {
        let kept = self.0.log.kept().map_err(|source| KvError::from_io("listing segments of", source))?;
        if let Some(&segment) = needed.iter().find(|segment| !kept.contains(segment)) {
            return Err(KvError::Segment { segment, offset: 0, what: "the segment is missing" });
        }
        kept.into_iter().filter(|segment| !needed.contains(segment)).for_each(|segment| self.retire(segment));
        Ok(())
    }

    /// Reads a part of a segment without any check.
    pub(crate) fn read_part(&self, part: LogPart, out: &mut [u8]) -> io::Result<()> {
        self.0.log.read(part.segment, part.offset, out)
    }

    /// Reads a value and compares it with its checksum. If they do not match, it reads once more, because the error may
    /// have been on the way from the disk.
    pub(crate) fn read(&self, value: LogPointer) -> Result<Bytes, KvError> {
        // The length comes from a row, so the segment must prove that it is long enough before much memory is allocated.
        if value.bytes > UNPROVEN_BYTES_MAX {
            self.read_at(value, value.offset + value.bytes - 1, &mut [0])?;
        }
        let mut out = vec![0; usize::try_from(value.bytes).map_err(|_| value.damaged("invalid length"))?];
        for _ in 0..2 {
            self.read_at(value, value.offset, &mut out)?;
            if crc32c::crc32c(&out) == value.checksum {
                return Ok(out.into());
            }
        }
        Err(value.damaged("the value does not match its checksum"))
    }

    fn read_at(&self, value: LogPointer, offset: u64, out: &mut [u8]) -> Result<(), KvError> {
        self.0.log.read(value.segment, offset, out).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => value.damaged("the segment is missing"),
            io::ErrorKind::UnexpectedEof => value.damaged("the value extends past the end of the segment"),
            _ => KvError::from_io("reading a large value referenced by", error),
        })
    }
}

/// Segments that are not released while this exists.
#[derive(Debug)]
pub(crate) struct Held {
    kept: KeptSegments,
    segments: Vec<u64>,
}

impl Held {
    pub(crate) fn segments(&self) -> &[u64] {
        &self.segments
    }
}

impl Clone for Held {
    fn clone(&self) -> Held {
        self.kept.hold(self.segments.clone())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut uses = self.kept.uses();
        for segment in &self.segments {
            let Some(held) = uses.get_mut(segment) else { continue };
            held.holders -= 1;
            if held.holders == 0 {
                let obsolete = held.obsolete;
                uses.remove(segment);
                if obsolete {
                    self.kept.release(*segment);
                }
            }
        }
    }
}

/// The log of a state that has none.
#[derive(Debug)]
struct NoLog;

impl ValueLog for NoLog {
    fn kept(&self) -> io::Result<Vec<u64>> {
        Ok(Vec::new())
    }

    fn keep(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, _: u64, _: u64, _: &mut [u8]) -> io::Result<()> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn release(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}
