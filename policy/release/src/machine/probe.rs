//! A candidate fails, and too little shows whether the stable version would too: it has no users, or the difference may be
//! chance. The fail-back then waits at its first step until the two can be compared.

use ombre_plan::share::Share;

use super::Step;
use super::action::Action;
use super::doubt::Probe;
use super::phase::Phase;
use super::receiver::{ANSWERS, ENOUGH, LONGEST_PROBE, NEARLY_ALL, PROBE_AGAIN, WORSE};
use super::test::LONGEST_TEST;
use crate::duration::Millis;
use crate::finding::{Check, Finding, Level, Measure, MeasureKind, deciding};
use crate::ppm::Ppm;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The evidence, in nats, that the stable version does not have the fault.
const CERTAIN: f64 = 10.0;
/// This many hits at the stable version show that it has the fault too.
const SHARED: u64 = 10;
/// A fault that ends with a probe and is back within this time comes with the candidate's load.
const RELAPSE: Millis = Millis::from_secs(180);

/// What a probe has shown of a fault.
enum Verdict {
    Own,
    Ended,
    /// The stable version has it too, or was not shown to be better in time. With the candidate's ratio.
    Shared(f64),
}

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
        match self.probe_verdict(&probe, share, now.since(since)) {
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
            Some(Verdict::Shared(ratio)) => {
                // Slow or refused requests of both versions are how the service is now.
                let fails = probe.measure == MeasureKind::Failed;
                if fails {
                    self.ask_for_stable(cause);
                }
                self.stable_failed(PROBE_AGAIN);
                if let Some(failed) = &mut self.release.stable_failed {
                    // Chance alone must not start the next probe.
                    let ratio = if fails { (2.0 * ratio).min(0.5) } else { WORSE };
                    failed.failure_rate = failed.failure_rate.max(Ppm::new((ratio * 1e6) as u64));
                }
                self.release.probe = None;
                self.suspect(share, resume_to);
            }
        }
    }

    /// Compares both versions since the move away from `share`.
    fn probe_verdict(&self, probe: &Probe, share: Share, lasted: Millis) -> Option<Verdict> {
        let (moved, guards) = (&self.evidence.since_move, &self.context.policy.guards);
        let own = probe.measure.count(&moved.candidate);
        let stable = probe.measure.count(&moved.stable);
        // A fault of both may end during the probe, so earlier requests count only once the candidate has no users left.
        let has_left = own.trials == 0 && stable.trials >= ENOUGH;
        let candidate = if has_left { probe.before } else { own };
        let is_better = is_lower(stable.pair(), own.pair());

        let is_opposite =
            stable.hits == 0 && own.hits == own.trials && own.trials.min(stable.trials) >= ANSWERS;
        let is_unreached = stable.trials == 0 && own.trials >= ENOUGH && lasted >= LONGEST_PROBE;
        // Where the trigger has compared both versions, it is enough that the stable one stays well.
        let is_confirmed = share < NEARLY_ALL && stable.hits == 0 && stable.trials >= ENOUGH;
        let is_late = lasted >= LONGEST_TEST;
        let mut findings = self.evidence.findings.iter();
        let goes_on = findings.any(|finding| finding.level >= Level::Suspect);
        if wilson::contrast(candidate.pair(), stable.pair()) > CERTAIN
            || probe.measure == MeasureKind::Above && self.evidence.is_slower
            || is_opposite
            || is_unreached
            || is_confirmed
            || is_late && goes_on && (stable.hits == 0 || is_better)
        {
            return Some(Verdict::Own);
        }
        if wilson::contrast(probe.before.pair(), own.pair()) > CERTAIN
            && own.ratio() < probe.before.ratio() / 4.0
            && !is_better
        {
            return Some(Verdict::Ended);
        }
        let is_shared = stable.hits >= SHARED
            && stable.trials >= guards.min_requests
            && guards.relative.times * stable.ratio() >= candidate.ratio();
        (is_shared || is_late).then_some(Verdict::Shared(candidate.ratio()))
    }
}
