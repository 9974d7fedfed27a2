//! What a service needs of an Envoy's own configuration.

use ombre_plan::vocabulary::ColorSource;

use super::Policy;
use crate::problem::Problem;

/// The needs of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvoyNeeds<'p> {
    /// The cluster of its default version, which requests are to reach without the filter.
    pub default_cluster: &'p str,
    /// The clusters of its versions.
    pub clusters: Vec<&'p str>,
    /// Whether it takes colors from the header that only Envoy may write.
    pub reads_tag: bool,
}

impl Policy {
    /// The needs of each service, in the order of [`Self::services`].
    pub fn needs(&self) -> impl Iterator<Item = EnvoyNeeds<'_>> {
        self.services.iter().map(|service| {
            let clusters = Vec::from_iter(service.versions.iter().map(|it| it.cluster.as_str()));
            let default = clusters.get(usize::from(service.default)).copied();
            EnvoyNeeds {
                default_cluster: default.unwrap_or_default(),
                clusters,
                reads_tag: service.color_sources.contains(&ColorSource::Tag),
            }
        })
    }

    /// One problem for each `rewrite`, which this Envoy cannot follow because it routes by match.
    pub fn rewrites_refused_by(&self, envoy: &str) -> Vec<Problem> {
        let message = format!(
            "the Envoy {envoy} routes by match, where a new path could select a route with other checks: set `prefix_rewrite` or `regex_rewrite` on the twin route instead"
        );
        let mut found = Vec::new();
        for service in &self.services {
            let routes = service.routes.iter().filter(|it| it.rewrite.is_some());
            let routes = routes.map(|it| (&it.place.file, it.place.path.as_str()));
            let versions = service.versions.iter().filter(|it| it.rewrite.is_some());
            let versions = versions.map(|it| &it.cluster_place);
            let versions = versions.map(|it| (&it.file, it.path.trim_end_matches(".cluster")));
            found.extend(routes.chain(versions).map(|(file, path)| Problem {
                path: format!("{path}.rewrite"),
                ..Problem::of_file(&**file, message.clone())
            }));
        }
        found
    }
}
