//! The releases of a policy, as the release loop needs them.

use std::collections::BTreeMap;

use ombre_plan::experiments::UnitKey;
use ombre_plan::json::JsonRules;
use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::plan::VerificationPlan;
use ombre_release::builds::Slots;
use ombre_release::fleet::{Attempt, Desired, ReleaseSpec, ServiceTerms};
use ombre_release::machine::{MovePolicy, Ramp};
use ombre_release::settings::{Settings, Terms};

use super::guardrail::Named;
use super::{Policy, Service, SlotTables, Version};
use crate::raw::OnNoTraffic;

impl Policy {
    /// The release of each service with a rollout. Without a `degrade` block a person moves it.
    pub fn releases(&self) -> BTreeMap<String, ReleaseSpec> {
        let services = self.services.iter();
        let releases = services.filter_map(|it| Some((it.name.clone(), it.release()?)));
        releases.collect()
    }

    /// [`Self::releases`], and for each service with idle slots the release that its next build gets.
    pub fn planned_releases(&self) -> BTreeMap<String, ReleaseSpec> {
        let services = self.services.iter();
        services
            .filter_map(|service| Some((service.name.clone(), service.planned_release()?)))
            .collect()
    }

    /// The same for one service.
    #[must_use]
    pub fn planned_release_of(&self, service: &str) -> Option<ReleaseSpec> {
        self.service(service)?.planned_release()
    }

    /// What the releases have to follow, but for the hosts of their candidates.
    pub fn desired(&self, stored: &SlotTables) -> Desired {
        let all = self.services.iter().map(|service| {
            let name = &service.name;
            let mut terms = service.terms();
            let failover = service
                .front
                .as_ref()
                .and_then(|_| self.front_failover(name, &stored.health));
            if let Some((episode, failover)) = failover {
                terms.has_stable_failed_over = true;
                terms.is_stable_excused = episode.may_be_restart();
                terms.is_candidate_excused = terms.is_stable_excused && failover.moves_candidate;
            }
            let declared = service.rollout.as_ref().map(|it| it.expected.clone());
            let own = ServiceTerms {
                terms,
                declared: declared.unwrap_or_default(),
                names: stored.builds.get(name).map(Slots::names),
            };
            (name.clone(), own)
        });
        Desired {
            terms: all.collect(),
            ..self.releases().into()
        }
    }

    /// The terms of a service's release, without those that follow from its health.
    #[must_use]
    pub fn terms_of(&self, service: &str) -> Terms {
        self.service(service)
            .map(Service::terms)
            .unwrap_or_default()
    }

    /// The changes that are declared for a service's release.
    #[must_use]
    pub fn changes_of(&self, service: &str) -> &[ExpectedChange] {
        let rollout = self.service(service).and_then(|it| it.rollout.as_ref());
        rollout.map_or(&[], |it| &it.expected)
    }

    /// What one service releases. `None` if it has no rollout.
    #[must_use]
    pub fn release_of(&self, service: &str) -> Option<ReleaseSpec> {
        self.service(service)?.release()
    }
}

impl Service {
    /// What the rollout releases.
    pub(crate) fn attempt(&self) -> Option<Attempt> {
        self.attempt_of(self.candidate()?)
    }

    fn attempt_of(&self, candidate: &Version) -> Option<Attempt> {
        Some(Attempt {
            candidate: candidate.name.clone(),
            build_id: candidate.build_id.clone(),
            stable: self.stable()?.name.clone(),
        })
    }

    /// What the hash of the rollout begins with: `shop/v2`, or `shop/v2/<build>`. So other users are the first to get
    /// the next candidate, or the next build.
    pub(crate) fn rollout_salt(&self) -> String {
        let Some(Version { name, build_id, .. }) = self.candidate() else {
            return self.name.clone();
        };
        let build = build_id.iter().map(|build| format!("/{build}"));
        format!("{}/{name}{}", self.name, build.collect::<String>())
    }

    pub(crate) fn candidate(&self) -> Option<&Version> {
        self.version(self.rollout.as_ref()?.candidate)
    }

