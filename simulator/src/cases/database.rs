//! Faults that begin with a release, in a database that both slots share or in home alone.

use ombre_release::machine::Command;

use super::*;
use crate::generator::database::{add_harmful_build, add_own_fault};
use crate::random::Random;
use crate::scenario::Database;
use crate::scenario::Symptom::GreedyPool;
use crate::sweep::select;

const CAPS: [Option<u8>; 2] = [None, Some(10)];
const RATE: f64 = 20.0;
/// The job runs again, with the flag that the first one has printed.
const RERUN: Job = Job::new(Urgent, "r2", 600);

fn release(cap: Option<u8>, jobs: &[Job], faults: &[Fault]) -> Scenario {
    let traffic = Traffic {
        rate: RATE,
        ..Traffic::BUSY
    };
    Scenario {
        cap,
        ..shop(traffic, jobs, faults)
    }
}

/// The build's queries take so long, and the pool has so many connections and this timeout.
fn with_slow_query(job: Job, query_ms: u64, connections: usize, timeout_ms: u64) -> Scenario {
    let mut scenario = release(None, &[job], &[Fault::new(R2, Slow(query_ms), 0)]);
    scenario.services[0].servers.database = Some(Database {
        connections,
        timeout_ms,
    });
    scenario
}

/// Clients lose at most so many seconds' worth of requests.
#[track_caller]
fn expect_rollback(scenario: &Scenario, seconds: usize) {
    let trace = expect(scenario, &[2], seconds * RATE as usize);
    assert!(says(&trace, "harms something that both builds use"));
}

#[test]
fn build_whose_query_fills_the_pool_is_rolled_back() {
    for cap in CAPS {
        let scenario = with_slow_query(RELEASE, 3000, 4, 1000);
        expect_rollback(&Scenario { cap, ..scenario }, 40);
    }
}

/// The pool is full from the first step on, so that step is no reference for the second.
#[test]
fn hotfix_whose_query_fills_the_pool_is_rolled_back() {
    expect_rollback(&with_slow_query(HOTFIX, 8000, 6, 500), 60);
}

/// A step back from 100% would leave it enough users to keep the pool full. Its two trials take longer than the second
/// guarantee allows.
#[test]
fn hotfix_that_fails_beside_a_full_pool_takes_no_step() {
    for seed in 0..3 {
        let mut scenario = with_slow_query(HOTFIX, 3000, 2, 1000);
        let service = &mut scenario.services[0];
        service.faults.push(Fault::new(R2, AllButRoot, 0));
        service.traffic.rate = 8.0;
        let trace = world::play(&Scenario { seed, ..scenario });
        let shop = &trace.services[0];
        assert_eq!(shop.exit_codes(), [2], "{trace}");
        assert!(!says(&trace, "-> 100%") && shop.lost() <= 40 * 8, "{trace}");
    }
}

/// Clients give up before the pool's timeout, so no request gets an error.
#[test]
fn build_that_makes_both_slots_hang_is_rolled_back() {
    for job in [RELEASE, HOTFIX] {
        let mut scenario = with_slow_query(job, 8000, 4, 5000);
        scenario.services[0].traffic.patience = 3;
        expect_rollback(&scenario, 70);
    }
}

#[test]
fn clients_that_give_up_on_both_slots_cost_no_good_build() {
    let hang = Fault::new(Target::Shared, Hangs, 20).lasting(45);
    let mut scenario = release(None, &[RELEASE], &[hang]);
    scenario.services[0].traffic.patience = 3;
    expect(&scenario, &[0], 50 * RATE as usize);
}

#[test]
fn build_with_a_greedy_pool_is_kept_from_home() {
    for (cap, percent) in [(None, 100), (None, 30), (Some(10), 75)] {
        let faults = [Fault::new(R2, GreedyPool(percent), 0)];
        let trace = expect(&release(cap, &[RELEASE], &faults), &[3], 6000);
        assert_eq!(deployments(&trace, 0), [Slot::Canary]);
        assert!(says(&trace, "The canary's process may be the cause"));
    }
}

