//! Checksums by which members compare their states. They cover what can be read, not how it is stored, so checkpoints
//! and the removal of old history do not change them. Each version has its own checksum, and these are added, so the
//! order in which layers and tables are read does not matter.

use crate::error::{Failure, KvError};
use crate::memory::memtable::SharedMemtable;
use crate::read::deleted_keys::DeletedKeys;
use crate::read::key_scan::KeyScan;
use crate::read::moment::Moment;
use crate::read::row_scan::RowScan;
use crate::read::versions::{self, decode};
use crate::read::view::View;
use crate::rows::change::Change;
use crate::rows::key;
use crate::rows::record::Version;
use crate::table::Table;

/// Versions that are taken from a table in memory at a time. This limits how long the table is locked.
const PAGE_VERSIONS: usize = if cfg!(test) { 2 } else { 256 };

/// A checksum of the keys at a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// The checksum of the versions that can be read up to the revision.
    pub hash: u32,
    /// The compacted revision, or −1 if there was no compaction.
    pub compact_revision: i64,
    /// The revision up to which versions were taken.
    pub hash_revision: i64,
}

/// The checksum of all versions that can be read up to a revision. Zero or less means the latest one.
pub(crate) fn hash_kv(moment: Moment<'_>, revision: i64) -> Result<HashKv, Failure> {
    let at = moment.resolve(revision)?;
    let mut sum = Sum { above: moment.compacted, at, total: 0, count: 0 };
    if moment.compacted > 0 {
        let mut scan = KeyScan::new(moment.view, &[], None, moment.compacted, usize::MAX, true);
        while let Some((prefix, version)) = scan.next()? {
            sum.add(prefix, version);
        }
    }
    moment.view.memtables().try_for_each(|memtable| sum.add_memory(moment.view, memtable))?;
    sum.add_range_tombstones(moment.view)?;
    sum.add_base(moment.view)?;
    let hash = crc32c::crc32c_append(crc32c::crc32c(&sum.total.to_be_bytes()), &sum.count.to_be_bytes());
    Ok(HashKv { hash, compact_revision: moment.compacted, hash_revision: at })
}

/// The checksum of everything that commands change.
pub(crate) fn hash(moment: Moment<'_>) -> Result<u32, Failure> {
    let mut hash = hash_kv(moment, 0)?.hash;
    let auth = [Table::Auth, Table::AuthUsers, Table::AuthRoles, Table::AuthTokens];
    let plain = [Table::Leases, Table::LeaseKeys, Table::Members, Table::Alarms, Table::Cluster];
    for table in plain.into_iter().chain(auth) {
        hash = table_hash(hash, moment.view, table)?;
    }
    hash = crc32c::crc32c_append(hash, &moment.revision.to_be_bytes());
    Ok(crc32c::crc32c_append(hash, &moment.compacted.to_be_bytes()))
}

/// The sum over versions. Up to revision `above`, it has one version for each key that exists, from [`KeyScan`]. After
/// that, up to `at`, it has every version, from where they are stored.
struct Sum {
    above: i64,
    at: i64,
    total: u64,
    count: u64,
}

impl Sum {
    fn add(&mut self, prefix: &[u8], version: &Version) {
        let mut hash = bytes_hash(0, prefix);
        for number in [version.main, i64::from(version.sub), version.create_revision, version.version, version.lease] {
            hash = crc32c::crc32c_append(hash, &number.to_be_bytes());
        }
        hash = crc32c::crc32c_append(hash, &[u8::from(version.tombstone)]);
        self.total = self.total.wrapping_add(u64::from(bytes_hash(hash, &version.value)));
        self.count += 1;
    }

    fn add_memory(&mut self, view: &View, memtable: &SharedMemtable) -> Result<(), KvError> {
        let mut next = (self.above + 1, 0);
        loop {
            let memtable = memtable.read();
            let mut last = None;
            for version in memtable.since(next).take(PAGE_VERSIONS) {
                let place = version.stored.place;
                if place.0 > self.at {
                    return Ok(());
                }
                self.add(memtable.prefix(version), &versions::open(&view.base, &version.stored, true)?);
                last = Some(place);
            }
            let Some((main, sub)) = last else { return Ok(()) };
            next = (main, sub + 1);
        }
    }

    fn add_range_tombstones(&mut self, view: &View) -> Result<(), KvError> {
        for tombstone in view.range_tombstones(|range| self.above < range.revision() && range.revision() <= self.at) {
            let mut keys = DeletedKeys::new(view, &tombstone, false);
            while let Some(deleted) = keys.next()? {
                self.add(deleted.prefix, &Version::deletion(deleted.place));
            }
        }
        Ok(())
    }

    fn add_base(&mut self, view: &View) -> Result<(), KvError> {
        let (from, to) = (key::revision(self.above + 1, 0), key::revision(self.at + 1, 0));
        for row in view.base.range(Table::Revisions, &from, Some(&to))? {
            let (row_key, row) = row?;
            let place = key::split_revision(row_key.value())?;
            let Change { key, version, .. } = Change::decode(place, row.value())?;
            self.add(&key::prefix(key), &decode(&view.base, place, version, true)?);
        }
        Ok(())
    }
}

fn table_hash(mut hash: u32, view: &View, table: Table) -> Result<u32, KvError> {
    for row in RowScan::all(view, table) {
        let (key, row) = row?;
        hash = bytes_hash(bytes_hash(hash, &key), &row);
    }
    Ok(hash)
}

/// The length is included, so that no byte can move from one string to the next unnoticed.
fn bytes_hash(hash: u32, bytes: &[u8]) -> u32 {
    let hash = crc32c::crc32c_append(hash, &(bytes.len() as u64).to_be_bytes());
    crc32c::crc32c_append(hash, bytes)
}
