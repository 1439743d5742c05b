//! Records the retention period of a directory, so that a shorter one takes effect only after a delay.
//!
//! A copy of a cluster descends from every file that was written before it was made. If the original has written nothing since,
//! nothing tells the copy from a restart, so it continues the directory. With the original's retention, it removes no file
//! earlier than the original would have. With a shorter one, it must leave the original time to notice, and to take a backup in
//! a branch of its own (decision 53).

use std::fmt;
use std::time::Duration;

use kontiki_code_size::ColdSort;

use super::Schedule;
use crate::destination::{Destination, DestinationError, Listing};
use crate::retention::Retention;
use crate::time;

/// A period stays in force for this long after it was replaced, or for its own length if that is shorter.
const DELAY_MS: u64 = 24 * 3_600_000;
/// The period of a cluster that keeps all backups.
const UNLIMITED: u64 = u64::MAX;
/// The subdirectory of a backup directory that has the periods.
const RECORDS: &str = "/retention/";

/// The name of a file that says since when a period has been configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Period {
    /// One more than that of the period before it, because clocks can jump.
    number: u32,
    since_ms: u64,
    age_ms: u64,
}

impl Period {
    fn parse(name: &str) -> Option<Period> {
        let [number, since, age] = name.split('-').collect::<Vec<_>>()[..] else { return None };
        let period =
            Period { number: number.parse().ok()?, since_ms: time::of_compact(since)?, age_ms: age.parse().ok()? };
        (period.to_string() == name).then_some(period)
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}-{}-{}", self.number, time::compact(self.since_ms), self.age_ms)
    }
}

/// Where the periods of a backup directory are recorded. Members that all take backups have one retention each.
pub fn periods_of(directory: &str, member: Option<u64>) -> String {
    member.map_or(format!("{directory}{RECORDS}"), |member| format!("{directory}{RECORDS}{member:x}/"))
}

/// The periods in a listing, oldest first.
fn periods_in(listing: &Listing) -> Vec<Period> {
    let mut periods: Vec<Period> = listing.files.iter().filter_map(|(name, _)| Period::parse(name)).collect();
    periods.cold_sort();
    periods
}

/// The longest period that any writer of the directory has recorded. A writer without records of its own begins with that.
fn longest_of_others(destination: &dyn Destination, root: &str) -> Result<Option<Period>, DestinationError> {
    let all = root.rfind(RECORDS).map_or(root, |start| &root[..start + RECORDS.len()]);
    let listing = destination.list(all)?;
    let mut periods = periods_in(&listing);
    for member in &listing.directories {
        periods.extend(periods_in(&destination.list(&format!("{all}{member}/"))?));
    }
    Ok(periods.into_iter().max_by_key(|period| period.age_ms))
}

