//! Changes of an endpoint that a verdict mentions, and that do not hold the release.

use std::fmt;

use ombre_plan::outcomes::Endpoint;

use super::Entry;
use crate::duration::Millis;
use crate::finding::Count;
use crate::samples::Shape;
use crate::tick::{Side, Sides};
use crate::wilson;

/// A response of this size, 1 KiB, or less may be only an acknowledgement.
pub(crate) const SMALL: u8 = 10;
/// A slower endpoint takes this many times as long, and this many milliseconds longer.
const SLOWER: (f64, f64) = (1.5, 20.0);
/// The evidence, in nats, from which a slower endpoint is named.
const NOTABLE: f64 = 7.0;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum MinorChange {
    NoContent,
    /// With the medians in milliseconds.
    Slower(Sides<f64>),
}

impl Entry {
    pub(crate) fn minor_change(&self, endpoint: Endpoint<'_>) -> Option<MinorChange> {
        if self.drops_acknowledgement(endpoint) {
            return Some(MinorChange::NoContent);
        }
        let medians = self.slower_at(0.5)?;
        let between = (medians.candidate * medians.stable).sqrt();
        let [own, usual] = Side::BOTH.map(|side| self.slower_than(side, between).pair());
        (wilson::contrast(own, usual) > NOTABLE).then_some(MinorChange::Slower(medians))
    }

    /// Whether a write answers 204 instead of a small body.
    pub(crate) fn drops_acknowledgement(&self, endpoint: Endpoint<'_>) -> bool {
        let Sides { candidate, stable } = &self.profile;
        let mut empty = candidate.shapes.keys().filter(|it| it.size == 0);
        endpoint.is_write()
            && (empty.next(), empty.next()) == (Some(&Shape::NO_CONTENT), None)
            && stable.shaped(|it| (1..=SMALL).contains(&it.size)) > 0.9 * stable.shaped(|_| true)
    }

    /// Whether its median has grown by less than an eighth of the limit for slow requests, and its P95 by less than half.
    pub(crate) fn is_slightly_slower(&self, limit: Millis) -> bool {
        let adds_less_than =
            |part: f64| move |it: Sides<f64>| it.candidate - it.stable < part * limit.get() as f64;
        self.slower_at(0.5).is_some_and(adds_less_than(0.125))
            && self.slower_at(0.95).is_none_or(adds_less_than(0.5))
    }

    /// A quantile of both versions in milliseconds, if the candidate's is noticeably higher.
    pub(crate) fn slower_at(&self, quantile: f64) -> Option<Sides<f64>> {
        let candidate = self.latency.candidate.quantile(quantile)?;
        let stable = self.latency.stable.quantile(quantile)?;
        (candidate > (SLOWER.0 * stable).max(stable + SLOWER.1))
            .then_some(Sides { candidate, stable })
    }

    pub(crate) fn slower_than(&self, side: Side, millis: f64) -> Count {
        let latency = &self.latency[side];
        Count::from((latency.above(millis * 1000.0), latency.total()))
    }
}

impl fmt::Display for MinorChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoContent => f.write_str("answered 204 instead of a body"),
            Self::Slower(Sides { candidate, stable }) => {
                write!(f, "took {candidate:.0} ms instead of {stable:.0} ms (P50)")
            }
        }
    }
}
