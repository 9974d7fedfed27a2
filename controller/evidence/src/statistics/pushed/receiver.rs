//! The gRPC service to which Envoys push their statistics: OTLP, as Envoy's sink `envoy.stat_sinks.open_telemetry` speaks
//! it. An Envoy may only speak about itself. What is too large or wrong is refused, and logged.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::post;
use ombre_delivery::envoys::grpc_access::GrpcAccess;
use ombre_listen::{CertificateNames, LogLimit, Peer};
use ombre_runtime::clock::Clock;
use ombre_xds::server::{Authorizer, Client};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tonic::server::Grpc;
use tonic::{Code, Extensions, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;
use tracing::warn;

use super::PushedStatistics;
use super::export::ExportRequest;
use super::message::{self, MessageError};

/// The one method of the service.
const PATH: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
/// The largest message in bytes. 1,000 clusters take 1.1 MB.
const LARGEST: usize = 16 << 20;
/// Messages that are read at a time. The others wait.
const AT_ONCE: usize = 16;
/// How long a message may take, with the time that it waits.
const PATIENCE: Duration = Duration::from_secs(10);

/// Refused messages, which their Envoys repeat every second.
static REFUSED: LogLimit = LogLimit::new();

/// Receives the statistics.
#[derive(Clone)]
pub struct Receiver {
    /// Where they are kept.
    pub statistics: Arc<PushedStatistics>,
    /// Who may push.
    pub access: GrpcAccess,
    /// The time of the release loop.
    pub clock: Clock,
}

#[derive(Clone)]
struct Served {
    receiver: Receiver,
    places: Arc<Semaphore>,
}

impl Receiver {
    /// The route of the service, for every address that Envoys use.
    pub fn router(self) -> Router {
        let served = Served {
            receiver: self,
            places: Arc::new(Semaphore::new(AT_ONCE)),
        };
        Router::new().route(PATH, post(export)).with_state(served)
    }

    fn receive(
        &self,
        request: tonic::Request<ExportRequest>,
    ) -> Result<tonic::Response<ExportMetricsServiceResponse>, Status> {
        let names = certificate(request.extensions());
        let message = request.into_inner();
        let invalid =
            |node, error: MessageError| logged(node, Status::invalid_argument(error.to_string()));
        let node = message::node(&message).map_err(|error| invalid("", error))?;
        if let Some(names) = names
            && !names.allow(node)
        {
            return Err(logged(
                node,
                Status::permission_denied(format!(
                    "the client certificate does not allow the node `{node}`, but {names}"
                )),
            ));
        }
        let wanted = self.statistics.wanted();
        let pushed = message::read(&message, &wanted, self.clock.now());
        let pushed = pushed.map_err(|error| {
            let refused = message::PushedScrape::refused(&error, self.clock.now());
            // The answer has the reason also where the table is full.
            let _ = self.statistics.keep(node, refused, Instant::now());
            invalid(node, error)
        })?;
        let kept = self.statistics.keep(node, pushed, Instant::now());
        kept.map_err(|error| logged(node, Status::resource_exhausted(error.to_string())))?;
        Ok(tonic::Response::new(ExportMetricsServiceResponse::default()))
    }
}

/// Checks who sends a message before anything of it is read.
async fn export(State(served): State<Served>, request: Request) -> Response {
    let peer = peer(request.extensions()).cloned();
    let peer = peer.unwrap_or(Peer::ANONYMOUS);
    let authorization = request.headers().get("authorization");
    let authorization = authorization.map(|value| value.as_bytes());
    if let Err(status) = served.receiver.access.authorize(&peer, authorization) {
        return logged("", status).into_http();
    }
    let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(LARGEST);
    let method = service_fn(|message| ready(served.receiver.receive(message)));
    let read = async {
        // Fails only when the semaphore is closed, which it never is.
        let _place = served.places.acquire().await;
        grpc.unary(method, request).await
    };
    let Ok(answer) = timeout(PATIENCE, read).await else {
        let seconds = PATIENCE.as_secs();
        let status = Status::deadline_exceeded(format!("the message took longer than {seconds} s"));
        return logged("", status).into_http();
    };
    // The only errors that the service has not logged: the message could not be read.
    if let Some(status) = Status::from_header_map(answer.headers())
        && [Code::OutOfRange, Code::Internal].contains(&status.code())
    {
        logged("", status);
    }
    answer.map(Body::new)
}

/// The client, as the server of this address names it.
fn peer(extensions: &Extensions) -> Option<&Peer> {
    let client = extensions.get::<Client>().map(|client| &client.peer);
    client.or_else(|| extensions.get())
}

fn logged(node: &str, status: Status) -> Status {
    if REFUSED.pass(&format!("{node}{:?}", status.code())) {
        warn!(node_id = node, reason = %status.message(), "statistics of an Envoy rejected: they are not used for analysis");
    }
    status
}

/// The names in the client's certificate, where the address asks for one.
fn certificate(extensions: &Extensions) -> Option<Arc<CertificateNames>> {
    match peer(extensions)? {
        Peer::Network { certificate } => certificate.clone(),
        Peer::LocalSocket | Peer::AdminSocket { .. } => None,
    }
}

#[cfg(test)]
mod tests;
