//! The envelope in which the controller sends documents to the filters. It carries what a filter needs to
//! apply a document only when it is complete and newer: kind, revisions and checksum.
//!
//! Layout, little endian: `OMBR`, format (u8), kind (u8), zero (u16), revision (u64),
//! policy revision (u64), XXH64 (u64) of the 24 bytes before it and the body, then the body.

mod pair;

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::Xxh64;

pub use pair::{JoinedDocuments, join, split};

/// The format of the policies that this build reads and writes. It changes when a body's encoding changes:
/// `policy/language/tests/formats.rs` fails then, and says what to do.
pub const FORMAT: u8 = 3;

const MAGIC: [u8; 4] = *b"OMBR";
const BODY_AT: usize = 32;

/// When a document was published: Unix milliseconds, raised by one where the clock would not
/// have made it larger than the revision before it. Zero is older than every document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revision(u64);

/// Which of the two documents an envelope holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The plan, with the decisions that were active when it was published.
    Policy,
    /// Decisions alone, for the plan of one policy revision.
    Decisions,
}

/// An opened document: complete and undamaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Document<'a> {
    /// What the body is.
    pub kind: Kind,
    /// The document's own revision.
    pub revision: Revision,
    /// The policy revision it belongs to; for a policy the same as `revision`.
    pub policy_revision: Revision,
    /// The encoded plan or decisions.
    pub body: &'a [u8],
}

/// Why bytes are not a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// Shorter than the envelope's head.
    #[error("{0} bytes are too few for a document")]
    Short(usize),
    /// The first four bytes are not `OMBR`.
    #[error("not an ombre document")]
    Magic,
    /// Written by a controller with another format.
    #[error("format {0} is not the format {FORMAT} that this build reads")]
    Format(u8),
    /// Neither a policy nor decisions.
    #[error("document kind {0} is unknown")]
    Kind(u8),
    /// Cut off or damaged on the way.
    #[error("the checksum does not match: the document is cut off or damaged")]
    Checksum,
    /// They are not a policy followed by decisions for it.
    #[error("the two documents are not a policy and decisions for it")]
    Pair,
    /// The envelope is undamaged, but the body cannot be decoded.
    #[error("the body cannot be decoded")]
    Body,
}

impl Revision {
    /// Of all documents from a controller that may have missed a change. It is below every revision that is published, so
    /// that the first controller which is up to date replaces them.
    pub const PROVISIONAL: Self = Self(1);

    /// The revision with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number in URLs and in the envelope.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The revision for a document published at `unix_ms` after this one.
    pub const fn next(self, unix_ms: u64) -> Self {
        let least = self.0.saturating_add(1);
        Self(if unix_ms > least { unix_ms } else { least })
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Kind {
    /// The name in URLs, shared data keys and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Decisions => "decisions",
        }
    }
}

/// Puts a body into its envelope.
pub fn seal(kind: Kind, revision: Revision, policy_revision: Revision, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(BODY_AT + body.len());
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&[FORMAT, kind as u8 + 1, 0, 0]);
    out.extend_from_slice(&revision.get().to_le_bytes());
    out.extend_from_slice(&policy_revision.get().to_le_bytes());
    let sum = checksum(&out, body);
    out.extend_from_slice(&sum.to_le_bytes());
    out.extend_from_slice(body);
    out
}

/// Opens an envelope.
///
/// # Errors
/// When the bytes are not one complete, undamaged document of this build's format.
#[inline(never)] // Several functions call it, none of them for a request.
pub fn open(bytes: &[u8]) -> Result<Document<'_>, DocumentError> {
    let short = DocumentError::Short(bytes.len());
    let (head, body) = bytes.split_at_checked(BODY_AT).ok_or(short)?;
    let (head, _) = head.as_chunks::<8>();
    let [summed @ .., sum] = head else {
        return Err(short);
    };
    let [[magic @ .., format, kind, _, _], revision, policy_revision] = summed else {
        return Err(short);
    };
    if *magic != MAGIC {
        return Err(DocumentError::Magic);
    }
    if *format != FORMAT {
        return Err(DocumentError::Format(*format));
    }
    let kind = match *kind {
        1 => Kind::Policy,
        2 => Kind::Decisions,
        other => return Err(DocumentError::Kind(other)),
    };
    if u64::from_le_bytes(*sum) != checksum(summed.as_flattened(), body) {
        return Err(DocumentError::Checksum);
    }
    Ok(Document {
        kind,
        revision: Revision(u64::from_le_bytes(*revision)),
        policy_revision: Revision(u64::from_le_bytes(*policy_revision)),
        body,
    })
}

fn checksum(head: &[u8], body: &[u8]) -> u64 {
    let mut hash = Xxh64::new(0);
    hash.update(head);
    hash.update(body);
    hash.digest()
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    const REVISION: Revision = Revision::new(1_700_000_000_123);

    fn sealed() -> Vec<u8> {
        seal(Kind::Decisions, REVISION, Revision::new(7), b"body")
    }

    #[test]
    fn sealed_document_opens() {
        let bytes = sealed();
        let document = open(&bytes).expect("a sealed document opens");
        assert_eq!(document.kind, Kind::Decisions);
        assert_eq!(document.revision, REVISION);
        assert_eq!(document.policy_revision, Revision::new(7));
        assert_eq!(document.body, b"body");
    }

    #[test]
    fn cut_or_damaged_document_is_rejected() {
        let bytes = sealed();
        for end in 0..bytes.len() {
            assert!(open(&bytes[..end]).is_err(), "cut at {end}");
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(open(&damaged).is_err(), "bit flipped at {at}");
        }
    }

    #[test]
    fn revisions_only_grow() {
        assert_eq!(Revision::new(5).next(9), Revision::new(9));
        assert_eq!(
            Revision::new(9).next(5),
            Revision::new(10),
            "a clock set back"
        );
        assert_eq!(Revision::new(u64::MAX).next(5), Revision::new(u64::MAX));
    }
}
