//! Levels, their order, and the record in which a member keeps them.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use kontiki_transport::releases_supporting;

/// A feature level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Level {
    /// The level of Kontiki's own formats.
    pub number: u32,
    /// Describes the formats of an [`Application`]. Empty if there is none.
    pub application: Bytes,
}

/// Compares descriptions of an application's formats. No argument is empty, but those from peers may be malformed.
pub trait Application: Send + Sync + 'static {
    /// Reduces a member's description to the format that the member writes. The result reduces to itself.
    fn written(&self, description: &Bytes) -> Bytes;

    /// Whether a member with the description `reader` may run in a cluster that has agreed on the format `written`.
    fn covers(&self, reader: &Bytes, written: &Bytes) -> bool;

    /// Names a difference that would make two members read the same data differently.
    fn conflict(&self, own: &Bytes, other: &Bytes) -> Option<String>;

    /// Says what `reader` lacks, if it does not cover `written`.
    fn explain(&self, reader: &Bytes, written: &Bytes) -> String;
}

/// What a member keeps durably. Neither level ever falls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LevelRecord {
    /// No binary below this level runs on the member's data.
    pub promised: Level,
    /// All members have promised this level, or receive nothing until they have.
    pub committed: Level,
}

impl Level {
    /// A level without an application.
    #[must_use]
    pub fn number(number: u32) -> Level {
        Level { number, application: Bytes::new() }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.number);
        write_bytes(out, &self.application);
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Level> {
        let number = bytes.try_get_u32_le().ok()?;
        Some(Level { number, application: Bytes::copy_from_slice(read_bytes(bytes)?) })
    }
}

pub(super) fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(u32::try_from(bytes.len()).expect("a description is far smaller than a frame"));
    out.put_slice(bytes);
}

pub(super) fn read_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u32_le().ok()?;
    bytes.split_off(..length as usize)
}

impl LevelRecord {
    /// The bytes of the record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.promised.write(&mut out);
        self.committed.write(&mut out);
        out
    }

    /// Reads a record from the beginning of `bytes`, and advances past it. `None` if it is malformed.
    pub fn read(bytes: &mut &[u8]) -> Option<LevelRecord> {
        let record = LevelRecord { promised: Level::read(bytes)?, committed: Level::read(bytes)? };
        (record.committed.number <= record.promised.number).then_some(record)
    }

    /// Why a binary that supports levels up to `supported` must not open the member's data.
    #[must_use]
    pub fn objection(&self, supported: u32) -> Option<String> {
        let promised = self.promised.number;
        (supported < promised).then(|| {
            format!(
                "the cluster is at feature level {promised}, but this release supports only level {supported}: run {}. \
                 The data has not been changed",
                releases_supporting(promised)
            )
        })
    }
}

/// The partial order of levels.
#[derive(Clone)]
pub(super) struct Order(pub Option<Arc<dyn Application>>);

impl Order {
    fn covers_application(&self, reader: &Bytes, written: &Bytes) -> bool {
        let Some(application) = &self.0 else { return true };
        written.is_empty() || reader == written || (!reader.is_empty() && application.covers(reader, written))
    }

    /// Whether `high` is at least `low`.
    pub fn covers(&self, high: &Level, low: &Level) -> bool {
        high.number >= low.number && self.covers_application(&high.application, &low.application)
    }

    fn exceeds(&self, high: &Bytes, low: &Bytes) -> bool {
        self.covers_application(high, low) && !self.covers_application(low, high)
    }

    /// Raises each part of `level` that `other` exceeds.
    pub fn raise(&self, level: &Level, other: &Level) -> Level {
        let higher = if self.exceeds(&other.application, &level.application) { other } else { level };
        Level { number: level.number.max(other.number), application: higher.application.clone() }
    }

    /// The highest level that all of `levels` cover.
    pub fn common(&self, levels: &[&Level]) -> Level {
        let mut common = Level::number(levels.iter().map(|level| level.number).min().unwrap_or(0));
        let Some(application) = &self.0 else { return common };
        for level in levels.iter().filter(|level| !level.application.is_empty()) {
            let written = application.written(&level.application);
            if self.exceeds(&written, &common.application)
                && levels.iter().all(|level| self.covers_application(&level.application, &written))
            {
                common.application = written;
            }
        }
        common
    }

    /// Names an incompatibility between the applications of two members.
    pub fn conflict(&self, own: &Level, other: &Level) -> Option<String> {
        let application = self.0.as_ref().filter(|_| !own.application.is_empty() && !other.application.is_empty())?;
        application.conflict(&own.application, &other.application)
    }

    /// Says why a process that supports `supported` cannot run at `level`.
    pub fn explain(&self, supported: &Level, level: &Level) -> String {
        let record = LevelRecord { promised: level.clone(), committed: Level::default() };
        match (record.objection(supported.number), &self.0) {
            (Some(objection), _) => objection,
            (None, Some(application)) => application.explain(&supported.application, &level.application),
            (None, None) => unreachable!("without an application, only the numbers are compared"),
        }
    }
}
