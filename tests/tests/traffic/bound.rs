//! Services that are bound to clusters, behind a cluster specifier as in `envoy/minimal.yaml`.

mod starting;

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::client::{Answer, Ask};
use ombre_tests::envoy::{Example, SECRET};
use ombre_tests::load::Load;
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::module::default_filter;
use ombre_tests::release::{CONNECTIONS, PACE, printed, prints, users};
use ombre_tests::stack::Setup;
use serde_json::json;

const SHOP: &str = "apiVersion: ombre/v1
debug: { token: a-token-for-traces }
services:
  - name: shop
    bind: [demo_v1]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }, mint]
";
const ALL_ON_V2: &str = "    rollout: { candidate: v2, weight: 100 }\n";
/// A cluster of no service, with the upstream of v1.
const OTHER: &str = "  clusters:
    - { name: other, load_assignment: { cluster_name: other, endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9001 } } } }] }] } }
";

/// With these routes above the catch-all to the service.
fn setup(policy: &str, routes: &[&str]) -> Setup {
    let routes = routes.iter().map(|route| format!("- {route}\n{:24}", ""));
    Setup::new(policy)
        .example(Example::Specifier)
        .edit("# [4]", &format!("{}# [4]", String::from_iter(routes)))
        .edit("\n  clusters:\n", &format!("\n{OTHER}"))
}

fn page(path: &str) -> Ask {
    Ask::get(path).header("x-user-id", "ann")
}

fn is_from(answer: &Answer, version: &str) -> Result<()> {
    ensure!(
        answer.echo()?.version == version,
        "not {version}: {}",
        answer.seen()
    );
    Ok(())
}

