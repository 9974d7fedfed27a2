//! What a home without users seems to show, and what that may excuse.

use super::*;
use crate::scenario::{ApiTraffic, ColdStart};

const BROKEN_CHECKOUT: Fault = Fault::new(R2, Checkout(500), EARLY_WATCH);

#[track_caller]
fn keeps_home(scenario: &Scenario) {
    let trace = world::play(scenario);
    assert_eq!(deployments(&trace, 0), [Slot::Canary], "{scenario}{trace}");
    assert!(
        matches!(trace.services[0].exit_codes()[..], [2 | 3]),
        "{scenario}{trace}"
    );
}

#[test]
fn stale_connections_of_home_excuse_no_broken_build() {
    for stale in [16, 200] {
        let mut scenario = shop(TRAFFIC, &[HOTFIX], &[BROKEN_CHECKOUT]);
        scenario.services[0].servers.cold_start = Some(ColdStart::StaleConnections(stale));
        keeps_home(&scenario);
    }
}

#[test]
fn blips_of_home_excuse_no_broken_build() {
    let blip = |start| Fault::new(HOME, Errors(100), start).lasting(25);
    keeps_home(&shop(
        TRAFFIC,
        &[HOTFIX],
        &[BROKEN_CHECKOUT, blip(65), blip(110), blip(150)],
    ));
}

#[test]
fn rollback_waits_for_a_trial_of_a_home_that_hangs() {
    let faults = [
        Fault::new(HOME, Hangs, 348),
        Fault::new(R2, Checkout(403), 353),
        Fault::new(HOME, Slow(1500), 24),
        Fault::new(Target::Shared, Errors(75), 295).lasting(20),
    ];
    let traffic = Traffic {
        users: 5000,
        open_pages: 0,
        patience: 10,
        v2: Some(ApiTraffic::at(3.0)),
        ..TRAFFIC
    };
    let scenario = Scenario {
        seed: 61525,
        ..shop(traffic, &[RELEASE], &faults)
    };
    expect(&scenario, &[3], 1000);
}

#[test]
fn messages_of_a_trial_lead_with_the_fault() {
    let blip = Fault::new(HOME, Errors(100), EARLY_WATCH).lasting(30);
    let trace = expect(
        &shop(TRAFFIC, &[HOTFIX], &[BROKEN_CHECKOUT, blip]),
        &[2],
        150,
    );
    assert!(says(
        &trace,
        "at POST /checkout failed; home did no better in a trial"
    ));
    assert!(says(
        &trace,
        "rolled back from 100%: POST /checkout failed for"
    ));
    assert!(!says(&trace, "recovered at") && !says(&trace, "towards the lock"));
}

#[test]
fn verdict_counts_the_failures_of_the_watch() {
    let fault = Fault::new(Target::Shared, Checkout(500), EARLY_WATCH).lasting(40);
    let trace = expect(&shop(TRAFFIC, &[HOTFIX], &[fault]), &[0], 60);
    let (end, verdict) = trace
        .timeline
        .iter()
        .rfind(|(_, line)| line.contains("It failed "))
        .unwrap();
    let served = Vec::from_iter(
        trace.services[0]
            .exchanges(..*end)
            .filter(|it| it.slot == Slot::Canary),
    );
    let (_, counts) = verdict.split_once("It failed ").unwrap();
    let counts = Vec::from_iter(counts.split(' ').filter_map(|it| it.parse::<usize>().ok()));
    assert_eq!(counts[0], served.iter().filter(|it| it.is_lost()).count());
    assert!(counts[0] > 0);
    // The last half second has not been reported yet.
    assert!(
        (0..12).contains(&(served.len() - counts[1])),
        "{} were served",
        served.len()
    );
}

#[test]
fn bot_that_hangs_at_home_is_not_cured_there() {
    let traffic = Traffic {
        rate: 5.0,
        users: 20,
        open_pages: 10,
        patience: 10,
        bot: Some(500),
        ..TRAFFIC
    };
    let mut scenario = shop(
        traffic,
        &[Job { pull: 70, ..HOTFIX }],
        &[Fault::new(R1, Hangs, 0)],
    );
    scenario.seed = 777_138;
    scenario.absence = Some(Absence {
        start: 354,
        lasts: 15,
        comeback: Comeback::Restart,
    });
    expect(&scenario, &[0], 650);
}

/// Open pages stay on home, so the build gets a request only every few seconds.
#[test]
fn dead_build_loses_its_few_users_after_a_restart() {
    let traffic = Traffic {
        rate: 5.0,
        open_pages: 150,
        patience: 3,
        has_monitor: true,
        ..TRAFFIC
    };
    for seed in 777_060..777_066 {
        let mut scenario = shop(
            traffic,
            &[Job {
                pull: 70,
                ..RELEASE
            }],
            &[Fault::new(R2, Dead, 0)],
        );
        scenario.seed = seed;
        scenario.absence = Some(Absence {
            start: 157,
            lasts: 28,
            comeback: Comeback::Restart,
        });
        expect(&scenario, &[2], 20);
    }
}
