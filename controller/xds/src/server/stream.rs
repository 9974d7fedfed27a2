//! One stream as a task: it reads requests, sends responses, and follows the newest catalog. A response is
//! made only when the previous one was taken, so that a slow Envoy gets the latest state instead of a queue
//! of old ones.

use std::error::Error as _;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::stream::{Stream, poll_fn};
use ombre_listen::{LogLimit, Peer};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::{debug, info, warn};

use super::connection::Client;
use super::encoding::Encoding;
use super::token_bucket::TokenBucket;
use super::{Catalog, Server, Shared};
use crate::message::{self, Flavor};
use crate::node::Node;
use crate::registry::StreamSlot;
use crate::session::{Event, Session};
use crate::snapshot::{Revisions, Type};

/// Streams under a wrong name, which their clients repeat every few seconds.
static REFUSED: LogLimit = LogLimit::new();

/// The responses of a stream.
pub(super) type Responses<W> =
    Pin<Box<dyn Stream<Item = Result<<W as Encoding>::Outgoing, Status>> + Send>>;

/// What a client gets that came while another server may have known more.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InDoubt {
    /// Nothing: what it has may be newer.
    Nothing,
    /// Everything, with the provisional filter: it has just started.
    Provisional,
}

/// A stream whose client is known.
struct StreamTask<W: Encoding> {
    shared: Arc<Shared>,
    /// The only type of this service. `None` on ADS.
    only: Option<Type>,
    peer: Peer,
    /// The metadata of this name.
    authorization: Option<Vec<u8>>,
    node: Node,
    slot: StreamSlot,
    session: Session,
    /// The revisions in the filter that was accepted last.
    accepted_filter: Option<Revisions>,
    /// The newest catalog.
    catalog: Option<Arc<dyn Catalog>>,
    /// Whether the newest catalog has not been asked yet for an interim filter.
    is_new: bool,
    in_doubt: Option<InDoubt>,
    /// The [`Catalog::note`] that the Envoy came with, until a catalog has admitted it.
    note: Option<String>,
    bucket: TokenBucket,
    inbound: Streaming<W::Incoming>,
    outbound: mpsc::Sender<Result<W::Outgoing, Status>>,
}

/// Opens a stream. Errors are sent on the stream itself, because a client may wait for the beginning of the
/// answer before it sends a request.
pub(super) fn open<W: Encoding>(
    shared: &Arc<Shared>,
    only: Option<Type>,
    request: Request<Streaming<W::Incoming>>,
) -> Result<Response<Responses<W>>, Status> {
    let place = Arc::clone(&shared.places).try_acquire_owned();
    let place = place.map_err(|_| {
        let most = shared.server.limits.streams;
        let full =
            format!("{most} streams are open already, which is the limit of this controller");
        let status = Status::resource_exhausted(full);
        shared.server.observer.refused(&status);
        status
    })?;
    let client = request.extensions().get::<Client>().cloned();
    let client = client.ok_or_else(|| Status::internal("a connection without its client"))?;
    let authorization = request.metadata().get("authorization");
    let authorization = authorization.map(|value| value.as_encoded_bytes().to_vec());
    let authorizer = &shared.server.authorizer;
    let authorized = authorizer.authorize(&client.peer, authorization.as_deref());
    let (outbound, mut receiver) = mpsc::channel(1);
    let shared = Arc::clone(shared);
    let inbound = request.into_inner();
    tokio::spawn(async move {
        let served = async {
            authorized?;
            shared.server.authorizer.is_up_to_date().await;
            let client = (client, authorization);
            serve::<W>(&shared, only, client, inbound, outbound.clone()).await
        };
        if let Err(status) = served.await {
            if is_refusal(&status) {
                shared.server.observer.refused(&status);
            }
            // Fails when the client has gone.
            let _ = outbound.send(Err(status)).await;
        }
        drop(place);
    });
    let responses = poll_fn(move |cx| receiver.poll_recv(cx));
    Ok(Response::new(Box::pin(responses)))
}

