//! Makes the state of one cluster the first state of another: the same keys and leases, but other members.

use std::sync::Arc;

use bytes::Bytes;
use redb::StorageBackend;

use crate::apply::lease::LeaseRow;
use crate::error::{KvError, storage};
use crate::file::base::{Base, File, Mark, write_mark};
use crate::table::Table;

/// The cache for a file that is opened for one small change.
const CACHE_BYTES: usize = 1 << 20;
/// A bump ends here at the latest, so that the new cluster does not run out of revisions.
const BUMPED_REVISION_MAX: i64 = i64::MAX - (1 << 48);

/// The differences in the new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "bootstrap")]
pub struct Refounding {
    /// The bytes to store with the state, instead of the old ones: the membership of the new cluster.
    pub opaque: Bytes,
    /// The number by which the revision grows. If it is above zero, everything before is also compacted. A client may
    /// remember a revision of the old cluster that this state never had. It then gets an error instead of other data.
    pub bump_revision: u64,
}

/// The first state of the new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "bootstrap")]
pub struct Founded {
    /// Index and term of the last log entry in the state.
    pub applied: (u64, u64),
    /// The store's revision.
    pub revision: i64,
}

/// Changes a state file that no process uses, durably. The members of the old cluster are removed, and so are simple
/// tokens: clients must show their passwords to the new cluster. Users, leases and alarms stay. Returns the new state
/// of the file.
///
/// # Errors
/// If the file has no complete state or cannot be written.
#[doc(alias = "bootstrap")]
pub fn refound(backend: impl StorageBackend, refounding: &Refounding) -> Result<Founded, KvError> {
    let file = Arc::new(File::open(backend, CACHE_BYTES, 0)?);
    let base = Base::pin(Arc::clone(&file))?;
    let mut rows = Vec::new();
    for table in [Table::Members, Table::Standings, Table::AuthTokens] {
        for row in base.range(table, &[], None)? {
            let (key, value) = row?;
            rows.push((table, key.value().to_vec(), value.value().len()));
        }
    }
    let mut mark: Mark = base.mark().clone();
    if refounding.bump_revision > 0 {
        let bumped = mark.revision.saturating_add_unsigned(refounding.bump_revision);
        mark.revision = bumped.min(BUMPED_REVISION_MAX).max(mark.revision);
        mark.compacted = mark.revision;
    }
    let transaction = file.begin()?;
    for (table, key, value_bytes) in rows {
        mark.bytes = mark.bytes.saturating_sub((key.len() + value_bytes) as u64);
        let mut table = transaction.table(table)?;
        table.remove(&key[..]).map_err(storage("writing to"))?;
    }
    write_mark(&transaction, &mark, &refounding.opaque)?;
    transaction.commit("committing to")?;
    Ok(Founded { applied: (mark.index, mark.term), revision: mark.revision })
}

