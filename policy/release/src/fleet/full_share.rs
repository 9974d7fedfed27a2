//! The faults of a candidate that has all users, and when the stable version is [asked](crate::step_back) about them.

use ombre_plan::share::Share;

use super::Member;
use crate::checks::{self, StableFault};
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level, Measure, Scope};
use crate::health::is_far_above;
use crate::machine::{StepBackOrder, TestResult, TestVerdict};
use crate::step_back::{Conclusion, StepBack};
use crate::tick::Side;

const MOST_FAULTS: usize = 8;
/// The watch ends only on an answer that is no older. While the candidate is out, the question is repeated as often.
const CURRENT: Millis = Millis::from_secs(20);
/// The shortest time between two steps back, and the longest for which a failing stable version excuses a fault.
const PAUSE: (Millis, Millis) = (Millis::from_secs(5), Millis::from_secs(300));

/// What is asked of the stable version, and what it has answered.
#[derive(Debug, Clone, Default)]
pub(super) struct Inquiry {
    /// The candidate's faults as of the last judgement.
    faults: Vec<Finding>,
    /// The same with names that may be shown and stored.
    pub(super) shown: Vec<Finding>,
    pub(super) running: Option<StepBack>,
    pub(super) last: Option<Answer>,
    /// How often in a row the stable version has been worse.
    excuses: usize,
    /// Whether the stable version is being replaced, so that there is no way back.
    pub(super) is_closed: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Answer {
    pub(super) at: Moment,
    pub(super) conclusion: Conclusion,
    scopes: Vec<Scope>,
    /// The candidate's harmed requests at that time.
    harmed: Count,
}

impl Member {
    /// Looks for faults, at each judgement.
    pub(super) fn examine_full_share(&mut self, now: Moment) {
        let is_watched = self.release.promoted && self.watch_left(now, false).is_none();
        self.inquiry.is_closed = is_watched
            && (self.spec.rules.is_scaled || self.terms.watch == Millis::ZERO)
            || self.inquiry.is_closed && self.release.promoted;
        let applies = self.terms.within.is_some()
            && (self.has_all_users() || self.may_resume_rollback(now))
            && self.may_step_back(now);
        self.inquiry.faults = if applies {
            self.own_faults(now)
        } else {
            Vec::new()
        };
        self.inquiry.shown = self
            .inquiry
            .faults
            .iter()
            .map(|it| self.shown(it))
            .collect();
    }

    /// Whether a step back has led to a rollback, which stopped halfway at a fault of the stable version that has passed.
    fn may_resume_rollback(&self, now: Moment) -> bool {
        let is_blamed = self
            .inquiry
            .last
            .as_ref()
            .is_some_and(|it| it.conclusion == Conclusion::Own);
        let stable = self.availability.after(now.before(CURRENT)).stable.lost();
        let has_recovered = stable.trials > 0 && stable.ratio() <= self.judge.error_limit();
        is_blamed
            && self.release.stable_failed.is_some()
            && (has_recovered || self.inquiry.running.is_some())
    }

    /// Whether it has all users, apart from those of a step back.
    pub(super) fn has_all_users(&self) -> bool {
        let test = self
            .release
            .test()
            .filter(|_| self.inquiry.running.is_some());
        test.map_or(self.release.phase.share(), |it| it.share) == Share::FULL
            && !self.spec.is_limited
    }

    pub(super) fn may_step_back(&self, now: Moment) -> bool {
        self.is_judged()
            && self.spec.settings.checks(Check::Test)
            && self.release.fails_back_by_itself(now)
            && self.release.phase.share() > Share::ZERO
            && !(self.spec.rules.sync_log || self.inquiry.is_closed)
    }

