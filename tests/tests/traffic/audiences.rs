//! Audiences and rules, as clients, upstreams and caches see them behind a real Envoy.

mod claims;
mod operators;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use ombre_tests::cache::Cache;
use ombre_tests::client::{Answer, Ask, ask};
use ombre_tests::feed::Feed;
use ombre_tests::release::{SHOP, command, decisions_arrive, set_weight};
use ombre_tests::stack::{Setup, Stack};
use serde_json::json;

const UUID: &str = "3f2504e0-4f89-41d3-9a0c-0305e82c3301";
const GOOGLEBOT: &str = "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)";
const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0";

/// The service `shop` with one rule for each audience, which puts it on v2.
fn on_v2(audiences: &[&str]) -> String {
    let rules = audiences.iter();
    let rules = rules.map(|it| format!("      - {{ audience: {it}, version: v2 }}\n"));
    format!("{SHOP}    rules:\n{}", rules.collect::<String>())
}

fn page(headers: &[(&str, &str)]) -> Ask {
    with(Ask::get("/shop/a"), headers)
}

fn with(ask: Ask, headers: &[(&str, &str)]) -> Ask {
    let headers = headers.iter();
    headers.fold(ask, |ask, (name, value)| ask.header(name, value))
}

fn served_by(version: &'static str) -> impl Fn(&Answer) -> Result<()> {
    move |answer| {
        ensure!(answer.echo()?.version == version, "{}", answer.seen());
        Ok(())
    }
}

/// Checks that this rule of [`on_v2`] decides each request, or that none does.
async fn decided_by(stack: &Stack, cases: &[(Ask, Option<u32>)]) -> Result<()> {
    for (ask, rule) in cases {
        let answer = stack.ask(ask).await?;
        served_by(if rule.is_some() { "v2" } else { "v1" })(&answer)?;
        let rule = rule.map(|rule| rule.to_string());
        ensure!(
            answer.decision("rule") == rule.as_deref(),
            "{ask:?}: {}",
            answer.seen()
        );
    }
    Ok(())
}

/// The users, of 200, that get v2 with these headers.
async fn users_on_v2(stack: &Stack, headers: &[(&str, &str)]) -> Result<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    for user in 0..200 {
        let ask = page(headers).header("x-user-id", user.to_string());
        found.extend((stack.ask(&ask).await?.echo()?.version == "v2").then_some(user));
    }
    Ok(found)
}

