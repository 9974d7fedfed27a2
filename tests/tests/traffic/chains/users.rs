//! The user, the open page, the features and the color cross every hop.

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;
use ombre_tests::cache::Cache;
use ombre_tests::client::Connection;
use ombre_tests::feed::Feed;

use super::*;

/// A release stays at its first share.
const STEADY: &str = "rollout: { weight: 25, within: null, on_no_traffic: null, ramp: manual }";
const EDGE: &str = "
experiment:
  experiment: look
  groups: [{ name: plain, weight: 50 }, { name: dark, weight: 50, features: { theme: dark } }]
assign_colors:
  - { color: pr-17, audience: { header: x-staff, is: 'yes' } }
  - { color: night, group: look=dark }
";
const USERS: usize = 80;

#[tokio::test(flavor = "multi_thread")]
async fn user_crosses_every_hop_over_xds() -> Result<()> {
    user_crosses_every_hop(Feed::Sotw, FilterKind::Module, USERS).await
}

mod wasm {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn user_crosses_every_hop_by_polling() -> Result<()> {
        user_crosses_every_hop(Feed::File, FilterKind::Wasm, USERS).await
    }
}

mod long {
    use super::*;

    /// Each user sends four requests to the release group at its first share.
    #[tokio::test(flavor = "multi_thread")]
    async fn ten_thousand_requests_mix_no_builds() -> Result<()> {
        user_crosses_every_hop(Feed::File, FilterKind::Module, 2_500).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn user_crosses_every_hop_with_wasm_over_delta_xds() -> Result<()> {
        user_crosses_every_hop(Feed::Delta, FilterKind::Wasm, USERS).await
    }
}

async fn user_crosses_every_hop(feed: Feed, filter: FilterKind, users: usize) -> Result<()> {
    let grouped = declare("grouped", STEADY).map(|it| {
        it.with("{ rollout: { group: shop }, degrade: { rescue: null }, local_breaker: null }")
    });
    let undeclared = declare("undeclared", STEADY).map(|it| it.with("behind: null"));
    let [frontend, orders, payments] = declare("colored", STEADY);
    let colored = [
        frontend.with(EDGE),
        orders.with("colors: { night: v2 }"),
        payments,
    ];
    let services = [
        grouped,
        undeclared,
        colored,
        declare("inner", STEADY),
        declare("lossy", STEADY),
    ];
    let settings = GatewaySettings {
        feed,
        filter,
        ..GatewaySettings::new(services.concat())
    };
    settings
        .run(async |gateway| {
            let chain = |name| Chain::connect(gateway, name);
            tokio::try_join!(
                release_group_mixes_no_builds(chain("grouped")?, users),
                inner_canary_gets_its_share(chain("inner")?),
                features_and_colors_arrive(chain("colored")?),
                undeclared_caller_is_noticed(chain("undeclared")?),
                lost_contexts_fail_nothing(chain("lossy")?),
            )?;
            Ok(())
        })
        .await
}

fn as_user(request: Ask, user: usize) -> Ask {
    request.header("x-user-id", format!("customer-{user}"))
}

/// The paths through the chain of the first users.
async fn paths(connection: &mut Connection, request: &Ask) -> Result<Vec<Vec<String>>> {
    let mut paths = Vec::new();
    for user in 0..USERS {
        paths.push(versions(
            &connection.ask(&as_user(request.clone(), user)).await?,
        )?);
    }
    Ok(paths)
}

/// Waits until the canary of a service has more than this many of the first users, on every worker.
async fn canary_has_more_than(chain: Chain<'_>, service: &Service, users: usize) -> Result<()> {
    for mut connection in chain.gateway.envoy.worker_connections().await? {
        in_time("the canary has its users", async || {
            let paths = paths(&mut connection, &service.get("/cart")).await?;
            ensure!(paths.iter().filter(|path| path[0] == "canary").count() > users);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn release_group_mixes_no_builds(chain: Chain<'_>, users: usize) -> Result<()> {
    for service in chain.services() {
        chain.release(service, "b").await?;
    }
    canary_has_more_than(chain, chain.payments, 0).await?;

    let mut connection = Connection::open(chain.gateway.envoy.address()).await?;
    let mut open_pages = Vec::new();
    for user in 0..users {
        // Every other user has only the cookie that the first page sets.
        let request = if user % 2 == 0 {
            as_user(chain.read(), user)
        } else {
            chain.read()
        };
        let page = connection
            .ask(&request.clone().header("sec-fetch-mode", "navigate"))
            .await?;
        let cookies = page
            .all("set-cookie")
            .filter_map(|cookie| cookie.split(';').next());
        let call = request.header("cookie", Vec::from_iter(cookies).join("; "));
        let path = versions(&page)?;
        ensure!(path == ["home"; 3] || path == ["canary"; 3], page.seen());
        for _ in 0..3 {
            ensure!(versions(&connection.ask(&call).await?)? == path, "{call:?}");
        }
        open_pages.push((call, path));
    }
    ensure!(BTreeSet::from_iter(open_pages.iter().map(|(_, path)| path)).len() == 2);

    chain
        .gateway
        .ombre("set-weight grouped-frontend 90 --reason test")
        .await?;
    canary_has_more_than(chain, chain.payments, USERS * 2 / 3).await?;
    for (call, path) in &open_pages {
        ensure!(
            versions(&connection.ask(call).await?)? == *path,
            "an open page has moved: {call:?}"
        );
    }

    chain
        .gateway
        .ombre("rollback grouped-payments --reason test")
        .await?;
    for (call, _) in &open_pages {
        in_time("a rollback outranks the pin", async || {
            ensure!(versions(&connection.ask(call).await?)? == ["home"; 3]);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// The frontend keeps cookies, and orders keeps none. The frontend itself has no release, and allows caching.
async fn inner_canary_gets_its_share(chain: Chain<'_>) -> Result<()> {
    for service in [chain.orders, chain.payments] {
        chain.release(service, "b").await?;
    }
    canary_has_more_than(chain, chain.payments, 0).await?;

    let mut connection = Connection::open(chain.gateway.envoy.address()).await?;
    let first = paths(&mut connection, &chain.read()).await?;
    for hop in [1, 2] {
        let users = first.iter().filter(|path| path[hop] == "canary").count();
        ensure!(
            (USERS / 10..USERS * 4 / 10).contains(&users),
            "{users} users at hop {hop}"
        );
    }

    chain.frontend.stable.set_caching("public, max-age=600");
    let dir = tempfile::tempdir()?;
    let mut cache = Cache::nginx(chain.gateway.envoy.address(), dir.path())?;
    cache.ready().await?;
    let mut cached = Connection::open(cache.address()).await?;
    let of_tester = cached
        .ask(&as_user(chain.read(), 0).header(COLOR, "pr-17"))
        .await?;
    ensure!(versions(&of_tester)?[2] == "v2");
    ensure!(paths(&mut cached, &chain.read()).await? == first);
    chain.frontend.stable.reset_counts();
    ensure!(paths(&mut cached, &chain.read()).await? == first);
    ensure!(
        chain.frontend.stable.counts().total < USERS as u64,
        "nothing was cached"
    );

    let user = first
        .iter()
        .position(|path| path[2] == "canary")
        .context("no user")?;
    let line = format!(
        "explain http://inner-frontend/api/v1/cart --cluster inner-frontend -H x-user-id:customer-{user}"
    );
    let explained = chain.gateway.ombre(&line).await?;
    ensure!(explained.contains("inner-payments: canary"), explained);
    Ok(())
}

async fn features_and_colors_arrive(chain: Chain<'_>) -> Result<()> {
    let mut groups = BTreeSet::new();
    for user in 0..20 {
        let answer = chain.gateway.ask(&as_user(chain.read(), user)).await?;
        let hops = answer.hops()?;
        let is_dark = hops[0].header("x-ombre-group") == Some("look=dark");
        let features = is_dark.then_some(r#"{"theme":"dark"}"#);
        ensure!(
            hops.iter()
                .all(|hop| hop.header("x-ombre-features") == features),
            answer.seen()
        );
        ensure!((hops[1].version == "v2") == is_dark, answer.seen());
        groups.insert(is_dark);
    }
    ensure!(groups.len() == 2);

    for request in [
        chain.read().header("x-staff", "yes"),
        chain.frontend.get("/cart?color=pr-17"),
    ] {
        ensure!(
            versions(&chain.gateway.ask(&request).await?)? == ["home", "home", "v2"],
            "{request:?}"
        );
    }
    Ok(())
}

async fn undeclared_caller_is_noticed(chain: Chain<'_>) -> Result<()> {
    chain.release(chain.orders, "b").await?;
    let _clients = chain.clients(chain.read(), 30);
    chain
        .status_says(
            chain.orders,
            "if they are other services, list those in `behind`",
        )
        .await
}

async fn lost_contexts_fail_nothing(chain: Chain<'_>) -> Result<()> {
    let gateway = chain.gateway;
    let hops = gateway.ask(&as_user(chain.read(), 1)).await?.hops()?;
    let genuine = hops[0].header("baggage").context("no baggage")?;
    let full = format!("cart={}", "x".repeat(8_100));
    for (service, baggage, counter) in [
        (chain.orders, "ombre-context=forged", "context_invalid"),
        (
            chain.orders,
            genuine.split_at(genuine.len() - 9).0,
            "context_invalid",
        ),
        (chain.frontend, genuine, "context_invalid"),
        (chain.frontend, &full, "baggage_truncated"),
        (chain.orders, "", "context_missing"),
    ] {
        let counter = format!("ombre_{counter}_total");
        let before = gateway.envoy.sum(&counter).await?;
        versions(
            &gateway
                .ask(&service.get("/cart").header("baggage", baggage))
                .await?,
        )?;
        ensure!(
            gateway.envoy.sum(&counter).await? > before,
            "{counter} for {baggage}"
        );
    }

    chain.set_calls(chain.orders, chain.payments, Callee::dropping_baggage);
    ensure!(versions(&gateway.ask(&chain.read()).await?)? == ["home"; 3]);
    let _clients = chain.clients(chain.read(), 10);
    chain
        .status_says(
            chain.payments,
            "the `baggage` header is forwarded by lossy-orders",
        )
        .await
}
