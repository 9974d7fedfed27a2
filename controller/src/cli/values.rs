//! Values in the forms that people write: addresses, times and shares.

use ombre_api::timestamp::{moment_of, short};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_runtime::clock::wall;
use reqwest::Url;

const DAY: Millis = Millis::from_secs(24 * 60 * 60);

/// An address with or without `http://` and host: `http://127.0.0.1:8600`, `127.0.0.1:8600`, `:8600`.
pub(super) fn address(text: &str) -> Result<Url, String> {
    let text = text.trim();
    let full = match text {
        port if port.starts_with(':') => format!("http://127.0.0.1{port}"),
        full if full.contains("://") => full.to_owned(),
        host => format!("http://{host}"),
    };
    let fix = "expected a URL such as `http://127.0.0.1:8600`";
    let url = Url::parse(&full).map_err(|error| format!("{error}: {fix}"))?;
    match url.scheme() {
        "http" | "https" if url.has_host() => Ok(url),
        _ => Err(format!(
            "it is not an `http://` or `https://` address: {fix}"
        )),
    }
}

/// A span of time: `30s`, `1h 30m`, `10min`.
pub(super) fn duration(text: &str) -> Result<Millis, String> {
    let exact = text.parse::<Millis>();
    exact.or_else(|error| {
        let other = humantime::parse_duration(text).ok();
        let millis = other.and_then(|span| u64::try_from(span.as_millis()).ok());
        millis.map(Millis::new).ok_or_else(|| error.to_string())
    })
}

/// A time in the past, or a span before now. A time of day is the last one.
pub(super) fn since(text: &str) -> Result<Moment, String> {
    let now = wall();
    if let Ok(span) = duration(text) {
        return Ok(now.before(span));
    }
    let found = Time::parse(text, now)?;
    match found.at > now && found.is_of_day {
        true => Ok(found.at.before(DAY)),
        false => Ok(found.at),
    }
}

/// A time in the future, or a span from now on. A time of day is the next one.
pub(super) fn until(text: &str) -> Result<Moment, String> {
    let now = wall();
    if let Ok(span) = duration(text) {
        return Ok(now.after(span));
    }
    let found = Time::parse(text, now)?;
    match found.at > now {
        true => Ok(found.at),
        false if found.is_of_day => Ok(found.at.after(DAY)),
        false => Err("it is in the past".to_owned()),
    }
}

/// A date with a time, or a time of today.
struct Time {
    at: Moment,
    /// Whether it was written without a date.
    is_of_day: bool,
}

impl Time {
    /// In UTC, or with an offset such as `+01:00`. Seconds may be left out, and so may the first zero of the hour.
    fn parse(text: &str, now: Moment) -> Result<Self, String> {
        let (text, offset) = split_offset(text.trim());
        let (date, time) = match text.split_once(['T', ' ']) {
            Some((date, time)) => (Some(date), time),
            None if text.contains(':') => (None, text),
            None => (Some(text), "00:00"),
        };
        let local = now.unix_millis().saturating_add_signed(offset);
        let today = short(Moment::from_unix_millis(local));
        let today = today.split_once('T').unwrap_or_default().0;
        let zero = match time.find(':') {
            Some(1) => "0",
            _ => "",
        };
        let full = format!("{}T{zero}{time}", date.unwrap_or(today));
        let read = |text: &str| humantime::parse_rfc3339_weak(text).ok();
        let time = read(&full).or_else(|| read(&format!("{full}:00")));
        let millis = time.and_then(moment_of).map(Moment::unix_millis).ok_or_else(|| {
            "expected a duration such as `7d`, or a time such as `2026-12-01T08:00:00Z` or `10:03`, in UTC or with an offset such as `+01:00`".to_owned()
        })?;
        Ok(Self {
            at: Moment::from_unix_millis(millis.saturating_add_signed(-offset)),
            is_of_day: date.is_none(),
        })
    }
}

