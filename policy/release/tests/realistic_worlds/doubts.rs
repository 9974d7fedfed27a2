//! Faults that the totals of one window do not show: baselines, tests, shapes and parts of the traffic.

use ombre_plan::share::Share;
use ombre_release::finding::{Check, Scope};
use ombre_release::machine::{Cause, Command, Phase, TestVerdict};
use ombre_release::samples::Content;
use ombre_release::triggers::Trigger;

use super::*;

const DIFFERS: End = Held(Concern::Difference);

/// A quick ramp from the first of these steps, with current filters.
fn ramp(seed: u64, steps: &[u8], clients: &[Clients]) -> World {
    let mut world = World::new(seed, steps[0], clients);
    world.spec.rules.steps = steps.iter().copied().map(Share::whole_percent).collect();
    world.spec.rules.hold = Millis::from_secs(10);
    world.diverts = true;
    world
}

fn quick(world: World) -> World {
    let mut world = World {
        diverts: true,
        ..world
    };
    world.spec.rules.hold = Millis::from_secs(10);
    world
}

/// A healthy ramp that has just reached this share.
fn at_step(seed: u64, steps: &[u8], share: f64) -> World {
    let mut world = ramp(seed, steps, &[CROWD]);
    assert!(world.until(3600, |world| world.share() == share).is_some());
    world
}

fn verdicts(world: &World) -> Vec<TestVerdict> {
    let tests = world.member().release.tests.iter();
    tests
        .filter_map(|test| Some(test.result?.verdict))
        .collect()
}

fn found(world: &World) -> Vec<(Check, Scope)> {
    let findings = world
        .member()
        .judgement
        .iter()
        .flat_map(|judgement| &judgement.findings);
    let findings = findings.filter(|finding| finding.holds());
    findings
        .map(|finding| (finding.check, finding.scope.clone()))
        .collect()
}

#[test]
fn shape_of_responses_is_compared() {
    let sized = |size| crowd(Answers { size, ..WELL }, WELL);
    let json = Answers {
        content: Content::Json,
        ..WELL
    };
    let polls = bot(0, 60.0, Answers { size: 0, ..WELL });
    let cases = [
        ("empty pages", 50, sized(0), FailedBack),
        ("empty pages at a low share", 5, sized(0), FailedBack),
        ("stubs", 50, sized(7), DIFFERS),
        ("huge pages", 50, sized(22), DIFFERS),
        ("another type", 50, crowd(json, WELL), DIFFERS),
        ("a third more", 50, sized(16), Promoted),
        ("better compression", 50, sized(13), Promoted),
        ("one user polls", 50, vec![CROWD, polls], Promoted),
    ];
    check(cases, quick);
}

#[test]
fn clients_that_stop_calling_hold_the_ramp() {
    let calling = |calls| crowd(Answers { calls, ..WELL }, WELL);
    let heavy = |from| vec![CROWD, Clients::unit(0, from, 400.0, [WELL; 2])];
    let cases = [
        ("apps stop", 50, calling(0.3), DIFFERS),
        ("a heavy user of the candidate", 50, heavy(1.0), Promoted),
        (
            "a heavy user of the stable version",
            50,
            heavy(100.0),
            Promoted,
        ),
    ];
    check(cases, quick);
}

#[test]
fn refusals_after_the_last_step_fail_back() {
    let faults = [
        ending(Ending::Forbidden, 1.0),
        ending(NotFound, 1.0),
        ending(Ending::TooMany, 0.38),
    ];
    for (seed, fault) in seeds(0..3).flat_map(|seed| faults.map(|fault| (seed, fault))) {
        for (after, restarts) in [(0, false), (3, true), (900, false), (900, true)] {
            let mut world = at_step(seed, &[50, 100], 100.0);
            world.run(after).clients()[0].answers[0] = fault;
            if restarts {
                world.start();
            }
            let name = format!("{:?} after {after} s, seed {seed}", fault.fault);
            assert!(
                world.until(100, |world| world.share() == 0.0).is_some(),
                "{name}"
            );
            assert_eq!(world.run(100).share(), 0.0, "{name}");
        }
    }
}

