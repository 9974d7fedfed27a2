//! v2 fails, and home has limited room or faults of its own.

use std::ops::RangeBounds;

use super::*;
use crate::scenario::Symptom::{Api, BadHost};
use crate::scenario::{ApiTraffic, Overload, Peak, Pool, Servers};

/// When v2 fails. Both versions have a background by then.
pub(crate) const ONSET: u64 = 30;
pub(crate) const DEAD_V2: Fault = Fault::new(V2, Dead, ONSET);

/// Both API versions, without a release.
pub(crate) fn standing(own: f64, v2: ApiTraffic, faults: &[Fault], duration: u64) -> Scenario {
    let traffic = Traffic {
        rate: own,
        patience: 5,
        v2: Some(v2),
        ..TRAFFIC
    };
    Scenario {
        duration,
        ..shop(traffic, &[], faults)
    }
}

pub(crate) fn moved(trace: &Trace, seconds: impl RangeBounds<u64>) -> usize {
    trace.services[0]
        .exchanges(seconds)
        .filter(|it| it.is_moved())
        .count()
}

pub(crate) fn lost_for_v2(trace: &Trace, seconds: impl RangeBounds<u64>) -> usize {
    trace.services[0]
        .exchanges(seconds)
        .filter(|it| it.is_for_v2() && it.is_lost())
        .count()
}

pub(crate) fn limited(mut scenario: Scenario, capacity: f64, overload: Overload) -> Scenario {
    scenario.services[0].servers = Servers::limited(
        Pool {
            hosts: 1,
            workers: 4,
            overload,
        },
        capacity,
    );
    scenario
}

fn spares_a_nearly_full_home(overload: Overload, seed: u64, duration: u64) {
    let scenario = limited(
        standing(30.0, ApiTraffic::at(70.0), &[DEAD_V2], duration),
        36.0,
        overload,
    );
    let trace = expect(&Scenario { seed, ..scenario }, &[], 300);
    assert!(says(&trace, "home is full") && !says(&trace, "fix it"));
    assert!(says(&trace, "fix v2, or scale home up"));
}

fn uses_the_room(overload: Overload, seed: u64, minutes: u64) {
    let scenario = limited(
        standing(10.0, ApiTraffic::at(30.0), &[DEAD_V2], ONSET + 60 * minutes),
        25.0,
        overload,
    );
    let trace = expect(&Scenario { seed, ..scenario }, &[], 100);
    let served = trace.services[0]
        .exchanges(ONSET + 60..)
        .filter(|it| it.is_moved() && !it.is_lost());
    let used = served.count() as f64 / (15 * 60 * (minutes - 1)) as f64;
    println!("{overload:?} uses {used:.2} of the room");
    assert!(used >= 0.5);
}

#[test]
fn home_that_queues_keeps_serving_its_users() {
    spares_a_nearly_full_home(Overload::Queue, 0, 130);
}

#[test]
fn home_that_answers_429_keeps_serving_its_users() {
    spares_a_nearly_full_home(Overload::Shed(429), 0, 80);
}

#[test]
fn home_that_queues_by_itself_gets_a_few_clients_first() {
    let faults = [Fault::new(V2, Dead, 70)];
    let mut scenario = limited(
        standing(8.0, ApiTraffic::at(30.0), &faults, 130),
        9.6,
        Overload::Queue,
    );
    scenario.services[0].traffic.patience = 3;
    let trace = expect(&scenario, &[], 80);
    assert!((1..25).contains(&moved(&trace, ..75)));
}

/// Two seconds of all v2's requests would fill a queue that the clients' retries then keep full.
#[test]
fn home_with_far_fewer_requests_than_v2_gets_a_few_clients_first() {
    let scenario = standing(20.0, ApiTraffic::at(80.0), &[DEAD_V2], ONSET + 60);
    let mut scenario = limited(scenario, 40.0, Overload::Queue);
    let traffic = &mut scenario.services[0].traffic;
    (traffic.patience, traffic.retries) = (3, true);
    expect(&scenario, &[], 40);
}

#[test]
fn earlier_stall_of_home_delays_a_failover_by_seconds() {
    let faults = [Fault::new(HOME, Slow(1500), ONSET - 15).lasting(4), DEAD_V2];
    let trace = expect(&standing(10.0, ApiTraffic::at(10.0), &faults, 100), &[], 0);
    assert!(lost_for_v2(&trace, ..) <= 200);
    assert_eq!(trace.alerts, ["version_degraded"]);
}

#[test]
fn regular_stalls_of_home_do_not_prevent_a_failover() {
    let stalls = (5..190)
        .step_by(30)
        .map(|start| Fault::new(HOME, Slow(1000), start).lasting(2));
    let faults = Vec::from_iter(stalls.chain([Fault::new(V2, Dead, 70)]));
    let trace = expect(&standing(10.0, ApiTraffic::at(10.0), &faults, 190), &[], 0);
    let lost = lost_for_v2(&trace, ..);
    assert!(lost <= 600, "v2 has lost {lost}");
}

#[test]
fn half_of_the_room_is_used_in_the_second_minute() {
    uses_the_room(Overload::Queue, 0, 2);
}

#[test]
fn share_gives_way_to_a_later_peak_and_rises_after_it() {
    let mut scenario = limited(
        standing(8.0, ApiTraffic::at(12.0), &[DEAD_V2], 420),
        30.0,
        Overload::Shed(503),
    );
    scenario.services[0].traffic.peak = Some(Peak {
        start: 210,
        lasts: 90,
        factor: 3.2,
    });
    let trace = expect(&scenario, &[], 160);
    assert!(lost_for_v2(&trace, 390..) < 10);
}

