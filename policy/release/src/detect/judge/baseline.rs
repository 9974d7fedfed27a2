//! What both versions did in the last good step. It is the only reference while the candidate has all users, and the
//! only one that shows a candidate hurting both versions. The first step has the time before the deployment instead.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Judge;
use crate::checks::{APART, Budget};
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level, Measure, Reference};
use crate::history::History;
use crate::samples::{Histogram, Sum};
use crate::schema::Percent;
use crate::table::Profile;
use crate::triggers::drift::{self, NOTICEABLE};
use crate::triggers::relative::is_lower;

/// Clients also give up on a healthy service, so this much more of its requests has to be abandoned.
const HANG_MARGIN: f64 = 0.3;

/// The last step at which nothing spoke against the candidate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Baseline {
    /// The candidate's share in that step.
    #[schemars(with = "Percent")]
    pub share: Share,
    /// When the step ended.
    pub at: Moment,
    pub(crate) candidate: Sum,
    pub(crate) stable: Sum,
    /// The candidate's latencies.
    #[schemars(with = "Vec<((u64, u64), u64)>")]
    pub(crate) latency: Histogram,
    /// Its tail and shapes, if filters report them.
    pub(crate) profile: Option<Profile>,
}

impl Judge {
    /// The step that ends at `at`. `None` if it had too few requests.
    pub(crate) fn baseline(
        &self,
        at: Moment,
        share: Share,
        profile: Option<&Profile>,
    ) -> Option<Baseline> {
        let span = self.of_step(at, self.settings.evidence.longest);
        let candidate = self.candidate.last(at, span).sum();
        let stable = self.stable.last(at, span).sum();
        let requests = candidate.requests.saturating_add(stable.requests);
        (candidate.requests > 0 && requests >= self.settings.guards.min_requests).then(|| {
            Baseline {
                share,
                at,
                candidate,
                stable,
                latency: self.candidate.last(at, span).latency(),
                profile: profile.cloned(),
            }
        })
    }

    /// What has got worse with the step, where the stable version cannot show it: that got worse too, or is idle.
    pub(crate) fn against_baseline(
        &self,
        at: Moment,
        baseline: &Baseline,
        budget: Budget,
    ) -> Option<Finding> {
        let (evidence, limits) = (&self.settings.evidence, &self.settings.limits);
        let (short, longest) = (
            self.of_step(at, evidence.short),
            self.of_step(at, evidence.longest),
        );
        let (span, candidate) = self
            .candidate
            .grown(at, short, longest, evidence.enough / 3);
        let stable = self.stable.last(at, span).sum();
        let measures = [
            (Measure::Failed, limits.errors),
            (Measure::Refused, 2.5 * NOTICEABLE),
            (Measure::Above(limits.latency), limits.slow),
        ];
        let findings = measures.into_iter().filter_map(|(measure, margin)| {
            let of = |sum: &Sum| measure.kind().count(sum);
            let own = of(&candidate);
            let mut before = of(&baseline.candidate);
            if before.trials < evidence.enough / 3 && measure != Measure::Refused {
                // After a short step, the stable version's requests also show what was usual.
                before = before + of(&baseline.stable);
            }
            let least = self.settings.guards.relative.times * before.ratio() + margin;
            let is_shared = is_lower(of(&baseline.stable).pair(), of(&stable).pair())
                && 2.0 * of(&stable).ratio() > own.ratio();
            let level = budget.level(own, before)?;
            let level = match level {
                Level::Hold if self.lasts(&self.candidate, at, span, least, of) => Level::Test,
                _ => Level::Watch,
            };
            (own.ratio() > least && (is_shared || stable.requests == 0))
                .then(|| Finding::new(Check::Baseline, level, measure).counting(own, before))
        });
        let slower = || {
            let latency = self.candidate.last(at, span).latency();
            let slower = drift::slower(limits.latency, &latency, &baseline.latency)?;
            let count = |ratio: f64, all: u64| ((ratio * all as f64).round() as u64, all);
            Some(
                Finding::new(Check::Baseline, Level::Hold, slower.answers.into()).counting(
                    count(slower.candidate, latency.total()),
                    count(slower.stable, baseline.latency.total()),
                ),
            )
        };
        let finding = findings
            .max_by_key(|finding| finding.level)
            .or_else(slower)?;
        Some(Finding {
            against: Reference::Baseline,
            ..finding
        })
    }

    /// The first of these measures that has got worse at both versions since `before`. The finding counts the stable
    /// version's requests, because the candidate has few at its first step.
    pub(crate) fn against_deployment(
        &self,
        at: Moment,
        before: &Sum,
        mut measures: impl Iterator<Item = Measure>,
        budget: Budget,
    ) -> Option<Finding> {
        let (evidence, limits) = (&self.settings.evidence, &self.settings.limits);
        let [short, longest] = [evidence.short, evidence.longest].map(|it| self.of_step(at, it));
        let (span, stable) = self.stable.grown(at, short, longest, evidence.enough / 10);
        let candidate = self.candidate.last(at, span).sum();
        measures.find_map(|measure| {
            let margin = match measure {
                Measure::Failed => limits.errors,
                Measure::Unfinished => HANG_MARGIN,
                _ => limits.slow,
            };
            let of = |sum: &Sum| measure.kind().count_with_hangs(sum);
            let (own, present, before) = (of(&candidate), of(&stable), of(before));
            let least = self.settings.guards.relative.times * before.ratio() + margin;
            // A candidate that is warming up has no latencies.
            let is_shared = candidate.requests > 0
                && (own.trials == 0 || APART * own.ratio() >= present.ratio());
            let has_grown = budget.level(present, before) == Some(Level::Hold)
                && self.lasts(&self.stable, at, span, least, of);
            (is_shared && has_grown).then(|| {
                Finding::new(Check::Baseline, Level::Test, measure).counting(present, before)
            })
        })
    }

    /// Whether a ratio exceeds `least` in each of the newest three thirds of `span`: a fault that has ended by itself
    /// would make any test succeed.
    fn lasts(
        &self,
        history: &History,
        at: Moment,
        span: Millis,
        least: f64,
        of: impl Fn(&Sum) -> Count,
    ) -> bool {
        let thirds = [0, 1, 2, 3]
            .map(|thirds| of(&history.last(at, Millis::new(span.get() * thirds / 3)).sum()));
        let mut pairs = thirds.iter().zip(thirds.iter().skip(1));
        span >= self.settings.evidence.short
            && pairs.all(|(newer, all)| {
                Count::from((all.hits - newer.hits, all.trials - newer.trials)).ratio() > least
            })
    }
}
