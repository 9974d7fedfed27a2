//! A candidate fails, and too little shows whether the stable version would too: it has no users, or the difference may be
//! chance. The fail-back then waits at its first step until the two can be compared.

use ombre_plan::share::Share;

use super::Step;
use super::action::Action;
use super::diversion::LONGEST_TEST;
use super::doubt::Probe;
use super::phase::Phase;
use super::receiver::{LONGEST_PROBE, NEARLY_ALL, PROBE_AGAIN};
use super::trial::{ANSWERS, CERTAIN, ENOUGH, Trial, Verdict, WORSE};
use crate::duration::Millis;
use crate::finding::{Check, Finding, Level, Measure, MeasureKind, deciding};
use crate::ppm::Ppm;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// A fault that ends with a probe and is back within this time comes with the candidate's load.
const RELAPSE: Millis = Millis::from_secs(180);

impl Step<'_> {
    pub(super) fn begin_probe(&mut self) {
        let is_relapse = |finding: &Finding| {
            let probe = self.release.probe;
            let probe = probe.filter(|probe| probe.measure == finding.measure.kind());
            let ended = probe.and_then(|probe| probe.ended);
            ended.is_some_and(|ended| self.context.now.since(ended) < RELAPSE)
        };
        let finding = deciding(self.evidence.findings).filter(|finding| {
            let is_counted = matches!(
                finding.check,
                Check::Outage | Check::Sustained | Check::Drift | Check::Latency | Check::Score
            );
            is_counted && self.evidence.may_test && !is_relapse(finding)
        });
        self.release.probe = finding.map(|finding| Probe {
            measure: finding.measure.kind(),
            before: finding.candidate,
            ended: None,
        });
    }

    /// Whether errors of both versions may have hit the candidate first by chance.
    pub(super) fn may_be_chance(&self) -> bool {
        deciding(self.evidence.findings).is_some_and(|finding| {
            finding.measure == Measure::Failed
                && finding.reference.trials >= self.context.policy.guards.min_requests
                && wilson::contrast(finding.candidate.pair(), finding.reference.pair()) < CERTAIN
        })
    }

    /// Whether the way back may go beyond its first step.
    pub(super) fn is_attributed(&self) -> bool {
        self.release.probe.is_none_or(|probe| probe.ended.is_some())
    }

    /// Gives the candidate its share again unless the fault is its own.
    pub(super) fn watch_probe(&mut self) {
        let Some(probe) = self.release.probe.filter(|probe| probe.ended.is_none()) else {
            return;
        };
        let (since, cause, share, resume_to) = match self.release.phase {
            Phase::Probing {
                since,
                cause,
                before,
                resume_to,
                ..
            } => (since, cause, before, resume_to),
            Phase::Lowering {
                since,
                cause,
                origin,
                ..
            } => (since, cause, origin.first_share(), origin.resume_to),
            _ => return self.release.probe = None,
        };
        let now = self.context.now;
        let trial = Trial {
            before: probe.before,
            most: None,
            usual: self
                .context
                .recent
                .stable_before
                .map(|sum| probe.measure.count(&sum))
                .unwrap_or_default(),
            moved: probe.measure.count(&self.evidence.since_move.stable),
            kept: probe.measure.count(&self.evidence.since_move.candidate),
        };
        match self.probe_verdict(&trial, probe.measure, share, now.since(since)) {
            None => {}
            Some(Verdict::Own) => self.release.probe = None,
            Some(Verdict::Ended) => {
                self.release.probe = Some(Probe {
                    ended: Some(now),
                    ..probe
                });
                self.actions.push(Action::ForgetEvidence);
                self.suspect(share, resume_to);
            }
            Some(Verdict::Shared) => {
                // Slow or refused requests of both versions are how the service is now.
                let fails = probe.measure == MeasureKind::Failed;
                if fails {
                    self.ask_for_stable(cause);
                }
                self.stable_failed(PROBE_AGAIN);
                if let Some(failed) = &mut self.release.stable_failed {
                    // Chance alone must not start the next probe.
                    let ratio = if fails {
                        (2.0 * trial.reference().ratio()).min(0.5)
                    } else {
                        WORSE
                    };
                    failed.failure_rate = failed.failure_rate.max(Ppm::new((ratio * 1e6) as u64));
                }
                self.release.probe = None;
                self.suspect(share, resume_to);
            }
        }
    }

    /// The verdict on the move away from `share`. Unlike a test, a probe must come to one.
    fn probe_verdict(
        &self,
        trial: &Trial,
        measure: MeasureKind,
        share: Share,
        lasted: Millis,
    ) -> Option<Verdict> {
        let Trial { moved, kept, .. } = *trial;
        // A few good answers are no reason to wait longer than for none.
        let is_unreached = moved.hits == 0
            && moved.trials < ANSWERS
            && kept.trials >= ENOUGH
            && lasted >= LONGEST_PROBE;
        // Where the trigger has compared both versions, it is enough that the stable one stays well.
        let is_confirmed = share < NEARLY_ALL && moved.hits == 0 && moved.trials >= ENOUGH;
        let is_late = lasted >= LONGEST_TEST;
        let goes_on = self
            .evidence
            .findings
            .iter()
            .any(|it| it.level >= Level::Suspect);
        if measure == MeasureKind::Above && self.evidence.is_slower
            || is_unreached
            || is_confirmed
            || is_late && goes_on && (moved.hits == 0 || is_lower(moved.pair(), kept.pair()))
        {
            return Some(Verdict::Own);
        }
        // The candidate's first requests may still come.
        let is_early = kept.trials == 0 && moved.trials < ENOUGH;
        let verdict = if is_early {
            None
        } else {
            trial.verdict(&self.context.policy.guards)
        };
        verdict.or(is_late.then_some(Verdict::Shared))
    }
}
