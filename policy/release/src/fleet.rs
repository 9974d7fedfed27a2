//! All releases of one controller, and the tick that judges and moves them. The controller,
//! `ombre simulate` and the tests run the same functions.
//!
//! Nothing here changes a release: each function returns proposals. The caller stores a proposal,
//! hands it to [`Fleet::accept`], and only then performs its actions.

mod groups;
mod handover;
mod member;
mod permits;
mod pods;
mod proposal;
mod reconcile;
mod room;

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use crate::breaker::{BreakerChange, BreakerSet};
use crate::duration::Moment;
use crate::judge::Assessment;
use crate::machine::{
    Circuits, Context, Event, HoldContext, HostStatus, Jitter, Outside, Permit, Release, step,
};
use crate::observe::outage;
pub use crate::observe::{PodState, ReleaseSamples, RouteSamples, Tick};
pub use crate::spec::{Attempt, CriticalRoute, ReleaseSpec};
use crate::tick::Side;
pub use crate::trial::preemption::WayBack;
pub use member::Member;
pub use permits::{MoveRequest, admit};
pub use proposal::Proposal;
pub use reconcile::{Desired, Reconciled, ServiceTerms};

/// All releases and breakers.
#[derive(Debug, Clone, Default)]
pub struct Fleet {
    members: BTreeMap<String, Member>,
    /// Releases that the policy does not have, or not yet.
    dormant: BTreeMap<String, (Attempt, Release)>,
    /// By service, what is known of the hosts of its candidate.
    hosts: BTreeMap<String, HostStatus>,
    /// By service, the capacity of a candidate that ombre scales. It has none until a tick says so.
    capacities: BTreeMap<String, Share>,
    /// The breakers of all clusters.
    pub breakers: BreakerSet,
}

/// What a tick found.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Ticked {
    /// Releases that change.
    pub proposals: Vec<Proposal>,
    /// Breakers that opened or closed.
    pub breakers: Vec<BreakerChange>,
}

/// The circumstances of an event that comes between ticks.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Circumstances {
    /// The time.
    pub now: Moment,
    /// Randomness.
    pub jitter: Jitter,
    /// The share of the Envoys that run the release's newest decision.
    pub confirmed: Option<Share>,
    /// How many Envoys serve whose counters are not read.
    #[serde(default)]
    pub unseen: usize,
    /// What is known from elsewhere.
    #[serde(default)]
    pub outside: Outside,
}

impl Fleet {
    /// A fleet with the stored releases of an earlier run. Each is dormant until a policy names its service.
    #[must_use]
    pub fn restore(releases: BTreeMap<String, (Attempt, Release)>) -> Self {
        Self {
            dormant: releases,
            ..Self::default()
        }
    }

    /// The releases of the policy, by service.
    pub fn members(&self) -> impl Iterator<Item = (&str, &Member)> {
        let members = self.members.iter();
        members.map(|(service, member)| (service.as_str(), member))
    }

    /// The releases that the policy does not have, or not yet. They still decide, should their candidate come back.
    pub fn dormant(&self) -> impl Iterator<Item = (&str, &Attempt, &Release)> {
        let dormant = self.dormant.iter();
        dormant.map(|(service, (attempt, release))| (service.as_str(), attempt, release))
    }

    /// The release of a service.
    #[must_use]
    pub fn member(&self, service: &str) -> Option<&Member> {
        self.members.get(service)
    }

