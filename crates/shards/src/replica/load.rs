//! How many requests a range serves, and for which keys.

use std::time::Duration;

use bytes::Bytes;

/// One in so many requests leaves its key.
const SAMPLE_EVERY: u64 = 16;
const SAMPLES_MAX: usize = 128;
/// A split must take at least this part of the requests away.
const SHARE_MIN: usize = 4;

/// The requests of a range.
#[derive(Default)]
pub struct Load {
    requests: u64,
    samples: Vec<Bytes>,
    /// Requests in a second, in the last period.
    pub rate: u64,
    /// The end of the last period that had requests.
    pub used: Duration,
}

impl Load {
    /// Counts a request. `key` returns its key in the form of bounds.
    pub fn count(&mut self, key: impl FnOnce() -> Option<Bytes>) {
        self.requests += 1;
        if self.requests.is_multiple_of(SAMPLE_EVERY)
            && let Some(key) = key()
        {
            let place = (self.requests / SAMPLE_EVERY) as usize % SAMPLES_MAX;
            if self.samples.len() < SAMPLES_MAX {
                self.samples.push(key);
            } else {
                self.samples[place] = key;
            }
        }
    }

    /// Ends a period. Returns the key that divides its requests most evenly, if there is a useful one.
    pub fn end_period(&mut self, length: Duration, now: Duration) -> Option<Bytes> {
        let (requests, mut samples) = (std::mem::take(&mut self.requests), std::mem::take(&mut self.samples));
        self.rate = requests * 1_000 / (length.as_millis() as u64).max(1);
        if requests > 0 {
            self.used = now;
        }
        samples.sort_unstable();
        let count = samples.len();
        let borders = (1..count).filter(|at| samples[at - 1] < samples[*at]);
        let best = borders.max_by_key(|at| (*at).min(count - at))?;
        (best.min(count - best) * SHARE_MIN >= count).then(|| samples.swap_remove(best))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn divide(key_of: fn(u64) -> u8) -> (u64, Option<Bytes>) {
        let mut load = Load::default();
        (0..1_600).for_each(|number| load.count(|| Some(vec![key_of(number / SAMPLE_EVERY)].into())));
        let key = load.end_period(Duration::from_secs(2), Duration::ZERO);
        (load.rate, key)
    }

    #[test]
    fn load_is_divided_in_the_middle_unless_one_key_has_most_of_it() {
        assert_eq!(divide(|sample| sample as u8), (800, Some(vec![50].into())));
        assert_eq!(divide(|sample| if sample < 90 { 0 } else { sample as u8 }), (800, None));
    }
}