#[tokio::test]
async fn service_takes_the_routes_to_its_clusters_and_no_other() -> Result<()> {
    let parts = "    routes: [{ name: admin, path: '/admin/{*rest}' }, { name: api, path: '/api/{version}/{*rest}' }]\n";
    let routes = [
        "{ name: 'item page', match: { safe_regex: { regex: '/items/[0-9]+' } }, route: { cluster_specifier_plugin: shop, regex_rewrite: { pattern: { regex: items }, substitution: item } } }",
        "{ name: admin, match: { prefix: /, headers: [{ name: x-app, present_match: true }] }, route: { cluster_specifier_plugin: shop } }",
        "{ name: search, match: { prefix: /, query_parameters: [{ name: q, present_match: true }] }, route: { cluster_specifier_plugin: shop } }",
        r"{ match: { safe_regex: { regex: '.*\.png' } }, route: { cluster: other } }",
    ];
    let setup = setup(&format!("{SHOP}{parts}{ALL_ON_V2}"), &routes);
    setup
        .run(async |stack| {
            for (request, route, version) in [
                (page("/items/7"), "item_page", "v2"),
                (page("/?q=shoes"), "search", "v2"),
                (page("/unnamed"), "shop", "v2"),
                // Only the policy's route has that name.
                (page("/a").header("x-app", "1"), "shop", "v2"),
                (page("/admin/users"), "admin", "v2"),
                (page("/api/v1/cart"), "api", "v1"),
            ] {
                let answer = stack.ask(&request).await?;
                is_from(&answer, version)?;
                ensure!(answer.decision("route") == Some(route), "{}", answer.seen());
                ensure!(!answer.seen().contains(SECRET), "{}", answer.seen());
            }
            ensure!(stack.ask(&page("/items/7")).await?.echo()?.path == "/item/7");

            stack
                .override_shop(json!({ "disabled_routes": { "admin": true } }))
                .await?;
            for path in ["/admin/users", "/Admin;a/users"] {
                let is_off =
                    |answer: &Answer| (answer.status == 404).then_some(()).context("it is on");
                stack.on_every_worker(&page(path), is_off).await?;
            }
            let foreign = stack.ask(&page("/admin/logo.png")).await?;
            is_from(&foreign, "v1")?;
            ensure!(!foreign.seen().contains("x-ombre-"), "{}", foreign.seen());

            let traced = page("/items/7").header("x-debug-token", "a-token-for-traces");
            let traced = stack.ask(&traced).await?;
            let trace = traced.header("x-ombre-trace").context("no trace")?;
            for (arguments, expected) in [
                (&["--trace", trace][..], "item_page of service shop"),
                (&["-H", "x-user-id: ann", "/items/7"], "goes to v2"),
                (&["--cluster", "demo_v2", "/api/v1/cart"], "goes to v1"),
                (
                    &["--cluster", "other", "/admin/logo.png"],
                    "no service is bound to `other`",
                ),
            ] {
                let text = printed(stack, &[&["explain"], arguments].concat())?;
                ensure!(text.contains(expected), "{arguments:?}: {text}");
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn forged_header_chooses_nothing() -> Result<()> {
    let forged =
        |secret: &str| page("/shop/a").header("x-ombre-route", format!("{secret}/demo_v2"));
    setup(SHOP, &[])
        .run(async |stack| {
            for secret in ["a-guess", "", SECRET] {
                is_from(&stack.ask(&forged(secret)).await?, "v1")?;
            }
            if default_filter() == FilterKind::Wasm {
                let mut crashed = crate::operating::entry::crashes::crash(stack).await?;
                let answer = crashed.ask(&forged("a-guess")).await?;
                is_from(&answer, "v1")?;
                ensure!(answer.decision("route").is_none(), "{}", answer.seen());
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn internal_redirect_delivers_the_minted_cookie() -> Result<()> {
    let policy = format!("{SHOP}    rollout: {{ candidate: v2, weight: 50 }}\n");
    let route = "{ match: { path: /old }, route: { cluster_specifier_plugin: shop, internal_redirect_policy: {} } }";
    setup(&policy, &[route])
        .run(async |stack| {
            let conduct = |path: &str, _| {
                if path == "/old" {
                    Conduct::Redirect
                } else {
                    Conduct::Status(200)
                }
            };
            let _v1 = Misbehaving::in_place_of(&stack.v1, conduct).await?;
            let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
            for _ in 0..8 {
                let first = stack.ask(&Ask::get("/old")).await?;
                let cookies = Vec::from_iter(first.all("set-cookie"));
                ensure!(
                    first.status == 200 && cookies.len() == 1,
                    "{}",
                    first.seen()
                );
                ensure!(
                    first.all("cache-control").eq(["private"]),
                    "{}",
                    first.seen()
                );
                let cookie = cookies.concat();
                let cookie = cookie.split(';').next().unwrap_or_default();
                let next = stack
                    .ask(&Ask::get("/old").header("cookie", cookie))
                    .await?;
                ensure!(
                    next.decision("version") == first.decision("version"),
                    "{}",
                    next.seen()
                );
                ensure!(next.header("set-cookie").is_none(), "{}", next.seen());
            }
            Ok(())
        })
        .await
}

#[tokio::test]
async fn service_follows_a_rewrite_by_an_earlier_filter() -> Result<()> {
    let lua = json!({ "name": "rewrite", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
        "default_source_code": { "inline_string": "function envoy_on_request(r) r:headers():replace(':path', r:headers():get('x-to') or r:headers():get(':path')) end" },
    }});
    let route = "{ match: { prefix: /other }, route: { cluster: other } }";
    let setup = setup(&format!("{SHOP}{ALL_ON_V2}"), &[route]);
    // Wasm sees the cluster of the route that was last selected, and RBAC selects it.
    let select = json!({ "name": "select_route", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC",
    }});
    let setup = setup.edit(
        "# [1]",
        &format!("- {lua}\n{0:18}- {select}\n{0:18}# [1]", ""),
    );
    setup
        .run(async |stack| {
            is_from(
                &stack.ask(&page("/other").header("x-to", "/a")).await?,
                "v2",
            )?;
            let away = stack.ask(&page("/a").header("x-to", "/other")).await?;
            is_from(&away, "v1")?;
            ensure!(away.decision("route").is_none(), "{}", away.seen());
            Ok(())
        })
        .await
}

/// These need outcomes, which the module reports only since Envoy 1.39.
mod outcomes {
    use super::*;

    #[tokio::test]
    async fn request_that_ends_at_another_cluster_is_misrouted() -> Result<()> {
        let policy =
            format!("{SHOP}    rollout: {{ candidate: v2, weight: 50 }}\n    degrade: {{}}\n");
        // A filter after ombre moves the request.
        let lua = json!({ "name": "move", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
            "default_source_code": { "inline_string": "function envoy_on_request(r) r:headers():add('x-moved', '1') end" },
        }});
        let route = "{ match: { prefix: /, headers: [{ name: x-moved, present_match: true }] }, route: { cluster: other } }";
        let router = "- name: envoy.filters.http.router";
        let setup = setup(&policy, &[route]).edit(router, &format!("- {lua}\n{:18}{router}", ""));
        setup
            .run(async |stack| {
                let _load = Load::start(stack.envoy.address(), CONNECTIONS, PACE, users())?;
                prints(stack, &["status", "shop"], "misrouted")
                    .await
                    .map(drop)
            })
            .await
    }
}