#[test]
fn worse_last_step_is_not_promoted() {
    for (seed, restarts) in seeds(0..3).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut world = at_step(seed, &[50, 100], 100.0);
        world.run(4).clients()[0].answers[0] = taking(500);
        if restarts {
            world.start();
        }
        assert!(!world.run(900).member().release.promoted, "seed {seed}");
        assert!(found(&world).contains(&(Check::Baseline, Scope::All)));
        assert!(
            world
                .command(Command::Accept)
                .run(60)
                .member()
                .release
                .promoted
        );

        let mut world = at_step(seed, &[50, 100], 100.0);
        world.clients()[0].answers[0].size = 0;
        assert_eq!(end(&mut world, 120), FailedBack, "empty, seed {seed}");
    }
}

/// Runs a world in which both versions answer like this while the candidate has at least `from` percent.
fn overloaded(world: &mut World, from: f64, fault: Answers, seconds: u64) {
    for _ in 0..seconds {
        world.clients()[0].answers = [if world.share() >= from { fault } else { WELL }; 2];
        world.run(1);
    }
}

#[test]
fn step_that_hurts_both_versions_is_taken_back() {
    let faults = [
        failing(0.22),
        failing(0.9),
        taking(2000),
        ending(Ending::TooMany, 0.3),
    ];
    for (seed, fault) in seeds(0..3).flat_map(|seed| faults.map(|fault| (seed, fault))) {
        for from in [50.0, 100.0] {
            let mut world = at_step(seed, &[10, 50, 100], from);
            overloaded(&mut world, from, fault, 120);
            let release = &world.member().release;
            let name = format!("{fault:?} from {from} %, seed {seed}: {release:?}");
            assert_eq!((world.share(), release.trips.len()), (0.0, 1), "{name}");
        }
    }
}

#[test]
fn unrelated_fault_after_a_step_counts_no_trip() {
    for seed in seeds(0..6) {
        let mut world = at_step(seed, &[10, 60, 100], 60.0);
        world.clients()[0].answers = [failing(0.3); 2];
        world.run(900);
        assert_eq!((world.share(), world.lowest), (60.0, 10.0), "seed {seed}");
        assert_eq!(verdicts(&world), [TestVerdict::Unchanged], "seed {seed}");
        assert_eq!(world.member().release.trips, []);
        world.clients()[0].answers = [WELL; 2];
        assert!(world.run(900).member().release.promoted, "seed {seed}");
    }
}

#[test]
fn shared_fault_with_all_users_trips_nothing_and_excuses_nothing_later() {
    for fault in [failing(0.2), taking(2000), ending(Ending::TooMany, 0.4)] {
        let mut world = at_step(1, &[50, 100], 100.0);
        world.run(600).clients()[0].answers = [fault; 2];
        world.run(200).clients()[0].answers = [WELL; 2];
        let release = &world.run(900).member().release;
        assert_eq!(
            (release.phase.share(), release.trips.len()),
            (Share::FULL, 0),
            "{fault:?}"
        );
        world.clients()[0].answers[0] = fault;
        assert!(
            world.until(90, |world| world.share() == 0.0).is_some(),
            "{fault:?}"
        );
    }
}

/// A release at `share` with few requests, after an hour over this background of errors.
fn quiet_service(seed: u64, share: u8, rate: f64, usual: Answers) -> World {
    let mut world = ramp(seed, &[50, 100], &[Clients::crowd(rate, [usual; 2])]).manual();
    world.run(1800).set_weight(share).run(1800);
    world
}

/// Gives both versions a fault for some seconds, and then their usual answers for ten minutes.
fn after_shared_fault(world: &mut World, fault: Answers, seconds: u64) -> (f64, usize) {
    let usual = std::mem::replace(&mut world.clients()[0].answers, [fault; 2]);
    world.run(seconds).clients()[0].answers = usual;
    (world.run(600).share(), world.member().release.trips.len())
}

#[test]
fn shared_fault_that_ends_during_a_probe_trips_nothing() {
    for fault in [failing(1.0), failing(0.5), taking(2000)] {
        for seed in seeds(0..2) {
            let mut world = quiet_service(seed, 100, 0.5, WELL);
            for seconds in (30..150).step_by(7) {
                let found = after_shared_fault(&mut world, fault, seconds);
                assert_eq!(
                    found,
                    (100.0, 0),
                    "{fault:?} for {seconds} s, seed {seed}: {:?}",
                    world.member().release
                );
            }
        }
    }
}

