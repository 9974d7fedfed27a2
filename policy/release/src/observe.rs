//! The first stage: what has happened. Its input is the [`Tick`] of one tick. It sets aside the requests that cannot
//! be compared, keeps the rest in windows and tables, and runs the [detectors](crate::detect) on them. Its output is a
//! raw judgement, and the [`Observations`] that all later stages read.

mod availability;
mod capacity;
mod condition;
pub(crate) mod contract;
mod critical;
pub mod evidence;
pub(crate) mod history;
mod hosts;
mod input;
mod judging;
pub mod lane;
pub(crate) mod outage;
pub(crate) mod requests;
mod routing;
pub mod samples;
pub(crate) mod slowness;
pub(crate) mod table;

use std::collections::BTreeMap;

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;

use crate::breaker::Breaker;
use crate::checks::Situation;
use crate::duration::Moment;
use crate::finding::{Count, Finding};
use crate::guardrail::{Guardrails, Reading};
use crate::judge::{Assessment, Judge};
use crate::machine::{OLDEST_EVIDENCE, PhaseName, Release};
use crate::spec::ReleaseSpec;
use crate::tick::{Side, Sides};
use crate::view::ReleaseView;
use availability::Availability;
use capacity::Capacity;
use condition::Condition;
use contract::Contract;
use critical::CriticalRoutes;
use evidence::EvidenceStage;
use hosts::HostWatch;
pub use input::{PodState, ReleaseSamples, RouteSamples, Tick};
pub(crate) use judging::add_finding;
use routing::RoutingWatch;
use slowness::Slowness;
use table::Table;

/// Everything that has been measured of one release.
#[derive(Debug, Clone)]
pub(crate) struct Observations {
    /// The time of the last complete tick.
    pub(crate) ticked: Moment,
    pub(crate) evidence: EvidenceStage,
    /// Gets the requests whose version the rollout has decided.
    pub(crate) judge: Judge,
    /// Gets the other requests too, which can show an outage.
    outage_judge: Judge,
    pub(crate) critical: CriticalRoutes,
    pub(crate) contract: Contract,
    pub(crate) availability: Availability,
    pub(crate) slowness: Slowness,
    pub(crate) capacity: Capacity,
    /// The breakers of the release's own requests.
    pub(crate) breakers: Sides<Breaker>,
    pub(crate) guardrails: Guardrails,
    pub(crate) hosts: HostWatch,
    pub(crate) routing: RoutingWatch,
    /// Whether each version has had a long-lived stream open during the release.
    pub(crate) has_had_streams: Sides<bool>,
    /// Whether the stable version had requests when the totals were last judged.
    stable_has_requests: bool,
}

impl Observations {
    /// Continues with the evidence that the release has stored.
    pub(crate) fn new(release: &Release, spec: &ReleaseSpec, now: Moment) -> Self {
        let mut judge = Judge::new(spec.settings.clone());
        let step = release
            .evidence
            .as_ref()
            .filter(|step| now.since(step.at) <= OLDEST_EVIDENCE);
        judge.resume(step, release.stable_before, release.baseline.as_ref());
        let mut observations = Self {
            ticked: now,
            evidence: EvidenceStage::default(),
            judge,
            outage_judge: Judge::of_outages(&spec.settings),
            critical: CriticalRoutes::default(),
            contract: Contract::default(),
            availability: Availability::default(),
            slowness: Slowness::default(),
            capacity: Capacity::default(),
            breakers: Sides::default(),
            guardrails: Guardrails::default(),
            hosts: HostWatch::default(),
            routing: RoutingWatch::default(),
            has_had_streams: Sides::default(),
            stable_has_requests: false,
        };
        observations.evidence.table = Table::restore(release.record.table.clone());
        observations.restart_profiles(release, spec);
        observations
    }

    pub(crate) const fn table(&self) -> &Table {
        &self.evidence.table
    }

    pub(crate) fn condition(&self, side: Side, now: Moment) -> Condition {
        self.availability.condition(side, now)
    }

    /// What the checks need beside the table.
    pub(crate) fn situation<'v>(&'v self, view: ReleaseView<'v>, now: Moment) -> Situation<'v> {
        let share = view.share();
        // Open pages stay on the stable version, and a declared change such as pagination alters how often clients call.
        let is_volume_skewed = view.terms.pins_pages && self.table().load.stable.has_others
            || view.declared.iter().any(ExpectedChange::is_of_responses)
            || view.terms.groups_have_versions
            || view.terms.has_stable_failed_over
            || view.spec.is_limited
            || view.release.test().is_some();
        Situation {
            service: view.service,
            settings: &view.spec.settings,
            terms: view.terms,
            share,
            is_split: share > Share::ZERO && share < Share::FULL && !is_volume_skewed,
            json_endpoints: self.contract.read_endpoints(),
            now,
        }
    }

    /// The users that a finding affects at each version, if filters report them.
    pub(crate) fn affected_users(
        &self,
        view: ReleaseView<'_>,
        finding: &Finding,
    ) -> Option<Sides<Count>> {
        if finding.is_about_contract() {
            return Some(Sides {
                candidate: finding.candidate,
                stable: finding.reference,
            });
        }
        let (entry, answer, _) = self.table().cell_of(finding, &view.spec.settings)?;
        Some(entry.users(answer)).filter(|users| users.candidate.hits > 0)
    }

