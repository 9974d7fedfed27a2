//! How values lie in the columns of the database.

use ombre_release::duration::Moment;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::sql::{Row, SqlResult};

/// A count or a time as databases have it: their integers are signed, and none of ours comes near the end.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The number that [`signed`] was given.
pub(crate) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or_default()
}

/// A text that people or programs gave. PostgreSQL has no NUL.
pub(crate) fn text(given: &str) -> String {
    given.replace('\0', "\u{fffd}")
}

/// A column of times.
pub(crate) fn moment(row: &Row<'_>, column: usize) -> SqlResult<Moment> {
    row.get(column).map(unsigned).map(Moment::from_unix_millis)
}

/// A column of JSON. What cannot be read counts as damage.
pub(crate) fn json<T: DeserializeOwned>(row: &Row<'_>, column: usize) -> SqlResult<T> {
    let text: String = row.get(column)?;
    Ok(serde_json::from_str(&text)?)
}

/// The text for a column of JSON.
pub(crate) fn to_json<T: Serialize + ?Sized>(value: &T) -> SqlResult<String> {
    Ok(serde_json::to_string(value)?)
}
