//! Decodes the copy of a compressed body in short steps, so that no body holds a worker. It knows the encodings that
//! browsers accept.

use std::io::{Read, Write};

use brotli_decompressor::{
    Allocator, BrotliDecoderHasMoreOutput, BrotliDecompressStream, BrotliResult, BrotliState,
    StandardAlloc,
};
use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use ombre_plan::json::MOST_BYTES;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The input of one step, unless the format has larger units.
const INPUT_BYTES: usize = 1024;
/// The output of one step. That of gzip may be three times this.
const OUTPUT_BYTES: usize = 32 << 10;
/// Work is counted in decoded bytes. Input takes time even if it decodes to nothing.
const WORK_PER_INPUT_BYTE: usize = 8;
const LEAST_WORK: usize = 1024;
/// A block of zstd is decoded at once, into a window that hides its size. It has up to 128 KiB.
const BLOCK_WORK: usize = 64 << 10;
/// Browsers refuse a larger window (RFC 9659).
const LARGEST_ZSTD_WINDOW: u64 = 8 << 20;

/// A value of `Content-Encoding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// With any number of members.
    Gzip,
    /// With zlib's header, or without as some servers send it.
    Deflate,
    /// `br`.
    Brotli,
    /// With any number of frames.
    Zstd,
}

/// Why a body is not decoded to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// No client could decode it.
    Corrupt,
    /// It needs more memory than any body that the filter reads.
    TooLarge,
}

/// One body that is being decoded.
pub struct Decoder {
    format: Format,
    input: Vec<u8>,
    position: usize,
    output: Vec<u8>,
    work: usize,
}

enum Format {
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Deflate(Decompress),
    Brotli(Box<BrotliState<BoundedAlloc, StandardAlloc, StandardAlloc>>),
    /// `None` between two frames.
    Zstd(Option<Box<FrameDecoder>>),
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Continues,
    /// It has decoded data that is not output yet.
    Buffered,
    Ended,
}

/// Brotli's window grows with the body, up to 16 MiB, and one step may fill it.
#[derive(Default)]
struct BoundedAlloc {
    has_refused: bool,
}

impl Encoding {
    /// The encoding with this name, in lower case.
    pub const fn named(name: &[u8]) -> Option<Self> {
        match name {
            b"gzip" | b"x-gzip" => Some(Self::Gzip),
            b"deflate" => Some(Self::Deflate),
            b"br" => Some(Self::Brotli),
            b"zstd" => Some(Self::Zstd),
            _ => None,
        }
    }
}

impl Decoder {
    /// A decoder at the start of the body.
    pub fn new(encoding: Encoding, input: Vec<u8>) -> Self {
        let format = match encoding {
            Encoding::Gzip => Format::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Encoding::Deflate => Format::Deflate(Decompress::new(has_zlib_header(&input))),
            Encoding::Brotli => Format::Brotli(Box::new(BrotliState::new_strict(
                BoundedAlloc::default(),
                StandardAlloc::default(),
                StandardAlloc::default(),
            ))),
            Encoding::Zstd => Format::Zstd(None),
        };
        Self {
            format,
            input,
            position: 0,
            output: Vec::new(),
            work: 0,
        }
    }

    /// Returns the next decoded bytes, which may be none, or `None` after the end of the body.
    ///
    /// # Errors
    /// When the body is damaged, ends too soon, or is too large.
    pub fn step(&mut self) -> Result<Option<&[u8]>, DecodeError> {
        let mut rest = self.input.get(self.position..).unwrap_or_default();
        let (before, output) = (rest.len(), &mut self.output);
        let progress = match &mut self.format {
            Format::Gzip(decoder) => gzip(decoder, &mut rest, output),
            Format::Deflate(decoder) => deflate(decoder, &mut rest, output),
            Format::Brotli(state) => brotli(state, &mut rest, output),
            Format::Zstd(frame) => zstd(frame, &mut rest, output),
            Format::Ended => return Ok(None),
        };
        let taken = before - rest.len();
        self.position += taken;
        let least = match progress {
            Ok(Progress::Buffered) => BLOCK_WORK,
            _ => LEAST_WORK,
        };
        self.work += output.len().max(WORK_PER_INPUT_BYTE * taken).max(least);
        if progress? == Progress::Ended {
            self.format = Format::Ended;
        }
        Ok(Some(output))
    }

    /// The cost of its steps so far, in decoded bytes.
    pub const fn work(&self) -> usize {
        self.work
    }

    /// Whether it has read all input. An error may then only mean that more was to come.
    pub const fn is_exhausted(&self) -> bool {
        self.position == self.input.len()
    }
}

impl std::fmt::Debug for Decoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Decoder at {} of {}", self.position, self.input.len())
    }
}

fn gzip(
    decoder: &mut MultiGzDecoder<Vec<u8>>,
    rest: &mut &[u8],
    output: &mut Vec<u8>,
) -> Result<Progress, DecodeError> {
    let progress = if rest.is_empty() {
        decoder.try_finish().map_err(corrupt)?;
        Progress::Ended
    } else {
        let taken = decoder.write(piece(rest)).map_err(corrupt)?;
        advance(rest, taken, 0)?;
        decoder.flush().map_err(corrupt)?;
        Progress::Continues
    };
    output.clear();
    std::mem::swap(output, decoder.get_mut());
    Ok(progress)
}

