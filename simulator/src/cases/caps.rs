//! Releases with a cap of 10%, after which home is rolled under its users.

use ombre_release::machine::Command;

use super::*;
use crate::scenario::{MEMBER, Overload, Pool, Servers};

/// A deploy command for home takes a minute, from about 375 s to 435 s.
const ROLL: Job = Job {
    pull: 60,
    ..RELEASE
};
const MID_ROLL: u64 = 400;
const HALF_ROLL: Job = Job {
    fails_at: Some(Slot::Home),
    ..ROLL
};

fn capped(jobs: &[Job], faults: &[Fault]) -> Scenario {
    Scenario {
        cap: Some(10),
        ..shop(Traffic::BUSY, jobs, faults)
    }
}

/// When a job began to deploy to home.
fn roll_of(trace: &Trace, job: usize) -> u64 {
    let mut deployments = trace.services[0].jobs[job].deployments.iter();
    deployments.find(|it| it.1 == Slot::Home).unwrap().0
}

#[test]
fn queued_builds_ship_through_a_small_canary() {
    let mut scenario = capped(&[ROLL, Job::new(Normal, "r3", 20)], &[]);
    let home = Pool {
        hosts: 4,
        workers: 2,
        overload: Overload::Queue,
    };
    let servers = &mut scenario.services[0].servers;
    *servers = Servers::limited(home, 36.0);
    servers.pools[Slot::Canary as usize] = Some(Pool { hosts: 1, ..home });
    let trace = expect(&scenario, &[0, 0], 0);
    assert!(says(&trace, "build r2 has passed at its cap of 10%"));
    assert_eq!(trace.alerts, [""; 0]);
}

#[test]
fn broken_build_never_reaches_home() {
    for (job, symptom) in [(ROLL, Dead), (ROLL, Checkout(500)), (HOTFIX, Hangs)] {
        let trace = expect(&capped(&[job], &[Fault::new(R2, symptom, 0)]), &[2], 60);
        assert_eq!(deployments(&trace, 0), [Slot::Canary]);
    }
}

#[test]
fn restart_of_home_does_not_shorten_the_verdict() {
    let faults = [Fault::new(HOME, Dead, 100).lasting(25)];
    let trace = expect(&capped(&[ROLL], &faults), &[0], 500);
    assert!(roll_of(&trace, 0) > 360);
}

#[test]
fn fix_for_a_dead_home_is_rolled_early() {
    for (job, seconds) in [(RELEASE, 90), (HOTFIX, 45)] {
        let trace = expect(&capped(&[job], &[Fault::new(R1, Dead, 0)]), &[0], 2000);
        assert!(roll_of(&trace, 0) <= job.start + seconds);
    }
}

#[test]
fn hotfix_preempts_a_build_beside_a_dead_home() {
    let jobs = [RELEASE, Job::new(Urgent, "r3", 40)];
    expect(&capped(&jobs, &[Fault::new(R1, Dead, 0)]), &[2, 0], 2000);
}

#[test]
fn usual_errors_do_not_fail_the_watch() {
    let faults = [Fault::new(Target::Shared, Errors(5), 0)];
    let trace = expect(&capped(&[ROLL], &faults), &[0], 800);
    assert!(!says(&trace, "after its deployment"));
}

#[test]
fn home_that_fails_in_the_watch_waits_for_an_undo() {
    let jobs = [ROLL, Job::new(Undo, "r1", 560)];
    let faults = [Fault::new(R2, Dead, 470)];
    let trace = expect(&capped(&jobs, &faults), &[1, 0], 2000);
    assert!(says(&trace, "It is not undone automatically"));
    assert_eq!(deployments(&trace, 1), [Slot::Home]);
}

#[test]
fn interrupted_roll_admits_only_a_rerun_or_an_undo() {
    for (first, code, last) in [
        (HALF_ROLL, 1, Job::new(Normal, "r2", 520)),
        (HALF_ROLL, 1, Job::new(Undo, "r1", 520)),
        (
            aborted(ROLL, Abort::Kill, MID_ROLL),
            KILLED,
            Job::new(Normal, "r2", 520),
        ),
        (
            aborted(ROLL, Abort::Cancel, MID_ROLL),
            2,
            Job::new(Undo, "r1", 520),
        ),
    ] {
        let jobs = [first, Job::new(Normal, "r3", 20), last];
        let trace = expect(&capped(&jobs, &[]), &[code, 1, 0], 0);
        assert_eq!(trace.alerts, ["stable_failed"]);
        assert_eq!(deployments(&trace, 1), []);
        assert_eq!(deployments(&trace, 2), [Slot::Home]);
    }
}

#[test]
fn users_leave_a_canary_that_dies_in_the_roll() {
    let faults = [Fault::new(CANARY, Dead, MID_ROLL)];
    let trace = expect(&capped(&[ROLL], &faults), &[0], 15);
    assert_eq!(trace.services[0].at(MID_ROLL + 10).home_share, 1.0);
    assert!(says(&trace, "so its users are on home"));
}

#[test]
fn build_that_fails_in_the_roll_is_reported_at_once() {
    let faults = [Fault::new(R2, Errors(100), MID_ROLL)];
    let trace = expect(&capped(&[ROLL], &faults), &[1], 3000);
    let report = trace.timeline.iter().find(|it| it.1.contains("--cancel"));
    assert!(report.is_some_and(|(second, _)| *second <= MID_ROLL + 10));
}

