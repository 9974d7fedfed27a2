//! A candidate that has all users fails, and nothing shows whether the stable version would too. Its way back then waits
//! at the first step until the two can be compared.

use super::Step;
use super::action::Action;
use super::doubt::Probe;
use super::phase::Phase;
use super::receiver::{ANSWERS, LONGEST_PROBE, PROBE_AGAIN, WORSE};
use super::test::LONGEST_TEST;
use crate::duration::Millis;
use crate::finding::{Check, Finding, MeasureKind, deciding};
use crate::ppm::Ppm;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The evidence, in nats, that the stable version does not have the fault.
const CERTAIN: f64 = 10.0;
/// This many hits at the stable version show that it has the fault too.
const SHARED: u64 = 10;
/// A fault that ends with a probe and is back within this time comes with the candidate's load.
const RELAPSE: Millis = Millis::from_secs(180);

impl Step<'_> {
    pub(super) fn begin_probe(&mut self) {
        let ended = self.release.probe.and_then(|probe| probe.ended);
        let is_relapse = ended.is_some_and(|ended| self.context.now.since(ended) < RELAPSE);
        let findings = self.evidence.findings;
        let is_counted = |finding: &&Finding| {
            matches!(
                finding.check,
                Check::Outage | Check::Sustained | Check::Drift | Check::Latency
            )
        };
        // The score mixes errors and latency, so the finding beside it says which to compare.
        let finding = match deciding(findings) {
            Some(score) if score.check == Check::Score => findings.iter().find(is_counted),
            finding => finding.filter(is_counted),
        };
        let finding = finding.filter(|_| self.evidence.may_test && !is_relapse);
        self.release.probe = finding.map(|finding| Probe {
            measure: finding.measure.kind(),
            before: finding.candidate,
            ended: None,
        });
    }

    /// Whether the way back may go beyond its first step.
    pub(super) fn is_attributed(&self) -> bool {
        self.release.probe.is_none_or(|probe| probe.ended.is_some())
    }

    /// Compares both versions since the last move. Gives the candidate its share again unless the fault is its own.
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
        let (now, moved) = (self.context.now, &self.evidence.since_move);
        let (own, stable) = (
            probe.measure.count(&moved.candidate),
            probe.measure.count(&moved.stable),
        );
        let candidate = if own.trials < ANSWERS {
            probe.before
        } else {
            own
        };
        let is_late = now.since(since) >= LONGEST_TEST;
        let is_own = wilson::contrast(candidate.pair(), stable.pair()) > CERTAIN
            || probe.measure == MeasureKind::Above && self.evidence.is_slower
            || stable.hits == 0 && stable.trials >= ANSWERS && candidate.hits == candidate.trials
            || stable.trials < ANSWERS && now.since(since) >= LONGEST_PROBE
            || is_late && stable.hits == 0 && own.hits > 0;
        let guards = &self.context.policy.guards;
        let is_shared = stable.hits >= SHARED
            && stable.trials >= guards.min_requests
            && guards.relative.times * stable.ratio() >= candidate.ratio();
        let has_ended = wilson::contrast(probe.before.pair(), own.pair()) > CERTAIN
            && own.ratio() < probe.before.ratio() / 4.0
            && !is_lower(stable.pair(), own.pair());
        if is_own {
            self.release.probe = None;
        } else if has_ended {
            self.release.probe = Some(Probe {
                ended: Some(now),
                ..probe
            });
            self.actions.push(Action::ForgetEvidence);
            self.suspect(share, resume_to);
        } else if is_shared || is_late {
            // Slow or refused requests of both versions are how the service is now.
            let fails = probe.measure == MeasureKind::Failed;
            if fails {
                self.ask_for_stable(cause);
            }
            self.stable_failed(PROBE_AGAIN);
            if let Some(failed) = &mut self.release.stable_failed {
                // Chance alone must not start the next probe.
                let ratio = if fails {
                    2.0 * candidate.ratio()
                } else {
                    WORSE
                };
                failed.failure_rate = failed
                    .failure_rate
                    .max(Ppm::new((ratio.min(0.5) * 1e6) as u64));
            }
            self.release.probe = None;
            self.suspect(share, resume_to);
        }
    }
}
