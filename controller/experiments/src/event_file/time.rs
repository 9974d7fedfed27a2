//! Times as systems export them. A time stands for its whole second, minute or day, so that an order at 10:00:00 follows
//! an exposure at 10:00:00.3.

use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::fmt::{rfc2822, strtime};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use serde::Deserialize;
use serde_json::Value;

/// How far the clock of an application may be ahead.
const AHEAD_MS: u64 = 300_000;
/// 2001. From then on, the magnitude of a Unix time tells its unit.
const EARLIEST_MS: u64 = 1_000_000_000_000;
const YEAR_MS: u64 = 365 * 86_400_000;
/// The endings of words in the names of time columns.
const TIME_WORDS: [&str; 5] = ["date", "time", "stamp", "created", "day"];
/// Dates beside ISO 8601 in which day and month cannot be confused.
const DATES: [&str; 8] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%d.%m.%Y",
    "%d-%b-%Y",
    "%d %b %Y",
    "%d %B %Y",
    "%b %d, %Y",
    "%B %d, %Y",
];
const TIMES: [&str; 5] = [" %H:%M:%S%.f", " %H:%M", " %I:%M:%S %p", " %I:%M %p", ""];

/// How the times of a file are read.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    pub now_ms: u64,
    /// For times without an offset.
    pub zone: Option<Zone>,
    /// As for `strptime`.
    pub format: Option<String>,
}

/// A time zone of the IANA database.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone(TimeZone);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error(
        "must be a time like `2026-12-01T08:00:00Z` or a Unix time; for others set the option `time-format`, like `%m/%d/%Y %H:%M`"
    )]
    Invalid,
    #[error("has no time zone: write it with its offset, or set the option `timezone`")]
    NoZone,
    #[error(
        "is before 2001: give a Unix time or a date with its century, not a spreadsheet's serial number"
    )]
    Early,
    #[error("is more than 5 minutes in the future: check the clock and the time zone")]
    Future,
    #[error("not a time zone: write it like `UTC` or `Europe/Berlin`")]
    UnknownZone,
}

impl Clock {
    /// The last Unix millisecond that a value can mean.
    pub(super) fn read(&self, value: &Value) -> Result<Option<u64>, TimeError> {
        let (first, resolution) = match value {
            Value::Null => return Ok(None),
            Value::String(text) => self.parse(text.trim())?,
            other => (unix(other.as_f64().ok_or(TimeError::Invalid)?), 1000),
        };
        if first < EARLIEST_MS {
            return Err(TimeError::Early);
        }
        if first > self.now_ms + AHEAD_MS {
            return Err(TimeError::Future);
        }
        let last = if first % 1000 == 0 {
            first + resolution - 1
        } else {
            first
        };
        Ok(Some(last.min(self.now_ms.max(first + 999))))
    }

    /// The first millisecond, and the resolution of the text without fractions of a second.
    fn parse(&self, text: &str) -> Result<(u64, u64), TimeError> {
        if let (Ok(number), None) = (text.parse::<f64>(), &self.format) {
            return Ok((unix(number), 1000));
        }
        let mut parts = text.split(':').skip(1);
        let resolution = match (parts.next(), parts.next()) {
            _ if self.is_day(text) => 86_400_000,
            (Some(minute), next) if next.is_none() || minute.len() > 2 => 60_000,
            _ => 1000,
        };
        let millis = self.timestamp(text)?.as_millisecond();
        Ok((millis.try_into().map_err(|_| TimeError::Early)?, resolution))
    }

    /// Whether a valid text has no time of day.
    fn is_day(&self, text: &str) -> bool {
        if let Some(format) = &self.format {
            return !format.contains("%s")
                && strtime::parse(format, text).is_ok_and(|parsed| parsed.hour().is_none());
        }
        let bare = without_utc(text)
            .unwrap_or(text)
            .replace(" +", "+")
            .replace(" -", "-");
        !text.contains(':') && !Pieces::parse(&bare).is_ok_and(|pieces| pieces.time().is_some())
    }

    /// Whether a column with this name and value may hold the time of an event.
    pub(super) fn resembles(&self, name: &str, value: &str) -> bool {
        let is_named = name.ends_with("At")
            || name
                .split(|letter: char| !letter.is_alphabetic())
                .any(|word| {
                    let word = word.to_lowercase();
                    matches!(&*word, "at" | "on" | "ts")
                        || TIME_WORDS.iter().any(|end| word.ends_with(end))
                });
        let digits = value.bytes().filter(u8::is_ascii_digit).count();
        if is_named && (value.is_empty() || digits >= 5) {
            return true;
        }
        match value.parse() {
            Ok(number) => unix(number).abs_diff(self.now_ms) < YEAR_MS,
            Err(_) => {
                let parts = value
                    .split([' ', '/'])
                    .take_while(|part| part.parse::<u16>().is_ok());
                parts.count() == 3 && value.contains('/')
                    || digits >= 5 && self.timestamp(value) != Err(TimeError::Invalid)
            }
        }
    }

    fn timestamp(&self, text: &str) -> Result<Timestamp, TimeError> {
        if let Some(format) = &self.format {
            let parsed = strtime::parse(format, text).map_err(|_| TimeError::Invalid)?;
            return parsed
                .to_timestamp()
                .or_else(|_| in_zone(parsed.to_datetime().ok(), self.zone.as_ref()));
        }
        if let Ok(exact) = text.parse() {
            return Ok(exact);
        }
        let in_utc = without_utc(text);
        let joined = in_utc.unwrap_or(text).replace(" +", "+").replace(" -", "-");
        let exact = joined
            .parse()
            .or_else(|_| rfc2822::DateTimeParser::new().parse_timestamp(text));
        exact.or_else(|_| match in_utc {
            Some(rest) => in_zone(civil(rest.trim_end()), Some(&Zone(TimeZone::UTC))),
            None => in_zone(civil(text), self.zone.as_ref()),
        })
    }
}

impl FromStr for Zone {
    type Err = TimeError;

    fn from_str(name: &str) -> Result<Self, TimeError> {
        TimeZoneDatabase::bundled()
            .get(name)
            .map(Self)
            .map_err(|_| TimeError::UnknownZone)
    }
}

impl TryFrom<String> for Zone {
    type Error = TimeError;

    fn try_from(name: String) -> Result<Self, TimeError> {
        name.parse()
    }
}

fn without_utc(text: &str) -> Option<&str> {
    [" UTC", " GMT", "Z"]
        .iter()
        .find_map(|name| text.strip_suffix(name))
}

/// From seconds, milliseconds, microseconds or nanoseconds.
fn unix(number: f64) -> u64 {
    let factor = match number {
        ..1e11 => 1e3,
        1e11..1e14 => 1.0,
        1e14..1e17 => 1e-3,
        _ => 1e-6,
    };
    (number * factor).round() as u64
}

fn civil(text: &str) -> Option<DateTime> {
    let mut formats = DATES
        .iter()
        .flat_map(|date| TIMES.map(|time| [date, time].concat()));
    text.parse()
        .ok()
        .or_else(|| formats.find_map(|format| DateTime::strptime(format, text).ok()))
}

/// When clocks go back, an hour comes twice. The later one is the last that it can mean.
fn in_zone(time: Option<DateTime>, zone: Option<&Zone>) -> Result<Timestamp, TimeError> {
    let (time, Zone(zone)) = (
        time.ok_or(TimeError::Invalid)?,
        zone.ok_or(TimeError::NoZone)?,
    );
    zone.to_ambiguous_timestamp(time)
        .later()
        .map_err(|_| TimeError::Invalid)
}
