use std::sync::Arc;

use ombre_tests::statistics::{BOUNDS, Message, START};

use super::*;

const NOW: Moment = Moment::from_unix_millis(7000);

fn shop() -> ScrapeRequest {
    ScrapeRequest {
        clusters: Arc::new(vec!["shop:1".to_owned()]),
        ..ScrapeRequest::default()
    }
}

#[test]
fn message_is_read_like_an_answer_of_the_admin_address() {
    // 5 are fast, 1 took up to 1.6 s, and 2 longer than any bound.
    let mut counts = [0; BOUNDS.len() + 1];
    (counts[0], counts[9], counts[13]) = (5, 1, 2);
    let message = Message::of("edge-1", 12)
        .gauge("cluster.shop_1.membership_total", 1)
        .gauge("cluster.shop_1.upstream_rq_active", 2)
        .counter("cluster.shop_1.upstream_rq_total", 20)
        .counter("cluster.shop_1.upstream_rq_completed", 9)
        .counter("cluster.shop_1.upstream_rq_5xx", 4)
        .counter("cluster.shop_1.retry.upstream_rq_completed", 3)
        .counter("cluster.other.upstream_rq_completed", 7)
        .latencies("cluster.shop_1.upstream_rq_time", &counts);
    let message = ExportRequest::of(&message.build());
    assert_eq!(node(&message).unwrap(), "edge-1");
    let pushed = read(&message, &shop(), NOW).unwrap();
    assert_eq!((pushed.started, pushed.problem), (Some(START), None));
    let Scrape {
        at,
        uptime,
        clusters,
        ..
    } = pushed.scrape;
    assert_eq!((at, uptime), (NOW, Some(12)));
    assert_eq!(clusters.keys().collect::<Vec<_>>(), ["shop_1"]);
    let totals = &clusters["shop_1"];
    assert_eq!((totals.requests, totals.errors), (12, 7));
    assert_eq!(totals.abandoned, 6);
    let latency = &totals.latency;
    assert_eq!((latency.total(), latency.at_or_above(800_000)), (8, 3));
}

#[test]
fn cluster_without_requests_is_idle_and_not_missing() {
    let message = Message::of("e", 1).gauge("cluster.shop_1.membership_total", 1);
    let pushed = read(&ExportRequest::of(&message.build()), &shop(), NOW).unwrap();
    let totals = &pushed.scrape.clusters["shop_1"];
    assert_eq!((totals.requests, pushed.problem), (0, None));
    assert_eq!((pushed.started, pushed.scrape.uptime), (None, Some(1)));
    let none = read(
        &ExportRequest::of(&Message::of("e", 1).build()),
        &shop(),
        NOW,
    )
    .unwrap();
    assert!(none.scrape.clusters.is_empty());
}

#[test]
fn missing_latencies_are_named() {
    let message = Message::of("e", 1).counter("cluster.shop_1.upstream_rq_completed", 3);
    let pushed = read(&ExportRequest::of(&message.build()), &shop(), NOW).unwrap();
    let problem = pushed.problem.unwrap();
    assert!(
        problem.contains("cluster.shop_1.upstream_rq_time"),
        "{problem}"
    );
}

#[test]
fn unusable_messages_are_refused() {
    let counted = || Message::of("e", 1).counter("cluster.shop_1.upstream_rq_completed", 3);
    let mut deltas = counted().build();
    let metrics = &mut deltas.resource_metrics[0].scope_metrics[0].metrics;
    let Some(Data::Sum(sum)) = &mut metrics.last_mut().unwrap().data else {
        panic!("no counter");
    };
    sum.aggregation_temporality = AggregationTemporality::Delta as i32;
    let error = read(&ExportRequest::of(&deltas), &shop(), NOW)
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("report_counters_as_deltas"), "{error}");
    let buckets = counted().latencies("cluster.shop_1.upstream_rq_time", &[1]);
    let error = read(&ExportRequest::of(&buckets.build()), &shop(), NOW)
        .err()
        .unwrap();
    assert!(error.to_string().contains("not a count"), "{error}");
    for name in ["", "a\nb", &"x".repeat(257)] {
        let message = ExportRequest::of(&Message::of(name, 1).build());
        assert!(node(&message).is_err(), "{name}");
    }
    assert!(node(&ExportRequest::default()).is_err());
}

#[test]
fn damaged_metric_is_refused() {
    // A resource with a scope with a metric, whose name lacks its nine bytes.
    let sent: &[u8] = &[0x0a, 6, 0x12, 4, 0x12, 2, 0x0a, 9];
    let error = read(&prost::Message::decode(sent).unwrap(), &shop(), NOW).unwrap_err();
    assert!(error.to_string().contains("send OTLP"), "{error}");
}

#[test]
fn changed_names_are_refused_with_the_option() {
    for (gauge, option) in [
        ("cluster.membership_total", Some("use_tag_extracted_name")),
        ("envoy.server.uptime", Some("`prefix`")),
        ("a.b.cluster.shop_1.membership_total", Some("`prefix`")),
        ("cluster.a.cluster.local.membership_total", None),
    ] {
        let message = ExportRequest::of(&Message::of("e", 1).gauge(gauge, 1).build());
        let error = read(&message, &shop(), NOW).err().map(|it| it.to_string());
        let named = error
            .as_ref()
            .map(|it| option.filter(|option| it.contains(option)));
        assert_eq!(named, option.map(Some), "{gauge}: {error:?}");
    }
}
