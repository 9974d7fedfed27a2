//! Hotfixes and undos, and the jobs that they pass.

use super::*;

#[test]
fn hotfix_takes_the_canary_if_home_serves() {
    let trace = expect(
        &shop(TRAFFIC, &[HOTFIX, Job::new(Urgent, "r3", EARLY_WATCH)], &[]),
        &[2, 0],
        0,
    );
    assert_eq!(deployments(&trace, 1), [Slot::Canary, Slot::Home]);
}

#[test]
fn hotfix_ramps_on_a_home_that_fails() {
    let trace = expect(&hotfix_beside_a_dead_idle_home(), &[2, 0], 20);
    assert_eq!(deployments(&trace, 1), [Slot::Home]);
}

#[test]
fn preempted_job_resumes_after_a_failed_hotfix_unless_its_build_is_failing() {
    let mut scenario = hotfix_beside_a_dead_idle_home();
    let broken_hotfix = Fault::new(Target::Build("r3"), Errors(100), EARLY_WATCH + 60);
    scenario.services[0].faults.push(broken_hotfix);
    let trace = expect(&scenario, &[0, 2], 60);
    assert_eq!(deployments(&trace, 0), [Slot::Canary, Slot::Home]);

    let faults = &mut scenario.services[0].faults;
    faults.push(Fault::new(R2, Errors(30), EARLY_WATCH + 40));
    let trace = expect(&scenario, &[1, 2], 250);
    assert_eq!(deployments(&trace, 0), [Slot::Canary]);
    assert!(says(&trace, "rerun this job to deploy it anyway"));
}

#[test]
fn preempted_job_ends_when_the_hotfix_stalls() {
    let mut scenario = hotfix_beside_a_dead_idle_home();
    let outage = Fault::new(Target::Shared, Errors(100), EARLY_WATCH + 60);
    scenario.services[0].faults.push(outage);
    let trace = expect(&scenario, &[1, 3], 4000);
    assert!(says(&trace, "is not deployed to home, because the release"));
}

#[test]
fn next_job_leaves_users_with_the_build_that_works() {
    let jobs = [
        aborted(HOTFIX, Abort::Cancel, 55),
        Job::new(Normal, "r3", EARLY_WATCH),
    ];
    let trace = expect(
        &shop(TRAFFIC, &jobs, &[Fault::new(R1, Errors(40), 50)]),
        &[2, 1],
        20,
    );
    assert!(says(&trace, "`ombre release shop --build r2 -- DEPLOY`"));
}

#[test]
fn users_leave_a_canary_that_dies_while_home_deploys() {
    for symptom in [Dead, Errors(100)] {
        let fault = Fault {
            onset: Onset::HomeDeployment(3),
            ..Fault::new(CANARY, symptom, 0)
        };
        expect(
            &shop(TRAFFIC, &[Job { pull: 70, ..HOTFIX }], &[fault]),
            &[0],
            140,
        );
    }
}

#[test]
fn hotfix_ships_past_a_build_that_was_left_on_the_canary() {
    let jobs = [
        aborted(HOTFIX, Abort::Kill, EARLY_WATCH),
        Job::new(Urgent, "r3", 200),
    ];
    let trace = expect(&shop(TRAFFIC, &jobs, &[]), &[KILLED, 0], 0);
    assert_eq!(deployments(&trace, 1), [Slot::Canary, Slot::Home]);
    let trace = expect(
        &shop(TRAFFIC, &jobs, &[Fault::new(HOME, Dead, 100)]),
        &[KILLED, 0],
        40,
    );
    assert_eq!(deployments(&trace, 1), [Slot::Home]);
}

#[test]
fn second_hotfix_does_not_wait_for_a_partial_one() {
    let jobs = [HOTFIX, Job::new(Urgent, "r3", EARLY_WATCH)];
    let faults = [
        Fault::new(R1, Errors(100), 0),
        Fault::new(R2, Checkout(500), 0),
    ];
    let trace = expect(&shop(TRAFFIC, &jobs, &faults), &[2, 0], 300);
    assert!(trace.services[0].jobs[1].released < Some(EARLY_WATCH + 30));
}

#[test]
fn hotfix_and_undo_do_not_wait_for_a_return_that_fails_in_both_slots() {
    let fault = Fault {
        onset: Onset::HomeDeployment(15),
        ..Fault::new(R2, AllButRoot, 0)
    };
    for job in [Job::new(Urgent, "r3", 220), Job::new(Undo, "r1", 220)] {
        let trace = expect(&shop(TRAFFIC, &[HOTFIX, job], &[fault]), &[1, 0], 800);
        assert!(trace.services[0].jobs[1].released < Some(job.start + 45));
    }
}

#[test]
fn undo_passes_running_and_waiting_jobs() {
    let later = |build, start| Job::new(Normal, build, start);
    let jobs = [
        HOTFIX,
        later("r3", 20),
        later("r4", 21),
        Job::new(Undo, "r1", 260),
    ];
    expect(&shop(TRAFFIC, &jobs, &[]), &[0, 2, 2, 0], 0);
}
