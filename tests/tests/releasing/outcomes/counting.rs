//! What the controller has counted, by its recording, against what the client did.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::http::{HeaderMap, Request, Response};
use ombre_plan::outcomes::{Ending, Report};
use ombre_release::fleet::Tick;
use ombre_release::samples::Sample;
use ombre_tests::client::{Ask, Connection, ask};
use ombre_tests::envoy::Example;
use ombre_tests::feed::Feed;
use ombre_tests::misbehaving::{Conduct, Misbehaving, ask_and_leave};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{LONG, SHOP, hold};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::{access, binaries, with_every_feed};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::without_statistics;

with_every_feed!(every_ending_is_counted_as_what_it_is);

/// v1 has all users, so that no failure moves any.
const JUDGED: &str = "    rollout: { candidate: v2, weight: 0 }\n    degrade: {}\n";

type Endings = BTreeMap<(String, Ending), u64>;

/// A running `ombre record`.
pub(super) struct Recording(
    PathBuf,
    #[expect(dead_code, reason = "it ends when it is dropped")] Process,
);

impl Recording {
    /// Waits until so many Envoys report, and ticks are recorded.
    pub(super) async fn start(stack: &Stack, envoys: u64) -> Result<Self> {
        eventually(LONG, "the filters report", async || {
            let services = stack.controller.json("/v1/services").await?;
            let mut sources = services
                .get("sources")
                .and_then(Value::as_array)
                .into_iter()
                .flatten();
            let filter = sources.find(|source| source["url"] == "filter");
            ensure!(
                filter.is_some_and(|it| it["envoys"] == envoys),
                "{services:#}"
            );
            Ok(())
        })
        .await?;
        let path = stack.dir().join("recording.jsonl");
        let mut command = stack.controller.cli(&["record"])?;
        command.arg("--recording").arg(&path);
        let log = stack.dir().join("record.log");
        let recording = Self(
            path,
            Process::start("ombre record", command, &log, Group::Shared)?,
        );
        let has_ticks = async || recording.ticks()?.get(1).map(drop).context("no ticks");
        eventually(LONG, "ticks are recorded", has_ticks).await?;
        Ok(recording)
    }

    pub(super) fn ticks(&self) -> Result<Vec<Tick>> {
        let text = std::fs::read_to_string(&self.0)?;
        let lines = text
            .lines()
            .filter_map(|it| serde_json::from_str::<Value>(it).ok());
        let ticks = lines.filter_map(|mut line| line.get_mut("tick").map(Value::take));
        let mut ticks: Vec<Tick> = serde_json::from_value(ticks.collect())?;
        ticks.retain(|tick| !tick.early);
        Ok(ticks)
    }

    /// Waits until both versions together have these endings, and two more ticks have added nothing.
    pub(super) async fn has(&self, expected: &Endings) -> Result<()> {
        let mut since = None;
        eventually(LONG, "the counts are the client's", async || {
            let (ticks, mut counted) = (self.ticks()?, Endings::new());
            let outcomes = ticks.iter().filter_map(|tick| tick.outcomes.get("shop"));
            for row in outcomes.flat_map(|it| it.candidate.iter().chain(&it.stable)) {
                for (ending, count) in &row.endings {
                    *counted.entry((row.route.clone(), *ending)).or_default() += count;
                }
            }
            ensure!(counted == *expected, "{counted:?}, not {expected:?}");
            ensure!(
                ticks.len() >= *since.get_or_insert(ticks.len()) + 2,
                "more may come"
            );
            Ok(())
        })
        .await
    }
}

fn user(path: &str, number: u64) -> Ask {
    Ask::get(path).header("x-user-id", number.to_string())
}

