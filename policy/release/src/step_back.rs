//! Asks the stable version again, when it has had no users for a while.
//!
//! At 100% there is nothing to compare a fault with, and what the stable version did earlier has expired. So a few users
//! step back to it, and more if those do not show enough. The same move precedes a takeover. This module counts and
//! concludes. The state machine stores the move as a [`Test`](crate::machine::Test).

use ombre_plan::share::Share;

use crate::availability::{Availability, Requests};
use crate::duration::{Millis, Moment};
use crate::finding::{Count, Finding, Scope};
use crate::table::Table;
use crate::tick::Sides;
use crate::wilson::contrast;

const LONGEST: Millis = Millis::from_secs(60);
const LONGEST_FOR_TAKEOVER: Millis = Millis::from_secs(30);
/// The first users bring about so many requests a second, and are between these fractions of the candidate's.
const FIRST_RATE: f64 = 2.0;
const FIRST_PART: (f64, f64) = (0.01, 0.25);
/// Their number doubles this often, up to half of the users.
const WIDENING: Millis = Millis::from_secs(3);
const HALF: f64 = 0.5;
/// A single caller may be anywhere. The candidate keeps a share, because a release without one is not judged.
const NEARLY_ALL: f64 = 0.999;
/// Filters report a request that hangs within this time.
const SILENCE: Millis = Millis::from_secs(21);
/// The evidence, in nats, that one version is worse. Less is needed beside a version without any fault.
const CERTAIN: f64 = 10.0;
const CLEAR: f64 = 5.5;
const ANSWERS: u64 = 5;
/// The stable version has a fault too if it has this fraction of the candidate's ratio.
const ALIKE: f64 = 2.0 / 3.0;
/// The candidate's requests of this time before the step count towards its overall ratio.
const EARLIER: Millis = Millis::from_secs(10);

/// A step back that is under way.
#[derive(Debug, Clone)]
pub(crate) struct StepBack {
    pub(crate) since: Moment,
    /// None for a takeover, which only asks whether the stable version is worse overall.
    questions: Vec<Question>,
    /// The fraction of the candidate's users that is moved, and since when.
    part: f64,
    widened: Moment,
    has_few_callers: bool,
}

/// Whether the stable version has one fault of the candidate.
#[derive(Debug, Clone)]
struct Question {
    fault: Finding,
    /// The table's counts at the last tick.
    seen: Sides<Count>,
    /// The harmed requests of the stable version, and those of the candidate after the first of them. A shared fault may
    /// have ended just before.
    moved: Count,
    kept: Count,
}

/// What a step back has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conclusion {
    /// The stable version does not have the fault.
    Own,
    Shared,
    /// The stable version is worse overall.
    StableWorse,
    /// The fault has ended at the candidate.
    Ended,
    Unanswered,
}

impl StepBack {
    pub(crate) fn begin(
        faults: &[Finding],
        table: &Table,
        availability: &Availability,
        now: Moment,
    ) -> Self {
        let recent = availability.after(now.before(EARLIER)).candidate;
        let rate = recent.all as f64 / EARLIER.as_secs_f64();
        let question = |fault: &Finding| Question {
            fault: fault.clone(),
            seen: table.harmed_at(&fault.scope),
            moved: Count::default(),
            kept: Count::default(),
        };
        // Users of a candidate that fails most requests have nothing to lose.
        let part = match recent.lost().ratio() > HALF {
            true => HALF,
            false => (FIRST_RATE / rate).clamp(FIRST_PART.0, FIRST_PART.1),
        };
        Self {
            since: now,
            questions: faults.iter().map(question).collect(),
            part,
            widened: now,
            has_few_callers: !table.has_crowd() || rate < 1.0,
        }
    }

