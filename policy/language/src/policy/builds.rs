//! Combines a policy with the stored slots. Everything after this sees an ordinary default version and rollout.
//!
//! Which build is in which slot is stored in the policy's transaction. Compilation turns it into an ordinary default
//! version and rollout, so filters, backups and followers need nothing new.
//!
//! `--idle` reserves the slot, because a deployment overwrites it before any release begins. The return home is one
//! more release of the same build.
//!
//! The policy document ends with a note on the stable slots, which Envoys repeat in polls and xDS versions. Revisions
//! alone would show that state was lost, but not which slot serves.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::builds::{Slot, Slots, Usage};
use ombre_release::duration::Millis;

use super::rollout::Rollout;
use super::{Policy, Service, SlotTables, Version};
use crate::problem::Problem;

impl Policy {
    /// This policy with each service's stable slot as its default version, and a rollout where a build is the candidate.
    /// Always derive it from the policy as it was loaded.
    #[must_use]
    pub fn with_builds(&self, stored: &SlotTables) -> Self {
        let mut combined = self.clone();
        for service in &mut combined.services {
            if let Some(slots) = service.slots(stored) {
                service.assign(&slots);
            }
        }
        combined.follow_members();
        for service in &mut combined.services {
            let key_seed = service.json_seeds(stored).key_seed();
            if let Some(degrade) = &mut service.degrade {
                degrade.terms.key_seed = key_seed;
            }
            service.resolve_experiments(stored);
        }
        combined
    }

    /// The slots of a service. `None` without `rollout.slots`.
    pub fn slots_of(&self, service: &str, stored: &SlotTables) -> Option<Slots> {
        self.service(service)?.slots(stored)
    }

    /// Whether a service has a home slot.
    #[must_use]
    pub fn has_home(&self, service: &str) -> bool {
        let rollout = self.service(service).and_then(Service::planned_rollout);
        rollout.is_some_and(|rollout| rollout.home.is_some())
    }

    /// The shares that a service's build takes, and whether a watch follows. Its return home has steps of its own.
    pub fn stages_of(&self, service: &str) -> Option<(Vec<Share>, bool)> {
        let service = self.service(service)?;
        let mut rollout = service.rollout.clone()?;
        if rollout.is_return {
            let planned = service.slot_rollout.clone()?;
            rollout = if rollout.is_urgent {
                planned.for_hotfix()
            } else {
                planned
            };
        }
        rollout.steps.retain(|step| *step > rollout.weight);
        rollout.steps.insert(0, rollout.weight);
        Some((rollout.steps, rollout.watch.is_some() && !rollout.has_cap))
    }

    /// How long a service's build takes until it is stable, without waits: its deadline or its steps, and its watch.
    #[must_use]
    pub fn release_time_of(&self, service: &str) -> Option<Millis> {
        let rollout = self.service(service)?.slot_rollout.as_ref()?;
        let later_steps = rollout.steps.iter().filter(|step| **step > rollout.weight);
        let steps = rollout.hold.saturating_mul(later_steps.count() as u64 + 1);
        let ramp = rollout.within.unwrap_or(steps);
        Some(ramp.saturating_add(rollout.watch.unwrap_or_default()))
    }

    /// The services that have slots, each with its release group.
    pub fn with_slots(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let services = self
            .services
            .iter()
            .filter(|service| service.slot_rollout.is_some());
        services.map(|service| (service.name.as_str(), service.group()))
    }

    /// A problem for each service where this policy would give users to a slot without a release.
    #[must_use]
    pub fn check_slots(&self, stored: &SlotTables) -> Vec<Problem> {
        let problems = self.services.iter().filter_map(|service| {
            let conflict = match stored.builds.get(&service.name) {
                Some(slots) => service.conflict(slots),
                None => self.renamed(service, stored),
            };
            let (field, message) = conflict.or_else(|| self.dissolved(service, stored))?;
            Some(Problem::of_field(
                &service.place.file,
                format!("{}.{field}", service.place.path),
                message,
            ))
        });
        problems.collect()
    }

    /// A service under a new name begins with its `default`, which may be the idle slot of its old name.
    fn renamed(&self, service: &Service, stored: &SlotTables) -> Option<(&'static str, String)> {
        let (spare, default) = (service.spare()?, service.stable()?);
        let (old, _) = stored.builds.iter().find(|(old, slots)| {
            slots.stable.cluster == spare.cluster
                && slots.spare.cluster == default.cluster
                && self.service(old).is_none()
        })?;
        Some((
            "default",
            format!(
                "`{}` is the idle slot of the former service `{old}`: write `default: {}`",
                default.name, spare.name
            ),
        ))
    }

    /// A version that was a member must keep the cluster of its stable build.
    fn dissolved(&self, service: &Service, stored: &SlotTables) -> Option<(&'static str, String)> {
        let is_served = |cluster: &str| self.serving().any(|(.., own)| own == cluster);
        let former = stored.builds.iter().filter(|(name, slots)| {
            self.service(name).is_none() && !is_served(&slots.stable.cluster)
        });
        let mut versions = service.versions.iter().filter(|it| it.member.is_none());
        versions.find_map(|version| {
            let mut former = former.clone();
            let (member, slots) = former.find(|(_, it)| it.spare.cluster == version.cluster)?;
            let message = format!(
                "`{}` would get the idle slot of the former service `{member}`: write `cluster: {}`",
                version.name, slots.stable.cluster
            );
            Some(("versions", message))
        })
    }

