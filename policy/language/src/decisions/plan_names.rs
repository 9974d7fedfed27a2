//! Decisions for filters that run the plan of another policy than the newest one, because their release cannot read the
//! newer plan. Decisions refer to services, versions and routes by their numbers in one plan; [`PlanNames`] has the names
//! behind the numbers, so that they are found when both the policy and the release are others.

use ombre_plan::decisions::{DecisionTable, ServiceDecision};
use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::table::{Numbering, compile_service};
use super::{Decisions, ServiceDecisions};
use crate::policy::{Policy, Service};

/// The names in a plan, by their numbers. It is stored, and later releases read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanNames {
    services: Vec<ServiceNames>,
}

/// The names of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ServiceNames {
    name: String,
    versions: Vec<String>,
    /// The version that is released.
    candidate: Option<String>,
    routes: Vec<String>,
}

impl PlanNames {
    /// The names in the plan of this policy.
    #[must_use]
    pub fn of(policy: &Policy) -> Self {
        let services = policy.services.iter().map(|service| ServiceNames {
            name: service.name.clone(),
            versions: service.versions.iter().map(|it| it.name.clone()).collect(),
            candidate: service.attempt().map(|attempt| attempt.candidate),
            routes: service.routes.iter().map(|it| it.name.clone()).collect(),
        });
        Self {
            services: services.collect(),
        }
    }

    /// The decisions under `policy` for filters that run the plan with these names. `before` are the last ones: they stay
    /// for a service that `policy` does not have any more.
    #[must_use]
    pub fn table(
        &self,
        decided: &Decisions,
        policy: &Policy,
        before: &DecisionTable,
    ) -> DecisionTable {
        let mut first_route = 0;
        let services = self.services.iter().enumerate().map(|(number, names)| {
            let numbering = Numbering {
                versions: names.versions.iter().map(|it| &**it).collect(),
                routes: names.routes.iter().map(|it| &**it).collect(),
                first_route,
            };
            first_route += names.routes.len();
            let service = policy.service(&names.name);
            match (service, decided.services.get(&names.name)) {
                (Some(service), Some(holds)) => {
                    compile_service(&names.translate(service, holds), &numbering)
                }
                _ => ServiceDecision {
                    frozen: Vec::new(),
                    lease: None,
                    ..before.services.get(number).cloned().unwrap_or_default()
                },
            }
        });
        DecisionTable {
            services: services.collect(),
        }
    }
}

impl ServiceNames {
    /// What these decisions mean for filters that do not know the versions and the candidate of `service`.
    fn translate(&self, service: &Service, holds: &ServiceDecisions) -> ServiceDecisions {
        let mut holds = holds.clone();
        let default = service.version(service.default);
        let default = default.map_or("", |version| &version.name);
        let candidate = service.attempt().map(|attempt| attempt.candidate);
        if self.candidate.is_none() {
            holds.share = None;
        } else if candidate != self.candidate {
            // Their candidate has been released since, or was given up.
            let is_default = self.candidate.as_deref() == Some(default);
            holds.share = Some(if is_default { Share::FULL } else { Share::ZERO });
        }
        let knows = |name: &str| self.versions.iter().any(|known| known == name);
        let serving = holds.degraded.get(default).filter(|to| knows(to));
        let serving = serving.map_or(default, |to| to).to_owned();
        for version in &self.versions {
            let is_lost = match holds.degraded.get(version) {
                Some(to) => !knows(to),
                // It may have no cluster any more.
                None => !service.has_version(version),
            };
            if is_lost {
                holds.degraded.remove(version);
                if serving != *version && knows(&serving) {
                    holds.degraded.insert(version.clone(), serving.clone());
                }
            }
        }
        holds
    }
}

#[cfg(test)]
mod tests;
