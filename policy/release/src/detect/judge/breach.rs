//! The windows in which the candidate's ratios are checked against their limits.

use super::{Judge, Judgement};
use crate::duration::{Millis, Moment};
use crate::evidence::Repeats;
use crate::samples::Sum;
use crate::settings::RatioLimits;
use crate::triggers::sustained::{self, Breach, BreachWindows};

impl Judge {
    /// A breach is certain only if it is so without the `repeats`.
    pub(super) fn breach(
        &self,
        judgement: &Judgement,
        grown: &Sum,
        slow: f64,
        repeats: &dyn Fn(Moment) -> Repeats,
    ) -> Breach {
        let (at, evidence) = (judgement.at, &self.settings.evidence);
        let longer = [4, 2, 1].map(|part| Millis::new(evidence.longest.get() / part));
        let longer = longer.into_iter().filter(|span| *span > judgement.span);
        let longer = longer.map(|span| (span, self.candidate.last(at, span).sum()));
        let spans = std::iter::once((judgement.span, judgement.candidate)).chain(longer);
        let spans: Vec<_> = spans.collect();
        let background = self.memory.background.limits(&self.settings);
        let limits = RatioLimits {
            errors: self.error_limit(),
            slow,
            ..self.settings.limits
        };
        let stable = self.stable.last(at, evidence.longest).sum();
        let stable = background.map_or(stable, |_| self.memory.background.in_place_of(stable));
        let without = |repeats: Repeats| {
            let spans = spans.iter().map(|(span, sum)| {
                let length = span.as_secs_f64() / evidence.window.as_secs_f64();
                (length, repeats.discount(*sum, at.before(*span)))
            });
            let windows = BreachWindows {
                long: &judgement.candidate,
                grown,
                short: &self.candidate.last(at, evidence.short).sum(),
                spans: &spans.collect::<Vec<_>>(),
                stable: &stable,
            };
            sustained::breach(&limits, self.settings.guards.min_requests, &windows)
        };
        let breach = without(Repeats::default());
        match breach.errors.certain || breach.slow.certain {
            true => without(repeats(at.before(evidence.longest))),
            false => breach,
        }
    }

    /// The short window for error ratios. It grows in proportion to the long one: at low traffic ten
    /// seconds without an error prove nothing.
    pub(super) fn short(&self, at: Moment) -> (Millis, Sum) {
        let evidence = &self.settings.evidence;
        let part = |whole: u64| {
            let product = u128::from(whole) * u128::from(evidence.short.get());
            let part = product.checked_div(u128::from(evidence.window.get()));
            part.and_then(|part| u64::try_from(part).ok())
                .unwrap_or(whole)
        };
        let longest = Millis::new(part(evidence.longest.get()));
        let enough = part(evidence.enough);
        self.candidate.grown(at, evidence.short, longest, enough)
    }
}
