use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use answer::parse;
use axum::Router;
use axum::extract::State;
use axum::http::Uri;
use axum::routing::post;
use ombre_delivery::envoys::Envoys;
use ombre_release::samples::{Bin, Statuses};
use ombre_runtime::clock::hand::Hand;
use ombre_runtime::http_clients::Clients;
use proptest::prelude::*;
use reqwest::StatusCode;
use reqwest::Url;
use tokio::net::TcpListener;

use super::*;
use crate::collector::Collector;
use crate::prometheus::StoreFiles;
use crate::statistics::scrape::{ClusterTotals, Flaw, Reading, Scrape, Signs};

/// Two Envoys, scraped every five seconds, as Prometheus 2.42 writes them, shortened. The second one
/// has answered nothing yet.
const ANSWER: &str = r#"{"status":"success","data":{"resultType":"matrix","result":[
{"metric":{"__name__":"envoy_cluster_upstream_rq_completed","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge"},"values":[[90.281,"7"],[95.281,"9"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_completed","envoy_cluster_name":"gone","instance":"a:9901","job":"edge"},"values":[[90.281,"7"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_completed","envoy_cluster_name":"c_80","instance":"b:9901","job":"edge"},"values":[[93.004,"0"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_xx","envoy_cluster_name":"c_80","envoy_response_code_class":"2","instance":"a:9901","job":"edge"},"values":[[90.281,"5"],[95.281,"5"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_xx","envoy_cluster_name":"c_80","envoy_response_code_class":"5","instance":"a:9901","job":"edge"},"values":[[95.281,"4"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_time_bucket","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge","le":"0.5"},"values":[[90.281,"1"],[95.281,"2"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_time_bucket","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge","le":"800"},"values":[[90.281,"3"],[95.281,"6"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_time_bucket","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge","le":"1000"},"values":[[90.281,"3"],[95.281,"7"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_time_bucket","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge","le":"+Inf"},"values":[[90.281,"5"],[95.281,"9"]]},
{"metric":{"__name__":"envoy_server_uptime","instance":"a:9901","job":"edge"},"values":[[90.281,"60"],[95.281,"65"]]},
{"metric":{"__name__":"envoy_server_uptime","instance":"c:9901","job":"edge"},"values":[[94.5,"7"]]}
]}}"#;

const NOW: Moment = Moment::from_unix_millis(96_000);

fn read(text: &str) -> Result<SourceScrapes, AnswerError> {
    parse(text.as_bytes(), StatusCode::OK, None, NOW)
}

fn edited(from: &str, to: &str) -> String {
    let text = ANSWER.replace(from, to);
    assert_ne!(text, ANSWER, "{from}");
    text
}

/// The Envoy that answered something.
fn first(samples: &SourceScrapes) -> Option<&Scrape> {
    samples.envoys[0].scrape.as_deref()
}

#[test]
fn answer_is_parsed_by_envoy_and_cluster() {
    let samples = read(ANSWER).unwrap();
    let names: Vec<&str> = samples
        .envoys
        .iter()
        .map(|envoy| envoy.name.as_str())
        .collect();
    let labels = [
        r#"instance="a:9901",job="edge""#,
        r#"instance="b:9901",job="edge""#,
        r#"instance="c:9901",job="edge""#,
    ];
    assert_eq!(names, labels);
    assert_eq!(samples.problem, None);
    assert_eq!(samples.apart, Some(Millis::from_secs(5)));
    let a = first(&samples).unwrap();
    assert_eq!(a.at, Moment::from_unix_millis(95_281));
    assert_eq!(a.age, Millis::new(719));
    assert_eq!(a.uptime, Some(65));
    assert_eq!(a.clusters["gone"].flaw(), Some(Flaw::Late));
    let bin = |lower, width| Bin { lower, width };
    let latency = [
        (bin(0, 500), 2),
        (bin(500, 799_500), 4),
        (bin(800_000, 200_000), 1),
        (bin(1_000_000, 0), 2),
    ];
    let totals = ClusterTotals {
        requests: 9,
        errors: 4,
        client_errors: 0,
        statuses: Statuses::default(),
        abandoned: 0,
        latency: latency.into_iter().collect(),
        signs: Some(Signs {
            server_errors: 4,
            unsent: 9,
            ..Signs::default()
        }),
    };
    assert_eq!(a.clusters["c_80"], totals);
    assert_eq!(totals.latency.at_or_above(800_000), 3);
    let b = samples.envoys[1].scrape.as_deref().unwrap();
    assert_eq!(
        (b.clusters["c_80"].requests, b.clusters["c_80"].flaw()),
        (0, None)
    );
    assert_eq!(b.uptime, None);
    let c = samples.envoys[2].scrape.as_deref().unwrap();
    assert!(
        c.clusters.is_empty(),
        "it answers and has none of the clusters"
    );
}

/// What Envoy and `grpc_stats` count beside the answers.
const HIDDEN: &str = r#"
{"metric":{"__name__":"envoy_cluster_upstream_rq_total","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge"},"values":[[95.281,"40"]]},
{"metric":{"__name__":"envoy_cluster_upstream_rq_active","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge"},"values":[[95.281,"6"]]},
{"metric":{"__name__":"envoy_cluster_grpc_14","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge"},"values":[[95.281,"5"]]},
{"metric":{"__name__":"envoy_cluster_grpc_2","envoy_cluster_name":"c_80","instance":"a:9901","job":"edge"},"values":[[95.281,"2"]]},
"#;

#[test]
fn abandoned_requests_and_failed_calls_are_counted() {
    let text = edited("\"result\":[", &format!("\"result\":[{HIDDEN}"));
    let samples = read(&text).unwrap();
    let totals = &first(&samples).unwrap().clusters["c_80"];
    // 40 were begun, 6 are waited for, and 9 answered. Of these 7 have a status of the server, and 4 have 5xx.
    assert_eq!((totals.abandoned, totals.errors), (25, 7));
}

#[test]
fn labels_of_methods_and_types_make_no_other_envoy() {
    let of_method = r#""envoy_cluster_grpc_Add_14","envoy_grpc_bridge_method":"Cart","envoy_grpc_bridge_service":"shop","__type__":"counter""#;
    let hidden = HIDDEN
        .replace(r#""envoy_cluster_grpc_14""#, of_method)
        .replace("rq_active", "cx_destroy_remote_with_active_rq");
    let hint = r#""warnings":["PromQL info: metric might not be a counter"],"data""#;
    let text = edited("\"result\":[", &format!("\"result\":[{hidden}")).replace("\"data\"", hint);
    let samples = read(&text).unwrap();
    assert_eq!(samples.envoys.len(), 3);
    let signs = first(&samples).unwrap().clusters["c_80"].signs.unwrap();
    assert_eq!((signs.failed_calls, signs.broken), (7, 6));
}

/// An Envoy that was scraped at the seconds 91 to 95. Each series has its values there, or `-` without a sample.
fn scraped([uptime, errors, requests, other]: [&str; 4]) -> String {
    let cluster = |name| format!(r#","envoy_cluster_name":"{name}""#);
    let class = format!(r#"{},"envoy_response_code_class":"5""#, cluster("v2"));
    let series = [
        (series::UPTIME, String::new(), uptime),
        (series::CLASSES, class, errors),
        (series::REQUESTS, cluster("v2"), requests),
        (series::REQUESTS, cluster("v1"), other),
    ];
    let series = series.map(|(name, labels, values)| {
        let values = (91..).zip(values.chars()).filter(|(_, it)| *it != '-');
        let values: Vec<String> = values.map(|(at, it)| format!(r#"[{at},"{it}"]"#)).collect();
        let values = values.join(",");
        format!(r#"{{"metric":{{"__name__":"{name}"{labels}}},"values":[{values}]}}"#)
    });
    let series = series.join(",");
    format!(r#"{{"status":"success","data":{{"resultType":"matrix","result":[{series}]}}}}"#)
}

#[test]
fn newest_complete_scrape_is_read() {
    let (up, idle) = ("12345", "00000");
    for (case, series, expected) in [
        ("complete", [up, up, up, idle], "95: 5 errors"),
        ("errors are late", [up, "1234-", up, idle], "94: 4 errors"),
        ("requests are late", [up, up, "12---", idle], "92: 2 errors"),
        ("uptime is late", ["123--", up, up, idle], "93: 3 errors"),
        ("holes", [up, "123-5", "1234-", idle], "93: 3 errors"),
        ("first error", [up, "----1", "0000-", idle], "94: 0 errors"),
        (
            "only the uptime",
            [up, "1----", "1----", "0----"],
            "91: 1 errors",
        ),
        ("restart", ["78901", "123--", "12300", idle], "95: 0 errors"),
        ("cluster is late", [up, "123--", "123--", idle], "95: late"),
        (
            "cluster was removed",
            [up, "12---", "12---", idle],
            "95: none",
        ),
    ] {
        let samples = read(&scraped(series)).unwrap();
        let scrape = first(&samples).unwrap_or_else(|| panic!("{case}: {samples:?}"));
        let found = match scrape.clusters.get("v2") {
            None => "none".to_owned(),
            Some(totals) if totals.flaw() == Some(Flaw::Late) => "late".to_owned(),
            Some(totals) => format!("{} errors", totals.errors),
        };
        let second = scrape.at.unix_millis() / 1000;
        assert_eq!(format!("{second}: {found}"), expected, "{case}");
    }
}

#[test]
fn dots_in_names_are_reported() {
    let samples = read(ANSWER).unwrap();
    let problem = |request| problem(first(&samples).unwrap(), &request).unwrap_or_default();
    let of_cluster = problem(ScrapeRequest {
        clusters: Arc::new(vec!["shop.v2".to_owned()]),
        ..ScrapeRequest::default()
    });
    assert!(of_cluster.contains("`shop.v2`"), "{of_cluster}");
    let of_route = problem(ScrapeRequest {
        routes: Arc::new([("buy@v2".to_owned(), "c:80".to_owned())].into()),
        ..ScrapeRequest::default()
    });
    assert!(of_route.contains("its virtual host"), "{of_route}");
}

#[test]
fn label_names_the_envoys() {
    let named = |label| {
        let samples = parse(ANSWER.as_bytes(), StatusCode::OK, Some(label), NOW).unwrap();
        let nodes = samples.envoys.into_iter().map(|envoy| envoy.node);
        (nodes.collect::<Vec<_>>(), samples.problem)
    };
    let nodes = ["a:9901", "b:9901", "c:9901"].map(|name| Some(name.to_owned()));
    assert_eq!(named("instance"), (nodes.to_vec(), None));
    let (nodes, problem) = named("pod");
    assert_eq!(nodes, [None, None, None]);
    assert!(problem.unwrap().contains("no label `pod`"));
}

#[test]
fn critical_route_is_counted_over_all_virtual_hosts() {
    let series = |name: &str, labels: &str, value: &str| {
        format!(
            r#"{{"metric":{{"__name__":"envoy_vhost_route_upstream_rq_{name}","envoy_route":"buy@v2",{labels},"instance":"a:9901","job":"edge"}},"values":[[95.281,"{value}"]]}}"#
        )
    };
    let all = r#""envoy_virtual_host":"all""#;
    let shop = r#""envoy_virtual_host":"shop""#;
    let of_class = |class: &str| format!(r#"{all},"envoy_response_code_class":"{class}""#);
    let below = |edge: &str| format!(r#"{all},"le":"{edge}""#);
    let routes = [
        series("total", all, "4"),
        series("completed", all, "4"),
        series("xx", &of_class("2"), "2"),
        series("xx", &of_class("5"), "2"),
        series("retry", all, "1"),
        series("time_bucket", &below("800"), "3"),
        series("time_bucket", &below("+Inf"), "4"),
        series("total", shop, "0"),
    ];
    let text = edited("\n]}}", &format!(",\n{}]}}}}", routes.join(",")));
    let samples = read(&text).unwrap();
    assert_eq!(samples.envoys.len(), 3, "the same Envoys as without routes");
    let a = first(&samples).unwrap();
    assert_eq!(a.clusters, first(&read(ANSWER).unwrap()).unwrap().clusters);
    let bought = &a.routes["buy@v2"];
    assert_eq!((bought.requests, bought.errors), (5, 3));
    assert_eq!(bought.latency.at_or_above(800_000), 1);
}

#[test]
fn error_without_its_request_is_counted_later() {
    let text = edited(r#"[[95.281,"4"]]"#, r#"[[95.281,"12"]]"#);
    let samples = read(&text).unwrap();
    assert_eq!(first(&samples).unwrap().clusters["c_80"].errors, 9);
}

#[test]
fn invalid_counter_makes_one_envoy_unknown() {
    let classes = (CLASSES_NAME, "something_else");
    let buckets = (BUCKETS_NAME, "something_else");
    for (name, (from, to), reason) in [
        (
            "not a number",
            (r#"[95.281,"9"]"#, r#"[95.281,"NaN"]"#),
            "not a count",
        ),
        (
            "endless",
            (r#"[95.281,"4"]"#, r#"[95.281,"+Inf"]"#),
            "not a count",
        ),
        (
            "negative",
            (r#"[95.281,"4"]"#, r#"[95.281,"-4"]"#),
            "not a count",
        ),
        (
            "half",
            (r#"[95.281,"4"]"#, r#"[95.281,"4.5"]"#),
            "not a count",
        ),
        (
            "text",
            (r#"[95.281,"6"]"#, r#"[95.281,"six"]"#),
            "not a count",
        ),
        (
            "too large",
            (r#"[95.281,"4"]"#, r#"[95.281,"1e300"]"#),
            "not a count",
        ),
        ("no classes", classes, "rq_xx` is missing"),
        ("no latencies", buckets, "rq_time_bucket` is missing"),
        ("no last edge", ("+Inf", "2500"), "do not rise"),
        (
            "falling",
            (r#"[95.281,"7"]"#, r#"[95.281,"5"]"#),
            "do not rise",
        ),
        (
            "an edge that is none",
            (r#""le":"0.5""#, r#""le":"x""#),
            "do not rise",
        ),
        (
            "no requests",
            (
                REQUESTS_OF_A,
                r#""up","envoy_cluster_name":"c_80","instance":"a"#,
            ),
            "rq_completed` is missing",
        ),
        (
            "another clock",
            ("95.281", "995.281"),
            "ahead of this clock",
        ),
    ] {
        // The cluster that is gone would be enough for an Envoy to have been scraped.
        let text = edited(from, to).replace(r#"[[90.281,"7"]]"#, "[]");
        let samples = read(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(first(&samples), None, "{name}");
        let problem = samples.problem.unwrap_or_default();
        assert!(problem.contains(reason), "{name}: {problem}");
        assert!(problem.contains("a:9901"), "{name}: {problem}");
        let other = samples.envoys.last().unwrap();
        assert!(other.scrape.is_some(), "{name}: the other Envoy is known");
    }
}

const CLASSES_NAME: &str = "envoy_cluster_upstream_rq_xx";
const BUCKETS_NAME: &str = "envoy_cluster_upstream_rq_time_bucket";
const REQUESTS_OF_A: &str =
    r#""envoy_cluster_upstream_rq_completed","envoy_cluster_name":"c_80","instance":"a"#;

#[test]
fn invalid_answer_is_refused() {
    let refused = r#"{"status":"error","errorType":"bad_data","error":"parse error: unexpected"}"#;
    let warned = edited("\"data\"", "\"warnings\":[\"a replica is down\"],\"data\"");
    let none = r#"{"status":"success","data":{"resultType":"matrix","result":[]}}"#;
    let uptime = r#"{"status":"success","data":{"resultType":"matrix","result":[{"metric":{"__name__":"envoy_server_uptime","instance":"a"},"values":[[95.281,"5"]]}]}}"#;
    for (name, status, text, reason) in [
        ("error", 400, refused, "400 Bad Request: parse error"),
        ("error with 200", 200, refused, "parse error"),
        ("answer with 503", 503, ANSWER, "503"),
        ("warning", 200, &warned, "a replica is down"),
        (
            "in part",
            200,
            &edited("\"data\"", "\"isPartial\":true,\"data\""),
            "`isPartial`",
        ),
        (
            "no tenant",
            401,
            "no org id\n",
            "no org id; pass credentials with `--evidence-",
        ),
        ("vector", 200, &edited("matrix", "vector"), "`vector`"),
        ("empty", 200, none, "no recent sample"),
        ("none of the clusters", 200, uptime, "no recent sample"),
        ("web page", 502, "<html>", "502 Bad Gateway, which is not"),
        (
            "cut",
            200,
            ANSWER.split_at(900).0,
            "not a Prometheus query response",
        ),
        (
            "other values",
            200,
            &edited("[[93.004,\"0\"]]", "[[93.004,0]]"),
            "not a Prometheus query response",
        ),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        let error = parse(text.as_bytes(), status, None, NOW)
            .unwrap_err()
            .to_string();
        assert!(error.contains(reason), "{name}: {error}");
    }
}

#[test]
fn query_selects_exactly_these_clusters() {
    let mut request = ScrapeRequest {
        clusters: Arc::new(["a.b", "c:80", r#"d"e\f"#].map(str::to_owned).to_vec()),
        routes: Arc::default(),
        releases: Arc::default(),
        interval: Millis::from_secs(1),
        stale: Millis::from_secs(15),
        beside_reports: false,
    };
    let names = "envoy_cluster_upstream_rq_completed|envoy_cluster_upstream_rq_xx|envoy_cluster_upstream_rq|envoy_cluster_retry_upstream_rq_completed|envoy_cluster_upstream_rq_total|envoy_cluster_upstream_rq_active|envoy_cluster_upstream_(rq_timeout|rq_per_try_timeout|rq_per_try_idle_timeout|rq_rx_reset|cx_destroy_remote_with_active_rq|cx_protocol_error|rq_tx_reset|cx_destroy_local_with_active_rq)|envoy_cluster_grpc_(.+_)?([2-9]|1[0-6])|envoy_cluster_upstream_rq_time_bucket|envoy_server_uptime";
    let codes = r#"envoy_response_code=~"|101|304|401|403|404|429""#;
    assert_eq!(
        query(&request, ""),
        format!(
            r#"{{__name__=~"{names}",envoy_cluster_name=~"|a\\.b|c_80|d\"e\\\\f",{codes}}}[15000ms]"#
        )
    );
    request.clusters = Arc::new(vec!["c:80".to_owned()]);
    request.routes = Arc::new([("buy@v2".to_owned(), "c:80".to_owned())].into());
    request.stale = Millis::new(1500);
    let names = format!(
        "{names}|envoy_vhost_route_upstream_rq(|_total|_completed|_xx|_retry|_timeout|_time_bucket)"
    );
    assert_eq!(
        query(&request, "job=\"edge\""),
        format!(
            r#"{{__name__=~"{names}",envoy_cluster_name=~"|c_80",{codes},envoy_route=~"|buy\\@v2",job="edge"}}[1500ms]"#
        )
    );
}

#[test]
fn rare_scrapes_are_reported() {
    let samples = read(ANSWER).unwrap();
    for (interval, expected) in [(10_000, false), (5000, false), (4000, true), (1000, true)] {
        let warning = too_rare(&samples, Millis::new(interval));
        assert_eq!(warning.is_some(), expected, "{interval}");
    }
    let warning = too_rare(&samples, Millis::from_secs(1)).unwrap();
    assert!(
        warning.contains("every 5s") && warning.contains("set it to 10s"),
        "{warning}"
    );
}

type Asked = Arc<Mutex<Vec<(String, String)>>>;

async fn store(answer: &'static str) -> (Url, Asked) {
    let asked = Asked::default();
    let app = Router::new().route(
        "/prefix/api/v1/query",
        post(
            async move |State(asked): State<Asked>, uri: Uri, body: String| {
                asked.lock().unwrap().push((uri.to_string(), body));
                answer
            },
        ),
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app = app.with_state(Arc::clone(&asked));
    tokio::spawn(async move { axum::serve(listener, app).await });
    let url = format!("http://ann:secret@{address}/prefix/?tenant=a");
    (url.parse().unwrap(), asked)
}

#[tokio::test]
async fn prometheus_is_queried_for_all_envoys() {
    let (url, asked) = store(ANSWER).await;
    let clients = Clients::new(None).unwrap();
    let mut collector =
        Collector::of_prometheus(&clients, url, Default::default(), "", None).unwrap();
    let request = ScrapeRequest {
        clusters: Arc::new(vec!["c:80".to_owned()]),
        routes: Arc::default(),
        releases: Arc::default(),
        interval: Millis::from_secs(10),
        stale: Millis::from_secs(15),
        beside_reports: false,
    };
    let patience = Duration::from_secs(20);
    // The age of samples is that by the machine's clock, also after it was changed.
    let clock = Hand::at(Moment::from_unix_millis(7)).start();
    clock.set(NOW);
    let envoys = Envoys::default();
    let first = collector.collect(&request, &envoys, &clock, patience);
    let first = first.await.scrapes;
    let second = collector.collect(&request, &envoys, &clock, patience);
    let mut second = second.await;
    assert_eq!(first.len(), 3);
    let is_read = |reading: &Reading| matches!(reading, Reading::Read(_));
    assert!(first.values().all(is_read));
    assert_eq!(first, second.scrapes);
    let status = second.sources.remove(0);
    assert_eq!((status.envoys, status.answered), (3, Some(clock.now())));
    assert_eq!(status.error, None);
    assert!(
        !status.url.contains("ann") && !status.url.contains("secret"),
        "{}",
        status.url
    );
    let (path, body) = asked.lock().unwrap().remove(0);
    assert_eq!(path, "/prefix/api/v1/query?tenant=a");
    let form: BTreeMap<String, String> = Url::parse(&format!("http://h/?{body}"))
        .unwrap()
        .query_pairs()
        .into_owned()
        .collect();
    assert_eq!(form.len(), 1);
    assert_eq!(form["query"], query(&request, ""));
}

#[tokio::test]
async fn store_gets_the_credentials_in_the_files() {
    let tenant = async |headers: axum::http::HeaderMap| {
        let [token, tenant] = ["authorization", "x-scope-orgid"].map(|name| headers.get(name));
        (StatusCode::UNAUTHORIZED, format!("{token:?} {tenant:?}"))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(tenant)).await });
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        Some(dir.path().join(name))
    };
    let files = StoreFiles {
        token: file("token", "t0k3n\n"),
        password: None,
        headers: file("headers", "X-Scope-OrgID: shop\n"),
    };
    let (clients, url) = (Clients::new(None).unwrap(), url.parse().unwrap());
    let mut collector = Collector::of_prometheus(&clients, url, files, "", None).unwrap();
    let (request, envoys, clock) = (
        ScrapeRequest::default(),
        Envoys::default(),
        Hand::at(NOW).start(),
    );
    let collected = collector.collect(&request, &envoys, &clock, Duration::from_secs(20));
    let error = collected.await.sources.remove(0).error.unwrap();
    assert!(
        error.contains(r#"Some("Bearer t0k3n") Some("shop")"#),
        "{error}"
    );
}

#[tokio::test]
async fn failed_query_is_reported() {
    let answer = r#"{"status":"error","error":"out of memory"}"#;
    let (url, _) = store(answer).await;
    let clients = Clients::new(None).unwrap();
    let mut collector =
        Collector::of_prometheus(&clients, url, Default::default(), "", None).unwrap();
    let request = ScrapeRequest {
        clusters: Arc::default(),
        routes: Arc::default(),
        releases: Arc::default(),
        interval: Millis::from_secs(1),
        stale: Millis::from_secs(15),
        beside_reports: false,
    };
    let clock = Hand::at(NOW).start();
    let envoys = Envoys::default();
    let collected = collector.collect(&request, &envoys, &clock, Duration::from_secs(20));
    let mut collected = collected.await;
    assert!(collected.scrapes.is_empty());
    let status = collected.sources.remove(0);
    assert!(status.error.unwrap().contains("out of memory"));
    assert_eq!(status.answered, None);
}

proptest! {
    #[test]
    fn any_answer_is_parsed_without_panic(body in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse(body.as_slice(), StatusCode::OK, None, NOW);
    }

    #[test]
    fn any_number_is_parsed_without_panic(
        time in any::<f64>().prop_filter("JSON has no others", |it| it.is_finite()),
        value in any::<f64>(),
        edge in any::<f64>(),
    ) {
        let text = edited("95.281", &format!("{time:e}"))
            .replace("\"6\"", &format!("\"{value}\""))
            .replace("\"800\"", &format!("\"{edge}\""));
        let samples = read(&text).unwrap();
        for scrape in samples.envoys.iter().filter_map(|envoy| envoy.scrape.as_ref()) {
            for totals in scrape.clusters.values() {
                prop_assert!(totals.errors <= totals.requests);
            }
        }
    }
}