/// Records the schedule's retention [in `root`](periods_of), and returns the one that applies. `None` keeps all backups.
///
/// If the directory has no records, `has_inherited` says whether it had backups before this writer began. Their period is
/// unknown, so it counts as unlimited.
pub fn retention_in_force<E: From<DestinationError>>(
    root: &str,
    schedule: &Schedule,
    now_ms: u64,
    has_inherited: impl FnOnce() -> Result<bool, E>,
) -> Result<Option<Retention>, E> {
    let destination = &*schedule.destination;
    let mut periods = periods_in(&destination.list(root)?);
    let own_ms = schedule.retention.map_or(UNLIMITED, |rule| rule.age_ms);
    if periods.is_empty() {
        let earlier = match longest_of_others(destination, root)? {
            None if has_inherited()? => Some(Period { number: 1, since_ms: now_ms, age_ms: UNLIMITED }),
            recorded => recorded,
        };
        if let Some(longer) = earlier.filter(|period| period.age_ms > own_ms) {
            destination.write(&format!("{root}{longer}"), b"\n")?;
            periods.push(longer);
        }
    }
    if periods.last().is_none_or(|last| last.age_ms != own_ms) {
        let number = periods.last().map_or(1, |last| last.number.saturating_add(1));
        let own = Period { number, since_ms: now_ms, age_ms: own_ms };
        destination.write(&format!("{root}{own}"), b"\n")?;
        periods.push(own);
    }
    let mut longest_ms = own_ms;
    let mut is_prefix = true;
    for (earlier, next) in periods.iter().zip(&periods[1..]) {
        if next.since_ms.abs_diff(now_ms) < DELAY_MS.min(earlier.age_ms) {
            longest_ms = longest_ms.max(earlier.age_ms);
            // The later files stay too, because each says when the period before it has ended.
            is_prefix = false;
        } else if is_prefix {
            drop(destination.remove(&format!("{root}{earlier}"))); // if it stays, it does no harm
        }
    }
    if longest_ms == own_ms {
        return Ok(schedule.retention);
    }
    tracing::info!(
        directory = destination.show(root),
        "a longer retention period still applies, because a shorter one takes effect only after a day; to apply it now, \
         delete all but the last file in this directory"
    );
    Ok((longest_ms != UNLIMITED).then(|| Schedule::retention_for(Duration::from_millis(longest_ms), schedule.interval)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use super::*;
    use crate::destination::Memory;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// The hours and the number of hourly backups that are kept at some hour by a writer that is configured to keep `hours`.
    fn kept(storage: &Memory, hours: Option<u32>, now: u64) -> Option<(u64, usize)> {
        kept_by(None, storage, hours, now)
    }

    fn kept_by(member: Option<u64>, storage: &Memory, hours: Option<u32>, now: u64) -> Option<(u64, usize)> {
        let has_inherited = || Ok::<bool, DestinationError>(false);
        retention_in_force(&periods_of("d", member), &schedule(storage, hours), now * 3_600_000, has_inherited)
            .unwrap()
            .map(|rule| (rule.age_ms / 3_600_000, rule.count))
    }

    fn schedule(storage: &Memory, hours: Option<u32>) -> Schedule {
        Schedule {
            destination: Arc::new(storage.clone()),
            interval: HOUR,
            retention: hours.map(|hours| Schedule::retention_for(HOUR * hours, HOUR)),
            changes_interval: None,
            gap_check_pause: Duration::ZERO,
        }
    }

    #[test]
    fn backups_without_a_recorded_period_do_not_expire_for_a_day() {
        let schedule = schedule(&Memory::default(), Some(2));
        let kept = |now: u64| {
            retention_in_force(&periods_of("d", None), &schedule, now * 3_600_000, || {
                Ok::<bool, DestinationError>(true)
            })
            .unwrap()
        };
        assert_eq!([100, 123, 124, 125].map(kept), [None, None, schedule.retention, schedule.retention]);
    }

    #[test]
    fn a_shorter_period_applies_a_day_after_its_first_use() {
        let storage = Memory::default();
        assert_eq!(kept(&storage, Some(168), 0), Some((168, 169)));
        assert_eq!([1_000, 1_023].map(|now| kept(&storage, Some(2), now)), [Some((168, 169)); 2]);
        assert_eq!(kept(&storage, Some(2), 1_024), Some((2, 3)));
        assert_eq!(storage.files().keys().collect::<Vec<_>>(), ["d/retention/00000002-19700211T160000.000Z-7200000"]);
    }

    #[test]
    fn a_longer_period_applies_at_once_and_a_short_one_delays_by_its_own_length() {
        let storage = Memory::default();
        assert_eq!([kept(&storage, Some(1), 0), kept(&storage, Some(5), 1)], [Some((1, 2)), Some((5, 6))]);
        assert_eq!([2, 6, 7].map(|now| kept(&storage, Some(1), now)), [Some((5, 6)), Some((5, 6)), Some((1, 2))]);
    }

    #[test]
    fn a_writer_without_records_begins_with_the_longest_period_of_the_others() {
        for (first, second) in [(None, Some(1)), (Some(1), None), (Some(1), Some(2))] {
            let storage = Memory::default();
            kept_by(first, &storage, Some(168), 0);
            let later = [1_000, 1_024].map(|now| kept_by(second, &storage, Some(2), now));
            assert_eq!(later, [Some((168, 169)), Some((2, 3))]);
        }
    }

    #[test]
    fn several_changes_within_a_day_neither_shorten_nor_prolong_the_delay() {
        let storage = Memory::default();
        assert_eq!([kept(&storage, None, 0), kept(&storage, Some(2), 1), kept(&storage, Some(1), 2)], [None; 3]);
        assert_eq!([24, 25].map(|now| kept(&storage, Some(1), now)), [None, Some((1, 2))]);
    }
}
