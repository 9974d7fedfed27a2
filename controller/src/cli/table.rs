//! Turns JSON answers of the controller into tables for a terminal.

use console::{Alignment, measure_text_width, pad_str};
pub(super) use ombre_api::timestamp::moment;
use ombre_api::timestamp::span;
use ombre_release::duration::Moment;
use ombre_runtime::terminal::escaped;
use serde_json::Value;

/// Stands for a value that is absent.
pub(super) const NOTHING: &str = "-";

/// JSON without its punctuation: `fired: outage` for `{"fired":"outage"}`.
pub(super) fn plain(value: &Value) -> String {
    match value {
        Value::Null => NOTHING.to_owned(),
        Value::String(text) => escaped(text).into_owned(),
        Value::Number(number) => match number.as_f64() {
            // `0.5`, not `0.5000`.
            Some(float) if !number.is_u64() => {
                let text = format!("{float:.4}");
                text.trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            _ => number.to_string(),
        },
        Value::Bool(yes) => yes.to_string(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        Value::Object(fields) => {
            let pairs = fields
                .iter()
                .map(|(name, value)| format!("{name}: {}", plain(value)));
            pairs.collect::<Vec<_>>().join(", ")
        }
    }
}

/// A value that may be missing.
pub(super) fn optional(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NOTHING.to_owned(), |value| value.to_string())
}

/// How long ago something was.
pub(super) fn age(since: Option<Moment>, now: Moment) -> String {
    optional(since.map(|at| span(now.since(at))))
}

/// A table below its headings, without a line break at the end.
pub(super) fn headed<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows = Vec::from_iter([headings.map(str::to_owned)].into_iter().chain(rows));
    table(&rows).trim_end().to_owned()
}

/// Rows with columns as wide as their widest field.
pub(super) fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let mut widths = [0; N];
    for row in rows {
        for (width, field) in widths.iter_mut().zip(row) {
            *width = (*width).max(measure_text_width(&escaped(field)));
        }
    }
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (width, field) in widths.iter().zip(row) {
            line += &pad_str(&escaped(field), *width, Alignment::Left, None);
            line += "  ";
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_keep_the_columns() {
        let rows =
            [["灰度", "a"], ["shop", "b"], ["e\u{301}", "c"]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&rows), "灰度  a\nshop  b\ne\u{301}     c\n");
    }
}
