//! Jobs that meet a fault of their build, of home, or of both.

use super::*;

#[test]
fn quiet_service_gets_its_build() {
    for seed in 0..4 {
        expect(&quiet_browsers(seed), &[0], 0);
    }
}

#[test]
fn outage_of_a_database_is_blamed_on_neither_build() {
    let outage = Fault::new(Target::Shared, Errors(100), 60).lasting(40);
    let trace = expect(&shop(TRAFFIC, &[RELEASE], &[outage]), &[0], 400);
    assert!(says(&trace, "the fault of both builds is over"));
    assert!(!says(&trace, "--undo") && !says(&trace, "fix build r1"));
}

#[test]
fn step_that_gathers_evidence_says_so() {
    let traffic = Traffic {
        rate: 5.0,
        ..TRAFFIC
    };
    let scenario = shop(traffic, &[RELEASE], &[Fault::new(R2, Checkout(403), 0)]);
    // Only some runs have a doubt, and no proof yet, when the first step is due.
    let mut traces = (0..10).map(|seed| {
        expect(
            &Scenario {
                seed,
                ..scenario.clone()
            },
            &[2],
            30,
        )
    });
    assert!(traces.any(|it| says(&it, "more users are needed to settle a doubt")));
}

#[test]
fn restart_of_home_excuses_no_broken_build() {
    for breaks_at in [0, 110] {
        expect(&restart_of_home_beside_a_broken_build(breaks_at), &[2], 450);
    }
}

#[test]
fn flawed_fix_replaces_a_home_that_stays_dead() {
    let faults = [Fault::new(HOME, Dead, 8), Fault::new(R2, Checkout(404), 0)];
    expect(&shop(TRAFFIC, &[RELEASE], &faults), &[0], 500);
}

#[test]
fn fix_hurries_past_a_home_that_hangs_or_crawls() {
    for (symptom, patience) in [(Hangs, 3), (Slow(5000), 60)] {
        let traffic = Traffic {
            patience,
            ..TRAFFIC
        };
        let trace = expect(
            &shop(traffic, &[RELEASE], &[Fault::new(R1, symptom, 0)]),
            &[0],
            350,
        );
        assert_eq!(trace.services[0].at(55).home_share, 0.0);
    }
}

#[test]
fn service_that_is_always_slow_is_not_out() {
    let slow = Fault::new(Target::Shared, Slow(5000), 0);
    let trace = expect(
        &shop(
            TRAFFIC,
            &[RELEASE],
            &[slow, Fault::new(R2, Checkout(500), 0)],
        ),
        &[2],
        30,
    );
    assert!(!says(&trace, "fixes a fault"));
}

#[test]
fn failing_build_keeps_no_pins() {
    expect(&open_pages_on_a_dead_home(), &[0], 250);
}

/// Home's errors grow slowly, so its two open pages look like outliers before it fails most requests.
#[test]
fn few_open_pages_leave_a_failing_home_in_the_watch() {
    let traffic = Traffic {
        users: 20,
        open_pages: 2,
        ..TRAFFIC
    };
    for seed in 0..4 {
        let scenario = shop(traffic, &[HOTFIX], &[Fault::new(R1, Unreadable, 0)]);
        expect(&Scenario { seed, ..scenario }, &[0], 10);
    }
}

#[test]
fn refusals_at_full_share_are_rolled_back() {
    for (job, start) in [(RELEASE, WATCH), (HOTFIX, 0)] {
        expect(
            &shop(TRAFFIC, &[job], &[Fault::new(R2, Checkout(404), start)]),
            &[2],
            50,
        );
    }
}

#[test]
fn refusal_of_both_builds_does_not_hold_the_job() {
    let fault = Fault::new(Target::Shared, Checkout(404), EARLY_WATCH);
    expect(&shop(TRAFFIC, &[HOTFIX], &[fault]), &[0], 250);
}

#[test]
fn new_403_of_a_hotfix_only_alerts() {
    let fault = Fault::new(R2, Checkout(403), 0);
    let trace = expect(&shop(TRAFFIC, &[HOTFIX], &[fault]), &[0], 250);
    assert!(says(&trace, "403"));
}

#[test]
fn few_callers_get_a_rollback_in_the_watch() {
    for users in [1, 3] {
        let fault = Fault::new(R2, Checkout(500), WATCH);
        expect(
            &shop(Traffic { users, ..TRAFFIC }, &[RELEASE], &[fault]),
            &[2],
            50,
        );
    }
}

#[test]
fn monitor_does_not_cost_a_quiet_service_its_home() {
    let mut traffic = Traffic {
        rate: 2.0 / 60.0,
        users: 2,
        has_monitor: true,
        ..TRAFFIC
    };
    let fault = Fault::new(R2, AllButRoot, 0);
    for job in [RELEASE, HOTFIX] {
        let trace = world::play(&shop(traffic, &[job], &[fault]));
        assert_eq!(deployments(&trace, 0), [Slot::Canary], "{trace}");
        assert!(
            matches!(trace.services[0].exit_codes()[..], [2 | 3]),
            "{trace}"
        );
    }
    traffic.rate = 0.0;
    let trace = expect(&shop(traffic, &[RELEASE], &[fault]), &[0], 0);
    assert!(says(&trace, "Only GET / was requested"));
}

