//! Answers the readers of change feeds (decision 49).
//!
//! The changes are the versions in the rows, and a reader asks for those between two timestamps. So a store keeps nothing for a
//! reader, however slow that is, and the answer is the same after a split, a merge, a move or an election.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::{Fault, KeyChange, Timestamp};

use crate::api::{ChangesRequest, Column, Error, Page, Position, Span, Target};
use crate::serve::budget::Budgeted;
use crate::serve::core::Core;
use crate::serve::routing::RequestContext;
use crate::storage::RangeRows;

/// A row that is passed over counts so many bytes, which limits the work of a request.
const SKIPPED_BYTES: usize = 64;
/// This many censuses use up the budget of a response.
const CENSUSES_PER_RESPONSE: usize = 16;

impl Core {
    pub(super) async fn changes(&self, request: &ChangesRequest) -> Vec<Result<Page, Error>> {
        let has_news = |(target, _, position): &(Target, Span, Position)| {
            let resolved = self.replica(target.range).and_then(|replica| replica.state().resolved());
            let needed = position.begun.as_ref().map_or(position.resolved.next(), |(until, _)| *until);
            resolved.is_some_and(|resolved| resolved.at >= needed)
        };
        self.followed.add(request.parts.iter().map(|(target, ..)| target.range));
        if request.waits {
            let until = self.now() + self.settings.report_interval / 2;
            self.wait_for(&self.resolved, until, || request.parts.iter().any(has_news).then_some(())).await;
        }
        let (mut pages, mut budget) = (Vec::with_capacity(request.parts.len()), self.thresholds.feed_response_bytes);
        for (target, span, position) in &request.parts {
            pages.push(match self.context(*target, false, Duration::ZERO).await {
                Ok(_) if budget == 0 => Ok(Page { next: position.clone(), has_more: true, ..Page::default() }),
                Ok(context) => self.page(&context, request, (span, position), &mut budget).await,
                Err(error) => Err(error),
            });
        }
        self.check_continuity(request, &mut pages).await;
        pages
    }

    /// Fails the pages of readers that a discontinuity has cut off.
    ///
    /// A discontinuity is recorded before it affects any row. So a table that is refreshed after the pages were read has all that
    /// matter for them.
    async fn check_continuity(&self, request: &ChangesRequest, pages: &mut [Result<Page, Error>]) {
        let advances = |page: &Result<Page, Error>, from: &Position| page.as_ref().is_ok_and(|page| page.next != *from);
        if !pages.iter().zip(&request.parts).any(|(page, (_, _, position))| advances(page, position)) {
            return;
        }
        let deadline = self.now() + 2 * self.settings.election_timeout();
        let refreshed = self.refresh_table_after_takeover(deadline).await;
        let policy = self.policy();
        for (page, (_, span, position)) in pages.iter_mut().zip(&request.parts) {
            if let Some(event) = policy.discontinuity_after(position.resolved, span) {
                *page = Err(Error::Invalid(format!(
                    "the change feed cannot continue from timestamp {}, because {event}. Read the keys again at a \
                     timestamp after that event, and start a new change feed from the timestamp of that read",
                    position.resolved
                )));
            } else if let Err(error) = &refreshed {
                *page = Err(error.clone());
            }
        }
    }

    async fn page(
        &self,
        context: &RequestContext,
        request: &ChangesRequest,
        (span, position): (&Span, &Position),
        budget: &mut usize,
    ) -> Result<Page, Error> {
        if !context.span.covers(span) {
            return Err(Error::Invalid(format!(
                "the span of the change feed is not within range {}",
                context.replica.id
            )));
        }
        if !context.replica.state().commits.follow(self.now()) {
            *budget = budget.saturating_sub(self.thresholds.feed_response_bytes / CENSUSES_PER_RESPONSE).max(1);
            Box::pin(self.census(context)).await?;
        }
        let (after, unchanged) = (position.resolved, Page { next: position.clone(), ..Page::default() });
        let rest = position
            .begun
            .as_ref()
            .map_or(Some(span.clone()), |(_, done)| span.intersect(&Span::new("", done.clone())));
        let (rows, listed, until, resolved) = {
            let state = context.replica.state();
            let record = context.check(&state)?;
            // What was committed after the safe point is all there, and so is the value before it.
            let collected = record.usage.safe_point.max(self.safe_point_in(&context.span));
            if after < collected {
                return Ok(Page { collected: Some(collected), ..unchanged });
            }
            let resolved = state.resolved().map_or(Timestamp::ZERO, |resolved| resolved.at.min(request.until));
            let until = position.begun.as_ref().map_or(resolved, |(until, _)| *until);
            if until > resolved || until <= after || state.destructions > 0 {
                return Ok(unchanged);
            }
            let listed = rest.as_ref().map_or(Some(Vec::new()), |rest| state.commits.between(after, until, rest));
            (record.rows(self.storage.view_of_locked_range()), listed, until, resolved)
        };
        let with_previous = request.with_previous;
        let allowed = *budget;
        let found = match listed {
            Some(keys) => {
                let work = move |Budgeted { rows, .. }: &Budgeted, keys: &Vec<Bytes>| {
                    // A version that is gone was a rollback, or its span was destroyed.
                    let row =
                        |key: &Bytes| rows.row(Column::Write, key).map(|row| Some((key.clone(), row?))).transpose();
                    read(rows, keys.iter().filter_map(row), (after, until), with_previous, allowed)
                };
                self.read_rows(Budgeted::new(rows), self.deadline(), &keys, work).await
            }
            None => {
                let rest = rest.unwrap_or_default();
                let work = move |Budgeted { rows, .. }: &Budgeted| {
                    read(rows, rows.once(Column::Write, &rest, true), (after, until), with_previous, allowed)
                };
                self.read_from_disk(Budgeted::new(rows), self.deadline(), work).await
            }
        };
        let Found { changes, last, budget_left } = found.map_err(|error| self.redirect(context, error))?;
        *budget = budget_left;
        self.counts.fed_changes.fetch_add(changes.len() as u64, Relaxed);
        let has_more = last.is_some() || until < resolved;
        let next =
            Position { resolved: if last.is_some() { after } else { until }, begun: last.map(|last| (until, last)) };
        Ok(Page { changes, next, has_more, collected: None })
    }
}

struct Found {
    changes: Vec<KeyChange>,
    /// The key of the last row, if the budget has ended there.
    last: Option<Bytes>,
    budget_left: usize,
}

/// The changes between two timestamps among these versions.
fn read(
    rows: &RangeRows,
    versions: impl Iterator<Item = Result<(Bytes, Bytes), Fault>>,
    (after, until): (Timestamp, Timestamp),
    with_previous: bool,
    mut budget: usize,
) -> Result<Found, Fault> {
    let mut changes = Vec::new();
    for version in versions {
        let (key, content) = version?;
        let is_wanted = (after.next()..=until).contains(&KeyChange::timestamp_of(&key));
        let change = if is_wanted { KeyChange::read(rows, &key, &content, with_previous)? } else { None };
        budget = budget.saturating_sub(change.as_ref().map_or(SKIPPED_BYTES, KeyChange::bytes));
        changes.extend(change);
        if budget == 0 {
            return Ok(Found { changes, last: Some(key), budget_left: 0 });
        }
    }
    Ok(Found { changes, last: None, budget_left: budget })
}
