//! What kind of traffic a build has had, and so what its successes prove.

use ombre_plan::outcomes::Remark;
use serde::{Deserialize, Serialize};

use crate::samples::{Ending, Row};

/// Fewer requests do not show who the clients are.
const ENOUGH: u64 = 20;

/// The sampled requests of one version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// Health checks, monitors and preflights.
    pub probes: u64,
    /// Calls whose result was in a body that was not read.
    pub unreadable: u64,
    /// All other requests, which the remaining fields are part of.
    pub real: u64,
    /// Those that succeeded.
    pub served: u64,
    /// Those that got GraphQL's errors.
    pub graphql_errors: u64,
    /// Those that came without an ID or a cookie.
    pub anonymous: u64,
}

impl Traffic {
    pub(super) fn add(&mut self, row: &Row) {
        let add = |sum: &mut u64, is_counted: fn(Ending) -> bool| {
            *sum = sum.saturating_add(row.count(is_counted))
        };
        match Remark::split(&row.route).1 {
            Some(remark) if remark.is_inert() => return add(&mut self.probes, |_| true),
            Some(Remark::Unreadable) => return add(&mut self.unreadable, |_| true),
            Some(Remark::GraphqlErrors) => add(&mut self.graphql_errors, |_| true),
            _ => add(&mut self.served, Ending::is_success),
        }
        add(&mut self.real, |_| true);
        if row.minted {
            add(&mut self.anonymous, |_| true);
        }
    }

    /// Whether its only responses that look like successes prove nothing.
    #[must_use]
    pub const fn is_hollow(&self) -> bool {
        self.served == 0 && (self.probes > 0 || self.unreadable > 0 || self.graphql_errors > 0)
    }

    /// Whether most requests have no identity.
    #[must_use]
    pub const fn is_anonymous(&self) -> bool {
        self.real >= ENOUGH && self.anonymous > self.real / 2
    }
}
