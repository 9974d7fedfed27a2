//! Answers that are no errors, and that a candidate must not give more often than the stable version, by status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How many answers had these statuses. They are a part of all answers, and each may be missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Statuses {
    /// 3xx, among them 304.
    pub redirects: u64,
    /// 304, which a cache asks for.
    pub not_modified: u64,
    /// 401, and the gRPC status UNAUTHENTICATED.
    pub unauthorized: u64,
    /// 403, and PERMISSION_DENIED.
    pub forbidden: u64,
    /// 404, and NOT_FOUND.
    pub not_found: u64,
    /// 429, and RESOURCE_EXHAUSTED.
    pub too_many: u64,
}

impl Statuses {
    /// What was counted since `earlier`. A counter that went back counts from 0: an Envoy may leave out one that was
    /// never raised.
    pub(super) const fn since(&self, earlier: &Self) -> Self {
        Self {
            redirects: self.redirects.saturating_sub(earlier.redirects),
            not_modified: self.not_modified.saturating_sub(earlier.not_modified),
            unauthorized: self.unauthorized.saturating_sub(earlier.unauthorized),
            forbidden: self.forbidden.saturating_sub(earlier.forbidden),
            not_found: self.not_found.saturating_sub(earlier.not_found),
            too_many: self.too_many.saturating_sub(earlier.too_many),
        }
    }

    /// Adds those of another Envoy, or of another time.
    pub const fn merge(&mut self, other: &Self) {
        self.redirects = self.redirects.saturating_add(other.redirects);
        self.not_modified = self.not_modified.saturating_add(other.not_modified);
        self.unauthorized = self.unauthorized.saturating_add(other.unauthorized);
        self.forbidden = self.forbidden.saturating_add(other.forbidden);
        self.not_found = self.not_found.saturating_add(other.not_found);
        self.too_many = self.too_many.saturating_add(other.too_many);
    }
}
