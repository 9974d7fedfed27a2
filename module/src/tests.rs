//! The module behind its C ABI.

mod allocations;
mod fake_envoy;
mod script;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use ombre_plan::decisions::{DecisionTable, Freeze, FreezeEnd, ServiceDecision};
use ombre_plan::document::join;
use ombre_plan::outcomes::Report;
use proptest::prelude::*;

use crate::process::{self, PlanSource};
use fake_envoy::{Extension, Filter, Headers, envoy, value};
use script::{POLLER, SPECIFIED, decisions, policy};

const NEVER: FreezeEnd = FreezeEnd::At(u64::MAX);

/// Tests take turns, because a process has one module.
fn start() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    fake_envoy::start();
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn poller_with_policy() -> Extension {
    let poller = Extension::new(POLLER).unwrap();
    poller.tick();
    poller.answer("policy", b"200", &policy(1));
    poller
}

/// A configuration as xDS sends it.
fn served_documents() -> Vec<u8> {
    join(&policy(21), &frozen(22, 21, FreezeEnd::At(0)))
}

/// Decisions that refuse writes to v2.
fn frozen(revision: u64, policy: u64, end: FreezeEnd) -> Vec<u8> {
    let frozen = vec![Freeze {
        version: 1,
        retry_after: 1,
        end,
    }];
    let services = vec![ServiceDecision {
        frozen,
        ..Default::default()
    }];
    decisions(revision, policy, &DecisionTable { services }.encode())
}

/// The cluster of a write, which is `one` without a decision, or the status of its refusal.
fn write(filter: &Filter, path: &str, more: &[[&str; 2]]) -> String {
    let usual = [[":method", "POST"], [":path", path]];
    filter.request(
        usual
            .iter()
            .chain(more)
            .map(|it| it.map(Vec::from))
            .collect(),
    );
    envoy(|it| match it.reply {
        Some(status) => status.to_string(),
        None => {
            let chosen =
                value(&it.headers, "x-ombre-cluster") + &value(&it.headers, "x-ombre-route");
            let cluster = chosen.rsplit('/').next().filter(|it| !it.is_empty());
            cluster.unwrap_or("one").to_owned()
        }
    })
}

fn counter(name: &str) -> u64 {
    let counters = envoy(|it| it.counters.clone()).into_iter();
    counters
        .filter(|it| it.0 == name.as_bytes())
        .map(|it| it.1)
        .sum()
}

fn reported(name: &str) -> String {
    let is_poll = |call: &&Headers| value(call, ":path") != Report::PATH;
    envoy(|it| value(it.calls.iter().rfind(is_poll).unwrap(), name))
}

fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(30), "{what}");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn route_is_selected_again_only_when_it_may_differ() {
    let (_turn, _poller) = (start(), poller_with_policy());
    let served = served_documents();
    for (name, config, path, outcome, cleared) in [
        ("specifier", SPECIFIED, "/v2/api", "two", [false, true]),
        (
            "routes over xDS match the decision",
            &served[..],
            "/v1/api",
            "one",
            [true, false],
        ),
        ("other path", &served, "/old/7", "one", [true, false]),
        ("no route", SPECIFIED, "/elsewhere", "one", [false; 2]),
        ("refused", SPECIFIED, "/v9/api", "404", [false; 2]),
    ] {
        let filter = Filter::new(config).unwrap();
        assert_eq!(write(&filter, path, &[]), outcome, "{name}");
        let found = envoy(|it| [it.is_route_cleared, it.is_cluster_cleared]);
        assert_eq!(found, cleared, "{name}");
    }
}

#[test]
fn panic_is_counted_and_logged_and_gives_the_default() {
    let (_turn, _poller) = (start(), poller_with_policy());
    let filter = Filter::new(SPECIFIED).unwrap();
    let deadly = [["cookie", "traffic_color=panic"], ["x-debug-token", "a"]];
    assert_eq!(write(&filter, "/v2/api", &deadly), "one");
    for name in ["x-debug-token", "x-ombre-decision"] {
        assert_eq!(envoy(|it| value(&it.headers, name)), "", "{name}");
    }
    assert_eq!(counter("ombre_panics_total"), 1);
    assert!(envoy(|it| it.log.contains("4 ombre: panicked at")));
    assert_eq!(write(&filter, "/v2/api", &[]), "two");
}

#[test]
fn panic_lets_no_write_through_a_freeze() {
    let (_turn, poller) = (start(), poller_with_policy());
    let filter = Filter::new(SPECIFIED).unwrap();
    poller.answer("decisions", b"200", &frozen(2, 1, NEVER));
    let deadly = [["cookie", "traffic_color=panic"]];
    assert_eq!(write(&filter, "/v1/api", &deadly), "503");
}

#[test]
fn request_with_unreadable_headers_passes() {
    let (_turn, _poller) = (start(), poller_with_policy());
    let filter = Filter::new(SPECIFIED).unwrap();
    for odd in [(true, 0), (false, usize::MAX)] {
        envoy(|it| (it.refuses, it.missing_headers) = odd);
        assert_eq!(write(&filter, "/v2/api", &[]), "one", "{odd:?}");
    }
    assert_eq!(counter("ombre_headers_unreadable_total"), 2);
}