#[test]
fn hold_on_home_outlasts_a_restart_of_the_controller() {
    let mut scenario = release(None, &[RELEASE], &[Fault::new(R2, GreedyPool(100), 0)]);
    scenario.absence = Some(Absence {
        start: 120,
        lasts: 5,
        comeback: Comeback::Restart,
    });
    expect(&scenario, &[3], 600);
}

#[test]
fn urgent_rerun_deploys_to_a_home_that_has_crashed() {
    let crash = [Fault::new(R1, Dead, 60)];
    for (cap, most_lost) in [(None, 450), (Some(10), 12_000)] {
        expect(&release(cap, &[RELEASE, RERUN], &crash), &[3, 0], most_lost);
    }
}

#[test]
fn promote_lets_the_waiting_job_deploy_to_home() {
    let mut scenario = release(None, &[RELEASE], &[Fault::new(R1, Dead, 60)]);
    scenario.services[0].commands = vec![(150, Command::Promote)];
    expect(&scenario, &[0], 450);
}

#[test]
fn home_that_recovers_gets_the_build() {
    let restart = [Fault::new(HOME, Dead, 60).lasting(60)];
    let trace = expect(&release(None, &[RELEASE], &restart), &[0], 450);
    assert!(says(&trace, "a trial checks whether"));
}

#[test]
fn fix_for_an_older_outage_is_not_held() {
    for seed in 0..3 {
        let scenario = Scenario {
            seed,
            ..release(None, &[RELEASE], &[Fault::new(R1, Dead, 5)])
        };
        let shop = &expect(&scenario, &[0], 600).services[0];
        let released = shop.jobs[0].released.unwrap();
        let lost = shop.exchanges(released..).filter(|it| it.is_lost()).count();
        assert!(lost <= 220, "{lost} requests were lost");
    }
}

#[test]
fn database_that_flaps_by_itself_is_not_blamed_on_the_build() {
    for (lasts, period) in [(20, 40), (25, 60)] {
        let flaps = Fault::new(Target::Shared, Errors(45), 15);
        let faults = [flaps.lasting(lasts).every(period)];
        let trace = world::play(&release(None, &[RELEASE], &faults));
        assert!(says(&trace, "a trial has started"), "{trace}");
        assert_ne!(trace.services[0].exit_codes(), [2], "{trace}");
    }
}

mod long {
    use super::*;
    use crate::tests::seeds;

    /// The seeds in which a plain release beside such a fault ends wrongly. Every other one has a cap.
    fn wrong_seeds(add: fn(&mut Service, &mut Random), is_wrong: fn(&Trace) -> bool) -> Vec<u64> {
        let wrong = select(seeds(), |seed| {
            let random = &mut Random::new(seed, "database");
            let mut scenario = release(CAPS[seed as usize % 2], &[RELEASE], &[]);
            scenario.seed = seed;
            scenario.services[0].traffic.rate = random.pick(&[5.0, 12.0, RATE, RATE]);
            add(&mut scenario.services[0], random);
            let trace = world::play(&scenario);
            let is_wrong = is_wrong(&trace);
            if is_wrong {
                println!("seed {seed}\n{scenario}{trace}");
            }
            is_wrong
        });
        println!(
            "{} of {} are wrong: {wrong:?}",
            wrong.len(),
            seeds().count()
        );
        wrong
    }

    #[test]
    fn drawn_builds_that_harm_a_database_stay_away_from_home() {
        let reaches_home = |trace: &Trace| deployments(trace, 0).contains(&Slot::Home);
        assert!(wrong_seeds(add_harmful_build, reaches_home).len() * 20 <= seeds().count());
    }

    #[test]
    fn drawn_faults_of_a_database_roll_few_good_builds_back() {
        let is_rolled_back = |trace: &Trace| trace.services[0].exit_codes() == [2];
        assert!(wrong_seeds(add_own_fault, is_rolled_back).len() * 50 <= seeds().count());
    }
}