    /// Rules that have only the seeds of its JSON keys.
    pub(crate) fn json_seeds(&self, stored: &SlotTables) -> JsonRules {
        let seed = |secret: UnitKey| secret.derive("json").hash(self.name.as_bytes());
        JsonRules {
            seed: stored.secret.map_or(0, seed),
            secret: stored.json_secret.map(seed),
            ..JsonRules::default()
        }
    }

    fn terms(&self) -> Terms {
        Terms {
            has_cap: self.rollout.as_ref().is_some_and(|it| it.has_cap),
            ..self.judged_terms().unwrap_or_default()
        }
    }

    fn judged_terms(&self) -> Option<Terms> {
        let rollout = self.planned_rollout()?;
        let degrade = self.degrade.as_ref()?;
        let mut terms = degrade.terms;
        terms.lacks_rescue = degrade.mechanisms.rescue.is_none();
        terms.within = rollout.within;
        terms.has_hold = rollout.has_hold;
        terms.watch = rollout.watch.unwrap_or_default();
        terms.is_return = rollout.is_return;
        terms.compares_json &= !rollout.is_return && rollout.is_guarded();
        terms.is_rolling = rollout.is_rolling;
        terms.has_home = rollout.home.is_some() || rollout.is_scaled;
        terms.stable_at_deployment = rollout.stable_at_deployment;
        terms.is_urgent = rollout.is_urgent;
        terms.is_smoke_tested = rollout.is_smoke_tested;
        terms.pins_pages = rollout.pins_pages || rollout.group.is_some();
        terms.has_moved_pages = rollout.moved_pages.is_some();
        terms.groups_have_versions = self.tested_versions().next().is_some();
        terms.group_has_candidate = self.tested_versions().any(|it| it == rollout.candidate);
        terms.candidate_degrades = self.candidate().is_some_and(|it| it.degrade_to.is_some());
        terms.is_requestable = self.slot_rollout.is_none()
            && (self.candidate().is_some_and(|it| it.api.is_some())
                || self.colors.iter().any(|(_, it)| *it == rollout.candidate));
        terms.promotes_unreached = rollout.on_no_traffic == Some(OnNoTraffic::Promote);
        terms.awaits_traffic =
            rollout.is_scaled && rollout.on_no_traffic != Some(OnNoTraffic::Withdraw);
        terms.needs_users =
            rollout.on_no_traffic == Some(OnNoTraffic::Withdraw) && !rollout.is_return;
        Some(terms)
    }

    fn release(&self) -> Option<ReleaseSpec> {
        self.rollout.as_ref().and_then(|_| self.planned_release())
    }

    fn planned_release(&self) -> Option<ReleaseSpec> {
        let rollout = self.planned_rollout()?;
        let candidate = self.version(rollout.candidate)?;
        let degrade = self.degrade.as_ref();
        let names = Named {
            service: &self.name,
            candidate,
            stable: self.stable()?,
        };
        let guardrails = degrade.iter().flat_map(|degrade| &degrade.guardrails);
        let guardrails = guardrails.map(|guardrail| names.fill(guardrail));
        let settings = degrade.map_or_else(Settings::default, |degrade| degrade.settings.clone());
        Some(ReleaseSpec {
            attempt: self.attempt_of(candidate)?,
            candidate_cluster: candidate.cluster.clone(),
            stable_cluster: self.stable()?.cluster.clone(),
            critical: self.critical_routes(),
            is_limited: self.is_limited(),
            rules: MovePolicy {
                weight: rollout.weight,
                ramp: degrade.map_or(Ramp::Unguarded, |_| rollout.ramp),
                quorum: rollout.quorum,
                retry: rollout.retry,
                group: rollout.group.clone(),
                has_local_breaker: self
                    .protection()
                    .is_some_and(|protection| protection.has_breaker),
                serial: rollout.serial,
                is_scaled: rollout.is_scaled,
                shadow: rollout.shadow,
                approved_steps: rollout.approved_steps.clone(),
                calendar: rollout.calendar.clone(),
                gates: rollout.gates.clone(),
                guardrails: if rollout.is_return || !rollout.is_guarded() {
                    Vec::new()
                } else {
                    guardrails.collect()
                },
                has_verification: !matches!(self.verification, VerificationPlan::Off),
                ..MovePolicy::new(&settings, rollout.steps.clone(), rollout.hold)
            },
            settings,
        })
    }
}