/// These depend on their timing, so they are drawn instead of written out.
#[test]
fn moves_beside_a_failing_home_keep_the_guarantees() {
    let seeds = [
        1_260_028, // A flawed build is lowered from 100%, and home fails more.
        1_230_076, // A hotfix asks for the canary, and home has scaled down.
        1_230_075, // Home's errors grow past a half while a doubt holds the build.
        1_300_191, // A dead home begins to hang in the first second of a trial.
        1_300_689, // A hotfix stalls on home after its rollback was reverted.
    ];
    assert_eq!(crate::sweep::sweep(seeds.into_iter()).failed(), [0; 0]);
}

#[test]
fn rollback_does_not_wait_for_other_services() {
    let mut scenario = shop(
        Traffic::BUSY,
        &[RELEASE],
        &[Fault::new(R2, Checkout(500), 0)],
    );
    for name in ["stock", "search", "ads", "mail"] {
        let service = Service {
            name: name.to_owned(),
            ..scenario.services[0].clone()
        };
        scenario.services.push(service);
    }
    let trace = expect(&scenario, &[2], 15);
    assert!(
        trace
            .services
            .iter()
            .all(|it| it.exit_codes() == [2] && it.lost() <= 15)
    );
}

#[test]
fn hold_names_data_that_stable_cannot_read() {
    let trace = expect(
        &shop(Traffic::BUSY, &[RELEASE], &[Fault::new(R1, Unreadable, 0)]),
        &[3],
        900,
    );
    assert!(says(&trace, "cannot read this build's data"));
}

#[test]
fn restart_of_home_does_not_bring_a_failed_build_back() {
    for symptom in [Errors(100), Errors(40)] {
        let mut scenario = shop(Traffic::BUSY, &[RELEASE], &[Fault::new(R2, symptom, 0)]);
        let (rollback, _) = expect(&scenario, &[2], 30).services[0].jobs[0]
            .exit
            .unwrap();
        let restart = Fault::new(HOME, Dead, rollback + 5).lasting(6);
        scenario.services[0].faults.push(restart);
        let trace = expect(&scenario, &[2], 160);
        // A build that serves most requests may get its users back while home is down.
        let first = if matches!(symptom, Errors(100)) {
            rollback
        } else {
            rollback + 25
        };
        for second in first..=rollback + 25 {
            assert_eq!(trace.services[0].at(second).home_share, 1.0);
        }
    }
}

#[test]
fn group_stops_stepping_back_once_one_home_is_worse() {
    let jobs = [RELEASE, Job::new(Urgent, "r3", WATCH)];
    let mut scenario = shop(
        Traffic::BUSY,
        &jobs,
        &[Fault::new(R1, AllButRoot, WATCH - 10)],
    );
    let mut stock = shop(TRAFFIC, &[RELEASE], &[]).services.remove(0);
    stock.name = "stock".to_owned();
    scenario.services.push(stock);
    scenario.is_group = true;
    expect(&scenario, &[2, 0], 400);
}

#[test]
fn trial_of_one_member_ends_when_it_finds_the_home_of_another_out() {
    let mut scenario = shop(
        Traffic::BUSY,
        &[RELEASE],
        &[Fault::new(HOME, Dead, WATCH - 10)],
    );
    let fault = Fault::new(R2, Checkout(500), WATCH);
    let mut stock = shop(TRAFFIC, &[RELEASE], &[fault]).services.remove(0);
    stock.name = "stock".to_owned();
    scenario.services.push(stock);
    scenario.is_group = true;
    let trace = expect(&scenario, &[3], 200);
    assert!(says(&trace, "`shop` in its release group fails most"));
}

#[test]
fn takeover_prefers_a_slow_build_to_a_dead_home() {
    let jobs = [RELEASE, Job::new(Urgent, "r3", WATCH)];
    let faults = [
        Fault::new(R1, Errors(100), WATCH - 16),
        Fault::new(R2, Slow(5000), WATCH - 11),
    ];
    let traffic = Traffic {
        patience: 10,
        ..TRAFFIC
    };
    let trace = expect(&shop(traffic, &jobs, &faults), &[2, 0], 50);
    assert_eq!(deployments(&trace, 1), [Slot::Home]);
}

#[test]
fn bot_among_few_users_fails_no_build() {
    let traffic = Traffic {
        users: 20,
        open_pages: 10,
        patience: 60,
        has_monitor: false,
        bot: Some(500),
        ..TRAFFIC
    };
    let mut scenario = shop(
        traffic,
        &[Job {
            pull: 70,
            ..RELEASE
        }],
        &[],
    );
    // With these arrivals, only the bot calls its endpoint for seven seconds of the watch.
    scenario.seed = 31058;
    scenario.absence = Some(Absence {
        start: 344,
        lasts: 16,
        comeback: Comeback::Resume,
    });
    expect(&scenario, &[0], 0);
}

/// Such errors show at one endpoint now and then, which must not use up the watch with steps back that end early.
#[test]
fn scattered_errors_in_the_watch_are_rolled_back() {
    let traffic = Traffic {
        rate: 6.0,
        ..Traffic::BUSY
    };
    let mut scenario = shop(traffic, &[RELEASE], &[Fault::new(R2, Errors(30), 435)]);
    scenario.services[0].name = "stock".to_owned();
    scenario.absence = Some(Absence {
        start: 281,
        lasts: 21,
        comeback: Comeback::Restart,
    });
    scenario.seed = 31259;
    expect(&scenario, &[2], 150);
}
