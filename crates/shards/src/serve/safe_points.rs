//! Raises the safe point of garbage collection, but never past a service that was told that it holds.
//!
//! Any store may serve a collector while another one serves a service. Each of them first writes a setting, and then reads
//! those of the other: the collector announces how far it wants to go, and the service records what it needs. Placement puts
//! both writes in one order, so whoever is second sees the first and gives way.

use std::time::Duration;

use bytes::Bytes;
use kontiki_txn::Timestamp;

use crate::api::{Error, Hold, RESTORE_MARK, Response, SafePoints, Span};
use crate::bug::{self, planted};
use crate::command::Update;
use crate::serve::core::Core;

const ANNOUNCEMENTS: &str = "/kontiki/announced-safe-points/";
/// An expired entry is removed only after so many seconds, because the removal could hit one that was just renewed.
const EXPIRED_KEPT_SECONDS: i64 = 86_400;

/// The key of an announcement. These keys have the order of their safe points. `by` is a timestamp that only one collector
/// has, so that none takes back the announcement of another.
fn announcement(safe_point: Timestamp, by: Timestamp) -> Bytes {
    format!("{ANNOUNCEMENTS}{:020}/{by}", safe_point.0).into()
}

fn announced_in(key: &[u8]) -> Option<Timestamp> {
    let (safe_point, _) = str::from_utf8(key).ok()?.strip_prefix(ANNOUNCEMENTS)?.split_once('/')?;
    safe_point.parse().ok().map(Timestamp)
}

fn removal(key: Bytes) -> Update {
    let end = [&key, &[0][..]].concat();
    Update::DeleteSettings(Span::new(key, end))
}

impl Core {
    /// The state with everything that placement has committed before this call.
    pub async fn safe_points(&self, deadline: Duration) -> Result<SafePoints, Error> {
        let now = self.timestamps(1, deadline).await?;
        self.refresh_table(deadline).await?;
        let table = self.table();
        let collected = table.globals.safe_point;
        let announced = table.settings.keys().filter_map(|key| announced_in(key)).fold(collected, Timestamp::max);
        let holds = table.settings.values().filter_map(Hold::read).filter(|hold| hold.seconds_left(now) >= 0).collect();
        Ok(SafePoints { now, collected, announced, holds })
    }

    /// Announces a safe point up to `wanted`, as far as the services allow, and returns it.
    pub async fn announce_safe_point(&self, wanted: Timestamp, deadline: Duration) -> Result<Timestamp, Error> {
        let state = self.safe_points(deadline).await?;
        let now = state.now;
        if wanted > now {
            return Err(Error::Invalid(format!("the safe point {wanted} is in the future: it is {now} now")));
        }
        let first = state.allowed(wanted);
        // During a restore the safe point is refused, and nothing should remain of the attempt.
        if first <= state.collected || self.table().settings.contains_key(RESTORE_MARK) {
            return Ok(first.min(state.collected));
        }
        let announce =
            |safe_point| self.update(Update::PutSetting(announcement(safe_point, now), Bytes::new()), deadline);
        announce(first).await?;
        let allowed = self.safe_points(deadline).await?.allowed(first);
        if allowed < first {
            // In this order, a service that comes in between still sees how far this collection goes.
            announce(allowed).await?;
            self.update(removal(announcement(first, now)), deadline).await?;
        }
        // This announcement is never taken back, so it stands for all lower ones.
        self.update(Update::DeleteSettings(Span::new(ANNOUNCEMENTS, announcement(allowed, now))), deadline).await?;
        Ok(allowed)
    }

    pub(super) async fn raise_safe_point(&self, wanted: Timestamp, deadline: Duration) -> Result<Response, Error> {
        let is_unchecked = planted(bug::SAFE_POINT_PASSES_SERVICE);
        let allowed = if is_unchecked { wanted } else { self.announce_safe_point(wanted, deadline).await? };
        self.update(Update::SafePoint(allowed), deadline).await
    }

    /// Sets the entry of a service, or without a positive `ttl` removes it. Returns the state afterwards.
    pub async fn hold_safe_point(&self, service: Bytes, wanted: Timestamp, ttl: i64) -> Result<SafePoints, Error> {
        let (deadline, key) = (self.deadline(), Hold::key(&service));
        if service.is_empty() {
            return Err(Error::Invalid("the safe point of a service needs the ID of the service".to_owned()));
        }
        let before = self.safe_points(deadline).await?;
        self.remove_expired_holds(before.now, deadline).await?;
        if ttl <= 0 {
            self.update(removal(key), deadline).await?;
            return self.safe_points(deadline).await;
        }
        if wanted < before.lowest().safe_point {
            return Ok(before);
        }
        let put = |hold: &Hold| Update::PutSetting(key.clone(), hold.value());
        self.update(put(&Hold::new(service.clone(), wanted, ttl, before.now)), deadline).await?;
        let after = self.safe_points(deadline).await?;
        if after.announced > wanted {
            // A collector was first. The service keeps what it had.
            let previous = before.holds.iter().find(|hold| hold.service == service);
            self.update(previous.map_or_else(|| removal(key.clone()), put), deadline).await?;
            return Ok(SafePoints { holds: before.holds, ..after });
        }
        Ok(after)
    }

    async fn remove_expired_holds(&self, now: Timestamp, deadline: Duration) -> Result<(), Error> {
        let is_forgotten = |hold: &Hold| hold.seconds_left(now) < -EXPIRED_KEPT_SECONDS;
        let expired: Vec<Hold> =
            self.table().settings.values().filter_map(Hold::read).filter(is_forgotten).take(8).collect();
        for hold in expired {
            self.update(removal(Hold::key(&hold.service)), deadline).await?;
        }
        Ok(())
    }
}
