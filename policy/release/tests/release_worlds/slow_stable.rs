//! Fail-backs to a stable version that is slow by nature.

use super::*;

/// v2 answers a fifth of its requests with a quick error, from the second minute on.
fn failing_back(share: u8, [candidate, stable]: [f64; 2], ending: Option<Ending>) -> World {
    let mut world = World::new(share, Ramp::Manual);
    (world.candidate.slow, world.stable.slow, world.ending) = (candidate, stable, ending);
    world.run(60).candidate.errors = 0.2;
    world
}

#[test]
fn stable_version_as_slow_as_ever_keeps_its_users() {
    for ending in [None, Some(Ending::ServerError)] {
        for (name, share, slow) in [
            ("both are slow", 50, [1.0, 1.0]),
            ("in more steps", 90, [1.0, 1.0]),
            ("in one step", 10, [1.0, 1.0]),
            ("v1 has had no traffic", 100, [1.0, 1.0]),
            ("both have streams", 50, [0.4, 0.4]),
            ("v2 is fast", 50, [0.0, 1.0]),
            ("v2 is fast and had all users", 100, [0.0, 1.0]),
        ] {
            let mut world = failing_back(share, slow, ending);
            let took = world.seconds_to_fail_back(55);
            assert!(took.is_some(), "{name}, {ending:?}: {} %", world.share());
            let most = (0..200).map(|_| world.run(1).share()).fold(0.0, f64::max);
            assert_eq!(most, 0.0, "{name}, {ending:?}");
            let blames = |it: &Alert| matches!(it, Alert::TakenBack | Alert::StableFailed(_));
            assert!(!world.alerts.iter().any(blames), "{name}, {ending:?}");
        }
    }
}

#[test]
fn stable_version_that_gets_slower_gives_users_back() {
    for ending in [None, Some(Ending::ServerError)] {
        let mut world = failing_back(90, [0.2, 0.2], ending);
        world.candidate.errors = 0.05;
        assert!(world.seconds_to_fail_back(60).is_some(), "{ending:?}");
        world.stable.slow = 1.0;
        assert!(world.run(60).share() > 0.0, "{ending:?}");
        assert!(world.alerts.contains(&Alert::TakenBack), "{ending:?}");
    }
}
