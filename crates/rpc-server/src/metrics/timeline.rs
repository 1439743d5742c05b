//! Figures of the last hour, so that a console can plot what happened before it was opened.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kontiki_sync::Mutex;

const KEPT: Duration = Duration::from_secs(3600);

/// Samples in the order of their times. They are in memory only.
#[derive(Debug, Default)]
pub struct Timeline(Mutex<VecDeque<(Instant, String)>>);

impl Timeline {
    /// The time between two samples.
    pub const INTERVAL: Duration = Duration::from_secs(10);

    /// Adds a sample, which is JSON.
    pub fn push(&self, now: Instant, sample: String) {
        let mut samples = self.0.lock();
        samples.retain(|(at, _)| now.saturating_duration_since(*at) <= KEPT);
        samples.push_back((now, sample));
    }

    /// A list of `[age in seconds, sample]`. With ages, the clock of the reader does not matter.
    pub fn json(&self, now: Instant) -> String {
        let samples = self.0.lock();
        let entry = |(at, sample): &(Instant, String)| {
            format!("[{:.2},{sample}]", now.saturating_duration_since(*at).as_secs_f64())
        };
        format!("[{}]", samples.iter().map(entry).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_kept() {
        let (timeline, start) = (Timeline::default(), Instant::now());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        [0, 30, 61].into_iter().for_each(|minute| timeline.push(at(minute), minute.to_string()));
        assert_eq!(timeline.json(at(62)), "[[1920.00,30],[60.00,61]]");
    }
}
