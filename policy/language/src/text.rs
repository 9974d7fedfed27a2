//! Turns the bytes of a file that a person saved into text, and finds the lines that count. Every reader of such a file
//! begins here.

use std::io::{self, Cursor, Read};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Bytes that are not text. The messages quote no text, because the file may hold a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum DecodeError {
    #[error("not UTF-8 text: line {line} has a byte {byte:#04x}; save it as UTF-8")]
    Utf8 { line: u64, byte: u8 },
    #[error(
        "begins like UTF-16 text, but is cut off or goes on in another encoding; save it as UTF-8"
    )]
    Utf16,
    #[error("is UTF-32 text; save it as UTF-8")]
    Utf32,
    #[error(
        "not text: line {line} has a zero byte, as when UTF-16 is appended to UTF-8; save it as UTF-8"
    )]
    Zero { line: u64 },
}

impl DecodeError {
    /// The line, counted from 1, if one is at fault.
    pub const fn line(&self) -> Option<u64> {
        match self {
            Self::Utf8 { line, .. } | Self::Zero { line } => Some(*line),
            Self::Utf16 | Self::Utf32 => None,
        }
    }
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// A file that does not have exactly one token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum TokenError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(
        "it is empty, or has only comments: write the token on a line that does not begin with `#`"
    )]
    Missing,
    #[error("it has several lines: keep one token, and begin the other lines with `#`")]
    Several,
    #[error(
        "it has quotes or a comment on the line of the token: write the token alone on its line"
    )]
    Decorated,
}

impl From<TokenError> for io::Error {
    fn from(error: TokenError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8 or UTF-16, and drops the byte order mark.
///
/// # Errors
/// When the bytes are neither.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let (encoding, mark) = encoding(bytes)?;
    let bytes = bytes.get(mark..).unwrap_or_default();
    let line_after = |before: &[u8]| before.iter().filter(|it| **it == b'\n').count() as u64 + 1;
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
    let text =
        text.ok_or_else(
            || match bytes.split_at_checked(Encoding::utf8_valid_up_to(bytes)) {
                Some((before, &[byte, ..])) if encoding == UTF_8 => {
                    let line = line_after(before);
                    DecodeError::Utf8 { line, byte }
                }
                _ => DecodeError::Utf16,
            },
        )?;
    match text.split_once('\0') {
        Some((before, _)) => Err(DecodeError::Zero {
            line: line_after(before.as_bytes()),
        }),
        None => Ok(text.into_owned()),
    }
}

/// [`decode`] for a stream. Damaged UTF-8 passes as it is, and damaged UTF-16 becomes U+FFFD.
///
/// # Errors
/// When its first bytes cannot be read, or are UTF-32.
pub fn decoding(mut stream: impl Read) -> io::Result<impl Read> {
    let mut start = Vec::new();
    stream.by_ref().take(4).read_to_end(&mut start)?;
    let (encoding, mark) = encoding(&start)?;
    start.drain(..mark);
    Ok(DecodeReaderBytesBuilder::new()
        .encoding(Some(encoding).filter(|it| *it != UTF_8))
        .bom_sniffing(false)
        .build(Cursor::new(start).chain(stream)))
}

/// The encoding, and the length of its mark. Without a mark the zero byte of a first ASCII character tells, as in YAML.
fn encoding(bytes: &[u8]) -> Result<(&'static Encoding, usize), DecodeError> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(DecodeError::Utf32),
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => Ok((UTF_16LE, 0)),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => Ok((UTF_16BE, 0)),
        _ => Ok(Encoding::for_bom(bytes).unwrap_or((UTF_8, 0))),
    }
}

/// The lines of a text, which end with LF, CRLF or CR.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// Whether a character looks like a space or like nothing, and is not ASCII. Web pages and word processors bring them.
pub(crate) fn is_odd_space(character: char) -> bool {
    let is_invisible = matches!(
        character,
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}'
    );
    is_invisible || character.is_whitespace() && !character.is_ascii()
}

/// A line without the spaces around it, visible or not.
pub fn trim(line: &str) -> &str {
    line.trim_matches(|it: char| it.is_whitespace() || is_odd_space(it))
}

