//! Completes a judgement with the findings that need more than the totals, and with what operators and tests have settled.

use std::cmp::Ordering;

use ombre_plan::share::Share;

use super::{Member, Proposal};
use crate::checks::{self, Budget, Situation};
use crate::duration::{Millis, Moment};
use crate::evidence::{RouteCheck, Sides};

use crate::finding::{Check, Finding, Level, MeasureKind, Reference, Scope};
use crate::judge::{Assessment, Judgement};
use crate::machine::{Action, Event, Evidence, Phase, PhaseName, Retry, StableNow, TestVerdict};
use crate::triggers::Trigger;

/// The most findings about parts of the traffic in one judgement.
const SHOWN: usize = 8;

/// The evidence about a build is stored this often. With a deadline or a doubt, it is stored once in the short window.
const RECORDED: Millis = Millis::from_secs(60);

impl Member {
    /// The findings about parts of the traffic that nothing has settled.
    pub(super) fn findings(&self, judgement: &mut Judgement) -> Vec<Finding> {
        let limit = self.spec.settings.limits.latency;
        let breakdown = judgement.breakdown.as_ref();
        let mut findings = breakdown.map_or_else(Vec::new, |found| found.findings(limit));
        findings
            .retain(|finding| !self.is_settled(finding) && !self.is_background(finding, judgement));
        let more = self.differences(judgement.at);
        if let Some(breakdown) = &mut judgement.breakdown {
            breakdown.routes = RouteCheck::list(&self.stage.table, &more);
        }
        findings.extend(
            more.into_iter()
                .filter(|it| !self.is_settled(it))
                .take(SHOWN),
        );
        findings.extend(self.worse_stable());
        findings
    }

