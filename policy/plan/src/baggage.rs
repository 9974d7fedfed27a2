//! W3C baggage: reads one member, and merges ombre's member into the list of a request.
//! Other members stay byte for byte, within the limits of the W3C recommendation, section 3.3.2.

use crate::path::Decoded;

/// The most members that a list may have.
const MAX_MEMBERS: usize = 64;
/// The longest list in bytes, commas included.
const MAX_BYTES: usize = 8192;
/// A context makes no list longer than this. Servers such as Gunicorn refuse a header line of about 8 KiB.
const MAX_GROWN_BYTES: usize = MAX_BYTES - 64;

/// A key that ombre owns, with its value. Without a value, the member is only removed.
pub(crate) type OwnMember<'a> = (&'a [u8], Option<&'a [u8]>);

/// The value of the first member with this key, still percent-encoded, without its properties.
#[must_use]
pub fn get<'a>(value: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    members(value).find_map(|member| {
        let (found, value) = split_member(member)?;
        (found == key).then_some(value)
    })
}

/// The number of members that a propagator may read as `key`, in the values of all `baggage` headers.
pub(crate) fn count_spellings<'a>(values: impl Iterator<Item = &'a [u8]>, key: &[u8]) -> usize {
    values
        .flat_map(members)
        .filter(|member| is_spelling_of(member, key))
        .count()
}

/// Replaces the content of `out` by one list: first the member `key=value`, then the others in their order.
///
/// `existing` are the values of all `baggage` headers of the request. Their members with any spelling of the key are
/// left out. The new member comes first, because the limits cut the list at its end.
/// `key` and `value` must be short, and percent-encoded where needed; a color never needs it.
pub fn merge<'a>(
    existing: impl Iterator<Item = &'a [u8]>,
    key: &[u8],
    value: &[u8],
    out: &mut Vec<u8>,
) {
    merge_all(existing, &[(key, Some(value))], MAX_BYTES, out);
}

/// [`merge`] for several members, within `max_bytes`. Returns whether any of the others did not fit.
pub(crate) fn merge_all<'a>(
    existing: impl Iterator<Item = &'a [u8]>,
    own: &[OwnMember<'_>],
    max_bytes: usize,
    out: &mut Vec<u8>,
) -> bool {
    out.clear();
    let mut count = 0;
    for (key, value) in own {
        if let Some(value) = value {
            append(out, &[key, b"=", value]);
            count += 1;
        }
    }
    for member in existing.flat_map(members) {
        if own.iter().any(|(key, _)| is_spelling_of(member, key)) {
            continue;
        }
        // Not only this member is dropped but all after it, so that the list has no gaps.
        if count == MAX_MEMBERS || out.len() + 1 + member.len() > max_bytes {
            return true;
        }
        append(out, &[member]);
        count += 1;
    }
    false
}

/// The longest list that a server will accept if it accepts these headers.
pub(crate) fn safe_length<'a>(existing: impl Iterator<Item = &'a [u8]>) -> usize {
    let longest = existing.map(<[u8]>::len).max().unwrap_or_default();
    longest.clamp(MAX_GROWN_BYTES, MAX_BYTES)
}

fn append(list: &mut Vec<u8>, member: &[&[u8]]) {
    if !list.is_empty() {
        list.push(b',');
    }
    for piece in member {
        list.extend_from_slice(piece);
    }
}

/// Whether a propagator may forward this member under `key`.
///
/// The recommendation compares keys byte for byte. OpenTelemetry's propagators, depending on language and version,
/// percent-decode them, read `+` as a space, strip Unicode whitespace and convert them to lower case. The next hop would
/// then trust a member that this hop never saw.
fn is_spelling_of(member: &[u8], key: &[u8]) -> bool {
    let Some((sent, _)) = split_member(member) else {
        return false;
    };
    let normalized = Decoded { rest: sent }
        .filter(|byte| byte.is_ascii_graphic() && *byte != b'+')
        .map(|byte| byte.to_ascii_lowercase());
    sent == key || normalized.eq(key.iter().copied())
}

/// The members of one header value, without empty ones, which clients send although the grammar forbids it.
fn members(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value
        .split(|&byte| byte == b',')
        .map(<[u8]>::trim_ascii)
        .filter(|member| !member.is_empty())
}

/// Key and value of a member; `None` without `=`.
fn split_member(member: &[u8]) -> Option<(&[u8], &[u8])> {
    let pair = member.split(|&byte| byte == b';').next()?;
    let at = pair.iter().position(|&byte| byte == b'=')?;
    let (key, value) = pair.split_at_checked(at)?;
    Some((key.trim_ascii(), value.strip_prefix(b"=")?.trim_ascii()))
}

#[cfg(test)]
mod tests;
