//! Where a response is compared.

use super::properties::Aspect;

/// Responses that are compared with each other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) aspect: Aspect,
    pub(super) name: String,
    pub(super) reach: Reach,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// One endpoint, or the row of its pattern.
    Endpoint,
    /// `/orders/search` must not make the fields of the real `/orders/*` look optional.
    Parent,
    /// Everything below a path. It reveals a fault that is spread over many rare endpoints.
    Section,
}
