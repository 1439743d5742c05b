//! Decides which backups have expired.

use std::collections::BTreeMap;

/// A backup expires only if both its age and the number of newer backups allow it. So neither a clock that jumps nor a long time
/// without backups removes more of them than usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Younger backups are kept.
    pub age_ms: u64,
    /// The number of newest backups that are always kept. Zero counts as one.
    pub count: usize,
}

/// What retention needs to know about a backup.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// When it was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// False if it is known to be corrupt. It then replaces no older backup.
    pub is_usable: bool,
    /// Members that each keep their own schedule are counted separately. Otherwise all backups have the same writer.
    pub writer: u64,
}

impl Retention {
    /// Keeps only the newest backups, however young the others are.
    pub fn newest(count: usize) -> Retention {
        Retention { age_ms: 0, count }
    }

    /// The backups that have expired. Both the argument and the result begin with the oldest backup.
    pub fn expired<B: Copy>(&self, backups: &[B], describe: impl Fn(&B) -> Candidate, now_ms: u64) -> Vec<B> {
        let mut newer: BTreeMap<u64, usize> = BTreeMap::new();
        let mut expired = Vec::new();
        for backup in backups.iter().rev() {
            let candidate = describe(backup);
            let is_replaced = newer.values().any(|count| *count >= self.count.max(1));
            // A backup from the future was made while the clock was wrong. It must not stay until then.
            if is_replaced && candidate.time_ms.abs_diff(now_ms) >= self.age_ms {
                expired.push(*backup);
            }
            *newer.entry(candidate.writer).or_default() += usize::from(candidate.is_usable);
        }
        expired.reverse();
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    /// The backups of this hour are corrupt.
    const CORRUPT: u64 = 50;
    const RULE: Retention = Retention { count: 3, age_ms: 2 * HOUR };

    /// The numbers of the expired backups among those that some writers made in turn at these hours.
    fn expired(rule: Retention, writers: u64, hours: &[u64], now: u64) -> Vec<u64> {
        let backups: Vec<(u64, u64)> = (1..).zip(hours.iter().copied()).collect();
        let describe = |&(number, hour): &(u64, u64)| Candidate {
            time_ms: hour * HOUR,
            is_usable: hour != CORRUPT,
            writer: number % writers,
        };
        rule.expired(&backups, describe, now * HOUR).iter().map(|(number, _)| *number).collect()
    }

    #[test]
    fn old_backups_expire_and_young_ones_do_not() {
        assert_eq!(expired(RULE, 1, &[10, 11, 12, 13, 14], 14), [1, 2]);
        assert_eq!(expired(RULE, 1, &[10, 11, 12, CORRUPT, CORRUPT, 60], 60), [1]);
        assert_eq!(expired(RULE, 1, &[13, 13, 13, 14, 14], 14), [0; 0]);
    }

    #[test]
    fn a_clock_that_jumps_removes_no_more_than_usual() {
        assert_eq!(expired(RULE, 1, &[10, 11, 12, 9000], 9000), [1]);
        assert_eq!(expired(RULE, 1, &[9000, 9001, 9002, 10], 10), [1]);
        assert_eq!(expired(Retention::newest(0), 1, &[10, 11], 9000), [1]);
        assert_eq!(expired(RULE, 3, &[10, 10, 10, 11, 11, 11, 12, 9000], 9000), [1]);
    }
}
