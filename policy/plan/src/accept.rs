//! Content negotiation: which version the media types of a request ask for.
//! Media ranges and weights follow RFC 9110, section 12.5.1.

use crate::version::{RequestedVersion, digits};
use crate::vocabulary::MediaTypes;

/// The version that the given values of `Accept` or `Content-Type` prefer among those for which `is_served` is true.
/// When none of them is, the version that they prefer; `None` when they name none.
///
/// A range names a version as `application/vnd.<vendor>.v2+json`, `application/vnd.<vendor>.v2.3+json`,
/// `application/vnd.<vendor>.v2.raw+json`, `application/vnd.<vendor>+v1` or `application/vnd.<vendor>+v1+json`, in any
/// case, if `types` has the vendor; or by the parameter of `types`. Types of other vendors, such as
/// `application/vnd.docker.distribution.manifest.v2+json`, have versions of their own.
/// The highest weight wins, ties go to the first in header order. A range of weight 0 is excluded.
/// A range with a malformed weight is ignored, because the weight may have been meant as 0.
/// So are ranges that name no version, such as `*/*`.
pub fn negotiate<'a>(
    values: impl Iterator<Item = &'a [u8]>,
    types: &MediaTypes,
    mut is_served: impl FnMut(RequestedVersion) -> bool,
) -> Option<RequestedVersion> {
    let mut best = None;
    for range in values.flat_map(|value| split_unquoted(value, b',')) {
        let Some((version, weight)) = read_range(range, types) else {
            continue;
        };
        let rank = (is_served(version), weight);
        if best.is_none_or(|(_, highest)| rank > highest) {
            best = Some((version, rank));
        }
    }
    best.map(|(version, _)| version)
}

/// Whether the client also takes something without a version, such as `*/*`.
pub(crate) fn takes_any_version<'a>(
    mut values: impl Iterator<Item = &'a [u8]>,
    types: &MediaTypes,
) -> bool {
    let is_open = |range: &[u8]| {
        !range.is_empty() && version_of(range, types).is_none() && weight_of(range).is_some()
    };
    values.any(|value| split_unquoted(value, b',').any(is_open))
}

/// Whether a value may name a version, so that most values need not be parsed: without `/v` no vendor does.
pub(crate) fn may_name_version(value: &[u8], types: &MediaTypes) -> bool {
    if types.parameter.is_some() {
        return true;
    }
    let mut found = memchr::memchr2_iter(b'v', b'V', value);
    found.any(|at| at.checked_sub(1).and_then(|before| value.get(before)) == Some(&b'/'))
}

/// The parts of a header value, split at separators outside quoted strings.
fn split_unquoted(value: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let (mut quoted, mut escaped) = (false, false);
    let parts = value.split(move |&byte| {
        if escaped {
            escaped = false;
        } else if byte == b'"' {
            quoted = !quoted;
        } else if quoted && byte == b'\\' {
            escaped = true;
        } else {
            return !quoted && byte == separator;
        }
        false
    });
    parts.map(<[u8]>::trim_ascii)
}

/// The version of a range and its weight in thousandths. `None` for a range without a version, and for one that the client
/// does not accept.
fn read_range(range: &[u8], types: &MediaTypes) -> Option<(RequestedVersion, u32)> {
    // First, because most ranges name no version and need no more parsing.
    let version = version_of(range, types)?;
    Some((version, weight_of(range)?))
}

fn version_of(range: &[u8], types: &MediaTypes) -> Option<RequestedVersion> {
    let version = named_version(split_unquoted(range, b';').next()?, &types.vendors);
    let by_parameter = || {
        let name = types.parameter.as_deref()?;
        split_unquoted(range, b';')
            .skip(1)
            .find_map(|part| parameter(part, name))
    };
    version.or_else(by_parameter)
}

/// In thousandths. `None` when it is 0 or no weight.
fn weight_of(range: &[u8]) -> Option<u32> {
    let mut parameters = split_unquoted(range, b';').skip(1);
    let weight = parameters.find_map(|parameter| match parameter {
        [b'q' | b'Q', b'=', weight @ ..] => Some(read_weight(weight)),
        _ => None,
    });
    weight.unwrap_or(Some(1000)).filter(|weight| *weight > 0)
}

/// A weight in thousandths: `0` or `1`, with at most three decimals, at most 1.
fn read_weight(weight: &[u8]) -> Option<u32> {
    let (whole, decimals) = match weight {
        [whole] => (whole, &[][..]),
        [whole, b'.', decimals @ ..] if decimals.len() <= 3 => (whole, decimals),
        _ => return None,
    };
    let decimal = |at| decimals.get(at).copied().unwrap_or(b'0');
    digits(&[*whole, decimal(0), decimal(1), decimal(2)]).filter(|weight| *weight <= 1000)
}

/// The version in `name=2` or `name="2"`; the case of names does not matter.
fn parameter(part: &[u8], name: &str) -> Option<RequestedVersion> {
    let (found, value) = part.split_at_checked(name.len())?;
    let value = value.strip_prefix(b"=")?;
    let quoted = value
        .strip_prefix(b"\"")
        .and_then(|it| it.strip_suffix(b"\""));
    let version = RequestedVersion::parse(quoted.unwrap_or(value));
    version.filter(|_| found.eq_ignore_ascii_case(name.as_bytes()))
}

/// The version in a media type of one of these vendors: a label of its dotted name after the first, else a suffix.
fn named_version(media_type: &[u8], vendors: &[String]) -> Option<RequestedVersion> {
    const PREFIX: &[u8] = b"application/vnd.";
    let (prefix, subtype) = media_type.split_at_checked(PREFIX.len())?;
    if !prefix.eq_ignore_ascii_case(PREFIX) {
        return None;
    }
    let mut suffixes = subtype.split(|&byte| byte == b'+');
    let name = suffixes.next()?;
    let mut labels = name.split(|&byte| byte == b'.');
    let mut vendor = labels.next()?.len();
    if vendor == 0 {
        return None;
    }
    let major = labels.find_map(|label| match label {
        [b'v' | b'V', major @ ..] if let Some(major) = digits(major) => Some(major),
        _ => {
            vendor += 1 + label.len();
            None
        }
    });
    let vendor = name.get(..vendor)?;
    let is_known = |known: &String| known == "*" || known.as_bytes().eq_ignore_ascii_case(vendor);
    if !vendors.iter().any(is_known) {
        return None;
    }
    if let Some(major) = major {
        // A label of digits after the major is the minor; `v2.raw` has none.
        let is_number = |label: &&[u8]| !label.is_empty() && label.iter().all(u8::is_ascii_digit);
        let minor = match labels.next().filter(is_number) {
            Some(minor) => Some(digits(minor)?),
            None => None,
        };
        return Some(RequestedVersion { major, minor });
    }
    let mut versions = suffixes.filter(|suffix| matches!(suffix, [b'v' | b'V', ..]));
    versions.find_map(RequestedVersion::parse)
}

#[cfg(test)]
mod tests;
