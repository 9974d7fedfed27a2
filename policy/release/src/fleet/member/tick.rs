//! Runs the stages of one release in order. Only this file lends a stage's state for writing.

use ombre_plan::outcomes::{ExpectedChange, SampledBody, build_tag};

use super::{Member, Stages};
use crate::decide::{self, Inputs, Schedule};
use crate::duration::Moment;
use crate::fleet::proposal::Proposal;
use crate::judge::Assessment;
use crate::machine::{Action, Hold};
use crate::observe::contract::Intake;
use crate::observe::{PodState, Tick};
use crate::spec::ReleaseSpec;
use crate::tick::Side;
use crate::view::ReleaseView;

impl Member {
    /// The first half of a tick, which concerns only this release. Returns the assessment of a new judgement.
    pub(in crate::fleet) fn judge(&mut self, samples: &Tick, now: Moment) -> Option<Assessment> {
        self.begin_tick(samples, now);
        let (
            view,
            Stages {
                observed,
                diagnosis,
                trials,
                ..
            },
        ) = self.split();
        let own = samples
            .releases
            .get(view.service)
            .filter(|_| view.is_judged())?;

        let mut judgement = if samples.early {
            observed.check_early(view, own, samples, now)?
        } else {
            let detected = observed.observe(view, own, samples, now);
            diagnosis.observe_concerns(view, now);
            if detected.is_scheduled {
                trials.find_faults(view, observed, diagnosis);
                diagnosis
                    .stable
                    .examine(view, observed, trials.status(observed));
            }
            let diverted = samples
                .diverted
                .get(view.service)
                .map_or(&[][..], Vec::as_slice);
            if let Some(update) = trials.observe(view, observed, diverted) {
                diagnosis.stable.update(update, now);
            }
            detected.judgement?
        };
        let was_whole = judgement.is_whole();
        diagnosis.refine(view, observed, trials.status(observed), &mut judgement);
        observed.note_affected_users(view, &judgement);

        // Between two scheduled judgements, only a rollback replaces the last one.
        (was_whole || judgement.is_whole()).then(|| self.judgement.insert(judgement).assessment)
    }

    /// The second half, once the whole group is judged. Returns the final assessment.
    pub(in crate::fleet) fn decide(
        &mut self,
        is_judged: bool,
        holds: &[Hold],
        is_group_stranded: bool,
        now: Moment,
    ) -> Option<Assessment> {
        let has_users = self.release.has_users();
        self.has_users_since = has_users.then(|| self.has_users_since.unwrap_or(now));
        let (
            view,
            Stages {
                observed,
                diagnosis,
                trials,
                schedule,
            },
        ) = self.split();
        let inputs = Inputs {
            view,
            observed,
            diagnosis,
            trials,
        };
        schedule.advance(inputs, holds, now);
        if !is_judged {
            return None;
        }

        let decision = decide::decide(inputs, schedule, holds, is_group_stranded, now)?;
        if let Some(purpose) = decision.step_back() {
            trials.begin_step_back(purpose, observed, now);
        }
        self.decided = Some(decision.rule);
        if has_users {
            self.rule = Some(decision.rule);
        }
        Some(decision.write_to(self.judgement.as_mut()?, &self.spec.settings))
    }

    /// Takes over a proposal that was stored.
    pub(in crate::fleet) fn accept(&mut self, proposal: &Proposal) {
        let before = std::mem::replace(&mut self.release, proposal.after.clone());
        self.attempt = proposal.attempt.clone();
        if before.record != self.release.record {
            self.recorded = self.stages.observed.ticked;
        }

        let (
            view,
            Stages {
                observed,
                diagnosis,
                trials,
                ..
            },
        ) = self.split();
        observed.follow(view, &before);
        trials.follow(view, &before);
        if before.accepted != view.release.accepted
            || before.record.accepted != view.release.record.accepted
        {
            self.judgement = diagnosis.without_accepted(view, observed, trials.status(observed));
        }
        if proposal.actions.contains(&Action::ForgetEvidence) {
            self.discard_evidence();
            self.stages.observed.reset_hosts();
        }
    }

    /// Takes over a new spec for the same candidate.
    pub(in crate::fleet) fn adopt(&mut self, spec: &ReleaseSpec) {
        let (view, stages) = self.split();
        stages.observed.reconfigure(view, spec);
        // A build that is not named any more is still known: the next one may be another.
        let known_build = self.attempt.build_id.take();
        self.attempt = spec.attempt.clone();
        self.attempt.build_id = self.attempt.build_id.take().or(known_build);
        self.spec = spec.clone();
    }

