//! What the headers of a poll say of an Envoy's workers.

use std::time::Instant;

use axum::http::HeaderMap;
use ombre_plan::document::Revision;

use super::entry::entry_report;
use super::envoy_id::{LONGEST_NAME, text};
use super::{Envoy, FilterRelease, Revisions};

const LONGEST_SWITCHES: usize = 1024;

impl Envoy {
    /// Takes the report of a poll, unless a later poll has overtaken it. A filter confirms a document moments after its
    /// poll for the next one, and only once: the older report would stand until the next poll.
    pub(super) fn take_report(&mut self, headers: &HeaderMap, now: Instant) {
        let header = |name| text(headers, name, LONGEST_NAME);
        let sequence = header("x-ombre-sequence").and_then(|text| text.parse().ok());
        if sequence.is_some() && sequence < self.sequence {
            return;
        }
        self.sequence = sequence;
        let applied = applied_revisions(headers);
        if applied.policy != self.applied.policy {
            self.applied_since = now;
        }
        self.applied = applied;
        self.confirmed |= applied.decisions > Some(Revision::default());
        self.workers = header("x-ombre-workers").and_then(|text| text.parse().ok());
        self.rejected = header("x-ombre-rejected").and_then(|text| text.parse().ok());
        self.switches = text(headers, "x-ombre-switches", LONGEST_SWITCHES).map(str::to_owned);
        self.entry = entry_report(headers);
        self.release = FilterRelease::of(headers);
        if let Some(instance) = header("x-ombre-predecessor") {
            self.predecessor = Some(instance.to_owned());
        }
        self.filter = header("x-ombre-filter").unwrap_or("wasm").parse().ok();
    }
}

/// The documents that all workers ran when the poll was sent, from `<policy revision>/<decisions revision>`.
pub(super) fn applied_revisions(headers: &HeaderMap) -> Revisions {
    let text = text(headers, "x-ombre-applied", LONGEST_NAME).unwrap_or_default();
    let number = |text: &str| text.parse().ok().map(Revision::new);
    let (policy, decisions) = text.split_once('/').unwrap_or((text, ""));
    Revisions {
        policy: number(policy),
        decisions: number(decisions),
    }
}