    /// Whether the candidate is still warming up. The steps of a short deadline would leave it too little time for that.
    pub(crate) fn is_cold(&self, view: ReleaseView<'_>, now: Moment) -> bool {
        let raised = view.release.raised.unwrap_or_default();
        self.slowness.is_cold() && now.since(raised) <= view.spec.rules.guards.warmup
    }

    /// Whether the candidate is one tick short of an outage.
    pub(crate) fn suspects_outage(&self) -> bool {
        self.judge.suspects_outage()
            || self.evidence.fails_undecided() && self.outage_judge.suspects_outage()
    }

    pub(crate) fn observe_guardrails(
        &mut self,
        view: ReleaseView<'_>,
        readings: Option<&BTreeMap<String, Reading>>,
        now: Moment,
    ) {
        let has_users = Sides {
            candidate: view.release.has_users(),
            stable: self.stable_has_requests,
        };
        self.guardrails
            .observe(&view.spec.rules.guardrails, readings, has_users, now);
    }

    pub(crate) fn observe_routing(&mut self, view: ReleaseView<'_>, samples: &Tick, now: Moment) {
        self.routing
            .observe(view.service, samples, view.release, view.spec, now);
    }

    /// Call it with the tick's assessment, to learn whether missing hosts have fired its trigger.
    pub(crate) fn observe_hosts(
        &mut self,
        view: ReleaseView<'_>,
        samples: &Tick,
        assessment: Option<Assessment>,
        now: Moment,
    ) {
        let fired = match (assessment, view.judgement) {
            (Some(Assessment::Fired(trigger)), Some(judgement)) => Some((trigger, judgement.span)),
            _ => None,
        };
        self.hosts
            .observe((view.service, samples), &view.spec.settings, fired, now);
    }

    /// Follows a stored change of the release.
    pub(crate) fn follow(&mut self, view: ReleaseView<'_>, before: &Release) {
        // Only the requests after a trial can show that a fault has come back with the users.
        if before.phase.share() == Share::SMALLEST && view.share() > Share::SMALLEST {
            self.evidence.table.restart_trends();
            self.availability.begin_anew(Side::Candidate);
        }
        if before.phase.share() != view.share() {
            self.restart_windows(view, before.phase.name());
        } else if before.diversion().is_some() && view.release.diversion().is_none() {
            self.restart_profiles(view.release, view.spec);
        }
    }

    /// Discards the evidence that other settings or clusters make meaningless. `view` still has the previous spec.
    pub(crate) fn reconfigure(&mut self, view: ReleaseView<'_>, next: &ReleaseSpec) {
        let previous = view.spec;
        let has_same_stable = next.stable_cluster == previous.stable_cluster;
        if has_same_stable
            && next.candidate_cluster == previous.candidate_cluster
            && next.settings == previous.settings
        {
            return;
        }
        if has_same_stable && next.settings.limits.latency == previous.settings.limits.latency {
            self.judge.reconfigure(next.settings.clone());
        } else {
            self.judge = Judge::new(next.settings.clone());
        }
        self.outage_judge = Judge::of_outages(&next.settings);
        self.evidence.forget_candidate();
        self.critical = CriticalRoutes::default();
        self.contract = Contract::default();
        self.restart_profiles(view.release, previous);
    }

    /// Discards the candidate's requests.
    pub(crate) fn reset(&mut self) {
        self.judge.forget();
        self.outage_judge.forget();
        self.evidence.forget_candidate();
        self.routing.forget_candidate();
        self.critical = CriticalRoutes::default();
        self.contract = Contract::default();
        self.availability.begin_attempt();
        self.slowness = Slowness::default();
        self.capacity = Capacity::default();
    }

    /// A new attempt must show again that requests reach a host.
    pub(crate) fn reset_hosts(&mut self) {
        self.hosts = HostWatch::default();
    }

    /// Starts the windows again at the present share. Those of a rollback continue.
    fn restart_windows(&mut self, view: ReleaseView<'_>, before: PhaseName) {
        use PhaseName::{Ramping, Stable, Suspect, Verifying};

        let is_step = [before, view.release.phase.name()]
            .iter()
            .all(|phase| matches!(phase, Stable | Suspect | Ramping | Verifying));
        self.judge.note_move(self.ticked, is_step);
        self.outage_judge.note_move(self.ticked, is_step);
        if is_step {
            self.critical.begin_step(self.ticked);
            self.restart_profiles(view.release, view.spec);
        }
    }

    /// At 100%, the table compares the candidate with the last good step.
    fn restart_profiles(&mut self, release: &Release, spec: &ReleaseSpec) {
        let has_all = release.phase.share() == Share::FULL && !spec.is_limited;
        let baseline = release.baseline.as_ref().filter(|_| has_all);
        self.evidence
            .table
            .begin_step(baseline.and_then(|baseline| baseline.profile.as_ref()));
    }
}
