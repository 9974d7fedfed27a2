//! Hands a body to its readers: GraphQL's errors, the sample of JSON, and the rules on its start. They get a plain body
//! while it passes, and a compressed one from the [backlog](super::backlog), after its request has ended.

use ombre_plan::json::{MOST_BYTES, StructureReader};

use super::backlog::{Accounts, Reservation};
use super::decoder::{DecodeError, Decoder, Encoding};
use super::graphql::{GraphqlBody, GraphqlResult};

/// The most compressed bytes of a body that is read whole.
const MOST_COMPRESSED: usize = 1 << 20;
/// The same if only its start is needed. That is one block of zstd.
const MOST_OF_START: usize = 132 << 10;
/// If no reader needs more, this much work shows that a body decodes.
const CHECKED_WORK: usize = 64 << 10;
const MOST_WORK: usize = 2 * MOST_BYTES;
/// How gzip and zstd begin. No text does.
const MAGIC: [&[u8]; 2] = [b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd"];

#[derive(Debug, Default)]
pub(super) struct BodyReaders {
    graphql: Option<Box<GraphqlBody>>,
    json: Option<Box<StructureReader>>,
    /// The start of the body, up to `start_length` bytes.
    start: Vec<u8>,
    start_length: usize,
    /// Whether the first bytes are still to be checked for [`MAGIC`].
    expects_text: bool,
    source: Source,
}

#[derive(Debug, Default)]
enum Source {
    /// The readers have had all that they need so far.
    #[default]
    Plain,
    Compressed(Box<Compressed>),
    Lost(Loss),
}

/// Why the readers have missed a part of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// It exceeds a limit or a budget, or its client has left.
    Skipped,
    Corrupt,
    UnknownEncoding,
}

#[derive(Debug)]
struct Compressed {
    encoding: Encoding,
    /// Until the decoder takes them.
    bytes: Vec<u8>,
    /// Whether the body is longer than these.
    is_cut: bool,
    decoder: Option<Decoder>,
    reservation: Reservation,
}

impl BodyReaders {
    pub(super) fn new(graphql: Option<GraphqlBody>, json: Option<StructureReader>) -> Self {
        Self {
            graphql: graphql.map(Box::new),
            json: json.map(Box::new),
            ..Self::default()
        }
    }

    pub(super) const fn keep_start(&mut self, length: usize) {
        self.start_length = length;
    }

    /// The body is corrupt if it is still compressed when the readers get it.
    pub(super) const fn expect_text(&mut self) {
        self.expects_text = true;
    }

    /// The body is compressed, and is copied within this reservation.
    pub(super) fn decode(&mut self, encoding: Encoding, reservation: Reservation) {
        self.source = Source::Compressed(Box::new(Compressed {
            encoding,
            bytes: Vec::new(),
            is_cut: false,
            decoder: None,
            reservation,
        }));
    }

    /// Gives up on the rest of the body.
    pub(super) fn lose(&mut self, loss: Loss) {
        self.source = Source::Lost(loss);
    }

