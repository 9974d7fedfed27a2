//! How a release counts the responses whose status does not tell their result.

use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::outcomes::{Payload, Remark, Report, TallyKind};
use ombre_plan::switches::Switches;

use super::Recorder;
use crate::host::ExchangeText::{Cluster, Header};
use crate::host::fake::FakeHost;
use crate::worker::Worker;
use crate::worker::tests::plan;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: root, path: / }, { name: rest, path: '/{*rest}' }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 0 }
    degrade: { json: true }
";
const DATA: &str = r#"{"data":{}}"#;
const ERRORS: &str = r#"{"errors":[{"message":"down"}]}"#;
const MISS: &str = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;

#[derive(Debug, PartialEq)]
enum Counted {
    Not,
    Plainly,
    With(Remark),
}

#[derive(Default)]
struct Thread {
    recorder: Recorder,
    host: FakeHost,
}

impl Thread {
    fn answer(&mut self, sent: &[(&str, &str)], status: &'static str, body: &'static str) {
        let headers = [&[(":method", "POST"), ("x-user-id", "7")], sent].concat();
        let mut worker = Worker::new(FakeHost::with_request(&headers), Switches::default());
        let active = &mut worker.documents.active;
        active.replace(plan(POLICY), Revision::new(1), DecisionTable::default());
        worker.on_request_headers();
        let Self { recorder, host } = self;
        host.body.set(body);
        host.texts.replace(vec![
            (Header(":status"), status),
            (Header("content-type"), "application/json"),
            (Cluster, "shop_v1"),
        ]);
        recorder.on_request(host, 1, worker.take_counted().unwrap());
        recorder.on_response_headers(host, 1);
        recorder.on_response_body(host, 1, body.len(), true);
    }

    fn end(&mut self) -> Counted {
        self.recorder.on_end(&self.host, 1);
        let batch = self.recorder.take(0);
        let Some((name, _, sample)) = batch.tallies("shop", TallyKind::Sample).last() else {
            return Counted::Not;
        };
        assert_eq!(name, "v1");
        let (outcome, _) = sample.outcomes().next().unwrap();
        let (_, remark) = Remark::split(outcome.route);
        remark.map_or(Counted::Plainly, Counted::With)
    }

    fn call(&mut self, path: &str, status: &'static str, body: &'static str) -> Counted {
        self.answer(&[(":path", path)], status, body);
        self.end()
    }
}

#[test]
fn miss_of_a_persisted_query_is_not_counted() {
    for (path, status, body, expected) in [
        ("/graphql", "200", MISS, Counted::Not),
        ("/graphql", "400", MISS, Counted::Not),
        ("/graphql", "404", MISS, Counted::Not),
        ("/graphql", "500", MISS, Counted::Plainly),
        ("/graphql", "400", ERRORS, Counted::Plainly),
        (
            "/graphql",
            "200",
            ERRORS,
            Counted::With(Remark::GraphqlErrors),
        ),
        ("/", "200", MISS, Counted::Not),
        ("/", "200", ERRORS, Counted::Plainly),
        ("/orders", "200", MISS, Counted::Plainly),
    ] {
        let found = Thread::default().call(path, status, body);
        assert_eq!(found, expected, "{path} {status} {body}");
    }
}

#[test]
fn misses_are_errors_while_no_query_is_executed() {
    let mut thread = Thread::default();
    let mut after = |millis, body| {
        thread.host.advance(millis);
        thread.call("/graphql", "200", body)
    };
    for _ in 0..10 {
        assert_eq!(after(5000, MISS), Counted::Not);
        assert_eq!(after(1, MISS), Counted::Not);
    }
    assert_eq!(after(5000, MISS), Counted::With(Remark::GraphqlErrors));
    assert_eq!(after(1, DATA), Counted::Plainly);
    assert_eq!(after(5000, MISS), Counted::Not);
}

#[test]
fn cors_header_of_a_later_filter_counts() {
    for (allowed, expected) in [
        ("https://app.test", Counted::Plainly),
        ("http://localhost:3000", Counted::With(Remark::NoCors)),
    ] {
        let mut thread = Thread::default();
        thread.answer(
            &[(":path", "/cart"), ("origin", "https://app.test")],
            "200",
            DATA,
        );
        let header = (Header("access-control-allow-origin"), allowed);
        thread.host.texts.borrow_mut().push(header);
        assert_eq!(thread.end(), expected, "{allowed}");
    }
}

#[test]
fn report_has_the_structure_of_json_but_no_key_or_value() {
    const BODY: &str = r#"{"owner":"ann@example.com","watchers":{"bobby":1,"cy@example.com":2}}"#;
    for (sent, is_sampled) in [
        ((":path", "/orders/7"), true),
        ((":path", "/graphql"), false),
        ((":path", "/logo.png"), false),
        (("sec-fetch-dest", "document"), false),
        (("range", "bytes=0-9"), false),
    ] {
        let mut thread = Thread::default();
        let path = (sent.0 != ":path").then_some((":path", "/orders/7"));
        thread.answer(&Vec::from_iter(path.into_iter().chain([sent])), "200", BODY);
        thread.recorder.on_end(&thread.host, 1);
        let mut report = Report {
            batch: thread.recorder.take(0),
            ..Report::default()
        };
        report.batch.traffic_mut();
        let bytes = report.encode();
        let text = String::from_utf8_lossy(&bytes);
        assert!(
            !["example", "bobby", "owner"]
                .iter()
                .any(|it| text.contains(it))
        );
        let batch = Report::decode(&bytes).unwrap().batch;
        let bodies = batch.bodies().iter();
        let fields = bodies.filter_map(|it| match &it.payload {
            Payload::Json(structure) => Some(structure.fields().len()),
            _ => None,
        });
        assert_eq!(
            Vec::from_iter(fields),
            Vec::from_iter(is_sampled.then_some(5)),
            "{sent:?}"
        );
    }
}