    /// What is left of the candidate's share.
    pub(crate) fn lowered(&self, share: Share) -> Share {
        let permille = (share.fraction() * (1.0 - self.part) * 1000.0).round() as usize;
        Share::ratio(permille.max(1), 1000).map_or(share, |it| it.min(share))
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = &Finding> {
        self.questions.iter().map(|it| &it.fault)
    }

    /// All requests of the stable version since the step, and the candidate's recent ones.
    pub(crate) fn overall(&self, availability: &Availability) -> Sides<Requests> {
        Sides {
            candidate: availability.after(self.since.before(EARLIER)).candidate,
            stable: availability.after(self.since).stable,
        }
    }

    /// Adds the tick that ends now, and moves more users if that is due.
    pub(crate) fn observe(&mut self, table: &Table, availability: &Availability, now: Moment) {
        let tick = availability.after(now.before(Millis::new(1)));
        for question in &mut self.questions {
            question.add(table, tick);
        }
        let stable = self.overall(availability).stable;
        let is_unreached = stable.all == 0 || self.questions.iter().any(|it| it.moved.trials == 0);
        let most = if self.has_few_callers && is_unreached {
            NEARLY_ALL
        } else {
            HALF
        };
        let may_hang = stable.all == 0 && !self.has_few_callers && now.since(self.since) < SILENCE;
        if now.since(self.widened) >= WIDENING && self.part < most && !may_hang {
            (self.part, self.widened) = ((2.0 * self.part).min(most), now);
        }
    }

    /// The conclusion and the stable version's requests that show it. `open` are the faults that the candidate still has.
    pub(crate) fn conclude(
        &self,
        open: &[Finding],
        availability: &Availability,
        now: Moment,
    ) -> Option<(Conclusion, Count)> {
        let overall = self.overall(availability);
        let (all, lasted) = (overall.stable.harmed(), now.since(self.since));
        if is_stable_worse(overall) {
            return Some((Conclusion::StableWorse, all));
        }
        if self.questions.is_empty() {
            return (lasted >= LONGEST_FOR_TAKEOVER).then_some((Conclusion::Unanswered, all));
        }
        let is_late = lasted >= LONGEST;
        let needed = if all.hits == 0 { CLEAR } else { CERTAIN };
        let asked = self.questions.iter().filter(|question| {
            question.kept.trials == 0 || open.iter().any(|it| it.scope == question.fault.scope)
        });
        let Some(first) = asked
            .clone()
            .next()
            .filter(|_| !open.is_empty() || self.part > HALF)
        else {
            return Some((Conclusion::Ended, all));
        };
        if let Some(own) = asked.clone().find(|it| it.is_own(needed, is_late)) {
            Some((Conclusion::Own, own.moved))
        } else if asked.clone().all(|it| it.is_shared(is_late)) {
            Some((Conclusion::Shared, first.moved))
        } else {
            is_late.then_some((Conclusion::Unanswered, first.moved))
        }
    }
}

impl Question {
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

    fn is_own(&self, needed: f64, is_late: bool) -> bool {
        let Self { moved, kept, .. } = *self;
        let evidence = |own: Count| contrast(own.pair(), moved.pair());
        // Few callers leave no control group, and a quiet endpoint has few requests. The earlier ones count then.
        let uses_earlier = kept.hits == kept.trials
            && (is_late || kept.trials == 0 && moved.trials >= 2 * ANSWERS);
        evidence(kept) > needed
            || uses_earlier
                && moved.hits == 0
                && evidence(kept + self.fault.candidate) > CLEAR / 2.0
    }

    fn is_shared(&self, is_late: bool) -> bool {
        let own = if self.kept.trials < ANSWERS {
            self.fault.candidate
        } else {
            self.kept
        };
        let least = if is_late { 1 } else { ANSWERS };
        self.moved.hits >= least && self.moved.ratio() >= ALIKE * own.ratio()
    }
}

/// Whether the stable version clearly harms more of its requests.
pub(crate) fn is_stable_worse(requests: Sides<Requests>) -> bool {
    let (own, stable) = (requests.candidate.harmed(), requests.stable.harmed());
    stable.hits >= 3
        && own.ratio() < ALIKE * stable.ratio()
        && contrast(stable.pair(), own.pair()) > CLEAR
}