fn deflate(
    decoder: &mut Decompress,
    rest: &mut &[u8],
    output: &mut Vec<u8>,
) -> Result<Progress, DecodeError> {
    output.clear();
    output.reserve_exact(OUTPUT_BYTES);
    let before = decoder.total_in();
    let status = decoder.decompress_vec(piece(rest), output, FlushDecompress::None);
    if status.map_err(corrupt)? == Status::StreamEnd {
        return Ok(Progress::Ended);
    }
    advance(rest, (decoder.total_in() - before) as usize, output.len())?;
    Ok(Progress::Continues)
}

fn brotli(
    state: &mut BrotliState<BoundedAlloc, StandardAlloc, StandardAlloc>,
    rest: &mut &[u8],
    output: &mut Vec<u8>,
) -> Result<Progress, DecodeError> {
    // Further input would be decoded into the window, beyond the work that is counted.
    let input = match BrotliDecoderHasMoreOutput(state) {
        true => &[],
        false => piece(rest),
    };
    output.resize(OUTPUT_BYTES, 0);
    let (mut taken, mut written) = (0, 0);
    let result = BrotliDecompressStream(
        &mut input.len(),
        &mut taken,
        input,
        &mut output.len(),
        &mut written,
        output,
        &mut 0,
        state,
    );
    output.truncate(written);
    match result {
        BrotliResult::ResultSuccess => Ok(Progress::Ended),
        BrotliResult::ResultFailure if state.alloc_u8.has_refused => Err(DecodeError::TooLarge),
        BrotliResult::ResultFailure => Err(DecodeError::Corrupt),
        _ => advance(rest, taken, written).map(|()| Progress::Continues),
    }
}

fn zstd(
    frame: &mut Option<Box<FrameDecoder>>,
    rest: &mut &[u8],
    output: &mut Vec<u8>,
) -> Result<Progress, DecodeError> {
    output.clear();
    let Some(decoder) = frame else {
        if rest.is_empty() {
            return Ok(Progress::Ended);
        }
        *frame = begin_frame(rest)?;
        return Ok(Progress::Continues);
    };
    if decoder.can_collect() > 0 {
        output.resize(decoder.can_collect().min(OUTPUT_BYTES), 0);
        decoder.read_exact(output).map_err(corrupt)?;
    } else if decoder.is_finished() {
        let checksum = decoder.get_checksum_from_data();
        if checksum.is_some() && checksum != decoder.get_calculated_checksum() {
            return Err(DecodeError::Corrupt);
        }
        *frame = None;
    } else {
        let is_last = decoder.decode_blocks(rest, BlockDecodingStrategy::UptoBlocks(1));
        if !is_last.map_err(corrupt)? {
            return Ok(Progress::Buffered);
        }
    }
    Ok(Progress::Continues)
}

/// `None` for a frame without content. A decoder that is used again would reserve its whole window.
fn begin_frame(rest: &mut &[u8]) -> Result<Option<Box<FrameDecoder>>, DecodeError> {
    let mut decoder = Box::new(FrameDecoder::new());
    decoder.set_max_window_size(LARGEST_ZSTD_WINDOW);
    match decoder.init(&mut *rest) {
        Ok(()) => Ok(Some(decoder)),
        Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
            length,
            ..
        })) => {
            *rest = rest.get(length as usize..).ok_or(DecodeError::Corrupt)?;
            Ok(None)
        }
        Err(_) => Err(DecodeError::Corrupt),
    }
}

/// As RFC 1950 defines it.
const fn has_zlib_header(input: &[u8]) -> bool {
    matches!(*input, [method, flags, ..]
        if method & 0x0f == 8 && u16::from_be_bytes([method, flags]).is_multiple_of(31))
}

fn piece(rest: &[u8]) -> &[u8] {
    rest.get(..INPUT_BYTES).unwrap_or(rest)
}

/// A decoder that neither takes nor writes anything has met the end of its input too soon.
fn advance(rest: &mut &[u8], taken: usize, written: usize) -> Result<(), DecodeError> {
    let after = rest.get(taken..).filter(|_| taken + written > 0);
    *rest = after.ok_or(DecodeError::Corrupt)?;
    Ok(())
}

fn corrupt(_: impl std::error::Error) -> DecodeError {
    DecodeError::Corrupt
}

impl Allocator<u8> for BoundedAlloc {
    type AllocatedMemory = <StandardAlloc as Allocator<u8>>::AllocatedMemory;

    fn alloc_cell(&mut self, length: usize) -> Self::AllocatedMemory {
        // A window has a power of two, and some slack.
        self.has_refused |= length >= 2 * MOST_BYTES;
        StandardAlloc::default().alloc_cell(if self.has_refused { 0 } else { length })
    }

    fn free_cell(&mut self, _: Self::AllocatedMemory) {}
}

#[cfg(test)]
pub(super) mod tests;
