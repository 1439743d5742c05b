//! Makes a new range from the rows of an outdated replica, after all current replicas of these keys were lost ([`crate::rescue`]).
//!
//! The outdated replica itself stays as it is. It may be frozen, or still count as a member of a range that continues elsewhere.

use std::sync::Arc;

use kontiki_engine::{Committed, FIRST_STATE};
use kontiki_raft::NodeId;
use kontiki_txn::Fault;

use crate::api::RangeId;
use crate::api::{Row, Span};
use crate::command::Command;
use crate::machine::apply::Applying;
use crate::record::{Bounds, Record, Usage, first_members};
use crate::replica::State;
use crate::shared::StoreContext;
use crate::storage::{Layout, RangeRows};

/// A replica as it is on this store.
pub struct Source {
    pub record: Record,
    pub rows: RangeRows,
    /// The entries of its log that it has not applied. After a restart without a leader, these are all since its last checkpoint.
    pub entries: Vec<Committed>,
}

/// Writes the first state of a range whose only member is this store. The source must have all keys of `bounds`.
pub fn salvage(shared: &StoreContext, source: Source, id: RangeId, bounds: Bounds) -> Result<Record, Fault> {
    assert!(source.record.bounds.span.covers(&bounds.span), "only keys of the source can be salvaged");
    // All rows are needed, because the effect of an entry can depend on keys outside the new range.
    let rows = source.rows.page(None, usize::MAX)?;
    let area = shared.storage.new_area()?;
    let mut copy = Applying {
        shared,
        id,
        state: &mut State::default(),
        record: Record { layout: Arc::new(Layout::new(area)), ..source.record },
        // A checkpoint has all of this or nothing, because the writer is held to the end.
        writer: shared.storage.writer(),
        born: Vec::new(),
        is_reshaped: false,
        is_copy: true,
    };
    for Row { column, key, value } in rows {
        copy.writer.set(copy.record.layout.key(column, &key), Some(value));
    }
    for entry in source.entries.into_iter().take_while(|entry| !splits_off(entry, &bounds.span)) {
        if let Err(fault) = copy.entry(entry, &mut None) {
            copy.writer.discard(copy.record.layout.all_pieces(&copy.record.bounds.span));
            return Err(fault);
        }
    }

    let Applying { record, mut writer, .. } = copy;
    let whole = &record.bounds.span;
    if whole.start < bounds.span.start {
        writer.discard(record.layout.all_pieces(&Span::new(whole.start.clone(), bounds.span.start.clone())));
    }
    if whole.end != bounds.span.end {
        writer.discard(record.layout.all_pieces(&Span::new(bounds.span.end.clone(), whole.end.clone())));
    }
    let salvaged = Record {
        usage: Usage { is_guess: true, ..record.usage },
        applied: FIRST_STATE,
        configuration: Arc::new(first_members([NodeId(shared.id().0)])),
        layout: Arc::new(record.layout.part(&bounds.span)),
        bounds,
    };
    salvaged.save(id, &mut writer);
    Ok(salvaged)
}

/// True if the source gives up some of these keys with this entry. Its rows are then the newest that it has ever had of them.
fn splits_off(entry: &Committed, span: &Span) -> bool {
    match entry.command.as_deref().map(Command::decode) {
        Some(Ok((_, Command::Split(parts)))) => parts.first().is_some_and(|(key, _)| span.ends_after(key)),
        Some(Ok((_, Command::Fit { end, .. }))) => !end.is_empty() && span.ends_after(&end),
        _ => false,
    }
}
