//! Candidates that Envoy does not route to, and routes of Envoy's own.

use ombre_release::machine::{Cause, Phase, Routing};
use ombre_release::triggers::Trigger;

use super::*;

/// Requests that miss their version. [`World::leaving`] sends them to a cluster of no version.
const ASTRAY: Answers = ending(Ending::Misrouted, 1.0);

fn astray(fraction: f64) -> Vec<Clients> {
    crowd(ending(Ending::Misrouted, fraction), WELL)
}

fn has_failed_back(world: &World) -> bool {
    let misrouted = Cause::Trigger(Trigger::Misrouted);
    matches!(world.member().release.phase, Phase::FailedBack { cause, .. } if cause == misrouted)
}

#[test]
fn misrouted_candidate_loses_its_share_in_seconds() {
    let one_route = vec![CROWD, Clients::crowd(50.0, [ASTRAY, WELL]).on("export")];
    let own_route = Clients::crowd(20.0, [ASTRAY; 2]);
    let beside_own_route = [astray(1.0), vec![own_route]].concat();
    // The seconds that it may take when the requests go to another version, and to a cluster of none.
    for (name, weight, clients, patience) in [
        ("all requests", 50, astray(1.0), [4, 8]),
        ("at a small share", 1, astray(1.0), [20, 20]),
        ("from the start at 100 %", 100, astray(1.0), [6, 10]),
        ("one of three Envoys", 50, astray(0.33), [6, 10]),
        ("one of two routes", 50, one_route, [6, 10]),
        ("beside a route of Envoy", 50, beside_own_route, [4, 25]),
    ] {
        for seed in seeds(0..4) {
            for (leaves, patience) in [false, true].into_iter().zip(patience) {
                let mut world = World::new(seed, weight, &clients).leaving(leaves);
                let took = world.until(patience, has_failed_back);
                assert!(took.is_some(), "{name}, seed {seed}, leaves: {leaves}");
                assert!(!world.member().release.promoted, "{name}");
            }
        }
    }
}

#[test]
fn routes_of_envoy_count_for_no_version() {
    let own = |rate| Clients::crowd(rate, [ASTRAY; 2]);
    let robot = Clients::unit(0, 1.0, 200.0, [ASTRAY; 2]);
    let cases = [
        ("a tenth of a route", 10, vec![CROWD, own(10.0)], Promoted),
        ("most of a route", 10, vec![CROWD, own(900.0)], Promoted),
        ("rarely used", 5, vec![CROWD, own(0.05)], Promoted),
        (
            "a whole route",
            50,
            vec![CROWD, own(50.0).on("static")],
            Promoted,
        ),
        (
            "one user of the candidate",
            10,
            vec![CROWD, robot],
            Promoted,
        ),
        ("no other requests", 50, vec![own(100.0)], Waits),
    ];
    check(cases, |world| world.leaving(true));
}

#[test]
fn few_misrouted_requests_only_hold() {
    let held = Held(Concern::Misrouted);
    let robot = Clients::unit(0, 1.0, 200.0, [ASTRAY, WELL]);
    let cases = [
        ("one in a hundred", 50, astray(0.01), held),
        ("of one user", 50, vec![CROWD, robot], held),
        (
            "of clients that ask for it",
            50,
            vec![CROWD, Clients::pinned(0, 200.0, ASTRAY)],
            held,
        ),
    ];
    check(cases, |world| world);
    check(
        [("to a retired cluster", 10, astray(0.03), held)],
        |world| world.leaving(true),
    );

    let mut world = World::new(1, 50, &astray(1.0));
    world.run(2).clients()[0] = CROWD;
    assert_eq!(end(&mut world, 60), held, "a moment without its route");
}

#[test]
fn promotion_waits_until_requests_arrive() {
    for (name, fraction, share) in [("all", 1.0, 0.0), ("a few", 0.02, 50.0)] {
        let mut world = World::new(1, 50, &astray(fraction)).manual();
        assert_eq!(world.run(20).set_weight(100).share(), share, "{name}");
        world.start();
        assert_eq!(
            world.set_weight(100).share(),
            share,
            "{name}: after a restart"
        );
        world.clients()[0] = CROWD;
        assert_eq!(world.set_weight(20).set_weight(100).share(), 20.0, "{name}");
        assert!(
            world.run(5).set_weight(100).member().release.promoted,
            "{name}"
        );
    }
}

#[test]
fn misrouting_locks_nothing_and_heals() {
    let mut world = World::new(1, 50, &astray(1.0));
    let release = &world.run(4000).member().release;
    assert!(release.reach.fail_backs.len() > 3 && release.locked.is_none());
    world.clients()[0] = CROWD;
    assert!(
        world
            .until(7200, |world| world.member().release.promoted)
            .is_some()
    );
}

#[test]
fn long_promoted_candidate_keeps_its_share_for_a_part() {
    let mut world = World::new(1, 100, &[CROWD]);
    world.run(400).clients()[0] = astray(0.3)[0];
    assert_eq!(world.run(60).lowest, 100.0);
    world.clients()[0] = astray(1.0)[0];
    assert!(world.until(8, has_failed_back).is_some());
}

#[test]
fn statistics_alone_only_stop_the_promotion() {
    let mut world = World::new(1, 50, &astray(1.0)).reported(false);
    assert_eq!(
        world.run(10).member().release.reach.routing,
        Routing::Silent
    );
    assert_eq!(world.run(600).set_weight(100).share(), 50.0);
    world.clients()[0] = CROWD;
    assert_eq!(world.run(2).set_weight(100).share(), 100.0);
}