    /// Takes a part of this `length`. `copy_start` puts so many of its bytes into the buffer.
    pub(super) fn on_part(
        &mut self,
        length: usize,
        copy_start: impl FnOnce(usize, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
        accounts: &Accounts,
    ) {
        let reads_all = self.reads_all();
        match &mut self.source {
            Source::Plain => {
                match self.wanted(length) {
                    0 => buffer.clear(),
                    wanted => copy_start(wanted, buffer),
                }
                self.read(buffer, length);
            }
            Source::Compressed(body) => {
                let most = if reads_all {
                    MOST_COMPRESSED
                } else {
                    MOST_OF_START
                };
                let kept = length.min(most.saturating_sub(body.bytes.len()));
                body.is_cut |= kept < length;
                if !accounts.grow(&mut body.reservation, kept) {
                    self.lose(Loss::Skipped);
                } else if kept > 0 {
                    copy_start(kept, buffer);
                    body.bytes.reserve_exact(buffer.len());
                    body.bytes.extend_from_slice(buffer);
                }
            }
            Source::Lost(_) => {}
        }
    }

    /// The last part has come. An empty body needs no decoding.
    pub(super) fn on_end(&mut self) {
        if matches!(&self.source, Source::Compressed(it) if it.bytes.is_empty()) {
            self.source = Source::Plain;
        }
    }

    /// The memory of the body, if it is still to be decoded.
    pub(super) fn reservation(&self) -> Option<&Reservation> {
        match &self.source {
            Source::Compressed(body) => Some(&body.reservation),
            _ => None,
        }
    }

    /// Decodes a little of a body that has ended, and returns that work. `None` once nothing is left.
    pub(super) fn decode_step(&mut self) -> Option<usize> {
        let mut body = match std::mem::take(&mut self.source) {
            Source::Compressed(body) => body,
            other => {
                self.source = other;
                return None;
            }
        };
        let new = || Decoder::new(body.encoding, std::mem::take(&mut body.bytes));
        let decoder = body.decoder.get_or_insert_with(new);
        let before = decoder.work();
        let has_more = decoder.step().map(|decoded| {
            decoded.is_some_and(|bytes| {
                self.wanted(bytes.len());
                self.read(bytes, bytes.len());
                true
            })
        });
        let (work, is_cut_off) = (decoder.work(), body.is_cut && decoder.is_exhausted());
        // A reader that needs the whole body cannot get one that is cut.
        let most = if body.is_cut && self.reads_all() {
            CHECKED_WORK
        } else {
            MOST_WORK
        };
        match has_more {
            _ if self.loss().is_some() => {}
            Ok(false) => {}
            Ok(true) if work >= CHECKED_WORK && !self.needs_more() => {}
            Ok(true) if work < most => self.source = Source::Compressed(body),
            Err(DecodeError::Corrupt) if !is_cut_off => self.lose(Loss::Corrupt),
            _ => self.lose(Loss::Skipped),
        }
        Some(work - before)
    }

    /// What the readers lack now. A body that is not decoded yet counts as skipped.
    pub(super) const fn loss(&self) -> Option<Loss> {
        match self.source {
            Source::Plain => None,
            Source::Compressed(_) => Some(Loss::Skipped),
            Source::Lost(loss) => Some(loss),
        }
    }

    pub(super) const fn keeps_start(&self) -> bool {
        self.start_length > 0
    }

    pub(super) fn start(&self) -> &[u8] {
        &self.start
    }

    /// Whether it has given up before it had the whole start.
    pub(super) const fn is_start_unread(&self) -> bool {
        self.loss().is_some() && self.missing() > 0
    }

    pub(super) fn graphql_result(&self) -> Option<GraphqlResult> {
        Some(match self.graphql.as_deref()?.result() {
            GraphqlResult::Data if self.loss().is_some() => GraphqlResult::Unread,
            result => result,
        })
    }

    pub(super) const fn take_json(&mut self) -> Option<Box<StructureReader>> {
        self.json.take()
    }

    /// Notes the length of the next plain part, and returns how many of its bytes the readers need.
    fn wanted(&mut self, length: usize) -> usize {
        if self.json.as_mut().is_some_and(|it| it.accepts(length)) {
            return length;
        }
        let for_graphql = self.graphql.as_deref().map_or(0, GraphqlBody::wanted);
        let for_magic = if self.expects_text { 4 } else { 0 };
        for_graphql.max(self.missing()).max(for_magic).min(length)
    }

    const fn reads_all(&self) -> bool {
        self.json.is_some() || self.graphql.is_some()
    }

    fn needs_more(&mut self) -> bool {
        self.json.as_mut().is_some_and(|it| it.accepts(0))
            || self.graphql.as_deref().is_some_and(|it| it.wanted() > 0)
            || self.missing() > 0
    }

    /// Takes at least the wanted `start` of a plain part that has this `length`.
    fn read(&mut self, start: &[u8], length: usize) {
        if length > 0
            && std::mem::take(&mut self.expects_text)
            && MAGIC.iter().any(|it| start.starts_with(it))
        {
            return self.lose(Loss::Corrupt);
        }
        if let Some(body) = &mut self.graphql {
            body.read(start, length);
        }
        // `wanted` has noted the length already.
        if let Some(reader) = &mut self.json
            && reader.accepts(0)
        {
            reader.read(start);
        }
        let kept = start.get(..self.missing()).unwrap_or(start);
        self.start.extend_from_slice(kept);
    }

    const fn missing(&self) -> usize {
        self.start_length.saturating_sub(self.start.len())
    }
}

#[cfg(test)]
mod tests;
