//! Compresses the bodies of test applications.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

/// Compresses a body.
pub type Encoder = fn(&[u8]) -> io::Result<Vec<u8>>;

/// Each value of `Content-Encoding` that browsers accept, in each form that servers send.
pub const ENCODINGS: [(&str, Encoder); 6] = [
    ("gzip", gzip),
    ("x-gzip", two_gzip_members),
    ("deflate", zlib),
    ("deflate", raw_deflate),
    ("br", brotli),
    ("zstd", zstd),
];

/// The body of a response with `Content-Encoding: gzip`.
///
/// # Errors
/// As the encoder, which only writes to memory.
pub fn gzip(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(body)?;
    encoder.finish()
}

/// The same for `br`, with the largest window.
///
/// # Errors
/// As [`gzip`].
pub fn brotli(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = brotli::CompressorWriter::new(Vec::new(), 4096, 2, 24);
    encoder.write_all(body)?;
    Ok(encoder.into_inner())
}

/// The same for `zstd`.
///
/// # Errors
/// Never.
pub fn zstd(body: &[u8]) -> io::Result<Vec<u8>> {
    Ok(compress_to_vec(body, CompressionLevel::Fastest))
}

/// A frame of zstd with the largest window that browsers accept, and so many blocks of 128 KiB of spaces.
pub fn zstd_spaces(blocks: usize) -> Vec<u8> {
    let header = b"\x28\xb5\x2f\xfd\x00\x68";
    [
        header,
        &b"\x02\x00\x10 ".repeat(blocks)[..],
        b"\x01\x00\x00",
    ]
    .concat()
}

fn two_gzip_members(body: &[u8]) -> io::Result<Vec<u8>> {
    let (first, second) = body.split_at(body.len() / 2);
    Ok([gzip(first)?, gzip(second)?].concat())
}

fn zlib(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(body)?;
    encoder.finish()
}

fn raw_deflate(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(body)?;
    encoder.finish()
}
