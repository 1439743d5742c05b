//! The part of garbage collection that removes the data of deleted keyspaces.
//!
//! 1. After the grace period, the leader of placement records that the deletion has *expired*. Placement orders this record
//!    with any undelete, so exactly one of the two wins.
//! 2. The same leader raises the keyspace's safe point to the time of the expiry. As in every collection, this waits for the
//!    change log and other services, and fails the backups and feeds that would otherwise miss versions silently.
//! 3. The leader of each of the keyspace's ranges drops the rows.
//!
//! Nothing records that the last step is done. So it also removes rows that a late write or a restore brings back.

use std::collections::BTreeMap;

use kontiki_txn::Timestamp;

use crate::api::{Column, Error, KeyspaceDeletion, Scope};
use crate::client::{Client, TxnError};
use crate::command::{Command, Update};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// Reports between the first two steps. Feeds of the whole cluster that keep up are past the expiry by then.
const REPORTS_FOR_FEEDS: u32 = 10;
/// A service that delays a removal for longer is reported.
const HELD_MS_MAX: u64 = 3_600_000;

/// Takes the first two steps if this store leads placement.
pub async fn advance(core: &Core, client: &Client) -> Result<(), TxnError> {
    let policy = core.policy();
    let leads = core.placement.state().led_by(core.id()).is_some();
    if policy.deletions.is_empty() || !leads || core.closure().is_some() {
        return Ok(());
    }
    let mut outcome = Ok(());
    for (id, deletion) in &policy.deletions {
        let step = match deletion.expired {
            None if is_due(core, deletion) => expire(core, *id).await.map_err(TxnError::from),
            Some(at) if !policy.may_remove_data(*id, core.safe_point()) => collect(core, client, *id, at).await,
            None | Some(_) => Ok(()),
        };
        outcome = outcome.and(step);
    }
    outcome
}

/// A clock that the other stores do not confirm ends no grace period.
fn is_due(core: &Core, deletion: &KeyspaceDeletion) -> bool {
    core.second_of_expiry().is_some_and(|second| second * 1_000 >= core.policy().end_of_grace_ms(deletion))
}

async fn expire(core: &Core, id: u32) -> Result<(), Error> {
    let now = core.timestamps(1, core.deadline()).await?;
    core.refresh_table_after_takeover(core.deadline()).await?;
    let present = core.table().deletion(id);
    let Some(due) = present.filter(|deletion| deletion.expired.is_none() && is_due(core, deletion)) else {
        return Ok(());
    };
    core.update(Update::ExpireKeyspace { id, deleted: due.deleted, at: now.max(due.deleted) }, core.deadline()).await?;
    if core.table().deletion(id).is_some_and(|deletion| deletion.expired.is_some()) {
        tracing::info!(keyspace = id, "the grace period of a deleted keyspace has expired; its data will be removed");
    }
    Ok(())
}

async fn collect(core: &Core, client: &Client, id: u32, expired: Timestamp) -> Result<(), TxnError> {
    let scope = Scope::Keyspace(id);
    let state = core.safe_points(scope, core.deadline()).await?;
    let delay_ms = (core.settings.report_interval * REPORTS_FOR_FEEDS).as_millis() as u64;
    let waited_ms = state.now.physical().saturating_sub(expired.physical());
    if let Some(hold) = state.blocker(expired).filter(|_| waited_ms > HELD_MS_MAX) {
        let service = hold.service.escape_ascii();
        return Err(Error::Unavailable(format!(
            "the service safe point of \"{service}\" is blocking the removal of keyspace {id}"
        ))
        .into());
    }
    if waited_ms < delay_ms || state.blocker(expired).is_some() {
        return Ok(());
    }
    core.collect_garbage(client, &BTreeMap::from([(scope, expired)])).await
}

/// Takes the third step in a range that this store leads.
pub async fn drop_rows(core: &Core, context: &RequestContext) -> Result<(), Error> {
    let is_removable = |id| core.policy().may_remove_data(id, core.safe_point());
    if !Scope::keyspace_of_range(&context.span).is_some_and(is_removable) {
        return Ok(());
    }
    // The other columns have keys of API version 1 that merely begin with the same bytes.
    let columns = match context.span.start.first() {
        Some(&Scope::RAW) => vec![Column::Encoded],
        _ => vec![Column::Lock, Column::Write, Column::Data],
    };
    let (rows, ()) = core.rows(context, |_| ())?;
    let mut has_rows = false;
    for column in &columns {
        // Applying the entry reads these rows. If they are corrupt, the replica must be repaired first.
        let first = rows.rows(*column, &context.span, false).next();
        has_rows |= first.transpose().map_err(|fault| core.fail(fault))?.is_some();
    }
    drop(rows);
    if has_rows {
        core.propose(&core.renewed(context), &Command::Clear(columns, context.span.clone()), None).await?;
    }
    Ok(())
}