    /// Judges what happened since the last tick, permits moves, and steps breakers and releases.
    ///
    /// An `early` look between two ticks is only checked for an outage that the next tick would complete. Only its bodies
    /// and streams are kept, because the next tick has its requests again.
    pub fn tick(&mut self, tick: &Tick, now: Moment) -> Ticked {
        for member in self.members.values_mut() {
            member.observe_reports(tick, now);
        }
        let breakers = if tick.early {
            Vec::new()
        } else {
            self.breakers
                .tick(&tick.clusters, tick.interval, now, tick.jitter())
        };
        self.observe_pods(tick, now);
        let mut judged = Vec::from_iter(
            self.members
                .values_mut()
                .map(|member| member.judge(tick, now)),
        );
        self.watch_hosts(tick, &judged, now);
        if !tick.early {
            self.decide(tick, &mut judged, now);
        }
        let permits = self.permits(&judged, now);
        let common = Circumstances {
            now,
            jitter: tick.jitter(),
            confirmed: None,
            unseen: tick.unseen,
            outside: tick.outside,
        };
        let members = self.members.iter().zip(judged).zip(permits);
        let proposals = members.filter_map(|(((name, member), assessment), permit)| {
            let event = match assessment {
                Some(assessment) => Event::Judged { assessment, permit },
                None if tick.early => return None,
                None => Event::Clock,
            };
            let circumstances = Circumstances {
                confirmed: tick.confirmed.get(name).copied(),
                ..common
            };
            let mut proposal = self.propose(name, member, event, &circumstances);
            // A member waits for its group, so it stalls with any other.
            let is_stalled = member.is_stalled() || self.peers(name).any(|(_, it)| it.is_stalled());
            handover::add_alerts(member.inputs(), is_stalled, &mut proposal, now);
            proposal.changes().then_some(proposal)
        });
        let proposals = self.with_groups(proposals.collect(), &common);
        for member in self.members.values_mut() {
            member.decided = None;
        }
        Ticked {
            proposals,
            breakers,
        }
    }

    /// Steps one release by an event. `None` when the policy has no such release.
    #[must_use]
    pub fn step(
        &self,
        service: &str,
        event: Event,
        circumstances: &Circumstances,
    ) -> Option<Proposal> {
        let member = self.members.get(service)?;
        Some(self.propose(service, member, event, circumstances))
    }

    /// Asks whether a service's candidate may be rolled back for another job. That takes its whole group along.
    pub fn request_takeover(&mut self, service: &str, now: Moment) -> WayBack {
        let group = self
            .member(service)
            .and_then(|it| it.spec.rules.group.clone());
        let affected = self.members.iter_mut().filter(|(name, member)| {
            let is_peer = group.is_some() && member.spec.rules.group == group;
            (*name == service || is_peer) && member.release.has_users()
        });
        let answers = Vec::from_iter(affected.map(|(_, member)| (member.way_back(now), member)));
        let worst = answers
            .iter()
            .map(|(answer, _)| *answer)
            .max()
            .unwrap_or(WayBack::Safe);
        for (answer, member) in answers {
            // One member's refusal settles it. The step back of another would take that one's users along.
            let is_settled = worst == WayBack::Worse && answer != worst;
            member.set_preemption_request((!is_settled).then_some(now));
        }
        worst
    }

    /// Takes over a proposal that was stored.
    pub fn accept(&mut self, proposal: &Proposal) {
        if proposal.event.is_none() {
            self.dormant.remove(&proposal.service);
        }
        if let Some(member) = self.members.get_mut(&proposal.service) {
            member.accept(proposal);
        }
    }

    /// Judges a release in step with a controller that judged it last at this time.
    pub fn follow_judgements(&mut self, service: &str, judged: Moment) {
        if let Some(member) = self.members.get_mut(service) {
            member.follow_judgements(judged);
        }
    }

    /// Takes back a release that began and could not be stored: the next [`Fleet::reconcile`] begins it.
    pub fn discard(&mut self, proposal: &Proposal) {
        if proposal.event.is_none() {
            self.members.remove(&proposal.service);
        }
    }

    /// Whether some candidate is one tick short of an outage. Then early samples may show it sooner.
    #[must_use]
    pub fn suspects_outage(&self) -> bool {
        let mut members = self.members.values();
        members.any(|member| member.is_judged() && member.observed().suspects_outage())
    }

    /// The breakers of both versions of a release. A cluster also serves other services, and users who are set aside: where
    /// filters report, its breaker counts only if the release's own requests fail too.
    #[must_use]
    pub fn circuits(&self, member: &Member) -> Circuits {
        let observed = member.observed();
        let circuit = |cluster: &str, side| {
            let circuit = self.breakers.circuit(cluster);
            match observed.evidence.has_rows() {
                true => circuit.confirmed_by(observed.breakers[side].circuit()),
                false => circuit,
            }
        };
        Circuits {
            candidate: circuit(&member.spec.candidate_cluster, Side::Candidate),
            stable: circuit(&member.spec.stable_cluster, Side::Stable),
        }
    }

