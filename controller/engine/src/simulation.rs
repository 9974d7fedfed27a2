//! The simulation: the fleet of `ombre serve` runs over the recorded input, by the recorded clock. A fail-back
//! that was not recorded ends at once.

mod event;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ombre_language::policy::{Policy, SlotTables};
use ombre_plan::document::Revision;
use ombre_release::breaker::BreakerSet;
use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Circumstances, Desired, Fleet, Proposal};
use ombre_release::machine::{Action, DecisionId, Event, Frozen, ReleaseDecision, Serial};

use super::recording::{Input, Line, RecordedRelease};
use super::serving_clusters;
pub(crate) use event::SimulatedEvent;

/// The simulated releases of a policy.
pub struct Simulation {
    /// With the release that the next build of each idle service gets.
    planned: Desired,
    /// The services with slots that have no release to simulate until their next build.
    idle: BTreeSet<String>,
    fleet: Fleet,
    has_begun: bool,
    recorded_ends: BTreeSet<(String, DecisionId)>,
}

impl Simulation {
    /// The releases of a policy. Each begins with the recording, or with its build.
    pub fn new(policy: &Policy) -> Self {
        let mut fleet = Fleet::default();
        let clusters = serving_clusters(policy);
        for (cluster, change) in BreakerSet::changes(&BTreeMap::new(), &clusters) {
            fleet.breakers.update(cluster, Revision::new(1), change);
        }
        Self {
            planned: Desired {
                specs: policy.planned_releases(),
                ..policy.desired(&SlotTables::default())
            },
            idle: BTreeSet::new(),
            fleet,
            has_begun: false,
            recorded_ends: BTreeSet::new(),
        }
    }

    /// Notes the end of a fail-back before the simulation runs: it is waited for. So is the first build of a service.
    pub fn expect(&mut self, line: &Line) {
        if let Input::Build { service, .. } = &line.input {
            self.idle.insert(service.clone());
        }
        if let Input::Event { service, event, .. } = &line.input
            && let Event::Drained { decision_id, .. }
            | Event::DrainFailed { decision_id }
            | Event::Prepared { decision_id } = event
        {
            self.recorded_ends.insert((service.clone(), *decision_id));
        }
    }

    /// Takes one line of the recording, and returns what happens.
    pub fn take(&mut self, line: Line) -> Vec<SimulatedEvent> {
        let now = line.at;
        let mut events = Vec::new();
        match line.input {
            Input::Releases(releases) => self.begin(releases, now),
            Input::Tick(samples) => {
                if !self.has_begun {
                    self.begin(BTreeMap::new(), now);
                }
                let ticked = self.fleet.tick(&samples, now);
                for (service, member) in self.fleet.members() {
                    if let Some(judgement) = &member.judgement
                        && judgement.at == now
                        && samples.releases.contains_key(service)
                    {
                        events.push(SimulatedEvent::Judged {
                            service: service.to_owned(),
                            phase: member.release.phase.name(),
                            share: member.release.phase.share(),
                            judgement: Box::new(judgement.clone()),
                        });
                    }
                }
                for proposal in ticked.proposals {
                    self.carry_out(proposal, now, &mut events);
                }
            }
            Input::Build {
                service,
                attempt,
                serial,
                declared,
                is_special,
            } => {
                self.assign(&service, attempt, serial);
                let declared = declared.iter().filter_map(|it| it.parse().ok());
                let terms = self.planned.terms.entry(service.clone()).or_default();
                terms.declared = declared.collect();
                if is_special {
                    self.idle.insert(service);
                }
                self.reconcile(now);
            }
            Input::Event {
                service,
                event,
                circumstances,
            } => {
                for proposal in self.fleet.step_with_group(&service, &event, &circumstances) {
                    self.carry_out(proposal, now, &mut events);
                }
            }
        }
        events
    }

    /// Begins with these releases; the others of the policy are new.
    fn begin(&mut self, releases: BTreeMap<String, RecordedRelease>, now: Moment) {
        self.has_begun = true;
        for (service, recorded) in &releases {
            if let Some(serial) = recorded.release.serial {
                self.assign(service, recorded.attempt.clone(), serial);
            }
        }
        let judged = releases
            .iter()
            .filter_map(|(service, it)| Some((service.clone(), it.judged_at?)));
        let judged: Vec<_> = judged.collect();
        let releases = releases.into_iter();
        let releases = releases.map(|(service, it)| (service, (it.attempt, it.release)));
        let breakers = self.fleet.breakers.clone();
        self.fleet = Fleet::restore(releases.collect());
        self.fleet.breakers = breakers;
        self.reconcile(now);
        for (service, at) in judged {
            self.fleet.follow_judgements(&service, at);
        }
    }

    /// Which build is in which slot is not in the policy.
    fn assign(&mut self, service: &str, attempt: Attempt, serial: Serial) {
        self.idle.remove(service);
        if let Some(spec) = self.planned.specs.get_mut(service) {
            if spec.attempt.stable == attempt.candidate {
                std::mem::swap(&mut spec.candidate_cluster, &mut spec.stable_cluster);
            }
            (spec.attempt, spec.rules.serial) = (attempt, Some(serial));
        }
    }

    fn reconcile(&mut self, now: Moment) {
        let mut desired = self.planned.clone();
        desired
            .specs
            .retain(|service, _| !self.idle.contains(service));
        let reconciled = self.fleet.reconcile(&desired, &circumstances(now));
        for proposal in reconciled.proposals {
            // The recorded loop was running: nothing is restarted here.
            if proposal.event != Some(Event::Restarted) {
                self.fleet.accept(&proposal);
            }
        }
    }

    fn carry_out(&mut self, proposal: Proposal, now: Moment, events: &mut Vec<SimulatedEvent>) {
        self.fleet.accept(&proposal);
        let mut next = None;
        for action in proposal.actions {
            let service = proposal.service.clone();
            match action {
                Action::Notify(transition) => events.push(SimulatedEvent::Moved {
                    service,
                    transition,
                }),
                Action::Alert(alert) => events.push(SimulatedEvent::Alerted {
                    service,
                    at: now,
                    alert,
                }),
                Action::Publish(ReleaseDecision {
                    decision_id,
                    frozen: Some(frozen),
                    ..
                }) if !self.has_end(&service, decision_id) => {
                    next = Some(match frozen {
                        Frozen::Leased(_) => Event::Frozen {
                            decision_id,
                            freeze_seq: 0,
                        },
                        Frozen::Prepared(_) => Event::Prepared { decision_id },
                    });
                }
                Action::StartDrain {
                    decision_id,
                    freeze_seq,
                } if !self.has_end(&service, decision_id) => {
                    next = Some(Event::Drained {
                        decision_id,
                        applied_seq: freeze_seq,
                    });
                }
                _ => {}
            }
        }
        if let Some(event) = next
            && let Some(proposal) = self
                .fleet
                .step(&proposal.service, event, &circumstances(now))
        {
            self.carry_out(proposal, now, events);
        }
    }

    /// Whether the recording has the end of this fail-back.
    fn has_end(&self, service: &str, decision_id: DecisionId) -> bool {
        let end = (service.to_owned(), decision_id);
        self.recorded_ends.contains(&end)
    }
}

fn circumstances(now: Moment) -> Circumstances {
    Circumstances {
        now,
        ..Circumstances::default()
    }
}
