//! What the evidence says, in one clause: by which requests a candidate is worse, by which it is good, and how many are
//! missing.

use ombre_api::timestamp::{rounded_span, span};
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::evidence::Side;
use ombre_release::finding::Measure;
use ombre_release::fleet::Attempt;
use ombre_release::judge::Judgement;
use ombre_release::samples::Sum;
use ombre_release::settings::Settings;
use ombre_release::triggers::Trigger;
use ombre_release::triggers::drift::{AnswerKind, DriftCheck};

use super::numbers::{self, fraction, percent, rounded};
use super::{details, findings, guardrails};

/// Of fewer requests a percentage says less than their number.
const FEW: u64 = 20;

/// A judgement with the names and limits that its sentences need.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) judgement: &'a Judgement,
    pub(super) attempt: &'a Attempt,
    pub(super) settings: &'a Settings,
}

impl Evidence<'_> {
    /// What speaks against the candidate: `92% of 90 requests to v2 took longer than 800ms in 30s (threshold 1%; ..)`.
    /// `victims` comes first, in place of the same finding by requests.
    pub(super) fn against(self, victims: Option<String>) -> String {
        let clauses = [
            (Trigger::Outage, self.outage()),
            (Trigger::Sustained, self.breach()),
            (Trigger::Sustained, self.slower()),
            (Trigger::Drift, self.drift()),
            (Trigger::Drift, self.differences()),
            (Trigger::Score, self.score()),
            (Trigger::Guardrail, self.guardrail()),
            (Trigger::Misrouted, self.misrouted()),
        ];
        let fired = self.judgement.fired.map(|(trigger, _)| trigger);
        let mut clauses = clauses.into_iter();
        let clause = clauses.find_map(|(trigger, clause)| {
            clause.filter(|_| fired.is_none_or(|fired| fired == trigger))
        });
        let mut findings = self.judgement.findings.iter();
        let found = findings.find(|it| it.comparison.is_some());
        // Background errors explain no other difference, such as a lost field.
        let kinds = match found {
            Some(found) if !matches!(found.measure, Measure::Failed | Measure::Unfinished) => {
                String::new()
            }
            _ => self.kinds(),
        };
        let victims = match victims {
            Some(victims) if clause.is_none() => return victims + &kinds,
            Some(victims) => victims + "; ",
            None => String::new(),
        };
        let of_table = || Some(findings::finding(found?, self.attempt) + &kinds);
        let clause = clause
            .or_else(of_table)
            .unwrap_or_else(|| format!("{} failed its analysis", self.attempt.candidate));
        match &self.judgement.route {
            Some(route) => format!("{victims}on the route {route}, {clause}"),
            None => victims + &clause,
        }
    }

    /// What speaks for the candidate since its step began.
    pub(super) fn in_favour(self) -> Option<String> {
        let sum = self.judgement.trial?.sum;
        let requests = (sum.requests > 0).then_some(sum.requests)?;
        let candidate = &self.attempt.candidate;
        let failed = percent(sum.errors, sum.requests);
        let latency = self.settings.limits.latency;
        let slow = match sum.timed {
            0 => String::new(),
            _ if sum.absent > 0 && sum.slow == 0 => format!(", and {} are unknown", sum.absent),
            // Requests during a warm-up are not timed.
            timed if timed + sum.errors < requests => format!(
                ", and {} of {timed} timed requests took longer than {latency}",
                percent(sum.slow, timed)
            ),
            timed => format!(
                ", and {} took longer than {latency}",
                percent(sum.slow, timed)
            ),
        };
        let mut outliers = self.judgement.breakdown.iter().flat_map(|it| &it.outliers);
        let aside = match outliers.any(|it| it.set_aside && it.version == Side::Candidate) {
            true => ", excluding outlier users",
            false => "",
        };
        Some(format!(
            "{failed} of {requests} requests to {candidate} failed{slow}{aside}"
        ))
    }

    /// The window, or the part of it that a young release has had.
    fn window(self) -> String {
        let Judgement {
            span, candidate, ..
        } = self.judgement;
        rounded_span(candidate.observed.min(*span))
    }

    /// What to add to a count of errors.
    fn kinds(self) -> String {
        let kinds = self.judgement.breakdown.as_ref().and_then(details::kinds);
        // Requests for a cluster that Envoy lacks fail as unreachable.
        let clauses = kinds.into_iter().chain(self.misrouted());
        clauses.map(|clause| format!("; {clause}")).collect()
    }

    fn differences(self) -> Option<String> {
        // The victims of JSON say all that its counts would.
        let counted = findings::differences(self.judgement).filter(|it| !it.is_about_contract());
        let found = counted.max_by_key(|found| found.level)?;
        Some(findings::finding(found, self.attempt))
    }

    fn misrouted(self) -> Option<String> {
        details::misrouted(self.judgement.breakdown.as_ref()?, self.attempt)
    }

    fn outage(self) -> Option<String> {
        let Judgement {
            outage_tick,
            outage_window,
            stable,
            ..
        } = self.judgement;
        let checks = [
            outage_tick.map(|check| (check, "one interval".to_owned())),
            outage_window.map(|check| {
                (
                    check,
                    rounded_span(
                        self.judgement
                            .candidate
                            .observed
                            .min(self.settings.evidence.window),
                    ),
                )
            }),
        ];
        let (out, window) = checks
            .into_iter()
            .flatten()
            .filter(|(check, _)| check.out)
            .max_by_key(|(check, _)| check.requests)?;
        let stable_window = self.window();
        let failed = self.of_candidate(out.errors, out.requests);
        let stable = self.of_stable(stable.errors, stable.requests);
        Some(format!(
            "{failed} failed in {window} ({stable} in {stable_window}){}",
            self.kinds()
        ))
    }

    fn breach(self) -> Option<String> {
        let breach = self.judgement.breach?;
        let window = self.window();
        let stable = &self.judgement.stable;
        let errors = breach.errors.breached.then(|| {
            let failed = self.of_candidate(breach.errors.hits, breach.errors.trials);
            let stable = self.of_stable(stable.errors, stable.requests);
            format!(
                "{failed} failed in {window} (threshold {}; {stable}){}",
                fraction(breach.errors.limit),
                self.kinds()
            )
        });
        let slow = breach.slow.breached.then(|| {
            let slow = self.of_candidate(breach.slow.hits, breach.slow.trials);
            let stable = self.of_stable(stable.slow, stable.timed);
            let latency = self.settings.limits.latency;
            let limit = fraction(breach.slow.limit);
            format!("{slow} took longer than {latency} in {window} (threshold {limit}; {stable})")
        });
        let clauses: Vec<String> = errors.into_iter().chain(slow).collect();
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }

    fn slower(self) -> Option<String> {
        let latency = self.judgement.latency.filter(|it| it.over_limit)?;
        latency.slower.map(|slower| self.difference(slower))
    }

    fn drift(self) -> Option<String> {
        let drift = self.judgement.drift.filter(|drift| drift.differs)?;
        Some(self.difference(drift))
    }

    fn difference(self, drift: DriftCheck) -> String {
        let Attempt {
            candidate, stable, ..
        } = self.attempt;
        let [bad, usual] = [drift.candidate, drift.stable].map(fraction);
        let medians = self
            .judgement
            .latency
            .and_then(|it| it.candidate.zip(it.stable));
        let medians = medians.map_or_else(String::new, |(its, other)| {
            let [its, other] = [its.p50_ms, other.p50_ms].map(rounded);
            format!("; P50 {its}ms vs. {other}ms")
        });
        match drift.answers {
            AnswerKind::Above(latency) => format!(
                "{bad} of requests to {candidate} took longer than {latency} ({stable}: {usual}{medians})"
            ),
            answers => {
                format!("{bad} of requests to {candidate} returned {answers} ({stable}: {usual})")
            }
        }
    }

    fn guardrail(self) -> Option<String> {
        let status = self.judgement.guardrail.as_ref()?;
        let lasted = span(self.judgement.at.since(status.since));
        Some(format!(
            "the guardrail {} {} for {lasted}",
            status.name,
            guardrails::text(status)
        ))
    }

    fn score(self) -> Option<String> {
        let score = self.judgement.score.filter(|score| score.above)?;
        Some(format!(
            "the score of {} is {:.2} (threshold {}): {:.0} requests/s, P95 {:.0}ms, {} failed{}",
            self.attempt.candidate,
            score.score,
            score.threshold,
            score.qps,
            score.p95_ms,
            fraction(score.error_rate),
            self.kinds()
        ))
    }

    fn of_candidate(self, hits: u64, trials: u64) -> String {
        let candidate = &self.attempt.candidate;
        match hits {
            _ if trials < FEW => format!("{hits} of {trials} requests to {candidate}"),
            hits if hits == trials => format!("all {trials} requests to {candidate}"),
            hits => format!(
                "{} of {trials} requests to {candidate}",
                percent(hits, trials)
            ),
        }
    }

    fn of_stable(self, hits: u64, trials: u64) -> String {
        let stable = &self.attempt.stable;
        match trials {
            0 => format!("{stable}: no requests"),
            trials => format!("{stable}: {} of {trials}", percent(hits, trials)),
        }
    }
}

