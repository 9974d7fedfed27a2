//! Caches around ombre: none hands one user's version or cookie to another while users get different ones, and what
//! that costs is printed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use ombre_tests::cache::Cache;
use ombre_tests::client::{Ask, ask};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::release::follows_weight;
use ombre_tests::stack::Stack;

const USERS: usize = 20;
const ROUNDS: u64 = 4;

fn policy(weight: f64, caching: &str) -> String {
    format!(
        r#"apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - {{ name: pages, path: "/{{*rest}}" }}
      - {{ name: static, path: "/static/{{*rest}}", caching: untouched }}
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: v1
    detect: [path]
    caching: {caching}
    unit: [{{ header: x-user-id }}, mint]
    rollout: {{ candidate: v2, weight: {weight} }}
"#
    )
}

/// How many requests the upstreams get of those that users send through a cache. Each user gets the own version.
async fn asked_upstreams(stack: &Stack, cache: SocketAddr, path: &str) -> Result<(u64, u64)> {
    let total = || stack.v1.counts().total + stack.v2.counts().total;
    let mut expected = Vec::new();
    for user in 0..USERS {
        let page = Ask::get("/direct").header("x-user-id", format!("user-{user}"));
        expected.push(stack.ask(&page).await?.echo()?.version);
    }
    let before = total();
    for _ in 0..ROUNDS {
        for (user, expected) in expected.iter().enumerate() {
            let page = Ask::get(path).header("x-user-id", format!("user-{user}"));
            let answer = ask(cache, &page).await?;
            let version = answer.echo()?.version;
            ensure!(version == *expected, "user {user}: {}", answer.seen());
        }
    }
    Ok((total() - before, ROUNDS * USERS as u64))
}

/// New visitors, each without a cookie: each gets a cookie of its own, or none.
async fn visitors_get_own_cookies(cache: SocketAddr, path: &str) -> Result<()> {
    let mut cookies = BTreeSet::new();
    for visitor in 0..USERS {
        let answer = ask(cache, &Ask::get(path)).await?;
        if let Some(cookie) = answer.header("set-cookie") {
            let is_new = cookies.insert(cookie.to_owned());
            ensure!(is_new, "visitor {visitor} got a cookie of another one");
        }
    }
    ensure!(cookies.len() == USERS, "{} cookies", cookies.len());
    Ok(())
}

/// The upstream is asked once for a file that is the same in both versions.
async fn static_file_is_cached(stack: &Stack, cache: SocketAddr) -> Result<()> {
    let before = stack.v1.counts().total;
    for _ in 0..USERS {
        let answer = ask(cache, &Ask::get("/static/app.js")).await?;
        ensure!(answer.header("set-cookie").is_none(), "{}", answer.seen());
    }
    let asked = stack.v1.counts().total - before;
    ensure!(asked == 1, "{asked} of {USERS} for a static file");
    Ok(())
}

#[tokio::test]
async fn nginx_mixes_neither_versions_nor_cookies() -> Result<()> {
    mixes_nothing("nginx", Cache::nginx).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn apache_mixes_neither_versions_nor_cookies() -> Result<()> {
        mixes_nothing("apache", Cache::apache).await
    }

    /// How many visitors reach an upstream, with ombre's cookies and these. Each gets the version of its cookie.
    async fn misses(stack: &Stack, cache: &Cache, path: &str, cookies: &str) -> Result<usize> {
        let total = || stack.v1.counts().total + stack.v2.counts().total;
        let mut misses = 0;
        for visitor in 0..USERS {
            let cookies = format!("ombre_uid={visitor}; {cookies}ombre_page_0123abcd=7.1");
            let page = Ask::get(path).header("cookie", cookies);
            let own = stack.ask(&page).await?.echo()?.version;
            let before = total();
            let answer = ask(cache.address(), &page).await?;
            ensure!(answer.echo()?.version == own, answer.seen());
            misses += usize::from(total() > before);
        }
        Ok(misses)
    }

    #[tokio::test]
    async fn varnish_recipe_restores_hits_after_a_release() -> Result<()> {
        Stack::with(&policy(50.0, "vary"), async |stack| {
            for version in [&stack.v1, &stack.v2] {
                version.set_caching("public, max-age=60");
            }
            let mut cache = Cache::varnish(stack.envoy.address(), stack.dir())?;
            cache.ready().await?;
            ensure!(misses(stack, &cache, "/during", "").await? == USERS);
            visitors_get_own_cookies(cache.address(), "/new").await?;
            stack.change_policy(&policy(0.0, "vary")).await?;
            follows_weight(stack, 0).await?;
            ensure!(misses(stack, &cache, "/after", "").await? == 1);
            ensure!(misses(stack, &cache, "/after", "session=1; ").await? == USERS);
            Ok(())
        })
        .await
    }
}