#[test]
fn undo_of_half_a_roll_first_empties_the_canary() {
    let trace = expect(
        &capped(&[HALF_ROLL, Job::new(Undo, "r1", 520)], &[]),
        &[1, 0],
        0,
    );
    assert_eq!(trace.services[0].at(roll_of(&trace, 1) + 1).home_share, 1.0);
    assert!(says(&trace, "reverted home to build r1"));
}

#[test]
fn hotfix_ships_after_a_roll_has_died() {
    let hotfix = Job::new(Urgent, "r3", 520);
    for (first, code) in [
        (HALF_ROLL, 1),
        (aborted(ROLL, Abort::Kill, MID_ROLL), KILLED),
    ] {
        let trace = expect(&capped(&[first, hotfix], &[]), &[code, 0], 0);
        assert_eq!(deployments(&trace, 1), [Slot::Canary, Slot::Home]);
    }
}

#[test]
fn failed_hotfix_leaves_the_roll_interrupted() {
    let jobs = [
        HALF_ROLL,
        Job::new(Urgent, "r3", 520),
        Job::new(Normal, "r4", 620),
        Job::new(Undo, "r1", 640),
    ];
    let faults = [Fault::new(Target::Build("r3"), Errors(100), 0)];
    let trace = expect(&capped(&jobs, &faults), &[1, 2, 1, 0], 30);
    assert_eq!(deployments(&trace, 3), [Slot::Home]);
}

#[test]
fn build_without_a_job_stays_guarded_at_its_cap() {
    let killed = aborted(ROLL, Abort::Kill, 200);
    let mut scenario = capped(&[killed], &[Fault::new(R2, Dead, 500)]);
    scenario.duration = 560;
    let trace = expect(&scenario, &[KILLED], 30);
    assert_eq!(trace.services[0].at(450).home_share, 0.9);
    assert_eq!(trace.services[0].at(550).home_share, 1.0);

    for next in ["r2", "r3"] {
        expect(
            &capped(&[killed, Job::new(Normal, next, 450)], &[]),
            &[KILLED, 0],
            0,
        );
    }
}

#[test]
fn pause_after_the_verdict_holds_the_roll() {
    let jobs = [aborted(ROLL, Abort::Kill, 200), Job::new(Normal, "r2", 455)];
    let mut scenario = capped(&jobs, &[]);
    scenario.services[0].commands = vec![(452, Command::Pause)];
    // The operator resumes it at 480 s, as the job says.
    let trace = expect(&scenario, &[KILLED, 0], 0);
    assert!(roll_of(&trace, 1) >= 480);
}

/// Ten hosts and a canary with one worker each, which serves ten requests a second.
fn single_workers(rate: f64, faults: &[Fault]) -> Scenario {
    let home = Pool {
        hosts: 10,
        workers: 1,
        overload: Overload::Queue,
    };
    let mut scenario = capped(&[ROLL], faults);
    let shop = &mut scenario.services[0];
    (shop.traffic.rate, shop.servers) = (rate, Servers::limited(home, 100.0));
    shop.servers.pools[Slot::Canary as usize] = Some(Pool { hosts: 1, ..home });
    scenario
}

#[test]
fn queue_of_a_single_worker_is_no_slowdown_of_its_build() {
    expect(&single_workers(40.0, &[]), &[0], 0);
    let slower = [Fault::new(R2, Slow(300), 0)];
    let trace = expect(&single_workers(40.0, &slower), &[2], 0);
    assert!(!says(&trace, "lower its cap"));
}

#[test]
fn canary_that_is_full_at_its_cap_is_called_that() {
    let trace = expect(&single_workers(85.0, &[]), &[2], 0);
    assert!(says(&trace, "lower its cap"));
}

#[test]
fn hotfix_ends_the_watch() {
    let trace = expect(
        &capped(&[ROLL, Job::new(Urgent, "r3", 460)], &[]),
        &[0, 0],
        0,
    );
    assert!(roll_of(&trace, 1) <= 510);
}

#[test]
fn roll_outlasts_a_restart_of_the_controller() {
    for start in [200, MID_ROLL, 470] {
        let mut scenario = capped(&[ROLL], &[]);
        scenario.absence = Some(Absence {
            start,
            lasts: 10,
            comeback: Comeback::Restart,
        });
        expect(&scenario, &[0], 0);
    }
}

#[test]
fn fix_for_a_failed_over_member_is_rolled() {
    let mut scenario = capped(&[], &[]);
    let (job, fault) = (Job { start: 100, ..ROLL }, Fault::new(R1, Dead, 30));
    let member = Service::new(MEMBER, Traffic::BUSY, &[job], &[fault]);
    scenario.services.push(member);
    let trace = expect(&scenario, &[], 0);
    let member = &trace.services[1];
    assert_eq!(member.exit_codes(), [0]);
    let (exit, _) = member.jobs[0].exit.unwrap();
    assert!(
        member.exchanges(exit..).count() > 600,
        "v2 has its users back"
    );
    assert!(member.lost() <= 300, "{} were lost", member.lost());
}
