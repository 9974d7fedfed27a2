//! What clients rely on in a response, beside its fields. One rule covers all of it: what the stable build's users get and
//! the candidate's lack is a difference.

use super::outline::Symptom;

/// A sample of responses. Each has its own places, because filters pick them in different ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Aspect {
    Json,
    Encoding,
    /// Its sides are swapped: it is the stable build that refuses users, and the candidate that lacks refusals.
    Access,
    Stream,
}

/// A response as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// It has its JSON, decodes, serves its request or opens its stream.
    Sound,
    /// JSON that does not parse.
    Invalid,
    /// It fails, or has a client error that is not about access.
    Unserved,
    /// It lacks the property with this symptom.
    Lacking(Symptom),
}

impl Aspect {
    /// The ways in which one of its responses can differ as a whole.
    pub(super) const fn symptoms(self) -> &'static [Symptom] {
        match self {
            Self::Json => &[Symptom::NoJson],
            Self::Encoding => &[Symptom::Corrupt, Symptom::UnknownEncoding],
            Self::Access => &[Symptom::Opened(401), Symptom::Opened(403)],
            Self::Stream => &[Symptom::NoStream],
        }
    }
}

impl Form {
    /// Whether it has this symptom. `None` if it does not tell.
    pub(super) fn has(self, symptom: Symptom) -> Option<bool> {
        match (self, symptom) {
            (Self::Lacking(own), _) if own == symptom => Some(true),
            (Self::Sound, _) | (_, Symptom::Opened(_)) => Some(false),
            _ => None,
        }
    }
}