    /// Whether the table may ask for a rollback before the next judgement.
    pub(super) fn is_urgent(&self, now: Moment) -> bool {
        self.release.may_fail_back(now, Trigger::Sustained)
            && self.judgement.as_ref().is_none_or(|it| it.fired.is_none())
            && checks::is_urgent(&self.stage.table, self.situation(now))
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
            judgement
                .findings
                .retain(|finding| !self.is_settled(finding));
            judgement.assess(self.spec.settings.guards.idle_stable);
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
            course: self.course,
            uncompared: &self.inquiry.shown,
            has_hold: self.terms.has_hold,
            step_back: self.step_back_order(),
            stable: self.stable_now(now),
            has_deadline: self.terms.within.is_some(),
            is_unproven: self.is_unproven(now),
            has_group: self.terms.group_has_candidate || self.terms.candidate_degrades,
            // Other policies try such a candidate again after a rollback.
            is_unready: self.hosts.is_unready
                && (self.spec.rules.retry == Retry::Manual || self.terms.within.is_some()),
            window: Some(self.spec.settings.evidence.window),
            is_slower: is_probed && self.judge.is_slower_since_move(now),
            since_move: if is_probed {
                self.judge.since_move(now)
            } else {
                Sides::default()
            },
        }
    }

    /// Only a release with a deadline acts on it.
    fn stable_now(&self, now: Moment) -> StableNow {
        match self.terms.within {
            Some(_) if self.is_stable_surely_out(now) => StableNow::Out,
            Some(_) if self.is_stable_well(now) => StableNow::Well,
            _ => StableNow::Unknown,
        }
    }

    pub(super) fn situation(&self, now: Moment) -> Situation<'_> {
        let share = self.release.phase.share();
        Situation {
            service: &self.service,
            settings: &self.spec.settings,
            terms: &self.terms,
            share,
            // The share of an audience does not say how many requests it should bring.
            // Open pages stay on the stable version, so the share says nothing about the volume.
            // A declared change, such as pagination, may also change how often clients call.
            is_split: share > Share::ZERO
                && !(self.terms.pins_pages && self.stage.table.load.stable.has_others)
                && share < Share::FULL
                && !self.terms.groups_have_versions
                && self.declared().is_empty()
                && !self.spec.is_limited
                && self.release.test().is_none(),
            now,
        }
    }

    /// The findings about parts of the traffic, and against the baseline.
    fn differences(&self, now: Moment) -> Vec<Finding> {
        let (release, settings) = (&self.release, &self.spec.settings);
        let share = release.phase.share();
        let table = &self.stage.table;
        let has_all = share == Share::FULL;
        if release.promoted {
            let found = self
                .terms
                .is_urgent
                .then(|| checks::findings(table, self.situation(now)));
            return found
                .into_iter()
                .flatten()
                .filter(|it| self.may_be_the_fix(it))
                .collect();
        }

        // A step that keeps its share is not compared with an ever older baseline.
        let is_recent = |at: Moment| {
            has_all || now.since(at) < self.spec.rules.hold.max(settings.evidence.longest)
        };
        let baseline = release.baseline.as_ref();
        let baseline = baseline.filter(|baseline| baseline.share < share && is_recent(baseline.at));
        let mut worse =
            baseline.and_then(|it| self.judge.against_baseline(now, it, Budget::of(table)));
        if let Some(slower) = worse
            .as_mut()
            .filter(|it| it.level == Level::Hold && self.should_test_slowdown(now))
        {
            slower.level = Level::Test;
        }
        if has_all {
            worse = worse.and_then(|it| checks::confirmed(it, table, self.situation(now)));
        }
        worse
            .into_iter()
            .chain(checks::findings(table, self.situation(now)))
            .collect()
    }

    /// Whether a step back should show who has caused a slowdown. A candidate that is slower than stable needs none.
    fn should_test_slowdown(&self, now: Moment) -> bool {
        self.terms.within.is_some()
            && !self.terms.is_urgent
            && !self.judge.is_slower_since_move(now)
    }

    /// Whether the policy disables a finding, an operator has accepted it, it stayed when its step was taken back, or a
    /// fault of the stable version explains it.
    pub(super) fn is_settled(&self, finding: &Finding) -> bool {
        let (release, mut subject) = (&self.release, finding.subject());
        if finding.check == Check::Tail && finding.against == Reference::Baseline {
            // One step back answers for all percentiles.
            subject.check = Check::Baseline;
        }
        let is_unrelated = subject.check == Check::Baseline
            && release.tested(&subject) == Some(TestVerdict::Unchanged);
        is_unrelated
            || self.is_explained(finding)
            || finding.is_acceptable()
                && (!self.spec.settings.checks(finding.check) || release.has_accepted(finding))
    }

    /// Lets a proposal that ends a good step keep it as the baseline.
    pub(super) fn note_baseline(&self, proposal: &mut Proposal, now: Moment) {
        let (before, share) = (&self.release, self.release.phase.share());
        let assessment = self
            .judgement
            .as_ref()
            .map(|judgement| judgement.assessment);
        let was_good = matches!(before.phase.name(), PhaseName::Stable | PhaseName::Ramping)
            && matches!(assessment, Some(Assessment::Quiet(_) | Assessment::Idle))
            && before.test().is_none();
        if was_good && share > Share::ZERO && proposal.after.phase.share() > share {
            let whole = self.stage.table.whole().filter(|_| self.stage.has_rows());
            let baseline = self
                .judge
                .baseline(now, share, whole.map(|it| &it.profile.candidate));
            proposal.after.baseline = baseline.or(proposal.after.baseline.take());
        } else if proposal.after.promoted
            || matches!(proposal.after.phase, Phase::FailedBack { .. })
        {
            proposal.after.baseline = None;
        }
    }

    /// Lets a proposal store the table and the clock, if that is due.
    pub(super) fn note_evidence(&self, proposal: &mut Proposal, now: Moment) {
        let after = &mut proposal.after;
        let record = &mut after.record;
        match after.phase.share().cmp(&self.release.phase.share()) {
            Ordering::Less => {
                record.split_sessions = self
                    .stage
                    .table
                    .strangers
                    .verdict()
                    .or(record.split_sessions);
                // The later steps of a rollback have less evidence than the first.
                let changes = self.undeclared_changes(now);
                if !changes.is_empty() {
                    record.changes = changes;
                }
            }
            Ordering::Greater => {
                record.split_sessions = None;
                record.changes.clear();
            }
            Ordering::Equal => {}
        }
        let has_doubt = self
            .judgement
            .as_ref()
            .is_some_and(|it| !it.findings.is_empty());
        let period = if has_doubt || self.time_left().is_some() {
            self.spec.settings.evidence.short
        } else {
            RECORDED
        };
        let is_due = now.since(self.recorded) >= period
            && matches!(proposal.event, Some(Event::Judged { .. }));
        if after.promoted
            || !after.has_users()
            || proposal.actions.contains(&Action::ForgetEvidence)
        {
            after.record.table = Default::default();
            after.record.spent = Millis::ZERO;
        } else if is_due && (self.stage.has_rows() || self.terms.within.is_some()) {
            after.record.table = self.stage.table.stored();
            after.record.spent = self.clock.spent;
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
            .table
            .begin_step(baseline.and_then(|baseline| baseline.profile.as_ref()));
    }
}
