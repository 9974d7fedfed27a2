//! Every change to the level of a finding, in the order in which they apply.

use super::Member;
use crate::checks;
use crate::duration::Moment;
use crate::finding::{Check, Finding, Level, Measure, MeasureKind, Scope};
use crate::judge::{Assessment, Judgement};
use crate::triggers::drift::AnswerKind;
use crate::triggers::relative::Comparison;

/// A user or route is tested when this much more of its requests is affected. A milder fault would take too long to show.
const BROKEN: f64 = 0.25;

impl Member {
    /// Keeps the differences in the totals that users confirm.
    pub(super) fn confirm(&self, judgement: &mut Judgement) {
        let situation = self.situation(judgement.at);
        let findings = judgement.findings.drain(..);
        let confirmed =
            findings.filter_map(|it| checks::confirmed(it, &self.stage.table, situation));
        judgement.findings = confirmed.collect();
        judgement.assess(self.spec.settings.guards.idle_stable);
    }

    /// Drops what is settled from a judgement of the totals, and adds the findings about parts of the traffic.
    pub(super) fn adjust(&mut self, judgement: &mut Judgement) {
        let now = judgement.at;
        judgement.findings.retain(|it| !self.is_settled(it));
        for finding in judgement
            .findings
            .iter_mut()
            .filter(|it| self.may_be_the_fix(it))
        {
            (finding.level, finding.comparison) = (finding.level.min(Level::Hold), None);
        }
        judgement.assess(self.spec.settings.guards.idle_stable);
        let findings = self.findings(judgement);
        let is_misshapen = |it: &Finding| it.check == Check::Shape && it.level == Level::FailBack;
        let since = self.misshapen.unwrap_or(now);
        self.misshapen = findings.iter().any(is_misshapen).then_some(since);
        let has_deadline = self.terms.within.is_some();
        let is_brief = has_deadline
            && now.since(since) < self.terms.lasting.max(self.spec.settings.evidence.judge);
        // Diverting requests would hide them from a trigger that is about to fire.
        let is_left_to_triggers = judgement.drift.is_some_and(|drift| drift.above)
            || judgement
                .findings
                .iter()
                .any(|it| it.level >= Level::Suspect && it.check != Check::Drift);
        for mut finding in findings {
            let may_test = !is_left_to_triggers
                || finding.scope == Scope::All
                || has_deadline && finding.check == Check::User;
            finding.level = match finding.level {
                level if self.may_be_the_fix(&finding) => level.min(Level::Hold),
                Level::Hold if may_test && self.is_worth_a_test(&finding, now) => Level::Test,
                Level::Test if !may_test => Level::Hold,
                _ if is_misshapen(&finding) && is_brief => Level::Hold,
                level => level,
            };
            self.admit(judgement, finding);
        }
    }

    /// Adds a finding of a check that reads no window. One that asks for a rollback fires, unless the totals show that
    /// clients would be no better off.
    pub(super) fn admit(&self, judgement: &mut Judgement, finding: Finding) {
        let settings = &self.spec.settings;
        let is_better = judgement.favors_candidate(settings.limits.errors);
        let may_fire = match judgement.assessment {
            Assessment::Idle | Assessment::Quiet(_) | Assessment::Breached => true,
            // A build that fixes one endpoint and breaks another has the same totals as the stable one.
            Assessment::SharedFault(_) => {
                self.terms.within.is_some() && finding.scope.endpoint().is_some()
            }
            Assessment::Unknown(_) | Assessment::Held(_) | Assessment::Fired(_) => false,
        };
        judgement.findings.push(match judgement.assessment {
            _ if finding.level < Level::FailBack => finding,
            _ if may_fire && !is_better => finding.fired(Comparison::Worse),
            _ if !finding.check.is_optional() => return,
            Assessment::Fired(_) => finding,
            _ => Finding {
                level: Level::Hold,
                ..finding
            },
        });
        judgement.assess(settings.guards.idle_stable);
    }

    /// Whether a hotfix denies or throttles some requests, which may be what it is for.
    #[must_use]
    pub fn may_be_the_fix(&self, finding: &Finding) -> bool {
        let recent = || {
            self.availability
                .after(self.ticked.before(self.spec.settings.evidence.short))
        };
        self.terms.is_urgent
            && matches!(
                finding.measure,
                Measure::Answered(AnswerKind::Status(401 | 403 | 429))
            )
            && recent().candidate.harmed().ratio() <= 0.5
    }

    /// Whether a user or route is broken now, and the rest of the traffic is not.
    fn is_worth_a_test(&self, finding: &Finding, now: Moment) -> bool {
        let (settings, measure) = (&self.spec.settings, finding.measure.kind());
        let may_be_broken = match measure {
            _ if finding.check != Check::User && finding.scope.route().is_none() => false,
            MeasureKind::Failed | MeasureKind::Unfinished => true,
            MeasureKind::Refused | MeasureKind::Answered => settings.drift.is_some(),
            _ => false,
        };
        let own = finding.candidate;
        // A fault that ends by itself makes any test succeed. Those of a whole service do so all the time.
        let goes_on = self.stage.last_hit(finding, settings) > now.before(settings.evidence.short);
        let whole = || measure.count(&self.judge.candidate_lately(now, own.trials));
        may_be_broken
            && goes_on
            && own.ratio() - finding.reference.ratio() > BROKEN
            && (matches!(finding.scope, Scope::User(_)) || own.ratio() > 2.0 * whole().ratio())
    }
}