/// Waits for the first request, which identifies the client, and serves the stream until it ends.
async fn serve<W: Encoding>(
    shared: &Arc<Shared>,
    only: Option<Type>,
    (Client { peer, hangup }, authorization): (Client, Option<Vec<u8>>),
    mut inbound: Streaming<W::Incoming>,
    outbound: mpsc::Sender<Result<W::Outgoing, Status>>,
) -> Result<(), Status> {
    let Server {
        observer,
        registry,
        limits,
        ..
    } = &shared.server;
    let mut stop = shared.stop.clone();
    let first = tokio::select! {
        first = timeout(limits.patience, inbound.message()) => first,
        _ = stop.wait_for(|stop| *stop) => return Err(shutting_down()),
    };
    let first = first.map_err(|_| {
        let patience = limits.patience.as_secs();
        Status::deadline_exceeded(format!("no first request within {patience}s"))
    })?;
    let Some(first) = first? else {
        return Ok(());
    };
    let node = Node::read(W::node(&first));
    let node = node.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let id = node.id().to_owned();
    if let Peer::Network {
        certificate: Some(names),
    } = &peer
        && !names.allow(&id)
    {
        if REFUSED.pass(&id) {
            warn!(node_id = id, %names, "xds stream refused: the client certificate does not allow this node.id");
        }
        return Err(Status::permission_denied(format!(
            "the client certificate does not allow `node.id` `{id}`, but {names}; set `node.id` to one of these"
        )));
    }
    let slot = registry.reserve(&node, W::FLAVOR, hangup);
    let slot = slot.map_err(|full| Status::resource_exhausted(full.to_string()))?;
    info!(node = %id, flavor = ?W::FLAVOR, "xds stream opened");
    observer.opened();
    let in_doubt = match W::has_resources(&first) {
        true => InDoubt::Nothing,
        false => InDoubt::Provisional,
    };
    let task = StreamTask::<W> {
        shared: Arc::clone(shared),
        only,
        peer,
        authorization,
        node,
        slot,
        session: Session::new(W::FLAVOR, limits.names),
        accepted_filter: None,
        catalog: None,
        is_new: false,
        note: None,
        in_doubt: shared.server.authorizer.is_in_doubt().then_some(in_doubt),
        bucket: TokenBucket::new(
            limits.request_burst,
            limits.requests_per_second,
            Instant::now(),
        ),
        inbound,
        outbound,
    };
    let ended = task.run(first).await;
    observer.closed();
    let reason = ended.as_ref().err().map(Status::message);
    info!(node = %id, reason, "xds stream ended");
    ended
}

impl<W: Encoding> StreamTask<W> {
    async fn run(mut self, first: W::Incoming) -> Result<(), Status> {
        let mut feed = self.shared.server.feed.clone();
        let mut stop = self.shared.stop.clone();
        let opened = Instant::now();
        let pause = self.shared.server.limits.authorized;
        let mut check = interval_at(opened + pause, pause);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.take_catalog(&feed.borrow_and_update().clone());
        self.take(first)?;
        loop {
            if let Some(catalog) = &self.catalog
                && self.note.take().is_some_and(|note| !catalog.admits(&note))
            {
                return Err(Status::unavailable(
                    "the controller is recovering its slots",
                ));
            }
            for response in self.responses() {
                debug!(node = self.node.id(), kind = response.kind.short(), version = %response.version, "xds push");
                self.shared.server.observer.sent(response.kind);
                if W::FLAVOR == Flavor::Sotw && response.kind == Type::Cluster {
                    self.archive_clusters(&response).await;
                }
                let suffix = match self.catalog.as_ref().map(|catalog| catalog.note()) {
                    Some(note) if response.kind == Type::Extension && !note.is_empty() => {
                        format!(" {note}")
                    }
                    _ => String::new(),
                };
                if self
                    .outbound
                    .send(Ok(W::encode(response, &suffix)))
                    .await
                    .is_err()
                {
                    return Ok(());
                }
            }
            self.slot.note(&self.session, self.accepted_filter);
            tokio::select! {
                message = self.inbound.message() => match message? {
                    Some(request) => self.take(request)?,
                    None => return Ok(()),
                },
                changed = feed.changed() => {
                    changed.map_err(|_| shutting_down())?;
                    self.authorize(opened)?;
                    self.take_catalog(&feed.borrow_and_update().clone());
                }
                _ = check.tick() => {
                    self.authorize(opened)?;
                    if self.in_doubt.is_some() {
                        self.take_catalog(&feed.borrow_and_update().clone());
                    }
                }
                _ = stop.wait_for(|stop| *stop) => return Err(shutting_down()),
                () = self.outbound.closed() => return Ok(()),
            }
        }
    }

    /// The client may have lost its access, or this server its right to serve.
    fn authorize(&self, opened: Instant) -> Result<(), Status> {
        let authorizer = &self.shared.server.authorizer;
        authorizer.authorize(&self.peer, self.authorization.as_deref())?;
        authorizer.keep(opened.into_std())
    }

