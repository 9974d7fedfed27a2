//! The gray release protocol, example by example, on what `ombre init` writes. `docs/development/architecture.md` names its source.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use ombre_release::settings::Score;
use ombre_release::triggers::score::score;
use ombre_tests::client::{Answer, Ask};

use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::release::{
    LONG, PACE, command, decisions_arrive, prints, release, set_weight, users,
};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::tagging::Tagging;
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: api, path: "/api/{version}/{*rest}" }
      - { name: pages, path: "/{*rest}" }
    versions:
      - { name: v1, cluster: demo_v1, stage: prod, build_id: bld-9a3f2e1 }
      - { name: v2, cluster: demo_v2, stage: canary }
    default: v1
    colors: { canary-v2: v2, stable: v1, blue: v2 }
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 0 }
"#;

/// The same with two slots that serve API 1. The candidate shares its upstream with v2.
const WITH_SLOTS: [(&str, &str); 3] = [
    (
        "build_id: bld-9a3f2e1 }",
        "api: v1 }\n      - { name: next, cluster: demo_v2, api: v1 }",
    ),
    (
        "canary-v2: v2, stable: v1",
        "canary-v2: candidate, stable: stable",
    ),
    (
        "candidate: v2,",
        "slots: [v1, next], ramp: manual, watch: 1h,",
    ),
];

const EXPERIMENT: &str = "# ab-strategy.yaml
version: v1
experiment: checkout-flow-v2
groups:
  - name: control
    weight: 60
    features: { enable_new_cart: false }
  - name: treatment
    weight: 40
    features: { enable_new_cart: true }
";

/// How the policy names its candidate.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Named,
    Slots,
    Home,
}

impl Form {
    fn policy(self) -> String {
        let slots = WITH_SLOTS
            .iter()
            .fold(POLICY.to_owned(), |text, (piece, other)| {
                text.replace(piece, other)
            });
        match self {
            Self::Named => POLICY.to_owned(),
            Self::Slots => slots,
            Self::Home => slots.replace("ramp:", "home: v1, ramp:"),
        }
    }

    /// Runs a test once the service has a candidate.
    async fn run(
        self,
        setup: Setup,
        test: impl AsyncFnOnce(&mut Stack) -> Result<()>,
    ) -> Result<()> {
        setup
            .run(async |stack| {
                if self != Self::Named {
                    prints(
                        stack,
                        &[
                            "release",
                            "shop",
                            "--stable",
                            "v1",
                            "--build",
                            "bld-9a3f2e1",
                        ],
                        "is stable",
                    )
                    .await?;
                    prints(
                        stack,
                        &["release", "shop", "--build", "next", "--slot", "next"],
                        "is the candidate",
                    )
                    .await?;
                    decisions_arrive(stack).await?;
                }
                test(stack).await
            })
            .await
    }
}

/// `make test` runs the form that `init` writes, and `make test-long` the older ones too.
macro_rules! in_each_form {
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            use super::*;

            #[tokio::test]
            async fn home() -> Result<()> {
                $test(Form::Home).await
            }

            mod long {
                use super::*;

                #[tokio::test]
                async fn named() -> Result<()> {
                    $test(Form::Named).await
                }

                #[tokio::test]
                async fn slots() -> Result<()> {
                    $test(Form::Slots).await
                }
            }
        }
    )+};
}

in_each_form!(
    requested_version_serves_at_any_share,
    color_comes_from_header_then_cookie_then_query,
    stage_and_metadata_headers_are_opt_in,
    tag_from_ext_authz_routes_and_reaches_the_upstream,
    environment_sets_the_default_and_disables_paths,
    score_follows_its_formula
);

/// Asks with headers that are written as `name: value`, separated by ` | `.
async fn get(stack: &Stack, path: &str, headers: &str) -> Result<Answer> {
    let headers = headers.split(" | ").filter_map(|it| it.split_once(": "));
    let ask = headers.fold(Ask::get(path), |ask, (name, value)| ask.header(name, value));
    stack.ask(&ask).await
}

