//! Compares a cluster with what its Releases need: drift is whatever `ombre init` would change.

mod finding;
mod survey;

use std::collections::{BTreeMap, BTreeSet};

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::mesh::{Kind, MeshObjects};
use ombre_kubernetes::names::{Key, Proxy};
use ombre_kubernetes::settings::Settings;

use crate::args::Mesh;
use crate::catalog::Catalog;
use crate::plugins;
use crate::setup::Setup;
pub use finding::MeshFinding;
use survey::Survey;

/// Inspects the Releases of one mesh.
pub struct MeshCheck {
    mesh: Mesh,
    domain: String,
}

impl MeshCheck {
    /// `None` without a mesh.
    pub fn new(settings: &Settings) -> Option<Self> {
        let mesh = match settings.proxy() {
            Proxy::Gateway => return None,
            Proxy::Istio => Mesh::Istio,
            Proxy::EnvoyGateway => Mesh::EnvoyGateway,
        };
        Some(Self {
            mesh,
            domain: settings.cluster_domain().to_owned(),
        })
    }

    /// The kinds of objects that it needs.
    pub fn kinds(&self) -> Vec<Kind> {
        [self.mesh.profile().routing, self.mesh.profile().endpoints].concat()
    }

    /// A finding for each Release, or none while the first lists are on their way.
    pub fn inspect(
        &self,
        releases: &[Binding],
        objects: &MeshObjects,
    ) -> BTreeMap<Key, MeshFinding> {
        let mut unlisted = objects
            .values()
            .filter(|listing| listing.items.is_none())
            .peekable();
        if objects.is_empty() || unlisted.peek().is_some() {
            let failure = unlisted.find_map(|listing| listing.failure.as_deref());
            let found = releases.iter().filter_map(|release| {
                Some((
                    release.key.clone(),
                    MeshFinding::unreadable(release, failure?),
                ))
            });
            return found.collect();
        }
        let catalog = Catalog::from_iter(
            objects
                .values()
                .flat_map(|listing| listing.items.iter().flatten())
                .map(|(_, object)| object.as_ref()),
        );
        let (plugins, mut findings) = (plugins::existing(self.mesh, &catalog), BTreeMap::new());
        for namespace in BTreeSet::from_iter(releases.iter().map(|release| &release.key.namespace))
        {
            let setup = Setup {
                mesh: self.mesh,
                domain: &self.domain,
                catalog: &catalog,
                releases: releases
                    .iter()
                    .filter(|release| release.key.namespace == *namespace)
                    .cloned()
                    .collect(),
                ports: BTreeMap::new(),
            };
            findings.extend(Survey::new(namespace, setup, &plugins).findings());
        }
        findings
    }
}

#[cfg(test)]
mod tests;
