//! Whether the stable version is a better place for a failing version's requests.

use serde::{Deserialize, Serialize};

use super::background::Symptom;
use super::counts::Counts;
use super::fault::Fault;
use super::monitor::Monitor;
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::settings::RatioLimits;
use crate::wilson;

/// The evidence that takes a move back, in nats. Two refused requests reach it where the fault is small.
const NO_BETTER: f64 = 6.0;
/// The moved requests of this span are judged, and the stable version's own of this span before the move.
const JUDGED: Millis = Millis::from_secs(60);
/// A fault of the stable version that begins later is not put down to the move.
const ATTRIBUTED: Millis = Millis::from_secs(120);
/// A move may fail one request to speed up this many.
const SLOW_PER_ERROR: f64 = 20.0;

/// Why a move was taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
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
    pub(super) stable: &'m Monitor,
    pub(super) limits: &'m RatioLimits,
}

impl Pair<'_> {
    /// Whether the stable version is failing, or has half of this fault too.
    pub(super) fn is_shared(self, fault: &Fault, now: Moment) -> bool {
        let stable = self.stable.users.since(now.before(fault.span)).counts();
        let shared = fault.symptom().of(&stable);
        self.stable.health().failing().is_some()
            || shared.hits > 0 && shared.ratio() >= fault.ratio() / 2.0
    }

    /// What speaks against the move that began at `moved_at`.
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
        if fault.symptom() == Symptom::Slowness && moved.exceeds(Counts::slowness, half, NO_BETTER)
        {
            return Some(Setback::Slow(moved.counts().slowness()));
        }
        let harm = Symptom::ALL
            .into_iter()
            .find_map(|it| self.harm_to_stable(it, moved_at));
        harm.filter(|_| now.since(moved_at) < ATTRIBUTED)
            .map(Setback::StableHarmed)
    }

    fn harm_to_stable(self, symptom: Symptom, moved_at: Moment) -> Option<Count> {
        let own = self.stable.users.since(moved_at.before(JUDGED));
        let (before, after) = own.split(moved_at);
        let [was, is] = [before, after].map(|span| symptom.of(&span.counts()));
        let bar = self.stable.background.bar(symptom, self.limits);
        let is_worse = wilson::contrast((is.hits, is.trials), (was.hits, was.trials)) >= NO_BETTER
            && after.exceeds(|it| symptom.of(it), bar, NO_BETTER);
        is_worse.then_some(is)
    }
}
