//! v2 is a member, with slots and a pipeline of its own.

use super::failovers::{limited, moved, standing};
use super::*;
use crate::scenario::{ApiTraffic, MEMBER, Overload, Symptom};
use crate::trace::ServiceTrace;

/// The requests that v2 gets in a second.
const QUIET: f64 = 5.0;
const BUSY: f64 = 30.0;
/// The stable build of v2 fails from this second on, and the job of its fix starts at the other.
const ONSET: u64 = 60;
const FIX: Job = Job::new(Normal, "r2", 130);

/// v2 has these jobs and faults, and v1 has none.
fn with_member(rate: f64, jobs: &[Job], faults: &[Fault]) -> Scenario {
    let mut scenario = standing(TRAFFIC.rate, ApiTraffic::at(0.0), &[], 0);
    let front = &mut scenario.services[0].traffic;
    front.v2 = None;
    let traffic = Traffic { rate, ..*front };
    let member = Service::new(MEMBER, traffic, jobs, faults);
    scenario.services.push(member);
    scenario
}

/// v1 loses nothing, and the job of v2 exits with this code.
#[track_caller]
fn expect_of_v2(scenario: &Scenario, exit_code: u8) -> Trace {
    let trace = expect(scenario, &[], 0);
    assert_eq!(v2(&trace).exit_codes(), [exit_code]);
    trace
}

fn v2(trace: &Trace) -> &ServiceTrace {
    &trace.services[1]
}

/// The seconds from the release of the build of v2 until it has all users.
fn ramp(trace: &Trace) -> Option<u64> {
    let mut seconds = v2(trace).seconds.iter();
    let full = seconds.position(|it| it.home_share == 0.0)?;
    Some(full as u64 - v2(trace).jobs[0].released?)
}

fn rolls_back_like_v1(rate: f64, symptom: Symptom, seeds: u64) {
    let (mut of_v1, mut of_v2) = (0, 0);
    for seed in 0..seeds {
        let scenario = with_member(rate, &[RELEASE], &[Fault::new(R2, symptom, 0)]);
        let mut scenario = Scenario { seed, ..scenario };
        let trace = expect_of_v2(&scenario, 2);
        assert_eq!(moved(&trace, ..), 0);
        of_v2 += v2(&trace).lost();

        scenario.services.remove(0);
        "shop".clone_into(&mut scenario.services[0].name);
        of_v1 += expect(&scenario, &[2], 100).services[0].lost();
    }
    // The two services give their first build to other users.
    assert!(
        of_v2 <= of_v1 + of_v1 / 2 + 2 * seeds as usize,
        "v2 loses {of_v2}, and v1 {of_v1}"
    );
}

/// Returns the share of the candidate when both slots die.
fn reaches_v1(rate: f64, symptom: Symptom, death: u64) -> f64 {
    let fault = Fault::new(Target::Shared, symptom, death);
    let mut scenario = with_member(rate, &[RELEASE], &[fault]);
    scenario.duration = death + 165;
    let trace = expect(&scenario, &[], 0);
    assert!(matches!(v2(&trace).exit_codes()[..], [2 | 3]));
    // Only tries reach v2.
    let later = death + 45..death + 165;
    let lost = v2(&trace).exchanges(later.clone()).count();
    assert!(
        lost <= 10 && moved(&trace, later) > 100 * rate as usize,
        "{lost} requests reach v2"
    );
    v2(&trace).at(death).share(Slot::Canary)
}

/// Returns the seconds in which it gets all users.
fn promotes_a_fix(scenario: &Scenario) -> u64 {
    let trace = expect_of_v2(scenario, 0);
    let (released, ramp) = (v2(&trace).jobs[0].released.unwrap(), ramp(&trace).unwrap());
    assert!(moved(&trace, ..released + ramp) > 0);
    // A trial sends users to the failing slot, and so to v1.
    let seconds = (0..).zip(v2(&trace).seconds.windows(2));
    for (at, pair) in seconds.skip((released + ramp) as usize) {
        let is_trial = pair.iter().any(|it| it.share_of(&FIX) < 1.0);
        assert!(is_trial || moved(&trace, at + 1..=at + 1) == 0, "{at} s");
    }
    assert_eq!(
        trace.health[0].versions[2].guard.as_deref(),
        Some("serving")
    );
    ramp
}