#[test]
fn route_is_not_blamed_for_a_past_fault_of_both_versions() {
    for seed in seeds(0..3) {
        let clients = [Clients::crowd(20.0, [ending(Ending::Retried, 0.03); 2])];
        let mut world = ramp(seed, &[5], &clients);
        let found = after_shared_fault(world.run(900), failing(1.0), 500);
        assert_eq!((found, verdicts(&world)), ((5.0, 0), vec![]), "seed {seed}");
    }
}

#[test]
fn edit_of_the_policy_keeps_the_background() {
    let mut world = quiet_service(1, 100, 100.0, ending(Ending::Retried, 0.03));
    world.spec.settings.guards.trips_per_day += 1;
    world.edit();
    assert_eq!(world.until(300, |world| world.share() < 100.0), None);
    assert_eq!(world.member().release.phase.name(), PhaseName::Stable);
}

#[test]
fn nothing_is_tested_against_an_operator_or_a_sync_log() {
    let cases: [fn(&mut World); 4] = [
        |world| _ = world.set_weight(60),
        |world| _ = world.command(Command::Unguard(Millis::from_secs(3600))),
        |world| {
            world.spec.rules.sync_log = true;
            world.start();
        },
        |world| {
            world.spec.settings.disabled = vec![Check::Test];
            world.start();
        },
    ];
    for (number, forbid) in cases.into_iter().enumerate() {
        let mut world = at_step(1, &[10, 60, 100], 60.0);
        forbid(&mut world);
        world.lowest = 60.0;
        overloaded(&mut world, 60.0, failing(0.3), 300);
        assert_eq!(
            (world.lowest, verdicts(&world)),
            (60.0, vec![]),
            "case {number}"
        );
    }
}

#[test]
fn background_of_errors_hides_and_holds_nothing() {
    let retried = |fraction| ending(Ending::Retried, fraction);
    let cookieless = Clients {
        minted: true,
        ..Clients::crowd(11.0, [failing(1.0); 2])
    };
    let with_bot = |candidate| vec![Clients::crowd(100.0, [candidate, WELL]), cookieless];
    let cases = [
        ("retries", 50, crowd(retried(0.03), retried(0.03)), Promoted),
        (
            "many retries",
            10,
            crowd(retried(0.1), retried(0.1)),
            Promoted,
        ),
        (
            "twice the retries",
            50,
            crowd(retried(0.07), retried(0.03)),
            FailedBack,
        ),
        ("a bot without cookies", 50, with_bot(WELL), Promoted),
        (
            "which hides no fault",
            50,
            with_bot(failing(0.03)),
            FailedBack,
        ),
    ];
    check(cases, quick);
    let mut world = ramp(1, &[50, 100], &crowd(retried(0.13), retried(0.1)));
    assert!(world.run(900).share() <= 50.0);
}

#[test]
fn tail_and_envoy_hold_the_ramp() {
    let tail = Answers {
        streams: 0.03,
        stream_millis: 600,
        ..WELL
    };
    let behind = |envoy, rate, candidate| Clients {
        envoy: Some(envoy),
        ..Clients::crowd(rate, [candidate, WELL])
    };
    let two = |small| vec![behind("large", 116.0, WELL), behind("small", 3.6, small)];
    let cases = [
        ("a tail", 50, crowd(tail, WELL), DIFFERS),
        ("the same tail", 50, crowd(tail, tail), Promoted),
        ("equal Envoys", 50, two(WELL), Promoted),
        ("slow behind one Envoy", 50, two(taking(600)), DIFFERS),
    ];
    check(cases, quick);
    let found = found(ramp(1, &[50, 100], &two(taking(600))).run(120));
    for scope in [
        Scope::Envoy("small".to_owned()),
        Scope::Zone("zone-of-small".to_owned()),
    ] {
        assert!(found.contains(&(Check::Tail, scope)), "{found:?}");
    }
}

