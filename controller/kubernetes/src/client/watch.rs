//! Follows the three kinds of objects. After any failure a kind is listed anew, and keeps its objects until that list is
//! complete.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use k8s_openapi::api::{apps, core};
use kube::api::{Api, ApiResource};
use kube::runtime::watcher::{self, Event, watcher};
use tokio::sync::watch::Sender;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::object::Object;
use crate::deployment::Deployment;
use crate::names::{Key, Proxy};
use crate::objects::{Edition, Listing, Objects, Release};
use crate::service::Service;

/// The API server ends a watch after this many seconds, and it is resumed.
const WATCH_SECONDS: u32 = 50;
/// A connection that is silent for longer is dead.
pub(super) const SILENCE: Duration = Duration::from_secs(60);
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// A kind of object.
trait Kind: PartialEq + Sized {
    fn read(object: &Object) -> Self;
    fn listing(objects: &mut Objects) -> &mut Listing<Self>;
    /// Whether both give the same documents.
    fn is_equivalent(&self, other: &Self) -> bool {
        self == other
    }
}

pub(super) async fn all(
    client: kube::Client,
    releases: ApiResource,
    proxy: Proxy,
    objects: &Sender<Objects>,
) {
    let services = async {
        match proxy {
            Proxy::Gateway => {
                follow::<Service>(
                    &client,
                    ApiResource::erase::<core::v1::Service>(&()),
                    objects,
                )
                .await
            }
            Proxy::Istio | Proxy::EnvoyGateway => {
                objects.send_modify(|it| it.services.items = Some(BTreeMap::new()))
            }
        }
    };
    let deployments = ApiResource::erase::<apps::v1::Deployment>(&());
    tokio::join!(
        follow::<Release>(&client, releases, objects),
        follow::<Deployment>(&client, deployments, objects),
        services,
    );
}

async fn follow<K: Kind>(client: &kube::Client, resource: ApiResource, objects: &Sender<Objects>) {
    let mut pause = FIRST_PAUSE;
    loop {
        let api = Api::all_with(client.clone(), &resource);
        let events = watcher(api, watcher::Config::default().timeout(WATCH_SECONDS));
        let begun = tokio::time::Instant::now();
        let error = mirror::<K>(events, objects).await;
        pause = match begun.elapsed() > SILENCE {
            true => FIRST_PAUSE,
            false => LONGEST_PAUSE.min(pause * 2),
        };
        match error {
            // A watch that has broken or expired is routine, as long as the next list succeeds.
            Some(
                error
                @ (watcher::Error::InitialListFailed(_) | watcher::Error::WatchStartFailed(_)),
            ) => {
                fail::<K>(
                    format!("`{}` cannot be watched: {error}", resource.plural),
                    objects,
                );
            }
            error => debug!(
                kind = resource.kind,
                ?error,
                "the watch has ended: listing again"
            ),
        }
        sleep(pause).await;
    }
}

fn fail<K: Kind>(failure: String, objects: &Sender<Objects>) {
    objects.send_if_modified(|objects| {
        let known = &mut K::listing(objects).failure;
        let is_new = known.as_ref() != Some(&failure);
        if is_new {
            warn!(%failure, "requests to the Kubernetes API server are failing: keeping the current Releases");
            *known = Some(failure);
        }
        is_new
    });
}

/// Applies events until the first error.
async fn mirror<K: Kind>(
    events: impl Stream<Item = watcher::Result<Event<Object>>>,
    objects: &Sender<Objects>,
) -> Option<watcher::Error> {
    let (mut events, mut listed) = (pin!(events), BTreeMap::new());
    loop {
        match events.next().await? {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(it)) => drop(listed.insert(it.key(), Arc::new(K::read(&it)))),
            Ok(Event::InitDone) => objects.send_modify(|objects| {
                let items = Some(std::mem::take(&mut listed));
                *K::listing(objects) = Listing {
                    items,
                    failure: None,
                };
            }),
            Ok(Event::Apply(it)) => put(objects, it.key(), Some(K::read(&it))),
            Ok(Event::Delete(it)) => put::<K>(objects, it.key(), None),
            Err(error) => return Some(error),
        }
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
    next.is_some_and(|(key, _)| key.namespace == namespace)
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
        Self::new(
            object.metadata.generation.unwrap_or_default(),
            &spec,
            &status,
        )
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
            mirror::<Release>(stream::iter(events), &objects).await;
            assert_eq!(seen.has_changed().unwrap(), notifies, "{name}");
            let items = seen.borrow_and_update().releases.items.clone();
            let names = items.map(|it| Vec::from_iter(it.into_keys().map(|it| it.name)).join(" "));
            assert_eq!(names.as_deref(), expected, "{name}");
        }
    }
}
