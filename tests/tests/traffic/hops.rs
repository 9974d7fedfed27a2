//! Several Envoys with ombre, one behind the other: what a hop writes about its own service decides nothing at the next
//! one, whatever the applications between them forward. What the client asks for may decide at each hop, and so may the
//! color. `docs/routing/recipes.md` describes them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use ombre_tests::client::{Answer, Ask};
use ombre_tests::envoy::Example;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::tagging::Tagging;
use ombre_tests::upstream::{Forwarded, Relay};

/// The first hop has v1 and v3, the next ones have v1 and v2, of which v2 has all users.
const FRONT: &str = r#"apiVersion: ombre/v1
services:
  - name: front
    routes: [{ name: front, path: "/front/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1, stage: prod, build_id: b1 }, { name: v3, cluster: demo_v2 }]
    default: v1
    on_unknown: reject
    unit: [{ header: x-user-id }, mint]
    experiment: { experiment: e, groups: [{ name: all, weight: 100, features: { a: true } }] }
"#;
const BACK: &str = r#"apiVersion: ombre/v1
services:
  - name: back
    routes: [{ name: back, path: "/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    on_unknown: reject
    colors: { blue: v1 }
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 100 }
"#;

/// Lets the upstreams of one hop ask the next one before they answer.
fn connect(from: &Stack, path: &str, to: &Stack, forwarded: Forwarded) {
    for upstream in [&from.v1, &from.v2] {
        upstream.set_relay(Relay {
            from: path.to_owned(),
            address: to.envoy.address(),
            to: "/next".to_owned(),
            forwarded,
        });
    }
}

#[tokio::test]
async fn no_hop_decides_for_the_next_one() -> Result<()> {
    Stack::with(FRONT, async |front| {
        Stack::with(BACK, async |middle| {
            Stack::with(BACK, async |back| {
                let page = || Ask::get("/front/a").header("x-user-id", "ann");
                for forwarded in [Forwarded::Nothing, Forwarded::W3c, Forwarded::All] {
                    connect(front, "/front/a", middle, forwarded);
                    connect(middle, "/next", back, forwarded);
                    for (name, ask, expected) in [
                        ("no wish", page(), "v2"),
                        (
                            "a color without a version",
                            page().header("x-envoy-traffic-color", "green"),
                            "v2",
                        ),
                        ("forged", page().header("x-ombre-version", "v1.0"), "v2"),
                        // The client asks all services for v1, if the applications pass that on.
                        (
                            "the client's wish",
                            page().header("x-api-version", "1"),
                            if forwarded == Forwarded::All {
                                "v1"
                            } else {
                                "v2"
                            },
                        ),
                        (
                            "the client's color",
                            page().header("x-envoy-traffic-color", "blue"),
                            if forwarded == Forwarded::Nothing {
                                "v2"
                            } else {
                                "v1"
                            },
                        ),
                    ] {
                        let answer = front.ask(&ask).await?;
                        ensure!(
                            answer.status == 200,
                            "{name}, {forwarded:?}: {}",
                            answer.seen()
                        );
                        let last = answer.echo()?;
                        ensure!(
                            last.path == "/next" && last.version == expected,
                            "{name}, {forwarded:?}: {}",
                            answer.seen()
                        );
                    }
                }
                Ok(())
            })
            .await
        })
        .await
    })
    .await
}

#[tokio::test]
async fn two_hops_keep_a_visitor_on_one_version() -> Result<()> {
    let halved = BACK
        .replace("    unit: [{ header: x-user-id }]\n", "")
        .replace("weight: 100", "weight: 50");
    Stack::with(&halved, async |back| {
        Stack::with(&halved.replace("back", "front"), async |front| {
            let port = |address: SocketAddr| format!("port_value: {} ", address.port());
            let [v1, v2, next] =
                [front.v1.address(), front.v2.address(), back.envoy.address()].map(port);
            let config = front
                .envoy
                .config()?
                .replace(&v1, &next)
                .replace(&v2, &next);
            front.envoy.restart_with(&config)?;
            front.envoy.ready().await?;
            front.in_force().await?;
            let mut pairs = BTreeSet::new();
            for _ in 0..100 {
                let first = front
                    .ask(&Ask::get("/a").header("cookie", "theme=dark"))
                    .await?;
                ensure!(first.all("set-cookie").count() == 1, "{}", first.seen());
                let cookie = first
                    .header("set-cookie")
                    .and_then(|it| it.split(';').next());
                let cookies = format!("theme=dark; {}", cookie.unwrap_or_default());
                ensure!(first.echo()?.header("cookie") == Some(cookies.as_str()));
                let second = front.ask(&Ask::get("/a").header("cookie", cookies)).await?;
                let versions = |answer: &Answer| {
                    anyhow::Ok((
                        answer.decision("version").map(str::to_owned),
                        answer.echo()?.version,
                    ))
                };
                ensure!(versions(&first)? == versions(&second)?, "{}", second.seen());
                pairs.insert(versions(&first)?);
            }
            ensure!(pairs.len() == 4, "both hops split the visitors: {pairs:?}");
            Ok(())
        })
        .await
    })
    .await
}

/// A service in front of ombre tags the traffic of a load test. Clients cannot, and the next hop has the same color.
#[tokio::test]
async fn tag_of_a_filter_in_front_is_the_color_on_all_hops() -> Result<()> {
    const KNOWN: &str = "Basic ZGVtbzpkZW1v";
    let tagged = r#"apiVersion: ombre/v1
services:
  - name: front
    routes: [{ name: front, path: "/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    color_sources: [tag, header, baggage]
    colors: { load-test: v2 }
"#;
    let tagging = Tagging::start("x-load-generator", "load-test").await?;
    let setup = Setup::new(tagged)
        .example(Example::Lifecycle)
        .edit(
            "port_value: 9003",
            &format!("port_value: {}", tagging.port()),
        )
        .header("authorization", KNOWN);
    setup
        .run(async |front| {
            Stack::with(
                &tagged.replace("[tag, header, baggage]", "[baggage]"),
                async |back| {
                    connect(front, "/a", back, Forwarded::W3c);
                    let page = || {
                        Ask::new("POST", "/a")
                            .header("authorization", KNOWN)
                            .body("order 7")
                    };
                    for (name, ask, expected) in [
                        ("tagged", page().header("x-load-generator", "k6"), "v2"),
                        ("not tagged", page(), "v1"),
                        ("claimed", page().header("x-traffic-tag", "load-test"), "v1"),
                    ] {
                        let answer = front.ask(&ask).await?;
                        let last = answer.echo()?;
                        ensure!(
                            answer.decision("version") == Some(expected)
                                && last.version == expected,
                            "{name}: {}",
                            answer.seen()
                        );
                    }
                    ensure!(tagging.bodies().iter().all(|body| body == "order 7"));
                    Ok(())
                },
            )
            .await
        })
        .await
}
