use std::collections::BTreeMap;
use std::fmt::Write as _;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::routing::get;
use futures_util::stream;
use ombre_delivery::testing::reporting;
use ombre_runtime::http_clients::Clients;
use proptest::prelude::*;
use tokio::net::TcpListener;

use super::*;
use crate::statistics::scrape::{ClusterTotals, Signs};

const NOW: Moment = Moment::from_unix_millis(1);

/// As Envoy 1.40 wrote it.
const ANSWER: &str = "\
cluster.a.b.retry.upstream_rq_5xx: 2
cluster.a.b.retry.upstream_rq_completed: 3
cluster.a.b.upstream_rq_3xx: 2
cluster.a.b.upstream_rq_404: 1
cluster.a.b.upstream_rq_4xx: 1
cluster.a.b.upstream_rq_5xx: 4
cluster.a.b.upstream_rq_active: 3
cluster.a.b.upstream_rq_completed: 9
cluster.a.b.upstream_rq_total: 20
cluster.idle.upstream_rq_completed: 0
cluster.other.upstream_rq_completed: 7
server.uptime: 37
http.ingress.no_cluster: 2
http.other.no_cluster: 3
cluster.a.b.upstream_rq_time:
  totals=0,0:5, 3,0.1:1, 900,10:1
  intervals=3,0.1:1
  summary=P0(3,0) P100(3.1,910)
cluster.idle.upstream_rq_time: No recorded values
cluster.other.upstream_rq_time:
  totals=0,0:7
  intervals=
  summary=P0(nan,0) P100(nan,0)
";

fn request(clusters: &[String]) -> ScrapeRequest {
    let routes = [("buy@v1", "idle"), ("buy@v2", "a.b")];
    let routes = routes.map(|(route, cluster)| (route.to_owned(), cluster.to_owned()));
    ScrapeRequest {
        clusters: Arc::new(clusters.to_vec()),
        routes: Arc::new(routes.into()),
        releases: Arc::default(),
        interval: Millis::from_secs(1),
        stale: Millis::from_secs(15),
        beside_reports: false,
    }
}

/// As Envoy 1.40 wrote it before and after the first health check had timed out.
#[test]
fn hosts_of_a_starting_envoy_are_unknown() {
    let hosts = |start: &str| {
        let mut reader = StatsReader::new(&request(&[]));
        for line in [
            "cluster.b.membership_healthy: 0",
            "cluster.b.membership_total: 1",
            start,
        ] {
            reader.take(line.as_bytes()).unwrap();
        }
        reader.finish(NOW).unwrap().hosts
    };
    let (unknown, unhealthy) = (
        &reporting(&[""]).envoys[&0],
        &reporting(&["b=1/0"]).envoys[&0],
    );
    for (start, expected) in [
        ("listener_manager.workers_started: 0", unknown),
        ("server.state: 2", unknown),
        ("server.state: 3", unknown),
        ("listener_manager.workers_started: 1", unhealthy),
        ("server.state: 0", unhealthy),
        ("server.state: 1", unhealthy),
    ] {
        assert_eq!(hosts(start), *expected, "{start}");
    }
    let url = stats_url(&"http://127.0.0.1:9901".parse().unwrap(), &request(&[]));
    assert!(url.as_str().contains("workers_started"));
    assert!(pushed_filter().contains(r"server\.state"));
}

fn idle() -> ClusterTotals {
    ClusterTotals {
        signs: Some(Signs::default()),
        ..ClusterTotals::default()
    }
}

fn parse(text: &str) -> Result<Scrape, FetchError> {
    let clusters = ["a.b", "idle", "absent", "a.grpc"].map(str::to_owned);
    let mut reader = StatsReader::new(&request(&clusters));
    for line in text.lines() {
        reader.take(line.as_bytes())?;
    }
    reader.finish(NOW)
}

