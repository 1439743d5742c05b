//! Checks a state file that no process has open, and reads its content. The file is not changed.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use redb::StorageBackend;

use crate::apply::state::State;
use crate::error::{Failure, KvError, opening};
use crate::file::base::{Base, File, Guard, Mark};
use crate::file::overlay::Overlay;
use crate::file::value_log::KeptSegments;
use crate::read::moment::Moment;
use crate::read::versions;
use crate::request::KeyValue;
use crate::rows::key;
use crate::rows::record::Head;
use crate::table::Table;
use crate::whole::snapshot::SnapshotSource;
use crate::whole::{hash, verify};

/// Memory for pages.
const CACHE_BYTES: usize = 64 << 20;

/// An open state file that is only read.
pub struct Inspection {
    base: Arc<Base>,
}

impl fmt::Debug for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inspection").field("base", &self.base).finish()
    }
}

/// The content of a state file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateReport {
    /// Index and term of the last log entry in the state.
    pub applied: (u64, u64),
    /// The digest of everything that was applied.
    pub digest: u64,
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or −1 if there was no compaction.
    pub compacted: i64,
    /// The number of keys at the store's revision.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// For each table its name and the number of its rows.
    pub rows: Vec<(&'static str, u64)>,
    /// Bytes of all rows.
    pub bytes: u64,
    /// Length of the file and of the log segments that are kept for its large values.
    pub file_bytes: u64,
    /// Blocks that were read and are intact.
    pub blocks: u64,
    /// Blocks that match no checksum but are not part of the state: a power failure tore them before any checkpoint
    /// referred to them.
    pub torn: u64,
    /// The checksum of the state, by which members can be compared. Zero if the findings show that a part of the state
    /// is missing.
    pub hash: u32,
    /// Inconsistencies, in words. Empty if there are none.
    pub findings: Vec<String>,
}

impl Inspection {
    /// Opens a state file and the log segments that are kept for it. Nothing is written.
    ///
    /// # Errors
    /// If it cannot be read, is not ours, or is damaged.
    pub fn open(kept: KeptSegments, backend: impl StorageBackend) -> Result<Inspection, KvError> {
        Ok(Inspection { base: Arc::new(pin(open(kept, backend)?)?) })
    }

    /// Index and term of the last log entry in the state.
    #[must_use]
    pub fn applied(&self) -> (u64, u64) {
        let Mark { index, term, .. } = *self.base.mark();
        (index, term)
    }

    /// The digest of everything that was applied.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.base.mark().digest
    }

    /// The store's revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.base.mark().revision
    }

    /// The bytes that were stored with the checkpoint.
    #[must_use]
    pub fn opaque(&self) -> &Bytes {
        self.base.opaque()
    }

    /// The state, to be sent or saved to another place.
    #[must_use]
    pub fn snapshot(&self) -> SnapshotSource {
        SnapshotSource::new(Arc::clone(&self.base))
    }

    /// The keys that exist, in order.
    ///
    /// # Errors
    /// If the file is damaged. The items can have the same error.
    pub fn keys(&self) -> Result<impl Iterator<Item = Result<KeyValue, KvError>> + use<>, KvError> {
        let (base, rows) = (Arc::clone(&self.base), self.base.range(Table::Keys, &[], None)?);
        Ok(rows.filter_map(move |row| row.and_then(|(prefix, row)| key_value(&base, &prefix, &row)).transpose()))
    }
}

fn key_value(base: &Base, prefix: &Guard, head: &Guard) -> Result<Option<KeyValue>, KvError> {
    let version = versions::from_head(base, Head::decode(head.value())?, (i64::MAX, 0), true)?;
    let version = version.filter(|version| !version.tombstone);
    Ok(version.map(|version| version.key_value(Bytes::from(key::user_key(prefix.value())))))
}

fn open(kept: KeptSegments, backend: impl StorageBackend) -> Result<File, KvError> {
    let overlay = Overlay::new(backend).map_err(|source| KvError::from_io("reading", source))?;
    let file = File::open(overlay, CACHE_BYTES, 0)?.beside(kept);
    if file.is_new().map_err(|error| file.explain(error))? {
        return Err(KvError::Empty);
    }
    Ok(file)
}

fn pin(file: File) -> Result<Base, KvError> {
    let file = Arc::new(file);
    Base::pin(Arc::clone(&file)).map_err(|error| file.explain(error))
}

/// Checks a whole state file: every block against its checksum, every page with redb's own check, every row, every
/// large value, and whether the tables agree. Nothing is written. `progress` gets the completed part and the total.
///
/// # Errors
/// If the file cannot be read, is not a state file, or is so damaged that it cannot be used. Mere inconsistencies are
/// in the report.
pub fn check(
    kept: KeptSegments,
    backend: impl StorageBackend,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<StateReport, KvError> {
    let mut file = open(kept, backend)?;
    let sealed = Arc::clone(file.sealed());
    let total = 3 * sealed.blocks();
    let (blocks, torn) = sealed.check_blocks(|done| progress(done, total));
    let whole = file.database.check_integrity().map_err(opening);
    let whole = whole.map_err(|error| file.explain(error))?;
    progress(2 * sealed.blocks(), total);
    let base = pin(file)?;
    let mut report = verify::tables(&base)?;
    if !whole {
        report.findings.push("the free-space accounting of the storage engine (redb) is corrupt".to_owned());
    }
    report.file_bytes = base.allocated();
    (report.blocks, report.torn) = (blocks, torn);
    match hash_of(base) {
        Ok(hash) => report.hash = hash,
        Err(KvError::Damaged { .. }) if !report.findings.is_empty() => {} // there is no complete state
        Err(error) => return Err(error),
    }
    progress(total, total);
    Ok(report)
}

fn hash_of(base: Base) -> Result<u32, KvError> {
    let state = State::open(base)?;
    let moment: Moment<'_> = state.moment();
    hash::hash(moment).map_err(|failure| match failure {
        Failure::Storage(error) => error,
        Failure::Operation(_) => KvError::Damaged { table: Table::Meta, what: "revisions are inconsistent" },
    })
}
