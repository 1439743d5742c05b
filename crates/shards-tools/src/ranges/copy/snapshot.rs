//! Keeps the source's garbage collection away from the snapshot that is being copied.

use std::sync::Arc;
use std::time::Duration;

use kontiki_cli::Failure;
use kontiki_shards::Error;
use kontiki_shards_recovery::copy::Role;
use kontiki_tikv::TikvCluster;
use kontiki_txn::Timestamp;
use tokio::time::sleep;

use super::report::copy_failed;
use super::retrying;

/// After an interrupted copy, garbage collection is held back for at most this long.
const HOLD_TTL: Duration = Duration::from_secs(600);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

/// A timestamp of the source.
pub struct Snapshot<'c> {
    pub at: Timestamp,
    source: &'c TikvCluster,
    /// False if only raw keys are read, which have no versions.
    is_needed: bool,
    patience: Duration,
}

fn failed(error: Error) -> Failure {
    copy_failed(&Role::Source.failed(error), false)
}

impl<'c> Snapshot<'c> {
    pub async fn take(source: &'c Arc<TikvCluster>, is_needed: bool, patience: Duration) -> Result<Self, Failure> {
        let at = source.client(patience).timestamp().await.map_err(failed)?;
        Ok(Snapshot { at, source, is_needed, patience })
    }

    /// Refuses a source whose garbage collection could pass the snapshot unnoticed.
    pub async fn check_observable(&self) -> Result<(), Failure> {
        let is_hidden = async || self.source.hides_safe_point().await;
        if !self.is_needed || !retrying(self.patience, is_hidden).await.map_err(failed)? {
            return Ok(());
        }
        let text = "the source keyspace uses keyspace-level garbage collection, and this version of PD cannot report \
            its safe point, so the copy could miss keys";
        let advice =
            "Stop the keyspace's garbage collection until the copy has finished, and pass --assume-gc-stopped.";
        Err(Failure::error(text).advising(Some(advice.to_owned())))
    }

    /// Runs work that reads at the snapshot. Its result counts only if the snapshot was intact until the end.
    pub async fn protecting<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        if !self.is_needed {
            return work.await;
        }
        retrying(self.patience, async || self.hold(HOLD_TTL).await).await.map_err(failed)?;
        let result = tokio::select! {
            result = work => result,
            lost = self.renew() => Err(lost),
        };
        let result = match result {
            Ok(value) => {
                let safe_point = retrying(self.patience, async || self.source.safe_point().await).await;
                safe_point.map_err(failed).and_then(|safe_point| self.check(safe_point)).map(|()| value)
            }
            Err(failure) => Err(failure),
        };
        drop(self.hold(Duration::ZERO).await); // otherwise the hold expires
        result
    }

    async fn hold(&self, ttl: Duration) -> Result<(), Error> {
        self.source.hold_safe_point(&format!("kontiki-copy-{}", self.at), self.at, ttl).await
    }

    /// Returns only if the snapshot is lost. A failed renewal is harmless as long as a later one succeeds.
    async fn renew(&self) -> Failure {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            drop(self.hold(HOLD_TTL).await);
            if let Ok(safe_point) = self.source.safe_point().await
                && let Err(lost) = self.check(safe_point)
            {
                return lost;
            }
        }
    }

    fn check(&self, safe_point: Timestamp) -> Result<(), Failure> {
        if safe_point <= self.at {
            return Ok(());
        }
        let text = format!(
            "garbage collection in the source has passed the snapshot {}, so keys may have been missed",
            self.at
        );
        let advice = "A client has advanced the safe point despite the service safe point. Turn off that client's \
            garbage collection, and run the command again. If you were copying keys, add --replace to correct the \
            destination.";
        Err(Failure::error(text).advising(Some(advice.to_owned())))
    }
}