#[test]
fn envoys_answer_is_parsed() {
    let scrape = parse(ANSWER).unwrap();
    let busy = &scrape.clusters["a.b"];
    // With the attempts that Envoy repeated: each has failed, also the one with a status like UNAVAILABLE in a 200.
    assert_eq!((busy.requests, busy.errors), (12, 7));
    assert_eq!((busy.statuses.redirects, busy.statuses.not_found), (2, 1));
    assert_eq!((busy.client_errors, busy.abandoned), (1, 5));
    assert_eq!(
        (busy.latency.total(), busy.latency.at_or_above(800_000)),
        (7, 1)
    );
    assert_eq!((scrape.uptime, scrape.no_cluster), (Some(37), Some(5)));
    assert_eq!(scrape.clusters["idle"], idle());
    assert!(!scrape.clusters.contains_key("absent"));
    assert!(!scrape.clusters.contains_key("other"), "not asked for");
}

#[test]
fn failed_grpc_calls_are_errors() {
    for (case, requests, errors, calls, expected) in [
        ("none", 40, 3, &[][..], 3),
        ("a server's", 40, 0, &[("14", 20), ("2", 3)], 23),
        ("answered by Envoy too", 40, 20, &[("14", 20)], 20),
        ("a client's", 40, 0, &[("3", 7), ("0", 30), ("5", 3)], 0),
        ("before a request was made", 10, 0, &[("14", 20)], 10),
    ] {
        let mut text = String::new();
        for (status, count) in calls {
            writeln!(text, "cluster.a.b.grpc.{status}: {count}").unwrap();
        }
        writeln!(text, "cluster.a.b.upstream_rq_5xx: {errors}").unwrap();
        writeln!(text, "cluster.a.b.upstream_rq_completed: {requests}").unwrap();
        let scrape = parse(&text).unwrap();
        assert_eq!(scrape.clusters["a.b"].errors, expected, "{case}");
        assert_eq!(scrape.clusters["a.b"].requests, requests, "{case}");
    }
    let scrape = parse("cluster.a.grpc.upstream_rq_completed: 9\n").unwrap();
    assert_eq!(scrape.clusters["a.grpc"].requests, 9);
}

#[test]
fn cluster_without_latencies_is_named() {
    for (text, expected) in [
        (ANSWER.to_owned(), None),
        (
            ANSWER.replace("cluster.idle.upstream_rq_time: No recorded values\n", ""),
            None,
        ),
        (
            ANSWER.replace("cluster.a.b.upstream_rq_time:", "cluster.a.b.other:"),
            Some("a"),
        ),
    ] {
        let clusters = ["a.b", "idle"].map(str::to_owned);
        let mut reader = StatsReader::new(&request(&clusters));
        for line in text.lines() {
            reader.take(line.as_bytes()).unwrap();
        }
        let problem = reader.untimed();
        let named = problem.as_ref().and_then(|it| it.split('.').nth(1));
        assert_eq!(named, expected, "{problem:?}");
    }
}

/// As Envoy 1.40 wrote it for a route that two virtual hosts have, with retries.
const ROUTES: &str = "\
vhost.all.route.buy@v2.upstream_rq_5xx: 2
vhost.all.route.buy@v2.upstream_rq_completed: 4
vhost.all.route.buy@v2.upstream_rq_retry: 1
vhost.all.route.buy@v2.upstream_rq_total: 4
vhost.shop.example.com.route.buy@v2.upstream_rq_4xx: 1
vhost.shop.example.com.route.buy@v2.upstream_rq_completed: 3
vhost.all.route.buy@v1.upstream_rq_total: 0
vhost.all.route.other.upstream_rq_completed: 9
vhost.all.vcluster.buy@v2.upstream_rq_completed: 9
vhost.all.route.buy@v1.upstream_rq_time: No recorded values
vhost.all.route.buy@v2.upstream_rq_time:
  totals=3,0.1:2, 900,10:1
  intervals=3,0.1:1