#[tokio::test]
async fn each_kind_of_condition_selects_its_requests() -> Result<()> {
    let policy = on_v2(&[
        &format!("{{ header: x-tenant, in: [{UUID}, org_7Kq2, ACME, acme.example.com, NO, 007] }}"),
        "{ all: [{ header: x-client, is: app }, { header: x-ring, is: beta }] }",
        "{ header: x-email, suffix: \"@example.com\", ignore_case: true }",
        "{ header: referer, regex: \".*//partner[.]example/.*\" }",
        "{ header: x-groups, has: staff }",
        "{ header: x-app-version, at_least: 5.2 }",
        "{ cookie: ring, prefix: beta- }",
        "{ query: email, is: a+b@example.org }",
        "{ host: { suffix: .beta.example.com } }",
        "{ unit: [ann] }",
    ]);
    let header = |name, value, rule| (page(&[(name, value)]), rule);
    let cases = [
        header("x-tenant", UUID, Some(1)),
        header("x-tenant", "org_7Kq2", Some(1)),
        header("x-tenant", "ACME", Some(1)),
        header("x-tenant", "acme.example.com", Some(1)),
        header("x-tenant", "NO", Some(1)),
        header("x-tenant", "007", Some(1)),
        header("x-tenant", "7", None),
        header("x-tenant", "acme", None),
        (
            page(&[("x-tenant", "other"), ("x-tenant", "ACME")]),
            Some(1),
        ),
        (page(&[("x-client", "app"), ("x-ring", "beta")]), Some(2)),
        header("x-client", "app", None),
        header("x-ring", "beta", None),
        header("x-email", "Ann@Example.com", Some(3)),
        header("x-email", "ann@example.com.evil.test", None),
        header("referer", "https://partner.example/offers", Some(4)),
        header("referer", "https://partner-example/offers", None),
        header("x-groups", "beta, staff", Some(5)),
        header("x-groups", "beta,staffing", None),
        header("x-app-version", "5.1.0", None),
        header("x-app-version", "5.2", Some(6)),
        header("x-app-version", "5.10.1", Some(6)),
        header("x-app-version", "6.0.0", Some(6)),
        header("cookie", "a=1; ring=beta-2", Some(7)),
        header("cookie", "string=beta-2", None),
        (Ask::get("/shop/a?x=1&email=a%2Bb%40example.org"), Some(8)),
        (Ask::get("/shop/a?email=a+b@example.org"), None),
        (page(&[]).host("Acme.BETA.example.com:8443"), Some(9)),
        (page(&[]).host("beta.example.com"), None),
        header("x-user-id", "ann", Some(10)),
        (
            page(&[("x-user-id", "ann"), ("x-groups", "staff")]),
            Some(5),
        ),
        (page(&[]), None),
    ];
    Stack::with(&policy, async |stack| {
        decided_by(stack, &cases).await?;
        for tenant in ["ACME", "other"] {
            let ask = page(&[("x-tenant", tenant), ("baggage", "traffic-color=canary")]);
            let echo = stack.ask(&ask).await?.echo()?;
            let lane = [echo.header("x-envoy-traffic-color"), echo.header("baggage")];
            ensure!(
                lane == [Some("canary"), Some("traffic-color=canary")],
                "{tenant}: {lane:?}"
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn address_is_the_one_that_envoy_trusts() -> Result<()> {
    let policy = on_v2(&[
        "{ address: [203.0.113.0/24, \"2001:db8::/32\"] }",
        "{ address: 127.0.0.0/8 }",
    ]);
    let from = |forwarded, rule| (page(&[("x-forwarded-for", forwarded)]), rule);
    let at_the_edge = [from("203.0.113.7", Some(2)), (page(&[]), Some(2))];
    let setup = Setup::new(&policy).feed(Feed::File);
    setup
        .clone()
        .run(async |stack| decided_by(stack, &at_the_edge).await)
        .await?;

    let behind_a_balancer = [
        from("203.0.113.7", Some(1)),
        from("2001:db8:5::1", Some(1)),
        from("::ffff:203.0.113.7", Some(1)),
        from("203.0.114.7", None),
        from("203.0.113.7, 198.51.100.1", None),
    ];
    let remote = "use_remote_address: true";
    let setup = setup.edit(
        remote,
        &format!("{remote}\n{:16}xff_num_trusted_hops: 1", ""),
    );
    setup
        .run(async |stack| {
            decided_by(stack, &behind_a_balancer).await?;
            for (ask, _) in &behind_a_balancer {
                let answer = stack.ask(ask).await?;
                ensure!(
                    answer.all("cache-control").any(|it| it == "private"),
                    "{}",
                    answer.seen()
                );
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn never_yields_only_to_verification_and_fail_back() -> Result<()> {
    let policy = format!(
        "{SHOP}    verification: open
    colors: {{ canary: v2 }}
    rollout: {{ candidate: v2, weight: 100 }}
    rules:
      - {{ audience: {{ header: x-staff, present: true }}, version: v2 }}
      - {{ audience: {{ header: x-tenant, is: acme }}, never: v2 }}
      - {{ audience: {{ header: x-tenant, is: eager }}, version: v2, never: v1 }}
"
    );
    Stack::with(&policy, async |stack| {
        for (header, version, reason) in [
            (("x-user-id", "ann"), "v1", "rule"),
            (("x-api-version", "v2"), "v1", "rule"),
            (("x-api-version", "v2.0"), "v1", "rule"),
            (("x-envoy-traffic-color", "canary"), "v1", "rule"),
            (("x-staff", "1"), "v1", "rule"),
            (("x-stage", "v2"), "v2", "verification"),
        ] {
            let answer = stack.ask(&page(&[("x-tenant", "acme"), header])).await?;
            served_by(version)(&answer)?;
            ensure!(
                answer.decision("reason") == Some(reason),
                "{}",
                answer.seen()
            );
        }
        let eager = page(&[("x-tenant", "eager"), ("x-api-version", "v1")]);
        served_by("v2")(&stack.ask(&eager).await?)?;
        served_by("v1")(
            &stack
                .ask(&page(&[("x-staff", "1"), ("x-api-version", "v1")]))
                .await?,
        )?;

        command(stack, json!({ "rollback": { "force": true } })).await?;
        decisions_arrive(stack).await?;
        for ask in [eager, page(&[("x-staff", "1")])] {
            stack.on_every_worker(&ask, served_by("v1")).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn rollout_ramps_among_its_audience_only() -> Result<()> {
    let policy = format!(
        "{SHOP}    rollout: {{ candidate: v2, weight: 0, audience: {{ header: x-ring, is: beta }} }}\n"
    );
    Stack::with(&policy, async |stack| {
        let vary =
            async || anyhow::Ok(stack.ask(&page(&[])).await?.all("vary").collect::<String>());
        ensure!(vary().await? == "accept, x-api-version");
        let mut before = BTreeSet::new();
        for (share, expected) in [(10.0, 8..=35), (50.0, 80..=120), (100.0, 200..=200)] {
            set_weight(stack, share).await?;
            let beta = users_on_v2(stack, &[("x-ring", "beta")]).await?;
            ensure!(
                expected.contains(&beta.len()) && beta.is_superset(&before),
                "{share}: {beta:?}"
            );
            ensure!(
                users_on_v2(stack, &[("x-ring", "stable")])
                    .await?
                    .is_empty(),
                "{share}"
            );
            ensure!(vary().await?.contains("x-ring"), "{share}");
            before = beta;
        }
        stack.settle().await?;
        let status = stack.controller.json("/v1/status").await?.to_string();
        ensure!(
            status.contains("serving everybody outside that audience"),
            "{status}"
        );
        let release = stack
            .controller
            .json("/v1/services/shop")
            .await?
            .to_string();
        ensure!(
            release.contains("remove the rollout's `audience`"),
            "{release}"
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn crawlers_get_the_default_group_and_no_cookie() -> Result<()> {
    let policy = SHOP.replace(
        "[{ header: x-user-id }]",
        "[mint]\n    mint: { for: pages }",
    ) + "    experiment:
      experiment: cart
      audience: { not: crawlers }
      groups:
        - { name: control, weight: 50, features: { new: false } }
        - { name: treatment, weight: 50, features: { new: true } }
";
    Stack::with(&policy, async |stack| {
        for (agent, expected) in [
            (GOOGLEBOT, vec![(None, false, r#"{"new":false}"#)]),
            (
                FIREFOX,
                vec![
                    (Some("cart=control"), true, r#"{"new":false}"#),
                    (Some("cart=treatment"), true, r#"{"new":true}"#),
                ],
            ),
        ] {
            let mut answers = Vec::new();
            for _ in 0..40 {
                let answer = stack
                    .ask(&page(&[("user-agent", agent), ("accept", "text/html")]))
                    .await?;
                ensure!(
                    answer.all("vary").any(|it| it.contains("user-agent")),
                    "{}",
                    answer.seen()
                );
                answers.push((answer.echo()?, answer.header("set-cookie").is_some()));
            }
            let seen = answers.iter().map(|(echo, has_cookie)| {
                (
                    echo.header("x-ombre-group"),
                    *has_cookie,
                    echo.header("x-ombre-features").unwrap_or_default(),
                )
            });
            let seen = Vec::from_iter(BTreeSet::from_iter(seen));
            ensure!(seen == expected, "{agent}: {seen:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn unit_in_the_url_gets_the_version_of_the_same_id_in_a_header() -> Result<()> {
    let units = "[{ header: x-user-id }, { query: user_id }, host]";
    let policy = SHOP.replace("[{ header: x-user-id }]", units)
        + "    rollout: { candidate: v2, weight: 50 }\n";
    Stack::with(&policy, async |stack| {
        let version = async |ask: Ask| anyhow::Ok(stack.ask(&ask).await?.echo()?.version);
        let mut seen = BTreeSet::new();
        for number in 0..40 {
            let id = format!("t{number}.example.com");
            let by_header = version(page(&[("x-user-id", &id)])).await?;
            let by_query = version(Ask::get(&format!(
                "/shop/a?user_id={}",
                id.replace('.', "%2e")
            )))
            .await?;
            let by_host = version(page(&[]).host(&format!("{}:8443", id.to_uppercase()))).await?;
            ensure!(
                by_query == by_header && by_host == by_header,
                "{id}: {by_header} {by_query} {by_host}"
            );
            seen.insert(by_header);
        }
        ensure!(seen.len() == 2, "{seen:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn nginx_hands_no_answer_to_another_audience() -> Result<()> {
    let policy = on_v2(&[
        "{ header: x-tenant, is: acme }",
        "{ cookie: ring, is: beta }",
    ]);
    Stack::with(&policy, async |stack| {
        for version in [&stack.v1, &stack.v2] {
            version.set_caching("public, max-age=60");
        }
        let mut cache = Cache::nginx(stack.envoy.address(), stack.dir())?;
        cache.ready().await?;
        let clients = [
            (("x-other", "1"), "v1"),
            (("x-tenant", "acme"), "v2"),
            (("cookie", "ring=beta"), "v2"),
        ];
        let asked = || stack.v1.counts().total + stack.v2.counts().total;
        let before = asked();
        // Each client is the first to ask for one page.
        for first in 0..clients.len() {
            for (header, version) in clients.iter().cycle().skip(first).take(9) {
                let page = with(Ask::get(&format!("/shop/{first}")), &[*header]);
                served_by(version)(&ask(cache.address(), &page).await?)?;
            }
        }
        ensure!(
            asked() - before == 9,
            "{} of 27 were not cached",
            asked() - before
        );
        Ok(())
    })
    .await
}
