//! Decisions by number. Versions and routes have the same numbers as in the plan of the same policy.

use ombre_plan::decisions::{DecisionTable, Diversion, Freeze, ServiceDecision};

use ombre_plan::decisions::ShareLease;
use ombre_plan::outcomes::build_tag;
use ombre_plan::share::Share;

use super::{Decisions, Freezes, ServiceDecisions};
use crate::policy::{Policy, Service};

/// The names in the plan of one service, in the order of their numbers.
struct Numbering<'a> {
    versions: Vec<&'a str>,
    routes: Vec<&'a str>,
    /// The number of the first route: routes are numbered through all services.
    first_route: usize,
}

impl Decisions {
    /// The table for the plan of `policy`. It leaves out names that the policy does not have.
    #[must_use]
    pub fn table(&self, policy: &Policy) -> DecisionTable {
        let mut first_route = 0;
        let services = policy.services.iter().map(|service| {
            let numbering = Numbering {
                versions: service.versions.iter().map(|it| &*it.name).collect(),
                routes: service.routes.iter().map(|it| &*it.name).collect(),
                first_route,
            };
            first_route += service.routes.len();
            let holds = self.services.get(&service.name);
            holds.map_or_else(ServiceDecision::default, |holds| {
                let decision = ServiceDecision {
                    lease: lease(service).filter(|_| holds.is_leased),
                    ..compile_service(holds, &numbering)
                };
                let candidate = service.rollout.as_ref().map(|rollout| rollout.candidate);
                in_shadow(decision, holds.shadow, candidate)
            })
        });
        DecisionTable {
            services: services.collect(),
        }
    }
}

fn lease(service: &Service) -> Option<ShareLease> {
    Some(ShareLease {
        candidate: service.rollout.as_ref()?.candidate,
        stable: service
            .degrade
            .as_ref()?
            .fallback
            .unwrap_or(service.default),
        group: build_tag(Some(service.group().unwrap_or(&service.name))),
    })
}

/// Has requests copied to the candidate. Its share says whose; another version serves them, or there is no shadow.
fn in_shadow(
    mut decision: ServiceDecision,
    shadow: Option<Share>,
    candidate: Option<u8>,
) -> ServiceDecision {
    if let Some((shadow, candidate)) = shadow.zip(candidate)
        && decision.degraded.iter().any(|(of, _)| *of == candidate)
    {
        decision.share = Some(shadow);
        decision.degraded.push((candidate, candidate));
    }
    decision
}

fn compile_service(holds: &ServiceDecisions, names: &Numbering<'_>) -> ServiceDecision {
    let version = |name: &str| {
        let at = names.versions.iter().position(|known| *known == name);
        at.and_then(|at| u8::try_from(at).ok())
    };
    let degraded = holds.degraded.iter();
    let frozen = holds.frozen.iter().flat_map(|(name, Freezes(freezes))| {
        let version = version(name);
        freezes.iter().filter_map(move |&(end, retry_after)| {
            Some(Freeze {
                version: version?,
                retry_after,
                end,
            })
        })
    });
    let routes = names.routes.iter().enumerate();
    let disabled = routes.filter(|(_, route)| holds.disabled_routes.contains(**route));
    ServiceDecision {
        share: holds.share,
        degraded: degraded
            .filter_map(|(from, to)| version(from).zip(version(to)))
            .collect(),
        frozen: frozen.collect(),
        disabled_routes: disabled
            .filter_map(|(at, _)| u32::try_from(names.first_route + at).ok())
            .collect(),
        diversion: holds.diversion.as_ref().and_then(|(requests, to)| {
            Some(Diversion {
                requests: requests.clone(),
                to: version(to)?,
            })
        }),
        ..ServiceDecision::default()
    }
}