vhost.shop.example.com.route.buy@v2.upstream_rq_time:
  totals=3,0.1:3
";

#[test]
fn critical_routes_are_counted_over_all_virtual_hosts() {
    let scrape = parse(&format!("{ANSWER}{ROUTES}")).unwrap();
    assert_eq!(
        scrape.clusters,
        parse(ANSWER).unwrap().clusters,
        "clusters as before"
    );
    assert_eq!(
        scrape.routes.keys().collect::<Vec<_>>(),
        ["buy@v1", "buy@v2"]
    );
    assert_eq!(scrape.routes["buy@v1"], idle());
    let bought = &scrape.routes["buy@v2"];
    assert_eq!(
        (bought.requests, bought.errors, bought.client_errors),
        (8, 3, 1)
    );
    let latency = &bought.latency;
    assert_eq!((latency.total(), latency.at_or_above(800_000)), (6, 1));
    let malformed = ROUTES.replace("5xx: 2", "5xx: two");
    assert!(parse(&malformed).is_err());
}

#[test]
fn uncounted_critical_route_is_named() {
    for (text, expected) in [
        (format!("{ANSWER}{ROUTES}"), None),
        (
            format!("{ANSWER}{}", ROUTES.replace("buy@v1", "buy")),
            Some("buy@v1"),
        ),
        // An Envoy without these clusters need not count them.
        ("server.uptime: 37\n".to_owned(), None),
    ] {
        let mut reader = StatsReader::new(&request(&["a.b", "idle"].map(str::to_owned)));
        for line in text.lines() {
            reader.take(line.as_bytes()).unwrap();
        }
        let scrape = reader.finish(NOW).unwrap();
        let problem = scrape.uncounted(&request(&[]).routes);
        let named = problem.as_ref().and_then(|it| it.split('`').nth(1));
        assert_eq!(named, expected, "{problem:?}");
    }
}

#[test]
fn invalid_values_are_refused() {
    for (name, from, to) in [
        ("negative", "5xx: 4", "5xx: -4"),
        ("fraction", "5xx: 4", "5xx: 4.5"),
        ("text", "5xx: 4", "5xx: \"4\""),
        ("nothing", "5xx: 4", "5xx: "),
        ("more errors than requests", "5xx: 4", "5xx: 20"),
        ("negative latency", "900,10", "-1,10"),
        ("endless latency", "900,10", "1e300,10"),
        ("latency without a count", "900,10:1", "900,10"),
        (
            "values without a name",
            "cluster.a.b.upstream_rq_time:\n",
            "",
        ),
        ("a page", "server.uptime: 37", "<html>"),
        ("JSON", ANSWER, "{\"stats\":[]}"),
    ] {
        let text = ANSWER.replacen(from, to, 1);
        assert_ne!(text, ANSWER, "{name}");
        assert!(parse(&text).is_err(), "{name}");
    }
}

#[test]
fn filter_matches_exactly_these_clusters() {
    let clusters = ["a.b".to_owned(), "c:80".to_owned()];
    assert_eq!(
        filter(&clusters, ""),
        r"^(cluster\.(a\.b|c_80)\.((retry\.)?upstream_rq_completed|upstream_rq_([1-5]xx|101|304|401|403|404|429)|upstream_rq_total|upstream_rq_active|upstream_rq_time|upstream_(rq_timeout|rq_per_try_timeout|rq_per_try_idle_timeout|rq_rx_reset|cx_destroy_remote_with_active_rq|cx_protocol_error|rq_tx_reset|cx_destroy_local_with_active_rq)|grpc\.(.+\.)?([2-9]|1[0-6]))|server\.uptime|http\..+\.no_cluster)$"
    );
    let of_routes = routes::filter(&request(&[]).routes);
    assert_eq!(
        of_routes,
        r"|vhost\..+\.route\.(buy\@v1|buy\@v2)\.(upstream_rq_total|upstream_rq_completed|upstream_rq_([1-5]xx|101|304|401|403|404|429|timeout)|upstream_rq_retry|upstream_rq_time)"
    );
    assert_eq!(routes::filter(&BTreeMap::new()), "");
    let admin = "http://127.0.0.1:9901".parse().unwrap();
    for (count, expected) in [(1000, true), (5000, false)] {
        let many: Vec<String> = (0..count).map(|n| format!("cluster-{n}")).collect();
        let url = stats_url(&admin, &request(&many));
        assert!(url.as_str().len() <= LONGEST_URL, "{count}");
        assert_eq!(url.as_str().contains("999"), expected, "{count}");
    }
}