    /// A fault that keeps the build from replacing the stable one, because that may not have it.
    #[must_use]
    pub fn open_fault(&self) -> Option<&Finding> {
        let is_excused = self.covering_answer().is_some_and(|answer| {
            matches!(
                answer.conclusion,
                Conclusion::Shared | Conclusion::StableWorse
            ) && !self.is_too_old(answer, self.ticked)
        });
        self.inquiry
            .shown
            .first()
            .filter(|_| !is_excused && !self.is_stable_out(self.ticked))
    }

    /// Whether the stable version has to be asked about a fault.
    pub(super) fn is_step_back_due(&self, now: Moment) -> bool {
        let Inquiry {
            faults,
            last,
            excuses,
            ..
        } = &self.inquiry;
        let is_paused = last.as_ref().is_some_and(|it| now.since(it.at) < PAUSE.0);
        if faults.is_empty() || is_paused || self.availability.outage(Side::Stable, now).is_some() {
            return false;
        }
        let Some(answer) = self.covering_answer() else {
            return true;
        };
        let age = now.since(answer.at);
        match answer.conclusion {
            _ if self.release.record.stalled => age >= PAUSE.1,
            _ if self.availability.outage(Side::Candidate, now).is_some() => age >= CURRENT,
            Conclusion::StableWorse if age >= CURRENT.doubled(*excuses).min(PAUSE.1) => true,
            Conclusion::StableWorse | Conclusion::Shared => self.is_too_old(answer, now),
            Conclusion::Own | Conclusion::Ended => age >= CURRENT,
            Conclusion::Unanswered => false,
        }
    }

    /// Whether both builds fail the same endpoints, and serve the others.
    pub(super) fn shares_broken_endpoints(&self) -> bool {
        self.inquiry.faults.iter().any(|it| it.scope != Scope::All)
            && self
                .covering_answer()
                .is_some_and(|it| it.conclusion == Conclusion::Shared && it.harmed.ratio() < 0.4)
    }

    pub(super) fn begin_step_back(&mut self, is_for_takeover: bool, now: Moment) {
        let faults = if is_for_takeover {
            &[][..]
        } else {
            &self.inquiry.faults
        };
        self.inquiry.running = Some(StepBack::begin(
            faults,
            &self.stage.table,
            &self.availability,
            now,
        ));
    }

    /// What the state machine needs to begin or widen the step back.
    pub(super) fn step_back_order(&self) -> Option<StepBackOrder<'_>> {
        let running = self.inquiry.running.as_ref()?;
        let share = self
            .release
            .test()
            .map_or(self.release.phase.share(), |it| it.share);
        Some(StepBackOrder {
            fault: running.faults().next().and(self.inquiry.shown.first()),
            share: running.lowered(share),
        })
    }

    /// Counts a tick of the step back, and returns its result once it has one.
    pub(super) fn watch_step_back(&mut self, now: Moment) -> Option<TestResult> {
        let running = self.inquiry.running.as_mut()?;
        running.observe(&self.stage.table, &self.availability, now);
        let overall = running.overall(&self.availability);
        let is_called_off = running.faults().next().is_none() && self.takeover_requested.is_none();
        let (conclusion, during) = match is_called_off {
            true => (Conclusion::Unanswered, overall.stable.harmed()),
            false => running.conclude(&self.inquiry.faults, &self.availability, now)?,
        };
        self.inquiry.last = Some(Answer {
            at: now,
            conclusion,
            scopes: running.faults().map(|it| it.scope.clone()).collect(),
            harmed: overall.candidate.harmed(),
        });
        if conclusion == Conclusion::StableWorse {
            self.inquiry.excuses += 1;
            self.stable_fault = Some(StableFault::outage(overall, &self.stage.table));
        } else if overall.stable.all > 0 {
            self.inquiry.excuses = 0;
            self.stable_fault.take_if(|it| it.scope == Scope::All);
        }
        let verdict = match conclusion {
            Conclusion::Own => TestVerdict::Helped,
            Conclusion::Shared | Conclusion::StableWorse => TestVerdict::Unchanged,
            Conclusion::Ended | Conclusion::Unanswered => TestVerdict::Inconclusive,
        };
        Some(TestResult { verdict, during })
    }

