//! A standing version fails, is degraded, and returns.

use ombre_release::health::{Health, Stage};

use super::world::{Answers, Clients, POLICY, World};

const SEEDS: std::ops::Range<u64> = 0..4;

fn one_client(per_second: f64) -> Clients {
    Clients {
        users: 1,
        ..Clients::of_v2(per_second)
    }
}

#[test]
fn fault_is_degraded_in_time_and_returns_after_its_repair() {
    let scored = POLICY.replace("degrade: {}", "degrade: { score: { qps: { full: 20 } } }");
    let late_and_failing = Answers {
        millis: 700,
        ..Answers::failing(0.03)
    };
    for (name, policy, fault, within) in [
        ("dead", POLICY, Answers::DEAD, 5),
        ("hanging", POLICY, Answers::HANGING, 8),
        ("5 % errors", POLICY, Answers::failing(0.05), 45),
        ("slow", POLICY, Answers::SLOW, 45),
        ("score", &scored, late_and_failing, 20),
    ] {
        for (seed, users) in SEEDS.zip([200, 1].into_iter().cycle()) {
            println!("{name}, seed {seed}");
            let v2 = Clients {
                users,
                ..Clients::of_v2(20.0)
            };
            let mut world = World::new(policy, seed, vec![Clients::of_v1(20.0), v2]).warm();
            world.v2 = fault;
            world.until(within, World::is_degraded);
            world.pass(55);
            world.v2 = Answers::WELL;
            world.pass(120);
            let back = world.second;
            world.pass(60);
            assert!(world.of("v2", back).all(|it| it.version == "v2"));
            assert_eq!(world.alerts(), ["v2 degraded", "v2 recovered"]);
        }
    }
}

#[test]
fn dead_version_loses_under_one_percent_after_the_move() {
    for (seed, fault) in SEEDS.zip([Answers::DEAD, Answers::HANGING].into_iter().cycle()) {
        for v2 in [Clients::of_v2(20.0), one_client(20.0)] {
            let mut world = World::new(POLICY, seed, vec![Clients::of_v1(20.0), v2]).warm();
            (world.v1, world.v2) = (Answers::failing(0.0), fault);
            world.until(8, World::is_degraded);
            let moved = world.second;
            world.pass(600);
            let lost = world.of("v2", moved).filter(|it| it.is_lost).count();
            assert!(
                (5..60).contains(&lost),
                "seed {seed}: tries lost {lost} of 12,000"
            );
            assert_eq!(world.alerts(), ["v2 degraded"]);
        }
    }
}

#[test]
fn restart_and_steady_errors_raise_no_alert() {
    let unguarded = POLICY.replace(", degrade_to: stable", "");
    for (policy, fault, seconds) in [(POLICY, Answers::DEAD, 8), (&unguarded, Answers::DEAD, 8)] {
        let clients = vec![Clients::of_v1(20.0), Clients::of_v2(20.0)];
        let mut world = World::new(policy, 2, clients);
        world.v1 = Answers::failing(0.03);
        world = world.warm();
        world.v2 = fault;
        world.pass(seconds);
        world.v2 = Answers::WELL;
        world.pass(90);
        assert_eq!(world.alerts(), [""; 0]);
        assert_eq!((world.stage(), world.health("v2")), (None, Health::Serving));
    }
}

#[test]
fn version_beyond_the_limit_from_its_start_is_not_moved() {
    for fault in [Answers::failing(0.04), Answers::SLOW] {
        let mut world = World::new(POLICY, 3, vec![Clients::of_v1(20.0), Clients::of_v2(20.0)]);
        world.v2 = fault;
        world.pass(900);
        assert!(world.is_beyond_limits());
        assert_eq!((world.moved(), world.alerts().len()), (0, 0));
        world.v2 = Answers::DEAD;
        world.until(5, World::is_degraded);
    }
}

#[test]
fn version_that_is_dead_from_its_start_is_moved_and_returns() {
    let mut world = World::new(POLICY, 4, vec![Clients::of_v1(20.0), Clients::of_v2(20.0)]);
    world.v2 = Answers::DEAD;
    world.until(6, World::is_degraded);
    world.v2 = Answers::WELL;
    world.until(60, |it| it.stage().is_none());
    world.pass(300);
    world.v2 = Answers::failing(0.05);
    world.until(45, World::is_degraded);
}

#[test]
fn silence_and_health_checks_are_not_recovery() {
    let mut world = World::usual(6);
    world.v2 = Answers::DEAD;
    world.until(5, World::is_degraded);
    world.v2 = Answers::WELL;
    let mut checks = Clients::of_v2(1.0);
    checks.headers.push(("user-agent", "kube-probe/1.30"));
    world.clients[1] = checks;
    world.pass(600);
    assert!(matches!(world.stage(), Some(Stage::Trying { .. })));
    assert_eq!(world.health("v2"), Health::Unknown);
    world.clients[1] = one_client(0.2);
    world.until(120, |it| it.stage().is_none());
}

#[test]
fn health_expires_without_requests() {
    let mut world = World::usual(7);
    world.oversight = ombre_release::health::Oversight::Kept;
    world.v2 = Answers::DEAD;
    world.until(5, |it| it.health("v2").failing().is_some());
    world.clients.clear();
    world.pass(62);
    assert_eq!(
        [world.health("v1"), world.health("v2")],
        [Health::Unknown; 2]
    );
}

#[test]
fn state_survives_an_absent_controller() {
    let mut world = World::usual(8);
    world.v2 = Answers::failing(0.05);
    world.until(45, World::is_degraded);
    world.v2 = Answers::DEAD;
    world.until(40, |it| matches!(it.stage(), Some(Stage::Trying { .. })));
    world.has_controller = false;
    let left = world.second;
    world.pass(600);
    let tried = world.of("v2", left).filter(|it| it.version == "v2").count();
    assert!(tried <= 2, "{tried} requests, and each worker may send one");
    world.v2 = Answers::WELL;
    world.restart_controller();
    world.until(180, |it| it.alerts() == ["v2 degraded", "v2 recovered"]);
    // Without its stored background, it would take a fault that is there at its start for the usual.
    world.v2 = Answers::failing(0.05);
    world.restart_controller();
    world.until(45, World::is_degraded);
}
