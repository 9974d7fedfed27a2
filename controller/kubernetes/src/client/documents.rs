//! What the mirror keeps of the three kinds of objects that documents are made from.

use tokio::sync::watch::Sender;

use super::mirror::{Item, Subscription};
use super::object::Object;
use crate::awaited::RELEASE;
use crate::command::ANNOTATION;
use crate::deployment::Deployment;
use crate::mesh::Kind;
use crate::names::Key;
use crate::objects::{Edition, Listing, Objects, Release};
use crate::record::RECORD;
use crate::service::Service;
use crate::workload::resources::{DEPLOYMENT, SERVICE};

pub(super) fn subscribe(objects: &Sender<Objects>) -> [Subscription<'_>; 3] {
    [
        Subscription::new(RELEASE, objects, release),
        Subscription::new(DEPLOYMENT, objects, deployment),
        Subscription::new(SERVICE, objects, service),
    ]
}

fn has_release(objects: &Objects, namespace: &str) -> bool {
    let releases = objects.releases.items.as_ref();
    let next = releases.and_then(|all| all.range(Key::new(namespace, "")..).next());
    // The workload of a deleted Release may still have a document.
    let deployments = objects
        .deployments
        .items
        .iter()
        .flat_map(|all| all.range(Key::new(namespace, "")..));
    next.is_some_and(|(key, _)| key.namespace == namespace)
        || deployments
            .take_while(|(key, _)| key.namespace == namespace)
            .any(|(_, deployment)| deployment.record.is_some())
}

fn release(object: &Object) -> Release {
    let metadata = &object.metadata;
    let annotations = metadata.annotations.as_ref();
    Release {
        edition: Edition {
            uid: metadata.uid.clone().unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
        },
        resource_version: metadata.resource_version.clone().unwrap_or_default(),
        spec: object.spec().to_owned(),
        status: object.status().to_owned(),
        command: annotations.and_then(|it| it.get(ANNOTATION).cloned()),
    }
}

impl Item<Objects> for Release {
    fn listing(objects: &mut Objects, _: Kind) -> &mut Listing<Self> {
        &mut objects.releases
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        self.edition == other.edition
    }
}

fn deployment(object: &Object) -> Deployment {
    let annotations = object.metadata.annotations.as_ref();
    Deployment {
        record: annotations.and_then(|all| all.get(RECORD).cloned()),
    }
}

impl Item<Objects> for Deployment {
    fn matters(objects: &Objects, key: &Key) -> bool {
        has_release(objects, &key.namespace)
    }

    fn listing(objects: &mut Objects, _: Kind) -> &mut Listing<Self> {
        &mut objects.deployments
    }
}

fn service(object: &Object) -> Service {
    serde_json::from_str(object.spec()).unwrap_or_default()
}

impl Item<Objects> for Service {
    fn matters(objects: &Objects, key: &Key) -> bool {
        has_release(objects, &key.namespace)
    }

    fn listing(objects: &mut Objects, _: Kind) -> &mut Listing<Self> {
        &mut objects.services
    }
}

#[cfg(test)]
mod tests {

    use kube::runtime::watcher::Event;

    use super::*;

    fn object(name: &str, generation: i64) -> Object {
        let deep = "[".repeat(500) + &"]".repeat(500);
        let metadata = format!(
            r#"{{"namespace":"shop","name":"{name}","generation":{generation},"managedFields":{deep}}}"#
        );
        serde_json::from_str(&format!(
            r#"{{"metadata":{metadata},"spec":{{"rules":{deep}}}}}"#
        ))
        .unwrap()
    }

    #[test]
    fn half_read_list_removes_nothing() {
        use Event::{Apply, Delete, Init, InitApply, InitDone};
        let (objects, mut seen) = tokio::sync::watch::channel(Objects::default());
        let [mut releases, ..] = subscribe(&objects);
        let [a, b] = ["a", "b"].map(|name| move |generation| object(name, generation));
        for (name, events, expected, notifies) in [
            (
                "first list breaks",
                vec![Init, InitApply(a(1))],
                None,
                false,
            ),
            (
                "list",
                vec![Init, InitApply(a(1)), InitApply(b(1)), InitDone],
                Some("a b"),
                true,
            ),
            (
                "next list breaks",
                vec![Init, InitApply(a(2))],
                Some("a b"),
                false,
            ),
            ("new status", vec![Apply(a(1))], Some("a b"), false),
            ("new spec", vec![Apply(a(2))], Some("a b"), true),
            (
                "missed deletion",
                vec![Init, InitApply(b(1)), InitDone],
                Some("b"),
                true,
            ),
            ("deletion", vec![Delete(b(1))], Some(""), true),
        ] {
            for event in events {
                (releases.apply)(&Ok(event));
            }
            assert_eq!(seen.has_changed().unwrap(), notifies, "{name}");
            let items = seen.borrow_and_update().releases.items.clone();
            let names = items.map(|it| Vec::from_iter(it.into_keys().map(|it| it.name)).join(" "));
            assert_eq!(names.as_deref(), expected, "{name}");
        }
    }
}
