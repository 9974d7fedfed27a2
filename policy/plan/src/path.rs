//! A path in segments: as routes match it, and as servers may read it. Servers differ in this, so what is off
//! must be off in each of their readings.

use arrayvec::ArrayVec;

/// One more than a template may have, so that a longer path matches no template.
const MAX_SEGMENTS: usize = 33;
/// The longest static segment that is compared without regard to case.
const MAX_FOLDED: usize = 255;

/// Percent-decoded segments.
pub(crate) type Segments<'a> = ArrayVec<&'a [u8], MAX_SEGMENTS>;

/// Fills in the segments that routes match, and returns whether every server reads the same ones. Slashes in a row
/// count as one, and the parameters after a `;` do not count. A `%2F` stays inside its segment, and an invalid
/// escape stays unchanged.
pub(crate) fn split<'a>(
    path: &'a [u8],
    decoded: &'a mut Vec<u8>,
    segments: &mut Segments<'a>,
) -> bool {
    let path = path.strip_prefix(b"/").unwrap_or(path);
    let mut is_plain = true;
    // One pass over the bytes, because every request needs it.
    let mut pieces = path.split(|byte| {
        is_plain &= !matches!(byte, b'%' | b';' | b'\\');
        *byte == b'/'
    });
    let _ = pieces.try_for_each(|piece| segments.try_push(piece));
    let inner = segments.iter().rev().skip(1);
    is_plain &= !segments.is_full()
        && inner.fold(true, |plain, segment| plain & !segment.is_empty())
        && !segments.iter().any(|segment| is_dots(segment));
    if !is_plain {
        *segments = decode(path, decoded);
    }
    is_plain
}

#[cold]
fn decode<'a>(path: &[u8], decoded: &'a mut Vec<u8>) -> Segments<'a> {
    decoded.clear();
    let mut ends = ArrayVec::<usize, MAX_SEGMENTS>::new();
    let mut names = path.split(is_slash).map(without_parameters).peekable();
    while let Some(name) = names.next() {
        if !is_blank(name) {
            decoded.extend(Decoded { rest: name });
        } else if names.peek().is_some() {
            continue;
        }
        if ends.try_push(decoded.len()).is_err() {
            break;
        }
    }
    let text: &'a [u8] = decoded;
    let mut start = 0;
    let segment = |end| text.get(std::mem::replace(&mut start, end)..end);
    ends.into_iter().filter_map(segment).collect()
}

/// How a server reads a path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    /// It removes the parameters of each segment before it decodes the path.
    cuts_parameters: bool,
    /// It splits the path at `%2F`.
    splits_at_slash: bool,
    /// It splits the path at `%5C`.
    splits_at_backslash: bool,
    /// It ignores parameters and blanks that were escaped.
    tidies_decoded: bool,
}

impl Reading {
    /// The one that finds each `..` that any of them finds.
    pub(crate) const LOOSE: Self = Self {
        cuts_parameters: false,
        splits_at_slash: true,
        splits_at_backslash: true,
        tidies_decoded: true,
    };

    /// Every combination, first `LOOSE`.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..16).map(|bits: u8| Self {
            cuts_parameters: bits & 4 != 0,
            splits_at_slash: bits & 2 == 0,
            splits_at_backslash: bits & 8 == 0,
            tidies_decoded: bits & 1 == 0,
        })
    }

    /// The segments, with every `..` resolved, and whether there was one. Envoy has resolved those that it saw.
    pub(crate) fn segments<'a>(self, path: &[u8], text: &'a mut Vec<u8>) -> (Segments<'a>, bool) {
        // No path has a zero: Envoy refuses it.
        const END: u8 = 0;
        text.clear();
        for piece in path.split(is_slash) {
            let cut = self.cuts_parameters;
            let rest = if cut {
                without_parameters(piece)
            } else {
                piece
            };
            text.extend(Decoded { rest }.map(|byte| match byte {
                b'/' if self.splits_at_slash => END,
                b'\\' if self.splits_at_backslash => END,
                byte => byte,
            }));
            text.push(END);
        }
        text.pop();
        let text: &'a [u8] = text;
        let mut segments = Segments::new();
        let (mut has_dots, mut ends_with_slash) = (false, false);
        for mut name in text.split(|byte| *byte == END) {
            if self.tidies_decoded {
                name = without_parameters(name).trim_ascii();
            }
            ends_with_slash = name.is_empty() || is_dots(name);
            if name == b".." {
                has_dots = true;
                segments.pop();
            } else if !ends_with_slash {
                let _ = segments.try_push(name);
            }
        }
        if ends_with_slash {
            let _ = segments.try_push(b"");
        }
        (segments, has_dots)
    }
}

