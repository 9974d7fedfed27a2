use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::*;

pub(in crate::outcomes) const ENCODINGS: [Encoding; 4] = [
    Encoding::Gzip,
    Encoding::Deflate,
    Encoding::Brotli,
    Encoding::Zstd,
];
const ORDER: &[u8] = br#"{"total":5,"items":[{"name":"green tea"},{"name":"green tea"}]}"#;

pub(in crate::outcomes) fn encode(encoding: Encoding, body: &[u8]) -> Vec<u8> {
    match encoding {
        Encoding::Gzip => all(GzEncoder::new(body, Compression::default())),
        Encoding::Deflate => all(ZlibEncoder::new(body, Compression::default())),
        Encoding::Brotli => all(brotli::CompressorReader::new(body, 4096, 2, 24)),
        Encoding::Zstd => compress_to_vec(body, CompressionLevel::Fastest),
    }
}

fn all(mut reader: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Checks that each step is short, and counts as work.
fn decode(encoding: Encoding, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let (mut decoder, mut decoded) = (Decoder::new(encoding, body.to_vec()), Vec::new());
    loop {
        let before = decoder.work();
        let Some(bytes) = decoder.step()? else {
            return Ok(decoded);
        };
        assert!(bytes.len() <= 3 * OUTPUT_BYTES, "{}", bytes.len());
        decoded.extend_from_slice(bytes);
        assert!(decoder.work() > before);
    }
}

proptest! {
    #[test]
    fn body_decodes_to_its_original(
        encoding in select(&ENCODINGS[..]),
        runs in vec((vec(any::<u8>(), 0..300), prop_oneof![1..4_usize, Just(700)]), 0..4),
    ) {
        let body = Vec::from_iter(runs.iter().flat_map(|(bytes, times)| bytes.repeat(*times)));
        prop_assert!(decode(encoding, &encode(encoding, &body)) == Ok(body));
    }

    /// Brotli has no checksum, so it only has to end.
    #[test]
    fn damaged_body_is_corrupt_or_unaffected(
        encoding in select(&ENCODINGS[..]),
        damage in vec((any::<Index>(), any::<u8>()), 1..4),
    ) {
        let mut body = encode(encoding, ORDER);
        let has_checksum = encoding == Encoding::Gzip;
        for (at, byte) in damage {
            *at.get_mut(&mut body) = byte;
        }
        let decoded = decode(encoding, &body);
        prop_assert!(!has_checksum || decoded.is_err() || decoded.as_deref() == Ok(ORDER));
    }
}

#[test]
fn plain_truncated_and_mislabeled_bodies_are_corrupt() {
    for encoding in ENCODINGS {
        let whole = encode(encoding, ORDER);
        let cut = (1..whole.len()).map(|length| whole[..length].to_vec());
        let others = ENCODINGS.into_iter().filter(|it| *it != encoding);
        let plain = [ORDER, b"<!doctype html><title>Shop</title>"].map(<[u8]>::to_vec);
        for body in cut.chain(others.map(|it| encode(it, ORDER))).chain(plain) {
            assert!(decode(encoding, &body).is_err(), "{encoding:?}: {body:?}");
        }
    }
}

#[test]
fn every_form_that_browsers_accept_is_decoded() {
    let skippable = b"\x50\x2a\x4d\x18\x02\0\0\0ab";
    let frame = encode(Encoding::Zstd, ORDER);
    let raw = all(DeflateEncoder::new(ORDER, Compression::default()));
    for (encoding, body, times) in [
        (Encoding::Gzip, encode(Encoding::Gzip, ORDER).repeat(3), 3),
        (Encoding::Deflate, raw, 1),
        (Encoding::Zstd, [&frame[..], skippable, &frame].concat(), 2),
    ] {
        assert_eq!(decode(encoding, &body), Ok(ORDER.repeat(times)));
    }
}

#[test]
fn window_beyond_the_limits_is_refused() {
    let dense = encode(Encoding::Brotli, &vec![b' '; 3 * MOST_BYTES]);
    assert_eq!(decode(Encoding::Brotli, &dense), Err(DecodeError::TooLarge));
    let with_window = |window| [0x28, 0xb5, 0x2f, 0xfd, 0, window, 1, 0, 0];
    assert_eq!(decode(Encoding::Zstd, &with_window(0x68)), Ok(Vec::new()));
    assert_eq!(
        decode(Encoding::Zstd, &with_window(0x70)),
        Err(DecodeError::Corrupt)
    );
}
