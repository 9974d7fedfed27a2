//! The trial of a stable version that has had no users for a while.
//!
//! At 100% there is nothing to compare a fault with, and what the stable version did earlier has expired. So a few users
//! step back to it, and more if those do not show enough. The users who stay are the control group.
//!
//! While both versions are out, only requests show when the stable one recovers. So the trials cannot become rarer by
//! pausing. Instead, each repetition moves few users and is extended for longer.

use ombre_plan::share::Share;

use crate::detect::attribution::{Conclusion, MIN_RESPONSES, STRONG_EVIDENCE};
use crate::duration::{Millis, Moment};
use crate::finding::{Count, Finding, Scope};
use crate::observe::{Observations, outage};
use crate::requests::Requests;
use crate::table::Table;
use crate::tick::{Side, Sides};
use crate::timing::{EXPIRY, HANG, MOVE_SHOWN};
use crate::wilson::contrast;

/// A question about a fault lasts until its first requests expire. One about all requests is shorter, because a job
/// waits, and any request counts.
const OVERALL_TIMEOUT: Millis = Millis::from_secs(30);
/// The first users bring about this many requests a second, so that a dead stable version loses only a few.
const INITIAL_RATE: f64 = 2.0;
/// They are about this many, because a fraction without any user looks like a stable version that hangs.
const INITIAL_USERS: f64 = 3.0;
/// The first fraction is large enough to reach half of the users in six doublings, and leaves room for at least one.
const MIN_INITIAL_FRACTION: f64 = 0.01;
const MAX_INITIAL_FRACTION: f64 = 0.25;
/// Equal groups give the most sensitive comparison.
const HALF: f64 = 0.5;
/// A single caller may be in any bucket. The candidate keeps a share, because a release without one is not judged.
const NEARLY_ALL: f64 = 0.999;
/// The evidence, in nats, that suffices beside a version without any fault. Chance reaches it about once in 250 trials.
const MODERATE_EVIDENCE: f64 = 5.5;
/// Two ratios count as the same fault from this proportion on, because a few moved users never match the others exactly.
const SIMILAR_RATIO: f64 = 2.0 / 3.0;
/// The candidate's requests of this time before the trial count too, because it may keep hardly any.
const LOOKBACK: Millis = Millis::from_secs(10);
/// An extension compares the requests of at most this time, so that older failures do not hide a recovery.
const EXTENSION_ROUND: Millis = Millis::from_secs(20);

/// What a step back is to find out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Whether the stable version has the candidate's faults too.
    Attribution,
    /// Whether it is worse overall.
    Preemption,
    /// Whether it still is.
    Recovery,
}

#[derive(Debug, Clone)]
pub(super) struct StepBack {
    pub(super) since: Moment,
    purpose: Purpose,
    /// Only an attribution has any.
    comparisons: Vec<FaultComparison>,
    /// The fraction of the candidate's users that is moved.
    fraction: f64,
    widened: Moment,
    has_few_callers: bool,
    /// How long it lasts if both versions are out. Zero unless the last trial has found that too.
    extended_duration: Millis,
    extension: Option<Extension>,
}

/// Both versions are out, and the moved users stay to show a recovery.
#[derive(Debug, Clone, Copy)]
struct Extension {
    /// The moved requests that have shown the shared fault.
    shared: Count,
    round_began: Moment,
}

/// Whether the stable version has one fault of the candidate.
#[derive(Debug, Clone)]
struct FaultComparison {
    fault: Finding,
    /// The table's counts at the last tick.
    seen: Sides<Count>,
    /// The harmed requests of the stable version.
    moved: Count,
    /// Those of the candidate after the first moved request. A shared fault may have ended just before it.
    kept: Count,
}

