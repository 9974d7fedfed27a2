//! Everything at once that a controller may have to stand: some of it with a token, some without.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use ombre_tests::controller::Controller;
use ombre_tests::http;
use ombre_tests::test_ca::TestCa;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

const COMMANDS: u64 = 10_000;
const EVENT_CLIENTS: usize = 2_000;
const GHOSTS: u64 = 20;
/// Changes in one request of junk.
const JUNK: u64 = 500;
/// For requests that have no other bound.
const PATIENCE: Duration = Duration::from_secs(30);

/// The token of the event clients.
const VIEWER: &str = "ombre_5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e";
/// The event clients in the access file: they see one service, like the people of one team.
pub(super) const VIEWERS: &str = "name: shop-team, role: viewer, services: [shop], tokens: [\"sha256:b40e38b896b30613ec6cf387d0c991975353348acb99021410fb94fcddf2c16d\"]";

/// The running attackers.
pub(super) struct Attackers {
    tasks: JoinSet<()>,
    /// What was sent, by kind.
    counts: Vec<(&'static str, Arc<AtomicU64>)>,
    /// Clients of the event stream, which never read.
    clients: Vec<TcpStream>,
}

/// Where they send to, with a token of the controller.
#[derive(Clone)]
struct Target {
    http: Client,
    url: String,
    token: String,
}

impl Target {
    fn post(&self, path: &str, body: &Value) -> RequestBuilder {
        let request = self.http.post(format!("{}{path}", self.url)).json(body);
        request.bearer_auth(&self.token).timeout(PATIENCE)
    }
}

impl Attackers {
    pub(super) async fn start(
        controller: &Controller,
        delivery: SocketAddr,
        ca: &TestCa,
    ) -> Result<Self> {
        let target = Target {
            http: http::client()?,
            url: format!("http://{}", controller.address()),
            token: controller.token(),
        };
        let mut own = Self {
            tasks: JoinSet::new(),
            counts: Vec::new(),
            clients: Vec::new(),
        };
        own.open_event_streams(controller).await?;
        let at_once = Duration::ZERO;
        for _ in 0..4 {
            let times = COMMANDS / 4;
            own.repeat("commands", &target, times, at_once, |it, number| {
                let command = if number.is_multiple_of(2) {
                    "pause"
                } else {
                    "resume"
                };
                let body = json!({ "command": command, "reason": "bombardment" });
                it.post("/v1/services/other/commands", &body)
            });
        }
        own.repeat(
            "batches of junk keys",
            &target,
            u64::MAX,
            at_once,
            |it, number| it.post("/v1/services/other/sync-log", &junk(number)),
        );
        for ghost in 0..GHOSTS {
            let pace = Duration::from_secs(1);
            own.repeat("polls of ghosts", &target, u64::MAX, pace, move |it, _| {
                let poll = it.post("/v1/delivery/decisions", &json!({ "after": 0 }));
                poll.header("x-ombre-node", format!("ghost-{ghost}"))
            });
        }
        let stranger = Target {
            token: "ombre_of_nobody".to_owned(),
            ..target
        };
        own.repeat("refused commands", &stranger, u64::MAX, at_once, |it, _| {
            let body = json!({ "command": { "set_weight": 100 }, "reason": "\u{1b}[2J" });
            it.post("/v1/services/shop/commands", &body)
        });
        #[expect(clippy::disallowed_methods, reason = "its server redirects nothing")]
        let client = Client::builder().tls_backend_preconfigured(ca.client(None)?);
        let stranger = Target {
            // Each request has a connection of its own.
            http: client.no_proxy().pool_max_idle_per_host(0).build()?,
            url: format!("https://{delivery}"),
            ..stranger
        };
        for _ in 0..2 {
            own.repeat("TLS handshakes", &stranger, u64::MAX, at_once, |it, _| {
                it.post("/v1/delivery/policy", &json!({ "after": 0 }))
            });
        }
        Ok(own)
    }

    /// Ends them, and says what they have sent.
    pub(super) async fn stop(mut self) -> String {
        self.tasks.shutdown().await;
        let mut text = format!("{} event clients", self.clients.len());
        for (name, count) in self.counts {
            write!(text, ", {} {name}", count.load(Ordering::Relaxed)).ok();
        }
        text
    }

    /// Sends one request after the other. Whatever comes back is right.
    fn repeat(
        &mut self,
        name: &'static str,
        target: &Target,
        times: u64,
        pace: Duration,
        request: impl Fn(&Target, u64) -> RequestBuilder + Send + Sync + 'static,
    ) {
        let known = self.counts.iter().find(|(known, _)| *known == name);
        let known = known.map(|(_, count)| count.clone());
        let count = known.unwrap_or_else(|| {
            let count = Arc::new(AtomicU64::new(0));
            self.counts.push((name, count.clone()));
            count
        });
        let target = target.clone();
        self.tasks.spawn(async move {
            for number in 0..times {
                request(&target, number).send().await.ok();
                count.fetch_add(1, Ordering::Relaxed);
                sleep(pace).await;
            }
        });
    }

    async fn open_event_streams(&mut self, controller: &Controller) -> Result<()> {
        let request = format!(
            "GET /v1/events HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {VIEWER}\r\n\r\n"
        );
        for _ in 0..EVENT_CLIENTS {
            let mut client = TcpStream::connect(controller.address()).await?;
            client.write_all(request.as_bytes()).await?;
            self.clients.push(client);
        }
        Ok(())
    }
}

/// Changes of keys that no other writer has.
fn junk(batch: u64) -> Value {
    let change = |number: u64| {
        let key = format!("junk-{batch}-{number}");
        json!({ "src_ver": "v2", "dst_ver": "v1", "pk": key, "payload": {}, "ts": u64::MAX })
    };
    (0..JUNK).map(change).collect()
}
