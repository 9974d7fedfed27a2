//! Watches stable slots between releases. A failing one raises an alert, and an undo or a return that made things worse is
//! reverted.

use std::collections::BTreeMap;

use ombre_release::builds::StableWatch;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::ReleaseSpec;
use ombre_release::machine::{Ramp, Release};
use tracing::warn;

use crate::evidence::collector::Collected;
use crate::evidence::samples::ReleaseCounters;
use crate::policies::compiled::Compiled;
use crate::releases::sentences::builds as sentences;
use crate::releases::{Engine, Handle};

/// The shortest time between two alerts for one build.
const REPEAT: Millis = Millis::from_secs(1800);

/// The stable slot of a service with `degrade`.
pub(in crate::releases) struct StableSlot {
    spec: ReleaseSpec,
    counters: ReleaseCounters,
    watch: StableWatch,
    alerted: Moment,
}

impl Handle {
    /// How the stable slot of a service is doing, if it is watched.
    pub(crate) fn stable_watch(&self, service: &str) -> Option<StableWatch> {
        self.stable_watches.read().get(service).copied()
    }
}

impl Engine {
    /// Follows a new policy, or new slots.
    pub(in crate::releases) fn follow_stable_slots(&mut self, compiled: &Compiled) {
        let mut known = std::mem::take(&mut self.stable_slots);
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
                other => StableSlot {
                    spec,
                    counters: ReleaseCounters::default(),
                    watch: other
                        .map(|it| it.watch)
                        .unwrap_or_default()
                        .switched(self.now()),
                    alerted: Moment::default(),
                },
            };
            self.stable_slots.insert(service.clone(), slot);
        }
        self.share_watches();
    }

    /// Adds a tick, or an early look between two ticks.
    pub(in crate::releases) async fn watch_stable_slots(&mut self, collected: &Collected) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let now = self.now();
        let mut changes = BTreeMap::new();
        for (service, slot) in &mut self.stable_slots {
            let Some(slots) = compiled.slots.builds.get(service) else {
                continue;
            };
            let release = self.fleet.member(service).map(|member| &member.release);
            if !release.is_none_or(Release::is_out) && !slots.is_return() {
                // The release watches both slots.
                slot.watch = StableWatch::default();
                slot.counters = ReleaseCounters::default();
                continue;
            }
            let sample = slot.counters.of_stable(service, &slot.spec, collected);
            slot.watch
                .observe(&sample, slot.spec.settings.limits.errors, now);
            let is_undo = slots.is_on_trial(now) && slots.can_undo();
            let refusing = if is_undo { slot.watch.refusing() } else { None };
            let Some(count) = slot.watch.failing().or(refusing) else {
                changes.extend(
                    slots
                        .settled(now)
                        .map(|slots| (service.clone(), (slots, None))),
                );
                continue;
            };
            let may_revert = slots.is_on_trial(now) && !slot.spec.rules.sync_log;
            if may_revert && (slot.watch.is_worse() || refusing.is_some()) {
                for name in moved_with(&compiled, service)
                    .into_iter()
                    .chain([service.as_str()])
                {
                    let Some(own) = compiled.slots.builds.get(name) else {
                        continue;
                    };
                    if own.is_on_trial(now) && own.changed_at() == slots.changed_at() {
                        let text = format!(
                            "users are back on {}: {}",
                            own.spare,
                            sentences::failed(slots, count)
                        );
                        changes.insert(
                            name.to_owned(),
                            (
                                own.reverted(now),
                                Some(sentences::alert("taken_back", &text, now)),
                            ),
                        );
                    }
                }
            } else if now.since(slot.alerted) >= REPEAT {
                slot.alerted = now;
                let text = sentences::failing(service, slots, count);
                warn!(service, "{text}");
                changes.entry(service.clone()).or_insert((
                    slots.clone(),
                    Some(sentences::alert("stable_failing", &text, now)),
                ));
            }
        }
        self.share_watches();
        self.update_builds(compiled, changes).await;
    }

    fn share_watches(&self) {
        let slots = self.stable_slots.iter();
        let failing = slots.clone().filter(|(_, it)| it.watch.failing().is_some());
        self.metrics
            .stable_builds_failing
            .set(failing.count() as u64);
        *self.handle.stable_watches.write() =
            slots.map(|(name, it)| (name.clone(), it.watch)).collect();
    }
}

/// The members of a service's group whose stable builds took over together with its own.
pub(crate) fn moved_with<'c>(compiled: &'c Compiled, service: &str) -> Vec<&'c str> {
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
