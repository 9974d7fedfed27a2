//! Faults that both builds have: a machine that is switched off, or a dependency that is down.

use super::*;
use crate::scenario::{Connections, Fleet, Machine, Symptom};

const MACHINES: [Machine; 2] = [Machine::BehindFirstEnvoy, Machine::OneOf(12)];
const HOST_OFF: Symptom = Symptom::Off(Machine::OneOf(10), Connections::Refused);

/// One of twelve Envoys or hosts reaches neither slot.
fn beside(machine: Machine, connections: Connections, job: Job, faults: &[Fault]) -> Scenario {
    let off = Fault::new(Target::Shared, Symptom::Off(machine, connections), 0);
    let envoys = if machine == Machine::BehindFirstEnvoy {
        12
    } else {
        1
    };
    Scenario {
        fleet: Fleet { envoys, workers: 1 },
        ..shop(Traffic::BUSY, &[job], &[&[off], faults].concat())
    }
}

/// A hotfix under so many requests that one report shows how often a slot fails.
fn busy(rate: f64, faults: &[Fault]) -> Scenario {
    let traffic = Traffic {
        rate,
        ..Traffic::BUSY
    };
    Scenario {
        duration: 260,
        ..shop(traffic, &[HOTFIX], faults)
    }
}

/// The build breaks in its watch, while home is dead for so many seconds.
fn long_outage(symptom: Symptom, seconds: u64) -> Scenario {
    let faults = [
        Fault::new(HOME, symptom, EARLY_WATCH).lasting(seconds),
        Fault::new(R2, symptom, EARLY_WATCH),
    ];
    shop(TRAFFIC, &[HOTFIX], &faults)
}

#[test]
fn hotfix_is_promoted_beside_a_machine_that_is_off() {
    for machine in MACHINES {
        expect(
            &beside(machine, Connections::Refused, HOTFIX, &[]),
            &[0],
            600,
        );
    }
}

#[test]
fn new_stable_build_is_not_blamed_for_a_machine_that_is_off() {
    let off = Fault::new(Target::Shared, HOST_OFF, 0);
    let trace = expect(&busy(60.0, &[off]), &[0], 1000);
    assert!(!says(&trace, "--undo"));
}

#[test]
fn group_is_not_rolled_back_to_a_dead_home() {
    for symptom in [Errors(8), Slow(1500)] {
        let mut scenario = shop(TRAFFIC, &[RELEASE], &[Fault::new(HOME, Dead, 0)]);
        let flaw = [Fault::new(R2, symptom, 40)];
        let stock = Service::new("stock", TRAFFIC, &[RELEASE], &flaw);
        scenario.services.push(stock);
        scenario.is_group = true;
        let trace = expect(&scenario, &[3], 350);
        assert_eq!(trace.services[1].exit_codes(), [3]);
        assert!(says(
            &trace,
            "the stable build of `shop` in its release group"
        ));
    }
}

#[test]
fn trials_back_off_while_both_builds_are_out() {
    let scenario = Scenario {
        duration: EARLY_WATCH + 600,
        ..long_outage(Errors(100), 600)
    };
    let trace = expect(&scenario, &[3], 5300);
    let seconds = &trace.services[0].seconds[EARLY_WATCH as usize..][..600];
    let trials = seconds
        .windows(2)
        .filter(|it| it[0].home_share == 0.0 && it[1].home_share > 0.0);
    assert!(trials.count() <= 6);
}

mod long {
    use super::*;

    #[test]
    fn good_builds_are_promoted_beside_a_machine_that_is_off() {
        for machine in MACHINES {
            for connections in [Connections::Refused, Connections::TimeOut] {
                for job in [RELEASE, HOTFIX] {
                    expect(&beside(machine, connections, job, &[]), &[0], 1300);
                }
            }
        }
    }

    #[test]
    fn busy_build_stays_home_with_the_failures_that_both_slots_have() {
        for symptom in [HOST_OFF, Errors(10)] {
            let shared = Fault::new(Target::Shared, symptom, 0);
            let trace = expect(&busy(400.0, &[shared]), &[0], 12_000);
            assert!(!says(&trace, "users are back on") && !says(&trace, "--undo"));
        }
    }

    #[test]
    fn new_stable_build_is_blamed_for_more_failures_than_the_one_before() {
        for (before, own) in [(0, 10), (2, 10), (10, 15)] {
            let faults = [
                Fault::new(Target::Shared, Errors(before), 0),
                Fault::new(R2, Errors(own), 200),
            ];
            let trace = expect(&busy(60.0, &faults), &[0], 2500);
            // The trigger `sustained` raises the same alert, but later.
            let alert = trace.timeline.iter().find(|it| it.1.contains("--undo"));
            assert!(
                alert.is_some_and(|(second, _)| (200..=225).contains(second)),
                "{before}%, and {own}% more: {alert:?}"
            );
        }
    }

    #[test]
    fn machine_that_is_off_does_not_hide_a_broken_build() {
        for machine in MACHINES {
            for symptom in [Dead, Errors(100), Errors(30), Checkout(500)] {
                let fault = Fault::new(R2, symptom, 0);
                expect(
                    &beside(machine, Connections::Refused, RELEASE, &[fault]),
                    &[2],
                    500,
                );
            }
        }
    }

    #[test]
    fn stalled_return_is_not_withdrawn_to_a_worse_canary() {
        let after = |seconds, fault| Fault {
            onset: Onset::HomeDeployment(seconds),
            ..fault
        };
        let faults = [
            after(22, Fault::new(HOME, Errors(30), 0)),
            after(39, Fault::new(CANARY, AllButRoot, 0)),
        ];
        let traffic = Traffic {
            users: 5000,
            open_pages: 20,
            ..TRAFFIC
        };
        let scenario = Scenario {
            seed: 0,
            duration: 2000,
            ..shop(traffic, &[RELEASE], &faults)
        };
        let trace = expect(&scenario, &[3], 4000);
        assert!(says(&trace, "did no better in a trial") && !says(&trace, "withdrawn"));
    }

    #[test]
    fn users_leave_for_a_home_that_recovers_during_a_trial() {
        for symptom in [Dead, Hangs, Errors(75)] {
            for seconds in [70, 150, 200] {
                expect(
                    &long_outage(symptom, seconds),
                    &[2],
                    8 * (seconds as usize + 90),
                );
            }
        }
    }
}
