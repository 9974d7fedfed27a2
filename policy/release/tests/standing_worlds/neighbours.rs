//! The guard beside the stable version, bad clients, rules, testers and operators.

use ombre_language::decisions::ServiceDecisions;
use ombre_release::health::{Health, Oversight, Stage};

use super::world::{Answers, Clients, POLICY, World};

fn is_reverted(world: &World) -> bool {
    matches!(world.stage(), Some(Stage::Reverted(_)))
}

fn degraded(mut world: World) -> World {
    world.v2 = Answers::DEAD;
    world.until(5, World::is_degraded);
    world.seen.clear();
    world
}

#[test]
fn move_to_a_version_without_the_paths_is_taken_back() {
    for (fault, most_moved) in [
        (Answers::DEAD, 80),
        (Answers::failing(0.05), 25),
        (Answers::SLOW, 25),
    ] {
        let mut world = World::usual(1);
        (world.v2, world.v1_for_v2) = (fault, Some(Answers::NOT_FOUND));
        world.until(45, is_reverted);
        assert!(world.moved() < most_moved, "{} were moved", world.moved());
        assert_eq!(world.health("v1"), Health::Serving);
        world.pass(600);
        assert!(
            world.moved() < 5 * most_moved,
            "{} were moved",
            world.moved()
        );
        world.v2 = Answers::WELL;
        world.until(120, |it| it.alerts().len() > 1);
        assert_eq!(world.alerts(), ["v2 reverted", "v2 recovered"]);
    }
}

#[test]
fn refusals_that_the_version_usually_gives_do_not_end_a_move() {
    let usual = Answers {
        bad: 0.3,
        ..Answers::NOT_FOUND
    };
    let mut world = World::new(POLICY, 2, vec![Clients::of_v1(20.0), Clients::of_v2(20.0)]);
    (world.v2, world.v1_for_v2) = (usual, Some(usual));
    world = world.warm();
    world.v2 = Answers::failing(0.05);
    world.until(45, World::is_degraded);
    world.pass(600);
    assert_eq!(world.alerts(), ["v2 degraded"]);
}

#[test]
fn stable_version_without_traffic_gets_a_few_users_first() {
    let mut world = World::new(POLICY, 5, vec![Clients::of_v2(20.0)]).warm();
    world.v2 = Answers::DEAD;
    let seconds = world.until(5, |it| matches!(it.stage(), Some(Stage::Moving(_))));
    world.pass(1);
    assert!((1..10).contains(&world.moved()), "{} of 20", world.moved());
    world.until(4 - seconds, World::is_degraded);
}

#[test]
fn one_client_degrades_nothing_while_others_succeed() {
    for (seed, others) in (0..6).zip([20.0, 1.0, 0.05].into_iter().cycle()) {
        let mut world = World::new(
            POLICY,
            seed,
            vec![Clients::of_v1(5.0), Clients::of_v2(others)],
        )
        .warm();
        world.clients.push(Clients {
            name: "bot",
            users: 1,
            fails_at: &["v2"],
            ..Clients::of_v2(30.0)
        });
        world.pass(600);
        assert_eq!(
            (world.stage(), world.notices.len()),
            (None, 0),
            "seed {seed}"
        );
        world.v2 = Answers::DEAD;
        world.until((10.0 / others) as u64 + 5, |it| it.stage().is_some());
    }
}

#[test]
fn moved_response_is_not_stored_and_says_so() {
    let mut world = degraded(World::usual(6));
    world.pass(2);
    assert!(world.moved() > 20);
    for seen in world.of("v2", 0) {
        assert_eq!(seen.headers["x-ombre-cache-control"], "no-store");
        assert!(seen.headers["x-ombre-decision"].ends_with("version=v1;reason=accept;degraded=v2"));
    }
    let mut own = world.of("v1", 0);
    assert!(own.all(|it| !it.headers.contains_key("x-ombre-cache-control")));
}

#[test]
fn rule_and_tester_still_reach_the_degraded_version() {
    let rule = "    rules: [{ audience: { header: x-app, is: new }, never: v1, version: v2 }]\n";
    let with = |name, headers: &[_]| {
        let mut clients = Clients::of_v2(5.0);
        clients.headers.extend(headers);
        Clients { name, ..clients }
    };
    let clients = vec![
        Clients::of_v1(20.0),
        Clients::of_v2(20.0),
        with("kept", &[("x-app", "new")]),
        with(
            "tester",
            &[("x-stage", "v2"), ("x-stage-token", "sesame-sesame")],
        ),
    ];
    let mut world = degraded(World::new(&format!("{POLICY}{rule}"), 7, clients).warm());
    world.pass(3);
    for clients in ["kept", "tester"] {
        let mut seen = world.of(clients, 0).peekable();
        assert!(
            seen.peek().is_some() && seen.all(|it| it.version == "v2"),
            "{clients}"
        );
    }
    assert!(world.moved() > 20);
}

#[test]
fn freeze_wins_over_a_takeover() {
    let writes = Clients {
        name: "writes",
        method: "POST",
        ..Clients::of_v2(10.0)
    };
    for (frozen, serving) in [("v2", ""), ("v1", "v2")] {
        let mut world = degraded(World::usual(8));
        world.clients.push(writes.clone());
        world.decide(ServiceDecisions {
            frozen: [(frozen.to_owned(), 5.into())].into(),
            ..ServiceDecisions::default()
        });
        world.pass(2);
        assert!(world.of("writes", 0).count() > 5 && world.moved() > 20);
        assert!(
            world.of("writes", 0).all(|it| it.version == serving),
            "{frozen}"
        );
    }
}

#[test]
fn operator_keeps_a_failing_version_serving() {
    let mut world = degraded(World::usual(9));
    world.oversight = Oversight::Kept;
    world.pass(1);
    world.seen.clear();
    world.pass(60);
    assert_eq!(
        (world.moved(), world.alerts()),
        (0, vec!["v2 failing".to_owned()])
    );
    world.oversight = Oversight::Own;
    world.until(2, World::is_degraded);
}