    pub(in crate::fleet) fn declare(&mut self, changes: &[ExpectedChange]) {
        let (view, stages) = self.split();
        if stages
            .diagnosis
            .late_declaration
            .note(view, changes, stages.observed.ticked)
        {
            stages.schedule = Schedule::default();
        }
        changes.clone_into(&mut self.declared);
    }

    /// Takes those of the sampled responses that its own builds have given.
    /// Takes what filters and monitors have found beside the requests.
    pub(in crate::fleet) fn observe_reports(&mut self, tick: &Tick, now: Moment) {
        self.observe_bodies(&tick.bodies, now);
        self.failing_caller = tick.failing_callers.get(&self.service).cloned();
        if let Some(streaming) = tick.streaming.get(&self.service) {
            let seen = &mut self.stages.observed.has_had_streams;
            seen.candidate |= streaming.contains(&self.attempt.candidate);
            seen.stable |= streaming.contains(&self.attempt.stable);
        }
    }

    fn observe_bodies(&mut self, bodies: &[SampledBody], now: Moment) {
        let (view, Stages { observed, .. }) = self.split();
        let attempt = &view.spec.attempt;
        let build = build_tag(attempt.build_id.as_deref());
        let own = bodies.iter().filter(|it| it.service == view.service);
        let sided = own.filter_map(|body| match &body.version {
            name if *name == attempt.stable => Some((Side::Stable, body)),
            name if *name == attempt.candidate && body.build == build => {
                Some((Side::Candidate, body))
            }
            _ => None,
        });
        let table = &observed.evidence.table;
        for (side, body) in sided.filter(|_| view.is_compared()) {
            observed
                .contract
                .add_body(side, body, Intake { table, view, now });
        }
    }

    pub(in crate::fleet) fn observe_hosts(
        &mut self,
        samples: &Tick,
        assessment: Option<Assessment>,
        now: Moment,
    ) {
        let (view, stages) = self.split();
        stages
            .observed
            .observe_hosts(view, samples, assessment, now);
    }

    /// The requests of the old stable pods say nothing about those that replace them.
    pub(in crate::fleet) fn observe_pods(&mut self, pods: Option<PodState>, now: Moment) {
        if pods == Some(PodState::Replaced) && !self.stages.trials.is_stable_replaced() {
            self.stages.observed.availability.begin_anew(Side::Stable);
        }
        self.stages.trials.observe_pods(pods, now);
        // A pod holds its connections until it has ended.
        if self.release.pods_on_trial().is_some() && pods != Some(PodState::Lowered) {
            self.stages.observed.judge.note_move(now, true);
        }
    }

    pub(in crate::fleet) const fn set_preemption_request(&mut self, at: Option<Moment>) {
        self.stages.trials.set_preemption_request(at);
    }

    pub(in crate::fleet) fn follow_judgements(&mut self, judged: Moment) {
        self.stages.observed.judge.follow(judged);
    }

    /// Observes the guardrails and the routing, and discards the evidence that a declaration has outdated.
    fn begin_tick(&mut self, samples: &Tick, now: Moment) {
        let (view, stages) = self.split();
        stages
            .observed
            .observe_guardrails(view, samples.guardrails.get(view.service), now);
        if samples.early || !view.is_judged() || !samples.releases.contains_key(view.service) {
            return;
        }
        stages.observed.observe_routing(view, samples, now);
        if stages.diagnosis.late_declaration.take_applied(view, now) {
            self.discard_evidence();
        }
    }

    /// Lets the candidate start again without its past.
    fn discard_evidence(&mut self) {
        self.judgement = None;
        self.stages.observed.reset();
        self.stages.diagnosis.reset();
        self.stages.trials.reset();
        self.stages.schedule = Schedule::default();
    }

    fn split(&mut self) -> (ReleaseView<'_>, &mut Stages) {
        let view = ReleaseView {
            service: &self.service,
            release: &self.release,
            spec: &self.spec,
            terms: &self.terms,
            declared: &self.declared,
            has_failing_caller: self.failing_caller.is_some(),
            has_stranded_peer: self.stranded_peer.is_some(),
            judgement: self.judgement.as_ref(),
            started: self.started,
        };
        (view, &mut self.stages)
    }
}
