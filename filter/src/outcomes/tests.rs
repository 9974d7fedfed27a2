use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::outcomes::{Batch, CountedRequest, Ending, Report, TallyKind};
use ombre_plan::switches::Switches;

use super::*;
use crate::host::fake::FakeHost;
use crate::host::{Clock, ExchangeText};
use crate::worker::Worker;
use crate::worker::tests::plan;

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: /shop }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    colors: { canary: v2 }
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 0 }
    degrade: {}
";
const PERIOD: Option<Duration> = Some(Duration::from_millis(500));
const CLIENT_GONE: u64 = 0x4000;
const CUT_OFF: u64 = 0x80_0000;

/// A request with these headers under a policy, if it is counted.
fn counted(policy: &str, more: &[(&str, &str)]) -> Option<CountedRequest> {
    let headers = [&[(":method", "GET"), (":path", "/shop")], more].concat();
    let mut worker = Worker::new(FakeHost::with_request(&headers), Switches::default());
    let active = &mut worker.documents.active;
    active.replace(plan(policy), Revision::new(1), DecisionTable::default());
    worker.on_request_headers();
    worker.take_counted()
}

/// Lets such a request begin. Returns whether it is counted.
fn begin(policy: &str, more: &[(&str, &str)], recorder: &mut Recorder, clock: &FakeHost) -> bool {
    counted(policy, more)
        .map(|it| recorder.on_request(clock, 1, it))
        .is_some()
}

fn answer(recorder: &mut Recorder, host: &FakeHost, status: &'static str, kind: &'static str) {
    host.texts.replace(vec![
        (ExchangeText::Header(":status"), status),
        (ExchangeText::Header("content-type"), kind),
        (ExchangeText::Trailer("grpc-status"), "13"),
        (ExchangeText::Cluster, "shop_v1"),
    ]);
    recorder.on_response_headers(host, 1);
    recorder.on_response_body(host, 1, 10, false);
}

/// The ending of each request, with the lower edge of its latency in milliseconds.
fn endings(batch: &Batch) -> Vec<(Ending, Option<u64>)> {
    let versions = batch.service("shop");
    let outcomes = versions.flat_map(|(.., tally)| tally.outcomes());
    let each = outcomes.flat_map(|(outcome, count)| {
        let latency = outcome.latency.map(|it| it.range(800_000).start / 1000);
        std::iter::repeat_n((outcome.ending, latency), count as usize)
    });
    each.collect()
}

#[test]
fn only_judged_services_are_counted() {
    let by_statistics = POLICY.replace("{}", "{ evidence: { source: statistics } }");
    let unjudged = POLICY.replace("degrade: {}", "");
    let counted = [POLICY, &by_statistics, &unjudged]
        .map(|policy| begin(policy, &[], &mut Recorder::default(), &FakeHost::default()));
    assert_eq!(counted, [true, true, false]);
}

