//! One event: the names of its fields, and their values.

use std::{fmt, io};

use ombre_language::text::trim;
use ombre_plan::hash::is_unit;
use serde::Serialize;
use serde_json::Value;
use strum::{Display, EnumString, VariantArray};

use super::number::{self, Decimal, NumberError};
use super::time::{Clock, TimeError};

/// As the column of `at`, it says that the events happened now.
const NOW: &str = "now";

/// The fields of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum Field {
    Id,
    Event,
    Unit,
    Value,
    At,
    InsertId,
}

/// What the sender says about a file.
#[derive(Clone, Debug, Default)]
pub struct Dialect {
    pub clock: Clock,
    pub decimal: Option<Decimal>,
    /// Columns that replace the usual names.
    pub columns: Vec<(Field, String)>,
    /// The name of events without one.
    pub event: Option<String>,
    /// Whether rows only name events, as for a deletion.
    pub ids_only: bool,
    /// Whether JSON is an export too, and not the live events of an application.
    pub is_export: bool,
}

/// A valid row.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Parsed {
    pub id: String,
    /// The key by which analytics tools deduplicate. Beside it, `id` may be a counter or a product.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) insert_id: Option<String>,
    pub event: String,
    /// May be empty if rows only name events.
    pub unit: String,
    pub value: Option<f64>,
    /// The last millisecond that its time can mean.
    pub at: Option<u64>,
}

/// A row that is not valid, and the name of its event if that is readable.
#[derive(Debug)]
pub struct Invalid {
    pub event: Option<String>,
    pub error: RowError,
}

pub type Row = Result<Parsed, Invalid>;

/// Where a row is, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Line(u64),
    Item(u64),
}

/// Why a row is not an event.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    #[error("expected an object with `id`, `event` and `unit`")]
    NoObject,
    #[error("{0}")]
    Json(#[from] serde_json::Error),
    #[error("missing field `{0}`")]
    Missing(Field),
    #[error("`{0}` must be a string of 1 to 256 bytes, or an integer")]
    NoId(Field),
    #[error("`{0}` was rounded to scientific notation: export the column as text")]
    Rounded(Field),
    #[error("`{0}` is not UTF-8: save the file as UTF-8")]
    Encoding(Field),
    #[error("`{0}` has a line break: look for a stray quote")]
    LineBreak(Field),
    #[error("it has more cells than the header: quote values that contain the separator")]
    TooWide,
    #[error("`value` {0}")]
    Value(#[from] NumberError),
    #[error("`at` {0}")]
    Time(#[from] TimeError),
    #[error(
        "it has no `at`, but `{0}` may be its time: name the column with `--column 'at={0}'` (in the API, `time-column`), or give `now` as the name to use the current time"
    )]
    UnnamedTime(String),
}

/// Why the rest of a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("it is empty")]
    Empty,
    #[error("it is compressed or binary: decompress it, or save it as CSV")]
    Binary,
    #[error("it has neither the list `events` nor the fields of an event")]
    NoEvents,
    #[error(
        "it has no column for `{0}`: add it to the header, or pass `--column {0}=NAME` to `ombre experiment import`"
    )]
    NoColumn(Field),
    #[error("two columns have the same name for `{0}`: rename one")]
    TwoColumns(Field),
    #[error("line {0}: a quote is not closed")]
    OpenQuote(u64),
    #[error("{0}: {1}")]
    Row(Place, RowError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Csv(#[from] csv::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Field {
    /// Its own name, then those of common exports, without case and punctuation.
    const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Id => &["id", "eventid", "messageid", "insertid", "uuid"],
            Self::Event => &["event", "eventname", "eventtype"],
            Self::Unit => &["unit", "userid", "distinctid", "anonymousid"],
            Self::Value => &["value"],
            Self::InsertId => &["insertid"],
            Self::At => &[
                "at",
                "timestamp",
                "eventtimestamp",
                "eventtime",
                "occurredat",
                "createdat",
                "datetime",
                "time",
                "ts",
                "date",
            ],
        }
    }
}

impl Dialect {
    /// How well a column or key fits a field; 0 is best.
    pub(super) fn rank(&self, field: Field, name: &str) -> Option<usize> {
        let is_same = |known: &str| letters(known).eq(letters(name));
        match self.column(field) {
            Some(chosen) => is_same(chosen).then_some(0),
            None if field == Field::InsertId && self.column(Field::Id).is_some() => None,
            None => field.names().iter().position(|known| is_same(known)),
        }
    }