/// Makes a state that [`refound`] has prepared the beginning of a new log, as of the entry with this index and term. Alarms are
/// removed, because they name the old members.
///
/// # Errors
/// As for [`refound`].
#[doc(hidden)]
pub fn rewind(backend: impl StorageBackend, (index, term): (u64, u64)) -> Result<(), KvError> {
    let file = Arc::new(File::open(backend, CACHE_BYTES, 0)?);
    let base = Base::pin(Arc::clone(&file))?;
    let mut mark = Mark { index, term, ..base.mark().clone() };
    let transaction = file.begin()?;
    {
        // Only entries after a lease's grant can end it, so an index of the old log would keep it alive.
        let mut leases = transaction.table(Table::Leases)?;
        for row in base.range(Table::Leases, &[], None)? {
            let (key, value) = row?;
            let lease = LeaseRow::decode(value.value())?;
            if lease.granted != 0 {
                let row = LeaseRow { granted: 0, ..lease }.encode();
                leases.insert(key.value(), &row[..]).map_err(storage("writing to"))?;
            }
        }
        let mut alarms = transaction.table(Table::Alarms)?;
        for row in base.range(Table::Alarms, &[], None)? {
            let (key, value) = row?;
            mark.bytes = mark.bytes.saturating_sub((key.value().len() + value.value().len()) as u64);
            alarms.remove(key.value()).map_err(storage("writing to"))?;
        }
    }
    write_mark(&transaction, &mark, base.opaque())?;
    transaction.commit("committing to")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::error::{Failure, OperationError};
    use crate::request::{AuthCommand, Command, KeyRange, Member, PutRequest, RangeRequest};
    use crate::tests::{Disk, check_file};
    use crate::{Kv, Options};

    fn state() -> Disk {
        let file = Disk::default();
        let mut kv = Kv::open(file.clone(), Options::default()).unwrap();
        let put = PutRequest { key: "boat".into(), value: "Fram".into(), ..PutRequest::default() };
        let member = Member { id: 7, name: "m0".into(), ..Member::default() };
        for (index, command) in
            (1..).zip([Command::Put(put.clone()), Command::MemberAttributes(member), Command::Put(put)])
        {
            kv.batch().apply(index, 3, &command).unwrap();
        }
        let done = kv.begin_checkpoint("old members".into()).unwrap().run().unwrap();
        drop(kv.finish_checkpoint(done));
        file
    }

    #[test]
    fn a_new_cluster_keeps_the_keys_but_not_the_members() {
        let file = state();
        let refounding = Refounding { opaque: "new members".into(), bump_revision: 0 };
        assert_eq!(refound(file.clone(), &refounding).unwrap(), Founded { applied: (3, 3), revision: 3 });
        assert_eq!(check_file(file.clone()).findings, [] as [String; 0]);
        let kv = Kv::open(file, Options::default()).unwrap();
        assert_eq!((kv.applied(), kv.revision(), kv.compacted()), ((3, 3), 3, -1));
        assert_eq!(kv.opaque(), "new members");
        assert_eq!(kv.reader().members().unwrap(), []);
        assert_eq!(kv.reader().hash_kv(2).unwrap().hash_revision, 2, "history is still there");
    }

    #[test]
    fn a_new_cluster_keeps_the_users_but_not_their_tokens() {
        let file = Disk::default();
        let mut kv = Kv::open(file.clone(), Options::default()).unwrap();
        let root = || "root".to_owned();
        let digest = [7; 32];
        let commands = [
            AuthCommand::UserAdd { name: root(), password: None },
            AuthCommand::UserGrantRole { user: root(), role: root() },
            AuthCommand::Enable,
            AuthCommand::IssueToken { user: root(), since: 2, digest },
        ];
        for (index, command) in (1..).zip(commands) {
            kv.batch().apply(index, 3, &Command::Auth(command)).unwrap();
        }
        assert!(kv.reader().token(&digest).is_some());
        let done = kv.begin_checkpoint(Bytes::new()).unwrap().run().unwrap();
        drop(kv.finish_checkpoint(done));
        drop(kv);
        refound(file.clone(), &Refounding::default()).unwrap();
        let reader = Kv::open(file, Options::default()).unwrap().reader();
        assert!(reader.auth_status().0 && reader.user("root").is_some());
        assert_eq!(reader.token(&digest), None);
    }

    #[test]
    fn a_revision_jump_compacts_everything_before_it() {
        let file = state();
        let refounding = Refounding { bump_revision: 1_000, ..Refounding::default() };
        assert_eq!(refound(file.clone(), &refounding).unwrap().revision, 1_003);
        let mut kv = Kv::open(file, Options::default()).unwrap();
        assert_eq!((kv.revision(), kv.compacted()), (1_003, 1_003));
        let range = KeyRange { key: "boat".into(), range_end: Bytes::new() };
        let at = |revision| RangeRequest { range: range.clone(), revision, ..RangeRequest::default() };
        let refused = kv.reader().range(&at(3)).unwrap_err();
        assert!(matches!(refused, Failure::Operation(OperationError::Compacted)), "{refused}");
        let kvs = kv.reader().range(&at(0)).unwrap().0.kvs;
        assert_eq!((&kvs[0].value[..], kvs[0].mod_revision), (&b"Fram"[..], 3));
        let put = PutRequest { key: "boat".into(), ..PutRequest::default() };
        assert_eq!(kv.batch().apply(4, 3, &Command::Put(put)).unwrap().revision, 1_004);
        let done = kv.begin_checkpoint(Bytes::new()).unwrap().run().unwrap();
        drop(kv.finish_checkpoint(done)); // removes what the jump compacted
        assert_eq!(kv.reader().range(&at(0)).unwrap().0.kvs[0].mod_revision, 1_004);
    }
}
