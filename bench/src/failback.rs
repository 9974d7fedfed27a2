//! Measures the time from a fault to the last request of the candidate: it answers everything with 500,
//! and the outage trigger makes the release fail back. The times of the steps come from the controller's
//! events and from the time at which it published the decision. By the filter's reports, by the admin address of the Envoy,
//! and by the statistics that it pushes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::command;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::{Faults, Upstream};
use reqwest::Response;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::table::Table;

/// Rounds that run in parallel, each with its own controller, Envoy and upstreams. A round mostly waits,
/// and its load takes a sixth of a core.
const PARALLEL: u64 = 4;
/// Together 200 requests/s, half of them the candidate's.
const CONNECTIONS: usize = 8;
const PACE: Duration = Duration::from_millis(40);
/// How often the requests of v2 are counted. This is the resolution.
const COUNT_INTERVAL: Duration = Duration::from_millis(2);
/// After this time without a request, v2 gets no more traffic.
const QUIET: Duration = Duration::from_millis(500);

/// The counters of v2 in a tick of the controller's recording.
const CANDIDATE: &str = "/tick/releases/shop/candidate/counted";

/// Two ticks.
const REST: Duration = Duration::from_secs(2);

/// The defaults, except for settings that would delay the next round.
pub(crate) const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50, hold: 1h }
    degrade:
      guards: { cooldown: 1h, trips_per_day: 1000 }
"#;

/// How the controller gets its evidence.
#[derive(Clone, Copy)]
pub(crate) enum Way {
    /// The filter reports it.
    Filter,
    /// It asks the admin address.
    Admin,
    /// Envoy pushes them once a second.
    Pushed,
}

/// When things happened, since the Unix epoch.
#[derive(Clone)]
pub(crate) struct Times {
    fault: Duration,
    /// The end of the first tick of which half failed.
    seen: Duration,
    decided: Duration,
    published: Duration,
    /// When the last request reached v2.
    last: Duration,
}

/// The start and the end of a step.
type Part = fn(&Times) -> [Duration; 2];

/// The controller's events, line by line.
struct Events {
    response: Response,
    text: String,
}

/// Measures `rounds` fail-backs.
pub(crate) async fn measure(way: Way, rounds: u64, table: &mut Table) -> Result<()> {
    let stacks = (0..PARALLEL).map(|first| run(way, (first..rounds).step_by(PARALLEL as usize)));
    let all = try_join_all(stacks).await?.concat();
    let parts: [(&str, Part); 5] = [
        ("1 fault -> the tick that shows it", |times| {
            [times.fault, times.seen]
        }),
        ("2 -> decided", |times| [times.seen, times.decided]),
        ("3 -> kept and published", |times| {
            [times.decided, times.published]
        }),
        ("4 -> last request of v2", |times| {
            [times.published, times.last]
        }),
        ("fault -> last request of v2", |times| {
            [times.fault, times.last]
        }),
    ];
    for (name, part) in parts {
        let took = all
            .iter()
            .map(part)
            .map(|[from, to]| to.saturating_sub(from));
        let way = match way {
            Way::Filter => "filter",
            Way::Admin => "admin",
            Way::Pushed => "pushed",
        };
        table.add(format!("{way}: {name}"), took.collect());
    }
    Ok(())
}

/// Runs these rounds one after the other, with their own controller, Envoy and upstreams.
async fn run(way: Way, rounds: impl Iterator<Item = u64>) -> Result<Vec<Times>> {
    let setup = Setup::new(&format!(
        "{POLICY}      evidence: {{ source: statistics }}\n"
    ));
    let setup = match way {
        Way::Filter => Setup::new(POLICY).admin(String::new()),
        Way::Admin => setup,
        Way::Pushed => setup.statistics().admin(String::new()),
    };
    let rounds = async |stack: &mut Stack| {
        let load = traffic(stack)?;
        let mut all = Vec::new();
        for round in rounds {
            all.push(fail_back(stack, round).await?);
        }
        load.stop().await?;
        Ok(all)
    };
    setup.run(rounds).await
}

/// The requests by which the release is judged.
pub(crate) fn traffic(stack: &Stack) -> Result<Load> {
    let user = |number: u32| Ask::get("/shop/a").header("x-user-id", number.to_string());
    let shots = (0..200).map(|number| Shot::new("user", user(number), None));
    let address = stack.envoy.address();
    Load::start(address, CONNECTIONS, PACE, shots.collect())
}