fn judges_both_apart(rate: f64, faults_of_v1: &[Fault], faults_of_v2: &[Fault]) {
    let mut scenario = with_member(rate, &[RELEASE], faults_of_v2);
    scenario.services[0].jobs.push(RELEASE);
    scenario.services[0].faults.extend(faults_of_v1);
    let verdict = |faults: &[Fault]| [if faults.is_empty() { 0 } else { 2 }];
    let trace = expect(&scenario, &verdict(faults_of_v1), 30 * faults_of_v1.len());
    assert_eq!(v2(&trace).exit_codes(), verdict(faults_of_v2));
    assert!(v2(&trace).lost() <= 40 * faults_of_v2.len());
    assert_eq!(moved(&trace, ..), 0);
}

fn sees_through_a_blip(rate: f64, start: u64, lasts: u64, seed: u64) {
    let faults = [
        Fault::new(HOME, Dead, start).lasting(lasts),
        Fault::new(R2, Checkout(500), 0),
    ];
    let scenario = with_member(rate, &[RELEASE], &faults);
    let trace = expect_of_v2(&Scenario { seed, ..scenario }, 2);
    assert!(!says(&trace, "fixes a fault") && ramp(&trace).is_none());
}

#[test]
fn dead_build_costs_no_more_than_one_of_v1() {
    rolls_back_like_v1(QUIET, Dead, 2);
}

#[test]
fn clients_reach_v1_when_both_slots_are_dead() {
    reaches_v1(QUIET, Dead, 30);
}

#[test]
fn fix_for_a_dead_member_has_its_users_in_a_minute() {
    let scenario = with_member(QUIET, &[FIX], &[Fault::new(R1, Dead, ONSET)]);
    assert!(promotes_a_fix(&scenario) <= 60);
}

#[test]
fn releases_of_v1_and_v2_get_their_own_verdicts() {
    judges_both_apart(QUIET, &[], &[Fault::new(R2, Checkout(500), 0)]);
}

#[test]
fn blip_of_the_stable_slot_makes_no_build_a_fix() {
    sees_through_a_blip(QUIET, 15, 15, 0);
}

#[test]
fn good_build_ends_a_failover_for_slowness() {
    promotes_a_fix(&with_member(
        QUIET,
        &[FIX],
        &[Fault::new(R1, Slow(1500), ONSET)],
    ));
}

mod long {
    use super::*;

    #[test]
    fn build_that_is_out_starts_no_failover() {
        for rate in [QUIET, BUSY] {
            for symptom in [Dead, Errors(100), Hangs] {
                rolls_back_like_v1(rate, symptom, 6);
            }
        }
    }

    #[test]
    fn clients_reach_v1_at_any_share() {
        for (rate, symptom) in [
            (QUIET, Dead),
            (BUSY, Dead),
            (QUIET, Hangs),
            (BUSY, Errors(100)),
        ] {
            let shares = [30, 90, 200, WATCH].map(|death| reaches_v1(rate, symptom, death));
            assert_eq!(shares, [0.1, 0.25, 0.5, 1.0].map(|it| 1.0 - (1.0 - it)));
        }
    }

    #[test]
    fn fix_has_its_users_in_a_minute_after_any_outage() {
        for rate in [QUIET, BUSY] {
            for symptom in [Dead, Hangs, Errors(75)] {
                for start in [ONSET - 5, ONSET + 5, FIX.start] {
                    let job = Job { start, ..FIX };
                    let scenario = with_member(rate, &[job], &[Fault::new(R1, symptom, ONSET)]);
                    // A fault that shows only after the deployment keeps the build from home, but not from its users.
                    let shows_at = ONSET + if symptom == Hangs { 20 } else { 0 };
                    let seconds = match start > shows_at {
                        true => promotes_a_fix(&scenario),
                        false => ramp(&expect_of_v2(&scenario, 3)).unwrap(),
                    };
                    assert!(seconds <= 60);
                }
            }
        }
    }

