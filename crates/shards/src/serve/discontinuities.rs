//! Records [discontinuities](Discontinuity) in placement.

use std::time::Duration;

use crate::api::{Discontinuity, DiscontinuityCause, Error, Span};
use crate::command::Update;
use crate::serve::core::Core;

impl Core {
    /// Ends all feeds of a span that began before now.
    pub async fn record_discontinuity(
        &self,
        span: Span,
        cause: DiscontinuityCause,
        deadline: Duration,
    ) -> Result<Discontinuity, Error> {
        let at = self.timestamps(1, deadline).await?;
        let new = Discontinuity { at, span, cause };
        self.update(Update::PutSetting(Discontinuity::key_at(at), new.value()), deadline).await?;
        self.merge_old_discontinuities(deadline).await?;
        Ok(new)
    }

    /// Replaces the record of an unfinished destruction, whose entry must have been applied or lost.
    pub async fn finish_destruction(&self, unfinished: &Discontinuity) -> Result<(), Error> {
        let deadline = self.deadline();
        self.record_discontinuity(unfinished.span.clone(), DiscontinuityCause::Destruction, deadline).await?;
        let key = Span::only(&Discontinuity::key_at(unfinished.at));
        self.update(Update::DeleteSettings(key), deadline).await.map(drop)
    }

    async fn merge_old_discontinuities(&self, deadline: Duration) -> Result<(), Error> {
        let policy = self.policy();
        if policy.discontinuities.len() <= self.thresholds.discontinuities {
            return Ok(());
        }
        let old = &policy.discontinuities[..policy.discontinuities.len() - self.thresholds.discontinuities / 2];
        let old = &old[..old.iter().position(Discontinuity::is_unfinished).unwrap_or(old.len())];
        // A forced recovery affects all keys, so it makes the records before it redundant. It is not merged with later ones, which
        // would end the feeds of all keys at their time.
        let recovery = old.iter().rposition(|event| event.cause == DiscontinuityCause::ForcedRecovery);
        if let Some(place) = recovery {
            self.remove_records(&old[0], &old[place], deadline).await?;
        }
        let Some((first, rest)) = old[recovery.map_or(0, |place| place + 1)..].split_first() else { return Ok(()) };
        let merged = rest.iter().fold(first.clone(), Discontinuity::merged_with);
        // The merged record replaces the newest of them before the others go, so no feed is let through in between. Stores that
        // do this at the same time all begin at the same record, so each of their records covers what they remove.
        self.update(Update::PutSetting(Discontinuity::key_at(merged.at), merged.value()), deadline).await?;
        self.remove_records(first, &merged, deadline).await
    }

    /// Removes the records from `first` up to, but not including, `kept`.
    async fn remove_records(
        &self,
        first: &Discontinuity,
        kept: &Discontinuity,
        deadline: Duration,
    ) -> Result<(), Error> {
        if first.at < kept.at {
            let keys = Span::new(Discontinuity::key_at(first.at), Discontinuity::key_at(kept.at));
            self.update(Update::DeleteSettings(keys), deadline).await?;
        }
        Ok(())
    }
}
