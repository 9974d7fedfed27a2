//! The trial of one finding: its requests move to the stable version, and are compared with how they fared before.

use ombre_plan::share::Share;

use super::step_back::{is_stable_worse, requests_around};
use crate::detect::attribution::{Conclusion, MoveCounts};
use crate::duration::{Millis, Moment};
use crate::finding::{Count, Measure, MeasureKind, Scope};
use crate::machine::Test;
use crate::observe::{Observations, outage};
use crate::samples::Row;
use crate::tick::Sides;
use crate::timing::HANG;
use crate::triggers::relative::is_lower;
use crate::view::ReleaseView;

/// After this time without a request, the user has left, or the filters are too old to divert requests.
const IDLE_TIMEOUT: Millis = Millis::from_secs(60);
/// A lowered share has no control group, so a dependency that flaps by itself can seem to recover with it twice. The
/// deciding trial therefore lasts this long, and any relapse in it acquits the build.
const CONFIRMATION: Millis = Millis::from_secs(90);

#[derive(Debug, Clone, Default)]
pub(super) struct Retest {
    began: Moment,
    diverted: Count,
    last_request: Moment,
    /// A user's hits per second before the trial. Reports may omit the user's good requests, but not the others.
    hit_rate: Option<f64>,
    /// The latency that a slowdown was found at, which may be below the limit for slow requests.
    latency: Option<Millis>,
    /// Whether the fault has ended at the lowered share.
    is_relieved: bool,
}

impl Retest {
    /// A trial that lowers pods begins when those have ended.
    pub(super) fn begin(stored: &Test, now: Moment) -> Self {
        Self {
            began: if stored.lowers_pods {
                now
            } else {
                stored.since
            },
            ..Self::default()
        }
    }

    /// Adds a tick with its diverted requests. Returns the conclusion with the moved requests, once there is one.
    pub(super) fn observe(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        stored: &Test,
        diverted: &[Row],
    ) -> Option<(Conclusion, Count)> {
        let now = observed.ticked;
        let elapsed = now.since(self.began);
        let settings = &view.spec.settings;
        let measure = stored.subject.measure;
        self.note_starting_point(view, observed, stored);
        if !diverted.is_empty() {
            self.last_request = now;
        }

        let (conclusion, moved) = if stored.lowered_to.is_none() {
            self.diverted = diverted
                .iter()
                .fold(self.diverted, |sum, row| sum + measure.count_row(row));
            let counts = self.counts(stored, self.diverted, elapsed);
            // Requests that hang are reported last, so at first every move seems to cure them.
            let is_premature = |conclusion: &Conclusion| {
                *conclusion == Conclusion::CandidateFault
                    && measure == MeasureKind::Unfinished
                    && elapsed < HANG
            };
            let conclusion = counts.conclude(&settings.guards);
            (conclusion.filter(|it| !is_premature(it)), self.diverted)
        } else {
            self.observe_lowered(view, observed, stored)
        };
        let is_idle = now.since(self.last_request).min(elapsed) >= IDLE_TIMEOUT;
        Some((
            conclusion.or(is_idle.then_some(Conclusion::Inconclusive))?,
            moved,
        ))
    }

    /// Compares all requests at the lowered share with those before it.
    fn observe_lowered(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        stored: &Test,
    ) -> (Option<Conclusion>, Count) {
        let (now, settings) = (observed.ticked, &view.spec.settings);
        let elapsed = now.since(self.began);
        let count_newest = |requests| {
            let measure = stored.subject.measure;
            observed
                .judge
                .count_newest(now, measure, self.latency, requests)
        };
        let newest = count_newest(settings.evidence.enough);
        let moved = newest.candidate + newest.stable;
        let latest = count_newest(settings.guards.min_requests);
        let latest = latest.candidate + latest.stable;
        if moved.trials > 0 {
            self.last_request = now;
        }
        // Without pods, the users could not return at once.
        if view.has_deadline() && !stored.lowers_pods && is_harmful(observed, stored) {
            return (Some(Conclusion::StableWorse), moved);
        }
        if self.is_relieved {
            return match self.counts(stored, latest, elapsed).has_relapsed() {
                true => (Some(Conclusion::SharedFault), latest),
                false => (
                    (elapsed >= CONFIRMATION).then_some(Conclusion::CandidateFault),
                    moved,
                ),
            };
        }

        let conclusion = self
            .counts(stored, moved, elapsed)
            .conclude(&settings.guards)
            .filter(|it| has_settled(*it, newest, elapsed, settings.evidence.short))
            // A queue may have drained only just now.
            .filter(|it| *it != Conclusion::SharedFault || !is_lower(latest.pair(), moved.pair()));
        self.is_relieved = conclusion == Some(Conclusion::CandidateFault)
            && view.has_deadline()
            && !stored.is_tentative;
        (conclusion.filter(|_| !self.is_relieved), moved)
    }

    fn note_starting_point(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        Test { subject, .. }: &Test,
    ) {
        if let (Scope::User(unit), None) = (&subject.scope, self.hit_rate) {
            let window = view.spec.settings.evidence.window;
            self.hit_rate = Some(
                observed.evidence.hits_in_window(*unit, subject.measure) / window.as_secs_f64(),
            );
        }
        let finding = view.findings().iter().find(|it| it.subject() == *subject);
        if let Some(Measure::Above(latency)) = finding.map(|it| it.measure) {
            self.latency.get_or_insert(latency);
        }
    }

    fn counts(&self, stored: &Test, moved: Count, elapsed: Millis) -> MoveCounts {
        MoveCounts {
            before: stored.before,
            usual: stored.usual,
            max_ratio: self
                .hit_rate
                .map(|rate| rate * elapsed.as_secs_f64() / moved.trials.max(1) as f64),
            moved,
            kept: Count::default(),
        }
    }
}

/// Whether the moved users are worse off. A stable version that had users may be the subject of the trial itself, and
/// users who were failed by both builds lose nothing.
fn is_harmful(observed: &Observations, stored: &Test) -> bool {
    let requests = requests_around(stored.since, observed);
    let was_candidate_serving = requests.candidate.harmed().ratio() < stored.before.ratio() / 2.0;
    outage::is_stable_surely_out(observed, observed.ticked)
        && (stored.lowered_to != Some(Share::SMALLEST) || was_candidate_serving)
        || outage::is_stable_overloaded(observed, observed.ticked)
        || stored.share == Share::FULL && is_stable_worse(requests)
}

/// Queues take time to drain after the share is lowered. A fault of the candidate alone is left to the triggers.
fn has_settled(
    conclusion: Conclusion,
    newest: Sides<Count>,
    elapsed: Millis,
    window: Millis,
) -> bool {
    if conclusion == Conclusion::CandidateFault {
        return elapsed >= window;
    }
    elapsed >= window.saturating_mul(2) && !is_lower(newest.stable.pair(), newest.candidate.pair())
}
