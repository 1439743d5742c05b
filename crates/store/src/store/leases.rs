//! Grants and renews leases, and reports their remaining time.

use std::time::Duration;

use bytes::Bytes;
use kontiki_kv::{Command, OperationError};

use super::Store;
use crate::calls::Call;
use crate::error::StoreError;
use crate::leases::LeaseAnswer;
use crate::link::Applied;
use crate::standby::Mode;

/// The longest time to live of a lease in seconds, as in etcd.
pub(crate) const LEASE_TTL_MAX: i64 = 9_000_000_000;
/// How long to wait before a renewal is repeated while a record about the lease is being written or withdrawn.
const RENEW_AGAIN: Duration = Duration::from_millis(20);

/// The remaining time of a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseTimeToLive {
    /// Seconds left; −1 for an unknown lease.
    pub ttl: i64,
    /// Seconds granted; zero for an unknown lease.
    pub granted_ttl: i64,
    /// Its keys, if they were requested.
    pub keys: Vec<Bytes>,
}

impl Store {
    /// Grants a lease. If `id` is zero, a random one is used. The time to live is at least one and a half election
    /// timeouts.
    ///
    /// # Errors
    /// If the time is too long, if the lease exists, or if it was not committed in time.
    pub async fn lease_grant(&self, id: i64, ttl: i64) -> Result<Applied, StoreError> {
        if ttl > LEASE_TTL_MAX {
            return Err(StoreError::Operation(OperationError::LeaseTtlTooLarge));
        }
        #[allow(clippy::cast_possible_truncation, reason = "at most 75 seconds")]
        let least = (self.0.election_timeout.as_secs_f64() * 1.5).ceil() as i64;
        let ttl = ttl.max(least);
        if id != 0 {
            return self.propose(Command::LeaseGrant { id, ttl }).await;
        }
        loop {
            let id = i64::try_from(self.0.environment.entropy.draw() >> 1).unwrap_or(1).max(1);
            match self.propose(Command::LeaseGrant { id, ttl }).await {
                Err(StoreError::Operation(OperationError::LeaseExists)) => {}
                answer => return answer,
            }
        }
    }

    /// Renews a lease and returns its time to live. Zero if it does not exist or has expired.
    ///
    /// # Errors
    /// If no leader answers in time.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<i64, StoreError> {
        // A renewal at a standby would leave the lease to expire at the source.
        if self.mode() != Mode::Primary {
            Box::pin(self.until_writable()).await?;
        }
        let begin = self.0.now();
        loop {
            let answer = self.0.link.renewals.add(id).await.unwrap_or(Err(StoreError::Stopped))?;
            match answer {
                LeaseAnswer { ttl: LeaseAnswer::AGAIN, .. } => {}
                // The lease has expired but still exists. The client must not hear that it is gone before that is true.
                LeaseAnswer { ttl: 0, granted_ttl } if granted_ttl > 0 => {}
                answer => return Ok(answer.ttl),
            }
            self.0.sleep(RENEW_AGAIN).await;
            if self.0.now().saturating_sub(begin) > self.0.request_timeout {
                return Err(StoreError::Timeout);
            }
        }
    }

    /// The remaining time of a lease, and its keys if they are requested.
    ///
    /// # Errors
    /// If no leader answers in time.
    pub async fn lease_time_to_live(&self, id: i64, keys: bool) -> Result<LeaseTimeToLive, StoreError> {
        let question = |_: &mut ()| Some(Call::TimeToLive(id));
        let answer = if self.is_standby() {
            // No time passes for the leases of a standby.
            self.read_barrier().await?;
            let granted = self.reader().lease(id)?;
            LeaseAnswer { ttl: granted.unwrap_or(-1), granted_ttl: granted.unwrap_or(0) }
        } else {
            self.ask_leader(&mut (), question, |(), bytes| LeaseAnswer::decode(bytes)).await?
        };
        let mut found = Vec::new();
        if keys && answer.granted_ttl > 0 {
            self.read_barrier().await?;
            found = self.reader().lease_keys(id)?;
        }
        Ok(LeaseTimeToLive { ttl: answer.ttl, granted_ttl: answer.granted_ttl, keys: found })
    }
}