impl StepBack {
    pub(super) fn begin(
        purpose: Purpose,
        faults: &[Finding],
        extended_duration: Millis,
        observed: &Observations,
        now: Moment,
    ) -> Self {
        let recent = observed.availability.after(now.before(LOOKBACK)).candidate;
        let rate = recent.all as f64 / LOOKBACK.as_secs_f64();
        let comparisons = faults.iter().map(|fault| FaultComparison {
            fault: fault.clone(),
            seen: observed.table().harmed_at(&fault.scope),
            moved: Count::default(),
            kept: Count::default(),
        });
        // Users of a candidate that fails most requests have nothing to lose, but nothing to gain from a repetition.
        let fraction = if recent.lost().ratio() > 0.5 && extended_duration == Millis::ZERO {
            HALF
        } else {
            let crowd = observed.table().crowd();
            let by_users = crowd.map_or(0.0, |users| INITIAL_USERS / users as f64);
            (INITIAL_RATE / rate)
                .max(by_users)
                .clamp(MIN_INITIAL_FRACTION, MAX_INITIAL_FRACTION)
        };
        Self {
            since: now,
            purpose,
            comparisons: comparisons.collect(),
            fraction,
            widened: now,
            has_few_callers: !observed.table().has_crowd() || rate < 1.0,
            extended_duration,
            extension: None,
        }
    }

    pub(super) const fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// Whether reports have shown how the stable version does with half of the users.
    pub(super) fn has_tried_half(&self, now: Moment) -> bool {
        self.fraction > HALF || self.fraction == HALF && now.since(self.widened) >= MOVE_SHOWN
    }

    /// What is left of the candidate's share.
    pub(super) fn lowered(&self, share: Share) -> Share {
        let permille = (share.fraction() * (1.0 - self.fraction) * 1000.0).round() as usize;
        Share::ratio(permille.max(1), 1000).map_or(share, |it| it.min(share))
    }

    pub(super) fn scopes(&self) -> Vec<Scope> {
        self.comparisons
            .iter()
            .map(|it| it.fault.scope.clone())
            .collect()
    }

    pub(super) fn overall(&self, observed: &Observations) -> Sides<Requests> {
        requests_around(self.since, observed)
    }

    /// Adds the newest tick, and moves more users if that is due.
    pub(super) fn observe(&mut self, observed: &Observations) {
        let now = observed.ticked;
        let tick = observed.availability.after(now.before(Millis::new(1)));
        let round = self.extension.as_mut().map(|it| &mut it.round_began);
        if let Some(began) = round.filter(|it| now.since(**it) >= EXTENSION_ROUND) {
            *began = now;
            self.comparisons
                .iter_mut()
                .for_each(FaultComparison::restart);
        }
        for comparison in &mut self.comparisons {
            comparison.add(observed.table(), tick);
        }
        if self.extension.is_some() {
            return;
        }

        let lost = self.overall(observed).stable.lost();
        let is_unreached =
            lost.trials == 0 || self.comparisons.iter().any(|it| it.moved.trials == 0);
        let limit = if self.has_few_callers && is_unreached {
            NEARLY_ALL
        } else {
            HALF
        };
        // Silence may mean that the moved users hang.
        let may_hang = lost.hits == lost.trials
            && !self.has_few_callers
            && now.since(self.since) < HANG
            && !self.may_extend(observed);
        if now.since(self.widened) >= MOVE_SHOWN && self.fraction < limit && !may_hang {
            self.fraction = (2.0 * self.fraction).min(limit);
            self.widened = now;
        }
    }

    /// The conclusion with the moved requests that show it. `remaining` has the faults that the candidate still has.
    pub(super) fn conclude(
        &mut self,
        remaining: &[Finding],
        observed: &Observations,
    ) -> Option<(Conclusion, Count)> {
        match self.compare(remaining, observed) {
            Some((Conclusion::SharedFault, shared)) if self.may_extend(observed) => {
                self.extension.get_or_insert(Extension {
                    shared,
                    round_began: observed.ticked,
                });
                None
            }
            concluded => concluded,
        }
    }

    /// Lets it end with its conclusion, whatever that is.
    pub(super) const fn cancel_extension(&mut self) {
        self.extended_duration = Millis::ZERO;
    }

    fn may_extend(&self, observed: &Observations) -> bool {
        let now = observed.ticked;
        now.since(self.since) < self.extended_duration
            && observed.condition(Side::Candidate, now).is_out()
    }

