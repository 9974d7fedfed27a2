//! The checks that compare parts of the traffic. Each is a function from one [`Part`] to a finding; [`Parts`] keeps the
//! counts that they read.

mod errors;
mod parts;
mod profile;
mod redirect_loop;
mod shape;
mod tail;
mod volume;

use crate::finding::{Count, Finding, Level, Scope};
use crate::settings::Settings;
use crate::tick::Sides;
use crate::wilson;
pub(crate) use parts::Parts;
pub(crate) use profile::Profile;

/// A new check is listed here.
const CHECKS: [fn(&Part<'_>) -> Option<Finding>; 5] = [
    errors::check,
    tail::check,
    shape::check,
    volume::check,
    redirect_loop::check,
];

/// The evidence, in nats, that holds a ramp if one part is watched: chance reaches it once in 60,000 looks.
const ONE_PART: f64 = 11.0;
/// From this evidence on, a step waits until a difference is confirmed or gone.
const WATCHED: f64 = 4.5;

/// The evidence that a hold needs. All parts share one rate of false alarms, so it rises with their number (Bonferroni).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget(pub(crate) f64);

/// One part of the traffic, as a check sees it.
struct Part<'a> {
    scope: &'a Scope,
    candidate: &'a Profile,
    /// The stable version's requests, or the baseline's while the candidate has all users.
    reference: &'a Profile,
    /// The candidate's requests in all parts.
    whole: &'a Profile,
    /// The distinct users since the last step; 0 where filters do not report them.
    users: Sides<f64>,
    /// The requests of each version without its heaviest users, and the fraction that the candidate should get.
    volume: Option<(Sides<f64>, f64)>,
    budget: Budget,
    settings: &'a Settings,
}

impl Budget {
    pub(crate) fn shared_by(parts: usize) -> Self {
        Self(ONE_PART + (parts.max(1) as f64).ln())
    }

    /// What it means that the candidate's ratio exceeds the reference's. `None` if chance explains it.
    pub(crate) fn level(self, candidate: Count, reference: Count) -> Option<Level> {
        match wilson::contrast(candidate.pair(), reference.pair()) {
            evidence if evidence > self.0 => Some(Level::Hold),
            evidence if evidence > WATCHED => Some(Level::Watch),
            _ => None,
        }
    }
}

impl Part<'_> {
    /// Whether a ratio is this part's own. What all parts have is reported once, for the whole.
    fn stands_out(&self, own: Count, whole: Count) -> bool {
        *self.scope == Scope::All || own.ratio() > 2.0 * whole.ratio()
    }
}
