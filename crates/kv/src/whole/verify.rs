//! Checks that all rows of a state can be decoded, and that the tables agree with each other.
//!
//! Versions from before the compacted revision may be missing, because each checkpoint removes some of them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;

use crate::apply::membership::{self, Standing, member_id};
use crate::apply::state::{check_cluster_row, decode_alarm};
use crate::apply::{auth, lease};
use crate::error::KvError;
use crate::file::base::{Base, Mark};
use crate::file::values;
use crate::read::count::decode_live;
use crate::read::versions;
use crate::rows::change::Change;
use crate::rows::key;
use crate::rows::large_value::{self, Row};
use crate::rows::place::{ChangePosition, Links};
use crate::rows::record::{self, Content, Head, Version};
use crate::rows::segment::SegmentUsage;
use crate::table::Table;
use crate::whole::inspect::StateReport;

/// At most this many findings are described. The others are only counted.
const FINDINGS_MAX: usize = 100;

/// Checks all tables.
pub(crate) fn tables(base: &Base) -> Result<StateReport, KvError> {
    let Mark { index, term, revision, compacted, swept, bytes, digest } = *base.mark();
    let report = StateReport { applied: (index, term), digest, revision, compacted, ..StateReport::default() };
    let mut verify = Verify { base, report, swept, omitted: 0, bytes: 0, value_places: 0, unreached: 0 };
    verify.keys()?;
    verify.revisions()?;
    verify.values()?;
    verify.leases()?;
    verify.lease_keys()?;
    verify.other_tables()?;
    verify.report.bytes = verify.bytes;
    if verify.bytes != bytes {
        let found = verify.bytes;
        verify.find(|| {
            format!(
                "the size accounting is corrupt: the checkpoint records {bytes} bytes of data, but the tables contain \
                 {found} bytes"
            )
        });
    }
    if verify.omitted > 0 {
        let more = format!("additional findings not shown: {}", verify.omitted);
        verify.report.findings.push(more);
    }
    Ok(verify.report)
}

struct Verify<'b> {
    base: &'b Base,
    report: StateReport,
    /// Versions that were replaced before this revision have been removed.
    swept: i64,
    /// Findings that are only counted.
    omitted: u64,
    bytes: u64,
    /// The places in `values` that belong to versions.
    value_places: u64,
    /// The sum over all versions minus the sum over all links to a version. It is zero if exactly one link leads to
    /// each version.
    unreached: u64,
}

/// What a version adds to these sums.
fn fingerprint(user_key: &[u8], place: ChangePosition) -> u64 {
    let mut hasher = DefaultHasher::new();
    (user_key, place).hash(&mut hasher);
    hasher.finish()
}

