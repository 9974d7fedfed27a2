use std::sync::Arc;

use ombre_plan::json::Structure;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::outcomes::decoder::tests::{ENCODINGS, encode};

const START: usize = 16;
const ORDER: &[u8] = br#"{"data":{"total":5,"items":[{"name":"green tea"}]}}"#;

/// What each reader has found.
#[derive(Debug, PartialEq)]
struct Found {
    graphql: Option<GraphqlResult>,
    json: Option<Structure>,
    start: Vec<u8>,
    loss: Option<Loss>,
}

fn all_readers() -> BodyReaders {
    let json = StructureReader::new(Arc::default());
    let mut readers = BodyReaders::new(Some(GraphqlBody::new(MOST_BYTES)), Some(json));
    readers.keep_start(START);
    readers.expect_text();
    readers
}

/// Returns the work of decoding.
fn feed(
    readers: &mut BodyReaders,
    encoding: Option<Encoding>,
    body: &[u8],
    part_size: usize,
) -> usize {
    let mut accounts = Accounts::default();
    if let Some(encoding) = encoding {
        readers.decode(encoding, accounts.reserve(1).unwrap());
    }
    for part in body.chunks(part_size) {
        let copy_start = |length, buffer: &mut Vec<u8>| part[..length].clone_into(buffer);
        readers.on_part(part.len(), copy_start, &mut Vec::new(), &accounts);
    }
    readers.on_end();
    std::iter::from_fn(|| readers.decode_step()).sum()
}

fn read(encoding: Option<Encoding>, body: &[u8], part_size: usize) -> Found {
    let mut readers = all_readers();
    feed(&mut readers, encoding, body, part_size);
    Found {
        graphql: readers.graphql_result(),
        loss: readers.loss(),
        json: readers.json.unwrap().conclude(),
        start: readers.start,
    }
}

/// Bytes that no encoding shrinks.
fn noise(length: u32) -> Vec<u8> {
    let hash = |it: u32| ombre_plan::outcomes::build_tag(Some(&it.to_string())).to_le_bytes();
    (0..length / 4).flat_map(hash).collect()
}

proptest! {
    #[test]
    fn compressed_body_reads_like_the_plain_one(
        encoding in select(&ENCODINGS[..]),
        item in r#"\{"(errors|data|a)":(\[\{\}\]|1|NaN|"[a-z]{0,40}")\}"#,
        count in prop_oneof![3 => 0..4_usize, 1 => Just(3000)],
        part_size in prop_oneof![1..50_usize, Just(1 << 20)],
    ) {
        let body = format!(r#"[{}{{"last":1}}]"#, format!("{item},").repeat(count));
        let decoded = read(Some(encoding), &encode(encoding, body.as_bytes()), part_size);
        prop_assert_eq!(decoded, read(None, body.as_bytes(), 1000));
    }
}

#[test]
fn body_that_does_not_match_its_label_is_corrupt() {
    let gzip = encode(Encoding::Gzip, ORDER);
    for (encoding, body) in [
        (Some(Encoding::Gzip), ORDER.to_vec()),
        (Some(Encoding::Zstd), ORDER.repeat(30_000)),
        (Some(Encoding::Gzip), encode(Encoding::Gzip, &gzip)),
        (None, encode(Encoding::Zstd, ORDER)),
        (None, gzip),
    ] {
        let Found { graphql, loss, .. } = read(encoding, &body, 16_384);
        assert_eq!(
            (graphql, loss),
            (Some(GraphqlResult::Unread), Some(Loss::Corrupt))
        );
    }
}

#[test]
fn thousandfold_body_is_decoded_only_up_to_the_limit() {
    for encoding in ENCODINGS {
        let (mut readers, body) = (all_readers(), encode(encoding, &vec![b' '; 5 * MOST_BYTES]));
        let work = feed(&mut readers, Some(encoding), &body, 16_384);
        assert!(work <= MOST_WORK + CHECKED_WORK, "{encoding:?}: {work}");
        assert_eq!(readers.graphql_result(), Some(GraphqlResult::Unread));
        assert_ne!(readers.loss(), Some(Loss::Corrupt), "{encoding:?}");
    }
}

#[test]
fn large_file_is_checked_by_its_start() {
    for encoding in ENCODINGS {
        let (mut readers, file) = (BodyReaders::default(), noise(2 << 20));
        let work = feed(
            &mut readers,
            Some(encoding),
            &encode(encoding, &file),
            16_384,
        );
        assert!(work <= 9 * MOST_OF_START, "{encoding:?}: {work}");
        assert_eq!(readers.loss(), None, "{encoding:?}");
    }
}

#[test]
fn body_beyond_the_limit_is_skipped() {
    for encoding in ENCODINGS {
        let found = read(Some(encoding), &encode(encoding, &noise(2 << 20)), 16_384);
        assert_eq!(found.loss, Some(Loss::Skipped), "{encoding:?}");
    }
}

#[test]
fn start_counts_as_read_although_the_rest_is_skipped() {
    let (mut readers, body) = (
        BodyReaders::default(),
        encode(Encoding::Gzip, &ORDER.repeat(10_000)),
    );
    readers.keep_start(START);
    feed(&mut readers, Some(Encoding::Gzip), &body, 100);
    assert_eq!(readers.start(), &ORDER[..START]);
    assert!(!readers.is_start_unread());
}