/// What a step of the ramp still needs: `about 520 more successful requests to v2 (8m 40s at 1/s)`. `new_share` is
/// that of a step which is younger than the window, so that the rate in the window is mostly that of the step before.
pub(crate) fn lacking(
    judgement: &Judgement,
    candidate: &str,
    new_share: Option<Share>,
) -> Option<String> {
    let missing = judgement.trial?.missing;
    if missing == 0 {
        return None;
    }
    let route = judgement.route.iter();
    let route = route.map(|route| format!(" on the route {route}"));
    let route: String = route.collect();
    let [own, stable] = [&judgement.candidate, &judgement.stable].map(per_second);
    let of_service = [own, stable].into_iter().flatten().reduce(|a, b| a + b);
    let expected = new_share
        .zip(of_service)
        .map(|(share, rate)| share.fraction() * rate);
    let time = match expected.filter(|rate| *rate > 0.0).or(own) {
        Some(rate) => {
            let millis = missing as f64 / rate * 1000.0;
            format!(
                "{} at {}",
                span(Millis::new(millis as u64)),
                numbers::rate(rate)
            )
        }
        None => "currently no traffic".to_owned(),
    };
    Some(format!(
        "about {missing} more successful requests to {candidate}{route} ({time})"
    ))
}

fn per_second(sum: &Sum) -> Option<f64> {
    let rate = sum.requests as f64 / sum.observed.as_secs_f64();
    (rate.is_finite() && rate > 0.0).then_some(rate)
}

