//! Times and durations as people type and read them. A moment is a number of milliseconds since 1970.

use std::time::{Duration, UNIX_EPOCH};

use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use kontiki_cli::goflags::duration_of;

const EXAMPLES: &str = "expected a time such as 2026-03-01T14:05:00Z, \"2026-03-01 14:05 +01:00\", \
                        \"2026-03-01 14:05 Europe/Berlin\", \"14:05\" or \"10m ago\"";

/// The current moment.
pub fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, milliseconds)
}

/// A duration in milliseconds.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn timestamp(moment: u64) -> Timestamp {
    i64::try_from(moment).ok().and_then(|moment| Timestamp::from_millisecond(moment).ok()).unwrap_or(Timestamp::MAX)
}

/// A moment in UTC, in a form that [`moment_of`] reads: `2026-03-01T14:05:00.000Z`.
pub fn show(moment: u64) -> String {
    format!("{:.3}", timestamp(moment))
}

/// A moment for the name of a file: `20260301T140500.000Z`.
pub fn compact(moment: u64) -> String {
    show(moment).replace(['-', ':'], "")
}

/// Reads what [`compact`] writes.
pub fn of_compact(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_millisecond()).ok()
}

/// Reads a duration in Go's form (`1h30m`), with days and weeks (`7d`), or in words (`10 minutes`).
pub fn span_of(text: &str) -> Result<Duration, String> {
    let expected = || format!("{text:?} is not a valid duration; use a value such as 30s, 1h30m or 7d");
    let mut rest = text.trim();
    let mut total = Duration::ZERO;
    let mut follows_hours = false;
    if rest == "0" {
        return Ok(total);
    }
    loop {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic).ok_or_else(expected)?);
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        // A capital M means months to systemd and rclone, and minutes to those who write everything in capitals.
        if unit == "M" && !follows_hours {
            let number = number.trim();
            return Err(format!(
                "{text:?} could mean minutes or months: use {number}m for minutes, or a number of days such as 180d"
            ));
        }
        let unit = unit.to_lowercase();
        follows_hours = unit.starts_with('h');
        let (unit, times) = match unit.as_str() {
            "mo" | "month" | "months" | "y" | "year" | "years" => {
                return Err(format!(
                    "{text:?}: months and years vary in length, so use a number of days, such as 180d"
                ));
            }
            "w" | "week" | "weeks" => ("h", 7 * 24),
            "d" | "day" | "days" => ("h", 24),
            "hr" | "hrs" | "hour" | "hours" => ("h", 1),
            "min" | "mins" | "minute" | "minutes" => ("m", 1),
            "sec" | "secs" | "second" | "seconds" => ("s", 1),
            unit => (unit, 1),
        };
        let part = duration_of(&format!("{}{unit}", number.trim())).ok().and_then(|part| part.checked_mul(times));
        total = part.and_then(|part| total.checked_add(part)).ok_or_else(expected)?;
        if after.is_empty() {
            return Ok(total);
        }
        rest = after;
    }
}

/// [`moment_of`] on this machine, which also reads `now`.
pub fn local_moment_of(text: &str) -> Result<u64, String> {
    if text.trim().eq_ignore_ascii_case("now") { Ok(now()) } else { moment_of(text, now(), &TimeZone::system()) }
}

/// Reads a moment. Without a zone it is in `local`, and without a date it is on the day of `now`.
pub fn moment_of(text: &str, now: u64, local: &TimeZone) -> Result<u64, String> {
    let text = text.trim();
    if let Some((span, word)) = text.split_at_checked(text.len().saturating_sub(3))
        && word.eq_ignore_ascii_case("ago")
    {
        return Ok(now.saturating_sub(milliseconds(span_of(span.trim())?)));
    }
    let found = match (text.strip_prefix('@'), text.parse::<Timestamp>()) {
        (Some(seconds), _) => strtime::parse("%s%.f", seconds).and_then(|time| time.to_timestamp()).ok(),
        (None, Ok(exact)) => Some(exact),
        (None, Err(_)) => in_zone(text, now, local)?,
    };
    let found = found.ok_or_else(|| format!("cannot parse {text:?}: {EXAMPLES}"))?;
    u64::try_from(found.as_millisecond()).map_err(|_| format!("{text:?} is before 1970"))
}

