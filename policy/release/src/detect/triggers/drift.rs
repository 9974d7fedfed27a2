//! The candidate gives many more answers of a kind than the stable version: it lacks a route, refuses its users, or sends
//! them elsewhere. Nothing of it counts as an error, so no other trigger sees it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use crate::duration::Millis;
use crate::samples::{Histogram, Sum};
use crate::settings::{Drift, RatioLimits};
use crate::wilson;

/// The evidence that fires the trigger, in nats: by chance it comes once in a billion judgements.
const CERTAIN: f64 = 20.7;
/// The evidence that holds a ramp: once in 20,000 judgements.
const LIKELY: f64 = 10.0;
/// A smaller difference holds no ramp.
pub(crate) const NOTICEABLE: f64 = 0.02;

/// How far the latencies may be apart, in nats: the divergence of Kullback and Leibler between the fractions above a
/// latency. The median of one version at the 80th percentile of the other has 0.18.
const APART: f64 = 0.18;
/// The latencies at which both versions are compared, as powers of two times the limit for slow requests.
const OCTAVES: std::ops::RangeInclusive<i32> = -10..=8;
/// A slower version takes this many times as long at one of the `QUANTILES`,
const TIMES: f64 = 1.5;
/// and this much longer, or an eighth of the limit. Nobody notices less.
const LONGER: Millis = Millis::new(20);
const QUANTILES: [f64; 6] = [0.1, 0.25, 0.5, 0.75, 0.9, 0.95];

/// A kind of answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnswerKind {
    /// With any 4xx.
    ClientError,
    /// With 3xx, but not 304, which says only what the client has in its cache.
    Redirect,
    /// With this status.
    Status(u16),
    /// That took longer.
    Above(Millis),
}

impl fmt::Display for AnswerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClientError => f.write_str("4xx"),
            Self::Redirect => f.write_str("3xx"),
            Self::Status(status) => write!(f, "{status}"),
            Self::Above(latency) => write!(f, "above {latency}"),
        }
    }
}

impl Serialize for AnswerKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Both versions' fractions of answers of one kind over the same span.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct DriftCheck {
    /// The kind with the largest difference, such as `404` or `above 200ms`.
    #[schemars(with = "String")]
    pub answers: AnswerKind,
    /// The candidate's.
    pub candidate: f64,
    /// The stable version's.
    pub stable: f64,
    /// Whether the candidate's is larger beyond chance. This holds a ramp.
    pub differs: bool,
    /// Whether the difference is large enough for a fail-back.
    pub above: bool,
}

/// Compares the answers of both versions, each kind by itself. `None` when either had no requests.
///
/// The evidence is the log-likelihood ratio of the candidate's counts, against the highest fraction that the stable
/// version's counts allow at 99 % confidence.
#[must_use]
pub fn check(settings: &Drift, candidate: &Sum, stable: &Sum) -> Option<DriftCheck> {
    let kinds = by_kind(candidate).into_iter().zip(by_kind(stable));
    let checks = kinds.filter_map(|((answers, bad), (_, good))| {
        let bad = (bad.min(candidate.requests), candidate.requests);
        let good = (good.min(stable.requests), stable.requests);
        let (found, usual) = (wilson::ratio(bad.0, bad.1)?, wilson::ratio(good.0, good.1)?);
        let evidence = wilson::evidence(bad, wilson::upper(good.0, good.1));
        let difference = found - usual;
        Some(DriftCheck {
            answers,
            candidate: found,
            stable: usual,
            differs: difference > NOTICEABLE && evidence > LIKELY,
            above: difference > settings.difference && evidence > CERTAIN,
        })
    });
    let rank = |check: &DriftCheck| (check.above, check.differs);
    let difference = |check: &DriftCheck| check.candidate - check.stable;
    // Of equals the first one, which is the most general.
    checks.reduce(|best, next| {
        let is_better = rank(&next) > rank(&best)
            || rank(&next) == rank(&best) && difference(&next) > difference(&best);
        if is_better { next } else { best }
    })
}

/// Compares the latencies of both versions. A slower candidate below the limits is no reason to fail back, but no step is
/// taken. `None` when it is not clearly slower, or when either has no latencies.
#[must_use]
pub fn slower(limit: Millis, candidate: &Histogram, stable: &Histogram) -> Option<DriftCheck> {
    slower_from(Millis::new(1), limit, candidate, stable)
}

/// The same for latencies above the limit, of which the candidate has more than is allowed.
pub(crate) fn slower_over(
    limits: &RatioLimits,
    candidate: &Histogram,
    stable: &Histogram,
) -> Option<DriftCheck> {
    let check = slower_from(limits.latency, limits.latency, candidate, stable);
    check.filter(|check| check.candidate > limits.slow)
}