#[test]
fn bad_host_in_home_does_not_prevent_the_failover() {
    for start in [0, 20, 50] {
        let faults = [Fault::new(HOME, BadHost, start), DEAD_V2];
        let trace = expect(
            &standing(15.0, ApiTraffic::at(10.0), &faults, 150),
            &[],
            300,
        );
        assert!(lost_for_v2(&trace, ..) < 400);
    }
}

#[test]
fn blip_of_home_costs_v2_a_few_seconds() {
    for symptom in [Errors(20), Dead] {
        let faults = [DEAD_V2, Fault::new(HOME, symptom, ONSET + 15).lasting(3)];
        let trace = expect(
            &standing(20.0, ApiTraffic::at(10.0), &faults, 120),
            &[],
            100,
        );
        assert!(lost_for_v2(&trace, ONSET + 15..) <= 200);
        assert_eq!(trace.alerts, ["version_degraded"]);
    }
}

#[test]
fn version_recovers_while_only_a_part_is_moved() {
    let scenario = standing(10.0, ApiTraffic::at(20.0), &[DEAD_V2.lasting(60)], 180);
    let trace = expect(&limited(scenario, 20.0, Overload::Queue), &[], 100);
    assert_eq!(moved(&trace, 140..), 0);
    assert_eq!(trace.alerts.last().unwrap(), "version_recovered");
}

#[test]
fn move_to_a_home_without_the_paths_is_reverted() {
    for symptom in [Dead, Errors(10), Slow(900)] {
        let faults = [
            Fault::new(R1, Api(404), 0),
            Fault::new(V2, symptom, ONSET).lasting(150),
        ];
        let mut scenario = standing(5.0, ApiTraffic::at(10.0), &faults, 300);
        scenario.absence = Some(Absence {
            start: 160,
            lasts: 2,
            comeback: Comeback::Restart,
        });
        let trace = expect(&scenario, &[], 0);
        assert!((1..60).contains(&moved(&trace, ..)));
        assert_eq!(trace.alerts, ["takeover_reverted", "version_recovered"]);
        assert_eq!(
            trace.health[0].versions[2].takeovers.len(),
            1,
            "the restart is no recovery"
        );
    }
}

#[test]
fn home_without_traffic_gets_a_few_clients_first() {
    let trace = expect(
        &standing(0.0, ApiTraffic::at(40.0), &[DEAD_V2], ONSET + 7),
        &[],
        0,
    );
    let mut seconds = (ONSET..ONSET + 7).map(|at| moved(&trace, at..=at));
    assert!(seconds.find(|it| *it > 0) < Some(20));
    assert_eq!(lost_for_v2(&trace, ONSET + 5..), 0);
}

#[test]
fn shared_fault_moves_nothing_until_home_recovers() {
    for symptom in [Dead, Errors(20)] {
        let faults = [
            Fault::new(HOME, symptom, ONSET).lasting(70),
            Fault::new(V2, symptom, ONSET),
        ];
        let trace = expect(
            &standing(15.0, ApiTraffic::at(15.0), &faults, 150),
            &[],
            1200,
        );
        assert_eq!(moved(&trace, ..100), 0);
        assert!(moved(&trace, 100..) > 200);
    }
}

#[test]
fn build_that_fails_moved_requests_does_not_replace_home() {
    for (job, v2_dies, build_breaks) in [
        (RELEASE, 0, 0),
        (HOTFIX, 0, EARLY_WATCH),
        (HOTFIX, EARLY_WATCH, 0),
    ] {
        let faults = [
            Fault::new(V2, Dead, v2_dies),
            Fault::new(R2, Api(500), build_breaks),
        ];
        let mut scenario = standing(8.0, ApiTraffic::at(8.0), &faults, 0);
        scenario.services[0].jobs.push(job);
        let trace = expect(&scenario, &[2], 0);
        assert!(lost_for_v2(&trace, ..) < 200);
    }
}

#[test]
fn good_build_ships_during_a_failover() {
    let mut scenario = standing(8.0, ApiTraffic::at(8.0), &[Fault::new(V2, Dead, 0)], 0);
    scenario.services[0].jobs.push(HOTFIX);
    assert!(lost_for_v2(&expect(&scenario, &[0], 0), 10..) < 20);
}

mod long {
    use super::*;

    const OVERLOADS: [Overload; 3] = [Overload::Queue, Overload::Shed(503), Overload::Shed(429)];

    #[test]
    fn full_home_is_spared_for_ten_minutes() {
        for (seed, overload) in (0..6).zip(OVERLOADS.into_iter().cycle()) {
            spares_a_nearly_full_home(overload, seed, ONSET + 600);
        }
    }

    #[test]
    fn quiet_home_that_sheds_by_itself_is_not_overloaded_again() {
        for seed in 0..8 {
            let scenario = standing(5.0, ApiTraffic::at(12.0), &[DEAD_V2], ONSET + 600);
            let mut scenario = Scenario { seed, ..scenario };
            let pool = Pool {
                hosts: 1,
                workers: 3,
                overload: Overload::Shed(429),
            };
            scenario.services[0].servers = Servers::limited(pool, 6.0);
            expect(&scenario, &[], 300);
        }
    }

    #[test]
    fn half_of_the_room_stays_in_use() {
        for (seed, overload) in (0..12).zip(OVERLOADS.into_iter().cycle()) {
            uses_the_room(overload, seed, if seed < 6 { 2 } else { 10 });
        }
    }

    #[test]
    fn good_build_ships_while_home_is_full() {
        for overload in OVERLOADS {
            let mut scenario = limited(
                standing(10.0, ApiTraffic::at(30.0), &[DEAD_V2], 0),
                25.0,
                overload,
            );
            scenario.services[0].jobs.push(Job::new(Normal, "r2", 120));
            expect(&scenario, &[0], 100);
        }
    }
}