    fn propose(
        &self,
        service: &str,
        member: &Member,
        event: Event,
        circumstances: &Circumstances,
    ) -> Proposal {
        self.propose_after(service, (member, &member.release), event, circumstances)
    }

    /// Steps `release`, which is the member's state after proposals that are not accepted yet.
    fn propose_after(
        &self,
        service: &str,
        (member, release): (&Member, &Release),
        event: Event,
        circumstances: &Circumstances,
    ) -> Proposal {
        let (inputs, now) = (member.inputs(), circumstances.now);
        let context = Context {
            policy: &member.spec.rules,
            now,
            jitter: circumstances.jitter,
            confirmed: circumstances.confirmed,
            circuits: self.circuits(member),
            recent: member.observed().judge.recent(now, release.watched_since()),
            unseen: circumstances.unseen,
            outside: Outside {
                hosts: member
                    .observed()
                    .hosts
                    .evidence(self.hosts.get(service).copied()),
                routing: member.observed().routing.routing(),
                capacity: self.capacity(service, member),
                ..member.outside(circumstances.outside, now)
            },
        };
        let (after, actions) = step(
            release,
            &event,
            &context,
            handover::evidence(inputs, member.decided, now),
        );
        let mut proposal = Proposal {
            service: service.to_owned(),
            event: Some(event),
            attempt: member.attempt.clone(),
            before: Some(release.clone()),
            after,
            actions,
        };
        handover::add_baseline(inputs, &mut proposal.after, now);
        handover::add_advice(inputs, &mut proposal.after, now);
        handover::add_checkpoint(
            inputs,
            member.schedule(),
            now.since(member.recorded),
            &mut proposal,
        );
        proposal
    }

    fn decide(&mut self, tick: &Tick, judged: &mut [Option<Assessment>], now: Moment) {
        self.find_stranded_peers(now);
        let holds = Vec::from_iter(self.members.iter().map(|(service, member)| {
            member.terms.within?;
            Some(member.release.holds(&HoldContext {
                policy: &member.spec.rules,
                now,
                circuits: self.circuits(member),
                unseen: tick.unseen,
                outside: Outside {
                    capacity: self.capacity(service, member),
                    ..member.outside(tick.outside, now)
                },
                permit: None,
                confidence: None,
            }))
        }));
        let grouped = self
            .members
            .values()
            .filter_map(|it| Some((it.spec.rules.group.as_ref()?, it)));
        let stranded = grouped.filter(|(_, it)| {
            it.release.has_users()
                && outage::stranded_on_stable(it.view(), it.observed(), now).is_some()
        });
        let stranded = Vec::from_iter(stranded.map(|(group, _)| Some(group.clone())));
        for ((member, assessment), holds) in self.members.values_mut().zip(judged).zip(holds) {
            let holds = holds.unwrap_or_default();
            let is_group_stranded = stranded.contains(&member.spec.rules.group);
            *assessment = member.decide(assessment.is_some(), &holds, is_group_stranded, now);
        }
    }

    fn watch_hosts(&mut self, tick: &Tick, judged: &[Option<Assessment>], now: Moment) {
        self.hosts.clone_from(&tick.hosts);
        for (member, assessment) in self.members.values_mut().zip(judged) {
            member.observe_hosts(tick, *assessment, now);
        }
    }

    fn permits(&mut self, judged: &[Option<Assessment>], now: Moment) -> Vec<Permit> {
        let members = self.members.values().zip(judged);
        let requests =
            members.map(|(member, assessment)| MoveRequest::of(member.inputs(), *assessment, now));
        let requests: Vec<MoveRequest> = requests.collect();
        let permits = admit(&requests, now);
        let answers = requests.iter().zip(&permits);
        for ((member, assessment), (request, permit)) in
            self.members.values_mut().zip(judged).zip(answers)
        {
            if assessment.is_some() {
                let is_deferred = request.wants && *permit != Permit::Granted;
                member.deferred = is_deferred.then_some(*permit);
            }
        }
        permits
    }
}

#[cfg(test)]
mod tests;
