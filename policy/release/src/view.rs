//! What every stage may read of its release. No stage changes any of it.

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;

use crate::duration::{Millis, Moment};
use crate::evidence::Concern;
use crate::finding::{Check, Finding, Scope};
use crate::judge::{Assessment, Judgement};
use crate::machine::{PhaseName, Ramp, Release, TestVerdict};
use crate::settings::Terms;
use crate::spec::ReleaseSpec;

/// The stored state of a release, its policy and its last judgement.
#[derive(Clone, Copy)]
pub(crate) struct ReleaseView<'a> {
    pub(crate) service: &'a str,
    pub(crate) release: &'a Release,
    pub(crate) spec: &'a ReleaseSpec,
    pub(crate) terms: &'a Terms,
    pub(crate) declared: &'a [ExpectedChange],
    /// Whether a service that calls this one has begun to fail since the candidate got users.
    pub(crate) has_failing_caller: bool,
    /// Whether the stable version of another release in its group is out. A rollback would send all users there.
    pub(crate) has_stranded_peer: bool,
    /// While a tick is being judged, this is still that of an earlier one.
    pub(crate) judgement: Option<&'a Judgement>,
    /// Since when this controller judges the release.
    pub(crate) started: Moment,
}

impl<'a> ReleaseView<'a> {
    pub(crate) const fn share(self) -> Share {
        self.release.phase.share()
    }

    pub(crate) const fn has_deadline(self) -> bool {
        self.terms.within.is_some()
    }

    pub(crate) fn is_at_cap(self) -> bool {
        self.release.is_at_cap(&self.spec.rules)
    }

    pub(crate) fn is_judged(self) -> bool {
        self.spec.rules.ramp != Ramp::Unguarded
    }

    pub(crate) fn has_trials(self) -> bool {
        self.is_judged() && self.spec.settings.checks(Check::Test)
    }

    /// Whether two different builds have users, whose responses are compared.
    pub(crate) fn is_compared(self) -> bool {
        self.is_judged() && !self.terms.is_return && self.release.has_users()
    }

    /// The findings of the last judgement.
    pub(crate) fn findings(self) -> &'a [Finding] {
        self.judgement.map_or(&[], |judgement| &judgement.findings)
    }

    /// Whether that caller holds the release. It keeps the stable build, which may be the only way back.
    pub(crate) fn is_held_by_caller(self) -> bool {
        self.findings().iter().any(Finding::is_about_caller)
    }

    /// The last judgement, if no trigger objects to the totals.
    pub(crate) fn quiet_judgement(self) -> Option<&'a Judgement> {
        self.judgement
            .filter(|it| matches!(it.assessment, Assessment::Quiet(_) | Assessment::Idle))
    }

    /// What holds the ramp although the totals are good.
    pub(crate) fn concerns(self) -> impl Iterator<Item = Concern> + use<'a> {
        let is_running = matches!(
            self.release.phase.name(),
            PhaseName::Stable | PhaseName::Ramping | PhaseName::Verifying
        );
        let judgement = self
            .quiet_judgement()
            .filter(|_| is_running && !self.release.is_idle());
        judgement.into_iter().flat_map(Judgement::concerns)
    }

    /// The users who fared no better on the stable version in a trial. With a deadline, they do not hold the ramp.
    pub(crate) fn excused_users(self) -> impl Iterator<Item = u32> + use<'a> {
        self.release
            .tests_with(TestVerdict::Unchanged)
            .filter_map(move |test| match test.subject.scope {
                Scope::User(unit) if self.has_deadline() => Some(unit),
                _ => None,
            })
    }

    /// For how long this controller has watched since the share last rose.
    pub(crate) fn time_since_raise(self, now: Moment) -> Millis {
        now.since(self.release.raised.unwrap_or_default().max(self.started))
    }

    /// The rest of the watch after a promotion, without any extension.
    pub(crate) fn watch_time_left(self, now: Moment) -> Option<Millis> {
        let watch = self.terms.watch;
        if watch == Millis::ZERO || !self.release.fails_back_by_itself(now) {
            return None;
        }
        // A restarted controller has not seen the watch so far.
        let since = self.release.record.promoted?.max(self.started);
        Some(since.after(watch).since(now))
    }
}
