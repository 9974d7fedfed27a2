//! The writes of a workload: its candidate's objects, and the pause and size of the user's Deployment. Each names
//! the version that it was decided on, so that a stale view changes nothing.

use std::time::Duration;

use serde_json::{Value, json};

use super::placement;
use super::resources::{CANDIDATE_OF, DEPLOYMENT, HPA, SERVICE};
use crate::json::{Labels, at, set, text};
use crate::mesh::Kind;
use crate::names::{Key, candidate_name};
use crate::record::{RECORD, Record};
use crate::status::Event;

/// On the user's Deployment: why it is paused. It still tells when ombre is gone.
pub(super) const PAUSED: &str = "ombre.dev/paused";
/// On the user's Deployment, for health checks: one word that says why waiting for its template is pointless.
pub(super) const STALLED: &str = "ombre.dev/stalled";
/// On the user's Deployment, by the user: why its template is a hotfix.
pub(super) const URGENT: &str = "ombre.dev/urgent";
/// On the candidate's Deployment: the user's template, which the next commit replaces in the user's Deployment.
pub(super) const TEMPLATE: &str = "ombre.dev/template";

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
    /// The candidate's HPA.
    pub(super) autoscaler: Option<&'a Value>,
}

/// A write, and what it waits for.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) request: Request,
    pub(super) wait: Option<(Wait, Duration)>,
}

/// A state that must last before a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    Ready,
    Unready,
    Stuck,
    /// Every proxy has stopped using the candidate's pods that the write removes.
    Drained,
    /// The same for the stable pods.
    StableDrained,
}

impl From<Request> for Step {
    fn from(request: Request) -> Self {
        Self {
            request,
            wait: None,
        }
    }
}

impl Verb {
    pub(super) fn scale(replicas: u64) -> Self {
        Self::Patch(json!({ "metadata": {}, "spec": { "replicas": replicas } }))
    }
}

impl Request {
    pub(super) fn new(kind: Kind, key: Key, known: Option<&Value>, verb: Verb) -> Self {
        Self {
            kind,
            key,
            version: version(known),
            verb,
            event: None,
        }
    }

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
    pub(super) fn pause(self, reason: Option<&str>, stall: Option<&str>) -> Request {
        let patch = json!({ "metadata": { "annotations": { PAUSED: reason, STALLED: stall } }, "spec": { "paused": reason.map(|_| true) } });
        self.users(Verb::Patch(patch))
    }

    /// A write to the user's Deployment.
    pub(super) fn users(self, verb: Verb) -> Request {
        Request::new(DEPLOYMENT, self.key.clone(), Some(self.stable), verb)
    }

    /// Gives the candidate the user's template with other labels, and no replicas yet.
    pub(super) fn deploy(self, record: &Record, labels: Option<&Labels>) -> Request {
        let own = self.own_label();
        let template = at(self.stable, "/spec/template");
        let spec = json!({
            "replicas": 0,
            "selector": { "matchLabels": own },
            "template": placement::relabeled(template, labels.unwrap_or(&own)),
            "minReadySeconds": at(self.stable, "/spec/minReadySeconds"),
            "revisionHistoryLimit": 0,
        });
        let annotations =
            json!({ RECORD: json!(record).to_string(), TEMPLATE: template.to_string() });
        let object = self.object(DEPLOYMENT, annotations, spec);
        match self.candidate {
            Some(_) => self.own(DEPLOYMENT, Verb::Replace(object)),
            None => self.own(DEPLOYMENT, Verb::Create(object)),
        }
    }

    pub(super) fn record(self, record: &Record) -> Request {
        self.own(
            DEPLOYMENT,
            Verb::Patch(
                json!({ "metadata": { "annotations": { RECORD: json!(record).to_string() } } }),
            ),
        )
    }

    /// A write to one of the candidate's objects.
    pub(super) fn own(self, kind: Kind, verb: Verb) -> Request {
        let known = match kind {
            SERVICE => self.service,
            HPA => self.autoscaler,
            _ => self.candidate,
        };
        let key = self.key.sibling(&candidate_name(&self.key.name));
        Request::new(kind, key, known, verb)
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
    pub(super) fn object(self, kind: Kind, annotations: Value, spec: Value) -> Value {
        let metadata = json!({
            "name": candidate_name(&self.key.name),
            "namespace": self.key.namespace,
            "labels": { CANDIDATE_OF: self.key.name, "app.kubernetes.io/managed-by": "ombre" },
            "annotations": annotations,
            "ownerReferences": [self.reference()],
        });
        json!({ "apiVersion": kind.api_version(), "kind": kind.name, "metadata": metadata, "spec": spec })
    }

    pub(super) fn own_label(self) -> Labels {
        [(CANDIDATE_OF.to_owned(), self.key.name.clone())].into()
    }
}

pub(super) fn version(object: Option<&Value>) -> Option<String> {
    object.map(|object| text(object, "/metadata/resourceVersion").to_owned())
}