async fn every_ending_is_counted_as_what_it_is(feed: Feed) -> Result<()> {
    // The client leaves before Envoy's timeout, or waits for it.
    let (leaves, waits) = (Duration::from_secs(1), SOON);
    // Over xDS, the timeout ends when the response begins.
    let stalled = match feed {
        Feed::File => Ending::TimedOut,
        Feed::Sotw | Feed::Delta => Ending::Abandoned,
    };
    let cases = [
        ("page", Conduct::Status(200), waits, Ending::Ok),
        ("missing", Conduct::Status(404), waits, Ending::NotFound),
        ("error", Conduct::Status(500), waits, Ending::ServerError),
        ("call", Conduct::FailedCall, waits, Ending::ServerError),
        ("reset", Conduct::Reset, waits, Ending::Broken),
        ("cut-off", Conduct::CutOff, waits, Ending::Broken),
        ("hang", Conduct::Hang, waits, Ending::TimedOut),
        ("stall", Conduct::Stall, waits, stalled),
        ("hang-left", Conduct::Hang, leaves, Ending::Abandoned),
        ("stall-left", Conduct::Stall, leaves, Ending::Abandoned),
        ("stream-left", Conduct::OpenStream, leaves, Ending::Ok),
        ("stream-cut", Conduct::BrokenStream, waits, Ending::Broken),
    ];
    let routes = cases.map(|(name, ..)| format!("{{ name: {name}, path: /{name} }}, "));
    let routes = format!("routes: [{}", routes.concat());
    let policy =
        format!("{SHOP}    colors: {{ canary: v2 }}\n{JUDGED}").replace("routes: [", &routes);
    let setup = Setup::new(&policy)
        .feed(feed)
        .timeout(Duration::from_secs(4));
    let test = async |stack: &mut Stack| {
        let conduct = move |path: &str, _| {
            let case = cases
                .iter()
                .find(|(name, ..)| path.strip_prefix('/') == Some(name));
            case.map_or(Conduct::Status(200), |(_, conduct, ..)| *conduct)
        };
        let _v1 = Misbehaving::in_place_of(&stack.v1, conduct).await?;
        stack.v2.close();
        let recording = Recording::start(stack, 1).await?;
        let (address, mut clients) = (stack.envoy.address(), JoinSet::new());
        for (name, _, patience, _) in cases {
            clients.spawn(ask_and_leave(
                address,
                user(&format!("/{name}"), 1),
                patience,
            ));
        }
        stack
            .ask(&user("/shop/a", 1).header("x-envoy-traffic-color", "canary"))
            .await?;
        clients
            .join_all()
            .await
            .into_iter()
            .collect::<Result<()>>()?;
        let endings = cases.iter().map(|(name, .., ending)| (*name, *ending));
        let endings = endings.chain([("pages", Ending::Unreachable)]);
        recording
            .has(
                &endings
                    .map(|(name, it)| ((name.to_owned(), it), 1))
                    .collect(),
            )
            .await
    };
    setup.run(test).await
}

/// Answers each call on the first connection with a head, and then with the status INTERNAL in the trailers.
async fn fail_calls(listener: TcpListener) -> Result<()> {
    let mut connection = h2::server::handshake(listener.accept().await?.0).await?;
    while let Some((_, mut response)) = connection.accept().await.transpose()? {
        let head = Response::builder().header("content-type", "application/grpc");
        let trailers = HeaderMap::from_iter([("grpc-status".parse()?, 13.into())]);
        let mut body = response.send_response(head.body(())?, false)?;
        body.send_trailers(trailers)?;
    }
    Ok(())
}

#[tokio::test]
async fn grpc_status_in_the_trailers_counts() -> Result<()> {
    let policy = format!("{SHOP}    colors: {{ canary: v2 }}\n{JUDGED}");
    let v2 = "    - name: demo_v2\n";
    let setup =
        without_statistics(&policy).edit(v2, &format!("{v2}      http2_protocol_options: {{}}\n"));
    let test = async |stack: &mut Stack| {
        stack.v2.close();
        let bind = async || Ok(TcpListener::bind(stack.v2.address()).await?);
        let _v2 = tokio::spawn(fail_calls(
            eventually(SOON, "the address is free", bind).await?,
        ));
        let recording = Recording::start(stack, 1).await?;
        let call = user("/shop/a", 1).header("x-envoy-traffic-color", "canary");
        ask_and_leave(stack.envoy.address(), call, SOON).await?;
        recording
            .has(&[(("pages".to_owned(), Ending::ServerError), 1)].into())
            .await
    };
    setup.run(test).await
}