async fn mixes_nothing(name: &str, start: fn(SocketAddr, &Path) -> Result<Cache>) -> Result<()> {
    Stack::with(&policy(50.0, "vary"), async |stack| {
        for version in [&stack.v1, &stack.v2] {
            version.set_caching("public, max-age=60");
        }
        let mut cache = start(stack.envoy.address(), stack.dir())?;
        cache.ready().await?;
        let cache = cache.address();
        for (weight, caching) in [(50.0, "vary"), (50.0, "private"), (0.0, "vary")] {
            stack.change_policy(&policy(weight, caching)).await?;
            follows_weight(stack, weight as u32).await?;
            let path = format!("/{weight}/{caching}");
            let (asked, sent) = asked_upstreams(stack, cache, &path).await?;
            println!(
                "{name}, {weight} %, {caching}: {} of {sent} from the cache",
                sent - asked
            );
            let expected = match (weight, caching) {
                // One answer serves everybody.
                (0.0, _) => 1,
                // One for each user.
                (_, "vary") => USERS as u64,
                _ => sent,
            };
            ensure!(asked == expected, "{name}, {weight}, {caching}: {asked}");
            if weight > 0.0 {
                visitors_get_own_cookies(cache, &format!("{path}/new")).await?;
            }
        }
        static_file_is_cached(stack, cache).await
    })
    .await
}

#[tokio::test]
async fn testers_answer_reaches_no_other_user() -> Result<()> {
    let policy = |weight, caching| {
        policy(weight, caching).replace("    detect: [path]\n", "")
            + "    colors: { to-v1: v1, to-v2: v2 }\n    verification: { token: sesame-sesame }\n"
    };
    Stack::with(&policy(0.0, "vary"), async |stack| {
        for version in [&stack.v1, &stack.v2] {
            version.set_caching("public, max-age=60");
        }
        let mut cache = Cache::nginx(stack.envoy.address(), stack.dir())?;
        cache.ready().await?;
        for (weight, caching, other) in
            [(0, "vary", "v2"), (0, "private", "v2"), (100, "vary", "v1")]
        {
            stack.change_policy(&policy(weight.into(), caching)).await?;
            follows_weight(stack, weight).await?;
            for (name, prefix) in [
                ("x-envoy-traffic-color", "to-"),
                ("cookie", "traffic_color=to-"),
                ("baggage", "traffic-color=to-"),
                ("x-api-version", ""),
                ("accept", "application/vnd.api+"),
                ("x-stage", ""),
            ] {
                let path = format!("/{weight}/{caching}/{name}");
                let tester = Ask::get(&path).header(name, format!("{prefix}{other}"));
                let answer = ask(
                    cache.address(),
                    &tester.header("x-stage-token", "sesame-sesame"),
                )
                .await?;
                ensure!(answer.echo()?.version == other, "{path}: {}", answer.seen());
                let (asked, sent) = asked_upstreams(stack, cache.address(), &path)
                    .await
                    .context(path.clone())?;
                // A cache that ignores `Vary` would serve one API's response to clients of the other.
                let expected = if caching == "private" { sent } else { 1 };
                ensure!(
                    asked == expected,
                    "{path}: {asked} ordinary requests missed the cache"
                );
            }
        }
        Ok(())
    })
    .await
}

/// Envoy's own cache filter, in an Envoy of its own: within one Envoy it sends requests past the filters behind it, and
/// past the headers that a route adds.
#[tokio::test]
async fn envoys_cache_filter_in_front_mixes_no_versions() -> Result<()> {
    Stack::with(&policy(50.0, "vary"), async |stack| {
        for version in [&stack.v1, &stack.v2] {
            version.set_caching("public, max-age=60");
        }
        let listeners = Listeners::free()?;
        let (traffic, admin) = (listeners.traffic.number(), listeners.admin.number());
        let ombre = stack.envoy.address().port();
        let socket = |port: u16| {
            format!("{{ socket_address: {{ address: 127.0.0.1, port_value: {port} }} }}")
        };
        let config = format!(
            r#"admin: {{ address: {} }}
static_resources:
  listeners:
    - name: cache
      address: {}
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: cache
                http_filters:
                  - name: cache
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.cache_v2.v3.CacheV2Config
                      allowed_vary_headers: [{{ exact: x-user-id }}, {{ exact: cookie }}]
                      typed_config:
                        "@type": type.googleapis.com/envoy.extensions.http.cache_v2.simple_http_cache.v3.SimpleHttpCacheV2Config
                  - name: router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts: [{{ name: all, domains: ["*"], routes: [{{ match: {{ prefix: / }}, route: {{ cluster: ombre }} }}] }}]
  clusters:
    - name: ombre
      type: STATIC
      load_assignment: {{ cluster_name: ombre, endpoints: [{{ lb_endpoints: [{{ endpoint: {{ address: {} }} }}] }}] }}
"#,
            socket(admin),
            socket(traffic),
            socket(ombre),
        );
            let mut cache = Envoy::with_config(config, listeners, &stack.dir().join("cache"))?;
        cache.ready().await?;
        let counted = asked_upstreams(stack, cache.address(), "/page").await;
        let (asked, sent) = counted.with_context(|| cache.process().log_tail())?;
        println!("Envoy: {} of {sent} from the cache", sent - asked);
        static_file_is_cached(stack, cache.address()).await?;
        visitors_get_own_cookies(cache.address(), "/new").await
    })
    .await
}
