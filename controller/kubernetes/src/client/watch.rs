//! Follows the three kinds of objects that documents are made from.

use std::marker::PhantomData;
use std::sync::Arc;

use k8s_openapi::api::{apps, core};
use kube::api::ApiResource;
use tokio::sync::watch::Sender;

use super::mirror::{self, Store};
use super::object::Object;
use crate::deployment::Deployment;
use crate::names::Key;
use crate::objects::{Edition, Listing, Objects, Release};
use crate::record::RECORD;
use crate::service::Service;

/// A kind of object.
trait Kind: PartialEq + Sized {
    fn read(object: &Object) -> Self;
    fn listing(objects: &mut Objects) -> &mut Listing<Self>;
    /// Whether both give the same documents.
    fn is_equivalent(&self, other: &Self) -> bool {
        self == other
    }
}

pub(super) async fn all(client: kube::Client, releases: ApiResource, objects: &Sender<Objects>) {
    let services = follow::<Service>(
        &client,
        ApiResource::erase::<core::v1::Service>(&()),
        objects,
    );
    let deployments = ApiResource::erase::<apps::v1::Deployment>(&());
    tokio::join!(
        follow::<Release>(&client, releases, objects),
        follow::<Deployment>(&client, deployments, objects),
        services,
    );
}

async fn follow<K: Kind>(client: &kube::Client, resource: ApiResource, objects: &Sender<Objects>) {
    mirror::follow(client, resource, Part::<K>(objects, PhantomData)).await;
}

/// The objects of one kind.
struct Part<'o, K>(&'o Sender<Objects>, PhantomData<fn() -> K>);

impl<K: Kind> Store for Part<'_, K> {
    type Item = K;

    fn read(&self, object: &Object) -> K {
        K::read(object)
    }

    fn update(&self, change: impl FnOnce(&mut Listing<K>) -> bool) {
        self.0
            .send_if_modified(|objects| change(K::listing(objects)));
    }

    fn put(&self, key: Key, item: Option<K>) {
        put(self.0, key, item);
    }
}

fn put<K: Kind>(objects: &Sender<Objects>, key: Key, new: Option<K>) {
    objects.send_if_modified(|objects| {
        let had_release = has_release(objects, &key.namespace);
        let Some(items) = &mut K::listing(objects).items else {
            return false;
        };
        let is_same = items
            .get(&key)
            .zip(new.as_ref())
            .is_some_and(|(old, new)| old.is_equivalent(new));
        match new {
            Some(new) => items.insert(key.clone(), Arc::new(new)),
            None => items.remove(&key),
        };
        !is_same && (had_release || has_release(objects, &key.namespace))
    });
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

impl Kind for Release {
    fn read(object: &Object) -> Self {
        let metadata = &object.metadata;
        Self {
            edition: Edition {
                uid: metadata.uid.clone().unwrap_or_default(),
                generation: metadata.generation.unwrap_or_default(),
            },
            resource_version: metadata.resource_version.clone().unwrap_or_default(),
            spec: object.spec().to_owned(),
            status: object.status().to_owned(),
        }
    }

    fn listing(objects: &mut Objects) -> &mut Listing<Self> {
        &mut objects.releases
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        self.edition == other.edition
    }
}

impl Kind for Deployment {
    fn read(object: &Object) -> Self {
        let [spec, status] =
            [object.spec(), object.status()].map(|it| serde_json::from_str(it).unwrap_or_default());
        let mut deployment = Self::new(
            object.metadata.generation.unwrap_or_default(),
            &spec,
            &status,
        );
        deployment.record = object
            .metadata
            .annotations
            .as_ref()
            .and_then(|all| all.get(RECORD))
            .cloned();
        deployment
    }

    fn listing(objects: &mut Objects) -> &mut Listing<Self> {
        &mut objects.deployments
    }
}

impl Kind for Service {
    fn read(object: &Object) -> Self {
        serde_json::from_str(object.spec()).unwrap_or_default()
    }

    fn listing(objects: &mut Objects) -> &mut Listing<Self> {
        &mut objects.services
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use kube::runtime::watcher::{self, Event};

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

    #[tokio::test]
    async fn half_read_list_removes_nothing() {
        use Event::{Apply, Delete, Init, InitApply, InitDone};
        let (objects, mut seen) = tokio::sync::watch::channel(Objects::default());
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
            let events = events
                .into_iter()
                .map(Ok)
                .chain([Err(watcher::Error::NoResourceVersion)]);
            mirror::mirror(
                stream::iter(events),
                &Part::<Release>(&objects, PhantomData),
            )
            .await;
            assert_eq!(seen.has_changed().unwrap(), notifies, "{name}");
            let items = seen.borrow_and_update().releases.items.clone();
            let names = items.map(|it| Vec::from_iter(it.into_keys().map(|it| it.name)).join(" "));
            assert_eq!(names.as_deref(), expected, "{name}");
        }
    }
}
