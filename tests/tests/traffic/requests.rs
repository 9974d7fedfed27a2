//! Requests as browsers, package managers, gateways and old applications send them, to a service that was there before
//! ombre.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use ombre_tests::client::{Answer, Ask, ask};
use ombre_tests::feed::Feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;

/// A service with these fields. It has v1, the default, and v2, unless they say otherwise.
fn policy(fields: &str) -> String {
    let mut text = r#"apiVersion: ombre/v1
services:
  - name: shop
"#
    .to_owned();
    for (key, value) in [
        ("routes", r#"[{ name: all, path: "/{*rest}" }]"#),
        (
            "versions",
            "[{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]",
        ),
        ("default", "v1"),
        ("unit", "[{ header: x-user-id }, mint]"),
    ] {
        if !fields
            .lines()
            .any(|line| line.trim_start().starts_with(&format!("{key}:")))
        {
            text += &format!("    {key}: {value}\n");
        }
    }
    for line in fields.lines().filter(|line| !line.trim().is_empty()) {
        text += &format!("    {}\n", line.trim_start());
    }
    text
}

fn decided(answer: &Answer) -> String {
    let part = |name| answer.decision(name).unwrap_or("-");
    format!("{} {}", part("version"), part("reason"))
}

/// The policy's fields, and requests with the version and reason of each.
type Case<'a> = (&'a str, &'a [(Ask, &'a str)]);