/// One fault, up to its fail-back.
pub(crate) async fn fail_back(stack: &mut Stack, round: u64) -> Result<Times> {
    stack.v2.set_faults(Faults::default());
    // By then the controller has counted the last failures, so they do not affect the next round.
    sleep(REST).await;
    eventually(SOON, "v2 gets its share again", async || {
        command(stack, json!({ "set_weight": 50 })).await
    })
    .await?;
    eventually(SOON, "both versions are judged", async || {
        let now = stack.controller.json("/v1/services/shop").await?;
        for side in ["candidate", "stable"] {
            let requests = now.pointer(&format!("/judgement/{side}/requests"));
            ensure!(requests.and_then(Value::as_u64) > Some(500), "{now:#}");
        }
        let phase = now.get("phase").and_then(Value::as_str);
        ensure!(phase == Some("stable"), "{now:#}");
        Ok(())
    })
    .await?;
    // Pauses of different lengths, so that the faults do not synchronise with the controller's ticks.
    sleep(Duration::from_millis(round * 377 % 1000)).await;
    let mut events = Events::open(stack).await?;
    let fault = since_epoch()?;
    stack.v2.set_faults(Faults {
        fail: 1.0,
        ..Faults::default()
    });
    let (moved, last) = tokio::join!(timeout(SOON, events.fail_back()), last_request(&stack.v2));
    let (seen, decided) = moved.context("the release does not fail back")??;
    let status = stack.controller.json("/v1/status").await?;
    let published = status.pointer("/decisions/revision");
    let published = published.and_then(Value::as_u64);
    Ok(Times {
        fault,
        seen,
        decided,
        published: Duration::from_millis(published.context("the status has no revision")?),
        last: last?,
    })
}

/// When the last request reached the upstream.
async fn last_request(upstream: &Upstream) -> Result<Duration> {
    let (mut seen, mut last) = (upstream.counts().total, since_epoch()?);
    loop {
        let (total, now) = (upstream.counts().total, since_epoch()?);
        if total != seen {
            (seen, last) = (total, now);
        }
        if now.saturating_sub(last) > QUIET {
            return Ok(last);
        }
        sleep(COUNT_INTERVAL).await;
    }
}

fn since_epoch() -> Result<Duration> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?)
}

impl Times {
    /// From the fault to the last request of the candidate.
    pub(crate) fn total(&self) -> Duration {
        self.last.saturating_sub(self.fault)
    }
}

impl Events {
    async fn open(stack: &Stack) -> Result<Self> {
        let url = format!(
            "http://{}/v1/events?recording=true",
            stack.controller.address()
        );
        let response = ombre_tests::http::client()?
            .get(url)
            .bearer_auth(stack.controller.token())
            .send()
            .await?;
        Ok(Self {
            response: response.error_for_status()?,
            text: String::new(),
        })
    }

    /// Reads until the release has failed back: the first tick that showed the fault, and the decision.
    async fn fail_back(&mut self) -> Result<(Duration, Duration)> {
        let (mut seen, mut decided) = (None, None);
        loop {
            let data = self.next().await?;
            let at = data.get("at").and_then(Value::as_u64);
            let Some(at) = at.map(Duration::from_millis) else {
                continue;
            };
            // The ticks have a channel of their own, and may come after what they led to.
            if let Some(decided) = decided
                && data.get("tick").is_some()
                && at > decided
            {
                return Ok((seen.context("it was decided without a tick")?, decided));
            }
            let count = |name: &str| data.pointer(&format!("{CANDIDATE}/{name}"));
            let count = |name: &str| count(name).and_then(Value::as_u64).unwrap_or(0);
            if count("errors") >= 5 && 2 * count("errors") >= count("requests") {
                seen.get_or_insert(at);
            }
            if data.pointer("/detail/transition/to") == Some(&json!("failed_back")) {
                decided = Some(at);
            }
        }
    }

    /// The next event's data.
    async fn next(&mut self) -> Result<Value> {
        loop {
            while let Some((line, rest)) = self.text.split_once('\n') {
                let data = line.strip_prefix("data:").map(serde_json::from_str);
                self.text = rest.to_owned();
                if let Some(data) = data {
                    return Ok(data?);
                }
            }
            let chunk = self.response.chunk().await?.context("the events ended")?;
            self.text.push_str(&String::from_utf8_lossy(&chunk));
        }
    }
}
