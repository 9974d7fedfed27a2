//! Whether the stable version is a better place for a failing version's requests.

use serde::{Deserialize, Serialize};

use super::background::Symptom;
use super::counts::Counts;
use super::fault::Fault;
use super::monitor::Monitor;
use super::window::Window;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::settings::RatioLimits;
use crate::wilson;

/// The evidence that takes a move back, in nats. Two refused requests reach it where the fault is small.
const NO_BETTER: f64 = 6.0;
/// The moved requests of this span are judged.
const JUDGED: Millis = Millis::from_secs(60);
/// A move may fail one request to speed up this many.
const SLOW_PER_ERROR: f64 = 20.0;

/// Why a move was taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Setback {
    /// So many moved requests got an error, or a refusal that their own version does not give.
    Refused(Count),
    /// So many moved requests were slow.
    Slow(Count),
    /// So many of the stable version's own requests failed or were slow since the move.
    StableHarmed(Count),
}

/// A failing version beside the stable one.
#[derive(Clone, Copy)]
pub(super) struct Pair<'m> {
    pub(super) own: &'m Monitor,
    /// The stable slot, or the candidate once that has most of its users.
    pub(super) stable: &'m Monitor,
    /// The failing version's requests there.
    pub(super) moved: &'m Window,
    /// Whether the candidate of a release has users.
    pub(super) has_candidate: bool,
    /// Whether the release of a member compares a build with the failing version.
    pub(super) is_compared: bool,
    pub(super) limits: &'m RatioLimits,
}

impl Pair<'_> {
    /// Whether the stable version has half of this fault too, so that the version's users would not clearly gain.
    pub(super) fn is_shared(self, fault: &Fault, now: Moment) -> bool {
        let stable = self.stable.users.since(now.before(fault.span)).counts();
        let shared = fault.symptom().of(&stable);
        let fails_as_much = |errors: Count| {
            fault.symptom() == Symptom::Slowness
                || wilson::upper(errors.hits, errors.trials) >= fault.ratio() / 2.0
        };
        self.stable.health().failing().is_some_and(fails_as_much)
            || shared.hits > 0 && shared.ratio() >= fault.ratio() / 2.0
    }

    /// How the requests that were moved since `moved_at` are no better off. What a candidate does to them counts against its
    /// build instead.
    pub(super) fn setback(self, fault: &Fault, moved_at: Moment, now: Moment) -> Option<Setback> {
        let moved = self.own.moved.since(moved_at.max(now.before(JUDGED)));
        let lost = |counts: &Counts| {
            let refused = self.own.background.unusual_refusals(counts);
            Count::from((counts.errors().hits + refused, counts.requests))
        };
        let half = fault.ratio() / 2.0;
        let allowed = match fault.symptom() {
            Symptom::Errors => half,
            Symptom::Slowness => fault.errors.ratio().max(fault.ratio() / SLOW_PER_ERROR),
        };
        if moved.exceeds(lost, allowed.max(self.limits.errors), NO_BETTER) {
            return Some(Setback::Refused(lost(&moved.counts())));
        }
        let usually_slow = self.own.background.bar(Symptom::Slowness, self.limits);
        let is_slow = fault.symptom() == Symptom::Slowness
            && moved.exceeds(Counts::slowness, half.max(usually_slow), NO_BETTER);
        is_slow.then(|| Setback::Slow(moved.counts().slowness()))
    }
}
