//! A full disk: what this member still accepts, and when it looks for space again.
//!
//! The log keeps a reserve of space. While there is none, the member refuses everything that makes the store larger.
//! When little space is left in the present segment, it accepts no entries at all. It still votes, answers heartbeats
//! and serves reads, for which the rest is enough. As soon as there is space again, it accepts everything, without an
//! operator's help.

use std::time::Duration;

use kontiki_log::Space;

/// Time between two attempts to find space.
const TRY_AGAIN: Duration = Duration::from_millis(100);
/// Space that remains for terms, votes and the log's own records.
const LAST_BYTES: u64 = 1 << 20;

/// The space that is left for the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Room {
    /// Bytes left, if there is no reserve.
    left: Option<u64>,
    tried: Duration,
}

impl Room {
    /// Takes note of the space that the log reports.
    pub fn observe(&mut self, space: Space) {
        let left = match space {
            Space::Ample => None,
            Space::Low { bytes_left } => Some(bytes_left),
        };
        match (self.left, left) {
            (None, Some(bytes_left)) => tracing::error!(
                bytes_left,
                "the write-ahead log disk is full: this node is rejecting all writes that need more space; free up \
                 space on the disk"
            ),
            (Some(_), None) => tracing::info!("the write-ahead log disk has free space again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        self.left = left;
    }

    /// True if the log should try to make the reserve now.
    pub fn tries(&mut self, now: Duration) -> bool {
        if self.is_low() && now.saturating_sub(self.tried) < TRY_AGAIN {
            return false;
        }
        self.tried = now;
        true
    }

    /// True if there is no reserve: this member should accept nothing that takes space.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.left.is_some()
    }

    /// Takes space for entries of `bytes` bytes. False if the rest is needed for terms and votes.
    pub fn take(&mut self, bytes: u64) -> bool {
        match &mut self.left {
            None => true,
            Some(left) if *left >= LAST_BYTES + bytes => {
                *left -= bytes;
                true
            }
            Some(_) => false,
        }
    }

    /// True if the rest is needed for terms and votes, so that no entries can be accepted.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.left.is_some_and(|left| left < LAST_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_tried_again_ten_times_a_second() {
        let (mut room, second) = (Room::default(), Duration::from_secs(1));
        assert!(room.tries(second) && room.tries(second), "while there is space every write may need a new reserve");
        room.observe(Space::Low { bytes_left: 2 * LAST_BYTES });
        assert!(room.is_low() && !room.is_exhausted());
        assert!(!room.tries(second));
        assert!(room.tries(second + TRY_AGAIN));
        assert!(!room.tries(second + TRY_AGAIN));
        room.observe(Space::Low { bytes_left: LAST_BYTES - 1 });
        assert!(room.is_exhausted());
        room.observe(Space::Ample);
        assert!(!room.is_low() && !room.is_exhausted());
    }
}
