//! Records changes of keyspaces, and rejects the clients of deleted ones. `upkeep/deleted_keyspaces.rs` removes their data.

use bytes::Bytes;
use kontiki_txn::{Read, Timestamp, Write};

use crate::api::{Error, KeyspaceChange, KeyspaceDeletion, Operation, Policy, Raw, Scope, Space, Span};
use crate::command::Update;
use crate::serve::core::Core;
use crate::serve::level::Feature;

pub(super) async fn change(core: &Core, id: u32, change: KeyspaceChange, issued: Timestamp) -> Result<(), Error> {
    core.refresh_table_after_takeover(core.deadline()).await?;
    let known = core.table().keyspaces().into_iter().find(|keyspace| keyspace.id == id);
    let Some(keyspace) = known else {
        let deleted = core.policy().deletions.get(&id).map(|deletion| deletion.explain(id));
        return Err(Error::Invalid(deleted.unwrap_or_else(|| format!("there is no keyspace with ID {id}"))));
    };
    let record = match change {
        KeyspaceChange::Delete(_) if id == 0 => {
            return Err(Error::Invalid("the keyspace DEFAULT cannot be deleted: delete its keys instead".to_owned()));
        }
        KeyspaceChange::Delete(grace) => Some(KeyspaceDeletion {
            name: keyspace.name,
            deleted: issued,
            grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
            expired: None,
        }),
        KeyspaceChange::Undelete => None,
        KeyspaceChange::ManageGc(management) => {
            core.require(Feature::KeyspaceGc).await?;
            let key = Policy::gc_management_key(id);
            let update = match management {
                Some(management) => Update::PutSetting(key, management.name().into()),
                None => Update::DeleteSettings(Span::only(&key)),
            };
            return core.update(update, core.deadline()).await.map(drop);
        }
    };
    // The stores have applied the deletion that an undelete reverts.
    if record.is_some() || !core.policy().deletions.contains_key(&id) {
        core.require(Feature::KeyspaceDeletion).await?;
    }
    core.update(Update::KeyspaceDeletion { id, issued, record }, core.deadline()).await.map(drop)
}

/// Called after [`refusal`] has found something. The keyspace may just have been recovered through another store.
pub(super) async fn confirm_refusal(core: &Core, operation: &Operation) -> Result<(), Error> {
    let refreshed = core.refresh_table(core.now() + core.settings.election_timeout()).await;
    match (refusal(core, operation), refreshed) {
        (None, _) => Ok(()),
        (Some(refusal), Ok(_)) => Err(refusal),
        // Clients give up after a refusal, but repeat a request after this error.
        (Some(_), Err(problem)) => {
            Err(Error::Unavailable(format!("cannot check whether the keyspace is still deleted: {problem}")))
        }
    }
}

/// The error for an operation that uses a deleted keyspace. Transactions that have written their locks can still end.
pub(super) fn refusal(core: &Core, operation: &Operation) -> Option<Error> {
    let policy = core.known_policy().filter(|policy| !policy.deletions.is_empty())?;
    let of_key = |letter, key: &Bytes| Scope::keyspace_of(letter, key).filter(|id| policy.deletions.contains_key(id));
    let of_span = |letter, span: &Span| of_key(letter, &span.start).filter(|id| Scope::span(letter, *id).covers(span));
    let id = match operation {
        Operation::Raw(Space::Encoded, request) => match request {
            Raw::Get(keys) | Raw::Delete(keys) => keys.iter().find_map(|key| of_key(Scope::RAW, key)),
            Raw::Ttl(key) => of_key(Scope::RAW, key),
            Raw::Put(puts) => puts.iter().find_map(|put| of_key(Scope::RAW, &put.key)),
            Raw::Swap { put, .. } => of_key(Scope::RAW, &put.key),
            Raw::Scan { spans, .. } | Raw::Checksum(spans) => spans.iter().find_map(|span| of_span(Scope::RAW, span)),
            Raw::DeleteSpan(span) => of_span(Scope::RAW, span),
        },
        Operation::Read(Read::Get { keys, .. }) => keys.iter().find_map(|key| of_key(Scope::TRANSACTIONAL, key)),
        Operation::Read(Read::History(key)) => of_key(Scope::TRANSACTIONAL, key),
        Operation::Read(Read::Scan { start, end, .. }) => {
            let span = Span::new(start.clone(), end.clone());
            // Some clients divide a scan of the whole cluster at the bounds of ranges. The empty range that remains of a
            // keyspace must not stop them forever.
            let passes_through =
                |id| span == Scope::span(Scope::TRANSACTIONAL, id) && policy.may_remove_data(id, core.safe_point());
            of_span(Scope::TRANSACTIONAL, &span).filter(|id| !passes_through(*id))
        }
        Operation::Write(write) | Operation::WriteWhenFree(write, _) => {
            let takes_locks = matches!(write, Write::Prewrite(_) | Write::Acquire(_));
            write.keys().into_iter().filter(|_| takes_locks).find_map(|key| of_key(Scope::TRANSACTIONAL, key))
        }
        Operation::Destroy(span) => of_span(Scope::TRANSACTIONAL, span),
        // These belong to no keyspace, or are needed by garbage collection, balancing and restores.
        Operation::Raw(Space::Plain, _)
        | Operation::Read(Read::Locks { .. })
        | Operation::ResolveAll(_)
        | Operation::ReleaseAll { .. }
        | Operation::Split(_)
        | Operation::Merge
        | Operation::Ingest(_) => None,
    }?;
    Some(Error::Invalid(policy.deletions[&id].explain(id)))
}
