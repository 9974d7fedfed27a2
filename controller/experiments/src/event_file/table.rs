//! Events in CSV, with any common separator. Titles above the header, empty rows, totals and repeated headers are skipped.

use std::io::{self, Read};
use std::mem::replace;

use csv::{ByteRecord, Reader, ReaderBuilder};
use ombre_language::text::trim;
use serde_json::Value;
use strum::VariantArray;

use super::number::{NumberError, is_ambiguous};
use super::row::{Dialect, Field, FileError, Place, Row, RowError, is_remark};

/// The rows among which the header is looked for.
const TITLES: usize = 50;
/// A last row that is appended. The parser ends an open quote silently at the end of a file, and so swallows it.
const END: &str = "\0end";
/// What databases write for no value.
const NULLS: [&str; 5] = ["", "NULL", "null", "\\N", "#N/A"];

/// Turns CRLF and CR into LF, by which the parser counts lines.
struct LineFeeds<R> {
    inner: R,
    last: u8,
}

struct Header<'d> {
    dialect: &'d Dialect,
    separator: u8,
    names: ByteRecord,
    /// The rank and the position of the columns of all fields, sorted.
    columns: Vec<(usize, usize, Field)>,
}

pub(super) fn read(
    head: &[u8],
    input: impl Read,
    dialect: &Dialect,
    take: &mut dyn FnMut(Place, Row) -> bool,
) -> Result<(), FileError> {
    let (titles, mut header) = Header::find(head, dialect)?;
    let mut rows = reader(
        LineFeeds {
            inner: input,
            last: 0,
        }
        .chain(&b"\n"[..])
        .chain(END.as_bytes()),
        header.separator,
    );
    let mut record = ByteRecord::new();
    for number in 0.. {
        if !rows.read_byte_record(&mut record)? {
            break;
        }
        // The position of a record is before the empty lines above it, so count back from its end.
        let breaks = record
            .as_slice()
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        let line = rows.position().line().saturating_sub(breaks as u64 + 1);
        match record.as_slice().strip_suffix(END.as_bytes()) {
            Some([]) => break,
            Some(_) => return Err(FileError::OpenQuote(line + 1)),
            None if number <= titles || is_blank(&record) || header.is_total(&record) => {}
            None if header.is_repeated(&record) => {
                header = Header::new(record.clone(), header.separator, dialect).checked()?
            }
            None if take(Place::Line(line), header.row(&record)) => {}
            None => break,
        }
    }
    Ok(())
}

impl<'d> Header<'d> {
    /// The first row with the fewest missing fields, and the number of rows above it.
    fn find(head: &[u8], dialect: &'d Dialect) -> Result<(usize, Self), FileError> {
        let candidates = b",;\t|".iter().flat_map(|separator| {
            let rows = reader(head, *separator)
                .into_byte_records()
                .take(TITLES)
                .flatten();
            rows.map(|names| Self::new(names, *separator, dialect))
                .enumerate()
        });
        let (titles, header) = candidates
            .min_by_key(|(titles, header)| (header.missing().count(), *titles))
            .ok_or(FileError::Empty)?;
        Ok((titles, header.checked()?))
    }

    fn new(names: ByteRecord, separator: u8, dialect: &'d Dialect) -> Self {
        let mut columns = Vec::new();
        for (at, name) in names.iter().map(String::from_utf8_lossy).enumerate() {
            // A unit may follow, as in `value (EUR)`.
            let bare = name.split(['(', '[']).next().unwrap_or_default();
            let rank = |field| {
                dialect
                    .rank(field, &name)
                    .or_else(|| dialect.rank(field, bare))
            };
            columns.extend(
                Field::VARIANTS
                    .iter()
                    .filter_map(|field| Some((rank(*field)?, at, *field))),
            );
        }
        columns.sort_by_key(|(rank, _, field)| (*field as u8, *rank));
        Self {
            dialect,
            separator,
            names,
            columns,
        }
    }

    fn checked(self) -> Result<Self, FileError> {
        if let Some(field) = self.missing().next() {
            return Err(FileError::NoColumn(field));
        }
        let mut pairs = self.columns.iter().zip(self.columns.iter().skip(1));
        match pairs.find(|(a, b)| (a.0, a.2) == (b.0, b.2)) {
            Some(((.., field), _)) => Err(FileError::TwoColumns(*field)),
            None => Ok(self),
        }
    }