/// A key as readable text.
fn shown(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

impl Verify<'_> {
    fn find(&mut self, finding: impl FnOnce() -> String) {
        if self.report.findings.len() < FINDINGS_MAX {
            self.report.findings.push(finding());
        } else {
            self.omitted += 1;
        }
    }

    fn expect(&mut self, holds: bool, finding: impl FnOnce() -> String) {
        if !holds {
            self.find(finding);
        }
    }

    /// Calls `row` for each row of a table.
    fn each_row(
        &mut self,
        table: Table,
        mut row: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), KvError>,
    ) -> Result<(), KvError> {
        let mut rows = 0;
        for found in self.base.range(table, &[], None)? {
            let (key, value) = found?;
            rows += 1;
            self.bytes += match table {
                Table::Meta | Table::Segments => 0,
                Table::Values => Row::of(key.value(), value.value())?.counted(),
                _ => (key.value().len() + value.value().len()) as u64,
            };
            row(self, key.value(), value.value())?;
        }
        self.report.rows.push((table.name(), rows));
        Ok(())
    }

    /// Checks the heads of keys, and the fences that count them.
    fn keys(&mut self) -> Result<(), KvError> {
        let mut fences = self.base.range(Table::Fences, &[], None)?.peekable();
        let mut block: Option<(Vec<u8>, u32)> = None; // the fence, and how many keys must still follow
        self.each_row(Table::Keys, |verify, prefix, head| {
            let user_key = key::user_key(prefix);
            verify.expect(key::prefix(&user_key) == prefix, || {
                format!("a row in table `keys` has a malformed key: {prefix:?}")
            });
            let exists = verify.head(&user_key, head)?;
            while let Some(next) =
                fences.next_if(|fence| fence.as_ref().is_ok_and(|(fence, _)| *fence.value() <= user_key[..]))
            {
                let (fence, live) = next?;
                verify.block_ends(block.take());
                block = Some((fence.value().to_vec(), decode_live(live.value())?));
            }
            match &mut block {
                _ if !exists => {}
                Some((_, live)) if *live > 0 => *live -= 1,
                Some(_) | None => verify
                    .find(|| format!("the key count index is corrupt: it does not count key {}", shown(&user_key))),
            }
            Ok(())
        })?;
        self.block_ends(block);
        for fence in fences {
            let (fence, live) = fence?;
            self.block_ends(Some((fence.value().to_vec(), decode_live(live.value())?)));
        }
        Ok(())
    }

    /// Checks that a head agrees with the newest version and with the lease of the key. Returns true if the key exists.
    fn head(&mut self, user_key: &[u8], head: &[u8]) -> Result<bool, KvError> {
        let Head { newest: version, value, .. } = Head::decode(head)?;
        self.unreached = self.unreached.wrapping_sub(fingerprint(user_key, version.place()));
        let written = versions::written_at(self.base, version.place(), value.is_some())?;
        let value = Bytes::copy_from_slice(value.unwrap_or_default());
        if written.as_ref() != Some(&Version { value, ..version.clone() }) {
            self.missing_version(user_key, version.main);
        }
        if version.tombstone {
            return Ok(false);
        }
        self.report.keys += 1;
        if version.lease != 0 {
            let attached = self.base.row(Table::LeaseKeys, &key::lease_key(version.lease, user_key))?.is_some();
            self.expect(attached, || {
                format!("the lease index is corrupt: key {} is missing from its lease's key list", shown(user_key))
            });
        }
        Ok(true)
    }

    fn missing_version(&mut self, user_key: &[u8], main: i64) {
        self.find(|| {
            format!("the history of key {} is corrupt: the version at revision {main} is missing", shown(user_key))
        });
    }

    fn block_ends(&mut self, block: Option<(Vec<u8>, u32)>) {
        if let Some((fence, missing @ 1..)) = block {
            self.find(|| {
                format!(
                    "the key count index is corrupt: the count for the range that starts at key {} is too high by \
                     {missing}",
                    shown(&fence)
                )
            });
        }
    }

    /// Checks that every version is found through its key: it is the newest one, or there is a link to it.
    fn revisions(&mut self) -> Result<(), KvError> {
        self.each_row(Table::Revisions, |verify, row_key, row| {
            let place = key::split_revision(row_key)?;
            let change = Change::decode(place, row)?;
            let version = versions::decode(verify.base, place, change.version, false)?;
            verify.version(change.key, &version, change.version)?;
            verify.unreached = verify.unreached.wrapping_add(fingerprint(change.key, place));
            let head = verify.base.row(Table::Keys, &key::prefix(change.key))?;
            let newest = head.map(|head| record::tip(head.value()).map(|(tip, _)| tip.newest)).transpose()?;
            verify.expect(newest >= Some(place), || {
                format!(
                    "the key index is corrupt: the version of key {} at revision {} cannot be reached from the index",
                    shown(change.key),
                    version.main
                )
            });
            verify.links(&change, &version)
        })?;
        let unreached = self.unreached;
        self.expect(unreached == 0, || {
            "the key history is corrupt: some versions are not linked to any key, or some links point to missing \
             versions"
                .to_owned()
        });
        Ok(())
    }

    /// Checks that the links of a version lead to versions of the same key, unless those were removed.
    fn links(&mut self, change: &Change<'_>, version: &Version) -> Result<(), KvError> {
        let is_there = |(main, sub): ChangePosition| {
            let row = self.base.row(Table::Revisions, &key::revision(main, sub))?;
            let key = row.map(|row| Change::decode((main, sub), row.value()).map(|found| found.key == change.key));
            key.transpose().map(|is_of_key| is_of_key == Some(true))
        };
        let Links { previous, skip } = change.links;
        let astray = match skip {
            Some(skip) if skip.0 > self.swept && !is_there(skip)? => Some(skip),
            Some(_) | None => None,
        };
        // Removing history up to a version has also removed the version before it.
        let previous = previous.filter(|_| version.main >= self.swept);
        let lost = match previous {
            Some(previous) if previous.0 > self.swept || is_there(previous)? => {
                self.unreached = self.unreached.wrapping_sub(fingerprint(change.key, previous));
                None
            }
            // This may also have happened at revision `swept` itself. And a deletion may have been removed on its own.
            Some(previous) if version.main > self.swept && version.version != 1 => Some(previous),
            Some(_) | None => None,
        };
        for (main, _) in astray.into_iter().chain(lost) {
            self.missing_version(change.key, main);
        }
        Ok(())
    }

    /// Checks that a version is not after the store's revision, that its metadata is possible, and that its value
    /// exists.
    fn version(&mut self, user_key: &[u8], version: &Version, row: &[u8]) -> Result<(), KvError> {
        let (main, revision) = (version.main, self.report.revision);
        self.expect(main <= revision, || {
            format!(
                "key {} has a version at revision {main}, which is later than the current revision",
                shown(user_key)
            )
        });
        let sane = version.tombstone
            || (version.create_revision > 0 && version.create_revision <= main && version.version > 0);
        self.expect(sane, || format!("key {} has invalid metadata at revision {main}", shown(user_key)));
        if let Content::Separate(pointer) = record::content(row)? {
            self.value_places = self.value_places.saturating_add(pointer.places());
            match values::read(self.base, pointer) {
                Err(KvError::Damaged { .. }) => {
                    self.find(|| format!("the value of key {} at revision {main} is incomplete", shown(user_key)));
                }
                read => read.map(|_| ())?,
            }
        }
        Ok(())
    }

    /// Checks that each row belongs to one version.
    fn values(&mut self) -> Result<(), KvError> {
        let mut stored_pages = 0;
        let mut logged = BTreeMap::<u64, u64>::new();
        self.each_row(Table::Values, |_, row_key, row| {
            stored_pages += match Row::of(row_key, row)? {
                Row::Part(_, part) => large_value::places(part.len() as u64),
                Row::Logged(_, value) => {
                    *logged.entry(value.segment).or_default() += value.bytes;
                    large_value::places(value.bytes)
                }
            };
            Ok(())
        })?;
        let referenced_pages = self.value_places;
        self.expect(stored_pages == referenced_pages, || {
            format!(
                "table `values` is corrupt: the number of pages that it stores ({stored_pages}) differs from the \
                 number that key versions reference ({referenced_pages})"
            )
        });
        self.each_row(Table::Segments, |verify, row_key, row| {
            let (segment, SegmentUsage { live, .. }) = SegmentUsage::of(row_key, row)?;
            let found = logged.remove(&segment).unwrap_or(0);
            verify.expect(found == live, || {
                format!(
                    "the segment table is corrupt: it records {live} bytes in use in log segment {segment}, but the \
                     values in that segment total {found} bytes"
                )
            });
            Ok(())
        })?;
        for segment in logged.keys() {
            self.find(|| {
                format!(
                    "the segment table is corrupt: log segment {segment} holds large values but is not listed as \
                     retained"
                )
            });
        }
        Ok(())
    }

    fn leases(&mut self) -> Result<(), KvError> {
        self.each_row(Table::Leases, |verify, row_key, row| {
            key::split_lease(Table::Leases, row_key)?;
            lease::LeaseRow::decode(row)?;
            verify.report.leases += 1;
            Ok(())
        })
    }

    fn lease_keys(&mut self) -> Result<(), KvError> {
        self.each_row(Table::LeaseKeys, |verify, row_key, _| {
            let (id, user_key) = key::split_lease(Table::LeaseKeys, row_key)?;
            let granted = verify.base.row(Table::Leases, &key::lease(id))?.is_some();
            verify.expect(granted, || {
                format!(
                    "the lease index is corrupt: key {} is listed under lease {id}, which does not exist",
                    shown(user_key)
                )
            });
            let row = verify.base.row(Table::Keys, &key::prefix(user_key))?;
            let newest = row.map(|row| Head::decode(row.value()).map(|head| head.newest)).transpose()?;
            let attached = newest.is_some_and(|version| !version.tombstone && version.lease == id);
            verify.expect(attached, || {
                format!(
                    "the lease index is corrupt: key {} is listed under lease {id} but is not attached to it",
                    shown(user_key)
                )
            });
            Ok(())
        })
    }

    fn other_tables(&mut self) -> Result<(), KvError> {
        self.each_row(Table::Members, |_, _, row| membership::decode(&Bytes::copy_from_slice(row)).map(drop))?;
        self.each_row(Table::Alarms, |_, row_key, _| decode_alarm(row_key).map(drop))?;
        self.each_row(Table::Cluster, |_, row_key, row| check_cluster_row(row_key, row))?;
        self.each_row(Table::Standings, |_, row_key, row| {
            member_id(Table::Standings, row_key)?;
            Standing::of(row).map(drop)
        })?;
        self.each_row(Table::Fences, |_, _, row| decode_live(row).map(drop))?;
        for table in [Table::Auth, Table::AuthUsers, Table::AuthRoles, Table::AuthTokens] {
            self.each_row(table, |_, row_key, row| auth::check_row(table, row_key, row))?;
        }
        self.each_row(Table::Meta, |_, _, _| Ok(()))
    }
}