/// Sends so many requests of four kinds over several connections while the policy changes.
async fn counts_equal_the_clients(feed: Feed, requests: u64) -> Result<()> {
    const KINDS: [(Conduct, Ending); 4] = [
        (Conduct::Status(200), Ending::Ok),
        (Conduct::Status(302), Ending::Redirect),
        (Conduct::Status(404), Ending::NotFound),
        (Conduct::Status(500), Ending::ServerError),
    ];
    let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 50 }}\n    degrade: {{}}\n");
    let test = async |stack: &mut Stack| {
        hold(stack).await?;
        let conduct = |path: &str, _| {
            let kind = path
                .strip_prefix("/shop/")
                .and_then(|it| KINDS.get(it.parse::<usize>().ok()?));
            kind.map_or(Conduct::Status(200), |(conduct, _)| *conduct)
        };
        let _v1 = Misbehaving::in_place_of(&stack.v1, conduct).await?;
        let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
        let recording = Recording::start(stack, 1).await?;
        let mut workers = stack.envoy.worker_connections().await?;
        let mut clients = JoinSet::new();
        for _ in 0..2 {
            for mut connection in stack.envoy.worker_connections().await? {
                clients.spawn(async move {
                    for number in 0..requests / 4 {
                        connection
                            .ask(&user(&format!("/shop/{}", number % 4), number / 4))
                            .await?;
                    }
                    anyhow::Ok(())
                });
            }
        }
        while !clients.is_empty() {
            stack.change_policy_on(&policy, &mut workers).await?;
            let pause = Duration::from_millis(requests / 20);
            let pause = tokio::time::timeout(pause, clients.join_next());
            pause.await.ok().flatten().transpose()?.transpose()?;
        }
        recording
            .has(
                &KINDS
                    .map(|(_, it)| (("pages".to_owned(), it), requests / 4))
                    .into(),
            )
            .await
    };
    Setup::new(&policy).feed(feed).run(test).await
}

mod long {
    use super::*;

    with_every_feed!(a_hundred_thousand_requests_are_counted_exactly);

    async fn a_hundred_thousand_requests_are_counted_exactly(feed: Feed) -> Result<()> {
        counts_equal_the_clients(feed, 100_000).await
    }

    #[tokio::test]
    async fn routes_of_envoy_are_seen_as_they_turn_out() -> Result<()> {
        let route = |name: &str, action: &str| {
            format!("- {{ match: {{ path: /shop/{name} }}, {action} }}\n                        ")
        };
        let chosen = "route: { cluster_specifier_plugin: shop";
        let own = [
            route("direct", "direct_response: { status: 503 }"),
            route("other", "route: { cluster: demo_v2 }"),
            route(
                "retry",
                &format!("{chosen}, retry_policy: {{ retry_on: 5xx }} }}"),
            ),
            route(
                "socket",
                &format!("{chosen}, upgrade_configs: [{{ upgrade_type: websocket }}] }}"),
            ),
            "# [4]".to_owned(),
        ];
        let setup = Setup::new(&format!("{SHOP}{JUDGED}"))
            .example(Example::Specifier)
            .unbound();
        let test = async |stack: &mut Stack| {
            let conduct = |path: &str, number| match (path, number) {
                ("/shop/socket", _) => Conduct::Upgrade,
                (_, 0) => Conduct::Status(500),
                _ => Conduct::Status(200),
            };
            let _v1 = Misbehaving::in_place_of(&stack.v1, conduct).await?;
            let recording = Recording::start(stack, 1).await?;
            for (name, status) in [("direct", 503), ("other", 200), ("retry", 200)] {
                let answer = stack.ask(&user(&format!("/shop/{name}"), 1)).await?;
                ensure!(answer.status == status, "{name}: {}", answer.seen());
            }
            let upgrade = user("/shop/socket", 1).header("connection", "upgrade");
            let mut socket = Connection::open(stack.envoy.address()).await?;
            let answer = socket.ask(&upgrade.header("upgrade", "websocket")).await?;
            ensure!(answer.status == 101, "{}", answer.seen());
            // The socket is still open.
            let endings = [Ending::Misrouted, Ending::Retried, Ending::Ok];
            recording
                .has(&endings.map(|it| (("pages".to_owned(), it), 1)).into())
                .await
        };
        setup.edit("# [4]", &own.concat()).run(test).await
    }
}

