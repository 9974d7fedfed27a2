//! The requests that each configuration gets, and what they show.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use ombre_tests::http;
use ombre_tests::upstream::Echo;
use reqwest::Method;

use super::filters::{ROUND, bearer};
use super::tables::{CLUSTER, ROUTE, Split};

const HOSTS: [&str; 4] = ["a.example.com", "b.example.com", "shop.test", "other.test"];
const GRPC_METHOD: &str = "/hello.Greeter/Say";
const PATHS: [&str; 15] = [
    "/",
    "/api",
    "/api/",
    "/api/v2",
    "/api/v2/a",
    "/api/v1/b?debug",
    "/apis",
    "/apix/a",
    GRPC_METHOD,
    "/items",
    "/old",
    "/shop",
    "/shops?debug",
    "/shop/a.png",
    "/api/a.png",
];
/// For the share of one route.
const USERS: u32 = 300;

#[derive(Clone, Copy, Debug)]
enum Sender {
    Anonymous,
    /// Has a token, and asks for a version, which moves no request.
    Staff,
    /// Is staff, and also asks for a color.
    Beta,
    Blocked,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) listener: usize,
    host: &'static str,
    path: &'static str,
    sender: Sender,
}

/// What a client and the upstream see.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Outcome {
    pub(super) status: u16,
    pub(super) route: String,
    /// Empty if Envoy answered itself.
    pub(super) cluster: String,
    /// The upstream's path, and the headers that filters edit.
    forwarded: Option<String>,
}

pub(super) struct Clients {
    listeners: [SocketAddr; 2],
    http: reqwest::Client,
    users: u32,
    rounds: u32,
}

impl Clients {
    pub(super) fn new(listeners: [SocketAddr; 2]) -> Result<Self> {
        Ok(Self {
            listeners,
            http: http::client()?,
            users: 0,
            rounds: 0,
        })
    }

    /// Drops the connections to an Envoy that has ended.
    pub(super) fn reconnect(&mut self) -> Result<()> {
        self.http = http::client()?;
        Ok(())
    }

    /// Sends every request once, with full token buckets.
    pub(super) async fn round(&mut self) -> Result<Vec<(Request, Outcome)>> {
        self.rounds += 1;
        let mut outcomes = Vec::new();
        for request in requests() {
            outcomes.push((request, self.send(request, self.rounds).await?));
        }
        Ok(outcomes)
    }

    /// Sends a request that no rate limit denies.
    pub(super) async fn ask(&mut self, request: Request) -> Result<Outcome> {
        self.send(request, 0).await
    }

    /// Checks that many users who send this request are split by these weights.
    pub(super) async fn are_split(&mut self, request: Request, split: Split) -> Result<()> {
        let mut served = BTreeMap::<String, f64>::new();
        for _ in 0..USERS {
            *served.entry(self.ask(request).await?.cluster).or_default() += 1.0;
        }
        let total: u64 = split.iter().map(|(_, weight)| weight).sum();
        for (cluster, weight) in split {
            let share = *weight as f64 / total as f64;
            let mean = f64::from(USERS) * share;
            let count = served.get(*cluster).copied().unwrap_or_default();
            ensure!(
                (count - mean).abs() < 5.5 * (mean * (1.0 - share)).sqrt(),
                "{request:?}: {cluster} has {count}, not {mean}"
            );
        }
        Ok(())
    }

    /// Each request is by another user.
    async fn send(&mut self, request: Request, round: u32) -> Result<Outcome> {
        self.users += 1;
        let url = format!(
            "http://{}{}",
            self.listeners[request.listener], request.path
        );
        let mut call = if request.path == GRPC_METHOD {
            let call = self.http.request(Method::POST, url).body(vec![0; 5]);
            call.header("content-type", "application/grpc-web+proto")
        } else {
            self.http.get(url)
        };
        let staff = [("x-staff", "1"), ("x-api-version", "v2")];
        let beta = [("x-beta", "1"), ("x-envoy-traffic-color", "canary")];
        let headers = match request.sender {
            Sender::Anonymous => Vec::new(),
            Sender::Staff => staff.to_vec(),
            Sender::Beta => [staff, beta].concat(),
            Sender::Blocked => vec![("x-blocked", "1")],
        };
        for (name, value) in headers {
            call = call.header(name, value);
        }
        if matches!(request.sender, Sender::Staff | Sender::Beta) {
            call = call.header("authorization", bearer(self.users)?);
        }
        let call = call.header("host", request.host).header(ROUND, round);
        let answer = call.header("x-user-id", self.users).send().await?;
        let header = |name| {
            let value = answer.headers().get(name);
            let text = value.and_then(|value| value.to_str().ok());
            text.unwrap_or_default().to_owned()
        };
        let (status, route, cluster) = (answer.status().as_u16(), header(ROUTE), header(CLUSTER));
        // The gRPC-Web filter drops the upstream's answer.
        let echo = serde_json::from_slice::<Echo>(&answer.bytes().await?).ok();
        let forwarded = echo.map(|echo| {
            let names = [
                "x-beta",
                "x-staff",
                "x-tier",
                "authorization",
                "x-ombre-route",
            ];
            let present = names.iter().filter(|name| echo.header(name).is_some());
            format!("{} {:?}", echo.path, Vec::from_iter(present))
        });
        Ok(Outcome {
            status,
            route,
            cluster: if status == 200 {
                cluster
            } else {
                String::new()
            },
            forwarded,
        })
    }
}

fn requests() -> Vec<Request> {
    let mut requests = Vec::new();
    for host in HOSTS {
        for path in PATHS {
            for sender in [
                Sender::Anonymous,
                Sender::Staff,
                Sender::Beta,
                Sender::Blocked,
            ] {
                requests.extend([0, 1].map(|listener| Request {
                    listener,
                    host,
                    path,
                    sender,
                }));
            }
        }
    }
    requests
}