    fn compare(
        &self,
        remaining: &[Finding],
        observed: &Observations,
    ) -> Option<(Conclusion, Count)> {
        let overall = self.overall(observed);
        let all = overall.stable.harmed();
        let elapsed = observed.ticked.since(self.since);
        if is_stable_worse(overall) || outage::is_stable_overloaded(observed, observed.ticked) {
            return Some((Conclusion::StableWorse, all));
        }
        if self.purpose != Purpose::Attribution {
            return (elapsed >= OVERALL_TIMEOUT).then_some((Conclusion::Inconclusive, all));
        }
        if let Some(Extension { shared, .. }) = self.extension {
            let mut comparisons = self.comparisons.iter();
            return Some(
                match comparisons.find(|it| it.evidence(it.kept) > STRONG_EVIDENCE) {
                    Some(own) => (Conclusion::CandidateFault, own.moved),
                    None => (Conclusion::SharedFault, shared),
                },
            );
        }

        let open = Vec::from_iter(self.comparisons.iter().filter(|comparison| {
            comparison.kept.trials == 0
                || remaining
                    .iter()
                    .any(|it| it.scope == comparison.fault.scope)
        }));
        // A candidate that has lost its only callers shows no fault either.
        let Some(first) = open
            .first()
            .filter(|_| !remaining.is_empty() || self.fraction > HALF)
        else {
            return Some((Conclusion::FaultEnded, all));
        };
        let has_timed_out = elapsed >= EXPIRY;
        let required = if all.hits == 0 {
            MODERATE_EVIDENCE
        } else {
            STRONG_EVIDENCE
        };
        if let Some(own) = open
            .iter()
            .find(|it| it.blames_candidate(required, has_timed_out))
        {
            Some((Conclusion::CandidateFault, own.moved))
        } else if open.iter().all(|it| it.is_shared(has_timed_out)) {
            Some((Conclusion::SharedFault, first.moved))
        } else {
            has_timed_out.then_some((Conclusion::Inconclusive, first.moved))
        }
    }
}

impl FaultComparison {
    fn add(&mut self, table: &Table, tick: Sides<Requests>) {
        let before = std::mem::replace(&mut self.seen, table.harmed_at(&self.fault.scope));
        let new = Sides::of(|side| match self.fault.scope {
            Scope::All => tick[side].harmed(),
            _ => Count {
                hits: self.seen[side].hits.saturating_sub(before[side].hits),
                trials: self.seen[side].trials.saturating_sub(before[side].trials),
            },
        });
        if self.moved.trials > 0 {
            self.kept = self.kept + new.candidate;
        }
        self.moved = self.moved + new.stable;
    }

    fn restart(&mut self) {
        (self.moved, self.kept) = Default::default();
    }

    /// The evidence, in nats, that these requests of the candidate fare worse than the moved ones.
    fn evidence(&self, own: Count) -> f64 {
        contrast(own.pair(), self.moved.pair())
    }

    fn blames_candidate(&self, required: f64, has_timed_out: bool) -> bool {
        let Self { moved, kept, .. } = *self;
        // Few callers leave no control group, and a quiet endpoint has few requests. The earlier ones count then.
        let uses_earlier = kept.hits == kept.trials
            && (has_timed_out || kept.trials == 0 && moved.trials >= 2 * MIN_RESPONSES);
        self.evidence(kept) > required
            || uses_earlier
                && moved.hits == 0
                && self.evidence(kept + self.fault.candidate) > MODERATE_EVIDENCE / 2.0
    }

    fn is_shared(&self, has_timed_out: bool) -> bool {
        let own = if self.kept.trials < MIN_RESPONSES {
            self.fault.candidate
        } else {
            self.kept
        };
        let min_hits = if has_timed_out { 1 } else { MIN_RESPONSES };
        self.moved.hits >= min_hits && self.moved.ratio() >= SIMILAR_RATIO * own.ratio()
    }
}

/// All requests of the stable version since a trial began, and the candidate's recent ones.
pub(super) fn requests_around(began: Moment, observed: &Observations) -> Sides<Requests> {
    let availability = &observed.availability;
    Sides {
        candidate: availability.after(began.before(LOOKBACK)).candidate,
        stable: availability.after(began).stable,
    }
}

/// Whether the stable version clearly harms more of its requests.
pub(super) fn is_stable_worse(requests: Sides<Requests>) -> bool {
    let (own, stable) = (requests.candidate.harmed(), requests.stable.harmed());
    seems_stable_worse(requests) && contrast(stable.pair(), own.pair()) > MODERATE_EVIDENCE
}

/// The same, although the requests may be too few to prove it.
pub(super) fn seems_stable_worse(requests: Sides<Requests>) -> bool {
    let (own, stable) = (requests.candidate.harmed(), requests.stable.harmed());
    stable.hits >= 3 && own.ratio() < SIMILAR_RATIO * stable.ratio()
}
