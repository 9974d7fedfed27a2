//! What clients rely on in a response, beside its fields. One rule covers all of it: what the stable build's users get and
//! the candidate's lack is a difference.

use ombre_plan::json::Kind;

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

/// What has become of a field, or of a response as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Symptom {
    Missing,
    Retyped {
        found: Kind,
        kind: Kind,
    },
    Failure,
    /// The body is no JSON.
    Invalid,
    /// It is `null` or `""`, or `[]` in place of an object as in PHP, or `{}` in place of a list as in Lua.
    Null,
    /// The list or the object around it has no content.
    EmptyContainer,
    /// It has no body, or one of another type.
    NoJson,
    /// It does not match its `Content-Encoding`.
    Corrupt,
    UnknownEncoding,
    /// It serves a request that the stable build refuses with this status.
    Opened(u16),
    /// It refuses a WebSocket or an event stream.
    NoStream,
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

impl Symptom {
    /// Whether it only shows a lack of data, as in a process that has just started. Any other breaks the contract.
    pub(super) const fn is_blank(self) -> bool {
        matches!(self, Self::Null | Self::EmptyContainer)
    }
}