#[test]
fn rollout_decides_requests_that_have_a_unit() {
    let (user, color) = (("x-user-id", "7"), ("x-envoy-traffic-color", "canary"));
    for (name, headers, expected) in [
        ("user", &[user][..], ("v1", true, true)),
        ("no unit, and none is minted", &[], ("v1", false, false)),
        ("color", &[user, color], ("v2", false, true)),
    ] {
        let (mut recorder, host) = (Recorder::default(), FakeHost::default());
        begin(POLICY, headers, &mut recorder, &host);
        answer(&mut recorder, &host, "200", "");
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let (version, _, tally) = batch.service("shop").next().unwrap();
        let (outcome, _) = tally.outcomes().next().unwrap();
        let found = (version, outcome.decided, outcome.unit.is_some());
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn backend_header_stands_for_the_cluster() {
    use Ending::{Abandoned, Misrouted, Ok, Retried, Unreachable};
    let (rule, v1, v2) = ("httproute/shop/shop/rule/1", "shop_v1", "shop_v2");
    let shared = POLICY.replace("canary: v2", "canary: v3");
    let shared = shared.replace("v2 }]", "v2 }, { name: v3, cluster: shop_v1 }]");
    // The request asks for v2, or for v3 with the cluster of v1.
    for (name, policy, backend, cluster, attempts, status, expected) in [
        ("twin", POLICY, v2, rule, 1, "200", Some(Ok)),
        ("retry", POLICY, v2, rule, 2, "200", Some(Retried)),
        ("original", POLICY, v1, rule, 1, "200", Some(Misrouted)),
        ("one cluster", &shared, v1, rule, 1, "200", Some(Ok)),
        ("no header", POLICY, "", rule, 1, "200", Some(Misrouted)),
        ("other backend", POLICY, "none", rule, 1, "200", None),
        ("no endpoints", POLICY, v2, "", 0, "503", Some(Unreachable)),
        ("v1 has none", POLICY, v1, "", 0, "503", None),
        ("denied", POLICY, v2, rule, 0, "403", None),
        ("another filter fails", POLICY, v2, rule, 0, "503", None),
        ("denied without endpoints", POLICY, v2, "", 0, "403", None),
        ("redirect", POLICY, "", "", 0, "301", None),
        ("no response", POLICY, "", rule, 1, "", Some(Abandoned)),
        ("not forwarded yet", POLICY, "", rule, 0, "", None),
    ] {
        let (mut recorder, host) = (Recorder::default(), FakeHost::default());
        let request = counted(policy, &[("x-envoy-traffic-color", "canary")]).expect(name);
        recorder.on_request_with(ClusterNaming::BackendHeader, &host, 1, request);
        host.attempts.set(Some(attempts));
        host.texts.replace(vec![
            (ExchangeText::Header(":status"), status),
            (ExchangeText::Header("x-ombre-backend"), backend),
            (ExchangeText::Cluster, cluster),
        ]);
        if status.is_empty() {
            host.flags.set(CLIENT_GONE);
        } else {
            recorder.on_response_headers(&host, 1);
        }
        recorder.on_end(&host, 1);
        let found = endings(&recorder.take(0));
        assert_eq!(found.first().map(|it| it.0), expected, "{name}");
    }
}

#[test]
fn requests_that_leave_the_service_are_noted_apart() {
    let (version, apart, no_cluster) = (TallyKind::Requests, TallyKind::Elsewhere, 0x100_0000);
    for (name, cluster, attempts, flags, expected) in [
        ("its version", "shop_v1", 1, CLIENT_GONE, &[version][..]),
        ("another version", "shop_v2", 1, CLIENT_GONE, &[version]),
        ("no version", "retired", 1, CLIENT_GONE, &[apart]),
        ("not forwarded", "retired", 0, CLIENT_GONE, &[]),
        ("internal redirect", "retired", 1, 0, &[]),
        ("missing cluster", "", 0, no_cluster, &[version, apart]),
    ] {
        let (mut recorder, host) = (Recorder::default(), FakeHost::default());
        begin(POLICY, &[], &mut recorder, &host);
        host.attempts.set(Some(attempts));
        host.flags.set(flags);
        host.texts.replace(vec![(ExchangeText::Cluster, cluster)]);
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let has_v1 = |kind: &TallyKind| batch.tallies("shop", *kind).any(|(name, ..)| name == "v1");
        let found = Vec::from_iter([version, apart].into_iter().filter(has_v1));
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn streams_are_timed_to_their_data_and_not_waited_for() {
    use Ending::{Abandoned, Broken, Ok, ServerError};
    let (page, events) = (Some("text/html"), Some("text/event-stream"));
    let (head, call) = ((Ok, Some(8)), Some("application/grpc"));
    for (name, kind, lasts, flags, while_open, at_the_end) in [
        ("page", page, 1050, 0, None, Some((Ok, Some(1048)))),
        ("short stream", events, 1050, 0, None, Some(head)),
        ("long stream", events, 6000, 0, Some(head), None),
        (
            "broken late",
            events,
            6000,
            CUT_OFF,
            Some(head),
            Some((Broken, None)),
        ),
        (
            "failed call",
            call,
            1050,
            0,
            None,
            Some((ServerError, None)),
        ),
        (
            "no head",
            None,
            21_000,
            0x4000,
            Some((Abandoned, None)),
            None,
        ),
    ] {
        let (mut recorder, host) = (Recorder::default(), FakeHost::default());
        begin(POLICY, &[], &mut recorder, &host);
        host.advance(10);
        if let Some(kind) = kind {
            answer(&mut recorder, &host, "200", kind);
        }
        host.advance(lasts);
        let open = endings(&recorder.take(host.now_us()));
        host.flags.set(flags);
        recorder.on_response_trailers(&host, 1);
        recorder.on_end(&host, 1);
        let ended = endings(&recorder.take(host.now_us()));
        let expected = (Vec::from_iter(while_open), Vec::from_iter(at_the_end));
        assert_eq!((open, ended), expected, "{name}");
    }
}

/// A VM of an Envoy.
struct Vm {
    host: FakeHost,
    outcomes: SharedOutcomes,
}

fn connect(envoy: &FakeHost, instance: u64) {
    let uplink = Uplink {
        cluster: "controller".to_owned(),
        token: None,
        node: "edge-1".to_owned(),
        instance,
    };
    SharedOutcomes::connect(envoy, &uplink);
}

impl Vm {
    fn pair() -> [Self; 2] {
        let envoy = FakeHost::default();
        envoy.advance(1_000_000);
        connect(&envoy, 1);
        [0, 1].map(|seed| {
            let host = FakeHost {
                seed,
                ..envoy.clone()
            };
            let outcomes = SharedOutcomes::new(&host);
            Self { host, outcomes }
        })
    }

    fn serve(&mut self, status: &'static str) {
        begin(POLICY, &[], &mut self.outcomes.recorder, &self.host);
        answer(&mut self.outcomes.recorder, &self.host, status, "");
        self.outcomes.recorder.on_end(&self.host, 1);
    }

    /// Ticks after so many milliseconds, and answers a report with this status. Returns its number and its requests.
    fn tick(&mut self, after: u64, status: &str) -> Option<(u64, usize)> {
        let token = self.host.uploads.borrow().len();
        self.host.advance(after);
        self.outcomes.on_tick(&self.host, PERIOD);
        let report = Report::decode(self.host.uploads.borrow().get(token)?).unwrap();
        self.outcomes
            .on_response(&self.host, token as u32, status.as_bytes());
        Some((report.head.sequence, endings(&report.batch).len()))
    }
}

#[test]
fn one_vm_reports_for_all_and_another_takes_over() {
    let [mut first, mut second] = Vm::pair();
    assert_eq!(first.tick(0, "204"), Some((1, 0)), "at once");
    first.serve("200");
    second.serve("200");
    assert_eq!((second.tick(50, "204"), first.tick(0, "204")), (None, None));
    assert_eq!(first.tick(450, "204"), Some((2, 2)));
    second.serve("200");
    assert_eq!(second.tick(900, "204"), None, "the lease holds");
    assert_eq!(second.tick(100, "204"), Some((1, 1)));
}

#[test]
fn reporter_follows_a_new_configuration() {
    let [mut vm, _] = Vm::pair();
    vm.tick(0, "204");
    connect(&vm.host, 2);
    vm.outcomes.on_configure();
    vm.tick(500, "204");
    let uploads = vm.host.uploads.borrow();
    let heads = uploads.iter().map(|it| Report::decode(it).unwrap().head);
    assert_eq!(Vec::from_iter(heads.map(|it| it.instance)), [1, 2]);
}

#[test]
fn burst_of_failures_is_reported_at_once() {
    let [mut vm, _] = Vm::pair();
    vm.tick(0, "204");
    for status in ["404", "404", "500"] {
        vm.serve(status);
    }
    assert_eq!(vm.tick(50, "204"), None);
    vm.serve("500");
    assert_eq!(vm.tick(50, "204"), Some((2, 4)));
}

#[test]
fn report_is_repeated_until_it_is_too_old() {
    let [mut vm, _] = Vm::pair();
    vm.serve("200");
    assert_eq!(vm.tick(0, "503"), Some((1, 1)));
    vm.serve("200");
    assert_eq!(vm.tick(600, "204"), Some((1, 1)), "the same again");
    assert_eq!(vm.tick(50, ""), Some((2, 1)));
    vm.serve("200");
    assert_eq!(vm.tick(10_000, "403"), Some((3, 0)), "both are stale");
    assert_eq!(vm.tick(900, "204"), None, "a refusal is not repeated");
}

#[test]
fn observations_are_repeated_until_they_are_stored() {
    use ombre_plan::experiments::{ObservationReport, Observations, Stratum};
    let host = FakeHost::default();
    let uplink = Uplink {
        cluster: "ombre".to_owned(),
        token: None,
        node: "envoy".to_owned(),
        instance: 1,
    };
    let stratum = Stratum {
        run: 1,
        resumed_ms: 0,
        groups: Vec::new(),
    };
    let observed = Observations::new(stratum.into(), 0);
    let mut uploader = Uploader::new(&host);
    for (name, after_ms, expected, answer) in [
        ("first", 0, Some(1), Some("503")),
        ("too soon", 400, None, None),
        ("after a failure", 100, Some(1), None),
        ("under way", 3000, None, None),
        ("call dropped", 1000, Some(1), Some("403")),
        ("refused", 9000, None, None),
        ("an hour later", 3_600_000, Some(1), Some("204")),
        ("next", 500, Some(2), None),
    ] {
        host.advance(after_ms);
        let before = host.uploads.borrow().len();
        if uploader.is_due(host.now_ms(), true) {
            uploader.send(&host, &uplink, |taken, _| taken.push(observed.clone()));
        }
        let sent = host.uploads.borrow().get(before).cloned();
        let sent = sent.map(|bytes| ObservationReport::decode(&bytes).unwrap().head.sequence);
        assert_eq!(sent, expected, "{name}");
        if let Some(status) = answer {
            uploader.on_response(&host, before as u32, status.as_bytes());
        }
    }
}

#[test]
fn stream_that_stalls_after_its_data_counts_again() {
    let (mut recorder, host) = (Recorder::default(), FakeHost::default());
    begin(POLICY, &[], &mut recorder, &host);
    answer(&mut recorder, &host, "200", "application/grpc");
    host.advance(6000);
    assert_eq!(
        endings(&recorder.take(host.now_us())),
        [(Ending::Ok, Some(0))]
    );
    host.flags.set(CLIENT_GONE);
    recorder.on_end(&host, 1);
    assert_eq!(
        endings(&recorder.take(host.now_us())),
        [(Ending::Stalled, None)]
    );
}

#[test]
fn failures_displace_other_exemplars_unless_all_are_off() {
    let off = POLICY.replace("{}", "{ evidence: { exemplars: false } }");
    for (policy, expected) in [(POLICY, &[500, 502, 404][..]), (&off, &[])] {
        let (mut recorder, host) = (Recorder::default(), FakeHost::default());
        for status in ["200", "404", "403", "429", "500", "502", "401"] {
            begin(policy, &[], &mut recorder, &host);
            answer(&mut recorder, &host, status, "");
            recorder.on_end(&host, 1);
        }
        let batch = recorder.take(0);
        let kept = batch
            .service("shop")
            .flat_map(|(.., tally)| tally.exemplars());
        assert_eq!(
            Vec::from_iter(kept.map(|exemplar| exemplar.status)),
            expected
        );
    }
}

#[test]
fn stall_of_envoy_counts_for_no_version() {
    let mut recorder = Recorder::default();
    let host = FakeHost::default();
    let request = |recorder: &mut Recorder, millis, status| {
        recorder.heartbeat(Some(host.now_us()));
        begin(POLICY, &[], recorder, &host);
        host.advance(millis);
        answer(recorder, &host, status, "");
        recorder.on_end(&host, 1);
        endings(&recorder.take(0)).len()
    };
    assert_eq!(request(&mut recorder, 1500, "504"), 1);
    assert_eq!(request(&mut recorder, 22_000, "504"), 0);
    assert_eq!(request(&mut recorder, 10, "200"), 1, "a prompt success");
    let backlog = [(); 5].map(|()| request(&mut recorder, 1500, "200"));
    assert_eq!(backlog, [0, 0, 0, 0, 1]);
}

#[test]
fn sample_names_no_path_without_exemplars() {
    let private = POLICY.replace("{}", "{ evidence: { exemplars: false } }");
    for (policy, expected) in [(POLICY, "?pages GET /shop"), (&private, "?pages GET /#")] {
        let mut recorder = Recorder::default();
        let host = FakeHost::default();
        begin(policy, &[("x-user-id", "7")], &mut recorder, &host);
        answer(&mut recorder, &host, "500", "");
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let (.., sample) = batch.tallies("shop", TallyKind::Sample).last().unwrap();
        let (outcome, _) = sample.outcomes().next().unwrap();
        assert!(outcome.route.starts_with(expected), "{}", outcome.route);
    }
}

#[test]
fn hashed_file_has_a_shape_only_if_it_is_wrong() {
    for (path, kind, has_shape) in [
        ("/cart-3f2a9c1d.js", "text/javascript", false),
        ("/cart-3f2a9c1d.js", "text/html", true),
        ("/cart.js", "text/javascript", true),
    ] {
        let host =
            FakeHost::with_request(&[(":method", "GET"), (":path", path), ("x-user-id", "7")]);
        let mut worker = Worker::new(host, Switches::default());
        let plan = plan(&POLICY.replace("/shop", path));
        worker
            .documents
            .active
            .replace(plan, Revision::new(1), DecisionTable::default());
        worker.on_request_headers();
        let mut recorder = Recorder::default();
        let host = FakeHost::default();
        recorder.on_request(&host, 1, worker.take_counted().unwrap());
        answer(&mut recorder, &host, "200", kind);
        recorder.on_response_body(&host, 1, 10, true);
        recorder.on_end(&host, 1);
        let batch = recorder.take(0);
        let shapes = batch.service("shop").flat_map(|(.., tally)| tally.shapes());
        assert_eq!(shapes.count() > 0, has_shape, "{path} as {kind}");
    }
}
