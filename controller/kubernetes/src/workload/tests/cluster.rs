//! An API server with the chart's admission policy, and the controllers of Deployments and EndpointSlices.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::json::{count, text};
use crate::mesh::{Kind, MeshObjects};
use crate::objects::Listing;
use crate::settings::Hold;
use crate::testing::key;
use crate::workload::resources::{
    CANDIDATE_OF, DEPLOYMENT, POD, REPLICA_SET, SERVICE, SLICE, kinds,
};
use crate::workload::{Request, Verb, replica_sets};

pub(super) const STABLE: &str = "checkout";
pub(super) const CANDIDATE: &str = "checkout-ombre";
const IMAGE: &str = "/spec/template/spec/containers/0/image";

pub(super) struct Cluster {
    pub(super) objects: MeshObjects,
    /// By Deployment, the image of each pod and whether it is ready. The oldest is first.
    pub(super) pods: BTreeMap<&'static str, Vec<(String, bool)>>,
    pub(super) hold: Hold,
    /// The images of the user's ReplicaSets, oldest first.
    sets: Vec<String>,
    version: u64,
}

impl Cluster {
    pub(super) fn new(hold: Hold) -> Self {
        let listing = || Listing {
            items: Some(BTreeMap::new()),
            failure: None,
        };
        let pods = [
            (STABLE, vec![("v0".to_owned(), true); 4]),
            (CANDIDATE, Vec::new()),
        ]
        .into();
        let mut cluster = Self {
            objects: kinds().into_iter().map(|kind| (kind, listing())).collect(),
            pods,
            hold,
            sets: Vec::new(),
            version: 0,
        };
        let labels = json!({ "app": "checkout", "track": "stable" });
        let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "image": "v0" }] } });
        cluster.patch(DEPLOYMENT, STABLE, &json!({ "spec": { "replicas": 4, "selector": { "matchLabels": { "app": "checkout" } }, "template": template } }));
        cluster.patch(
            SERVICE,
            STABLE,
            &json!({ "spec": { "selector": labels, "ports": [{ "port": 80 }] } }),
        );
        cluster
    }

    pub(super) fn get(&self, kind: Kind, name: &str) -> &Value {
        self.objects[&kind]
            .get(&key().sibling(name))
            .unwrap_or(&Value::Null)
    }

    pub(super) fn image(&self, name: &str) -> &str {
        text(self.get(DEPLOYMENT, name), IMAGE)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.get(DEPLOYMENT, STABLE)["spec"]["paused"] == true
    }

    pub(super) fn ready(&self, name: &str) -> usize {
        self.pods[name]
            .iter()
            .filter(|(_, is_ready)| *is_ready)
            .count()
    }

    pub(super) fn patch(&mut self, kind: Kind, name: &str, patch: &Value) {
        let old = self.get(kind, name);
        let mut new = old.clone();
        json_patch::merge(&mut new, patch);
        if new != *old {
            new["metadata"]["generation"] = json!(
                count(old, "/metadata/generation")
                    + u64::from(
                        new["spec"] != old["spec"]
                            || new["metadata"]["annotations"] != old["metadata"]["annotations"]
                    )
            );
            self.version += 1;
            new["metadata"]["resourceVersion"] = json!(self.version.to_string());
            self.objects
                .get_mut(&kind)
                .unwrap()
                .items
                .as_mut()
                .unwrap()
                .insert(key().sibling(name), Arc::new(new));
        }
    }

    /// Edits the user's template, unless the admission policy refuses.
    pub(super) fn commit(&mut self, image: &str) {
        if self.image(STABLE) != image && (self.hold == Hold::Admission || self.is_paused()) {
            self.patch(DEPLOYMENT, STABLE, &json!({ "spec": { "paused": true, "template": { "spec": { "containers": [{ "image": image }] } } } }));
        }
    }

    /// A write with another version conflicts.
    pub(super) fn write(&mut self, request: &Request) {
        let Request {
            kind, key, version, ..
        } = request;
        if version.is_some()
            && self.get(*kind, &key.name)["metadata"]["resourceVersion"] != json!(version)
        {
            return;
        }
        if *kind == REPLICA_SET {
            let body = request.body();
            match request.verb {
                Verb::Delete => self.sets.retain(|image| *image != key.name),
                Verb::Create(_) => return self.resize(text(&body, IMAGE), 1),
                _ => return self.resize(&key.name, count(&body, "/spec/replicas") as usize),
            }
        }
        match request.verb {
            Verb::Delete => drop(
                self.objects
                    .get_mut(kind)
                    .unwrap()
                    .items
                    .as_mut()
                    .unwrap()
                    .remove(key),
            ),
            Verb::Create(_) if !self.get(*kind, &key.name).is_null() => {}
            _ => self.patch(*kind, &key.name, &request.body()),
        }
    }

    fn size(&self, image: &str) -> usize {
        self.pods[STABLE]
            .iter()
            .filter(|(own, _)| own == image)
            .count()
    }

    /// The largest other ReplicaSet makes up for the difference.
    fn resize(&mut self, image: &str, size: usize) {
        while self.size(image) != size {
            let others = self
                .sets
                .iter()
                .filter(|other| *other != image && self.size(other) > 0);
            let Some(other) = others.max_by_key(|other| self.size(other)).cloned() else {
                break;
            };
            let [from, to] = if self.size(image) < size {
                [&other, image]
            } else {
                [image, &other]
            };
            let mut pods = self.pods.get_mut(STABLE).unwrap().iter_mut();
            *pods.find(|(own, _)| own == from).unwrap() = (to.to_owned(), false);
        }
        self.report();
    }

    fn report_sets(&mut self) {
        for (image, _) in &self.pods[STABLE] {
            if !self.sets.contains(image) {
                self.sets.push(image.clone());
            }
        }
        for (position, image) in self.sets.clone().into_iter().enumerate() {
            let mut spec = self.get(DEPLOYMENT, STABLE)["spec"].clone();
            spec["template"]["spec"]["containers"][0]["image"] = json!(image);
            spec["replicas"] = json!(self.size(&image));
            let ready = self.pods[STABLE]
                .iter()
                .filter(|(own, is_ready)| *own == image && *is_ready);
            let set = json!({
                "metadata": { "name": image, "creationTimestamp": format!("{position:03}") },
                "spec": replica_sets::summary(spec),
                "status": { "replicas": self.size(&image), "availableReplicas": ready.count() },
            });
            self.patch(REPLICA_SET, &image, &set);
        }
    }

    /// Pods become ready, and each Deployment scales or replaces one.
    pub(super) fn run(&mut self) {
        for name in [STABLE, CANDIDATE] {
            let (object, image) = (
                self.get(DEPLOYMENT, name).clone(),
                self.image(name).to_owned(),
            );
            let (pods, replicas) = (
                self.pods.get_mut(name).unwrap(),
                count(&object, "/spec/replicas") as usize,
            );
            pods.iter_mut()
                .for_each(|(image, is_ready)| *is_ready = image != "unpullable");
            pods.drain(..pods.len().saturating_sub(replicas));
            if object["spec"]["paused"] == true {
                let latest = self
                    .sets
                    .iter()
                    .find(|own| **own == image)
                    .or(self.sets.last());
                let scaled = pods.first().map(|(own, _)| own).or(latest).unwrap().clone();
                pods.resize(replicas, (scaled, false));
            } else if pods.len() < replicas || pods.iter().any(|(own, _)| *own != image) {
                pods.push((image, false));
            }
        }
        self.report();
    }

    pub(super) fn report(&mut self) {
        self.report_sets();
        for name in [STABLE, CANDIDATE] {
            let (pods, generation) = (
                &self.pods[name],
                count(self.get(DEPLOYMENT, name), "/metadata/generation"),
            );
            let updated = pods
                .iter()
                .filter(|(image, _)| image == self.image(name))
                .count();
            let status = json!({ "observedGeneration": generation, "replicas": pods.len(), "updatedReplicas": updated, "availableReplicas": self.ready(name) });
            if generation > 0 {
                self.patch(DEPLOYMENT, name, &json!({ "status": status }));
            }
        }
        let metadata = json!({ "labels": { CANDIDATE_OF: STABLE } });
        let ready: Vec<_> = (0..self.ready(CANDIDATE))
            .map(|number| number.to_string())
            .collect();
        self.patch(
            SLICE,
            CANDIDATE,
            &json!({ "metadata": metadata, "ready": ready }),
        );
        let waiting = (self.image(CANDIDATE) == "unpullable")
            .then(|| json!({ "reason": "ImagePullBackOff" }));
        self.patch(POD, CANDIDATE, &json!({ "metadata": metadata, "status": { "containerStatuses": [{ "state": { "waiting": waiting } }] } }));
    }
}
