//! The writes of a workload: its candidate's Deployment and Service, and the pause of the user's Deployment. Each names
//! the version that it was decided on, so that a stale view changes nothing.

use serde_json::{Value, json};

use super::resources::{CANDIDATE_OF, DEPLOYMENT, SERVICE, annotation};
use crate::json::{Labels, at, list, text};
use crate::mesh::Kind;
use crate::names::{Key, candidate_name};
use crate::record::{RECORD, Record};
use crate::status::Event;

/// On the user's Deployment: why it is paused. It still tells when ombre is gone.
pub(super) const PAUSED: &str = "ombre.dev/paused";
/// On the candidate's Service, which is the parameter of the admission policies: no HPA may scale stable down.
pub(super) const KEEP_REPLICAS: &str = "ombre.dev/keep-replicas";

/// A write to the API server.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub(crate) kind: Kind,
    pub(crate) key: Key,
    /// The `resourceVersion` that it replaces.
    pub(crate) version: Option<String>,
    pub(crate) verb: Verb,
    /// Recorded afterwards, about the object with this reference.
    pub(crate) event: Option<(Value, Event)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verb {
    Create(Value),
    Replace(Value),
    /// A JSON merge patch.
    Patch(Value),
    Delete,
}

/// The objects that are written, as they were read.
#[derive(Clone, Copy)]
pub(super) struct Targets<'a> {
    pub(super) key: &'a Key,
    pub(super) stable: &'a Value,
    pub(super) candidate: Option<&'a Value>,
    pub(super) service: Option<&'a Value>,
}

impl Request {
    /// What is sent, with the version.
    pub fn body(&self) -> Value {
        let (Verb::Create(body) | Verb::Replace(body) | Verb::Patch(body)) = &self.verb else {
            return Value::Null;
        };
        let mut body = body.clone();
        set(
            &mut body,
            "/metadata",
            "resourceVersion",
            json!(self.version),
        );
        body
    }
}

impl Targets<'_> {
    /// Pauses the user's Deployment for a reason, or resumes it.
    pub(super) fn pause(self, reason: Option<&str>) -> Request {
        let patch = json!({ "metadata": { "annotations": { PAUSED: reason } }, "spec": { "paused": reason.map(|_| true) } });
        Request {
            kind: DEPLOYMENT,
            key: self.key.clone(),
            version: version(Some(self.stable)),
            verb: Verb::Patch(patch),
            event: None,
        }
    }

    /// Gives the candidate the user's template with other labels, and no replicas yet.
    pub(super) fn deploy(self, record: &Record, labels: Option<&Labels>) -> Request {
        let (own, mut template) = (self.own_label(), at(self.stable, "/spec/template").clone());
        set(
            &mut template,
            "/metadata",
            "labels",
            labels.map_or_else(|| own.clone(), |labels| json!(labels)),
        );
        let spec = json!({
            "replicas": 0,
            "selector": { "matchLabels": own },
            "template": template,
            "minReadySeconds": at(self.stable, "/spec/minReadySeconds"),
            "revisionHistoryLimit": 0,
        });
        let object = self.object(
            DEPLOYMENT,
            json!({ RECORD: json!(record).to_string() }),
            spec,
        );
        self.own(
            DEPLOYMENT,
            if self.candidate.is_some() {
                Verb::Replace(object)
            } else {
                Verb::Create(object)
            },
        )
    }

    pub(super) fn record(self, record: &Record) -> Request {
        self.own(
            DEPLOYMENT,
            Verb::Patch(
                json!({ "metadata": { "annotations": { RECORD: json!(record).to_string() } } }),
            ),
        )
    }

    pub(super) fn scale(self, replicas: u64) -> Request {
        self.own(
            DEPLOYMENT,
            Verb::Patch(json!({ "metadata": {}, "spec": { "replicas": replicas } })),
        )
    }

    /// Gives the candidate's Service the ports of the user's, if it lacks them. It is never exposed outside the cluster.
    pub(super) fn expose(self, users: &Value, keeps_replicas: bool) -> Option<Request> {
        let annotations = json!({ KEEP_REPLICAS: keeps_replicas.to_string() });
        let mut spec = json!({ "selector": self.own_label(), "ports": ports(users) });
        let Some(service) = self.service else {
            set(
                &mut spec,
                "",
                "clusterIP",
                json!(Some(text(users, "/spec/clusterIP")).filter(|address| *address == "None")),
            );
            let mut object = self.object(SERVICE, annotations, spec);
            // These enroll it with the same waypoint.
            for (name, value) in at(users, "/metadata/labels")
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(name, _)| name.starts_with("istio.io/"))
            {
                set(&mut object, "/metadata/labels", name, value.clone());
            }
            return Some(self.own(SERVICE, Verb::Create(object)));
        };
        let is_current = ports(service) == ports(users)
            && (annotation(service, KEEP_REPLICAS) == Some("true")) == keeps_replicas;
        (!is_current).then(|| {
            self.own(
                SERVICE,
                Verb::Patch(json!({ "metadata": { "annotations": annotations }, "spec": spec })),
            )
        })
    }

    /// A write to the candidate's Deployment or Service.
    pub(super) fn own(self, kind: Kind, verb: Verb) -> Request {
        let known = if kind == SERVICE {
            self.service
        } else {
            self.candidate
        };
        Request {
            kind,
            key: self.key.sibling(&candidate_name(&self.key.name)),
            version: version(known),
            verb,
            event: None,
        }
    }

    /// A reference to the user's Deployment.
    pub(super) fn reference(self) -> Value {
        json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": self.key.name, "uid": at(self.stable, "/metadata/uid") })
    }

    pub(super) fn announce(self, request: Request, event: Event) -> Request {
        let mut regarding = self.reference();
        set(&mut regarding, "", "namespace", json!(self.key.namespace));
        Request {
            event: Some((regarding, event)),
            ..request
        }
    }

    /// Its owner is the user's Deployment: deleting the Release or the CRD must not remove pods that have users.
    fn object(self, kind: Kind, annotations: Value, spec: Value) -> Value {
        let metadata = json!({
            "name": candidate_name(&self.key.name),
            "namespace": self.key.namespace,
            "labels": { CANDIDATE_OF: self.key.name, "app.kubernetes.io/managed-by": "ombre" },
            "annotations": annotations,
            "ownerReferences": [self.reference()],
        });
        json!({ "apiVersion": kind.api_version(), "kind": kind.name, "metadata": metadata, "spec": spec })
    }

    fn own_label(self) -> Value {
        json!({ CANDIDATE_OF: self.key.name })
    }
}

pub(super) fn version(object: Option<&Value>) -> Option<String> {
    object.map(|object| text(object, "/metadata/resourceVersion").to_owned())
}

fn ports(service: &Value) -> Vec<Value> {
    let ports = list(service, "/spec/ports").filter_map(Value::as_object);
    ports
        .map(|port| {
            port.clone()
                .into_iter()
                .filter(|(field, _)| field != "nodePort")
                .collect()
        })
        .collect()
}

fn set(object: &mut Value, pointer: &str, field: &str, value: Value) {
    if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
        fields.insert(field.to_owned(), value);
    }
}
