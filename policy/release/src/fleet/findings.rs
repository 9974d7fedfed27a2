//! Completes a judgement with the findings that need more than the totals, and with what operators and tests have settled.

use std::cmp::Reverse;

use ombre_plan::share::Share;

use super::{Member, Proposal};
use crate::duration::Moment;
use crate::evidence::Sides;
use crate::finding::{Check, Finding, Level, MeasureKind, Reference, Scope};
use crate::judge::{Assessment, Judgement};
use crate::machine::{Evidence, Phase, PhaseName, TestVerdict};

/// A user or route is tested when this much more of its requests is affected. A milder fault would take too long to show.
const BROKEN: f64 = 0.25;
/// The most findings about parts of the traffic in one judgement.
const SHOWN: usize = 8;

impl Member {
    pub(super) fn add_findings(&self, mut judgement: Judgement) -> Judgement {
        let settings = &self.spec.settings;
        judgement.clear(|finding| self.is_settled(finding));
        let breakdown = judgement.breakdown.as_ref();
        let mut findings =
            breakdown.map_or_else(Vec::new, |found| found.findings(settings.limits.latency));
        for finding in &mut findings {
            if self.is_worth_a_test(finding, judgement.at) {
                finding.level = Level::Test;
            }
        }
        let mut more = self.differences(judgement.at);
        more.retain(|finding| !self.is_settled(finding));
        more.sort_by_key(|finding| Reverse(finding.level));
        more.truncate(SHOWN);
        findings.retain(|finding| {
            !self.is_settled(finding) && !self.is_background(finding, &judgement)
        });
        findings.append(&mut more);
        // Diverting requests would hide them from a trigger that is about to fire.
        let is_left_to_triggers = judgement.drift.is_some_and(|drift| drift.above)
            || judgement
                .findings
                .iter()
                .any(|finding| finding.level >= Level::Suspect && finding.check != Check::Drift);
        for finding in findings
            .iter_mut()
            .filter(|finding| finding.level == Level::Test)
        {
            if is_left_to_triggers && finding.scope != Scope::All {
                finding.level = Level::Hold;
            }
        }
        judgement.extended(findings, settings.limits.errors)
    }

    /// Whether a user or route is broken now, and the rest of the traffic is not.
    fn is_worth_a_test(&self, finding: &Finding, now: Moment) -> bool {
        let (settings, measure) = (&self.spec.settings, finding.measure.kind());
        let may_be_broken = match measure {
            MeasureKind::Failed | MeasureKind::Unfinished => true,
            MeasureKind::Refused => settings.drift.is_some(),
            _ => false,
        };
        let own = finding.candidate;
        // A fault that ends by itself makes any test succeed. Those of a whole service do so all the time.
        let goes_on = self.stage.last_hit(finding) > now.before(settings.evidence.short);
        let whole = || measure.count(&self.judge.candidate_lately(now, own.trials));
        may_be_broken
            && goes_on
            && own.ratio() - finding.reference.ratio() > BROKEN
            && (matches!(finding.scope, Scope::User(_)) || own.ratio() > 2.0 * whole().ratio())
    }

    /// Whether a user's errors may be those that everybody has. Reports name a user who is not among the four busiest only
    /// when it fails, so over a background it seems to fail all the time. Such a user has under a fifth of the requests.
    fn is_background(&self, finding: &Finding, judgement: &Judgement) -> bool {
        let (Scope::User(unit), MeasureKind::Failed) = (&finding.scope, finding.measure.kind())
        else {
            return false;
        };
        let own = self.stage.hits_in_window(*unit, MeasureKind::Failed)
            / self.spec.settings.evidence.window.as_secs_f64();
        let others = judgement.candidate.errors as f64 / judgement.span.as_secs_f64();
        self.judge.has_background() && own < others / 4.0
    }

    /// Drops the findings that have just been accepted from the last judgement.
    pub(super) fn settle(&mut self) {
        if let Some(mut judgement) = self.judgement.take() {
            judgement.clear(|finding| self.is_settled(finding));
            self.judgement = Some(judgement);
        }
    }