#[tokio::test]
async fn reports_over_xds_have_the_token_of_the_bootstrap() -> Result<()> {
    let (dir, port) = (tempfile::tempdir()?, Port::free()?);
    let path = |name: &str| dir.path().join(name).display().to_string();
    let create = ["token", "create", "--role", "envoy", "--output", "json"];
    let created = Command::new(binaries::ombre()?).args(create).output()?;
    let created: Value = serde_json::from_slice(&created.stdout)?;
    std::fs::write(path("token"), created["token"].as_str().unwrap_or_default())?;
    let entry = created["access_file_entry"].as_str().unwrap_or_default();
    std::fs::write(
        path("access.yaml"),
        format!("{}  - {entry}\n", access::file(&[])),
    )?;
    let address = port.address().to_string();
    let setup = Setup::new(&format!("{SHOP}{JUDGED}")).feed(Feed::Sotw);
    let setup = setup.arguments(&["--access", &path("access.yaml"), "--xds-listen", &address]);
    let setup = setup.bootstrap(&["--controller", &address, "--token-file", &path("token")]);
    let test = async |stack: &mut Stack| {
        let recording = Recording::start(stack, 1).await?;
        stack.ask(&user("/shop/a", 1)).await?;
        let (mut anonymous, connection) =
            h2::client::handshake(TcpStream::connect(&address).await?).await?;
        let _connection = tokio::spawn(connection);
        let report = Request::post(format!("http://{address}/v1/delivery/outcomes"));
        let report = report.header("content-type", Report::MEDIA_TYPE).body(())?;
        let status = anonymous.send_request(report, true)?.0.await?.status();
        ensure!(status == 401, "{status}");
        recording
            .has(&[(("pages".to_owned(), Ending::Ok), 1)].into())
            .await
    };
    setup.run(test).await
}

mod wasm {
    use super::*;

    #[tokio::test]
    async fn mixed_fleet_counts_each_request_once() -> Result<()> {
        let test = async |stack: &mut Stack| {
            // Its filter cannot report, and its requests go to the fallback.
            let edit = (r#""cluster":"ombre_controller""#, r#""cluster":"nowhere""#);
            let silent = stack.another_envoy("envoy-2", &[edit]).await?;
            let recording = Recording::start(stack, 1).await?;
            // The Envoy that only pushes statistics counts from its second message on.
            let is_whole = async || {
                let last = recording
                    .ticks()?
                    .pop()
                    .and_then(|mut it| it.releases.remove("shop"));
                let services = stack.controller.json("/v1/services").await?;
                ensure!(
                    services.to_string().contains(r#"["envoy-2"]"#),
                    "{services}"
                );
                ensure!(
                    last.as_ref().is_some_and(|it| it.stable == Sample::Idle),
                    "{last:?}"
                );
                Ok(())
            };
            eventually(LONG, "both Envoys are seen", is_whole).await?;
            for (address, requests) in [(stack.envoy.address(), 30), (silent.address(), 7)] {
                for number in 0..requests {
                    ask(address, &user("/shop/a", number)).await?;
                }
            }
            recording
                .has(&[(("pages".to_owned(), Ending::Ok), 30)].into())
                .await?;
            eventually(LONG, "the totals have both", async || {
                let ticks = recording.ticks()?;
                let requests =
                    ticks.iter().map(
                        |tick| match tick.releases.get("shop").map(|it| &it.stable) {
                            Some(Sample::Counted(counts)) => counts.requests,
                            _ => 0,
                        },
                    );
                let requests: u64 = requests.sum();
                ensure!(requests == 37, "{requests} requests");
                Ok(())
            })
            .await
        };
        let policy = format!(
            "{SHOP}    rollout: {{ candidate: v2, weight: 0 }}\n    degrade: {{ evidence: {{ interval: 2s }} }}\n"
        );
        Setup::new(&policy).statistics().run(test).await
    }
}
