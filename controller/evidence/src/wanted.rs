//! Which statistics a policy needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::policy::Policy;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::settings::EvidenceSource;

use super::statistics::ScrapeRequest;

fn clusters(spec: &ReleaseSpec) -> (String, String) {
    (spec.candidate_cluster.clone(), spec.stable_cluster.clone())
}

/// The critical routes of a release at both versions, each with the version's cluster.
fn critical_routes(spec: &ReleaseSpec) -> impl Iterator<Item = (String, String)> {
    spec.critical.values().flat_map(|route| {
        [
            (route.candidate.clone(), spec.candidate_cluster.clone()),
            (route.stable.clone(), spec.stable_cluster.clone()),
        ]
    })
}

/// The statistics that judge the releases of a policy.
pub fn wanted_statistics(policy: &Policy) -> ScrapeRequest {
    let specs = policy.releases();
    ScrapeRequest {
        clusters: Arc::new(serving_clusters(policy).into_keys().collect()),
        routes: Arc::new(specs.values().flat_map(critical_routes).collect()),
        releases: Arc::new(specs.values().map(clusters).collect()),
        beside_reports: specs
            .values()
            .any(|spec| spec.settings.evidence.source == EvidenceSource::Statistics),
        ..ScrapeRequest::default()
    }
}

/// The clusters that serve versions, each with these versions: they have breakers.
pub fn serving_clusters(policy: &Policy) -> BTreeMap<String, Vec<String>> {
    let mut clusters: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (service, version, cluster) in policy.serving() {
        let versions = clusters.entry(cluster.to_owned()).or_default();
        versions.push(format!("{service} {version}"));
    }
    clusters
}