/// Checks which upstream answers each path with its headers, for twenty users.
async fn expect(stack: &Stack, cases: &[(&str, &str, &str)]) -> Result<()> {
    for (path, headers, version) in cases {
        for user in 0..20 {
            let answer = get(stack, path, &format!("{headers} | x-user-id: {user}")).await?;
            ensure!(
                answer.echo()?.version == *version,
                "{path} {headers}: {}",
                answer.seen()
            );
        }
    }
    Ok(())
}

async fn requested_version_serves_at_any_share(form: Form) -> Result<()> {
    let cases = [
        ("/users", "Accept: application/vnd.api+v1", "v1"),
        ("/users", "Accept: application/vnd.api+v2", "v2"),
        ("/api/v1/users/123", "", "v1"),
        ("/api/v2/users", "", "v2"),
        ("/api/v2/users", "Accept: application/vnd.api+v1", "v1"),
        ("/users", "X-API-Version: v1", "v1"),
        ("/users", "X-API-Version: v2", "v2"),
    ];
    let replaced = cases.map(|(path, headers, _)| (path, headers, "v1"));
    // Only a build that is judged stays the candidate at 100%.
    let degrade = if form == Form::Named {
        ""
    } else {
        "    degrade: {}\n"
    };
    let setup = Setup::new(&(form.policy() + degrade));
    form.run(setup, async |stack| {
        expect(stack, &cases).await?;
        for share in [100.0, 20.0, 0.0] {
            set_weight(stack, share).await?;
            // Both slots serve API 1, so its clients get the slot of their user.
            let (of_slots, of_versions): (Vec<_>, Vec<_>) = cases
                .into_iter()
                .partition(|(.., it)| *it == "v1" && form != Form::Named);
            expect(stack, &of_versions).await?;
            for (user, (path, headers, _)) in of_slots.into_iter().cycle().take(80).enumerate() {
                let own = get(stack, "/users", &format!("x-user-id: {user}")).await?;
                let asked = get(stack, path, &format!("{headers} | x-user-id: {user}")).await?;
                ensure!(
                    asked.decision("version") == own.decision("version"),
                    "{}",
                    asked.seen()
                );
            }
            command(stack, json!({ "rollback": { "force": false } })).await?;
            decisions_arrive(stack).await?;
            expect(
                stack,
                if form == Form::Named {
                    &replaced
                } else {
                    &cases
                },
            )
            .await?;
            let forced =
                json!({ "command": { "set_weight": 50 }, "force": true, "reason": "a test" });
            let path = "/v1/services/shop/commands";
            let (status, answer) = stack.controller.post(path, &forced).await?;
            ensure!(status == 200, answer);
            decisions_arrive(stack).await?;
        }
        set_weight(stack, 0.0).await?;
        stack
            .override_shop(json!({ "degraded": { "v2": "v1" } }))
            .await?;
        decisions_arrive(stack).await?;
        expect(stack, &replaced).await
    })
    .await
}

async fn color_comes_from_header_then_cookie_then_query(form: Form) -> Result<()> {
    let too_long = format!("x-envoy-traffic-color: {}", "a".repeat(33));
    let setup = Setup::new(&form.policy());
    form.run(setup, async |stack| {
        for (path, headers, color, version) in [
            ("/a", "x-envoy-traffic-color: canary-v2", "canary-v2", "v2"),
            ("/a", "Cookie: traffic_color=canary-v2", "canary-v2", "v2"),
            ("/a?color=canary-v2", "", "canary-v2", "v2"),
            (
                "/a?color=stable",
                "x-envoy-traffic-color: canary-v2 | Cookie: traffic_color=stable",
                "canary-v2",
                "v2",
            ),
            (
                "/a?color=canary-v2",
                "Cookie: traffic_color=stable",
                "stable",
                "v1",
            ),
            (
                "/a",
                "baggage: traffic-color=stable | Cookie: traffic_color=canary-v2",
                "stable",
                "v1",
            ),
            ("/a", "", "prod", "v1"),
            ("/shirts?color=blue", "", "prod", "v1"),
            ("/a", "x-envoy-traffic-color: Canary_V2", "prod", "v1"),
            ("/a", &too_long, "prod", "v1"),
        ] {
            let echo = get(stack, path, headers).await?.echo()?;
            let found = (echo.header("x-envoy-traffic-color"), echo.version.as_str());
            ensure!(
                found == (Some(color), version),
                "{path} {headers}: {found:?}"
            );
        }
        Ok(())
    })
    .await
}