#[test]
fn accepted_difference_holds_nothing_and_hides_no_fault() {
    let json = Answers {
        content: Content::Json,
        ..WELL
    };
    for candidate in [json, taking(100), ending(NotFound, 0.1)] {
        let mut world = ramp(1, &[25, 50, 100], &crowd(candidate, WELL));
        assert_eq!(world.run(300).share(), 25.0, "{candidate:?}");
        world.command(Command::Accept).start();
        assert!(
            world.run(600).member().release.promoted,
            "{candidate:?}: {:?}",
            world.member().judgement
        );
        world.clients()[0].answers[0] = failing(1.0);
        assert!(world.until(10, |world| world.share() == 0.0).is_some());
    }
    let mut world = ramp(1, &[50, 100], &crowd(json, WELL));
    world.spec.settings.disabled = vec![Check::Shape];
    assert_eq!(end(&mut world, 600), Promoted);
}

#[test]
fn victims_are_served_by_the_stable_version() {
    let tenant = |number, from, answers| Clients::unit(number, from, 40.0, answers);
    let tenants = vec![
        tenant(0, 1.0, [failing(1.0), WELL]),
        tenant(1, 1.0, [WELL; 2]),
        tenant(2, 100.0, [WELL; 2]),
    ];
    let loops = [ending(Ending::Redirect, 1.0), WELL];
    let login = vec![CROWD, Clients::crowd(1.0, loops).on("login")];
    for (name, clients) in [("a tenant", tenants), ("a login page", login)] {
        for seed in seeds(0..3) {
            let mut world = ramp(seed, &[50, 100], &clients);
            assert_eq!(end(&mut world, 90), FailedBack, "{name}, seed {seed}");
            assert_eq!(
                verdicts(&world),
                [TestVerdict::Helped],
                "{name}, seed {seed}"
            );
            let cause = Cause::Trigger(Trigger::Test);
            assert!(
                matches!(world.member().release.phase, Phase::FailedBack { cause: found, .. } if found == cause)
            );
        }
    }
}

#[test]
fn redirect_loop_on_a_catch_all_route_is_found() {
    for (stable, fails_back) in [(WELL, true), (ending(Ending::Redirect, 1.0), false)] {
        let mut world = ramp(1, &[50, 100], &[CROWD, CROWD]);
        let answers = [ending(Ending::Redirect, 1.0), stable];
        // Each second another visitor follows twenty redirects.
        let has_failed_back = (0..90).any(|second| {
            let from = [1.0, 100.0][second as usize % 2];
            world.clients()[1] = Clients::unit(second, from, 20.0, answers);
            world.run(1).share() == 0.0
        });
        assert_eq!(
            has_failed_back,
            fails_back,
            "{:?}",
            world.member().judgement
        );
    }
}

#[test]
fn tests_of_bots_are_bounded_and_move_nobody_else() {
    let mut world = ramp(1, &[50, 100], &[CROWD, CROWD]);
    for number in 0..12 {
        world.clients()[1] = bot(number, 5.0, failing(1.0));
        world.run(400);
    }
    assert_eq!(verdicts(&world), [TestVerdict::Unchanged; 6]);
    assert_eq!((world.share(), world.lowest), (50.0, 50.0));
}

#[test]
fn fault_that_follows_its_users_is_excused_once() {
    let stays = Clients::unit(99, 100.0, 100.0, [WELL; 2]);
    let mut world = World::new(1, 5, &[stays, bot(0, 0.0, WELL)]);
    let trips = [0, 1].map(|number| {
        assert!(world.until(900, |world| world.share() > 0.0).is_some());
        world.clients()[1] = Clients::unit(number, 1.0, 10.0, [failing(1.0); 2]);
        assert!(world.until(60, |world| world.share() == 0.0).is_some());
        world.run(30).member().release.trips.len()
    });
    assert_eq!(trips, [0, 1]);
}

#[test]
fn cool_down_waits_for_every_envoy() {
    let mut world = World::new(1, 50, &crowd(failing(1.0), WELL));
    assert_eq!(end(&mut world, 60), FailedBack);
    world.clients()[0].answers[0] = WELL;
    world.unseen = 1;
    assert_eq!(world.until(900, |world| world.share() > 0.0), None);
    world.unseen = 0;
    assert_eq!(world.run(10).share(), 50.0);
}
