//! Follows the trial of each new stable slot. An undo or a return that made things worse is reverted.

use std::collections::BTreeMap;

use ombre_delivery::policies::compiled::Compiled;
use ombre_evidence::collector::Collected;
use ombre_evidence::samples::ReleaseCounters;
use ombre_plan::outcomes::SampledBody;
use ombre_release::builds::{Slots, StableTrial};
use ombre_release::duration::Moment;
use ombre_release::finding::Count;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::machine::{Ramp, Release};
use ombre_status::builds as sentences;
use ombre_store::NewEntry;

use crate::health::Monitors;
use crate::{Engine, Handle};

/// The stable slot of a service with `degrade`, while its build is new.
pub(crate) struct StableSlot {
    spec: ReleaseSpec,
    /// For Envoys that report no sample.
    counters: ReleaseCounters,
    trial: StableTrial,
}

impl Handle {
    /// How the stable slot of a service is doing, if its build is new.
    pub fn stable_trial(&self, service: &str) -> Option<StableTrial> {
        self.stable_trials.read().get(service).copied()
    }
}

impl StableSlot {
    /// Takes its own among the sampled bodies of a tick.
    pub(crate) fn add_bodies(&mut self, service: &str, bodies: &[SampledBody]) {
        let stable = &self.spec.attempt.stable;
        for body in bodies {
            if body.service == service && body.version == *stable {
                self.trial.observe_body(&body.payload);
            }
        }
    }

    /// Gives the slot a health where no filter reports a sample, from what older filters and Envoy's statistics count.
    pub(crate) fn add_totals(
        &mut self,
        service: &str,
        monitors: &mut Monitors,
        collected: &Collected,
        now: Moment,
    ) {
        if monitors.is_counting() {
            self.counters = ReleaseCounters::default();
        } else if let Some(monitor) = monitors.stable_mut(service) {
            let totals = self.counters.of_stable(service, &self.spec, collected);
            monitor.observe_totals(&totals, now);
        }
    }
}

impl Engine {
    /// Follows a new policy, or new slots.
    pub(crate) fn follow_stable_slots(&mut self, compiled: &Compiled) {
        let (mut known, now) = (std::mem::take(&mut self.stable_slots), self.now());
        for (service, _) in compiled
            .slots
            .builds
            .iter()
            .filter(|(_, slots)| slots.is_monitored())
        {
            let spec = compiled.policy.planned_release_of(service);
            let Some(spec) = spec.filter(|spec| spec.rules.ramp != Ramp::Unguarded) else {
                continue;
            };
            let slot = match known.remove(service) {
                Some(slot) if slot.spec.attempt.stable == spec.attempt.stable => {
                    StableSlot { spec, ..slot }
                }
                other => {
                    if let Some(monitor) = self.handle.monitors.write().stable_mut(service) {
                        monitor.judge_from(now);
                    }
                    StableSlot {
                        spec,
                        counters: ReleaseCounters::default(),
                        trial: other.map(|it| it.trial).unwrap_or_default().switched(now),
                    }
                }
            };
            self.stable_slots.insert(service.clone(), slot);
        }
        self.share_trials();
    }

    /// Acts on the health of the stable slots, after a tick or an early look between two ticks.
    pub(crate) async fn follow_trials(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        let mut changes = BTreeMap::new();
        for (service, StableSlot { spec, trial, .. }) in &mut self.stable_slots {
            let Some(slots) = compiled.slots.builds.get(service) else {
                continue;
            };
            let release = self.fleet.member(service).map(|member| &member.release);
            if !release.is_none_or(Release::is_out) && !slots.is_return() {
                // The release judges both slots.
                *trial = StableTrial::new(now);
                continue;
            }
            if let Some(monitor) = self.handle.monitors.write().stable_mut(service) {
                trial.observe(monitor);
            }
            let is_undo = slots.is_on_trial(now) && slots.has_just_undone();
            let refusing = trial.refusing().filter(|_| is_undo);
            let may_revert = slots.is_on_trial(now) && !spec.rules.sync_log;
            match trial.failing().or(refusing) {
                None => changes.extend(slots.settled(now).map(|it| (service.clone(), (it, None)))),
                Some(count) if may_revert && (trial.is_worse() || refusing.is_some()) => {
                    changes.extend(reverts(&compiled, (service, slots), count, now));
                }
                Some(_) => {}
            }
        }
        self.share_trials();
        self.update_builds(compiled, changes).await;
    }

    fn share_trials(&self) {
        let slots = self.stable_slots.iter();
        let failing = slots.clone().filter(|(_, it)| it.trial.failing().is_some());
        self.metrics
            .stable_builds_failing
            .set(failing.count() as u64);
        *self.handle.stable_trials.write() =
            slots.map(|(name, it)| (name.clone(), it.trial)).collect();
    }
}

/// Takes back the switch of a service whose stable slot has failed so many requests, and of those that switched with it.
fn reverts<'c>(
    compiled: &'c Compiled,
    (service, slots): (&'c str, &'c Slots),
    count: Count,
    now: Moment,
) -> impl Iterator<Item = (String, (Slots, Option<NewEntry>))> {
    let names = moved_with(compiled, service).into_iter().chain([service]);
    names.filter_map(move |name| {
        let own = compiled.slots.builds.get(name)?;
        let is_together = own.is_on_trial(now) && own.changed_at() == slots.changed_at();
        let failed = sentences::failed(slots, count);
        let text = format!("users are back on {}: {failed}", own.spare);
        let alert = sentences::alert("taken_back", &text, now);
        is_together.then(|| (name.to_owned(), (own.reverted(now), Some(alert))))
    })
}

/// The members of a service's group whose stable builds took over together with its own.
pub fn moved_with<'c>(compiled: &'c Compiled, service: &str) -> Vec<&'c str> {
    let promotion = |(name, group): (&str, Option<&'c str>)| {
        group.zip(compiled.slots.builds.get(name)?.stable_since())
    };
    let own = compiled
        .policy
        .with_slots()
        .find(|(name, _)| *name == service)
        .and_then(promotion);
    let peers = compiled
        .policy
        .with_slots()
        .filter(|peer| peer.0 != service && own.is_some() && promotion(*peer) == own);
    peers.map(|(name, _)| name).collect()
}
