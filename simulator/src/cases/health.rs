//! When v2 counts as failing and as recovered, where home has room for all its requests.

use super::failovers::{DEAD_V2, ONSET, lost_for_v2, moved, standing};
use super::*;
use crate::request::Client;
use crate::scenario::Symptom::{BadCaller, CutOff, NotFound};
use crate::scenario::{ApiTraffic, Fleet};

const API: ApiTraffic = ApiTraffic::at(20.0);
const ONE_FAILOVER: [&str; 2] = ["version_degraded", "version_recovered"];

fn play(v2: ApiTraffic, faults: &[Fault], duration: u64) -> Trace {
    expect(&standing(5.0, v2, faults, duration), &[], 0)
}

fn health_of_v2(trace: &Trace) -> &str {
    &trace.health[0].versions[2].health
}

/// One caller with this percentage of the requests fails, until v2 dies for everybody.
fn ignores_a_bad_caller(dominant: u64, death: u64) {
    let faults = [
        Fault::new(V2, BadCaller, ONSET),
        Fault::new(V2, Dead, death),
    ];
    let trace = play(
        ApiTraffic { dominant, ..API },
        &faults,
        death + 10 + 100 / (100 - dominant),
    );
    assert!(trace.timeline.iter().all(|(at, _)| *at >= death));
    assert!(moved(&trace, death..) > 0);
    let unmoved = trace.services[0]
        .exchanges(death + 3..)
        .take_while(|it| !it.is_moved());
    let of_others = unmoved.filter(|it| it.is_lost() && it.request.client != Client::OfV2(0));
    assert!(of_others.count() <= 10);
}

#[test]
fn fault_fails_over_in_time_and_returns_after_its_repair() {
    for (symptom, users, within) in [
        (Dead, 200, 5),
        (Hangs, 1, 10),
        (Errors(25), 200, 45),
        (Slow(900), 1, 45),
    ] {
        let trace = play(
            ApiTraffic { users, ..API },
            &[Fault::new(V2, symptom, ONSET).lasting(55)],
            190,
        );
        assert!(moved(&trace, ..ONSET + within) > 20);
        assert_eq!(moved(&trace, 170..), 0);
        assert_eq!(trace.alerts, ONE_FAILOVER);
    }
}

#[test]
fn without_the_key_a_fault_only_alerts_once() {
    for symptom in [Dead, Slow(3000)] {
        let mut scenario = standing(5.0, API, &[Fault::new(V2, symptom, ONSET)], 120);
        scenario.without_failover = true;
        scenario.absence = Some(Absence {
            start: 75,
            lasts: 2,
            comeback: Comeback::Restart,
        });
        let trace = expect(&scenario, &[], 0);
        assert_eq!(moved(&trace, ..), 0);
        assert_eq!(trace.alerts, ["version_failing"]);
        assert_eq!(trace.health[0].needs_person.len(), 1);
    }
}

#[test]
fn long_polls_are_left_alone_and_return_after_a_restart() {
    for long_polls in [50, 100] {
        let trace = play(
            ApiTraffic { long_polls, ..API },
            &[Fault::new(V2, Dead, 70).lasting(8)],
            190,
        );
        assert_eq!((moved(&trace, ..70), moved(&trace, 160..)), (0, 0));
        assert!(moved(&trace, ..) > 0);
    }
}

#[test]
fn cancelled_requests_are_no_fault() {
    let api = ApiTraffic {
        cancels_from: Some(ONSET),
        ..API
    };
    let mut scenario = standing(5.0, api, &[Fault::new(V2, Dead, 90).lasting(8)], 150);
    scenario.services[0].servers.work_ms = 300;
    let trace = expect(&scenario, &[], 0);
    assert_eq!((moved(&trace, ..90), moved(&trace, 130..)), (0, 0));
    assert_eq!(trace.alerts, [""; 0]);
}

