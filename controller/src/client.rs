//! Asks a running controller over its HTTP API, and Envoys at their admin addresses, on behalf of a command.

pub(crate) mod checkup;
pub(crate) mod clocks;
pub(crate) mod credentials;
mod github;
pub(crate) mod propagation;

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ombre_api::builds::BuildsStatus;
use ombre_api::envoys::EnvoyList;
use ombre_api::error::{ErrorBody, ErrorCode};
use ombre_api::services::{ReleaseList, ServiceDetail};
use ombre_api::status::Status;
use ombre_api::whole::Whole;
use ombre_language::policy::is_name;
use ombre_language::problem::Problem;
use ombre_release::evidence::EndpointTable;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::address::origin;
use ombre_trust::cause;
use parking_lot::Mutex;
use reqwest::header::AUTHORIZATION;
use reqwest::{Client, Method, Request, RequestBuilder, Response, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use credentials::{Credential, Renewal};

/// How long a controller has to answer.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// How long a controller has to accept a connection before the next one is tried.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// The controller answered that it does not do this.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Refused {
    /// The HTTP status.
    pub status: u16,
    /// The kind of the error. `None` if another server has answered, such as a proxy.
    pub code: Option<ErrorCode>,
    /// Why, and what to do.
    pub detail: String,
    /// The problems of the policy files that were sent.
    pub problems: Vec<Problem>,
}

/// A client of one controller, or of several that share a database.
pub(crate) struct ControllerClient {
    /// At least one, in the order of `--controller`.
    controllers: Vec<Url>,
    /// The position of the controller that answered last.
    preferred: Mutex<usize>,
    credential: tokio::sync::Mutex<Credential>,
    clients: Clients,
    client: Client,
    runtime: Runtime,
}

impl ControllerClient {
    /// `controllers` has at least one address.
    pub(crate) fn with(
        mut controllers: Vec<Url>,
        credential: Credential,
        clients: &Clients,
    ) -> anyhow::Result<Self> {
        let mut builder = clients.internal();
        if controllers.len() > 1 {
            builder = builder.connect_timeout(CONNECT_LIMIT);
        }
        if let Credential::AdminSocket(path) = &credential {
            builder = builder.unix_socket(path.as_path());
            // The socket has no TLS, whatever the address has.
            controllers = vec![Url::parse("http://localhost")?];
        }
        Ok(Self {
            controllers,
            preferred: Mutex::default(),
            credential: credential.into(),
            clients: clients.clone(),
            client: builder.build()?,
            runtime: runtime()?,
        })
    }

    /// The fallback that answered last, if it was one.
    pub(crate) fn fallback(&self) -> Option<&Url> {
        let position = *self.preferred.lock();
        self.controllers.get(position).filter(|_| position > 0)
    }

    /// Its token, if that is never renewed.
    pub(crate) fn fixed_token(&self) -> Option<String> {
        match &*self.credential.blocking_lock() {
            Credential::Token {
                secret,
                renewal: Renewal::Never,
                ..
            } => Some(secret.clone()),
            _ => None,
        }
    }

    /// `GET /v1/status`.
    pub(crate) fn status(&self) -> anyhow::Result<Whole<Status>> {
        typed(self.get("/v1/status"))
    }

    /// `GET /v1/services`.
    pub(crate) fn services(&self) -> anyhow::Result<Whole<ReleaseList>> {
        typed(self.get("/v1/services"))
    }

    /// `GET /v1/envoys`.
    pub(crate) fn envoys(&self) -> anyhow::Result<Whole<EnvoyList>> {
        typed(self.get("/v1/envoys"))
    }

    /// `GET /v1/services/{service}`.
    pub(crate) fn release(&self, service: &str) -> anyhow::Result<Whole<ServiceDetail>> {
        typed(self.get(&service_path(service, "")?))
    }

    /// The endpoints of a service. No command depends on them.
    pub(crate) fn endpoints(&self, service: &str) -> EndpointTable {
        typed(service_path(service, "/endpoints").and_then(|path| self.get(&path)))
            .unwrap_or_default()
    }

    /// `GET /v1/services/{service}/builds`.
    pub(crate) fn builds(&self, service: &str) -> anyhow::Result<BuildsStatus> {
        typed(self.get(&service_path(service, "/builds")?))
    }