/// An Envoy with this answer, in parts of 10,000 bytes.
async fn answering(text: String) -> Url {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/envoy-1/", listener.local_addr().unwrap());
    let text = Bytes::from(text);
    let answer = async move || {
        let starts = (0..text.len()).step_by(10_000);
        let parts = starts.map(move |at| text.slice(at..text.len().min(at + 10_000)));
        Body::from_stream(stream::iter(parts.map(Ok::<_, std::io::Error>)))
    };
    let info = r#"{"version": "1.40", "node": {"id": "edge-1", "cluster": "edge"}}"#;
    let info = get(async move || info);
    let app = Router::new()
        .route("/envoy-1/stats", get(answer))
        .route("/envoy-1/server_info", info);
    tokio::spawn(async move { axum::serve(listener, app).await });
    url.parse().unwrap()
}

#[tokio::test]
async fn counters_of_5000_clusters_are_read() {
    let names: Vec<String> = (0..5000).map(|n| format!("shop-service-{n}")).collect();
    let mut text = String::new();
    for name in &names {
        writeln!(text, "cluster.{name}.upstream_rq_2xx: 40").unwrap();
        writeln!(text, "cluster.{name}.upstream_rq_completed: 40").unwrap();
    }
    let bins: Vec<String> = (10..50).map(|lower| format!("{lower},1:1")).collect();
    let bins = bins.join(", ");
    for name in &names {
        let lines = format!("  totals={bins}\n  intervals={bins}\n  summary=P0(1,1)");
        writeln!(text, "cluster.{name}.upstream_rq_time:\n{lines}").unwrap();
    }
    let cut = text.trim_end_matches('\n').to_owned();
    let client = Clients::new(None).unwrap();
    let client = client.direct(Duration::from_secs(60)).unwrap();
    let admin = answering(text).await;
    let names = request(&names);
    let answer = read(&client, &admin, &names, None, NOW).await.unwrap();
    let node = answer.envoys[0].node.clone();
    assert_eq!(node.as_deref(), Some("edge-1"));
    assert_eq!(answer.problem, None);
    let scrape = answer.envoys[0].scrape.as_ref().unwrap();
    assert_eq!(scrape.clusters.len(), 5000);
    let mut all = scrape.clusters.values();
    assert!(all.all(|totals| totals.requests == 40 && totals.latency.total() == 40));
    let admin = answering(cut).await;
    let error = read(&client, &admin, &names, node, NOW).await.unwrap_err();
    assert!(error.to_string().contains("middle of a line"), "{error}");
}

proptest! {
    #[test]
    fn any_answer_is_parsed_without_panic(body in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut reader = StatsReader::new(&request(&[]));
        let _ = body.split(|byte| *byte == b'\n').try_for_each(|line| reader.take(line));
    }

    #[test]
    fn any_number_is_parsed_without_panic(value in any::<f64>(), lower in any::<f64>(), count in any::<u64>()) {
        let _ = parse(&format!("cluster.a.b.upstream_rq_completed: {value}\n"));
        let _ = parse(&format!("cluster.a.b.upstream_rq_time:\n  totals={lower},{lower}:{count}\n"));
    }
}