#[test]
fn wrong_configuration_is_rejected_with_a_reason() {
    let _turn = start();
    assert!(Extension::new(br#"{"cluster": "c"}"#).is_none());
    assert!(Filter::new(br#"{"routes": true}"#).is_none());
    assert!(Filter::new(br#"{"secret": "0123456789abcdef"}"#).is_none());
    assert!(Filter::new(&join(&policy(1), &frozen(3, 2, NEVER))).is_none());
    let log = envoy(|it| it.log.clone());
    for reason in [
        "missing field `node`",
        "unknown field `routes`",
        "missing field `specifier`",
        "--convert` of ombre 0.7.0",
        "not a policy and decisions for it",
    ] {
        assert!(log.contains(reason), "{reason}: {log}");
    }
}

#[test]
fn decisions_wait_for_their_policy() {
    let (_turn, poller) = (start(), poller_with_policy());
    let filter = Filter::new(SPECIFIED).unwrap();
    poller.answer("decisions", b"200", &frozen(3, 2, NEVER));
    assert_eq!(write(&filter, "/v2/api", &[]), "two");
    poller.answer("policy", b"200", &policy(2));
    assert_eq!(write(&filter, "/v2/api", &[]), "503");
}

#[test]
fn applied_waits_for_a_worker_in_the_middle_of_a_request() {
    let (_turn, poller) = (start(), poller_with_policy());
    let _filter = Filter::new(SPECIFIED).unwrap();
    let reports = |applied| {
        eventually(applied, || {
            poller.tick();
            reported("x-ombre-applied") == applied
        });
        poller.answer("decisions", b"200", b"");
    };
    process::plan(PlanSource::Poller).unwrap().read(|_| {
        poller.answer("decisions", b"200", &frozen(2, 1, NEVER));
        reports("1/1");
    });
    reports("1/2");
    assert_eq!(reported("x-ombre-workers"), "4");
}

#[test]
fn poller_without_a_filter_reports_no_workers() {
    let _turn = start();
    drop(Filter::new(SPECIFIED));
    let _poller = poller_with_policy();
    assert_eq!(reported("x-ombre-workers"), "0");
}

#[test]
fn no_poll_follows_the_shutdown() {
    let (_turn, poller) = (start(), poller_with_policy());
    let calls = envoy(|it| it.calls.len());
    poller.shut_down();
    poller.answer("policy", b"200", &policy(2));
    assert_eq!(envoy(|it| it.calls.len()), calls);
}

#[test]
fn xds_decisions_reach_older_configurations_of_a_policy() {
    let _turn = start();
    let first = Filter::new(&join(&policy(11), &frozen(12, 11, FreezeEnd::At(0)))).unwrap();
    let _other_policy = Filter::new(&join(&policy(13), &frozen(14, 13, NEVER))).unwrap();
    assert_eq!(write(&first, "/v2/api", &[]), "two");
    let _same_policy = Filter::new(&join(&policy(11), &frozen(15, 11, NEVER))).unwrap();
    assert_eq!(write(&first, "/v2/api", &[]), "503");
    assert!(Filter::new(&join(&policy(11), &decisions(16, 11, b"\xff"))).is_none());
    assert_eq!(write(&first, "/v2/api", &[]), "503");
}

#[test]
fn provisional_policies_share_no_plan() {
    let _turn = start();
    let configure = |end| Filter::new(&join(&policy(1), &frozen(2, 1, end))).unwrap();
    let (first, second) = (configure(FreezeEnd::At(0)), configure(NEVER));
    assert_eq!(write(&first, "/v2/api", &[]), "two");
    assert_eq!(write(&second, "/v2/api", &[]), "503");
}

#[test]
fn request_allocates_nothing_once_the_buffers_have_grown() {
    let _turn = start();
    let filter = Filter::new(&served_documents()).unwrap();
    let allocations = || {
        ["/v1/api", "/v2/api", "/old/7", "/elsewhere"].map(|path| {
            let before = allocations::by_module();
            write(&filter, path, &[["cookie", "traffic_color=blue"]]);
            allocations::by_module() - before
        })
    };
    assert_ne!(allocations(), [0; 4]);
    assert_eq!(allocations(), [0; 4]);
}

#[test]
fn lapsed_lease_ends_the_freeze_and_refuses_the_switch() {
    let _turn = start();
    let configure = |revision, end| {
        Filter::new(&join(
            &policy(revision),
            &frozen(revision + 1, revision, end),
        ))
    };
    let (turn, millis) = (u64::MAX, 100);
    let filter = configure(100, FreezeEnd::Lease { turn, millis }).unwrap();
    eventually("the lease lapses", || {
        write(&filter, "/v2/api", &[]) == "two"
    });
    drop(filter);
    assert!(configure(200, FreezeEnd::Prepared { turn }).is_none());
}

proptest! {
    #[test]
    fn odd_answers_of_envoy_cause_no_panic(input in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _turn = start();
        script::run(&input);
    }
}
