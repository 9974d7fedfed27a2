//! Follows one kind of object. After any failure it is listed anew, and keeps its objects until that list is complete.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use kube::api::{Api, ApiResource};
use kube::runtime::watcher::{self, Event, watcher};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::object::Object;
use crate::names::Key;
use crate::objects::Listing;

/// The API server ends a watch after this many seconds, and it is resumed.
const WATCH_SECONDS: u32 = 50;
/// A connection that is silent for longer is dead.
pub(super) const SILENCE: Duration = Duration::from_secs(60);
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// Keeps the objects of one kind.
pub(super) trait Store {
    type Item;
    /// Whether a cluster may lack the kind's CRD.
    const IS_OPTIONAL: bool = false;

    fn read(&self, object: &Object) -> Self::Item;
    /// A label selector. An empty one selects all.
    fn selector(&self) -> &str {
        ""
    }

    /// Notifies if `change` returns true.
    fn update(&self, change: impl FnOnce(&mut Listing<Self::Item>) -> bool);
    /// Replaces or removes one object.
    fn put(&self, key: Key, item: Option<Self::Item>);
}

pub(super) async fn follow<S: Store>(client: &kube::Client, resource: ApiResource, store: S) {
    let mut pause = FIRST_PAUSE;
    loop {
        let api = Api::all_with(client.clone(), &resource);
        let events = watcher(
            api,
            watcher::Config::default()
                .timeout(WATCH_SECONDS)
                .labels(store.selector()),
        );
        let begun = tokio::time::Instant::now();
        let error = mirror(events, &store).await;
        pause = match begun.elapsed() > SILENCE {
            true => FIRST_PAUSE,
            false => LONGEST_PAUSE.min(pause * 2),
        };
        match error {
            Some(watcher::Error::InitialListFailed(kube::Error::Api(status)))
                if S::IS_OPTIONAL && status.code == 404 =>
            {
                store.update(|listing| {
                    let was_empty = listing
                        .items
                        .replace(BTreeMap::new())
                        .is_some_and(|items| items.is_empty());
                    listing.failure.take().is_some() || !was_empty
                });
            }
            // A watch that has broken or expired is routine, as long as the next list succeeds.
            Some(
                error
                @ (watcher::Error::InitialListFailed(_) | watcher::Error::WatchStartFailed(_)),
            ) => fail(
                format!("`{}` cannot be watched: {error}", resource.plural),
                &store,
            ),
            error => debug!(kind = resource.kind, ?error, "watch closed; relisting"),
        }
        sleep(pause).await;
    }
}

fn fail(failure: String, store: &impl Store) {
    store.update(|listing| {
        let is_new = listing.failure.as_ref() != Some(&failure);
        if is_new {
            warn!(%failure, "requests to the Kubernetes API server are failing: keeping the current Releases");
            listing.failure = Some(failure);
        }
        is_new
    });
}

/// Applies events until the first error.
pub(super) async fn mirror(
    events: impl Stream<Item = watcher::Result<Event<Object>>>,
    store: &impl Store,
) -> Option<watcher::Error> {
    let (mut events, mut listed) = (pin!(events), BTreeMap::new());
    loop {
        match events.next().await? {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(it)) => drop(listed.insert(it.key(), Arc::new(store.read(&it)))),
            Ok(Event::InitDone) => store.update(|listing| {
                (listing.items, listing.failure) = (Some(std::mem::take(&mut listed)), None);
                true
            }),
            Ok(Event::Apply(it)) => store.put(it.key(), Some(store.read(&it))),
            Ok(Event::Delete(it)) => store.put(it.key(), None),
            Err(error) => return Some(error),
        }
    }
}
