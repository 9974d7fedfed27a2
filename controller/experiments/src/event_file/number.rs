//! Amounts as people write them: `59.90`, `1.234,50 €`, `($12.00)`.

use ombre_analysis::MAX_VALUE;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

/// The decimal separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Decimal {
    /// As in 1,234.50.
    Point,
    /// As in 1.234,50.
    Comma,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    #[error("is not a number: write it like `1234.5`")]
    Invalid,
    #[error(
        "has a separator that may mark decimals or thousands: set the option `decimal` to `point` or `comma`"
    )]
    Ambiguous,
    #[error("must be between -{MAX_VALUE:e} and {MAX_VALUE:e}")]
    Range,
}

pub(super) fn read(value: &Value, decimal: Option<Decimal>) -> Result<Option<f64>, NumberError> {
    let number = match value {
        Value::Null => return Ok(None),
        Value::String(text) if text.trim().is_empty() => return Ok(None),
        Value::String(text) if decimal.is_none() && is_ambiguous(text, ',') => {
            return Err(NumberError::Ambiguous);
        }
        Value::String(text) => parse(text, decimal),
        other => other.as_f64(),
    };
    let number = number.ok_or(NumberError::Invalid)?;
    (number.abs() <= MAX_VALUE)
        .then_some(Some(number))
        .ok_or(NumberError::Range)
}

/// Whether it is like `1,234`, with this separator.
pub(super) fn is_ambiguous(text: &str, separator: char) -> bool {
    let digits = text.trim_matches(|letter: char| !letter.is_ascii_digit());
    digits.matches(separator).count() == 1 && is_grouped(digits, &[separator])
}

fn parse(text: &str, decimal: Option<Decimal>) -> Option<f64> {
    let is_affix = |letter: char| !letter.is_ascii_digit() && !matches!(letter, '.' | ',');
    let digits = text.trim_matches(is_affix);
    let sign = sign(&text.replacen(digits, " ", 1))?;
    let last = digits
        .chars()
        .rfind(|letter| matches!(letter, '.' | ','))
        .unwrap_or('.');
    let has_comma = decimal.map_or_else(
        || (last == ',') != (digits.matches(last).count() > 1),
        |decimal| decimal == Decimal::Comma,
    );
    let (point, thousands) = if has_comma { (',', '.') } else { ('.', ',') };
    let separators = [thousands, ' ', '\u{a0}', '\u{202f}', '\'', '’'];
    let whole = digits.split(point).next()?;
    if whole.contains(separators) && !is_grouped(whole, &separators) {
        return None;
    }
    let fraction = digits.strip_prefix(whole)?.replace(point, ".");
    Some(
        sign * (whole.replace(separators, "") + &fraction)
            .parse::<f64>()
            .ok()?,
    )
}

/// The sign that the text around the digits gives, which may also name a currency.
fn sign(affixes: &str) -> Option<f64> {
    let is_mark = |letter: &char| "+-−()".contains(*letter);
    let rest: String = affixes
        .chars()
        .filter(|letter| !is_mark(letter) && !"$€£¥₹".contains(*letter))
        .collect();
    let code = rest.trim();
    let is_currency =
        code.is_empty() || code.len() == 3 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    match affixes.chars().filter(is_mark).collect::<String>().as_str() {
        "" | "+" if is_currency => Some(1.0),
        "-" | "−" | "()" if is_currency => Some(-1.0),
        _ => None,
    }
}

/// Whether it is an integer in groups of thousands, or of lakhs.
fn is_grouped(text: &str, separators: &[char]) -> bool {
    let groups: Vec<_> = text.split(separators).collect();
    let is_digits = groups.iter().all(|group| {
        (1..=3).contains(&group.len()) && group.bytes().all(|byte| byte.is_ascii_digit())
    });
    is_digits && !text.starts_with('0') && groups.last().is_some_and(|last| last.len() == 3)
}
