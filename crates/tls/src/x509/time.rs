//! Dates and times in certificates. The types of the crate `der` refuse some that Go accepts: those before 1970, without
//! seconds, or with an offset.

use time::{Date, Duration, Month, OffsetDateTime};

use super::der::{Der, Tag};

/// Reads the next value as a time, in seconds since 1970.
pub(super) fn read(der: &mut Der<'_>) -> Option<i64> {
    let value = der.next()?;
    let text = std::str::from_utf8(value.content).ok().filter(|text| text.is_ascii())?;
    let (year, rest) = match value.tag {
        Tag::UtcTime => {
            let year = number(text.get(..2)?)?;
            (if year < 50 { 2000 + year } else { 1900 + year }, text.get(2..)?)
        }
        Tag::GeneralizedTime => (number(text.get(..4)?)?, text.get(4..)?),
        _ => return None,
    };
    // The short form may omit the seconds, and may have an offset from UTC instead of the usual Z.
    let end = rest.find(['Z', '+', '-'])?;
    let (clock, zone) = rest.split_at(end);
    if clock.len() != 10 && !(clock.len() == 8 && value.tag == Tag::UtcTime) {
        return None;
    }
    let part = |at: usize| number(clock.get(at..at + 2)?).and_then(|part| u8::try_from(part).ok());
    let date = Date::from_calendar_date(year, Month::try_from(part(0)?).ok()?, part(2)?).ok()?;
    let seconds = if clock.len() == 10 { part(8)? } else { 0 };
    let moment = date.with_hms(part(4)?, part(6)?, seconds).ok()?.assume_utc();
    Some((moment - offset(zone)?).unix_timestamp())
}

fn offset(zone: &str) -> Option<Duration> {
    let (sign, digits) = zone.split_at_checked(1)?;
    if sign == "Z" {
        return digits.is_empty().then_some(Duration::ZERO);
    }
    let (hours, minutes) = (number(digits.get(..2)?)?, number(digits.get(2..)?)?);
    let distance = Duration::minutes(i64::from(hours * 60 + minutes));
    (digits.len() == 4).then_some(if sign == "-" { -distance } else { distance })
}

fn number(digits: &str) -> Option<i32> {
    if digits.bytes().all(|digit| digit.is_ascii_digit()) { digits.parse().ok() } else { None }
}

/// A time for messages.
pub(super) fn show(seconds: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(seconds) {
        Ok(at) => {
            let (date, month) = (at.date(), u8::from(at.month()));
            format!("{:04}-{month:02}-{:02} {:02}:{:02} UTC", date.year(), date.day(), at.hour(), at.minute())
        }
        Err(_) => format!("{seconds} seconds after 1970"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::der::written;
    use super::*;

    fn of(tag: Tag, text: &str) -> Option<String> {
        read(&mut Der::new(&written(tag, &[text.as_bytes()]))).map(show)
    }

    #[test]
    fn both_forms_are_read() {
        assert_eq!(of(Tag::UtcTime, "261222164500Z").as_deref(), Some("2026-12-22 16:45 UTC"));
        assert_eq!(of(Tag::UtcTime, "2612221645Z").as_deref(), Some("2026-12-22 16:45 UTC"));
        assert_eq!(of(Tag::UtcTime, "500101000000Z").as_deref(), Some("1950-01-01 00:00 UTC"));
        assert_eq!(of(Tag::UtcTime, "261222164500+0100").as_deref(), Some("2026-12-22 15:45 UTC"));
        assert_eq!(of(Tag::GeneralizedTime, "20991231235959Z").as_deref(), Some("2099-12-31 23:59 UTC"));
        assert_eq!(of(Tag::GeneralizedTime, "00000101000000Z").as_deref(), Some("0000-01-01 00:00 UTC"));
    }

    #[test]
    fn nonsense_is_none() {
        let cases = ["", "Z", "261322164500Z", "261222250000Z", "261222164500", "26122216450+Z", "261222164500Zx"];
        for text in cases {
            assert_eq!(of(Tag::UtcTime, text), None, "{text}");
            assert_eq!(of(Tag::GeneralizedTime, text), None, "{text}");
        }
        assert_eq!(of(Tag::GeneralizedTime, "202612221645Z"), None);
    }
}