fn in_zone(text: &str, now: u64, local: &TimeZone) -> Result<Option<Timestamp>, String> {
    let (clock, zone) = match text.rsplit_once(' ') {
        Some((clock, zone)) if !zone.starts_with(|c: char| c.is_ascii_digit()) => (clock.trim(), zone_of(zone)?),
        _ => {
            match text.find(['Z', 'z', '+']).or_else(|| text.find(':').and_then(|at| Some(at + text[at..].find('-')?)))
            {
                Some(at) => (&text[..at], zone_of(&text[at..])?),
                None => (text, local.clone()),
            }
        }
    };
    let today = zone.to_datetime(timestamp(now)).date();
    let (day, clock) = match clock.split_once(' ') {
        Some((word, clock)) if word.eq_ignore_ascii_case("yesterday") => (today.yesterday().ok(), clock.trim()),
        Some((word, clock)) if word.eq_ignore_ascii_case("today") => (Some(today), clock.trim()),
        _ => (Some(today), clock),
    };
    let of_day = || {
        let time: civil::Time = format!("{}{clock}", if clock.find(':')? == 1 { "0" } else { "" }).parse().ok()?;
        Some(day?.to_datetime(time))
    };
    let Some(civil) = clock.parse::<civil::DateTime>().ok().or_else(of_day) else { return Ok(None) };
    let found = zone.to_ambiguous_timestamp(civil).unambiguous().map_err(|_| {
        format!(
            "{text:?} is ambiguous or does not exist because of a clock change, such as daylight saving time: add a \
             UTC offset such as +01:00"
        )
    })?;
    Ok(Some(found))
}

fn zone_of(text: &str) -> Result<TimeZone, String> {
    if ["z", "utc", "gmt"].contains(&text.to_lowercase().as_str()) {
        return Ok(TimeZone::UTC);
    }
    let offset = ["%:z", "%z"].into_iter().find_map(|form| strtime::parse(form, text).ok()?.offset());
    let offset = offset.or_else(|| strtime::parse("%z", format!("{text}00")).ok()?.offset());
    // Abbreviations such as EST or CET mean different things to different people, and in different seasons.
    let named = || text.contains('/').then(|| TimeZone::get(text).ok()).flatten();
    offset.map(TimeZone::fixed).or_else(named).ok_or_else(|| format!("{text:?} is not a known time zone: {EXAMPLES}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const NOW: u64 = 1_772_373_900_000; // 2026-03-01T14:05:00Z

    fn read(text: &str) -> Result<String, String> {
        moment_of(text, NOW, &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()).map(show)
    }

    #[test]
    fn times_are_read_as_people_type_them() {
        for text in [
            "2026-03-01T08:05:00Z",
            " 2026-03-01 08:05:00 UTC\n",
            "2026-03-01T09:05+01:00",
            "2026-03-01 09:05 +0100",
            "2026-03-01 03:05 -05",
            "2026-03-01 09:05",
            "9:05",
            "today 08:05Z",
            "03:05-05:00",
            "6h ago",
            "5 hours 60 minutes ago",
            "@1772352300",
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-03-01T08:05:00.000Z"), "{text}");
        }
        assert_eq!(read("yesterday 23:30").unwrap(), "2026-02-28T22:30:00.000Z");
        assert_eq!(of_compact(&compact(NOW + 7)), Some(NOW + 7));
    }

    #[test]
    fn unclear_times_are_refused() {
        for text in ["", "ago", "10 ago", "soon", "1200", "25:00", "2026-02-30 10:00", "10:00 EST", "1960-01-01", "é"]
        {
            assert!(read(text).is_err(), "{text}");
        }
        assert!(read("2026-10-25 02:30").unwrap_err().contains("is ambiguous"));
    }

    #[test]
    fn durations_have_days() {
        assert_eq!(span_of("1d12h"), Ok(Duration::from_secs(36 * 3600)));
        assert_eq!(span_of("2w"), span_of("14 days"));
        assert!(["", "7", "d", "-1d", "1y", "99999999999999999w"].iter().all(|text| span_of(text).is_err()));
    }

    #[test]
    fn durations_that_could_mean_two_things_are_refused() {
        assert!(["6M", "6 M", "1d 6M", "6 months", "1 2h"].iter().all(|text| span_of(text).is_err()));
        assert!(read("6M ago").unwrap_err().contains("minutes or months"));
        assert_eq!([span_of("1H30M"), span_of("90 MIN")], [span_of("90m"), span_of("90m")]);
    }
}
