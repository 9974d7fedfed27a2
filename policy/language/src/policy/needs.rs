//! What a service needs of an Envoy's own configuration.

use std::collections::BTreeSet;

use ombre_plan::plan::VerificationPlan;
use ombre_plan::protection::RescuePair;
use ombre_plan::targeting::{Condition, Input};
use ombre_plan::token::TokenPlan;
use ombre_plan::vocabulary::ColorSource;
use ombre_release::settings::EvidenceSource;

use super::Policy;
use super::rollout::Rollout;
use super::service::Service;
use crate::problem::Problem;
use crate::raw::OnNoHosts;

/// The needs of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvoyNeeds<'p> {
    /// The cluster of its default version, which requests are to reach without the filter.
    pub default_cluster: &'p str,
    /// The clusters of its versions, and then the other ones of its members.
    pub clusters: Vec<&'p str>,
    /// The cluster of the slot that is not stable now, if it or its default version has slots.
    pub spare_cluster: Option<&'p str>,
    /// The composite clusters for its rescues.
    pub rescues: Vec<RescuePair>,
    /// Whether it takes colors from the header that only Envoy may write.
    pub reads_tag: bool,
    /// Whether a condition reads the client's address, which Envoy must not take from the client.
    pub reads_address: bool,
    /// Whether a condition reads a claim, which a filter before ombre must verify.
    pub reads_claims: bool,
    /// The claims that conditions and its `unit` read, each as `PAYLOAD.NAME`.
    pub claims: Vec<&'p str>,
    /// Whether it needs Envoy's statistics, even where the filter reports outcomes.
    pub reads_statistics: bool,
}

impl Service {
    fn claims(&self) -> Vec<&str> {
        let conditions = self.audiences.targeting.conditions.iter();
        let claims = conditions.filter_map(|condition| match condition {
            Condition::Check(check) => match &check.input {
                Input::Claim(path) => Some(path.as_str()),
                _ => None,
            },
            _ => None,
        });
        let claims = claims.chain(self.unit_claim.as_deref());
        Vec::from_iter(BTreeSet::from_iter(claims))
    }

    fn reads_statistics(&self) -> bool {
        let degrade = self.degrade.as_ref();
        let source = degrade.map(|degrade| degrade.settings.evidence.source);
        let judges = |rollout: &Rollout| {
            rollout.shadow.is_some() || source == Some(EvidenceSource::Statistics)
        };
        let mut versions = self.versions.iter();
        self.planned_rollout().is_some_and(judges)
            || versions.any(|version| version.on_no_hosts == OnNoHosts::Default)
    }
}

impl Policy {
    /// The needs of each service, in the order of [`Self::services`].
    pub fn needs(&self) -> impl Iterator<Item = EnvoyNeeds<'_>> {
        self.services.iter().map(|service| {
            let mut clusters =
                Vec::from_iter(service.versions.iter().map(|it| it.cluster.as_str()));
            let mut rescues = service.rescue_pairs();
            for (version, member) in service.members() {
                let others = member.clusters.iter().filter(|it| **it != version.cluster);
                clusters.extend(others.map(String::as_str));
                rescues.extend(member.rescues.iter().cloned());
            }
            let default = clusters.get(usize::from(service.default)).copied();
            let slots = self.service(self.default_slots_of(&service.name));
            EnvoyNeeds {
                default_cluster: default.unwrap_or_default(),
                spare_cluster: slots.and_then(Service::spare).map(|it| it.cluster.as_str()),
                clusters,
                reads_tag: service.color_sources.contains(&ColorSource::Tag),
                reads_address: service.audiences.targeting.reads_address,
                reads_claims: service.audiences.targeting.reads_claims,
                claims: service.claims(),
                rescues,
                reads_statistics: service.reads_statistics(),
            }
        })
    }

    /// The headers with a token, which the filter removes from requests whatever their route.
    pub fn token_headers(&self) -> impl Iterator<Item = &str> {
        let stages = self
            .services
            .iter()
            .filter_map(|it| match &it.verification {
                VerificationPlan::Token(token) => Some(token),
                _ => None,
            });
        stages.chain(&self.debug).map(TokenPlan::header)
    }

    /// One problem for each `rewrite`, which this Envoy cannot follow because it routes by match.
    pub fn rewrites_refused_by(&self, envoy: &str) -> Vec<Problem> {
        let message = format!(
            "the Envoy {envoy} routes by match, where a new path could select a route with other checks: set `prefix_rewrite` or `regex_rewrite` on Envoy's route instead"
        );
        let mut found = Vec::new();
        for service in &self.services {
            let routes = service.routes.iter().filter(|it| it.rewrite.is_some());
            let routes = routes.map(|it| (&it.place.file, it.place.path.as_str()));
            let versions = service.versions.iter().filter(|it| it.rewrite.is_some());
            let versions = versions.map(|it| &it.cluster_place);
            let versions = versions.map(|it| (&it.file, it.path.trim_end_matches(".cluster")));
            for (file, path) in routes.chain(versions) {
                found.push(Problem::of_field(file, format!("{path}.rewrite"), &message));
            }
        }
        found
    }

    /// One problem for each route's `timeout`, which this Envoy cannot apply because its routes are its own.
    #[must_use]
    pub fn timeouts_ignored_by(&self, envoy: &str) -> Vec<Problem> {
        let message = format!(
            "the Envoy {envoy} does not get its routes from ombre: set `timeout` on Envoy's route instead"
        );
        let routes = self.services.iter().flat_map(|service| &service.routes);
        let places = routes.filter(|it| it.timeout.is_some()).map(|it| &it.place);
        places
            .map(|it| Problem::of_field(&it.file, format!("{}.timeout", it.path), &message))
            .collect()
    }
}