    fn take_catalog(&mut self, catalog: &Option<Arc<dyn Catalog>>) {
        let Some(catalog) = catalog else {
            return;
        };
        if !self.shared.server.authorizer.is_in_doubt() && self.in_doubt.take().is_some() {
            self.session.set_substitute_filter(None);
        }
        if self.in_doubt == Some(InDoubt::Nothing) {
            return;
        }
        self.session.set_target(catalog.snapshot(&self.node));
        if self.in_doubt == Some(InDoubt::Provisional) {
            self.session
                .set_substitute_filter(catalog.provisional_filter(self.node.filter()));
        }
        self.catalog = Some(Arc::clone(catalog));
        self.is_new = true;
    }

    /// What has to be sent now. An Envoy that waits for clusters gets the newest decisions at once, with the
    /// policy that it has. Others get them with the newest policy.
    fn responses(&mut self) -> Vec<message::Response> {
        let mut responses = self.session.responses();
        let newest = self
            .catalog
            .as_ref()
            .filter(|_| mem::take(&mut self.is_new));
        if let Some(policy) = self.session.waiting_policy()
            && let Some(filter) =
                newest.and_then(|newest| newest.interim_filter(self.node.filter(), policy))
        {
            self.session.set_interim_filter(filter);
            responses.extend(self.session.responses());
        }
        responses
    }

    /// Stores clusters before they are sent: from then on the Envoy may reconnect with them.
    async fn archive_clusters(&self, response: &message::Response) {
        let version = response.version;
        if self.shared.server.archive.has(version) {
            return;
        }
        let (archive, clusters) = (
            Arc::clone(&self.shared.server.archive),
            response.resources.clone(),
        );
        if let Err(error) = spawn_blocking(move || archive.keep(version, clusters)).await {
            warn!(%error, "the clusters of connected envoys cannot be stored");
        }
    }

    fn take(&mut self, mut request: W::Incoming) -> Result<(), Status> {
        if !self.bucket.take(Instant::now()) {
            let rate = self.shared.server.limits.requests_per_second;
            return Err(Status::resource_exhausted(format!(
                "more than {rate} requests a second on one stream"
            )));
        }
        let Some(kind) = self.served_type(W::type_url(&request))? else {
            return Ok(());
        };
        if kind == Type::Cluster
            && !self.session.status(kind).subscribed
            && let Some(past) =
                W::resumed(&request).and_then(|version| self.shared.server.archive.find(version))
        {
            self.session.remember(past);
        }
        if kind == Type::Extension && !self.session.status(kind).subscribed {
            // It has no clusters from here, and so it looked as if it had just started.
            if self.in_doubt == Some(InDoubt::Provisional) && W::has_resources(&request) {
                return Err(Status::unavailable(
                    "another controller may have newer state",
                ));
            }
            self.slot.subscribes_filter(W::has_resources(&request));
            let note =
                W::filter_version(&mut request).and_then(|it| Some(it.split_off(it.find(' ')?)));
            self.note = Some(note.unwrap_or_default().trim().to_owned());
        }
        let event = self.session.request(W::decode(kind, request));
        let event = event.map_err(|refused| Status::resource_exhausted(refused.to_string()))?;
        let (node, observer) = (&self.node, &self.shared.server.observer);
        match event {
            Event::Subscribed | Event::Stale => {}
            Event::Accepted(changed) => {
                if kind == Type::Extension
                    && let Some(filter) = changed.last()
                {
                    self.accepted_filter = Some(filter.revisions());
                }
                observer.accepted(node, kind, &changed);
            }
            Event::Rejected(version, text) => {
                warn!(node = node.id(), kind = kind.short(), %version, reason = %text, "envoy refused an xds push");
                observer.rejected(node, kind, &text);
            }
        }
        Ok(())
    }

    /// The type of a request. `None` if it is not served here. That is no error on ADS, which Envoy asks for
    /// everything that its configuration refers to.
    fn served_type(&self, url: &str) -> Result<Option<Type>, Status> {
        let kind = Type::from_url(url);
        let refusal = match self.only {
            Some(only) if url.is_empty() || kind == Some(only) => return Ok(Some(only)),
            Some(only) => format!("this service serves `{}`, not `{url}`", only.url()),
            None if url.is_empty() => {
                "a request on an aggregated stream needs a `type_url`".to_owned()
            }
            None => {
                if kind.is_none() {
                    debug!(node = self.node.id(), url, "xds type is not served");
                }
                return Ok(kind);
            }
        };
        Err(Status::invalid_argument(refusal))
    }
}

/// Whether the client broke a rule. If not, the server stops, or the connection was lost: only errors of the
/// connection have a source.
fn is_refusal(status: &Status) -> bool {
    status.code() != Code::Unavailable && status.source().is_none()
}

fn shutting_down() -> Status {
    Status::unavailable("the controller is stopping; the configuration stays active")
}
