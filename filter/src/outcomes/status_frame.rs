//! Reads the status of a gRPC-Web call or a Connect stream, which is in the last frame of the body. Messages are skipped.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;

/// The flags of an uncompressed last frame, in gRPC-Web and in Connect.
const TRAILERS: u8 = 0x80;
const END_STREAM: u8 = 0x02;
/// The most bytes of the last frame that are kept.
const LONGEST: usize = 16 << 10;
/// Connect's names of the gRPC statuses from 1 on.
const CODES: &str = "canceled unknown invalid_argument deadline_exceeded not_found already_exists permission_denied \
    resource_exhausted failed_precondition aborted out_of_range unimplemented internal unavailable data_loss unauthenticated";
const UNKNOWN: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct StatusFrame {
    /// The incomplete group of four characters, if the body is in base64.
    group: Option<Vec<u8>>,
    /// The remaining bytes of the current message.
    skipped: usize,
    /// The start of the current frame.
    frame: Vec<u8>,
}

#[derive(Deserialize)]
struct EndStream {
    error: Option<ConnectError>,
}

#[derive(Deserialize)]
struct ConnectError {
    #[serde(default)]
    code: String,
}

impl StatusFrame {
    pub(super) fn new(content_type: &[u8]) -> Self {
        let is_text = content_type.starts_with(b"application/grpc-web-text");
        Self {
            group: is_text.then(Vec::new),
            ..Self::default()
        }
    }

    /// Takes the next part of the body.
    pub(super) fn read(&mut self, data: &[u8]) {
        let Some(mut text) = self.group.take() else {
            return self.read_binary(data);
        };
        text.extend_from_slice(data);
        let (groups, rest) = text.as_chunks::<4>();
        // Each flush of the server may end with padding, so the body is not one base64 text.
        for flush in groups.split_inclusive(|[.., last]| *last == b'=') {
            let decoded = BASE64_STANDARD.decode(flush.as_flattened());
            self.read_binary(&decoded.unwrap_or_default());
        }
        self.group = Some(rest.to_vec());
    }

    /// The gRPC status, once it has arrived. `None` if its frame is compressed.
    pub(super) fn status(&self) -> Option<u64> {
        let (&[flags, length @ ..], content) = self.frame.split_first_chunk::<5>()?;
        if content.len() < u32::from_be_bytes(length) as usize && self.frame.len() < LONGEST {
            return None;
        }
        match flags {
            TRAILERS => content.split(|byte| *byte == b'\n').find_map(|line| {
                let (name, value) = str::from_utf8(line).ok()?.split_once(':')?;
                name.eq_ignore_ascii_case("grpc-status")
                    .then(|| value.trim().parse().ok())?
            }),
            END_STREAM => {
                let end: EndStream = serde_json::from_slice(content).ok()?;
                Some(end.error.map_or(0, |error| {
                    let known = (1..)
                        .zip(CODES.split(' '))
                        .find(|(_, name)| *name == error.code);
                    known.map_or(UNKNOWN, |(code, _)| code)
                }))
            }
            _ => None,
        }
    }

    fn read_binary(&mut self, mut data: &[u8]) {
        while let Some([byte, rest @ ..]) = data.get(self.skipped..)
            && self.frame.len() < LONGEST
        {
            self.skipped = 0;
            self.frame.push(*byte);
            data = rest;
            if let Some(&[flags, length @ ..]) = self.frame.first_chunk::<5>()
                && flags & (TRAILERS | END_STREAM) == 0
            {
                self.skipped = u32::from_be_bytes(length) as usize;
                self.frame.clear();
            }
        }
        self.skipped = self.skipped.saturating_sub(data.len());
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn frame(flags: u8, content: &[u8]) -> Vec<u8> {
        [&[flags][..], &(content.len() as u32).to_be_bytes(), content].concat()
    }

    proptest! {
        #[test]
        fn status_is_found_however_the_body_is_split(
            messages in vec((0..2_u8, vec(any::<u8>(), 0..40)), 0..4),
            size in 1..60_usize,
            is_text: bool,
        ) {
            for (flags, content, expected) in [
                (TRAILERS, "grpc-status:0\r\n", Some(0)),
                (TRAILERS, "grpc-message:grpc-status:0\r\nGrpc-Status: 13", Some(13)),
                (TRAILERS, "", None),
                (TRAILERS | 1, "grpc-status:0\r\n", None),
                (0, "grpc-status:0\r\n", None),
                (END_STREAM, "{}", Some(0)),
                (END_STREAM, r#"{"error":{"code":"internal"}}"#, Some(13)),
                (END_STREAM, r#"{"error":{}}"#, Some(UNKNOWN)),
            ] {
                let frames = messages.iter().map(|(flags, message)| frame(*flags, message));
                let frames = frames.chain([frame(flags, content.as_bytes())]);
                let body = Vec::from_iter(frames.flat_map(|frame| {
                    if is_text { BASE64_STANDARD.encode(frame).into_bytes() } else { frame }
                }));
                let mut reader = StatusFrame::new(if is_text { b"application/grpc-web-text" } else { b"" });
                for part in body.chunks(size) {
                    prop_assert_eq!(reader.status(), None);
                    reader.read(part);
                }
                prop_assert_eq!(reader.status(), expected, "{}", content);
            }
        }
    }

    #[test]
    fn long_trailers_are_cut() {
        let mut reader = StatusFrame::default();
        let trailers = format!("grpc-status:14\r\ndetails:{}", "a".repeat(1 << 20));
        reader.read(&frame(TRAILERS, trailers.as_bytes()));
        assert_eq!((reader.status(), reader.frame.len()), (Some(14), LONGEST));
    }
}
