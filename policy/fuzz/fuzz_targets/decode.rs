//! Any bytes as a compressed body, whose encoding the first byte chooses. Each step is short, and counts as work.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ombre_filter::outcomes::{Decoder, Encoding};

const ENCODINGS: [Encoding; 4] = [
    Encoding::Gzip,
    Encoding::Deflate,
    Encoding::Brotli,
    Encoding::Zstd,
];
/// The filter gives up later than this, but larger bodies only slow the search down.
const MOST_WORK: usize = 1 << 20;

fuzz_target!(|data: &[u8]| {
    let Some((first, body)) = data.split_first() else {
        return;
    };
    let mut decoder = Decoder::new(ENCODINGS[usize::from(first % 4)], body.to_vec());
    let mut work = 0;
    while work < MOST_WORK
        && let Ok(Some(decoded)) = decoder.step()
    {
        assert!(decoded.len() <= 128 << 10);
        assert!(decoder.work() > work);
        work = decoder.work();
    }
});
