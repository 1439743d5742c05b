//! Reads `--auto-compaction-mode` and `--auto-compaction-retention`.

use std::time::Duration;

/// Which part of the history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// About this time.
    Periodic(Duration),
    /// This many revisions.
    Revisions(i64),
}

/// Why the flags are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RetentionError {
    /// The mode is unknown.
    #[error("invalid --auto-compaction-mode {0:?}: use periodic or revision")]
    Mode(String),
    /// The retention cannot be read.
    #[error(
        "invalid --auto-compaction-retention {0:?}: use a number (of hours, or of revisions with \
         --auto-compaction-mode=revision) or, for periodic compaction, a duration such as 30m or 1h30m"
    )]
    Retention(String),
    /// The retention is negative.
    #[error("invalid --auto-compaction-retention {0:?}: the value must not be negative")]
    Negative(String),
}

impl AutoCompaction {
    /// Reads both flags like etcd. A number without a unit means hours, or revisions, and zero disables compaction.
    /// Unlike etcd, this refuses a negative retention, and a time if the mode is `revision`.
    ///
    /// # Errors
    /// If a flag is invalid.
    pub fn parse(mode: &str, retention: &str) -> Result<Option<AutoCompaction>, RetentionError> {
        let unreadable = || RetentionError::Retention(retention.to_owned());
        let periodic = match mode {
            "periodic" => true,
            "revision" => false,
            other => return Err(RetentionError::Mode(other.to_owned())),
        };
        if retention.starts_with('-') {
            return Err(RetentionError::Negative(retention.to_owned()));
        }
        let number = retention.strip_prefix('+').unwrap_or(retention).parse::<i64>().ok();
        Ok(match number {
            Some(0) => None,
            Some(revisions) if !periodic => Some(AutoCompaction::Revisions(revisions)),
            Some(hours) => {
                let seconds = u64::try_from(hours).ok().and_then(|hours| hours.checked_mul(3_600));
                let seconds = seconds.filter(|seconds| *seconds <= GO_SECONDS_MAX).ok_or_else(unreadable)?;
                Some(AutoCompaction::Periodic(Duration::from_secs(seconds)))
            }
            None if periodic => {
                let period = go_duration(retention).ok_or_else(unreadable)?;
                (!period.is_zero()).then_some(AutoCompaction::Periodic(period))
            }
            None => return Err(unreadable()),
        })
    }
}

/// The longest duration in Go, 292 years.
const GO_SECONDS_MAX: u64 = 9_223_372_036;

/// Reads a duration as in Go: numbers with units.
fn go_duration(text: &str) -> Option<Duration> {
    kontiki_world::go_duration(text).filter(|time| *time <= Duration::from_secs(GO_SECONDS_MAX))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_etcd_takes_is_taken() {
        let hours = |hours: u64| Some(AutoCompaction::Periodic(Duration::from_secs(hours * 3_600)));
        for (mode, retention, expected) in [
            ("periodic", "0", None),
            ("revision", "0", None),
            ("periodic", "0s", None),
            ("periodic", "1", hours(1)),
            ("periodic", "72h", hours(72)),
            ("periodic", "5m", Some(AutoCompaction::Periodic(Duration::from_secs(300)))),
            ("periodic", "1h30m0.5s", Some(AutoCompaction::Periodic(Duration::from_millis(5_400_500)))),
            ("revision", "1000", Some(AutoCompaction::Revisions(1_000))),
        ] {
            assert_eq!(AutoCompaction::parse(mode, retention).unwrap(), expected, "{mode} {retention}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused_in_words() {
        for (mode, retention) in [("periodic", "-1"), ("periodic", "-1h"), ("revision", "-5")] {
            let error = AutoCompaction::parse(mode, retention).unwrap_err();
            assert_eq!(error, RetentionError::Negative(retention.to_owned()));
            assert!(error.to_string().contains("must not be negative"));
        }
        for (mode, retention) in
            [("periodic", ""), ("periodic", "1d"), ("periodic", "h"), ("periodic", "9999999999h"), ("revision", "1h")]
        {
            let error = AutoCompaction::parse(mode, retention).unwrap_err();
            assert_eq!(error, RetentionError::Retention(retention.to_owned()), "{mode} {retention}");
        }
        assert_eq!(AutoCompaction::parse("hourly", "1").unwrap_err(), RetentionError::Mode("hourly".to_owned()));
    }

    #[test]
    fn durations_are_read_as_in_go() {
        for (text, nanoseconds) in [
            ("0", 0),
            ("+0", 0),
            ("1ns", 1),
            ("3us", 3_000),
            ("3µs", 3_000),
            ("3μs", 3_000),
            ("2ms", 2_000_000),
            ("+1.5s", 1_500_000_000),
            (".5m", 30_000_000_000),
            ("1h1m1s", 3_661_000_000_000),
        ] {
            assert_eq!(go_duration(text), Some(Duration::from_nanos(nanoseconds)), "{text}");
        }
        for text in ["", "+", "s", "1", "1x", "1..5s", "-1s", "1h2"] {
            assert_eq!(go_duration(text), None, "{text}");
        }
    }

    #[test]
    fn the_longest_duration_is_gos() {
        let hours = GO_SECONDS_MAX / 3_600;
        let longest = Some(AutoCompaction::Periodic(Duration::from_secs(hours * 3_600)));
        for (retention, expected) in [(hours.to_string(), Some(longest)), ((hours + 1).to_string(), None)] {
            assert_eq!(AutoCompaction::parse("periodic", &retention).ok(), expected, "{retention}");
        }
        assert!(go_duration("9223372036s").is_some() && go_duration("9223372037s").is_none());
        assert_eq!(AutoCompaction::parse("revision", "+7"), Ok(Some(AutoCompaction::Revisions(7))));
        let error = AutoCompaction::parse("hourly", "1").unwrap_err().to_string();
        assert_eq!(error, "invalid --auto-compaction-mode \"hourly\": use periodic or revision");
    }
}
