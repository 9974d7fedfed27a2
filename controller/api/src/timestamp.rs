//! Times and spans as they are shown. Times are RFC 3339 in UTC: with milliseconds in the API, without them for people.

use std::fmt::Write as _;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ombre_release::duration::{Millis, Moment};
use serde::Serializer;

/// Stands for a time after the year 9999, which RFC 3339 cannot write.
const FAR: &str = "the far future";

/// Formats a time.
pub fn text(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// A time of the system's clock. `None` before 1970.
pub fn moment_of(time: SystemTime) -> Option<Moment> {
    let millis = time.duration_since(UNIX_EPOCH).ok()?.as_millis();
    millis.try_into().ok().map(Moment::from_unix_millis)
}

/// Reads a time in RFC 3339.
pub fn moment(text: &str) -> Option<Moment> {
    moment_of(humantime::parse_rfc3339(text).ok()?)
}

/// Formats a time for people.
pub fn short(moment: Moment) -> String {
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(moment.unix_millis()));
    time.map_or_else(|| FAR.to_owned(), short_time)
}

/// Formats a time of the system's clock for people.
pub fn short_time(time: SystemTime) -> String {
    let mut text = String::new();
    match write!(text, "{}", humantime::format_rfc3339_seconds(time)) {
        Ok(()) => text,
        Err(_) => FAR.to_owned(),
    }
}

/// Formats a span for people, in its two largest units: `4m 43s`, `2h 5m`.
pub fn span(span: Millis) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    let seconds = span.get().div_ceil(1000);
    let (large, small) = match seconds {
        DAY.. => ((DAY, "d"), (HOUR, "h")),
        HOUR.. => ((HOUR, "h"), (MINUTE, "m")),
        MINUTE.. => ((MINUTE, "m"), (1, "s")),
        _ => return format!("{seconds}s"),
    };
    let (whole, rest) = (seconds / large.0, seconds % large.0 / small.0);
    match rest {
        0 => format!("{whole}{}", large.1),
        rest => format!("{whole}{} {rest}{}", large.1, small.1),
    }
}

/// Formats a moment of this run, by what the system clock shows now.
pub fn text_of(moment: Instant) -> String {
    text(date(moment))
}

/// The date of a moment of this run, by what the system clock shows now.
pub fn date(moment: Instant) -> SystemTime {
    let date = SystemTime::now().checked_sub(moment.elapsed());
    date.unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH)
}

/// For `#[serde(serialize_with)]`.
///
/// # Errors
/// When the serializer fails.
pub fn serialize<S: Serializer>(moment: &Instant, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&text_of(*moment))
}

/// For `#[serde(serialize_with)]` of a moment that may be absent.
///
/// # Errors
/// When the serializer fails.
pub fn serialize_option<S: Serializer>(
    moment: &Option<Instant>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match moment {
        Some(moment) => serialize(moment, serializer),
        None => serializer.serialize_none(),
    }
}

/// To the nearest second: a window is a few milliseconds longer than its setting.
pub fn rounded_span(window: Millis) -> String {
    span(Millis::from_secs(((window.get() + 500) / 1000).max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_two_units_at_most() {
        for (millis, expected) in [
            (0, "0s"),
            (1, "1s"),
            (59_000, "59s"),
            (60_000, "1m"),
            (283_000, "4m 43s"),
            (7_505_000, "2h 5m"),
            (93_600_000, "1d 2h"),
        ] {
            assert_eq!(span(Millis::new(millis)), expected);
        }
    }

    #[test]
    fn times_for_people_have_no_milliseconds() {
        let moment = Moment::from_unix_millis(1_767_225_600_123);
        assert_eq!(short(moment), "2026-01-01T00:00:00Z");
        for far in [1 << 50, u64::MAX] {
            assert_eq!(short(Moment::from_unix_millis(far)), FAR);
        }
    }

    #[test]
    fn moment_before_1970_is_shown_as_1970() {
        let long_ago = Instant::now().checked_sub(Duration::from_secs(100 * 366 * 86_400));
        assert_eq!(text_of(long_ago.unwrap()), "1970-01-01T00:00:00.000Z");
    }
}
