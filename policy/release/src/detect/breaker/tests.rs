//! When a breaker opens and closes, and that half open always ends.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use std::collections::BTreeMap;

use ombre_plan::document::Revision;

use super::*;
use crate::samples::{Counts, Sample};

const CALM: fn() -> Jitter = || Jitter::new(0.0);

fn at(secs: u64) -> Moment {
    Moment::from_unix_millis(secs * 1000)
}

fn window(requests: u64, errors: u64) -> Sum {
    Sum {
        requests,
        errors,
        ..Sum::default()
    }
}

fn is_closed(breaker: &Breaker) -> bool {
    breaker.circuit() == Circuit::Closed
}

fn half_open() -> Breaker {
    let mut breaker = Breaker::default();
    breaker.observe(&window(100, 60), at(0), CALM());
    breaker.tick(at(5), CALM());
    assert!(breaker.state("c").in_half_open);
    breaker
}

#[test]
fn open_breaker_adds_up_the_successes_of_quiet_ticks() {
    for (errors, expected) in [
        ([0, 0, 0, 0, 0], Circuit::HalfOpen),
        ([0, 0, 2, 0, 0], Circuit::Open),
    ] {
        let mut breaker = Breaker::default();
        breaker.observe(&window(100, 60), at(0), CALM());
        for errors in errors {
            breaker.probe(&window(4, errors), at(1), CALM());
        }
        assert_eq!(breaker.circuit(), expected, "{errors:?}");
    }
}

#[test]
fn rates_are_parts_per_million() {
    let cases = [
        (0, 0, 0),
        (1, 3, 333_333),
        (1, 1, 1_000_000),
        (9, 3, 1_000_000),
        (u64::MAX, u64::MAX, 1_000_000),
    ];
    for (failed, all, ppm) in cases {
        assert_eq!(Ppm::of(failed, all).get(), ppm, "{failed} of {all}");
    }
}

#[test]
fn state_serializes_as_json() {
    let mut breaker = Breaker::default();
    breaker.observe(&window(1000, 25), at(0), CALM());
    let json = serde_json::to_string(&breaker.state("checkout_v2")).unwrap();
    assert_eq!(
        json,
        r#"{"cluster_name":"checkout_v2","failure_rate":25000,"in_half_open":false}"#
    );
}

#[test]
fn breaker_opens_at_its_failure_rate_with_enough_requests() {
    for (requests, errors, closed) in [
        (19, 19, true),
        (20, 10, false),
        (100, 49, true),
        (100, 50, false),
    ] {
        let mut breaker = Breaker::default();
        breaker.observe(&window(requests, errors), at(0), CALM());
        assert_eq!(is_closed(&breaker), closed, "{errors} of {requests}");
    }
}

#[test]
fn requests_of_a_half_open_breaker_are_probes() {
    let cases = [
        ("nine succeed", window(9, 4), Circuit::HalfOpen),
        ("ten succeed", window(10, 4), Circuit::Closed),
        ("a thousand succeed", window(1000, 499), Circuit::Closed),
        ("half of them fail", window(1000, 500), Circuit::Open),
        ("the only one fails", window(1, 1), Circuit::Open),
        ("no request", window(0, 0), Circuit::HalfOpen),
    ];
    for (name, tick, expected) in cases {
        let mut breaker = half_open();
        breaker.probe(&tick, at(6), CALM());
        assert_eq!(breaker.circuit(), expected, "{name}");
    }
    let mut breaker = half_open();
    breaker.probe(&window(6, 0), at(6), CALM());
    breaker.probe(&window(6, 0), at(7), CALM());
    assert!(is_closed(&breaker), "over two ticks");
    breaker.probe(&window(6, 6), at(8), CALM());
    assert!(is_closed(&breaker), "a closed breaker has no probes");
}

#[test]
fn failed_probe_doubles_the_time_open() {
    let mut breaker = half_open();
    breaker.probe(&window(1, 1), at(7), CALM());
    assert_eq!(
        breaker.phase,
        BreakerPhase::Open {
            until: at(17),
            served: 0
        }
    );
}

#[test]
fn half_open_ends_after_its_longest_time() {
    for (name, tick, closed) in [
        ("no request", window(0, 0), false),
        ("some succeeded", window(1, 0), true),
    ] {
        let mut breaker = half_open();
        breaker.probe(&tick, at(6), CALM());
        breaker.tick(at(34), CALM());
        assert!(breaker.state("c").in_half_open, "{name}");
        breaker.tick(at(35), CALM());
        assert!(!breaker.state("c").in_half_open, "{name}");
        assert_eq!(is_closed(&breaker), closed, "{name}");
    }
}

#[test]
fn updates_replace_the_breaker_of_their_own_cluster() {
    let first = Revision::new(10);
    let second = Revision::new(20);
    let set = ClusterChange::Set;
    let mut breakers = BreakerSet::default();
    for name in ["a", "b"] {
        assert_eq!(breakers.update(name, first, set), Refreshed::Begun);
    }
    let failed = Counts {
        requests: 100,
        errors: 100,
        ..Counts::default()
    };
    let failed = ["a", "b"].map(|name| (name.to_owned(), Sample::fresh(failed.clone())));
    let failed = BTreeMap::from(failed);
    breakers.tick(&failed, Millis::from_secs(1), at(1), CALM());
    assert_eq!(breakers.update("a", first, set), Refreshed::Dropped);
    assert_eq!(breakers.circuit("a"), Circuit::Open);
    assert_eq!(breakers.update("a", second, set), Refreshed::Begun);
    assert_eq!(breakers.circuit("a"), Circuit::Closed);
    assert_eq!(breakers.circuit("b"), Circuit::Open, "b is not a");
    assert_eq!(
        breakers.update("b", second, ClusterChange::Removed),
        Refreshed::Removed
    );
    assert_eq!(breakers.update("b", first, set), Refreshed::Dropped);
    let names: Vec<_> = breakers.all().map(|(name, ..)| name.to_owned()).collect();
    assert_eq!(names, ["a"]);
    assert_eq!(breakers.circuit("b"), Circuit::Closed);
}

#[cfg(not(target_arch = "wasm32"))]
mod properties {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn half_open_always_ends(moves in prop::collection::vec((0u8..4, 0u64..8, 0.0..1.0f64), 1..200)) {
            let mut breaker = Breaker::default();
            let (mut now, mut since) = (0, None);
            for (kind, wait, jitter) in moves {
                now += wait;
                let jitter = Jitter::new(jitter);
                breaker.tick(at(now), jitter);
                match kind {
                    0 => breaker.observe(&window(100, 100), at(now), jitter),
                    1 => breaker.probe(&window(3, 0), at(now), jitter),
                    2 => breaker.probe(&window(3, 3), at(now), jitter),
                    _ => {}
                }
                if breaker.state("c").in_half_open {
                    let began = *since.get_or_insert(now);
                    // Each move starts with a tick, which ends it after 30 s.
                    prop_assert!(now - began < 30, "half open since {began}, now {now}");
                } else {
                    since = None;
                }
            }
        }
    }
}