/// The tokens of a file: its lines, trimmed, without empty ones and those that begin with `#`.
pub fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let lines = lines(text).map(trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The one token of a file.
///
/// # Errors
/// When the file has none, or it is unclear what the token is.
pub fn token(bytes: &[u8]) -> Result<String, TokenError> {
    let text = decode(bytes)?;
    let mut tokens = tokens(&text);
    match (tokens.next(), tokens.next()) {
        (None, _) => Err(TokenError::Missing),
        (Some(_), Some(_)) => Err(TokenError::Several),
        (Some(token), None) if is_decorated(token) => Err(TokenError::Decorated),
        (Some(token), None) => Ok(token.to_owned()),
    }
}

/// Whether the line of a token also has quotes or a comment.
pub(crate) fn is_decorated(token: &str) -> bool {
    token.contains(" #") || token.contains("\t#") || token.starts_with(['"', '\''])
}

/// Whether a line is a comment among values that may begin with `#`: it has a space after the `#`, or nothing.
pub(crate) fn is_comment(line: &str) -> bool {
    let rest = trim(line).strip_prefix('#');
    let rest = rest.map(|rest| rest.trim_start_matches('#'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace))
}

/// A password or a key, without empty lines and comments. It may have any character, so the only line of a file is never a
/// comment, and spaces stay.
///
/// # Errors
/// As [`decode`].
pub fn password(bytes: &[u8]) -> Result<String, DecodeError> {
    let text = decode(bytes)?;
    let mut lines: Vec<&str> = lines(&text).filter(|it| !trim(it).is_empty()).collect();
    if lines.len() > 1 {
        lines.retain(|line| !is_comment(line));
    }
    Ok(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    fn saved_forms(text: &str) -> Vec<Vec<u8>> {
        let marked = format!("\u{feff}{text}");
        let forms = [text, &marked].into_iter().flat_map(|text| {
            let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
            [
                text.as_bytes().to_vec(),
                utf16(u16::to_le_bytes),
                utf16(u16::to_be_bytes),
            ]
        });
        forms.collect()
    }

    fn streamed(bytes: &[u8]) -> io::Result<String> {
        io::read_to_string(decoding(bytes)?)
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "a: grün 🙂\r\n";
        for bytes in saved_forms(text) {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
            assert_eq!(streamed(&bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn other_bytes_are_refused_with_the_cause() {
        let cases: [(&[u8], DecodeError); 5] = [
            (
                b"a\ngr\xfcn",
                DecodeError::Utf8 {
                    line: 2,
                    byte: 0xfc,
                },
            ),
            (b"\xff\xfea\0b", DecodeError::Utf16),
            (b"\xff\xfea\0\0\xd8", DecodeError::Utf16),
            (b"\xff\xfe\0\0a\0\0\0", DecodeError::Utf32),
            (b"ann\nb\0o\0", DecodeError::Zero { line: 2 }),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes), Err(expected));
        }
    }

    #[test]
    fn file_of_one_token_has_one_line_that_counts() {
        for (text, expected) in [
            ("# staging\r\n\r\n sesame\u{a0}\r\n#old\r\n", Ok("sesame")),
            ("#sesame\n", Err(TokenError::Missing)),
            ("new\nold\n", Err(TokenError::Several)),
            ("sesame # staging", Err(TokenError::Decorated)),
            ("\"sesame\" \r\n", Err(TokenError::Decorated)),
        ] {
            for bytes in saved_forms(text) {
                assert_eq!(token(&bytes), expected.clone().map(str::to_owned), "{text}");
            }
        }
    }

    #[test]
    fn password_may_have_any_character() {
        for (text, expected) in [
            ("# database\r\n\r\n#se same \r\n", "#se same "),
            ("# sesame\n", "# sesame"),
            ("two\r\nlines\r\n", "two\nlines"),
        ] {
            for bytes in saved_forms(text) {
                assert_eq!(password(&bytes).as_deref(), Ok(expected));
            }
        }
    }

    #[cfg(not(target_arch = "wasm32"))]
    proptest::proptest! {
        #[test]
        fn stream_agrees_with_whole_bytes(text in "[a-z]{2}[^\0]{0,20}", cut in 0..60usize) {
            for mut bytes in saved_forms(&text) {
                assert_eq!(decode(&bytes).as_ref(), Ok(&text));
                bytes.truncate(cut);
                if let Ok(whole) = decode(&bytes) {
                    assert_eq!(streamed(&bytes).unwrap(), whole);
                }
            }
        }
    }
}
