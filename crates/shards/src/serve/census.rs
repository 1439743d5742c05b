//! Reads through the versions of a range.

use std::time::Duration;

use kontiki_txn::Census;

use crate::api::{Column, Error, Span};
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// The census pauses after so many rows.
const ROWS_AT_A_TIME: usize = 2_048;

impl Core {
    /// Counts the versions of a range. This needs no other replica, so a range that sleeps goes on sleeping.
    pub async fn census(&self, context: &RequestContext) -> Result<Census, Error> {
        let (rows, usage) = self.rows(context, |record| record.usage)?;
        let (mut census, mut rest) = (Census::default(), Some(Span::default()));
        while let Some(span) = rest.take() {
            for (number, row) in (1..).zip(rows.once(Column::Write, &span, false)) {
                let (key, content) = row.map_err(|fault| self.fail(fault))?;
                census.add(&key, &content).map_err(|fault| self.fail(fault))?;
                if number == ROWS_AT_A_TIME {
                    rest = Some(Span::new(Span::only(&key).end, ""));
                    break;
                }
            }
            if rest.is_some() {
                self.pause(Duration::from_micros(100)).await;
            }
        }
        let mut state = context.replica.state();
        context.check(&state)?;
        state.old_bytes = census.old_bytes(usage.measured);
        // The store has led all the time, so the rows have changed only by entries, which the index has seen.
        state.commits.complete(census.newest());
        Ok(census)
    }
}
