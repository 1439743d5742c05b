//! Reads through the versions of a range.

use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Census, Fault, Timestamp};

use crate::api::{Column, Error, Span};
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;

/// The census pauses after so many rows.
const ROWS_AT_A_TIME: usize = 2_048;
/// The same in bytes. Earlier releases have stored long values in their versions.
const BYTES_AT_A_TIME: usize = 1 << 20;
/// One search for garbage looks at about this many rows.
const SEARCHED_ROWS: usize = 512;

type Page = Vec<(Bytes, Bytes)>;

/// The first versions of a span, and the rest of the span if it may have more.
fn read_page(source: &Budgeted, span: &Span) -> Result<(Page, Option<Span>), Fault> {
    let mut page = Vec::new();
    let mut bytes = 0;
    for row in source.rows.once(Column::Write, span, false) {
        let (key, content) = row?;
        if page.len() == ROWS_AT_A_TIME || bytes >= BYTES_AT_A_TIME {
            return Ok((page, Some(Span::new(key, ""))));
        }
        bytes += key.len() + content.len();
        page.push((key, content));
    }
    Ok((page, None))
}

impl Core {
    /// Runs [`kontiki_txn::find_garbage`] on a reader thread.
    pub async fn find_garbage(
        &self,
        context: &RequestContext,
        from: Bytes,
        safe_point: Timestamp,
    ) -> Result<(Vec<Bytes>, Option<Bytes>), Error> {
        let source = Budgeted::new(self.rows(context, |_| ())?.0);
        let search = move |source: &Budgeted| kontiki_txn::find_garbage(&source.rows, &from, safe_point, SEARCHED_ROWS);
        self.read_from_disk(source, self.deadline(), search).await
    }

    /// Counts the versions of a range. This needs no other replica, so a range that sleeps goes on sleeping.
    pub async fn census(&self, context: &RequestContext) -> Result<Census, Error> {
        let (rows, usage) = self.rows(context, |record| record.usage)?;
        let mut census = Census::default();
        let mut rest = Span::default();
        loop {
            let read = move |source: &Budgeted| read_page(source, &rest);
            let (page, next) = self.read_from_disk(Budgeted::new(rows.clone()), self.deadline(), read).await?;
            for (key, content) in page {
                census.add(&key, &content).map_err(|fault| self.fail(fault))?;
            }
            let Some(next) = next else { break };
            rest = next;
            self.pause(Duration::from_micros(100)).await;
        }
        let mut state = context.replica.state();
        context.check(&state)?;
        state.old_bytes = census.old_bytes(usage.measured);
        // The store has led all the time, so the rows have changed only by entries, which the index has seen.
        state.commits.complete(census.newest());
        Ok(census)
    }
}