#[test]
fn bad_start_does_not_hide_a_later_fault() {
    let faults = [
        Fault::new(V2, Errors(30), 0).lasting(100),
        Fault::new(V2, Errors(25), 240),
    ];
    let trace = play(API, &faults, 300);
    assert_eq!(moved(&trace, 220..240), 0);
    assert!(moved(&trace, 240..) > 200);
}

#[test]
fn version_beyond_the_limit_from_its_start_is_not_moved() {
    for symptom in [Errors(4), Slow(900)] {
        let trace = play(API, &[Fault::new(V2, symptom, 0)], 120);
        assert_eq!((moved(&trace, ..), trace.alerts.len()), (0, 0));
        assert!(trace.health[0].needs_person[0].contains("usually beyond the limits"));
        let faults = [Fault::new(V2, symptom, 0), DEAD_V2];
        assert!(moved(&play(API, &faults, ONSET + 5), ..) > 0);
    }
}

#[test]
fn tries_of_a_dead_version_are_few() {
    for writes in [20, 100] {
        let trace = play(
            ApiTraffic {
                writes,
                ..ApiTraffic::at(5.0)
            },
            &[DEAD_V2],
            400,
        );
        assert!((5..20).contains(&lost_for_v2(&trace, ONSET + 6..)));
        let mut tries = trace.services[0]
            .exchanges(ONSET + 6..)
            .filter(|it| it.slot == Slot::V2);
        assert_eq!(tries.any(|it| it.request.method() == "POST"), writes == 100);
        assert!(
            trace.revisions.iter().filter(|at| **at > 220).count() <= 9,
            "{:?}",
            trace.revisions
        );
    }
}

#[test]
fn alert_names_the_envoy_that_cannot_reach_the_version() {
    let mut scenario = standing(5.0, API, &[Fault::new(V2, CutOff, ONSET)], 90);
    scenario.fleet = Fleet {
        envoys: 4,
        workers: 2,
    };
    let trace = expect(&scenario, &[], 0);
    assert_eq!(trace.alerts, ["version_degraded"]);
    assert!(says(&trace, "at the Envoy edge-0"));
}

#[test]
fn slots_with_the_same_errors_have_the_same_health() {
    let job = aborted(RELEASE, Abort::Kill, 130);
    let faults = [Fault::new(Target::Shared, Errors(20), 160)];
    // A trial may take the canary's requests away for a while.
    let trace = world::play(&Scenario {
        duration: 260,
        ..shop(Traffic::BUSY, &[job], &faults)
    });
    let slots = trace.health[0].versions.iter().take(2);
    assert!(
        slots.map(|it| &it.health).eq(["failing"; 2]),
        "{trace}{:?}",
        trace.health
    );
}

#[test]
fn score_starts_a_failover() {
    let faults = [Errors(3), Slow(700)].map(|it| Fault::new(V2, it, ONSET));
    let mut scenario = standing(5.0, API, &faults, ONSET + 20);
    scenario.has_score = true;
    assert!(moved(&expect(&scenario, &[], 0), ..) > 0);
}

#[test]
fn restart_and_steady_errors_raise_no_alert() {
    for without_failover in [false, true] {
        let faults = [Fault::new(HOME, Errors(3), 0), DEAD_V2.lasting(8)];
        let scenario = Scenario {
            without_failover,
            ..standing(10.0, ApiTraffic::at(10.0), &faults, 100)
        };
        let trace = expect(&scenario, &[], 60);
        assert_eq!((moved(&trace, 80..), trace.alerts.len()), (0, 0));
        assert_eq!(health_of_v2(&trace), "serving");
    }
}

#[test]
fn health_checks_show_no_recovery() {
    let api = ApiTraffic {
        silence: Some((ONSET + 8, 120)),
        ..ApiTraffic::at(5.0)
    };
    let faults = [DEAD_V2.lasting(8)];
    assert_eq!(health_of_v2(&play(api, &faults, 119)), "unknown");
    let trace = play(api, &faults, 170);
    assert!(moved(&trace, 120..) > 0);
    assert_eq!(moved(&trace, 150..), 0);
}

