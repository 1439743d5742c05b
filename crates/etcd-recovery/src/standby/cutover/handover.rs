//! Confirms that the fence has held between the drain and the promotion. Silence confirms nothing.
//!
//! A Kontiki source gets a *seal*: a fence that also stops reads, and that `alarm disarm` cannot lift. An etcd has no such thing,
//! so its fence is watched until its clients have left, or until it has been stopped.

use std::time::Duration;

use kontiki_kv::standby::Fence;

use super::{Cutover, LAST_CALL, NEARLY_CURRENT};
use crate::bug::{self, planted};
use crate::standby::error::StandbyError;
use crate::standby::fence;
use crate::standby::remote::Remote;

/// How long the first look at an etcd may take after the switch, which may have stopped it.
const FIRST_LOOK: Duration = Duration::from_millis(300);
const WATCH_EVERY: Duration = Duration::from_millis(50);

impl<R: Remote> Cutover<'_, R> {
    /// Checks that the source is still fenced by this cutover alone, and has no revision that the standby lacks.
    async fn look(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let fences = fence::raised(&pair.source).await.map_err(StandbyError::at_source)?;
        let revision = pair.source_head().await?.revision;
        let has_later_writes = revision != pair.state().await?.revision && !planted(bug::FENCE_TRUSTED);
        if !fences.contains(&Fence::of(self.record.epoch)) || has_later_writes {
            return Err(StandbyError::FenceLifted);
        }
        let is_alone = fences.into_iter().all(|fence| self.record.has_cutover_of(fence));
        if is_alone { Ok(()) } else { Err(StandbyError::ForeignFence) }
    }

    /// The same, including users and roles. An etcd 3.4 takes one request for each of them.
    async fn look_at_everything(&self) -> Result<(), StandbyError> {
        self.look().await?;
        self.check_accounts().await
    }

    /// Repeats a step until the timeout. A source that stays silent leaves the cutover undecided.
    async fn confirm(&self, step: impl AsyncFnMut() -> Result<(), StandbyError>) -> Result<(), StandbyError> {
        match self.in_time("checking the source's fence", step).await {
            Err(error) if error.is_transient() || matches!(error, StandbyError::Timeout(_)) => {
                Err(StandbyError::FenceUnconfirmed(Box::new(error)))
            }
            confirmed => confirmed,
        }
    }

    /// Anything can have happened to the source since an earlier run has drained it.
    pub(super) async fn confirm_earlier_drain(&self) -> Result<(), StandbyError> {
        if planted(bug::EARLIER_DRAIN_TRUSTED) {
            return Ok(());
        }
        self.confirm(async || self.look_at_everything().await).await
    }

    /// Runs `switch`, and makes sure that no client goes on reading from the source, whose data is about to become stale.
    pub(super) async fn hand_over(
        &self,
        switch: impl Future<Output = Result<(), StandbyError>>,
    ) -> Result<(), StandbyError> {
        let source = &self.pair.source;
        if source.is_kontiki() {
            switch.await?;
            let seal = Fence::of(self.record.epoch).stopping_reads();
            // The look comes last, because only the seal keeps its result true.
            let seal_and_look = async || {
                if !planted(bug::SOURCE_NOT_SEALED) {
                    fence::set(source, seal, true).await.map_err(StandbyError::at_source)?;
                }
                self.look_at_everything().await
            };
            return self.confirm(seal_and_look).await;
        }
        tokio::select! {
            biased;
            left = async { switch.await?; self.until_etcd_is_unused().await } => left?,
            () = self.until_fence_is_lifted() => return Err(StandbyError::FenceLifted),
            () = self.until_accounts_change() => return Err(StandbyError::AccountsChanged),
        }
        let mut patience = FIRST_LOOK;
        let look_unless_stopped = async || {
            let looked = self.pair.within(std::mem::replace(&mut patience, LAST_CALL), self.look()).await;
            let looked = match looked.unwrap_or_else(|| Err(StandbyError::unanswered())) {
                Ok(()) => self.check_accounts().await,
                failed => failed,
            };
            match looked {
                Err(error) if error.is_transient() && source.is_stopped().await => Ok(()),
                looked => looked,
            }
        };
        self.confirm(look_unless_stopped).await
    }

    /// An etcd that is stopped later can no longer be asked. Listing alarms does not count as a client's request.
    async fn until_fence_is_lifted(&self) {
        let own = Fence::of(self.record.epoch);
        while !fence::raised(&self.pair.source).await.is_ok_and(|fences| !fences.contains(&own)) {
            self.pair.sleep(WATCH_EVERY).await;
        }
    }

    /// The same for users and roles.
    async fn until_accounts_change(&self) {
        while self.check_accounts().await != Err(StandbyError::AccountsChanged) {
            self.pair.sleep(WATCH_EVERY).await;
        }
    }

    async fn until_etcd_is_unused(&self) -> Result<(), StandbyError> {
        let pair = self.pair;
        let began = pair.clock.now();
        let mut has_told = false;
        while !self.terms.ignores_clients
            && let Some(clients) = fence::clients(pair, &pair.source).await
        {
            let waited = pair.clock.now() - began;
            if waited >= self.terms.timeout {
                return Err(StandbyError::Timeout(format!("waiting for etcd's clients to disconnect ({clients})")));
            }
            if waited >= NEARLY_CURRENT && !std::mem::replace(&mut has_told, true) {
                pair.say(format!("etcd still has clients ({clients}): switch them to the standby, or stop etcd. A client that discovers the \
                     members bypasses any proxy"));
            }
            pair.sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}
