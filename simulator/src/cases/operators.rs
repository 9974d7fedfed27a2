//! Jobs beside operators' commands, failed deployments and lost state.

use ombre_release::machine::Command;

use super::*;

#[test]
fn hotfix_names_a_forgotten_pause() {
    let jobs = [RELEASE, Job::new(Urgent, "r3", 75)];
    let mut scenario = shop(TRAFFIC, &jobs, &[Fault::new(R1, Dead, 70)]);
    scenario.services[0].commands = vec![
        (40, Command::Pause),
        (45, Command::Rollback { force: false }),
    ];
    let trace = expect(&scenario, &[2, 0], 400);
    assert!(says(&trace, "stay paused"));
    assert!(trace.alerts.iter().any(|it| it == "job_blocked"));
}

#[test]
fn hotfix_names_a_lock() {
    let mut scenario = shop(
        TRAFFIC,
        &[RELEASE, Job::new(Urgent, "r3", 310)],
        &[Fault::new(R2, Errors(100), 0)],
    );
    scenario.services[0]
        .commands
        .extend((1..5).map(|minute| (60 * minute, Command::Promote)));
    let trace = expect(&scenario, &[2, 0], 60);
    assert!(says(&trace, "`ombre unlock shop"));
    assert!(trace.alerts.iter().any(|it| it == "job_blocked"));
}

#[test]
fn rollbacks_of_separate_jobs_do_not_lock_out_the_fix() {
    let broken = ["r2", "r3", "r4", "r5"];
    let builds = broken.into_iter().chain(["r6"]).zip(0..);
    let jobs = Vec::from_iter(builds.map(|(build, at)| Job::new(Normal, build, 10 + 120 * at)));
    let faults = broken.map(|build| Fault::new(Target::Build(build), Errors(100), 0));
    let trace = expect(&shop(TRAFFIC, &jobs, &faults), &[2, 2, 2, 2, 0], 60);
    assert!(!says(&trace, "unlock"));
}

#[test]
fn undo_to_the_stable_build_ends_a_running_release() {
    // While r3 ramps, and while it is watched.
    for second_job in [Normal, Urgent] {
        let jobs = [
            HOTFIX,
            Job::new(second_job, "r3", 220),
            Job::new(Undo, "r2", 290),
        ];
        let trace = expect(&shop(TRAFFIC, &jobs, &[]), &[0, 2, 0], 0);
        assert_eq!(deployments(&trace, 2), []);
    }
}

#[test]
fn failed_deployment_loses_no_request_and_can_be_rerun() {
    for slot in Slot::BOTH {
        let jobs = [
            Job {
                fails_at: Some(slot),
                ..HOTFIX
            },
            Job::new(Urgent, "r2", 200),
        ];
        expect(&shop(TRAFFIC, &jobs, &[]), &[1, 0], 0);
    }
}

#[test]
fn lost_state_gives_a_failed_build_no_users() {
    for comeback in [Comeback::Restore(18), Comeback::Reinstall] {
        let mut scenario = shop(
            TRAFFIC,
            &[RELEASE, Job::new(Urgent, "r3", 95)],
            &[Fault::new(R2, Errors(100), 0)],
        );
        scenario.absence = Some(Absence {
            start: 60,
            lasts: 5,
            comeback,
        });
        let trace = expect(&scenario, &[2, 0], 20);
        assert!((60..95).all(|second| trace.services[0].at(second).home_share == 1.0));
    }
}

#[test]
fn lost_state_sends_no_users_to_a_home_without_a_build() {
    let jobs = [
        Job {
            fails_at: Some(Slot::Home),
            ..HOTFIX
        },
        Job::new(Urgent, "r2", 245),
    ];
    let mut scenario = shop(TRAFFIC, &jobs, &[]);
    scenario.absence = Some(Absence {
        start: 200,
        lasts: 5,
        comeback: Comeback::Reinstall,
    });
    expect(&scenario, &[1, 0], 0);
}