async fn stage_and_metadata_headers_are_opt_in(form: Form) -> Result<()> {
    let id = "3f2504e0-4f89-41d3-9a0c-0305e82c3301";
    let names = [
        "x-api-version",
        "x-env-stage",
        "x-ombre-build-id",
        "x-request-id",
    ];
    let opted_in = form
        .policy()
        .replace("name: v2,", "name: v2.1,")
        .replace(": v2,", ": v2.1,")
        .replace(": v2 ", ": v2.1 ")
        + "    verification: open\n    headers: { version: X-Api-Version, stage: X-Env-Stage }\n";
    let setup = Setup::new(&form.policy()).edit("use_remote_address: true", "");
    form.run(setup, async |stack| {
        let sent = format!("X-Stage: v2 | X-Request-ID: {id}");
        let echo = get(stack, "/a", &sent).await?.echo()?;
        let found = names.map(|name| echo.header(name));
        ensure!(
            echo.version == "v1" && found == [None, None, Some("bld-9a3f2e1"), Some(id)],
            "{echo:?}"
        );

        stack.change_policy(&opted_in).await?;
        let echo = get(stack, "/a", &sent).await?.echo()?;
        let found = names.map(|name| echo.header(name));
        ensure!(
            echo.version == "v2" && found == [Some("v2.1"), Some("canary"), None, Some(id)],
            "{echo:?}"
        );
        Ok(())
    })
    .await
}

