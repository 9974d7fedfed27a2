//! The fault that the stable version has and the candidate does not. Only a release with a deadline looks for one.

use ombre_plan::share::Share;

use crate::checks::{self, Extent, StableFault};
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level, Scope};
use crate::machine::Release;
use crate::observe::{Observations, outage};
use crate::triggers::relative::is_lower;
use crate::view::ReleaseView;

/// The candidate's current ratio covers at least this many requests, so that a single error cannot tip it.
const MIN_REQUESTS: u64 = 20;
/// What a trial has seen of an idle version may be its cold start, and stands only this long.
const TRIAL_LIFETIME: Millis = Millis::from_secs(30);

#[derive(Debug, Clone, Default)]
pub(crate) struct StableDiagnosis {
    last_seen: Option<StableFault>,
    /// Whether it failed as a whole while it still had its users, and has not served since.
    has_failed_in_service: bool,
    /// When a trial last found it worse.
    worse_at: Option<Moment>,
    /// Its harmed requests, while it has a fault that began after the candidate's deployment did.
    new_fault: Option<Count>,
}

/// What the diagnosis needs to know of the trials.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TrialStatus {
    pub(crate) is_stepping_back: bool,
    /// Whether the stable version is being replaced, so that no user can return to it.
    pub(crate) is_stable_retired: bool,
    /// Whether both builds fail the same endpoints, and serve the others.
    pub(crate) shares_broken_endpoints: bool,
}

/// What a trial has shown of a stable version that had no users.
pub(crate) enum StableUpdate {
    Worse(StableFault),
    NoWorse,
}

impl StableDiagnosis {
    /// Continues with what a release has stored. A stable version without users cannot show its fault again.
    pub(crate) fn resume(release: &Release) -> Self {
        Self {
            new_fault: release.record.is_home_held.then(Count::default),
            ..Self::default()
        }
    }

    /// A stable version without users keeps its last fault until a trial [updates](Self::update) it.
    pub(crate) fn examine(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        trials: TrialStatus,
    ) {
        let now = observed.ticked;
        if !view.has_deadline() || !view.release.has_users() || trials.is_stable_retired {
            (self.last_seen, self.new_fault) = (None, None);
        } else if view.share() < Share::FULL && !trials.is_stepping_back {
            let found = checks::stable_fault(observed.table(), observed.situation(view, now));
            self.last_seen = match (found, outage::stranded_on_stable(view, observed, now)) {
                _ if view.terms.is_stable_excused => None,
                (Some(fault), _) if fault.extent == Extent::Outage => Some(fault),
                (_, Some(outage)) => Some(StableFault::outage(
                    observed.availability.after(outage.first),
                    observed.table(),
                    view.terms,
                )),
                (found, None) => found,
            };
            self.follow_new_fault(view, observed);
            if !observed.capacity.has_had_all_users() && !view.release.promoted {
                self.has_failed_in_service = outage::is_stable_out(observed, now)
                    || self
                        .last_seen
                        .as_ref()
                        .is_some_and(|it| it.scope == Scope::All);
            }
        } else if !self.has_failed_in_service
            && self
                .worse_at
                .take_if(|at| now.since(*at) >= TRIAL_LIFETIME)
                .is_some()
        {
            self.last_seen = None;
        }
    }

    /// A mild fault does not show in every judgement, so it stands until the requests show its end.
    fn follow_new_fault(&mut self, view: ReleaseView<'_>, observed: &Observations) {
        let found = self.last_seen.as_ref();
        let found = found.filter(|it| it.grown_from.is_some() && it.extent != Extent::Unsettled);
        let since = observed.ticked.before(view.spec.settings.evidence.short);
        let present = observed.availability.after(since).stable.lost();
        let has_ended = |fault: &Count| {
            is_lower(present.pair(), fault.pair())
                || present.trials >= MIN_REQUESTS && present.ratio() <= observed.judge.error_limit()
        };
        let earlier = self.new_fault.filter(|it| !has_ended(it));
        self.new_fault = found.map(|it| it.requests.stable).or(earlier);
    }

    pub(crate) fn update(&mut self, update: StableUpdate, now: Moment) {
        self.worse_at = matches!(update, StableUpdate::Worse(_)).then_some(now);
        self.has_failed_in_service &= self.worse_at.is_some();
        self.new_fault.take_if(|_| self.worse_at.is_none());
        self.last_seen = match update {
            StableUpdate::Worse(fault) => Some(fault),
            // The trial's few requests may have missed a broken endpoint.
            StableUpdate::NoWorse => self
                .last_seen
                .take()
                .filter(|fault| fault.scope != Scope::All),
        };
    }

    /// Whether the stable version had a fault when it last had users, however the candidate does now.
    pub(crate) const fn had_fault(&self) -> bool {
        self.last_seen.is_some()
    }

    /// Its harmed requests, if the candidate's process may be what makes it fail.
    pub(crate) const fn new_fault(&self) -> Option<Count> {
        self.new_fault
    }

    /// Whether its failures are known not to be those of an idle slot, such as stale connections.
    pub(crate) const fn has_failed_in_service(&self) -> bool {
        self.has_failed_in_service
    }

    /// The fault. An outage counts only while the candidate does clearly better.
    pub(crate) fn fault(&self, observed: &Observations) -> Option<&StableFault> {
        let fault = self.last_seen.as_ref()?;
        (fault.extent != Extent::Outage || fault.outweighs(harmed_by_candidate(observed)))
            .then_some(fault)
    }

    /// The fault, once no trial is left that could blame the candidate for it.
    pub(crate) fn confirmed_fault(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
    ) -> Option<&StableFault> {
        self.fault(observed).filter(|fault| match fault.extent {
            Extent::Unsettled => false,
            _ if fault.grown_from.is_none() || view.terms.is_return => true,
            Extent::Outage => !view.spec.rules.sync_log,
            // Once users have begun to leave, a trial would only return them to the fault.
            Extent::Partial => {
                view.release.record.stable_alerted || view.release.has_lowered_in_vain()
            }
        })
    }

    /// Asks for a trial if the stable version has got worse during the release. Unlike other findings, this one counts
    /// the stable version's requests: the current ones, and those before the release.
    pub(crate) fn regression(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
    ) -> Option<Finding> {
        let fault = self.fault(observed)?;
        let level = if fault.extent == Extent::Unsettled {
            Level::Watch
        } else {
            Level::Test
        };
        let finding = Finding::new(Check::Baseline, level, fault.measure)
            .counting(fault.requests.stable, fault.grown_from?);
        let is_open = view.share() < Share::FULL
            && self.confirmed_fault(view, observed).is_none()
            && view.spec.settings.checks(Check::Baseline)
            && !view.release.has_accepted(&finding);
        is_open.then_some(finding)
    }

    /// Whether withdrawing the candidate would leave clients clearly worse off.
    pub(crate) fn is_worse_overall(&self, view: ReleaseView<'_>, observed: &Observations) -> bool {
        view.judgement
            .is_some_and(|it| it.favors_candidate(view.spec.settings.limits.errors))
            || self.fault(observed).is_some_and(|it| {
                it.scope == Scope::All && it.outweighs(harmed_by_candidate(observed))
            })
    }
}

/// The candidate's newest requests that failed or were refused.
fn harmed_by_candidate(observed: &Observations) -> Count {
    let own = observed
        .judge
        .candidate_lately(observed.ticked, MIN_REQUESTS);
    (own.errors.saturating_add(own.client_errors), own.requests).into()
}
