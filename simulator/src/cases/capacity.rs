//! A release in which one slot cannot carry all users.

use super::*;
use crate::scenario::{ColdStart, Connections, Machine, Overload, Pool, Servers, Symptom};

const IMPATIENT: Traffic = Traffic {
    rate: 15.0,
    patience: 5,
    ..TRAFFIC
};

fn with_servers(job: Job, faults: &[Fault], capacity: f64, overload: Overload) -> Scenario {
    let mut scenario = shop(IMPATIENT, &[job], faults);
    scenario.services[0].servers = Servers::limited(
        Pool {
            hosts: 3,
            workers: 2,
            overload,
        },
        capacity,
    );
    scenario
}

fn refuses_a_small_canary(capacity: f64, overload: Overload, seed: u64) {
    let mut scenario = with_servers(RELEASE, &[], capacity, overload);
    scenario.seed = seed;
    scenario.services[0].servers.pools[Slot::Canary as usize]
        .as_mut()
        .unwrap()
        .hosts = 1;
    let trace = expect(&scenario, &[2], 170);
    assert!(says(&trace, "may be too small: it was healthy at") && says(&trace, "requests/s"));
    assert!(says(&trace, "--cap") && !says(&trace, "--expect"));
}

fn leaves_a_scaled_down_home(job: Job, fault: Fault, overload: Overload) {
    let mut scenario = with_servers(job, &[fault.lasting(30)], 30.0, overload);
    scenario.services[0].servers.cold_start = Some(ColdStart::ScaledDown);
    let trace = world::play(&scenario);
    let lost = trace.services[0]
        .exchanges(..)
        .filter(|it| it.is_overloaded)
        .count();
    assert!(lost <= 75, "{scenario}{trace}home has lost {lost} requests");
    assert_eq!(trace.services[0].exit_codes().len(), 1);
}

#[test]
fn canary_that_is_too_small_is_called_that() {
    refuses_a_small_canary(33.0, Overload::Queue, 0);
}

#[test]
fn small_canary_keeps_the_users_of_a_dead_home() {
    let mut scenario = with_servers(HOTFIX, &[Fault::new(HOME, Dead, 0)], 33.0, Overload::Queue);
    scenario.services[0].servers.pools[Slot::Canary as usize]
        .as_mut()
        .unwrap()
        .hosts = 1;
    let trace = world::play(&scenario);
    assert!(!says(&trace, "its queue kept growing"), "{trace}");
    assert_eq!(trace.services[0].exit_codes().len(), 1);
}

#[test]
fn trial_does_not_overload_a_home_that_has_scaled_down() {
    leaves_a_scaled_down_home(
        HOTFIX,
        Fault::new(R2, Checkout(500), EARLY_WATCH),
        Overload::Queue,
    );
}

#[test]
fn first_advice_for_a_full_canary_is_the_cap() {
    let mut scenario = with_servers(RELEASE, &[], 42.0, Overload::Queue);
    let pools = &mut scenario.services[0].servers.pools;
    pools[Slot::Canary as usize].as_mut().unwrap().hosts = 1;
    let trace = world::play(&scenario);
    assert!(
        says(&trace, "--cap") && !says(&trace, "ombre accept"),
        "{trace}"
    );
}

#[test]
fn missing_host_is_not_called_a_lack_of_room() {
    let off = Symptom::Off(Machine::OneOf(3), Connections::Refused);
    let trace = expect(
        &shop(IMPATIENT, &[RELEASE], &[Fault::new(CANARY, off, 140)]),
        &[2],
        30,
    );
    assert!(says(&trace, "connection was refused") && !says(&trace, "too small"));
}

/// The canary gets the hosts for a share 30 s after the step to it.
fn with_lagging_autoscaler(seed: u64, capacity: f64, overload: Overload) -> Scenario {
    let mut scenario = shop(IMPATIENT, &[RELEASE], &[]);
    let pool = Pool {
        hosts: 2,
        workers: 4,
        overload,
    };
    scenario.seed = seed;
    scenario.services[0].servers = Servers {
        autoscaler_lag: Some(30),
        ..Servers::limited(pool, capacity)
    };
    scenario
}

#[test]
fn canary_that_has_caught_up_is_promoted() {
    for (seed, capacity, overload) in [(1, 32.0, Overload::Queue), (3, 28.0, Overload::Shed(503))] {
        expect(&with_lagging_autoscaler(seed, capacity, overload), &[0], 10);
    }
}

mod long {
    use super::*;

    #[test]
    fn small_canary_is_named_however_it_saturates() {
        for (seed, capacity) in [(1, 19.0), (2, 30.0), (3, 36.0)] {
            for overload in [Overload::Queue, Overload::Shed(503), Overload::Shed(429)] {
                refuses_a_small_canary(capacity, overload, seed);
            }
        }
    }

    #[test]
    fn no_mild_fault_overloads_a_scaled_down_home() {
        for symptom in [Errors(8), Checkout(404), Slow(900)] {
            for (start, overload) in [
                (290, Overload::Queue),
                (WATCH, Overload::Queue),
                (WATCH, Overload::Shed(503)),
            ] {
                leaves_a_scaled_down_home(RELEASE, Fault::new(R2, symptom, start), overload);
            }
        }
    }
}
