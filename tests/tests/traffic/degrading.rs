//! A v2 that fails between releases: its health, its alerts, and how the stable version takes over its requests.
//! The stories of one test share an Envoy and run side by side, each with a service of its own.

mod alerts;
mod candidates;
mod capacity;
mod slots;
mod takeovers;
mod unnoticed;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_api::health::{ServiceHealth, VersionHealth};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::poll::eventually;
use ombre_tests::release::text;
use ombre_tests::standing::{
    Clients, Exchange, Gateway, GatewaySettings, Service, ServiceSettings, V2_PATH,
};
use ombre_tests::upstream::Faults;
use serde::Deserialize;
use serde_json::Value;

/// The guard waits up to a minute between its tries, and the machine may be busy.
const DEADLINE: Duration = Duration::from_secs(120);
/// The requests of a second for each version.
const RATE: u32 = 10;
/// Half of the users are in the group `b`, which has v2.
const EXPERIMENT: &str = "experiment: { experiment: button, groups: [{ name: a, weight: 50 }, { name: b, weight: 50, version: v2 }] }";

/// One service of a gateway, as its clients and its operator see it.
#[derive(Clone, Copy)]
struct Story<'g> {
    gateway: &'g Gateway,
    service: &'g Service,
    name: &'g str,
    /// The name of the stable version between releases.
    stable: &'g str,
}

fn outage() -> Faults {
    Faults {
        fail: 1.0,
        ..Faults::default()
    }
}

/// Checks that no cache may store a response.
fn is_not_stored(answer: &Answer) -> Result<()> {
    ensure!(answer.all("cache-control").eq(["no-store"]), answer.seen());
    let mut for_cdns = answer.all("cdn-cache-control");
    ensure!(for_cdns.all(|it| it == "no-store"), answer.seen());
    Ok(())
}

/// Waits for this many requests that are sent from now on, and returns them.
async fn next_requests(clients: &Clients, count: usize) -> Result<Vec<Exchange>> {
    let now = Instant::now();
    eventually(DEADLINE, "the clients get answers", async || {
        let exchanges = clients.since(now);
        ensure!(exchanges.len() >= count, "only {}", exchanges.len());
        Ok(exchanges)
    })
    .await
}

/// Waits until this upstream answers twenty requests in a row without an error.
async fn are_served_by(clients: &Clients, upstream: &str) -> Result<()> {
    eventually(DEADLINE, &format!("{upstream} serves"), async || {
        let exchanges = next_requests(clients, 20).await?;
        let is_served = |it: &Exchange| it.is_ok && it.is_from(upstream);
        ensure!(exchanges.iter().all(is_served), "{exchanges:?}");
        Ok(())
    })
    .await
}

/// As [`eventually`], for a condition that takes many seconds and is costly to check.
async fn in_time<T>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    eventually(DEADLINE, what, async || {
        let result = attempt().await;
        if result.is_err() {
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
        result
    })
    .await
}

impl<'g> Story<'g> {
    fn of(gateway: &'g Gateway, name: &str) -> Result<Self> {
        let service = gateway.service(name)?;
        Ok(Self {
            gateway,
            service,
            name: &service.name,
            stable: service.stable.version(),
        })
    }

    fn clients(self, request: Ask) -> Clients {
        Clients::start(self.gateway.envoy.address(), request, RATE)
    }

    /// Starts the stable version's own clients and those who send `for_v2`, and waits until both versions serve.
    async fn begin(self, for_v2: Ask) -> Result<[Clients; 2]> {
        let clients = [self.service.get("/cart"), for_v2].map(|it| self.clients(it));
        for version in [self.stable, "v2"] {
            self.version(version, |it| it.health == "serving").await?;
        }
        Ok(clients)
    }

    fn by_path(self) -> Ask {
        self.service.get(V2_PATH)
    }

    fn by_accept(self) -> Ask {
        let request = self.service.get("/cart");
        request.header("accept", "application/vnd.api+v2")
    }

    /// What a command prints that must fail.
    async fn refusal(self, line: &str) -> Result<String> {
        match self.gateway.ombre(line).await {
            Ok(printed) => anyhow::bail!("it has succeeded: {printed}"),
            Err(error) => Ok(error.to_string()),
        }
    }

    /// Lets caches keep what the stable version answers.
    fn allow_caching(self) {
        let stable = &self.service.stable;
        stable.set_caching("public, max-age=600");
        stable.set_header("cdn-cache-control", "max-age=3600");
    }

    async fn health(self) -> Result<ServiceHealth> {
        let status = self.gateway.controller.json("/v1/status").await?;
        let all = Vec::<ServiceHealth>::deserialize(status.get("health").context("no health")?)?;
        let own = all.into_iter().find(|it| it.service == self.name);
        own.with_context(|| format!("{} has no health", self.name))
    }

    /// Waits until the API shows a version like this.
    async fn version(
        self,
        name: &str,
        is_expected: impl Fn(&VersionHealth) -> bool,
    ) -> Result<VersionHealth> {
        in_time(&format!("{name} of {} changes", self.name), async || {
            let mut versions = self.health().await?.versions.into_iter();
            let version = versions.find(|it| it.version == name);
            let version = version.context("no such version")?;
            ensure!(is_expected(&version), "{version:#?}");
            Ok(version)
        })
        .await
    }

    /// Waits until v2's guard is in this state.
    async fn guard(self, state: &str) -> Result<VersionHealth> {
        let version = self.version("v2", |it| it.guard.as_deref() == Some(state));
        version.await.with_context(|| format!("v2 is not {state}"))
    }

    /// Waits until the history has exactly these alerts, and returns the text of the last.
    async fn alerts(self, expected: &[&str]) -> Result<String> {
        in_time(&format!("{} has {expected:?}", self.name), async || {
            let path = format!("/v1/history?service={}&limit=1000", self.name);
            let history = self.gateway.controller.json(&path).await?;
            let entries = history.get("entries").and_then(Value::as_array);
            let entries = entries.context("no entries")?.iter().rev();
            let alerts = Vec::from_iter(entries.filter(|it| text(it, "/kind") == "alert"));
            let names = alerts.iter().map(|it| text(it, "/detail/alert"));
            ensure!(names.eq(expected.iter().copied()), "{alerts:#?}");
            let last = alerts.last().map(|it| text(it, "/detail/text"));
            Ok(last.unwrap_or_default().to_owned())
        })
        .await
    }

    /// The value of this service's metric that has these further labels.
    async fn metric(self, name: &str, labels: &str) -> Result<f64> {
        let (_, page) = self.gateway.controller.text("/metrics").await?;
        let series = format!(r#"ombre_{name}{{service="{}",{labels}}} "#, self.name);
        let value = page.lines().find_map(|line| line.strip_prefix(&series));
        Ok(value.with_context(|| format!("no {series}"))?.parse()?)
    }

    /// Waits until a counter of a group has grown by thirty.
    async fn group_counts_more(self, counter: &str, group: &str) -> Result<()> {
        let labels = format!(r#"experiment="button",group="{group}""#);
        let before = in_time(counter, async || self.metric(counter, &labels).await).await?;
        in_time(&format!("{counter} of {group} grows"), async || {
            let now = self.metric(counter, &labels).await?;
            ensure!(now >= before + 30.0, "from {before} to {now}");
            Ok(())
        })
        .await
    }
}