/// What follows `//name`, which some URL parsers take for a host.
pub(crate) fn behind_host(path: &[u8]) -> Option<&[u8]> {
    let [_, b'/' | b'\\', rest @ ..] = path else {
        return None;
    };
    let host = rest.get(rest.iter().position(|byte| !is_slash(byte))?..)?;
    host.get(host.iter().position(is_slash).unwrap_or(host.len())..)
}

/// What comes after this many segments, as the client sent it.
pub(crate) fn after(path: &[u8], count: u8) -> &[u8] {
    let mut rest = path.strip_prefix(b"/").unwrap_or(path);
    let mut left = count;
    while left > 0 && !rest.is_empty() {
        let end = rest.iter().position(is_slash).unwrap_or(rest.len());
        let (piece, behind) = rest.split_at_checked(end).unwrap_or_default();
        left -= u8::from(!is_blank(without_parameters(piece)));
        rest = behind.get(1..).unwrap_or_default();
    }
    rest
}

/// The segment after this many others, as the client sent it.
pub(crate) fn segment(path: &[u8], before: u8) -> &[u8] {
    let mut pieces = after(path, before).split(is_slash);
    let segment = pieces.find(|piece| !is_blank(without_parameters(piece)));
    segment.unwrap_or_default()
}

/// A segment without what some servers ignore: blanks around it and dots at its end.
pub(crate) fn trimmed(segment: &[u8]) -> &[u8] {
    let mut segment = segment.trim_ascii();
    while let Some(shorter) = segment.strip_suffix(b".") {
        segment = shorter.trim_ascii_end();
    }
    segment
}

/// The same in lower case; empty if it is too long.
pub(crate) fn folded(segment: &[u8]) -> ArrayVec<u8, MAX_FOLDED> {
    let mut folded = ArrayVec::new();
    let _ = folded.try_extend_from_slice(trimmed(segment));
    folded.make_ascii_lowercase();
    folded
}

/// Envoy turns `\` into `/`, as browsers do.
fn is_slash(byte: &u8) -> bool {
    matches!(byte, b'/' | b'\\')
}

fn is_dots(segment: &[u8]) -> bool {
    matches!(segment, b"." | b"..")
}

/// Whether a name between two slashes is no segment: `/a//./b` is `/a/b`.
fn is_blank(name: &[u8]) -> bool {
    name.is_empty() || Decoded { rest: name }.eq(*b".")
}

fn without_parameters(piece: &[u8]) -> &[u8] {
    let mut parts = piece.split(|byte| *byte == b';');
    parts.next().unwrap_or_default()
}

/// Percent-decodes bytes, once.
pub(crate) struct Decoded<'a> {
    pub(crate) rest: &'a [u8],
}

impl Iterator for Decoded<'_> {
    type Item = u8;

    fn next(&mut self) -> Option<u8> {
        if let [b'%', high, low, rest @ ..] = self.rest
            && let (Some(high), Some(low)) = (hex(*high), hex(*low))
        {
            self.rest = rest;
            return Some(high << 4 | low);
        }
        let (byte, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*byte)
    }
}

fn hex(digit: u8) -> Option<u8> {
    let value = char::from(digit).to_digit(16)?;
    u8::try_from(value).ok()
}

#[cfg(test)]
mod tests;
