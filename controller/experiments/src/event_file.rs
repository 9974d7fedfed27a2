//! Reads events as applications post them and as warehouses and spreadsheets export them: JSON, NDJSON or CSV, in UTF-8
//! or UTF-16, of any size. What is ambiguous is refused with its cause. No message repeats a value, which may be an id.

mod json;
mod number;
pub mod row;
mod table;
mod time;

use std::cell::Cell;
use std::io::{self, BufReader, Cursor, Read};

use ombre_language::text::decoding;

pub use number::Decimal;
use row::{Dialect, FileError, Invalid, Place, Row, RowError, is_remark};
pub use time::{Clock, Zone};

/// How much is read to find the format and the header.
const HEAD: u64 = 64 << 10;
/// The most bytes between two rows.
const MAX_ROW: usize = 4 << 20;

/// Fails when a row does not end.
struct Bounded<'a, R> {
    inner: R,
    since_row: &'a Cell<usize>,
}

/// Hands over each row with its place, until `take` returns false.
pub fn read(
    input: impl Read,
    dialect: &Dialect,
    mut take: impl FnMut(Place, Row) -> bool,
) -> Result<(), FileError> {
    let (mut input, mut head) = (decoding(input)?, Vec::new());
    input.by_ref().take(HEAD).read_to_end(&mut head)?;
    // Blanked, so that lines keep their numbers.
    let lines = head.split_mut(|byte| matches!(byte, b'\n' | b'\r'));
    lines
        .take_while(|line| line.is_empty() || is_remark(line) && !line.contains(&b','))
        .for_each(|line| line.fill(b' '));
    let since_row = Cell::new(0);
    let whole = BufReader::new(Bounded {
        inner: Cursor::new(&head).chain(input),
        since_row: &since_row,
    });
    let mut outcome = Ok(());
    let mut take = |place, row| {
        since_row.set(0);
        if let Err(Invalid {
            error: error @ RowError::UnnamedTime(_),
            ..
        }) = row
        {
            outcome = Err(FileError::Row(place, error));
            return false;
        }
        take(place, row)
    };
    match head.trim_ascii_start() {
        [] => Err(FileError::Empty),
        [0x1f, 0x8b, ..]
        | [b'P', b'K', 3, 4, ..]
        | [b'P', b'A', b'R', b'1', ..]
        | [0xd0, 0xcf, ..] => Err(FileError::Binary),
        start @ [b'{' | b'[', ..] => json::read(start, whole, dialect, &mut take),
        _ => table::read(&head, whole, dialect, &mut take),
    }?;
    outcome
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.since_row.update(|read| read + length);
        if self.since_row.get() > MAX_ROW {
            return Err(io::Error::other(
                "a row is longer than 4 MiB: look for a quote or bracket that is not closed",
            ));
        }
        Ok(length)
    }
}

#[cfg(test)]
mod tests;
