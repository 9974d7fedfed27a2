//! The whole loop with the traffic that services really get: users by Zipf's law, bots, large tenants, slow answers and
//! streams, reported within the limits of the filter.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

mod doubts;
mod healthy;
mod routing;
mod traffic;
mod world;

use std::ops::Range;

use ombre_release::breaker::Circuit;
use ombre_release::duration::Millis;
use ombre_release::evidence::{Concern, Precedent, Side, Symptom};
use ombre_release::judge::Assessment;
use ombre_release::machine::{Alert, PhaseName};
use ombre_release::samples::Ending::{self, Abandoned, NotFound, ServerError};

use crate::random::Random;
use End::{FailedBack, Held, Promoted, Waits};
use traffic::{Answers, Clients, Traffic, WELL, ending, failing, taking};
use world::World;

/// What becomes of a release.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    /// It has all users, has never lost any, and has called nobody.
    Promoted,
    /// It has its first share, and has called nobody.
    Waits,
    /// It has its first share, and has called a person for this.
    Held(Concern),
    FailedBack,
    Other,
}

const CROWD: Clients = Clients::crowd(100.0, [WELL; 2]);

/// The cases that a deadline decides otherwise: it needs successful requests, and no latencies.
const WITH_DEADLINE: [(&str, End); 2] = [
    ("streams that clients end", FailedBack),
    ("only the candidate has no latencies", Promoted),
];

/// A unit that has the candidate at every share, and gets the same answers from both versions.
const fn bot(number: u32, rate: f64, answers: Answers) -> Clients {
    Clients::unit(number, 1.0, rate, [answers; 2])
}

/// The seeds of each case. `OMBRE_SEEDS=20..40` tries others.
pub(crate) fn seeds(usual: Range<u64>) -> Range<u64> {
    let given = std::env::var("OMBRE_SEEDS").unwrap_or_default();
    let bound = |text: &str| text.parse().expect("a number");
    given
        .split_once("..")
        .map_or(usual, |(from, to)| bound(from)..bound(to))
}

fn end(world: &mut World, seconds: u64) -> End {
    let first = world.spec.rules.weight.as_percent();
    let has_ended = |it: &World| it.share() == 0.0 || first < 100.0 && it.member().release.promoted;
    world.until(seconds, has_ended);
    match (world.share(), world.alerts.as_slice()) {
        (0.0, _) => FailedBack,
        _ if world.lowest < first => End::Other,
        (share, [Alert::Concern(concern)]) if share == first => Held(*concern),
        (100.0, []) if world.member().release.promoted => Promoted,
        (share, []) if share == first => Waits,
        _ => End::Other,
    }
}

/// Whether a job with a deadline ends, with a verdict that agrees with what happens without one. A deadline decides where
/// another policy waits.
fn ends_with_deadline(world: &mut World, without: End) -> bool {
    let has_ended =
        |it: &World| it.is_finished() || it.share() == 0.0 || it.member().release.record.stalled;
    world.until(900, has_ended).is_some()
        && match without {
            Promoted => world.is_finished(),
            FailedBack => world.share() == 0.0,
            Held(Concern::Users) => true,
            _ => !world.is_finished(),
        }
}

