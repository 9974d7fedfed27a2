//! Follows each kind of object with one watch, for any number of subscriptions. After any failure the kind is listed anew, and
//! keeps its objects until that list is complete.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::StreamExt;
use futures_util::future::join_all;
use kube::api::{Api, ApiResource, GroupVersionKind};
use kube::runtime::watcher::{self, Event, watcher};
use tokio::sync::watch::Sender;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::object::Object;
use crate::awaited::RELEASE;
use crate::mesh::Kind;
use crate::names::Key;
use crate::objects::Listing;

/// The API server ends a watch after this many seconds, and it is resumed.
const WATCH_SECONDS: u32 = 50;
/// A connection that is silent for longer is dead.
pub(super) const SILENCE: Duration = Duration::from_secs(60);
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(Duration::from_secs(8))
    .without_max_times();

/// An event of a watch, or why there is none.
pub(super) type Update = Result<Event<Object>, String>;

/// Keeps one listing up to date.
pub(super) struct Subscription<'a> {
    kind: Kind,
    /// A label selector. An empty one selects all.
    pub(super) selector: &'static str,
    pub(super) apply: Box<dyn FnMut(&Update) + Send + 'a>,
}

/// What a subscriber keeps of an object. `All` is everything that the subscriber gets.
pub(super) trait Item<All>: PartialEq + Sized + Send + Sync + 'static {
    fn listing(all: &mut All, kind: Kind) -> &mut Listing<Self>;

    /// Whether replacing it by `other` is worth no notification.
    fn is_equivalent(&self, other: &Self) -> bool {
        self == other
    }

    /// Whether changes of this object are of interest now.
    fn matters(_: &All, _: &Key) -> bool {
        true
    }
}

impl<'a> Subscription<'a> {
    pub(super) fn new<All: Send + Sync, T: Item<All>>(
        kind: Kind,
        target: &'a Sender<All>,
        read: impl Fn(&Object) -> T + Send + 'a,
    ) -> Self {
        // A kind that is not listed yet must not pass for one that is not watched.
        target.send_if_modified(|all| T::listing(all, kind).items.take().is_some());
        let mut listed = BTreeMap::new();
        let apply = Box::new(move |update: &Update| match update {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(it)) => drop(listed.insert(it.key(), Arc::new(read(it)))),
            Ok(Event::InitDone) => target.send_modify(|all| {
                let listing = T::listing(all, kind);
                listing.items = Some(std::mem::take(&mut listed));
                listing.failure = None;
            }),
            Ok(Event::Apply(it)) => put(target, kind, &it.key(), Some(read(it))),
            Ok(Event::Delete(it)) => put::<_, T>(target, kind, &it.key(), None),
            Err(why) => target.send_modify(|all| T::listing(all, kind).failure = Some(why.clone())),
        });
        Self {
            kind,
            selector: "",
            apply,
        }
    }
}

fn put<All, T: Item<All>>(target: &Sender<All>, kind: Kind, key: &Key, new: Option<T>) {
    target.send_if_modified(|all| {
        let mattered = T::matters(all, key);
        let Some(items) = &mut T::listing(all, kind).items else {
            return false;
        };
        let both = items.remove(key).zip(new.as_ref());
        let is_same = both.is_some_and(|(old, new)| old.is_equivalent(new));
        items.extend(new.map(|new| (key.clone(), Arc::new(new))));
        !is_same && (mattered || T::matters(all, key))
    });
}

pub(super) fn resource(kind: Kind) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(kind.group, kind.version, kind.name))
}

pub(super) async fn run(client: &kube::Client, subscriptions: Vec<Subscription<'_>>) {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for it in subscriptions {
        groups.entry((it.kind, it.selector)).or_default().push(it);
    }
    let mut watches = Vec::new();
    for ((kind, selector), group) in groups {
        watches.push(follow(client, kind, selector, group));
    }
    join_all(watches).await;
}

async fn follow(
    client: &kube::Client,
    kind: Kind,
    selector: &str,
    mut group: Vec<Subscription<'_>>,
) {
    let mut publish = |update: Update| group.iter_mut().for_each(|it| (it.apply)(&update));
    let resource = resource(kind);
    let config = watcher::Config::default()
        .timeout(WATCH_SECONDS)
        .labels(selector);
    let mut pauses = BACKOFF.build();
    // The last failure since the last complete list. A repetition wakes no subscriber.
    let mut known = None;
    loop {
        let api = Api::all_with(client.clone(), &resource);
        let mut events = pin!(watcher(api, config.clone()));
        let begun = tokio::time::Instant::now();
        let error = loop {
            match events.next().await {
                Some(Ok(event)) => {
                    if matches!(event, Event::InitDone) {
                        known = None;
                    }
                    publish(Ok(event));
                }
                end => break end.and_then(Result::err),
            }
        };
        if begun.elapsed() > SILENCE {
            pauses = BACKOFF.build();
        }
        let text = error.as_ref().map(ToString::to_string);
        match error {
            _ if text == known => {}
            Some(watcher::Error::InitialListFailed(kube::Error::Api(status)))
                if kind != RELEASE && status.code == 404 =>
            {
                publish(Ok(Event::Init));
                publish(Ok(Event::InitDone));
            }
            // A watch that has broken or expired is routine, as long as the next list succeeds.
            Some(
                error
                @ (watcher::Error::InitialListFailed(_) | watcher::Error::WatchStartFailed(_)),
            ) => {
                let failure = format!("`{}` cannot be watched: {error}", resource.plural);
                warn!(%failure, "requests to the Kubernetes API server are failing: keeping the current Releases");
                publish(Err(failure));
            }
            error => debug!(kind = kind.name, ?error, "watch closed; relisting"),
        }
        known = text;
        sleep(pauses.next().unwrap_or_default()).await;
    }
}