    /// What the state machine needs of the last judgement.
    pub(super) fn evidence(&self, now: Moment) -> Evidence<'_> {
        let is_probed = self.release.probe.is_some();
        Evidence {
            findings: self
                .judgement
                .as_ref()
                .map_or(&[], |judgement| &judgement.findings),
            may_test: self.is_judged() && self.spec.settings.checks(Check::Test),
            test: self.test.result,
            is_slower: is_probed && self.judge.is_slower_since_move(now),
            since_move: if is_probed {
                self.judge.since_move(now)
            } else {
                Sides::default()
            },
        }
    }

    /// The findings about parts of the traffic, and against the baseline.
    fn differences(&self, now: Moment) -> Vec<Finding> {
        let (release, settings) = (&self.release, &self.spec.settings);
        let share = release.phase.share();
        let (parts, has_all) = (self.stage.parts(), share == Share::FULL);
        if release.promoted {
            return Vec::new();
        }
        let against = if has_all {
            Reference::Baseline
        } else {
            Reference::Stable
        };
        // The share of an audience does not say how many requests it should bring.
        let is_split =
            share > Share::ZERO && !has_all && !self.spec.is_limited && release.test().is_none();
        let mut findings = parts.findings(against, is_split.then(|| share.fraction()), settings);
        // A step that keeps its share is not compared with an ever older baseline.
        let is_recent = |at: Moment| {
            has_all || now.since(at) < self.spec.rules.hold.max(settings.evidence.longest)
        };
        let baseline = release.baseline.as_ref();
        let baseline = baseline.filter(|baseline| baseline.share < share && is_recent(baseline.at));
        findings.extend(
            baseline
                .and_then(|baseline| self.judge.against_baseline(now, baseline, parts.budget())),
        );
        findings
    }

    /// Whether the policy disables a finding, an operator has accepted it, or it stayed when its step was taken back.
    fn is_settled(&self, finding: &Finding) -> bool {
        let (release, subject) = (&self.release, finding.subject());
        let is_unrelated = finding.check == Check::Baseline
            && release.tested(&subject) == Some(TestVerdict::Unchanged);
        is_unrelated
            || finding.is_acceptable()
                && (!self.spec.settings.checks(finding.check)
                    || release.accepted.contains(&subject))
    }

    /// Lets a proposal that ends a good step keep it as the baseline.
    pub(super) fn note_baseline(&self, proposal: &mut Proposal, now: Moment) {
        let (before, share) = (&self.release, self.release.phase.share());
        let assessment = self
            .judgement
            .as_ref()
            .map(|judgement| judgement.assessment);
        let was_good = matches!(before.phase.name(), PhaseName::Stable | PhaseName::Ramping)
            && matches!(assessment, Some(Assessment::Quiet(_)))
            && before.test().is_none();
        if was_good && share > Share::ZERO && proposal.after.phase.share() > share {
            let baseline = self.judge.baseline(now, share, self.stage.parts().whole());
            proposal.after.baseline = baseline.or(proposal.after.baseline.take());
        } else if proposal.after.promoted
            || matches!(proposal.after.phase, Phase::FailedBack { .. })
        {
            proposal.after.baseline = None;
        }
    }

    /// Begins the windows anew with the present share. Those of a fail-back go on.
    pub(super) fn begin_step(&mut self, before: PhaseName) {
        let is_tried = |phase| {
            matches!(
                phase,
                PhaseName::Stable | PhaseName::Suspect | PhaseName::Ramping | PhaseName::Verifying
            )
        };
        let is_step = is_tried(before) && is_tried(self.release.phase.name());
        self.judge.note_move(self.ticked, is_step);
        self.whole.note_move(self.ticked, is_step);
        if is_step {
            self.critical.begin_step(self.ticked);
            self.begin_parts();
        }
    }

    pub(super) fn begin_parts(&mut self) {
        let has_all = self.release.phase.share() == Share::FULL && !self.spec.is_limited;
        let baseline = self.release.baseline.as_ref().filter(|_| has_all);
        self.stage
            .begin_step(baseline.and_then(|baseline| baseline.profile.as_ref()));
    }
}