/// Takes `Z`, `+01:00`, `+0100` or `+01` from the end of a time, and returns it as milliseconds ahead of UTC.
fn split_offset(text: &str) -> (&str, i64) {
    let found = text.rsplit_once(['+', '-']).and_then(|(time, offset)| {
        let digits = offset.replace(':', "");
        let is_offset = matches!(digits.len(), 2 | 4)
            && digits.bytes().all(|byte| byte.is_ascii_digit())
            // What is before the last `-` of a date has no time.
            && time.contains(':');
        let number: i64 = digits.parse().ok().filter(|_| is_offset)?;
        let minutes = match digits.len() {
            2 => number * 60,
            _ => number / 100 * 60 + number % 100,
        };
        let is_ahead = text.as_bytes().get(time.len()) == Some(&b'+');
        Some((time, minutes * if is_ahead { 60_000 } else { -60_000 }))
    });
    found.unwrap_or_else(|| (text.trim_end_matches('Z'), 0))
}

/// A percentage, with or without `%`.
pub(super) fn share(text: &str) -> Result<Share, String> {
    let number = text.trim().trim_end_matches('%').trim_end();
    // Some countries write `0,5`.
    let number = number.replace(',', ".").parse();
    let percent: f64 =
        number.map_err(|_| "expected a percentage, such as `25` or `0.5`".to_owned())?;
    Share::percent(percent).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_as_people_write_them() {
        for (text, expected) in [
            ("http://127.0.0.1:8600", Some("http://127.0.0.1:8600/")),
            ("127.0.0.1:8600", Some("http://127.0.0.1:8600/")),
            ("localhost:8600", Some("http://localhost:8600/")),
            ("[::1]:8600", Some("http://[::1]:8600/")),
            (":8600", Some("http://127.0.0.1:8600/")),
            ("ombre.example.com", Some("http://ombre.example.com/")),
            (
                "https://ombre.example.com",
                Some("https://ombre.example.com/"),
            ),
            ("unix:///run/ombre.sock", None),
            ("", None),
            ("a b", None),
        ] {
            let url = address(text).ok().map(|url| url.to_string());
            assert_eq!(url.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn times_are_spans_or_dates() {
        for text in [
            "1970-01-02T00:00:00Z",
            "1970-01-02 00:00:00",
            "1970-01-02T00:00Z",
            "1970-01-02 00:00",
            "1970-01-02",
            "1970-01-02 0:00",
            "1970-01-02T01:00:00+01:00",
            "1970-01-01T18:30-0530",
            "1970-01-02 2:00+02",
        ] {
            let day = since(text).unwrap();
            assert_eq!(day.unix_millis(), 86_400_000, "{text}");
        }
        for text in [
            "10:03",
            "23:59:59",
            "00:00",
            "3:05",
            "3:05+01:00",
            "23:05-08:00",
        ] {
            let ago = wall().since(since(text).unwrap());
            assert!(ago <= DAY, "{text}");
            let left = until(text).unwrap().since(wall());
            assert!(left > Millis::ZERO && left <= DAY, "{text}");
        }
        for (text, expected) in [
            ("90s", 90),
            ("1h 30m", 5400),
            ("10min", 600),
            ("2 hours", 7200),
        ] {
            assert_eq!(duration(text), Ok(Millis::from_secs(expected)), "{text}");
        }
        let week = wall().since(since("7d").unwrap());
        assert!(week.get().abs_diff(7 * 86_400_000) < 60_000);
        let hour = until("1h").unwrap().since(wall());
        assert!(hour.get().abs_diff(3_600_000) < 60_000);
        for text in ["yesterday", "25:00", "10:03+x", "1970-01-02T00:00+1", ":05"] {
            assert!(since(text).is_err(), "{text}");
        }
        assert!(until("1970-01-02T00:00:00Z").is_err());
    }

    #[test]
    fn shares_are_taken_as_people_write_them() {
        for text in ["12.5", "12.5%", "12.5 %", "12,5", " 12.5"] {
            assert_eq!(share(text).unwrap().as_percent(), 12.5, "{text}");
        }
        assert!(share("half").is_err());
        assert!(share("101").is_err());
    }
}
