//! Requests of ordinary applications, which know nothing of ombre: the upstream sees what it sees without ombre, but for
//! the documented headers.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, Connection};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::stack::Stack;
use ombre_tests::upstream::Echo;

use crate::traffic::raw_client::Wire;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: app
    routes: [{ name: app, path: "/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    rollout: { candidate: v2, weight: 10 }
"#;

/// Method, path and headers. `#` is a number.
type Request = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

const BROWSER: (&str, &str) = (
    "accept",
    "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8",
);
const JSON: (&str, &str) = ("content-type", "application/json");

const REQUESTS: [Request; 46] = [
    // REST
    (
        "GET",
        "/api/v2/users/#?fields=id,name&version=#",
        &[("accept", "application/json")],
    ),
    ("POST", "/api/v1/orders", &[JSON, ("idempotency-key", "#")]),
    (
        "PATCH",
        "/api/orders/#",
        &[
            ("content-type", "application/merge-patch+json"),
            ("if-match", "\"#\""),
        ],
    ),
    (
        "DELETE",
        "/api/orders/#?force=true",
        &[("authorization", "Bearer a.b.#")],
    ),
    (
        "GET",
        "/repos/a/b/issues/#",
        &[
            ("accept", "application/vnd.github.v3+json"),
            ("x-github-api-version", "2022-11-28"),
        ],
    ),
    (
        "GET",
        "/v1/charges/#",
        &[
            ("stripe-version", "2024-06-20"),
            ("x-api-version", "2024-06-20"),
        ],
    ),
    (
        "GET",
        "/odata/Products(#)?$expand=a/b&$select=*",
        &[
            ("odata-version", "4.0"),
            ("accept", "application/json;odata.metadata=full"),
        ],
    ),
    (
        "OPTIONS",
        "/api/orders",
        &[
            ("origin", "https://a.example"),
            ("access-control-request-method", "PUT"),
        ],
    ),
    // GraphQL
    (
        "POST",
        "/graphql",
        &[JSON, ("apollographql-client-version", "3.#")],
    ),
    (
        "GET",
        "/graphql?query=%7Ba%7Bb%7D%7D&extensions=%7B%22v%22%3A#%7D",
        &[("accept", "application/graphql-response+json")],
    ),
    // gRPC-web and Connect
    (
        "POST",
        "/shop.v1.Cart/Add",
        &[
            ("content-type", "application/grpc-web+proto"),
            ("x-grpc-web", "1"),
            ("grpc-timeout", "#m"),
        ],
    ),
    (
        "POST",
        "/shop.v2.Cart/Get",
        &[
            ("content-type", "application/proto"),
            ("connect-protocol-version", "1"),
        ],
    ),
    // Static assets
    (
        "GET",
        "/static/app.js?version=3.1.#",
        &[("accept", "*/*"), ("sec-fetch-dest", "script")],
    ),
    (
        "GET",
        "/static/app.css?v=#",
        &[
            ("accept", "text/css,*/*;q=0.1"),
            ("sec-fetch-dest", "style"),
        ],
    ),
    (
        "GET",
        "/wp-includes/js/jquery.min.js?ver=3.7.#",
        &[("referer", "https://a.example/")],
    ),
    ("GET", "/fonts/a.woff2?#iefix", &[("range", "bytes=0-#")]),
    (
        "GET",
        "/img/a%20b/%C3%BC%2F#.png",
        &[
            ("accept", "image/webp,*/*"),
            ("if-modified-since", "Tue, 01 Dec 2026 00:00:00 GMT"),
        ],
    ),
    ("HEAD", "/downloads/#.iso", &[("user-agent", "curl/8.#")]),
    // Pages and shops
    (
        "GET",
        "/shirts?color=blue&size=#",
        &[BROWSER, ("cookie", "session=#; color=dark; uid=")],
    ),
    (
        "GET",
        "/search?q=a+b%26c&page=#",
        &[BROWSER, ("accept-language", "de-CH, de;q=0.9")],
    ),
    (
        "POST",
        "/login",
        &[
            ("content-type", "application/x-www-form-urlencoded"),
            ("origin", "https://a.example"),
        ],
    ),
    (
        "POST",
        "/upload/#",
        &[("content-type", "multipart/form-data; boundary=----x#")],
    ),
    ("GET", "/old/page.jsp;jsessionid=A#?a=1;b=2", &[BROWSER]),
    ("GET", "/a//b/./c/#", &[BROWSER]),
    // Package managers
    (
        "GET",
        "/v2/library/debian/manifests/#",
        &[
            (
                "accept",
                "application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.index.v1+json",
            ),
            ("docker-distribution-api-version", "registry/2.0"),
        ],
    ),
    (
        "PUT",
        "/v2/a/b/blobs/uploads/#?digest=sha256:#",
        &[
            ("content-type", "application/octet-stream"),
            ("content-range", "0-#"),
        ],
    ),
    (
        "GET",
        "/@scope%2fname",
        &[
            (
                "accept",
                "application/vnd.npm.install-v1+json; q=1.0, application/json; q=0.8, */*",
            ),
            ("npm-session", "#"),
        ],
    ),
    (
        "GET",
        "/simple/requests/",
        &[(
            "accept",
            "application/vnd.pypi.simple.v1+json, application/vnd.pypi.simple.v1+html; q=0.1, text/html; q=0.01",
        )],
    ),
    (
        "GET",
        "/golang.org/x/net/@v/v0.#.0.mod",
        &[("user-agent", "Go-http-client/1.1")],
    ),
    (
        "GET",
        "/maven2/org/a/b/2.#/b-2.#.pom",
        &[("user-agent", "Apache-Maven/3.9.#")],
    ),
    (
        "GET",
        "/debian/dists/stable/InRelease",
        &[
            ("cache-control", "max-age=0"),
            ("user-agent", "Debian APT-HTTP/1.3 (2.6.#)"),
        ],
    ),
    (
        "GET",
        "/index/ca/rg/cargo",
        &[("cargo-protocol", "version=1")],
    ),
    (
        "POST",
        "/a/b.git/git-upload-pack",
        &[
            ("content-type", "application/x-git-upload-pack-request"),
            ("git-protocol", "version=2"),
        ],
    ),
    // WebDAV and calendars
    (
        "PROPFIND",
        "/dav/files/#/",
        &[("depth", "1"), ("content-type", "application/xml")],
    ),
    ("MKCOL", "/dav/files/#/new", &[]),
    (
        "MOVE",
        "/dav/files/#",
        &[
            ("destination", "https://a.example/dav/b%20c"),
            ("overwrite", "F"),
        ],
    ),
    (
        "REPORT",
        "/calendars/#/",
        &[("depth", "1"), ("prefer", "return-minimal")],
    ),
    (
        "LOCK",
        "/dav/#",
        &[("timeout", "Second-600"), ("if", "(<urn:uuid:#>)")],
    ),
    // Tracing, other proxies, apps on phones
    (
        "GET",
        "/a/#",
        &[
            (
                "traceparent",
                "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            ),
            ("tracestate", "a=b"),
            ("baggage", "user=#,tier=gold;p=1"),
        ],
    ),
    (
        "GET",
        "/a/#",
        &[("x-b3-traceid", "463ac35c9f6413ad"), ("x-b3-sampled", "1")],
    ),
    (
        "GET",
        "/feed?since=#",
        &[
            ("x-build-id", "ios-7.#"),
            ("x-app-version", "7.#"),
            ("x-env-stage", "beta"),
        ],
    ),
    (
        "GET",
        "/a/#",
        &[
            ("via", "1.1 cdn"),
            ("x-forwarded-host", "b.example"),
            ("x-forwarded-prefix", "/b"),
            ("cdn-loop", "a"),
        ],
    ),
    (
        "GET",
        "/tenant/#",
        &[
            ("x-tenant", "t#"),
            ("x-stage", "production"),
            ("x-color", "red"),
        ],
    ),
    // Health checks
    ("GET", "/healthz", &[("user-agent", "kube-probe/1.3#")]),
    (
        "GET",
        "/health?verbose",
        &[("user-agent", "ELB-HealthChecker/2.0")],
    ),
    (
        "GET",
        "/metrics",
        &[(
            "accept",
            "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.4",
        )],
    ),
];

/// An Envoy without ombre, with the same settings for requests as a listener over xDS.
fn plain(listeners: &Listeners, upstream: u16) -> String {
    let socket =
        |port: u16| format!("{{ socket_address: {{ address: 127.0.0.1, port_value: {port} }} }}");
    format!(
        r#"admin: {{ address: {} }}
static_resources:
  listeners:
    - name: traffic
      address: {}
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: traffic
                use_remote_address: true
                http_filters:
                  - name: router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts: [{{ name: all, domains: ["*"], routes: [{{ match: {{ prefix: / }}, route: {{ cluster: app, timeout: 15s }} }}] }}]
  clusters:
    - name: app
      type: STATIC
      load_assignment: {{ cluster_name: app, endpoints: [{{ lb_endpoints: [{{ endpoint: {{ address: {} }} }}] }}] }}
"#,
        socket(listeners.admin.number()),
        socket(listeners.traffic.number()),
        socket(upstream),
    )
}

/// What the upstream saw, without what differs from request to request and what `docs/reference/policy.md` lists.
fn seen(echo: Echo, set_cookie: Option<&str>) -> (String, String, BTreeMap<String, String>) {
    let mut headers = echo.headers;
    // A minted unit follows the client's own cookies.
    if let Some(minted) = set_cookie {
        let minted = minted.split(';').next().unwrap_or_default();
        let sent = headers.remove("cookie").filter(|sent| sent != minted);
        let own = sent.map(|sent| sent.replace(&format!("; {minted}"), ""));
        headers.extend(own.map(|own| ("cookie".to_owned(), own)));
    }
    headers.retain(|name, _| {
        !name.starts_with("x-ombre-")
            && !["x-envoy-traffic-color", "x-request-id"].contains(&name.as_str())
    });
    (echo.method, echo.path, headers)
}

#[tokio::test]
async fn ordinary_requests_reach_the_upstream_unchanged() -> Result<()> {
    compare(10).await
}

mod long {
    #[tokio::test]
    async fn five_thousand_ordinary_requests_are_unchanged() -> anyhow::Result<()> {
        super::compare(100).await
    }
}

/// Sends each request `rounds` times, with other numbers.
async fn compare(rounds: usize) -> Result<()> {
    Stack::with(POLICY, async |stack| {
        let listeners = Listeners::free()?;
        let config = plain(&listeners, stack.v1.address().port());
        let mut plain = Envoy::with_config(config, listeners, &stack.dir().join("plain"))?;
        plain.ready().await?;

        let addresses = [plain.address(), stack.envoy.address()];
        let mut connections = [
            Connection::open(addresses[0]).await?,
            Connection::open(addresses[1]).await?,
        ];
        let mut sent = 0;
        for round in 0..rounds {
            for (method, path, headers) in REQUESTS {
                let number = (round * 7919 + sent).to_string();
                let numbered = |text: &str| text.replace('#', &number);
                let ask = headers
                    .iter()
                    .fold(Ask::new(method, &numbered(path)), |ask, (name, value)| {
                        ask.header(name, numbered(value))
                    });
                let [one, other] = &mut connections;
                let (one, other) = (one.ask(&ask).await?, other.ask(&ask).await?);
                sent += 1;
                ensure!(
                    (one.status, other.status) == (200, 200),
                    "{method} {path}: {}",
                    other.seen()
                );
                if method == "HEAD" {
                    continue;
                }
                let (without, with) = (
                    seen(one.echo()?, one.header("set-cookie")),
                    seen(other.echo()?, other.header("set-cookie")),
                );
                ensure!(without == with, "{method} {path}:\n{without:?}\n{with:?}");
            }
        }

        // gRPC needs HTTP/2.
        let mut wires = [
            Wire::open(addresses[0]).await?,
            Wire::open(addresses[1]).await?,
        ];
        for number in 0..4 * rounds {
            let request = [
                (":method", "POST".to_owned()),
                (":authority", "a.example".to_owned()),
                (":path", format!("/shop.v{}.Cart/Add", number % 3)),
                ("content-type", "application/grpc+proto".to_owned()),
                ("te", "trailers".to_owned()),
                ("grpc-timeout", format!("{number}m")),
                ("x-trace-bin", "AAEC".to_owned()),
            ];
            let [one, other] = &mut wires;
            let (one, other) = (
                one.over_two(&request).await?,
                other.over_two(&request).await?,
            );
            sent += 1;
            let (without, with) = (
                seen(one.echo()?, one.header("set-cookie")),
                seen(other.echo()?, other.header("set-cookie")),
            );
            ensure!(without == with, "{request:?}:\n{without:?}\n{with:?}");
        }
        println!("{sent} requests");
        ensure!(sent >= 50 * rounds);
        let v2 = stack.v2.counts().total;
        ensure!(v2 > 0, "the candidate had none of them");
        Ok(())
    })
    .await
    .context("the requests of ordinary applications")
}