    /// The last answer, unless a fault has appeared or grown since.
    fn covering_answer(&self) -> Option<&Answer> {
        let answer = self.inquiry.last.as_ref()?;
        let harmed = self
            .availability
            .after(self.ticked.before(CURRENT))
            .candidate
            .harmed();
        let is_known = |it: &Finding| it.scope == Scope::All || answer.scopes.contains(&it.scope);
        let are_known = answer.conclusion == Conclusion::StableWorse
            || !answer.scopes.is_empty() && self.inquiry.faults.iter().all(is_known);
        (are_known && !is_far_above(harmed, 1.5 * answer.harmed.ratio() + 0.1)).then_some(answer)
    }

    /// Whether the watch is about to end, and the stable version may have recovered since its answer.
    fn is_too_old(&self, answer: &Answer, now: Moment) -> bool {
        self.release.is_complete()
            && self.watch_time_left(now) == Some(Millis::ZERO)
            && now.since(answer.at) > CURRENT
    }

    fn own_faults(&self, now: Moment) -> Vec<Finding> {
        let (table, settings) = (&self.stage.table, &self.spec.settings);
        if let Some(outage) = self.lasting_outage(Side::Candidate, now) {
            let finding = Finding::new(Check::Outage, Level::Test, outage.requests.measure());
            return vec![finding.counting(outage.requests.lost(), (0, 0))];
        }
        let mut faults = Vec::new();
        if settings.checks(Check::Route) && !self.terms.is_return {
            faults = table.broken_endpoints(settings, now);
            let is_partly_broken = |it: &Finding| {
                it.level >= Level::Hold
                    && table.harmed_at(&it.scope).candidate.hits > 0
                    && now.since(self.stage.last_hit(it, settings)) < settings.evidence.short
            };
            faults.extend(
                checks::findings(table, self.situation(now))
                    .into_iter()
                    .filter(is_partly_broken),
            );
        }
        faults.extend(self.unjudged_errors(now));
        faults.retain(|it| self.is_ground_for_rollback(it));
        faults.truncate(MOST_FAULTS);
        faults
    }

    /// Errors on which no trigger acts, because of what the stable version did earlier, or because a step back has
    /// restarted their windows.
    fn unjudged_errors(&self, now: Moment) -> Option<Finding> {
        let release = &self.release;
        let is_excused = self.stable_fault.is_some()
            || release.stable_failed.is_some()
            || release.shared_fault.is_some()
            || self
                .inquiry
                .last
                .as_ref()
                .is_some_and(|it| it.conclusion == Conclusion::Ended)
            || self.inquiry.running.is_some();
        let lost = |span| self.availability.after(now.before(span)).candidate.lost();
        let (window, limit) = (self.spec.settings.evidence.window, self.judge.error_limit());
        let (errors, newest) = (lost(window.saturating_mul(2)), lost(window.min(CURRENT)));
        let is_above = errors.hits >= 5
            && crate::wilson::lower(errors.hits, errors.trials) > limit
            && newest.ratio() > limit;
        (is_excused && is_above).then(|| {
            Finding::new(Check::Errors, Level::Test, Measure::Failed).counting(errors, (0, 0))
        })
    }

    /// Whether the policy would roll back for it, if the stable version were seen not to have it.
    fn is_ground_for_rollback(&self, fault: &Finding) -> bool {
        let settings = &self.spec.settings;
        let is_judged = match fault.measure {
            Measure::Failed => settings.sustained.is_some(),
            measure => measure.is_refusal() && settings.drift.is_some(),
        };
        is_judged && !self.may_be_the_fix(fault) && !self.release.has_accepted(&self.shown(fault))
    }

    fn shown(&self, fault: &Finding) -> Finding {
        fault
            .clone()
            .within(self.stage.table.words.shown(&fault.scope))
    }
}