/// Checks what becomes of each world in ten minutes, also with the README's policy. A ramp may take an hour.
fn check<'a>(
    cases: impl IntoIterator<Item = (&'a str, u8, Vec<Clients>, End)>,
    set_up: impl Fn(World) -> World,
) {
    let mut wrong = Vec::new();
    for (name, weight, clients, expected) in cases {
        for seed in seeds(0..2) {
            let mut world = set_up(World::new(seed, weight, &clients));
            let found = end(&mut world, if expected == Promoted { 3600 } else { 600 });
            if found != expected {
                let (second, share, alerts) = (world.second, world.share(), &world.alerts);
                wrong.push(format!(
                    "{name}, seed {seed}: {found:?} at {share} % after {second} s, {alerts:?}, {:?}", world.member().judgement
                ));
            }
            let mut world = set_up(World::new(seed, weight, &clients)).with_deadline();
            let exception = WITH_DEADLINE.iter().find(|(case, _)| *case == name);
            if !ends_with_deadline(&mut world, exception.map_or(expected, |(_, end)| *end)) {
                let findings = world.member().judgement.as_ref().map(|it| &it.findings);
                wrong.push(format!(
                    "{name}, seed {seed}, with a deadline: {} % after {} s, {findings:?}",
                    world.share(),
                    world.second
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn crowd(candidate: Answers, stable: Answers) -> Vec<Clients> {
    vec![Clients::crowd(100.0, [candidate, stable])]
}

#[test]
fn answers_that_do_not_end_fail_the_candidate_back() {
    let gone = |fraction| ending(Abandoned, fraction);
    let cases = [
        ("a fifth hangs", 50, crowd(gone(0.2), WELL), FailedBack),
        ("a few hang", 50, crowd(gone(0.03), WELL), FailedBack),
        ("all hang", 5, crowd(gone(1.0), WELL), FailedBack),
        (
            "all hang, with all users",
            100,
            crowd(gone(1.0), WELL),
            FailedBack,
        ),
        (
            "impatient clients",
            50,
            crowd(gone(0.4), gone(0.1)),
            FailedBack,
        ),
        (
            "cut off",
            50,
            crowd(ending(Ending::Broken, 0.3), WELL),
            FailedBack,
        ),
        (
            "timed out",
            10,
            crowd(ending(Ending::TimedOut, 0.05), WELL),
            FailedBack,
        ),
        (
            "equal impatience",
            50,
            crowd(gone(0.2), gone(0.2)),
            Promoted,
        ),
        (
            "equal impatience at a low share",
            10,
            crowd(gone(0.6), gone(0.6)),
            Promoted,
        ),
        (
            "streams that clients end",
            50,
            crowd(gone(1.0), gone(1.0)),
            Promoted,
        ),
        (
            "the stable version hangs",
            50,
            crowd(WELL, gone(0.2)),
            Promoted,
        ),
    ];
    check(cases, |world| world);
}

#[test]
fn failures_are_counted_by_kind() {
    for kind in [Ending::Unreachable, Ending::Broken, Abandoned] {
        let mut world = World::new(1, 50, &crowd(ending(kind, 0.3), WELL));
        assert!(
            world.until(60, |it| it.share() < 50.0).is_some(),
            "{kind:?}"
        );
        let breakdown = world.breakdown();
        assert!(breakdown.failures.candidate[&kind] > 200, "{breakdown:?}");
        assert!(!breakdown.failures.stable.contains_key(&kind));
        assert_eq!(breakdown.hangs.candidate, kind == Abandoned);
    }
}

#[test]
fn latency_is_judged_against_the_stable_version() {
    let streams = |streams| Answers { streams, ..WELL };
    let sockets = Answers {
        millis: None,
        ..WELL
    };
    let times = |candidate, stable| crowd(taking(candidate), taking(stable));
    for has_outcomes in [true, false] {
        let cases = [
            ("equally slow", 50, times(2000, 2000), Promoted),
            (
                "equally slow at a low share",
                10,
                times(5000, 5000),
                Promoted,
            ),
            ("equal, around the limit", 50, times(800, 800), Promoted),
            ("slow, and a little slower", 50, times(2200, 2000), Promoted),
            ("slow, and faster", 50, times(2000, 6000), Promoted),
            (
                "a tenth are streams",
                50,
                crowd(streams(0.1), streams(0.1)),
                Promoted,
            ),
            (
                "more take long",
                50,
                crowd(streams(0.4), streams(0.1)),
                FailedBack,
            ),
            ("three times as slow", 50, times(6000, 2000), FailedBack),
            (
                "three times as slow at a low share",
                5,
                times(6000, 2000),
                FailedBack,
            ),
            ("over the limit", 50, times(1200, 300), FailedBack),
            ("slower under the limit", 50, times(60, 20), Waits),
            ("much slower under the limit", 50, times(300, 100), Waits),
            ("slower by little", 50, times(3, 1), Promoted),
            ("only sockets", 50, crowd(sockets, sockets), Promoted),
            (
                "only the candidate has no latencies",
                50,
                crowd(sockets, WELL),
                Waits,
            ),
        ];
        check(cases, |world| world.reported(has_outcomes));
    }
    check(
        [("a limit between buckets", 50, times(7900, 4300), FailedBack)],
        |mut world| {
            world.spec.settings.limits.latency = Millis::from_secs(6);
            world
        },
    );
}

#[test]
fn slow_service_keeps_all_users_until_it_gets_slower() {
    let mut world = World::new(1, 50, &crowd(taking(2000), taking(2000)));
    assert_eq!(end(&mut world, 900), Promoted);
    assert_eq!((world.run(600).share(), &*world.alerts), (100.0, &[][..]));
    world.clients()[0].answers[0] = taking(6000);
    assert!(world.until(90, |it| it.share() == 0.0).is_some());
    assert_eq!(world.run(200).share(), 0.0);
}

#[test]
fn one_user_does_not_decide() {
    let missing = ending(NotFound, 1.0);
    let with = |bots: &[Clients]| [&[CROWD], bots].concat();
    let at_stable = |rate, answers| Clients::unit(0, 100.0, rate, [answers; 2]);
    let behind = |bot| vec![Clients::crowd(100.0, [failing(0.03), WELL]), bot];
    let three = [0, 1, 2].map(|number| bot(number, 5.0, failing(1.0)));
    let many: Vec<_> = (0..8).map(|it| bot(it, 0.5, failing(1.0))).collect();
    let users = Held(Concern::Users);
    let cases = [
        ("a missing page", 5, with(&[bot(0, 5.0, missing)]), Promoted),
        (
            "a flood of 429",
            5,
            with(&[bot(0, 500.0, ending(Ending::TooMany, 1.0))]),
            Promoted,
        ),
        (
            "a redirect loop",
            5,
            with(&[bot(0, 10.0, ending(Ending::Redirect, 1.0))]),
            Promoted,
        ),
        (
            "server errors",
            5,
            with(&[bot(0, 1.0, failing(1.0))]),
            users,
        ),
        (
            "rare server errors",
            5,
            with(&[bot(0, 0.1, failing(1.0))]),
            users,
        ),
        (
            "a flood of server errors",
            5,
            with(&[bot(0, 200.0, failing(1.0))]),
            users,
        ),
        (
            "some server errors",
            5,
            with(&[bot(0, 5.0, failing(0.3))]),
            users,
        ),
        (
            "an impatient one",
            5,
            with(&[bot(0, 5.0, ending(Abandoned, 1.0))]),
            users,
        ),
        (
            "slow exports",
            5,
            with(&[bot(0, 10.0, taking(3000))]),
            users,
        ),
        ("three bots", 5, with(&three), users),
        ("many users fail", 50, with(&many), FailedBack),
        (
            "a bot at the stable version",
            50,
            with(&[at_stable(5.0, failing(1.0))]),
            Promoted,
        ),
        (
            "which excuses no errors",
            50,
            behind(at_stable(5.0, failing(1.0))),
            FailedBack,
        ),
        (
            "and stops no fail-back",
            50,
            behind(at_stable(500.0, failing(1.0))),
            FailedBack,
        ),
        (
            "a bot hides no fault",
            50,
            behind(bot(0, 5.0, failing(1.0))),
            FailedBack,
        ),
    ];
    check(cases, |world| world);
    let cases = [
        (
            "a missing page, ten Envoys",
            5,
            with(&[bot(0, 5.0, missing)]),
            Promoted,
        ),
        (
            "server errors, ten Envoys",
            5,
            with(&[bot(0, 1.0, failing(1.0))]),
            users,
        ),
    ];
    check(cases, |mut world| {
        world.services[0].envoys = 10;
        world
    });
}

/// At little traffic a few errors are a breach, and too few to make their user an outlier.
#[test]
fn repeated_errors_of_a_few_users_prove_nothing() {
    for seed in seeds(0..20) {
        let faint = (0..3).map(|number| bot(number, 0.05, failing(0.3)));
        let clients: Vec<_> = faint.chain([Clients::crowd(1.0, [WELL; 2])]).collect();
        let mut world = World::new(seed, 25, &clients[3..]).manual();
        *world.run(1800).clients() = clients;
        assert_eq!(world.run(900).lowest, 25.0, "seed {seed}");
    }
}

#[test]
fn large_tenant_is_not_forgotten() {
    let tenant = |from, rate, candidate| Clients::unit(0, from, rate, [candidate, WELL]);
    let cases = [
        (
            "it is well",
            10,
            vec![CROWD, tenant(50.0, 300.0, WELL)],
            Promoted,
        ),
        (
            "it fails",
            10,
            vec![CROWD, tenant(1.0, 300.0, failing(1.0))],
            Held(Concern::Users),
        ),
        (
            "it fails, and was well",
            25,
            vec![CROWD, tenant(50.0, 300.0, failing(1.0))],
            FailedBack,
        ),
        (
            "a part fails, and was well",
            10,
            vec![CROWD, tenant(50.0, 20.0, failing(0.1))],
            FailedBack,
        ),
        (
            "it is alone and fails",
            10,
            vec![tenant(1.0, 100.0, failing(1.0))],
            FailedBack,
        ),
        (
            "it is alone and a part fails",
            10,
            vec![tenant(1.0, 3.0, failing(0.1))],
            FailedBack,
        ),
    ];
    check(cases, |world| world);
}

#[test]
fn pace_of_one_user_does_not_decide() {
    let slow = Clients::crowd(100.0, [taking(2000); 2]);
    let slower = Clients::crowd(100.0, [taking(6000), taking(2000)]);
    let probe = |from| Clients::unit(0, from, 300.0, [taking(2); 2]);
    let tenant = |from, millis: [u64; 2]| Clients::unit(0, from, 100.0, millis.map(taking));
    let cases = [
        (
            "a fast bot at the stable version",
            50,
            vec![slow, probe(100.0)],
            Promoted,
        ),
        (
            "a fast bot hides nothing",
            50,
            vec![slower, probe(1.0)],
            FailedBack,
        ),
        (
            "a heavy tenant",
            10,
            vec![slow, tenant(1.0, [6000; 2])],
            Held(Concern::Users),
        ),
        (
            "it was as heavy",
            10,
            vec![slow, tenant(50.0, [6000; 2])],
            Promoted,
        ),
        (
            "it was faster",
            10,
            vec![slow, tenant(50.0, [6000, 2000])],
            FailedBack,
        ),
        (
            "all are slower",
            50,
            vec![slower, tenant(1.0, [6000, 2000])],
            FailedBack,
        ),
    ];
    check(cases, |world| world);
}

#[test]
fn outage_is_no_outlier_among_few_users() {
    for (users, rate, limit) in [(1, 100.0, 2), (1, 1.0, 30), (2, 50.0, 2), (3, 1.0, 30)] {
        for seed in seeds(0..4) {
            let clients: Vec<_> = (0..users).map(|it| bot(it, rate, WELL)).collect();
            let mut world = World::new(seed, 50, &clients).manual();
            let clients = world.run(200).clients();
            clients
                .iter_mut()
                .for_each(|it| it.answers[0] = failing(1.0));
            let took = world.until(limit, |it| it.share() == 0.0);
            assert!(took.is_some(), "{users} at {rate}/s, seed {seed}");
        }
    }
}

#[test]
fn user_who_failed_alike_on_stable_holds_nothing() {
    let clients = [CROWD, Clients::unit(0, 50.0, 5.0, [failing(1.0); 2])];
    let mut world = World::new(1, 25, &clients);
    assert_eq!(end(&mut world, 3600), Promoted);
    let outliers = &world.breakdown().outliers;
    let found = outliers
        .iter()
        .map(|it| (it.version, it.symptom, it.on_other_version, it.set_aside));
    let expected = (Side::Candidate, Symptom::Failed, Precedent::Alike, true);
    assert_eq!(found.take(1).collect::<Vec<_>>(), [expected]);
}

#[test]
fn fault_that_follows_its_users_counts_no_trip() {
    let others = Clients::pinned(1, 100.0, WELL);
    for (name, candidate, stable, trips) in [
        ("server errors follow", failing(1.0), failing(1.0), 0),
        (
            "missing pages follow",
            ending(NotFound, 1.0),
            ending(NotFound, 1.0),
            0,
        ),
        ("they end", failing(1.0), WELL, 1),
    ] {
        // It is the candidate's only user, so that it is not set aside.
        let stays = Clients::unit(1, 100.0, 100.0, [WELL; 2]);
        let clients = [
            others,
            stays,
            Clients::unit(0, 1.0, 10.0, [candidate, stable]),
        ];
        let mut world = World::new(1, 5, &clients);
        world.spec.rules.guards.trips_per_day = 1;
        assert_eq!(end(&mut world, 60), FailedBack, "{name}");
        let release = &world.run(30).member().release;
        let found = (
            release.trips.len(),
            release.locked.is_some(),
            release.is_acquitted(),
        );
        assert_eq!(found, (trips, trips == 1, trips == 0), "{name}");
        // The next attempt knows the user.
        assert_eq!(world.run(600).share() > 0.0, trips == 0, "{name}");
    }
}

#[test]
fn bot_that_follows_does_not_excuse_a_real_fault() {
    let clients = [
        Clients::crowd(100.0, [failing(0.05), WELL]),
        bot(0, 20.0, failing(1.0)),
    ];
    let mut world = World::new(1, 50, &clients);
    assert_eq!(end(&mut world, 90), FailedBack);
    let release = &world.run(120).member().release;
    assert_eq!(
        (release.phase.name(), release.trips.len()),
        (PhaseName::FailedBack, 1)
    );
}

#[test]
fn like_is_compared_with_like() {
    let pages = Clients::crowd(60.0, [taking(300); 2]);
    let faulty = Clients::crowd(100.0, [failing(0.03), WELL]);
    let testers = |rate, answers| Clients::pinned(0, rate, answers);
    let cases = [
        (
            "fast pages without a unit",
            75,
            vec![pages, Clients::pinned(1, 50.0, WELL)],
            Promoted,
        ),
        (
            "errors without a unit",
            50,
            vec![faulty, Clients::pinned(1, 50.0, failing(0.1))],
            FailedBack,
        ),
        (
            "testers look for missing pages",
            50,
            vec![CROWD, testers(50.0, ending(NotFound, 1.0))],
            Promoted,
        ),
        (
            "testers hide no fault",
            50,
            vec![faulty, testers(1000.0, WELL)],
            FailedBack,
        ),
        (
            "testers show an outage",
            1,
            vec![CROWD, testers(100.0, failing(1.0))],
            FailedBack,
        ),
        ("only testers", 50, vec![testers(50.0, WELL)], Promoted),
        (
            "only testers, who meet errors",
            50,
            vec![testers(50.0, failing(0.05))],
            FailedBack,
        ),
    ];
    check(cases, |world| world);
}

#[test]
fn outage_of_requests_that_choose_their_version_is_rolled_back_at_once() {
    let mut world = World::new(1, 10, &[CROWD]).with_deadline();
    world
        .run(10)
        .clients()
        .push(Clients::pinned(0, 100.0, failing(1.0)));
    assert_eq!(world.run(5).share(), 0.0);
}

#[test]
fn verification_is_judged_by_testers() {
    for (answers, passes) in [(WELL, true), (failing(0.3), false)] {
        let mut world = World::new(1, 50, &crowd(failing(1.0), WELL));
        world.spec.rules.has_verification = true;
        assert_eq!(end(&mut world, 60), FailedBack);
        *world.clients() = vec![CROWD, Clients::pinned(0, 5.0, answers)];
        assert_eq!(world.until(500, |it| it.share() > 0.0).is_some(), passes);
    }
}

#[test]
fn each_service_is_judged_by_its_own_requests() {
    let admin = |answers| Traffic::new(9, &[Clients::pinned(0, 1000.0, answers).on("admin")]);
    for (name, clients, neighbour, expected) in [
        ("no requests of its own", vec![], WELL, Waits),
        (
            "the other service fails",
            vec![CROWD],
            failing(1.0),
            Promoted,
        ),
    ] {
        let mut world = World::new(1, 50, &clients);
        world.services.push(admin(neighbour));
        assert_eq!(end(&mut world, 300), expected, "{name}");
        let is_closed = world.fleet.breakers.circuit("v2") == Circuit::Closed;
        assert_eq!(is_closed, expected == Waits, "{name}");
    }
}

#[test]
fn every_named_route_is_watched() {
    let rare = |rate, candidate, stable| {
        vec![
            CROWD,
            Clients::crowd(rate, [candidate, stable]).on("export"),
        ]
    };
    let (refused, held) = (ending(Ending::ClientError, 1.0), Held(Concern::Route));
    let with_bot = [
        rare(1.0, WELL, WELL),
        vec![bot(0, 1.0, refused).on("export")],
    ]
    .concat();
    let names = (0..40).map(|number| &*format!("route-{number}").leak());
    let many = names
        .map(|it| Clients::crowd(2.5, [WELL; 2]).on(it))
        .collect();
    let cases = [
        ("all are refused", 50, rare(1.4, refused, WELL), held),
        ("all fail", 50, rare(0.2, failing(1.0), WELL), held),
        (
            "all hang",
            50,
            rare(0.2, ending(Abandoned, 1.0), WELL),
            held,
        ),
        ("both refuse all", 50, rare(1.4, refused, refused), Promoted),
        (
            "both fail some",
            50,
            rare(0.2, failing(0.3), failing(0.3)),
            Promoted,
        ),
        ("hardly any requests", 50, rare(0.01, WELL, WELL), Promoted),
        ("a bot on it", 50, with_bot, Promoted),
        ("many healthy routes", 50, many, Promoted),
        (
            "misrouted",
            50,
            rare(1.0, ending(Ending::Misrouted, 1.0), WELL),
            Held(Concern::Misrouted),
        ),
    ];
    check(cases, |mut world| {
        world.spec.rules.hold = Millis::from_secs(120);
        world
    });
}

#[test]
fn held_route_is_named_and_heals() {
    for fault in [Ending::ClientError, Ending::Misrouted] {
        let export = Clients::crowd(1.4, [ending(fault, 1.0), WELL]).on("export");
        let mut world = World::new(1, 50, &[CROWD, export]);
        let breakdown = world.run(120).breakdown();
        let routes = breakdown.routes.iter().filter(|it| it.holds);
        let routes = routes.map(|it| &it.route).chain(breakdown.misrouted.keys());
        assert_eq!(routes.collect::<Vec<_>>(), ["export"], "{fault:?}");
        world.clients()[1].answers[0] = WELL;
        assert_eq!(world.run(400).share(), 100.0, "{fault:?}");
    }
}

#[test]
fn one_user_does_not_decide_on_a_critical_route() {
    let buying = |answers| Clients::crowd(4.0, [answers, WELL]).on("purchases");
    let bot = |answers| bot(0, 3.0, answers).on("purchases");
    let cases = [
        (
            "refused",
            50,
            vec![CROWD, buying(WELL), bot(ending(NotFound, 1.0))],
            Promoted,
        ),
        (
            "errors",
            50,
            vec![CROWD, buying(WELL), bot(failing(1.0))],
            Held(Concern::Users),
        ),
        (
            "all fail",
            50,
            vec![CROWD, buying(failing(1.0))],
            FailedBack,
        ),
    ];
    check(cases, |world| World {
        critical: Some("purchases"),
        ..world
    });
}

/// Versions break and heal under a crowd, a large tenant and a bot. Clients are compared with those of a release that
/// keeps its share.
#[test]
fn realistic_clients_are_never_worse_off_for_long() {
    for seed in seeds(0..24) {
        let mut random = Random(seed);
        let mut pick = |of: u64| (random.next() % of) as usize;
        let rate = [20.0, 100.0, 500.0][pick(3)];
        let clients = [
            Clients::crowd(rate, [WELL; 2]),
            Clients::unit(
                0,
                [5.0, 45.0, 95.0][pick(3)],
                rate * [0.0, 0.3, 2.0][pick(3)],
                [WELL; 2],
            ),
            Clients::unit(
                1,
                [5.0, 95.0][pick(2)],
                rate * [0.0, 0.1][pick(2)],
                [failing(1.0); 2],
            ),
        ];
        let share = [10, 50, 90][pick(3)];
        let mut world = World::new(seed, share, &clients).manual();
        world.run(60);
        let (mut lately, mut harm, mut story) = ([0.0; 5], 0, format!("{share} %, {clients:?}"));
        for _ in 0..4 {
            let kind = [ServerError, Ending::Broken, Ending::Unreachable][pick(3)];
            let (side, answers) = (pick(2), ending(kind, [0.0, 0.03, 0.3, 1.0][pick(4)]));
            world.clients()[..2]
                .iter_mut()
                .for_each(|it| it.answers[side] = answers);
            story += &format!("\n{} s: {side} {:?}", world.second, answers.fault);
            let mut unmoved = Traffic::new(seed, world.clients());
            for _ in 0..20 + pick(100) {
                let rows = unmoved.second(f64::from(share));
                let count =
                    |is: fn(Ending) -> bool| rows.iter().flatten().map(|it| it.count(is)).sum();
                let part = |(failed, all): (u64, u64)| failed as f64 / all.max(1) as f64;
                lately.rotate_left(1);
                lately[4] =
                    part(world.run(1).failed) - part((count(Ending::is_failure), count(|_| true)));
                harm = if lately.iter().sum::<f64>() / 5.0 > 0.25 {
                    harm + 1
                } else {
                    0
                };
                assert!(
                    harm <= 12,
                    "seed {seed}, {} % at {} s: {story}",
                    world.share(),
                    world.second
                );
            }
        }
    }
}

#[test]
fn stable_version_that_hangs_gives_the_users_back() {
    let mut world = World::new(1, 90, &[CROWD]).manual();
    world.run(60).clients()[0].answers[0] = failing(1.0);
    assert_eq!(end(&mut world, 10), FailedBack);
    world.run(100).clients()[0].answers = [WELL, ending(Abandoned, 1.0)];
    assert_eq!(world.run(45).share(), 90.0);
}

/// The median seconds from a fault to its trigger: with totals alone, and with rows.
fn detection(rate: f64, fault: Answers, runs: u64) -> [u64; 2] {
    [false, true].map(|has_outcomes| {
        let took = (0..runs).map(|seed| {
            let mut world = World::new(seed, 50, &[Clients::crowd(2.0 * rate, [WELL; 2])]).manual();
            world.has_outcomes = has_outcomes;
            world.run(300 + seed % 5).clients()[0].answers[0] = fault;
            let assessment = |it: &World| it.member().judgement.as_ref().map(|it| it.assessment);
            let took = world.until(600, |it| {
                matches!(assessment(it), Some(Assessment::Fired(_)))
            });
            took.unwrap_or(600)
        });
        let mut took: Vec<_> = took.collect();
        took.sort_unstable();
        took[took.len() / 2]
    })
}

fn rows_delay_no_detection(faults: &[(&str, Answers)], rates: &[f64], runs: u64) {
    println!(
        "median seconds to the trigger, with totals and with rows, at {rates:?} requests/s, {runs} runs"
    );
    let mut late: Vec<&str> = Vec::new();
    for (name, fault) in faults {
        let medians: Vec<_> = rates
            .iter()
            .map(|it| detection(*it, *fault, runs))
            .collect();
        println!("{name:>12} {medians:?}");
        late.extend(
            medians
                .iter()
                .any(|[totals, rows]| *rows * 10 > *totals * 11)
                .then_some(*name),
        );
    }
    assert!(late.is_empty(), "{late:?}");
}

#[test]
fn rows_do_not_delay_detection() {
    let faults = [("5% errors", failing(0.05)), ("100% errors", failing(1.0))];
    rows_delay_no_detection(&faults, &[5.0, 100.0], 9);
}

/// Healthy versions with up to three bots, each of which comes for some time, at either version.
fn healthy_with_bots(hours: u64, seeds: Range<u64>, rate: f64) {
    let mut moved = Vec::new();
    for seed in seeds.clone() {
        let mut random = Random(seed ^ rate.to_bits());
        let mut pick = |of: u64| random.next() % of;
        let share = [25, 50, 100][(seed % 3) as usize];
        let idle = bot(0, 0.0, WELL);
        let clients = [Clients::crowd(rate, [WELL; 2]), idle, idle, idle];
        let mut world = World::new(pick(u64::MAX), share, &clients).manual();
        world.run(300);
        for number in 0.. {
            let kinds = [
                ServerError,
                ServerError,
                NotFound,
                Ending::Unauthorized,
                Abandoned,
            ];
            let answers = ending(kinds[pick(5) as usize], [0.3, 1.0, 1.0][pick(3) as usize]);
            let rate = [0.0, 0.05, 0.2, 1.0, 5.0, 50.0][pick(6) as usize];
            let from = [1.0, 1.0, 100.0][pick(3) as usize];
            world.clients()[1 + pick(3) as usize] = Clients::unit(number, from, rate, [answers; 2]);
            let seconds = (hours * 3600 - world.second).min(300 + pick(3600));
            if world
                .until(seconds, |it| it.lowest < f64::from(share))
                .is_some()
            {
                let (judgement, bots) =
                    (&world.member().judgement, &world.services[0].clients[1..]);
                moved.push(format!(
                    "seed {seed}, {} s: {judgement:?} {bots:?}",
                    world.second
                ));
                break;
            } else if seconds == 0 {
                break;
            }
        }
    }
    println!(
        "{rate} requests/s, {hours} h, seeds {seeds:?}: {} fail-backs",
        moved.len()
    );
    assert!(moved.is_empty(), "{moved:#?}");
}

#[test]
fn bots_never_fail_a_healthy_candidate_back() {
    for (rate, hours) in [(1.0, 4), (20.0, 2), (1000.0, 1)] {
        healthy_with_bots(hours, seeds(0..2), rate);
    }
}

mod long {
    use super::*;

    #[test]
    fn weeks_with_bots_at_1_request_a_second() {
        healthy_with_bots(7 * 24, seeds(1_010..1_016), 1.0);
    }

    #[test]
    fn weeks_with_bots_at_20_requests_a_second() {
        healthy_with_bots(7 * 24, seeds(1_000..1_003), 20.0);
    }

    #[test]
    fn weeks_with_bots_at_1000_requests_a_second() {
        healthy_with_bots(7 * 24, seeds(1_000..1_001), 1000.0);
    }

    #[test]
    fn rows_do_not_delay_detection_anywhere() {
        let slow = |streams| Answers { streams, ..WELL };
        let faults = [
            ("2% errors", failing(0.019)),
            ("5% errors", failing(0.05)),
            ("20% errors", failing(0.2)),
            ("60% errors", failing(0.6)),
            ("100% errors", failing(1.0)),
            ("5% slow", slow(0.05)),
            ("20% slow", slow(0.2)),
            ("100% slow", slow(1.0)),
        ];
        rows_delay_no_detection(&faults, &[5.0, 20.0, 100.0, 1000.0], 41);
    }

    #[test]
    fn equal_impatience_survives_lower_shares_and_restarts() {
        for fraction in [0.3, 1.0] {
            let gone = ending(Abandoned, fraction);
            let mut world = World::new(1, 90, &[Clients::crowd(1000.0, [gone; 2])]).manual();
            assert_eq!(world.run(60).set_weight(5).run(120).share(), 5.0);
            world.set_weight(100).run(400).start();
            assert_eq!((world.run(200).share(), &*world.alerts), (100.0, &[][..]));
        }
    }
}