async fn check(stack: &mut Stack, cases: &[Case<'_>]) -> Result<()> {
    for (fields, requests) in cases {
        stack.change_policy(&policy(fields)).await?;
        for (request, expected) in *requests {
            // The release follows an edited weight a moment later.
            eventually(SOON, fields, async || {
                let answer = stack.ask(request).await?;
                let seen = || format!("{request:?}\n{}", answer.seen());
                ensure!(decided(&answer) == *expected, "not {expected}: {}", seen());
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

const RELEASE: &str = "versions: [{ name: v1, cluster: demo_v1 }, { name: v2.0, cluster: demo_v1 }, { name: v2.1, cluster: demo_v2 }]
default: v2.0
rollout: { candidate: v2.1, weight: W }";

#[tokio::test]
async fn release_decides_within_the_major_that_is_asked_for() -> Result<()> {
    Stack::with(&policy(""), async |stack| {
        let by_path = r#"routes: [{ name: api, path: "/api/{version}/orders" }, { name: all, path: "/{*rest}" }]"#;
        let [none, all] = ["0", "100"].map(|weight| format!("{by_path}\n{}", RELEASE.replace('W', weight)));
        let path = Ask::get("/api/v2/orders");
        let header = Ask::get("/a").header("x-api-version", "2");
        let accept = Ask::get("/a").header("accept", "application/vnd.shop.v2+json");
        let full = Ask::get("/a").header("x-api-version", "2.1");
        check(
            stack,
            &[
                (
                    &none,
                    &[
                        (path.clone(), "v2.0 path"),
                        (header.clone(), "v2.0 header"),
                        (accept.clone(), "v2.0 accept"),
                        (full.clone(), "v2.1 header"),
                    ],
                ),
                (
                    &all,
                    &[(path.clone(), "v2.1 path"), (header, "v2.1 header"), (accept, "v2.1 accept")],
                ),
                (
                    "versions: [{ name: v1, cluster: demo_v1 }, { name: v2.1, cluster: demo_v2 }]",
                    &[
                        (Ask::get("/a").header("x-api-version", "v2.0"), "v2.1 header"),
                        (Ask::get("/a").header("x-api-version", "v2.2"), "v2.1 header"),
                    ],
                ),
            ],
        )
        .await?;
        // A degraded candidate gives the whole major back.
        stack.change_policy(&policy(&all)).await?;
        stack
            .override_shop(json!({ "degraded": { "v2.1": "v2.0" } }))
            .await?;
        stack
            .on_every_worker(&path, |answer| {
                ensure!(decided(answer) == "v2.0 path");
                Ok(())
            })
            .await
    })
    .await
}

#[tokio::test]
async fn values_of_clients_and_applications_are_no_wishes() -> Result<()> {
    Stack::with(&policy(""), async |stack| {
        let docker = "application/vnd.docker.distribution.manifest.v2+json";
        let parameters = "detect: [{ accept: { parameter: version } }, { content_type: { vendors: [shop], parameter: version } }]";
        let post = |kind: &str| Ask::new("POST", "/a").header("content-type", kind).body("{}");
        let own = "color_sources: [{ query: color }]\ncolors: { blue: v2 }";
        let cookie = |sent: &str| Ask::get("/a").header("cookie", sent);
        let uid = "unit: [{ cookie: uid }]\nrollout: { candidate: v2, weight: 99.999 }";
        check(
            stack,
            &[
                (
                    "rollout: { candidate: v2, weight: 0 }\ncolors: { blue: v2 }",
                    &[
                        (Ask::get("/v2/library/debian/manifests/12").header("accept", docker), "v1 default"),
                        (Ask::get("/static/app.js?version=3.1.4"), "v1 default"),
                        (Ask::get("/list?version=2"), "v1 default"),
                        (Ask::get("/shirts?color=blue"), "v1 default"),
                        (Ask::get("/a").header("x-api-version", "2022-11-28"), "v1 default"),
                        (Ask::get("/a?version=v2.0"), "v2 query"),
                    ],
                ),
                (
                    parameters,
                    &[
                        (Ask::get("/a").header("accept", "application/vnd.shop+json; version=2"), "v2 accept"),
                        (Ask::get("/a").header("accept", "application/json; version=2"), "v2 accept"),
                        (post("application/json; version=2"), "v2 content_type"),
                        (post("application/vnd.shop.v2+json"), "v2 content_type"),
                        (post("application/json"), "v1 default"),
                    ],
                ),
                (own, &[(Ask::get("/shirts?color=blue"), "v2 color"), (Ask::get("/shirts?color=Navy"), "v1 default")]),
                (uid, &[(cookie("uid=; uid=abc"), "v2 rollout"), (cookie("uid="), "v1 default")]),
            ],
        )
        .await?;

        // What is the application's own arrives as it was sent.
        stack.change_policy(&policy("detect: [path]")).await?;
        let sent = [("x-api-version", "2022-11-28"), ("x-build-id", "ios-7"), ("x-env-stage", "beta")];
        let request = sent.iter().fold(Ask::get("/a?version=3&color=red"), |ask, (name, value)| {
            ask.header(name, value)
        });
        let echo = stack.ask(&request).await?.echo()?;
        for (name, value) in sent {
            ensure!(echo.header(name) == Some(value), "{name}: {echo:?}");
        }
        ensure!(echo.path == "/a?version=3&color=red", "{}", echo.path);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn new_visitor_gets_one_cookie_as_the_policy_says() -> Result<()> {
    let fields = "rollout: { candidate: v2, weight: 50 }
        mint: { cookie: visitor, domain: example.com, path: /, same_site: none, lifetime: 30d }";
    // A load balancer in front ends TLS, and says so.
    let trusting = "use_remote_address: true\n                xff_num_trusted_hops: 1";
    let setup = Setup::new(&policy(fields)).edit("use_remote_address: true", trusting);
    setup
        .run(async |stack| {
            let attributes = "Max-Age=2592000; Path=/; Domain=example.com; HttpOnly; SameSite=None";
            for (proto, expected) in [("http", ""), ("https", "; Secure"), ("HTTPS", "; Secure")] {
                let page = Ask::get("/").header("x-forwarded-proto", proto);
                let answer = stack.ask(&page).await?;
                let cookie = answer.header("set-cookie").context("no cookie")?;
                let (unit, found) = cookie.split_once("; ").context("no attributes")?;
                ensure!(
                    unit.starts_with("visitor=") && found == format!("{attributes}{expected}"),
                    "{proto}: {cookie}"
                );
            }
            // A page and its parts, all at once.
            let dest = |path: &str, dest: &str| Ask::get(path).header("sec-fetch-dest", dest);
            let mut all = vec![dest("/", "document")];
            all.extend(
                (0..8)
                    .map(|number| dest(&format!("/{number}.js"), ["script", "image"][number % 2])),
            );
            let address = stack.envoy.address();
            let answers = try_join_all(all.iter().map(|request| ask(address, request))).await?;
            let cookies = answers
                .iter()
                .filter(|answer| answer.header("set-cookie").is_some());
            ensure!(cookies.count() == 1, "not one cookie");
            let parts: Vec<_> = answers.iter().skip(1).map(decided).collect();
            ensure!(parts.iter().all(|part| part == "v1 default"), "{parts:?}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn shares_have_three_decimals_everywhere() -> Result<()> {
    let fields = "rollout: { candidate: v2, weight: 0.1%, steps: [0.1, 1, 10, 100], ramp: manual }";
    Stack::with(&policy(fields), async |stack| {
        for (arguments, expected) in [
            (&["status", "shop"][..], "0.1%"),
            (&["set-weight", "shop", "0.5", "--reason", "test"], "0.5%"),
            (
                &["set-weight", "shop", "12.345%", "--reason", "test"],
                "12.345%",
            ),
        ] {
            let output = stack.controller.cli(arguments)?.output()?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned()
                + &String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success() && text.contains(expected),
                "{arguments:?}: {text}"
            );
        }
        let wrong = stack
            .controller
            .cli(&["set-weight", "shop", "half", "--reason", "test"])?;
        let output = { wrong }.output()?;
        let text = String::from_utf8_lossy(&output.stderr);
        ensure!(
            text.contains("'half'") && text.contains("percentage"),
            "{text}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn stage_chooses_a_group_for_one_request() -> Result<()> {
    let fields = "verification: { token: sesame-sesame }
        experiment: { experiment: cart, groups: [{ name: control, weight: 100 }, { name: treatment, weight: 0, version: v2, features: { new: true } }] }";
    Stack::with(&policy(fields), async |stack| {
        let staged = Ask::get("/a")
            .header("x-stage", "cart=treatment")
            .header("x-user-id", "ann");
        let answer = stack
            .ask(&staged.clone().header("x-stage-token", "sesame-sesame"))
            .await?;
        let echo = answer.echo()?;
        ensure!(decided(&answer) == "v2 experiment", "{}", answer.seen());
        ensure!(
            echo.header("x-ombre-features") == Some(r#"{"new":true}"#),
            "{echo:?}"
        );
        ensure!(
            echo.header("x-ombre-group").is_none(),
            "it counts for nothing: {echo:?}"
        );
        let without = stack.ask(&staged).await?;
        ensure!(decided(&without) == "v1 default", "{}", without.seen());
        Ok(())
    })
    .await
}

/// Envoy adds `-shadow` to the host of each copy.
#[tokio::test]
async fn mirrored_copies_are_decided_like_their_originals() -> Result<()> {
    let hosts = r#"routes: [{ name: all, hosts: [shop.example.com], path: /copied }]"#;
    let route = "route: { cluster: demo_v1, timeout: 15s }";
    let mirroring =
        "route: { cluster: demo_v1, timeout: 15s, request_mirror_policies: [{ cluster: copies }] }";
    Stack::with(&policy(&format!("{hosts}\nrollout: {{ candidate: v2, weight: 100 }}")), async |second| {
        let clusters = format!(
            "  clusters:\n    - name: copies\n      type: STATIC\n      load_assignment:\n        cluster_name: copies\n        endpoints: [{{ lb_endpoints: [{{ endpoint: {{ address: {{ socket_address: {{ address: 127.0.0.1, port_value: {} }} }} }} }}] }}]\n",
            second.envoy.address().port()
        );
        let setup = Setup::new(&policy(hosts))
            .edit(route, mirroring)
            .edit("  clusters:\n", &clusters);
        setup
            .run(async |first| {
                let page = Ask::get("/copied");
                ensure!(decided(&first.ask(&page).await?) == "v1 default");
                eventually(Duration::from_secs(10), "the copy arrives", async || {
                    let copies = second.v2.counts().paths.get("/copied").copied();
                    ensure!(copies == Some(1), "{:?}", second.v1.counts().paths);
                    Ok(())
                })
                .await
            })
            .await
    })
    .await
}

#[tokio::test]
async fn methods_of_webdav_have_routes_and_do_not_all_write() -> Result<()> {
    let fields = r#"routes: [{ name: dav, methods: [PROPFIND, MKCOL], path: "/dav/{*rest}" }, { name: graphql, path: /graphql, writes: never }, { name: all, path: "/{*rest}" }]"#;
    Stack::with(&policy(fields), async |stack| {
        let until = 4_102_444_800_000_u64;
        stack
            .override_shop(json!({ "frozen": { "v1": { "until": until } } }))
            .await?;
        let write = Ask::new("POST", "/a");
        stack
            .on_every_worker(&write, |answer| {
                ensure!(answer.status == 503);
                Ok(())
            })
            .await?;
        for (method, path, route, status) in [
            ("PROPFIND", "/dav/a", Some("dav"), 200),
            ("MKCOL", "/dav/a", None, 503),
            ("REPORT", "/calendar", Some("all"), 200),
            ("SEARCH", "/mail", Some("all"), 200),
            ("POST", "/graphql", Some("graphql"), 200),
        ] {
            let answer = stack.ask(&Ask::new(method, path)).await?;
            ensure!(
                answer.status == status && answer.decision("route") == route,
                "{method} {path}: {}",
                answer.seen()
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn upstream_learns_the_prefix_that_was_cut() -> Result<()> {
    let fields = r#"routes: [{ name: cut, path: "/shop/{*rest}", rewrite: "/{rest}" }]"#;
    Setup::new(&policy(fields))
        .feed(Feed::Sotw)
        .run(async |stack| {
            let echo = stack.ask(&Ask::get("/shop/cart?a=b")).await?.echo()?;
            ensure!(echo.path == "/cart?a=b", "{}", echo.path);
            ensure!(
                echo.header("x-forwarded-prefix") == Some("/shop"),
                "{echo:?}"
            );
            Ok(())
        })
        .await
}

/// Links, monitors and browsers ask with HEAD and OPTIONS about what GET, POST and others have.
#[tokio::test]
async fn head_and_preflights_go_where_the_real_request_goes() -> Result<()> {
    let fields = r#"routes: [{ name: read, methods: [GET], path: "/items/{id}" }, { name: write, methods: [PUT, DELETE], path: "/items/{id}" }, { name: own, methods: [OPTIONS], path: /own }]
        rollout: { candidate: v2, weight: 100 }"#;
    Setup::new(&policy(fields))
        .unbound()
        .run(async |stack| {
            let asks_for = |method: &str, path: &str| {
                let origin =
                    Ask::new("OPTIONS", path).header("origin", "https://elsewhere.example");
                origin.header("access-control-request-method", method)
            };
            for (request, route) in [
                (Ask::new("HEAD", "/items/1"), Some("read")),
                (asks_for("DELETE", "/items/1"), Some("write")),
                (asks_for("GET", "/items/1"), Some("read")),
                (asks_for("GET", "/own"), Some("own")),
                (asks_for("PATCH", "/items/1"), None),
                (Ask::new("OPTIONS", "/items/1"), None),
            ] {
                let answer = stack.ask(&request).await?;
                ensure!(answer.status == 200, "{}", answer.seen());
                ensure!(
                    answer.decision("route") == route,
                    "{request:?}: {}",
                    answer.seen()
                );
                let version = route.map(|_| "v2");
                ensure!(
                    answer.decision("version") == version,
                    "{request:?}: {}",
                    answer.seen()
                );
            }
            Ok(())
        })
        .await
}

/// With an identity of its own, each of them would get another version.
#[tokio::test]
async fn preflights_and_parts_of_a_download_get_no_identity() -> Result<()> {
    let fields = "unit: [mint]\nrollout: { candidate: v2, weight: 99.999 }";
    Stack::with(&policy(fields), async |stack| {
        let preflight = Ask::new("OPTIONS", "/a").header("access-control-request-method", "PUT");
        let part = Ask::get("/big.iso").header("range", "bytes=100-199");
        for (request, expected, cookies) in [
            (Ask::get("/big.iso"), "v2 rollout", 1),
            (part.clone(), "v1 default", 0),
            (part.header("cookie", "ombre_uid=ann"), "v2 rollout", 0),
            (preflight, "v1 default", 0),
        ] {
            let answer = stack.ask(&request).await?;
            let minted = answer.all("set-cookie").count();
            ensure!(
                decided(&answer) == expected && minted == cookies,
                "not {expected}: {}",
                answer.seen()
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn versions_are_read_in_every_usual_spelling() -> Result<()> {
    let fields = r#"routes: [{ name: api, path: "/api/{version}/{*rest}" }, { name: all, path: "/{*rest}" }]"#;
    let header = |version: &str| Ask::get("/a").header("x-api-version", version);
    let accept = |types: &str| Ask::get("/a").header("accept", types);
    let get = Ask::get;
    let spelled: Vec<(Ask, &str)> = ["2", "v2", "V2", "2.0", "v2.0", "2.0.0", "v2.0.17", " 2 "]
        .map(|version| (header(version), "v2 header"))
        .into_iter()
        .chain(
            ["2024-01-01", "latest", "2.0.0-rc1", "1.2.3.4", "", "1, 2"]
                .map(|version| (header(version), "v1 default")),
        )
        .chain([
            (get("/api/v2.0.0/a"), "v2 path"),
            (get("/api/%76%32/a"), "v2 path"),
            (get("/api//V2;a=b/a"), "v2 path"),
            (accept("application/vnd.shop.v2.0.0+json"), "v2 accept"),
            // The version of a file, not of the service.
            (get("/app.js?version=v2.0.0"), "v1 default"),
        ])
        .collect();
    let rejecting = format!("{fields}\non_unknown: reject");
    Stack::with(&policy(""), async |stack| {
        check(
            stack,
            &[
                (fields, &spelled),
                (
                    &rejecting,
                    &[
                        (
                            accept("application/vnd.shop.v9+json, */*;q=0.1"),
                            "v1 unknown_version",
                        ),
                        (
                            accept("application/vnd.shop.v9+json, application/json"),
                            "v1 unknown_version",
                        ),
                    ],
                ),
            ],
        )
        .await?;
        for (types, status) in [
            ("application/vnd.shop.v9+json", 406),
            ("application/vnd.shop.v9+json, */*;q=0", 406),
        ] {
            let answer = stack.ask(&accept(types)).await?;
            ensure!(answer.status == status, "{types}: {}", answer.seen());
        }
        Ok(())
    })
    .await
}