/// How many of 500 users get the new cart.
async fn treated(stack: &Stack) -> Result<u32> {
    let features = BTreeMap::from([
        (
            "checkout-flow-v2=control",
            (r#"{"enable_new_cart":false}"#, 0),
        ),
        (
            "checkout-flow-v2=treatment",
            (r#"{"enable_new_cart":true}"#, 1),
        ),
    ]);
    let mut treated = 0;
    for user in 0..500 {
        let echo = get(stack, "/a", &format!("x-user-id: {user}"))
            .await?
            .echo()?;
        let group = echo.header("x-ombre-group").and_then(|it| features.get(it));
        let (expected, count) = group.context("no group")?;
        ensure!(echo.header("x-ombre-features") == Some(*expected));
        treated += count;
    }
    Ok(treated)
}

async fn tag_from_ext_authz_routes_and_reaches_the_upstream(form: Form) -> Result<()> {
    let tagging = Tagging::start("x-tester", "canary-v2").await?;
    let service = json!({ "google_grpc": { "target_uri": format!("127.0.0.1:{}", tagging.port()), "stat_prefix": "tags" }, "timeout": "10s" });
    let filter = json!({ "name": "tagging", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz",
        "grpc_service": service,
    } });
    let setup = Setup::new(&format!("{}    color_sources: [tag]\n", form.policy())).edit(
        "http_filters:",
        &format!("http_filters:\n{:18}- {filter}", ""),
    );
    form.run(setup, async |stack| {
        for (sent, expected) in [
            ("x-tester: 1", (Some("canary-v2"), "v2")),
            ("X-Traffic-Tag: canary-v2", (None, "v1")),
        ] {
            let echo = get(stack, "/a", sent).await?.echo()?;
            let found = (echo.header("x-traffic-tag"), echo.version.as_str());
            ensure!(found == expected, "{sent}: {found:?}");
        }
        Ok(())
    })
    .await
}

async fn environment_sets_the_default_and_disables_paths(form: Form) -> Result<()> {
    let minors = "      - { name: v2.2, cluster: demo_v2 }\n      - { name: v2.3, cluster: demo_v2 }\n    default:";
    let setup = Setup::new(&form.policy().replace("    default:", minors))
        .environment("ROUTE_VERSION", "v2.2-stable")
        .environment("DISABLE_ROUTES", "/admin,/debug");
    form.run(setup, async |stack| {
        for (path, status, version) in [
            ("/users", 200, Some("v2.2")),
            ("/api/v2.3/users", 200, Some("v2.3")),
            ("/admin", 404, None),
            ("/debug/vars", 404, None),
        ] {
            let answer = get(stack, path, "").await?;
            let found = (answer.status, answer.decision("version"));
            ensure!(found == (status, version), "{path}: {}", answer.seen());
        }
        Ok(())
    })
    .await
}

/// Each row has its score exactly. On Envoy the candidate gets the row's delay and error rate, and the controller must score
/// what it measures by the same formula: a test machine cannot be held to a request rate or a percentile.
async fn score_follows_its_formula(form: Form) -> Result<()> {
    let policy = form.policy().replace("weight: 0", "weight: 50")
        + "    degrade: { evidence: { interval: 250ms, judge: 500ms }, guards: { warmup: 0s } }\n";
    for (qps, delay_ms, fail, expected, degrades) in [
        (1200.0, 600, 0.02, 0.72, false),
        (800.0, 950, 0.04, 0.88, true),
    ] {
        let row = score(&Score::default(), qps, delay_ms as f64, fail);
        ensure!(
            (row.score - expected).abs() < 1e-9 && row.above == degrades,
            "{row:?}"
        );
        let setup = Setup::new(&policy);
        form.run(setup, async |stack| {
            // Equally bad versions are not failed back, so the candidate keeps its traffic.
            for upstream in [&stack.v1, &stack.v2] {
                upstream.set_faults(Faults {
                    fail,
                    delay_ms,
                    ..Faults::default()
                });
            }
            let shots = users();
            let load = Load::start(stack.envoy.address(), 100, PACE, shots)?;
            eventually(
                LONG,
                "the controller scores the row's traffic",
                async || {
                    let now = release(stack).await?;
                    let seen = now.pointer("/judgement/score").context("no score")?;
                    let part = |name| seen.get(name).and_then(Value::as_f64).context("no score");
                    let (qps, p95, errors) = (part("qps")?, part("p95_ms")?, part("error_rate")?);
                    ensure!(
                        p95 >= 0.9 * row.p95_ms && (errors - fail).abs() < 0.01,
                        "{seen}"
                    );
                    let parts = [
                        (qps / 1000.0, 0.3),
                        (p95 / 800.0, 0.4),
                        (errors / 0.05, 0.3),
                    ];
                    let sum: f64 = parts
                        .map(|(part, weight)| part.min(1.0) * weight)
                        .iter()
                        .sum();
                    ensure!((part("score")? - sum).abs() < 1e-9, "{sum}: {seen}");
                    Ok(())
                },
            )
            .await?;
            load.stop().await.map(drop)
        })
        .await?;
    }
    Ok(())
}

mod long {
    use super::*;

    in_each_form!(experiment_file_is_followed_unless_invalid);

    async fn experiment_file_is_followed_unless_invalid(form: Form) -> Result<()> {
        const FILE: &str = "ab-strategy.yaml";
        let setup = Setup::new(&format!("{}    experiment: {FILE}\n", form.policy()));
        form.run(setup.file(FILE, EXPERIMENT), async |stack| {
            let before = treated(stack).await?;
            ensure!((170..=230).contains(&before), "{before} of 500");
            for (good, bad, problem) in [
                ("weight: 40", "weight: 41", "101"),
                ("name: treatment", "name: control", "`control`"),
                ("cart: true", "cart: 7", "enable_new_cart"),
            ] {
                stack.write_file(FILE, &EXPERIMENT.replace(good, bad))?;
                eventually(LONG, "the file is refused", async || {
                    let refused = json!(stack.controller.refused_files().await?).to_string();
                    ensure!(refused.contains(problem), "{refused}");
                    Ok(())
                })
                .await?;
            }
            ensure!(treated(stack).await? == before);
            stack.write_file(FILE, &EXPERIMENT.replace("60", "0").replace("40", "100"))?;
            eventually(LONG, "all users are treated", async || {
                ensure!(treated(stack).await? == 500);
                Ok(())
            })
            .await
        })
        .await
    }
}