    #[test]
    fn blip_of_a_fix_does_not_take_its_users() {
        for rate in [QUIET, BUSY] {
            let faults = [
                Fault::new(R1, Dead, ONSET),
                Fault::new(CANARY, Dead, FIX.start + 14).lasting(4),
            ];
            assert!(promotes_a_fix(&with_member(rate, &[FIX], &faults)) <= 60);
        }
    }

    #[test]
    fn failover_ends_when_only_the_stable_slot_recovers() {
        for (rate, symptom) in [(QUIET, Dead), (BUSY, Dead), (QUIET, Hangs)] {
            let faults = [
                Fault::new(HOME, Dead, 200).lasting(30),
                Fault::new(R2, symptom, 200),
            ];
            let mut scenario = with_member(rate, &[RELEASE], &faults);
            scenario.duration = 360;
            assert_eq!(moved(&expect_of_v2(&scenario, 2), 340..), 0);
        }
    }

    #[test]
    fn good_build_outlives_a_blip_of_either_slot() {
        for rate in [QUIET, BUSY] {
            for (target, start) in [
                (HOME, 30),
                (HOME, 200),
                (Target::Shared, 200),
                (Target::Shared, WATCH),
            ] {
                let blip = Fault::new(target, Dead, start).lasting(15);
                expect_of_v2(&with_member(rate, &[RELEASE], &[blip]), 0);
            }
        }
    }

    #[test]
    fn either_version_fails_without_the_other() {
        for rate in [QUIET, BUSY] {
            judges_both_apart(rate, &[], &[]);
            for symptom in [Dead, Checkout(500), Checkout(404)] {
                let faults = [Fault::new(R2, symptom, 0)];
                judges_both_apart(rate, &faults, &[]);
                judges_both_apart(rate, &[], &faults);
            }
        }
    }

    #[test]
    fn no_blip_makes_a_broken_build_a_fix() {
        for rate in [QUIET, BUSY] {
            for (seed, lasts) in (0..9).zip([5, 10, 15].into_iter().cycle()) {
                sees_through_a_blip(rate, [15, 22, 60][seed as usize / 3], lasts, seed);
            }
        }
    }

    #[test]
    fn good_build_ends_a_failover_for_a_partial_fault() {
        let usual = Fault::new(Target::Shared, Checkout(404), 0);
        for rate in [QUIET, BUSY] {
            for symptom in [Errors(20), Slow(1500)] {
                let fault = Fault::new(R1, symptom, ONSET);
                promotes_a_fix(&with_member(rate, &[FIX], &[fault]));
                promotes_a_fix(&with_member(rate, &[FIX], &[fault, usual]));
            }
        }
    }

    #[test]
    fn good_build_ends_a_failover_to_a_full_v1() {
        for (rate, capacity) in [(QUIET, 11.0), (BUSY, 20.0)] {
            for symptom in [Dead, Errors(20)] {
                let scenario = with_member(rate, &[FIX], &[Fault::new(R1, symptom, ONSET)]);
                promotes_a_fix(&limited(scenario, capacity, Overload::Queue));
            }
        }
    }

    #[test]
    fn build_that_is_worse_than_the_failing_one_is_refused() {
        for rate in [QUIET, BUSY] {
            for (of_stable, of_build) in [
                (Errors(20), Errors(60)),
                (Errors(20), Dead),
                (Errors(5), Checkout(404)),
                (Slow(1500), Slow(4000)),
                (Slow(1500), Errors(10)),
            ] {
                let faults = [
                    Fault::new(R1, of_stable, ONSET),
                    Fault::new(R2, of_build, 0),
                ];
                let trace = world::play(&with_member(rate, &[Job { start: 330, ..FIX }], &faults));
                assert!(moved(&trace, ..330) > 0, "{trace}");
                assert!(
                    matches!(v2(&trace).exit_codes()[..], [2 | 3]),
                    "{faults:?}\n{trace}"
                );
            }
        }
    }
}
