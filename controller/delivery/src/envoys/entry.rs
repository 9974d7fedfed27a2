//! What is different about Envoys with one filter entry: they route by match, and bypass the filter on a worker where it
//! has crashed.

use std::sync::Arc;

use axum::http::HeaderMap;
use ombre_access::ServicePatterns;
use ombre_api::envoys::EntryReport;
use ombre_language::policy::Policy;
use ombre_language::problem::{Problem, Problems};

use super::envoy_id::{identify, text};
use super::{Envoy, Envoys, Presence};
use crate::policies::load::PolicyCheck;

/// Above the longest list that a filter sends.
const LONGEST_CRASH: usize = 8192;

/// What a poll says of its filter entry.
pub(super) fn entry_report(headers: &HeaderMap) -> EntryReport {
    let crashed = text(headers, "x-ombre-crashed", LONGEST_CRASH);
    let mut words = crashed.unwrap_or_default().split_whitespace();
    let crashed_workers = words.next().map_or(0, |it| it.parse().unwrap_or(1));
    let clusters: Vec<String> = words.map(str::to_owned).collect();
    EntryReport {
        routes_by_match: headers
            .get("x-ombre-routing")
            .is_some_and(|it| it == "match"),
        crashed_workers,
        bypass_clusters: (crashed_workers > 0 && clusters != ["*"]).then_some(clusters),
    }
}

impl Envoy {
    /// Whether some of its requests pass no filter.
    pub fn is_bypassed(&self) -> bool {
        self.presence == Presence::Serving && self.entry.crashed_workers > 0
    }

    /// Whether such requests may reach this cluster. One that fell silent may still serve them.
    pub fn may_bypass_to(&self, cluster: &str) -> bool {
        let known = self.entry.bypass_clusters.as_ref();
        self.entry.crashed_workers > 0
            && known.is_none_or(|known| known.iter().any(|it| it == cluster))
    }
}

impl Envoys {
    /// The path rewrites of a policy, if an Envoy that serves cannot follow them.
    pub fn refused_rewrites(&self, policy: &Policy) -> Vec<Problem> {
        self.routed_by_match(|envoy| policy.rewrites_refused_by(envoy))
    }

    /// The routes' timeouts of a policy, if an Envoy that serves cannot apply them.
    pub fn ignored_timeouts(&self, policy: &Policy) -> Vec<Problem> {
        self.routed_by_match(|envoy| policy.timeouts_ignored_by(envoy))
    }

    /// The problems of the first Envoy that has routes of its own.
    fn routed_by_match(&self, problems: impl Fn(&str) -> Vec<Problem>) -> Vec<Problem> {
        // Most policies have none, and listing the Envoys copies all of them.
        if problems("").is_empty() {
            return Vec::new();
        }
        let first = self.live().into_iter().find(|it| it.entry.routes_by_match);
        first.map_or_else(Vec::new, |it| problems(&it.id.name))
    }

    /// Notes the services that the Envoy of a poll may have.
    pub fn note_scope(&self, headers: &HeaderMap, services: &ServicePatterns) {
        if let Some(id) = identify(headers)
            && let Some(envoy) = self.table.lock().get_mut(&id)
        {
            envoy.scope = (!services.are_all()).then(|| services.clone());
        }
    }

    /// The members that an Envoy that serves may not have, although it has their front.
    pub fn hidden_members(&self, policy: &Policy) -> Vec<Problem> {
        if policy
            .services()
            .all(|(name, _)| policy.front_of(name).is_none())
        {
            return Vec::new();
        }
        let problems = self.live().into_iter().filter_map(|envoy| {
            let scope = envoy.scope?;
            let problems = policy.members_hidden_from(&envoy.id.name, |name| scope.contain(name));
            (!problems.is_empty()).then_some(problems)
        });
        problems.take(1).flatten().collect()
    }
}

/// Refuses what the filter of an Envoy that serves cannot follow, and what the other check refuses.
pub struct FilterCheck<C> {
    /// The Envoys that are served.
    pub envoys: Arc<Envoys>,
    /// The other check.
    pub and: C,
}

impl<C: PolicyCheck> PolicyCheck for FilterCheck<C> {
    async fn check(&self, policy: &Policy) -> Result<(), Problems> {
        let mut problems = self.envoys.refused_rewrites(policy);
        problems.extend(self.envoys.ignored_timeouts(policy));
        problems.extend(self.envoys.hidden_members(policy));
        if let Err(found) = self.and.check(policy).await {
            problems.extend(found.iter().cloned());
        }
        Problems::none_of(problems)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashed_worker_may_reach_the_clusters_of_original_routes() {
        for (name, header, workers, reaches) in [
            ("no crash", None, 0, false),
            ("originals are not known", Some("1 *"), 1, true),
            ("one of them", Some("2 shop_v1 shop_v2"), 2, true),
            ("none of them", Some("1 shop_v1 shop_v22"), 1, false),
            ("unreadable number", Some("many *"), 1, true),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(value) = header {
                headers.insert("x-ombre-crashed", value.parse().expect("valid"));
            }
            let envoy = Envoy {
                entry: entry_report(&headers),
                ..Envoy::named("edge")
            };
            let found = (envoy.entry.crashed_workers, envoy.may_bypass_to("shop_v2"));
            assert_eq!(found, (workers, reaches), "{name}");
        }
    }
}