#[cfg(test)]
mod tests {
    use ombre_release::duration::Moment;
    use ombre_release::judge::{Judge, TrialSpan};
    use ombre_release::samples::{Counts, Sample};

    use super::*;

    #[test]
    fn young_release_claims_no_longer_window() {
        let settings = Settings::default();
        let mut judge = Judge::new(settings.clone());
        let sample = |errors| {
            Sample::fresh(Counts {
                requests: 2,
                errors,
                ..Counts::default()
            })
        };
        let judgements = (1..=14).filter_map(|second| {
            let at = Moment::from_unix_millis(1_000_000_000 + second * 1000);
            Some((
                second,
                judge.observe(
                    at,
                    sample(2),
                    sample(0),
                    TrialSpan {
                        since: at,
                        base: Millis::from_secs(10),
                        is_warmup: false,
                    },
                )?,
            ))
        });
        let (second, judgement) = Vec::from_iter(judgements).pop().unwrap();
        let attempt = Attempt {
            candidate: "v2".to_owned(),
            build_id: None,
            stable: "v1".to_owned(),
        };
        let text = Evidence {
            judgement: &judgement,
            attempt: &attempt,
            settings: &settings,
        }
        .window();
        assert_eq!(judgement.span, settings.evidence.longest);
        assert_eq!(text, format!("{second}s"));
    }
}