fn slower_from(
    least: Millis,
    limit: Millis,
    candidate: &Histogram,
    stable: &Histogram,
) -> Option<DriftCheck> {
    let (all, usual) = (candidate.total(), stable.total());
    let longer = (LONGER.get() as f64).min(limit.get() as f64 / 8.0);
    // Narrow distributions are far apart after a small shift, so the shift must be large too.
    let is_shifted = |quantile: f64| {
        let millis = candidate.quantile(quantile);
        millis
            .filter(|it| *it >= least.get() as f64)
            .is_some_and(|millis| {
                let good = stable.above((millis / TIMES).min(millis - longer) * 1000.0);
                let bad = ((1.0 - quantile) * all as f64) as u64;
                wilson::evidence((bad, all), wilson::upper(good, usual)) > LIKELY
            })
    };
    if !QUANTILES.into_iter().any(is_shifted) {
        return None;
    }
    let latencies = OCTAVES.map(|it| Millis::new((limit.get() as f64 * 2f64.powi(it)) as u64));
    let checks = latencies.filter(|it| *it >= least).filter_map(|latency| {
        let micros = latency.get().saturating_mul(1000);
        let (bad, good) = (candidate.at_or_above(micros), stable.at_or_above(micros));
        let evidence = wilson::evidence((bad, all), wilson::upper(good, usual));
        let check = DriftCheck {
            answers: AnswerKind::Above(latency),
            candidate: wilson::ratio(bad, all)?,
            stable: wilson::ratio(good, usual)?,
            differs: evidence > LIKELY && evidence > APART * all as f64,
            above: false,
        };
        check.differs.then_some((evidence, check))
    });
    let most = checks.max_by(|(one, _), (other, _)| one.total_cmp(other));
    most.map(|(_, check)| check)
}

/// The status that makes up most of a difference in 4xx, if there is one.
pub(crate) fn specific(answers: AnswerKind, candidate: &Sum, stable: &Sum) -> AnswerKind {
    let excess = |own: u64, usual: u64| {
        own as f64 / candidate.requests.max(1) as f64 - usual as f64 / stable.requests.max(1) as f64
    };
    let all = excess(candidate.client_errors, stable.client_errors);
    let mut statuses = by_kind(candidate).into_iter().zip(by_kind(stable)).skip(2);
    match statuses.find(|((_, own), (_, usual))| excess(*own, *usual) > 0.6 * all) {
        Some(((status, _), _)) if answers == AnswerKind::ClientError => status,
        _ => answers,
    }
}

const fn by_kind(sum: &Sum) -> [(AnswerKind, u64); 6] {
    let statuses = &sum.statuses;
    [
        (AnswerKind::ClientError, sum.client_errors),
        (
            AnswerKind::Redirect,
            statuses.redirects.saturating_sub(statuses.not_modified),
        ),
        (AnswerKind::Status(401), statuses.unauthorized),
        (AnswerKind::Status(403), statuses.forbidden),
        (AnswerKind::Status(404), statuses.not_found),
        (AnswerKind::Status(429), statuses.too_many),
    ]
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::samples::{Bin, Statuses};
    use crate::settings::Settings;

    #[test]
    fn each_kind_of_answer_is_compared_by_itself() {
        let sum = |client_errors, statuses| Sum {
            requests: 200,
            client_errors,
            statuses,
            ..Sum::default()
        };
        let none = Statuses::default();
        let usual = Statuses {
            not_found: 100,
            ..none
        };
        let cases = [
            ("as many", sum(100, usual), AnswerKind::ClientError, false),
            (
                "other ones",
                sum(
                    100,
                    Statuses {
                        forbidden: 100,
                        ..none
                    },
                ),
                AnswerKind::Status(403),
                true,
            ),
            (
                "all to the login page",
                sum(
                    0,
                    Statuses {
                        redirects: 200,
                        ..none
                    },
                ),
                AnswerKind::Redirect,
                true,
            ),
            (
                "all in caches",
                sum(
                    0,
                    Statuses {
                        redirects: 200,
                        not_modified: 200,
                        ..none
                    },
                ),
                AnswerKind::Redirect,
                false,
            ),
            (
                "all missing",
                sum(200, usual),
                AnswerKind::ClientError,
                true,
            ),
        ];
        let settings = Settings::all_triggers().drift.unwrap();
        for (name, candidate, answers, above) in cases {
            let check = check(&settings, &candidate, &sum(100, usual)).unwrap();
            assert_eq!(check.above, above, "{name}: {check:?}");
            assert!(!above || check.answers == answers, "{name}: {check:?}");
        }
    }

    #[test]
    fn slower_candidate_takes_no_step() {
        let latencies = |millis: u64, count| -> Histogram {
            let lower = millis * 1000;
            let bin = Bin { lower, width: 1000 };
            [(bin, count)].into_iter().collect()
        };
        let limit = Millis::new(800);
        for (name, candidate, stable, expected) in [
            ("alike", latencies(50, 500), latencies(50, 500), None),
            ("a little", latencies(3, 500), latencies(1, 500), None),
            (
                "across an edge",
                latencies(105, 500),
                latencies(95, 500),
                None,
            ),
            (
                "three times",
                latencies(60, 500),
                latencies(20, 500),
                Some("above 50ms"),
            ),
            (
                "much",
                latencies(300, 500),
                latencies(50, 500),
                Some("above 200ms"),
            ),
            ("faster", latencies(50, 500), latencies(300, 500), None),
            ("few answers", latencies(300, 5), latencies(50, 5), None),
            (
                "no stable version",
                latencies(300, 500),
                Histogram::default(),
                None,
            ),
        ] {
            let check = slower(limit, &candidate, &stable);
            let found = check.map(|check| check.answers.to_string());
            assert_eq!(found.as_deref(), expected, "{name}");
        }
    }
}