    /// Sends a GET request.
    /// An error of the controller has its `detail`.
    pub(crate) fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.json(path, |url| self.client.get(url))
    }

    /// Sends a POST request.
    pub(crate) fn post(&self, path: &str, body: &impl Serialize) -> anyhow::Result<Value> {
        self.json(path, |url| self.client.post(url).json(body))
    }

    /// Sends a PATCH request.
    pub(crate) fn patch(&self, path: &str, body: &impl Serialize) -> anyhow::Result<Value> {
        self.json(path, |url| self.client.patch(url).json(body))
    }

    /// Sends a POST request for a file.
    pub(crate) fn post_for_bytes(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<Vec<u8>> {
        let request = |url| self.client.post(url).json(body).timeout(TIME_LIMIT);
        self.runtime.block_on(async {
            let answer = self.answer(path, request).await?;
            Ok(answer.bytes().await?.to_vec())
        })
    }

    /// Reads an answer part by part for as long as the controller sends it.
    pub(crate) fn follow(
        &self,
        path: &str,
        mut read: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.runtime.block_on(async {
            let mut answer = self.answer(path, |url| self.client.get(url)).await?;
            while let Some(part) = answer.chunk().await? {
                read(&part)?;
            }
            Ok(())
        })
    }

    fn json(&self, path: &str, request: impl Fn(Url) -> RequestBuilder) -> anyhow::Result<Value> {
        self.runtime.block_on(async {
            let answer = self
                .answer(path, |url| request(url).timeout(TIME_LIMIT))
                .await?;
            let controller = origin(answer.url());
            let answer = answer.json().await;
            answer.with_context(|| format!("{controller} did not return JSON"))
        })
    }

    /// The answer of the first controller that gives one. A command goes to the next only if no connection was made, so it
    /// is never carried out twice.
    async fn send(
        &self,
        path: &str,
        request: impl Fn(Url) -> RequestBuilder,
    ) -> anyhow::Result<Response> {
        let response = self.send_once(path, &request).await?;
        if response.status() == StatusCode::UNAUTHORIZED && self.credential.lock().await.appears() {
            return self.send_once(path, request).await;
        }
        Ok(response)
    }

    async fn send_once(
        &self,
        path: &str,
        request: impl Fn(Url) -> RequestBuilder,
    ) -> anyhow::Result<Response> {
        let authorization = self
            .credential
            .lock()
            .await
            .authorization(&self.clients)
            .await?;
        let all = self.controllers.iter().enumerate();
        let first = *self.preferred.lock();
        let (mut unavailable, mut errors) = (None, Vec::new());
        for (position, controller) in all.cycle().skip(first).take(self.controllers.len()) {
            let mut request = request(controller.join(path)?).build()?;
            if let Some(value) = authorization.clone() {
                request.headers_mut().entry(AUTHORIZATION).or_insert(value);
            }
            let effect = Effect::of(&request);
            match self.client.execute(request).await {
                Ok(response) if effect == Effect::Reads && response.status().is_server_error() => {
                    unavailable = Some(response)
                }
                Ok(response) => {
                    *self.preferred.lock() = position;
                    return Ok(response);
                }
                Err(error) if effect == Effect::Changes && !error.is_connect() => {
                    bail!(unanswered(controller, &error, effect));
                }
                Err(error) => errors.push(unanswered(controller, &error, effect)),
            }
        }
        unavailable.ok_or_else(|| anyhow!(errors.join("; ")))
    }

    /// A successful answer.
    async fn answer(
        &self,
        path: &str,
        request: impl Fn(Url) -> RequestBuilder,
    ) -> anyhow::Result<Response> {
        let response = self.send(path, request).await?;
        let controller = origin(response.url());
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let ErrorBody {
            code,
            detail,
            problems,
        } = response.json().await.unwrap_or_default();
        let mut detail = detail.unwrap_or_else(|| {
            format!("{controller} returned {status} without details; is this an ombre controller?")
        });
        if status == StatusCode::UNAUTHORIZED {
            detail = format!("{detail}; {}", self.credential.lock().await.hint());
        }
        Err(Refused {
            status: status.as_u16(),
            detail,
            code,
            problems,
        }
        .into())
    }
}

/// Whether a request changes something.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Reads,
    Changes,
}

impl Effect {
    fn of(request: &Request) -> Self {
        let path = request.url().path();
        let only_asks = path.ends_with("/preview")
            || path.ends_with("/explain")
            || path.starts_with("/v1/delivery/");
        match request.method() == Method::GET || only_asks {
            true => Self::Reads,
            false => Self::Changes,
        }
    }
}

/// A controller that got a request goes on with it when the client gives up.
fn unanswered(controller: &Url, error: &reqwest::Error, effect: Effect) -> String {
    let hint = match effect {
        Effect::Changes if !error.is_connect() => {
            "the command may still be applied: check `ombre status` and `ombre history` before retrying"
        }
        Effect::Reads if error.is_timeout() => {
            "the controller is busy or cannot be reached: try again, or check `--controller`"
        }
        _ => "is `ombre serve` running? Use `--controller` for a different address",
    };
    format!("no response from {controller}: {}; {hint}", cause(error))
}

/// Runs the requests of a command on its own thread.
pub(crate) fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Reads an answer as its type.
pub(crate) fn typed<T: DeserializeOwned>(answer: anyhow::Result<Value>) -> anyhow::Result<T> {
    let hint =
        "cannot parse the controller's response; use the same `ombre` version as the controller";
    serde_json::from_value(answer?).context(hint)
}

/// Whether the controller answered 404.
pub(crate) fn is_not_found(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Refused { status: 404, .. }))
}

/// `/v1/services/<service><rest>`.
pub(crate) fn service_path(service: &str, rest: &str) -> anyhow::Result<String> {
    Ok(format!("/v1/services/{}{rest}", service_name(service)?))
}

/// Checks a service's name, so that it needs no escaping in a URL.
pub(crate) fn service_name(service: &str) -> anyhow::Result<&str> {
    if !is_name(service) {
        bail!("`{service}` is not a valid service name");
    }
    Ok(service)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn command_without_an_answer_may_be_carried_out() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let controller = Url::parse(&format!("http://{}", silent.local_addr().unwrap())).unwrap();
        let client = ControllerClient {
            controllers: vec![controller],
            preferred: Mutex::default(),
            credential: Credential::Missing(String::new()).into(),
            clients: Clients::new(None).unwrap(),
            client: Clients::new(None).unwrap().direct(TIME_LIMIT).unwrap(),
            runtime: runtime().unwrap(),
        };
        let error = |method: Method, path, limit| {
            let request = |url| client.client.request(method.clone(), url).timeout(limit);
            let answer = client.runtime.block_on(client.answer(path, request));
            answer.unwrap_err().to_string()
        };
        let (short, command) = (Duration::from_millis(20), "/v1/services/shop/commands");
        assert!(error(Method::POST, command, short).contains("may still be applied"));
        assert!(error(Method::POST, "/v1/policy/preview", short).contains("is busy"));
        assert!(error(Method::GET, "/v1/status", short).contains("is busy"));
        drop(silent);
        assert!(error(Method::POST, command, TIME_LIMIT).contains("is `ombre serve` running"));
    }
}
