//! Records [discontinuities](Discontinuity) in placement.

use std::time::Duration;

use crate::api::{Discontinuity, DiscontinuityCause, Error, Span};
use crate::command::Update;
use crate::serve::core::Core;

/// Above this many records, the older half is merged into one. Deleting a large span leaves two for each range.
const RECORDS_MAX: usize = if cfg!(debug_assertions) { 8 } else { 256 };

impl Core {
    /// Ends all feeds of a span that began before now.
    pub async fn record_discontinuity(
        &self,
        span: Span,
        cause: DiscontinuityCause,
        deadline: Duration,
    ) -> Result<(), Error> {
        let at = self.timestamps(1, deadline).await?;
        let new = Discontinuity { at, span, cause };
        self.update(Update::PutSetting(Discontinuity::key_at(at), new.value()), deadline).await?;
        self.merge_old_discontinuities(deadline).await
    }

    async fn merge_old_discontinuities(&self, deadline: Duration) -> Result<(), Error> {
        let policy = self.policy();
        if policy.discontinuities.len() <= RECORDS_MAX {
            return Ok(());
        }
        let old = &policy.discontinuities[..policy.discontinuities.len() - RECORDS_MAX / 2];
        let merged = old[1..].iter().fold(old[0].clone(), Discontinuity::merged_with);
        // The merged record replaces the newest of them before the others go, so no feed is let through in between. Stores that
        // do this at the same time all begin at the oldest record, so each of their records covers what they remove.
        let key = Discontinuity::key_at(merged.at);
        self.update(Update::PutSetting(key.clone(), merged.value()), deadline).await?;
        self.update(Update::DeleteSettings(Span::new(Discontinuity::settings().start, key)), deadline).await.map(drop)
    }
}
