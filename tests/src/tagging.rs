//! A service that tags requests for Envoy's `ext_authz` filter, as `envoy/lifecycle.yaml` has it.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Result;
use envoy_types::pb::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use envoy_types::pb::envoy::service::auth::v3::authorization_server::{
    Authorization, AuthorizationServer,
};
use envoy_types::pb::envoy::service::auth::v3::check_response::HttpResponse;
use envoy_types::pb::envoy::service::auth::v3::{CheckRequest, CheckResponse, OkHttpResponse};
use ombre_xds::proto;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// Tags each request that has a header. Ends when it is dropped.
#[derive(Debug)]
pub struct Tagging {
    port: u16,
    service: Service,
    server: JoinHandle<()>,
}

#[derive(Clone, Debug)]
struct Service {
    header: &'static str,
    tag: &'static str,
    bodies: Arc<Mutex<Vec<String>>>,
}

impl Tagging {
    /// Starts it on a free port.
    ///
    /// # Errors
    /// When there is none.
    pub async fn start(header: &'static str, tag: &'static str) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let port = listener.local_addr()?.port();
        let service = Service {
            header,
            tag,
            bodies: Arc::default(),
        };
        let server = Server::builder().add_service(AuthorizationServer::new(service.clone()));
        let server = server.serve_with_incoming(TcpIncoming::from(listener));
        let server = tokio::spawn(async move {
            if let Err(error) = server.await {
                eprintln!("the tagging service ended: {error}");
            }
        });
        Ok(Self {
            port,
            service,
            server,
        })
    }

    /// Its port on the loopback.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// The bodies of the requests that it was asked about.
    pub fn bodies(&self) -> Vec<String> {
        let bodies = self.service.bodies.lock();
        bodies.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Tagging {
    fn drop(&mut self) {
        self.server.abort();
    }
}

#[tonic::async_trait]
impl Authorization for Service {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let request = request.into_inner().attributes.and_then(|it| it.request);
        let http = request.and_then(|it| it.http).unwrap_or_default();
        let mut headers = Vec::new();
        if http.headers.contains_key(self.header) {
            headers.push(proto!(HeaderValueOption {
                header: Some(proto!(HeaderValue {
                    key: "x-traffic-tag".to_owned(),
                    value: self.tag.to_owned(),
                })),
            }));
        }
        if !http.body.is_empty() {
            let bodies = self.bodies.lock();
            bodies
                .unwrap_or_else(PoisonError::into_inner)
                .push(http.body);
        }
        let answer = proto!(CheckResponse {
            http_response: Some(HttpResponse::OkResponse(proto!(OkHttpResponse { headers }))),
        });
        Ok(Response::new(answer))
    }
}
