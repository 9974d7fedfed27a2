//! How often a request crosses the boundary of the VM. That is most of its cost, and the same on every machine.

use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::switches::Switches;

use super::Recorder;
use super::rescue_tests::Forgetful;
use crate::config::Token;
use crate::entry::{Form, PendingResponses};
use crate::host::ExchangeText::{Cluster, Header};
use crate::host::fake::FakeHost;
use crate::worker::Worker;
use crate::worker::tests::plan;

/// The calls that Envoy makes for every request.
const CALLBACKS: u32 = 6;
const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    bind: [shop]
    versions: [{ name: home, cluster: shop }, { name: canary, cluster: shop_canary }]
    default: home
    unit: [{ header: x-user-id }, mint]
    rollout: { ROLLOUT, within: 5m, pin_pages: true, on_no_traffic: withdraw }
    degrade: { rescue: {} }
    local_breaker: true
";

/// A worker samples its first hundred requests in a second, and few of the later ones.
const SAMPLED: u64 = 2;
const UNSAMPLED: u64 = 1000;

/// The crossings of a worker's request with this number, which succeeds.
fn crossings(rollout: &str, cluster: &'static str, sent: &[(&str, &str)], number: u64) -> u32 {
    let request = [
        &[
            (":path", "/cart"),
            (":authority", "shop.test"),
            ("x-user-id", "7"),
        ],
        sent,
    ]
    .concat();
    let mut worker = Worker::new(FakeHost::with_request(&request), Switches::default());
    let policy = plan(&POLICY.replace("ROLLOUT", rollout));
    worker
        .documents
        .active
        .replace(policy, Revision::new(1), DecisionTable::default());
    let mut recorder = Recorder::protecting(Forgetful);
    let mut responses = PendingResponses::default();
    for id in 1..=number {
        worker.host.crossings.set(CALLBACKS);
        worker.host.texts.replace(vec![(Cluster, cluster)]);
        worker.on_protected_request(&Form::Specifier(Token("secret".to_owned())), &mut recorder);
        responses.keep(id, worker.take_response().unwrap_or_default());
        let counted = worker.take_counted();
        let host = &worker.host;
        let edits = host.edits.take();
        let route = edits
            .into_iter()
            .find_map(|(name, value)| value.filter(|_| name == "x-ombre-route"));
        let served = route.map_or(cluster, |it| {
            String::from_utf8(it).unwrap().replace("secret/", "").leak()
        });
        host.texts.replace(vec![
            (Cluster, served),
            (Header(":status"), "200"),
            (Header("content-type"), "text/html"),
            (Header("x-envoy-upstream-service-time"), "1"),
            (Header("access-control-allow-origin"), "*"),
        ]);
        if let Some(counted) = counted {
            recorder.on_request(host, id, counted);
        }
        let mut head = Vec::new();
        recorder.on_response_head(host, id, &mut head);
        responses.on_response_head(host, id, &mut head);
        recorder.mark_rescued(host);
        recorder.on_response_body(host, id, 10, true);
        recorder.on_end(host, id);
    }
    worker.host.crossings.get()
}

#[test]
fn each_kind_of_request_has_its_number_of_crossings() {
    let idle = "slots: [home, canary], home: home, weight: 10";
    let (stable, canary) = (
        "candidate: canary, weight: 0.001",
        "candidate: canary, weight: 99.999",
    );
    let (read, write) = ((":method", "GET"), (":method", "POST"));
    let page = ("sec-fetch-mode", "navigate");
    let kinds = [
        ("no service", stable, "other", &[read][..], 8),
        ("between releases", idle, "shop", &[read], 16),
        ("a page between releases", idle, "shop", &[read, page], 18),
        ("stable", stable, "shop", &[read], 23),
        (
            "stable, from another origin",
            stable,
            "shop",
            &[read, ("origin", "http://a.test")],
            23,
        ),
        ("a stable page", stable, "shop", &[read, page], 25),
        ("a read at the canary", canary, "shop", &[read], 29),
        ("a write at the canary", canary, "shop", &[write], 26),
    ];
    for (name, rollout, cluster, sent, expected) in kinds {
        let counted = crossings(rollout, cluster, sent, UNSAMPLED);
        // `bench/run requests --targets` shows these lines.
        println!("crossings of the VM, {name}: {counted}");
        assert_eq!(counted, expected, "{name}");
    }
    // A release follows every request anyway, and reads the first bytes of a sampled page.
    let sampled = [idle, stable].map(|rollout| crossings(rollout, "shop", &[read], SAMPLED));
    assert_eq!(sampled, [22, 25]);
}