    fn missing(&self) -> impl Iterator<Item = Field> {
        Field::VARIANTS.iter().copied().filter(|field| {
            self.dialect.requires(*field) && self.positions(*field).next().is_none()
        })
    }

    fn positions(&self, field: Field) -> impl Iterator<Item = usize> {
        self.columns
            .iter()
            .filter(move |(.., other)| *other == field)
            .map(|(_, at, _)| *at)
    }

    /// Whether another file begins here, perhaps with its columns in another order.
    fn is_repeated(&self, record: &ByteRecord) -> bool {
        let mut names = self
            .columns
            .iter()
            .filter_map(|(_, at, _)| self.names.get(*at));
        names.all(|name| {
            record
                .iter()
                .any(|cell| cell.strip_prefix("\u{feff}".as_bytes()).unwrap_or(cell) == name)
        })
    }

    fn is_total(&self, record: &ByteRecord) -> bool {
        let label = record.get(0).unwrap_or_default().trim_ascii();
        ["total", "grand total", "sum"]
            .iter()
            .any(|word| label.eq_ignore_ascii_case(word.as_bytes()))
            && self.row(record).is_err()
    }

    fn row(&self, record: &ByteRecord) -> Row {
        if record
            .iter()
            .skip(self.names.len())
            .any(|cell| !cell.trim_ascii().is_empty())
        {
            return Err(RowError::TooWide.into());
        }
        let parsed = self.dialect.row(|field| self.cell(record, field))?;
        let text = |bytes| unquoted(&String::from_utf8_lossy(bytes)).to_owned();
        self.dialect.check_time(parsed, || {
            self.names.iter().map(text).zip(record.iter().map(text))
        })
    }

    fn cell(&self, record: &ByteRecord, field: Field) -> Result<Value, RowError> {
        for bytes in self.positions(field).filter_map(|at| record.get(at)) {
            let text = unquoted(str::from_utf8(bytes).map_err(|_| RowError::Encoding(field))?);
            // Spreadsheets separate by semicolons where a point marks thousands.
            let may_group = self.separator == b';' && self.dialect.decimal.is_none();
            return match field {
                _ if NULLS.contains(&text) => continue,
                _ if text.contains(['\n', '\r']) => Err(RowError::LineBreak(field)),
                Field::Value if may_group && is_ambiguous(text, '.') => {
                    Err(NumberError::Ambiguous.into())
                }
                Field::Id | Field::Unit | Field::At if is_rounded(text) => {
                    Err(RowError::Rounded(field))
                }
                Field::Id | Field::Unit => Ok(integer(text).unwrap_or(text).into()),
                _ => Ok(text.into()),
            };
        }
        // In a file with times, a missing one is not the time of the import.
        let is_needed = field == Field::At && self.positions(field).next().is_some();
        if is_needed {
            Err(RowError::Missing(field))
        } else {
            Ok(Value::Null)
        }
    }
}

fn reader<R: Read>(input: R, separator: u8) -> Reader<R> {
    ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(input)
}

impl<R: Read> Read for LineFeeds<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.inner.read(buffer)?;
            let bytes = buffer
                .iter()
                .take(length)
                .copied()
                .filter(|byte| (replace(&mut self.last, *byte), *byte) != (b'\r', b'\n'));
            let bytes: Vec<_> = bytes
                .map(|byte| if byte == b'\r' { b'\n' } else { byte })
                .collect();
            if length == 0 || !bytes.is_empty() {
                return bytes.as_slice().read(buffer);
            }
        }
    }
}

fn is_blank(record: &ByteRecord) -> bool {
    let text = String::from_utf8_lossy(record.as_slice());
    matches!(trim(&text), "" | "\x1a") || is_remark(record.as_slice()) && record.len() == 1
}

/// Without the quotes that follow a space, or that keep a spreadsheet from reading `="007"` as a number.
fn unquoted(cell: &str) -> &str {
    let cell = trim(cell);
    let opened = cell.strip_prefix("=\"").or_else(|| cell.strip_prefix('"'));
    opened
        .and_then(|rest| rest.strip_suffix('"'))
        .unwrap_or(cell)
}

fn is_rounded(text: &str) -> bool {
    (text.contains("E+") || text.contains("e+")) && text.replace(',', ".").parse::<f64>().is_ok()
}

/// Data frames write the integers of a column with gaps as `123.0`.
fn integer(text: &str) -> Option<&str> {
    text.strip_suffix(".0")
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
}