#[test]
fn failure_expires_without_requests() {
    let api = ApiTraffic {
        silence: Some((ONSET + 8, 200)),
        ..ApiTraffic::at(5.0)
    };
    let scenario = standing(0.0, api, &[DEAD_V2.lasting(8)], 0);
    for (duration, health) in [(ONSET + 8, "failing"), (ONSET + 72, "unknown")] {
        assert_eq!(
            health_of_v2(&world::play(&scenario.plain(duration))),
            health
        );
    }
}

#[test]
fn one_caller_moves_nobody_while_others_succeed() {
    ignores_a_bad_caller(60, 90);
}

#[test]
fn failover_and_background_outlive_the_controller() {
    let absence = |start, lasts| {
        Some(Absence {
            start,
            lasts,
            comeback: Comeback::Restart,
        })
    };
    let mut scenario = standing(5.0, ApiTraffic::at(10.0), &[DEAD_V2.lasting(70)], 150);
    // It leaves during the first try.
    scenario.absence = absence(ONSET + 8, 70);
    let trace = expect(&scenario, &[], 0);
    assert!(lost_for_v2(&trace, ONSET + 8..) <= 1);
    assert_eq!(moved(&trace, 140..), 0);

    // Without the stored background, this fault would look usual.
    let mut scenario = standing(5.0, API, &[Fault::new(V2, Errors(8), 60)], 120);
    scenario.absence = absence(59, 2);
    assert!(moved(&expect(&scenario, &[], 0), ..) > 0);
}

#[test]
fn usual_refusals_do_not_end_a_move() {
    let faults = [
        Fault::new(Target::Shared, NotFound(30), 0),
        Fault::new(V2, Errors(10), ONSET),
    ];
    assert_eq!(play(API, &faults, 150).alerts, ["version_degraded"]);
}

mod long {
    use super::*;

    #[test]
    fn caller_with_nearly_all_requests_moves_nobody() {
        for dominant in [60, 97, 99] {
            ignores_a_bad_caller(dominant, 600);
        }
    }

    #[test]
    fn small_fault_fails_over_whatever_the_start_was() {
        for (start, users) in [(Dead, 200), (Errors(0), 1)] {
            let faults = [
                Fault::new(V2, start, 0).lasting(8),
                Fault::new(V2, Errors(5), 360),
            ];
            let trace = play(ApiTraffic { users, ..API }, &faults, 405);
            assert_eq!(moved(&trace, ..8) > 0, start == Dead);
            assert_eq!(moved(&trace, 70..360), 0);
            assert!(moved(&trace, 360..) > 0);
        }
    }

    #[test]
    fn tries_of_a_hanging_version_are_few() {
        for users in [1, 200] {
            let trace = play(
                ApiTraffic { users, ..API },
                &[Fault::new(V2, Hangs, ONSET)],
                640,
            );
            assert!((5..60).contains(&lost_for_v2(&trace, ONSET + 10..)));
            assert_eq!(trace.alerts, ["version_degraded"]);
        }
    }

    #[test]
    fn try_passes_with_many_workers_and_background_errors() {
        let faults = [
            Fault::new(V2, Errors(2), 0),
            Fault::new(V2, Dead, 10).lasting(4),
        ];
        let mut scenario = standing(5.0, ApiTraffic::at(8000.0), &faults, 44);
        scenario.fleet = Fleet {
            envoys: 50,
            workers: 16,
        };
        let trace = expect(&scenario, &[], 0);
        assert!(moved(&trace, ..) > 0);
        // So much traffic moves in steps, which take eight of these seconds.
        assert_eq!(moved(&trace, 42..), 0);
    }

    #[test]
    fn partial_fault_that_stays_is_not_returned_to() {
        let trace = play(API, &[Fault::new(V2, Errors(5), 120)], 1400);
        assert!(lost_for_v2(&trace, 200..) < 60);
        assert_eq!(trace.alerts, ["version_degraded"]);
    }
}
