//! Rescue changes nothing for a healthy candidate, whatever else Envoy is set up to do.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Answer, Connection};
use ombre_tests::feed::Feed;
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, SHOP, prints};
use ombre_tests::rescue;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::upstream::Upstream;

use super::{RESCUE, by_user, doctor, fail, has_metric, init_and_restart, is_rescued};

const CANDIDATE: &str = "    - name: demo_v2\n";
const HOSTS: &str = "cluster_name: demo_v2\n        endpoints: [{ lb_endpoints: [";
const ROUTER: &str = "- name: envoy.filters.http.router\n";
const HARM: &str = "another user's connection";

/// An Envoy with composite clusters. `x-seen` of each response has this format.
fn setup(candidate: &str, format: &str) -> Setup {
    let domains = r#"domains: ["*"]"#;
    let header = format!("{{ header: {{ key: x-seen, value: '{format}' }} }}");
    rescue::setup(Feed::File, &format!("{SHOP}{RESCUE}"))
        .edit(CANDIDATE, &format!("{CANDIDATE}      {candidate}\n"))
        .edit(
            domains,
            &format!("{domains}\n{:22}response_headers_to_add: [{header}]", ""),
        )
}

async fn with_second_host(setup: Setup, fields: &str) -> Result<(Setup, Upstream)> {
    let host = Upstream::start("v2", ([127, 0, 0, 1], 0).into()).await?;
    let address = format!("address: 127.0.0.1, port_value: {}", host.address().port());
    let endpoint = format!("endpoint: {{ address: {{ socket_address: {{ {address} }} }} }}");
    Ok((
        setup.edit(HOSTS, &format!("{HOSTS}{{ {endpoint}{fields} }}, ")),
        host,
    ))
}

fn seen(answer: &Answer) -> Result<String> {
    ensure!(
        answer.status == 200 && answer.echo()?.version == "v2",
        "{answer:?}"
    );
    Ok(answer.header("x-seen").context("no `x-seen`")?.to_owned())
}

/// Each of 20 clients logs in and then reads. Both requests must be served alike. Returns the values of `x-seen`.
async fn reads_follow_logins(stack: &Stack) -> Result<BTreeSet<String>> {
    let mut values = BTreeSet::new();
    for client in 0..20 {
        let ask = |method| by_user(method, "/shop/a").header("x-client", client.to_string());
        let mut connection = Connection::open(stack.envoy.address()).await?;
        let login = connection.ask(&ask("POST")).await?;
        let cookies = login
            .all("set-cookie")
            .filter_map(|it| it.split(';').next());
        let read = cookies.fold(ask("GET"), |read, cookie| read.header("cookie", cookie));
        let read = connection.ask(&read).await?;
        ensure!(seen(&login)? == seen(&read)?, "{login:?} {read:?}");
        values.insert(seen(&read)?);
    }
    Ok(values)
}

/// Waits with writes, so that each worker's first read is still to come.
async fn update(stack: &mut Stack) -> Result<String> {
    let printed = init_and_restart(stack).await?;
    let write = by_user("POST", "/shop/a");
    stack
        .on_every_worker(&write, |answer| seen(answer).map(drop))
        .await?;
    Ok(printed)
}

/// `doctor` reports the harm, and `init` ends it. Both name the setting.
async fn loses_its_rescue(stack: &mut Stack, setting: &str) -> Result<()> {
    ensure!(reads_follow_logins(stack).await.is_err(), "it is harmless");
    let before = doctor(stack)?;
    let printed = update(stack).await?;
    reads_follow_logins(stack).await?;
    ensure!(before.contains(HARM), "{before}");
    // `doctor` also prints the status, which follows a restart of Envoy after some seconds.
    let after = eventually(LONG, "the harm is no longer reported", async || {
        let findings = doctor(stack)?;
        ensure!(!findings.contains(HARM), "{findings}");
        Ok(findings)
    })
    .await?;
    for text in [before, printed, after] {
        ensure!(text.contains(&format!("`{setting}`")), "{text}");
    }
    Ok(())
}

#[tokio::test]
async fn client_keeps_its_own_upstream_connection() -> Result<()> {
    let setting = "connection_pool_per_downstream_connection";
    setup(&format!("{setting}: true"), "%UPSTREAM_LOCAL_ADDRESS%")
        .run(async |stack| {
            prints(stack, &["status"], setting).await?;
            ensure!(stack.controller.process().log().contains(setting));
            loses_its_rescue(stack, setting).await
        })
        .await
}

#[tokio::test]
async fn session_keeps_its_host() -> Result<()> {
    let filter = "- { name: sessions, typed_config: { \
        '@type': type.googleapis.com/envoy.extensions.filters.http.stateful_session.v3.StatefulSession, strict: true, \
        session_state: { name: envoy.http.stateful_session.cookie, typed_config: { cookie: { name: host }, \
        '@type': type.googleapis.com/envoy.extensions.http.stateful_session.cookie.v3.CookieBasedSessionState } } } }";
    let setup = setup("", "%UPSTREAM_HOST%").edit(ROUTER, &format!("{filter}\n{:18}{ROUTER}", ""));
    let (setup, _host) = with_second_host(setup, "").await?;
    setup
        .run(async |stack| loses_its_rescue(stack, "sessions").await)
        .await
}

#[tokio::test]
async fn read_keeps_cluster_metadata_and_is_counted() -> Result<()> {
    let metadata = "metadata: { filter_metadata: { shop: { tenant: bank } } }";
    setup(metadata, "%CLUSTER_METADATA(shop:tenant)%")
        .run(async |stack| {
            update(stack).await?;
            fail(&stack.v2, 1.0);
            stack.v2.reset_counts();
            let mut connection = Connection::open(stack.envoy.address()).await?;
            for _ in 0..5 {
                let answer = connection.ask(&by_user("GET", "/shop/a")).await?;
                ensure!(answer.status == 500 && answer.header("x-seen") == Some("bank"), "{answer:?}");
            }
            // Only the worker's first read asks for a second attempt.
            ensure!(stack.v2.counts().total == 6);
            has_metric(stack, r#"ombre_release_requests_total{service="shop",side="candidate",ending="server_error"} 5"#).await
        })
        .await
}

#[tokio::test]
async fn hashing_and_subsets_work_with_rescue() -> Result<()> {
    let gold = "{ filter_metadata: { envoy.lb: { tier: gold } } }";
    for (candidate, route, hosts) in [
        (
            "lb_policy: RING_HASH",
            "hash_policy: [{ header: { header_name: x-client } }]",
            2,
        ),
        (
            "lb_subset_config: { fallback_policy: ANY_ENDPOINT, subset_selectors: [{ keys: [tier] }] }",
            &format!("metadata_match: {gold}"),
            1,
        ),
    ] {
        let setup =
            setup(candidate, "%UPSTREAM_HOST%").edit("timeout: 15s }", &format!("{route} }}"));
        let (setup, second) = with_second_host(setup, &format!(", metadata: {gold}")).await?;
        setup
            .run(async |stack| {
                ensure!(reads_follow_logins(stack).await?.len() == hosts);
                let findings = doctor(stack)?;
                ensure!(!findings.contains("rescue"), "{findings}");
                fail(&stack.v2, 1.0);
                fail(&second, 1.0);
                is_rescued(&stack.ask(&by_user("GET", "/shop/a")).await?)
            })
            .await?;
    }
    Ok(())
}