    pub(super) fn column(&self, field: Field) -> Option<&str> {
        self.columns
            .iter()
            .find(|(other, _)| *other == field)
            .map(|(_, name)| name.as_str())
    }

    pub(super) fn requires(&self, field: Field) -> bool {
        self.column(field).is_some_and(|name| name != NOW)
            || match field {
                Field::Id => true,
                Field::Event => self.event.is_none(),
                Field::Unit => !self.ids_only,
                Field::Value | Field::At | Field::InsertId => false,
            }
    }

    /// Reads a row from its fields, which are null where absent.
    pub(super) fn row(&self, get: impl Fn(Field) -> Result<Value, RowError>) -> Row {
        let event = match (get(Field::Event)?, &self.event) {
            (Value::Null, Some(default)) => default.clone(),
            (value, _) => identifier(Field::Event, value)?,
        };
        self.fields(&event, get).map_err(|error| Invalid {
            event: Some(event),
            error,
        })
    }

    /// Refuses a row without a time if one of its other cells, each a name and a value, seems to hold one.
    pub(super) fn check_time<I: Iterator<Item = (String, String)>>(
        &self,
        parsed: Parsed,
        cells: impl FnOnce() -> I,
    ) -> Row {
        if parsed.at.is_some() || self.ids_only || self.column(Field::At).is_some() {
            return Ok(parsed);
        }
        let is_read = |name: &str| {
            Field::VARIANTS
                .iter()
                .any(|field| self.rank(*field, name).is_some())
        };
        match cells().find(|(name, value)| !is_read(name) && self.clock.resembles(name, value)) {
            Some((name, _)) => Err(RowError::UnnamedTime(name).into()),
            None => Ok(parsed),
        }
    }

    fn fields(
        &self,
        event: &str,
        get: impl Fn(Field) -> Result<Value, RowError>,
    ) -> Result<Parsed, RowError> {
        let id = identifier(Field::Id, get(Field::Id)?)?;
        let optional = |field| match get(field)? {
            value if value.is_null() || value == "" => Ok(None),
            value => identifier(field, value).map(Some),
        };
        let mut parsed = Parsed {
            insert_id: optional(Field::InsertId).ok().flatten(),
            id,
            event: event.to_owned(),
            unit: String::new(),
            value: None,
            at: None,
        };
        if self.ids_only {
            parsed.unit = optional(Field::Unit)?.unwrap_or_default();
        } else {
            parsed.unit = identifier(Field::Unit, get(Field::Unit)?)?;
            parsed.value = number::read(&get(Field::Value)?, self.decimal)?;
            parsed.at = self.clock.read(&get(Field::At)?)?;
            if parsed.at.is_none() && self.requires(Field::At) {
                return Err(RowError::Missing(Field::At));
            }
        }
        Ok(parsed)
    }
}

impl From<RowError> for Invalid {
    fn from(error: RowError) -> Self {
        Self { event: None, error }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::Item(number) => write!(f, "event {number}"),
        }
    }
}

/// Whether a line is a comment or a Markdown fence.
pub(super) fn is_remark(line: &[u8]) -> bool {
    ["# ", "//", "```"]
        .iter()
        .any(|mark| line.starts_with(mark.as_bytes()))
}

/// The id that a JSON value stands for, as a header would carry it.
pub fn unit_text(value: Value) -> Option<String> {
    let text = match value {
        Value::String(text) => text,
        Value::Number(number) if !number.is_f64() => number.to_string(),
        _ => return None,
    };
    is_unit(text.as_bytes()).then_some(text)
}

/// An `id` keeps its spaces, because stored events are found by it.
fn identifier(field: Field, value: Value) -> Result<String, RowError> {
    let value = match value {
        Value::Null => return Err(RowError::Missing(field)),
        Value::String(text) if field != Field::Id => trim(&text).into(),
        other => other,
    };
    unit_text(value).ok_or(RowError::NoId(field))
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars()
        .filter(|letter| letter.is_alphanumeric())
        .map(|letter| letter.to_ascii_lowercase())
}