    /// The stored slots that remain. Those of a service that the policy lacks remain, as its release does.
    pub(super) fn builds(&self, stored: &SlotTables) -> BTreeMap<String, Slots> {
        let mut builds = stored.builds.clone();
        for service in &self.services {
            if builds.remove(&service.name).is_some() {
                builds.extend(
                    service
                        .slots(stored)
                        .map(|slots| (service.name.clone(), slots)),
                );
            }
        }
        builds
    }
}

impl Service {
    /// The slot that is not stable.
    pub(crate) fn spare(&self) -> Option<&Version> {
        self.version(self.slot_rollout.as_ref()?.candidate)
    }

    fn slots(&self, stored: &SlotTables) -> Option<Slots> {
        let slot = |version: &Version| Slot {
            name: version.name.clone(),
            cluster: version.cluster.clone(),
            build: None,
        };
        let (spare, stable) = (self.spare()?, self.stable()?);
        let rollout = self.slot_rollout.as_ref()?;
        let written =
            Slots::new(slot(stable), slot(spare)).with_rules(rollout.home.clone(), rollout.watch);
        let stored = stored.builds.get(&self.name);
        Some(
            stored
                .and_then(|stored| stored.under(&written))
                .unwrap_or(written),
        )
    }

    fn assign(&mut self, slots: &Slots) {
        let Some(rollout) = &self.slot_rollout else {
            return;
        };
        let numbers = [self.default, rollout.candidate].map(usize::from);
        let Ok([stable, spare]) = self.versions.get_disjoint_mut(numbers) else {
            return;
        };
        if stable.name != slots.stable.name {
            std::mem::swap(stable, spare);
        }
        self.is_monitored = slots.is_monitored();
        stable.build_id.clone_from(&slots.stable.build);
        spare.build_id.clone_from(&slots.spare.build);
        let mut rollout = if slots.is_return() {
            rollout.for_return(self.degrade.is_some())
        } else {
            rollout.clone()
        };
        if rollout.has_cap && slots.is_away() {
            rollout = rollout.without_cap();
        }
        if slots.has_hotfix() {
            rollout = rollout.for_hotfix();
        }
        if slots.is_rolling() {
            rollout = rollout.for_roll();
        }
        let build = slots.spare.build.as_deref();
        let is_smoke_tested = build.is_some_and(|it| slots.job_table().is_smoke_tested(it));
        self.rollout = slots.serial().map(|serial| Rollout {
            serial: Some(serial),
            moved_pages: slots.moved_pages(),
            are_pins_suspended: slots.are_pins_suspended(),
            is_smoke_tested,
            stable_at_deployment: slots.stable_at_deployment(),
            expected: [&rollout.expected, slots.expected()].concat(),
            ..rollout
        });
    }

    /// Whether neither of these slots is a version of the default's API.
    fn has_ended(&self, slots: &Slots) -> bool {
        let api = self.version(self.default).and_then(|it| it.api);
        let is_slot = |it: &&Version| {
            [&slots.stable, &slots.spare]
                .iter()
                .any(|slot| slot.name == it.name || slot.cluster == it.cluster)
        };
        self.versions
            .iter()
            .filter(is_slot)
            .all(|it| it.api.is_some() && it.api != api)
    }

    /// The field that contradicts the stored slots, and the fix.
    fn conflict(&self, slots: &Slots) -> Option<(&'static str, String)> {
        let (stable, spare) = (&slots.stable.name, &slots.spare.name);
        let default = self.version(self.default)?;
        let mut serving = [Some(default), self.spare()].into_iter().flatten();
        let kept = serving.find(|version| {
            version.name == *stable
                || version.cluster == slots.stable.cluster && self.spare().is_none()
        });
        let is_reserved = matches!(slots.usage, Usage::Reserved(_));
        match (kept, self.spare()) {
            (None, Some(_)) => Some((
                "rollout.slots",
                format!(
                    "lacks `{stable}`, which has the stable build: keep it, and replace the other slot"
                ),
            )),
            // The slots end with their API version, and another one takes their users on purpose.
            (None, None)
                if default.api.is_some()
                    && default.cluster != slots.spare.cluster
                    && self.has_ended(slots) =>
            {
                // The first version with their number keeps the clients that ask for it.
                let clusters = [&slots.stable.cluster, &slots.spare.cluster];
                let heir = self
                    .versions
                    .iter()
                    .find(|it| clusters.contains(&&it.cluster))?;
                let message = format!(
                    "`{stable}` has the stable build, and its clients would get the idle slot: keep `{stable}`, and remove `{}`",
                    heir.name
                );
                (heir.cluster == slots.spare.cluster).then_some(("versions", message))
            }
            (None, None) => Some((
                "default",
                format!(
                    "`{stable}` has the stable build, and would lose its users without `rollout.slots`: write `default: {stable}`"
                ),
            )),
            (Some(kept), _) if kept.cluster == slots.spare.cluster => Some((
                "versions",
                format!(
                    "`{stable}` has the stable build, and would get the cluster of `{spare}`: keep `{}`, and use `ombre release`",
                    slots.stable.cluster
                ),
            )),
            (_, None) if is_reserved && self.candidate()?.cluster == slots.spare.cluster => Some((
                "rollout.candidate",
                format!(
                    "`{spare}` is reserved for a deployment: keep `slots`, or remove the `rollout` first"
                ),
            )),
            _ => None,
        }
    }
}
