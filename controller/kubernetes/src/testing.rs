//! A cluster in memory, and the documents in force.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::load::{SourceFile, load};
use ombre_language::policy::Policy;
use serde_json::Value;

use crate::document::NoFiles;
use crate::names::Key;
use crate::objects::{Edition, Objects, Release};
use crate::reconcile::{Desired, Reconciler};
use crate::settings::Settings;

pub(crate) const SPEC: &str = "
routes: [{ name: all, hosts: [shop.example.com], path: '/{*rest}' }]
versions:
  - { name: stable, service: { name: checkout, port: 80 } }
  - { name: candidate, service: { name: checkout-next, port: 80 } }
default: stable
rollout: { candidate: candidate, weight: 10 }
degrade: {}
";
pub(crate) const WORKLOAD: &str = "workload: { deployment: checkout, service: { name: checkout, port: 80 } }, versions: ~, default: ~";

pub(crate) fn key() -> Key {
    Key::new("shop", "checkout")
}

pub(crate) fn settings(text: &str) -> Settings {
    let (name, text) = ("kubernetes.yaml".to_owned(), text.to_owned());
    Settings::load(SourceFile { name, text }).unwrap()
}

pub(crate) struct World {
    pub(crate) objects: Objects,
    pub(crate) reconciler: Reconciler,
    pub(crate) in_force: Vec<SourceFile>,
    generation: i64,
}

impl World {
    pub(crate) fn new(proxy: &str) -> Self {
        let grants = "namespaces: { shop: { workloads: true, hosts: [shop.example.com], urls: ['http://checks.test/shop/'] } }";
        let mut objects = Objects::default();
        objects.releases.items = Some(BTreeMap::new());
        objects.deployments.items = Some(BTreeMap::new());
        objects.services.items = Some(BTreeMap::new());
        Self {
            objects,
            reconciler: Reconciler::new(settings(&format!("proxy: {proxy}\n{grants}"))),
            in_force: Vec::new(),
            generation: 0,
        }
    }

    /// Applies [`SPEC`] with these fields replaced.
    pub(crate) fn apply(&mut self, fields: &str) {
        let mut spec: serde_json::Map<String, Value> = serde_saphyr::from_str(SPEC).unwrap();
        spec.extend(
            serde_saphyr::from_str::<serde_json::Map<_, _>>(&format!("{{ {fields} }}")).unwrap(),
        );
        spec.retain(|_, value| !value.is_null());
        self.apply_json(Value::from(spec).to_string());
    }

    pub(crate) fn apply_json(&mut self, spec: String) {
        self.generation += 1;
        let edition = Edition {
            uid: "1".to_owned(),
            generation: self.generation,
        };
        let release = Release {
            edition,
            spec,
            ..Release::default()
        };
        self.objects.releases.items = Some([(key(), Arc::new(release))].into());
    }

    pub(crate) fn desired(&mut self) -> Desired {
        let in_force = self
            .in_force
            .iter()
            .map(|it| (it.name.as_str(), it.text.as_str()));
        self.reconciler
            .desired(&self.objects, &in_force.collect(), &BTreeMap::new())
    }

    /// Publishes until nothing changes.
    pub(crate) fn settle(&mut self) -> Desired {
        for _ in 0..3 {
            self.in_force = self.desired().documents.unwrap();
        }
        self.desired()
    }

    pub(crate) fn policy(&self) -> Policy {
        load(&self.in_force, &NoFiles).unwrap().policy
    }
}
