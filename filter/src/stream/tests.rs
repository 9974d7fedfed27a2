use ombre_language::explain::read_trace;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::switches::Switches;
use proptest::prelude::*;

use super::*;
use crate::host::fake::FakeHost;
use crate::worker::Worker;
use crate::worker::tests::plan;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: api, path: '/api/{version}/{*rest}' }, { name: plain, path: /plain }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    on_unknown: reject
    colors: { canary: v2 }
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 0 }
";

fn worker(fake: FakeHost) -> Worker<FakeHost> {
    worker_with(POLICY, fake)
}

fn worker_with(policy: &str, fake: FakeHost) -> Worker<FakeHost> {
    let mut worker = Worker::new(fake, Switches::default());
    worker
        .documents
        .active
        .replace(plan(policy), Revision::new(1), DecisionTable::default());
    worker
}

fn edit<'a>(fake: &'a FakeHost, name: &str) -> Option<std::cell::Ref<'a, [u8]>> {
    std::cell::Ref::filter_map(fake.edits.borrow(), |edits| {
        let found = edits.iter().find(|(known, _)| known == name)?;
        found.1.as_deref()
    })
    .ok()
}

#[test]
fn request_gets_the_cluster_of_its_version() {
    for (name, path, cluster) in [
        ("by path", "/api/v2.0/users", Some(&b"shop_v2"[..])),
        ("by default", "/plain", Some(b"shop_v1")),
        ("no route", "/other", None),
    ] {
        let fake =
            FakeHost::with_request(&[(":method", "GET"), (":path", path), (":authority", "a")]);
        let mut worker = worker(fake);
        assert_ne!(worker.on_request_headers(), Flow::Answered, "{name}");
        if let Some(cluster) = cluster {
            let set = edit(&worker.host, "x-ombre-cluster").expect("set");
            assert_eq!(&*set, cluster, "{name}");
        }
        assert!(worker.host.replies.borrow().is_empty(), "{name}");
    }
}

#[test]
fn request_without_route_is_not_changed() {
    let fake =
        FakeHost::with_request(&[(":method", "GET"), (":path", "/other"), (":authority", "a")]);
    let mut worker = worker(fake);
    worker.on_request_headers();
    assert!(worker.host.edits.borrow().is_empty());
}

#[test]
fn refused_request_is_answered_and_counted() {
    let fake = FakeHost::with_request(&[
        (":method", "GET"),
        (":path", "/api/v9/x"),
        (":authority", "a"),
    ]);
    let mut worker = worker(fake);
    assert_eq!(worker.on_request_headers(), Flow::Answered);
    let replies = worker.host.replies.borrow();
    let reply = replies.first().expect("answered");
    assert_eq!(reply.status, 404);
    assert!(
        reply
            .headers
            .contains(&("content-type".into(), "application/json".into()))
    );
    assert!(reply.body.contains("unknown_version"), "{}", reply.body);
    assert_eq!(worker.host.counter("ombre_refused_total"), 1);
    assert!(worker.host.edits.borrow().is_empty());
}

#[test]
fn request_without_headers_or_policy_passes() {
    let mut unreadable = worker(FakeHost::default());
    assert_eq!(
        unreadable.on_request_headers(),
        Flow::Continue(Edited::Nothing)
    );
    assert_eq!(unreadable.host.counter("ombre_headers_unreadable_total"), 1);
    let fake = FakeHost::with_request(&[(":path", "/api/v2/x")]);
    let mut empty = Worker::new(fake, Switches::default());
    assert_eq!(empty.on_request_headers(), Flow::Continue(Edited::Nothing));
    assert!(empty.host.edits.borrow().is_empty());
}

proptest! {
    #[test]
    fn any_bytes_as_headers_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let fake = FakeHost::default();
        fake.request.replace(bytes);
        worker(fake).on_request_headers();
    }

    #[test]
    fn any_header_values_cause_no_panic(headers in proptest::collection::vec((
        prop_oneof![
            Just(":path".to_owned()), Just(":method".to_owned()), Just("cookie".to_owned()), Just("accept".to_owned()),
            Just("x-api-version".to_owned()), Just("x-envoy-traffic-color".to_owned()), Just("baggage".to_owned()),
            Just("x-user-id".to_owned()), "[a-z-]{1,8}",
        ],
        proptest::collection::vec(any::<u8>(), 0..60),
    ), 0..12)) {
        let fake = FakeHost::default();
        fake.request.replace(HeaderMap::encode(&headers));
        worker(fake).on_request_headers();
    }
}

#[test]
fn request_with_debug_token_gets_a_trace() {
    let policy = format!("{POLICY}debug: {{ token: sesame-sesame }}\n");
    let right = Some("sesame-sesame");
    for (name, path, token, summary) in [
        (
            "routed",
            "/plain",
            right,
            Some("goes to v1 (cluster shop_v1)"),
        ),
        ("no route", "/other", right, Some("no route matches")),
        ("refused", "/api/v9/x", right, Some("answered with 404")),
        ("wrong token", "/plain", Some("sesame"), None),
        ("no token", "/plain", None, None),
    ] {
        let mut headers = vec![(":method", "GET"), (":path", path), (":authority", "a")];
        headers.extend(token.map(|token| ("x-debug-token", token)));
        let mut worker = worker_with(&policy, FakeHost::with_request(&headers));
        let is_answered = worker.on_request_headers() == Flow::Answered;
        let replies = worker.host.replies.borrow();
        let in_reply = replies.iter().flat_map(|reply| &reply.headers);
        let mut in_reply = in_reply.filter(|(name, _)| name == "x-ombre-trace");
        let trace = if is_answered {
            in_reply.next().map(|(_, value)| value.clone())
        } else {
            worker.host.trace.borrow().clone()
        };
        let explained = trace.map(|trace| read_trace(&trace).expect("a trace").summary);
        match summary {
            Some(summary) => assert!(explained.unwrap().starts_with(summary), "{name}"),
            None => assert_eq!(explained, None, "{name}"),
        }
        let removal = ("x-debug-token".to_owned(), None);
        let is_removed = worker.host.edits.borrow().contains(&removal);
        assert_eq!(
            is_removed,
            token.is_some(),
            "{name}: the token goes no further"
        );
    }
}

/// Every host call costs about 0.8 µs of Envoy's CPU time. More of them would be a regression that no
/// timing in a test shows.
#[test]
fn request_makes_few_host_calls() {
    let user = ("x-user-id", "u");
    let stable = ("x-ombre-cluster", "shop_v1");
    for (name, path, headers, writes) in [
        ("no route", "/other", &[user, stable][..], 0),
        // Decision, color, version, and `Vary` for the two API numbers.
        ("where the listener sent it", "/plain", &[user, stable], 4),
        ("another version", "/api/v2.0/a", &[user, stable], 5),
        ("without the listener's guard", "/plain", &[user], 5),
    ] {
        let mut all = vec![(":method", "GET"), (":path", path), (":authority", "a")];
        all.extend_from_slice(headers);
        let mut worker = worker(FakeHost::with_request(&all));
        worker.on_request_headers();
        let edits = worker.host.edits.borrow();
        assert_eq!(edits.len(), writes, "{name}: {edits:?}");
        let counted: u64 = worker.host.counters.borrow().iter().map(|(_, n)| n).sum();
        assert_eq!(counted, 0, "{name}");
        assert!(worker.host.reads.borrow().is_empty(), "{name}");
    }
}
