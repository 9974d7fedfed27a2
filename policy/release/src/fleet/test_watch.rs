//! Counts the requests of a running test, and decides whether it has helped.

use super::Member;
use crate::duration::{Millis, Moment};
use crate::finding::{Count, Measure, Scope};
use crate::machine::trial::{Trial, Verdict};
use crate::machine::{TestResult, TestVerdict};
use crate::samples::Row;
use crate::tick::Sides;
use crate::triggers::relative::is_lower;

/// A test ends after this time without a request: its user has left, or the filters are too old to divert.
const SILENCE: Millis = Millis::from_secs(60);

/// What the running test has seen.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TestWatch {
    diverted: Count,
    last_request: Moment,
    /// A user's hits per second before the test. Reports may leave out the user's good requests, but not the others.
    rate: Option<f64>,
    /// The latency that a slowdown was found at, which may be below the limit for slow requests.
    latency: Option<Millis>,
    pub(super) result: Option<TestResult>,
}

impl Member {
    /// The users who fared no better on the stable version in a test. With a deadline, they do not hold the ramp.
    pub fn excused_users(&self) -> impl Iterator<Item = u32> {
        self.release.tests.iter().filter_map(|test| {
            match (&test.subject.scope, test.result?.verdict) {
                (Scope::User(unit), TestVerdict::Unchanged) if self.terms.within.is_some() => {
                    Some(*unit)
                }
                _ => None,
            }
        })
    }

    /// Takes the diverted requests of a tick.
    pub(super) fn watch_test(&mut self, rows: &[Row], now: Moment) {
        let Some(test) = self.release.test() else {
            self.inquiry.running = None;
            return self.test = TestWatch::default();
        };
        if self.inquiry.running.is_some() {
            return self.test.result = self.watch_step_back(now);
        }
        let is_stable_out = self.has_stable_failed_since(test.since);
        let (watch, evidence) = (&mut self.test, &self.spec.settings.evidence);
        let (measure, lasted) = (test.subject.measure, now.since(test.since));
        if let (Scope::User(unit), None) = (&test.subject.scope, watch.rate) {
            watch.rate =
                Some(self.stage.hits_in_window(*unit, measure) / evidence.window.as_secs_f64());
        }
        let mut findings = self.judgement.iter().flat_map(|it| &it.findings);
        if let Some(Measure::Above(latency)) = findings
            .find(|it| it.subject() == test.subject)
            .map(|it| it.measure)
        {
            watch.latency.get_or_insert(latency);
        }
        let (during, may_help, may_fail) = if test.lowered_to.is_some() {
            let Sides {
                candidate: own,
                stable,
            } = self.judge.count_newest(now, measure, watch.latency);
            // Queues take time to drain. A fault of the candidate alone is left to the triggers.
            let is_shared =
                lasted >= evidence.short.saturating_mul(2) && !is_lower(stable.pair(), own.pair());
            (own + stable, lasted >= evidence.short, is_shared)
        } else {
            watch.diverted = rows
                .iter()
                .fold(watch.diverted, |sum, row| sum + measure.count_row(row));
            (watch.diverted, true, true)
        };
        if !rows.is_empty() || test.lowered_to.is_some() && during.trials > 0 {
            watch.last_request = now;
        }
        let silence = now.since(watch.last_request).min(lasted);
        let most = watch
            .rate
            .map(|rate| rate * lasted.as_secs_f64() / during.trials.max(1) as f64);
        let trial = Trial {
            before: test.before,
            most,
            usual: test.usual,
            moved: during,
            kept: Count::default(),
        };
        let verdict = match trial.verdict(&self.spec.settings.guards) {
            _ if is_stable_out && test.lowered_to.is_some() => Some(TestVerdict::Unchanged),
            Some(Verdict::Own) if may_help => Some(TestVerdict::Helped),
            Some(Verdict::Shared) if may_fail => Some(TestVerdict::Unchanged),

            _ => (silence >= SILENCE).then_some(TestVerdict::Inconclusive),
        };
        watch.result = verdict.map(|verdict| TestResult { verdict, during });
    }
}
