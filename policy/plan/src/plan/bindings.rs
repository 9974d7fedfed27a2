//! Services that are bound to clusters. Envoy's route says whether a request is theirs, and their own routes only name
//! parts of them.

use serde::{Deserialize, Serialize};

use super::paths::Tree;
use super::table::LabelTable;
use super::{Plan, RoutePlan, ServicePlan};

/// The longest name of an Envoy route in headers and reports. The rest is cut.
const LONGEST_NAME: usize = 64;
/// The scope of the clusters in [`Bindings::labels`].
pub(super) const CLUSTERS: u32 = 0;

/// All bound services of a plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Bindings {
    /// From each cluster to the scope of its service's tree, which counts `services` from 1. Each of those scopes has
    /// the names of that service's routes.
    pub(super) labels: LabelTable,
    pub(super) services: Vec<Binding>,
}

/// A bound service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Binding {
    /// Its routes.
    pub(crate) tree: Tree,
    /// The route of the requests that match none of them.
    pub(crate) rest: RoutePlan,
}

impl Plan {
    /// Whether any service is bound.
    pub(crate) const fn binds_any(&self) -> bool {
        !self.bindings.services.is_empty()
    }

    /// Whether no service takes requests by its routes alone.
    pub(crate) const fn binds_all(&self) -> bool {
        self.binds_any() && self.bindings.services.len() == self.services.len()
    }

    pub(crate) fn bound_services(&self) -> impl Iterator<Item = &ServicePlan> {
        let bindings = self.bindings.services.iter();
        bindings.filter_map(|binding| self.services.get(binding.rest.service as usize))
    }

    /// The service that is bound to a cluster.
    #[inline]
    pub(crate) fn binding(&self, cluster: &[u8]) -> Option<&Binding> {
        if !self.binds_any() {
            return None;
        }
        let Bindings { labels, services } = &self.bindings;
        let scope = labels.find(&self.paths.text, CLUSTERS, cluster)?;
        services.get((scope as usize).checked_sub(1)?)
    }

    /// The routes of a member. Each has a binding, if only to no cluster.
    pub(crate) fn binding_of(&self, service: u32) -> Option<&Binding> {
        let all = &self.bindings.services;
        all.get(
            all.binary_search_by_key(&service, |it| it.rest.service)
                .ok()?,
        )
    }

    /// The name under which a request outside the service's routes is counted. `name` has that of Envoy's route, which
    /// may be any text. It is not used if one of the service's routes has it: goals and `critical` mean only that route.
    pub(crate) fn rest_name<'a>(&'a self, binding: &Binding, name: &'a mut Vec<u8>) -> &'a str {
        name.truncate(LONGEST_NAME);
        for byte in name.iter_mut() {
            if !byte.is_ascii_alphanumeric() && !b"-_./:".contains(byte) {
                *byte = b'_';
            }
        }
        let (labels, text) = (&self.bindings.labels, &self.paths.text);
        if name.is_empty() || labels.find(text, binding.tree.scope, name).is_some() {
            return self.route_name(&binding.rest);
        }
        str::from_utf8(name).unwrap_or_default()
    }
}
