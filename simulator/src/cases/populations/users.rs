//! No single user decides about a build, and no large one is forgotten.

use ombre_release::evidence::{Precedent, Side, Symptom};

use super::*;
use crate::cases::rollouts::harm::Harm;
use crate::random::Random;

#[test]
fn user_who_failed_alike_on_stable_holds_nothing() {
    let mut run = start(1, 25, &[CROWD, user(0, 50.0, 5.0, [failing(1.0); 2])], &[]);
    assert_eq!(run.end(3600), Promoted);
    let first = &run.breakdown().outliers[0];
    assert_eq!(
        (
            first.version,
            first.symptom,
            first.on_other_version,
            first.set_aside
        ),
        (Side::Candidate, Symptom::Failed, Precedent::Alike, true)
    );
}

#[test]
fn fault_that_follows_its_users_is_excused_once() {
    let mut run = start(
        1,
        5,
        &[user(99, 100.0, 50.0, [WELL; 2]), bot(0, 0.0, WELL)],
        &[],
    );
    let trips = [0, 1].map(|number| {
        assert!(run.until(900, |it| it.share() > 0.0).is_some());
        run.clients[1] = bot(number, 10.0, failing(1.0));
        assert!(run.until(60, |it| it.share() == 0.0).is_some());
        run.pass(30).release().trips.len()
    });
    assert_eq!(trips, [0, 1]);
}

#[test]
fn bot_that_follows_does_not_excuse_a_real_fault() {
    let clients = [crowd(failing(0.05), WELL)[0], bot(0, 20.0, failing(1.0))];
    let mut run = start(1, 50, &clients, &[]);
    assert_eq!(run.end(90), RolledBack);
    run.pass(120);
    assert_eq!(
        (run.phase(), run.release().trips.len()),
        (PhaseName::FailedBack, 1)
    );
}

#[test]
fn trial_waits_for_the_requests_that_hang() {
    for (name, at_stable, expected) in [("a bot", abandoned(0.3), 25.0), ("a victim", WELL, 0.0)] {
        let impatient = user(0, 1.0, 50.0, [abandoned(0.3), at_stable]);
        let mut run = start(0, 25, &[Population { rate: 1.0, ..CROWD }], &[MANUAL]);
        run.pass(300).clients.push(impatient);
        assert_eq!(run.pass(120).lowest, expected, "{name}");
    }
}

#[test]
fn outage_of_testers_is_rolled_back_at_once() {
    let mut run = Run::new(job(1, &[CROWD], &[]), &[CROWD]);
    assert!(run.until(60, |it| it.share() > 0.0).is_some());
    run.pass(10)
        .clients
        .push(testers(CANDIDATE, 100.0, failing(1.0)));
    assert_eq!(run.pass(5).share(), 0.0);
}

#[test]
fn verification_is_judged_by_testers() {
    for (answers, passes) in [(WELL, true), (failing(0.3), false)] {
        let mut run = start(1, 50, &crowd(failing(1.0), WELL), &["verification: open"]);
        assert_eq!(run.end(60), RolledBack);
        run.clients = vec![
            Population {
                rate: 20.0,
                ..CROWD
            },
            testers(CANDIDATE, 5.0, answers),
        ];
        assert_eq!(run.until(500, |it| it.share() > 0.0).is_some(), passes);
    }
}

mod long {
    use super::*;

    #[test]
    fn one_user_does_not_decide() {
        let missing = answering(404, 1.0);
        let with = |bots: &[Population]| [&[CROWD], bots].concat();
        let at_stable = |rate, answers| user(0, 100.0, rate, [answers; 2]);
        let behind = |bot| {
            vec![
                Population::new(Who::Crowd, 100.0, [failing(0.03), WELL]),
                bot,
            ]
        };
        let three = [0, 1, 2].map(|number| bot(number, 5.0, failing(1.0)));
        let many: Vec<_> = (0..8).map(|it| bot(it, 0.5, failing(1.0))).collect();
        let users = Held(Concern::Users);
        let rows = [
            ("a missing page", 5, with(&[bot(0, 5.0, missing)]), Promoted),
            (
                "a flood of 429",
                5,
                with(&[bot(0, 500.0, answering(429, 1.0))]),
                Promoted,
            ),
            (
                "a redirect loop",
                5,
                with(&[bot(0, 10.0, answering(302, 1.0))]),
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
                with(&[bot(0, 5.0, abandoned(1.0))]),
                users,
            ),
            ("three bots", 5, with(&three), users),
            ("many users fail", 50, with(&many), RolledBack),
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
                RolledBack,
            ),
            (
                "and stops no fail-back",
                50,
                behind(at_stable(500.0, failing(1.0))),
                RolledBack,
            ),
            (
                "a bot hides no fault",
                50,
                behind(bot(0, 5.0, failing(1.0))),
                RolledBack,
            ),
        ];
        check(rows, &[]);
        let rows = [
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
        check_with(rows, &[], |it| it.fleet.envoys = 10);
    }

    #[test]
    fn slow_exports_of_one_user_only_hold() {
        let clients = vec![CROWD, bot(0, 10.0, taking(3000))];
        check([("slow exports", 5, clients, Held(Concern::Users))], &[]);
    }

    #[test]
    fn large_tenant_is_not_forgotten() {
        let tenant = |from, rate, candidate| user(0, from, rate, [candidate, WELL]);
        let rows = [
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
                RolledBack,
            ),
            (
                "it fails, and was well",
                25,
                vec![CROWD, tenant(50.0, 300.0, failing(1.0))],
                RolledBack,
            ),
            (
                "a part fails, and was well",
                10,
                vec![CROWD, tenant(50.0, 20.0, failing(0.1))],
                RolledBack,
            ),
            (
                "it is alone and fails",
                10,
                vec![tenant(1.0, 100.0, failing(1.0))],
                RolledBack,
            ),
            (
                "it is alone and a part fails",
                10,
                vec![tenant(1.0, 3.0, failing(0.1))],
                RolledBack,
            ),
        ];
        check(rows, &[]);
    }

    #[test]
    fn pace_of_one_user_does_not_decide() {
        let slow = Population::new(Who::Crowd, 100.0, [taking(2000); 2]);
        let slower = Population::new(Who::Crowd, 100.0, [taking(6000), taking(2000)]);
        let probe = |from| user(0, from, 300.0, [taking(2); 2]);
        let tenant = |from, millis: [u64; 2]| user(0, from, 100.0, millis.map(taking));
        let rows = [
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
                RolledBack,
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
                RolledBack,
            ),
            (
                "all are slower",
                50,
                vec![slower, tenant(1.0, [6000, 2000])],
                RolledBack,
            ),
        ];
        check(rows, &[]);
    }

    #[test]
    fn like_is_compared_with_like() {
        let pages = Population::new(Who::Crowd, 60.0, [taking(300); 2]);
        let faulty = Population::new(Who::Crowd, 100.0, [failing(0.03), WELL]);
        let testing = |rate, answers| testers(CANDIDATE, rate, answers);
        let rows = [
            (
                "fast pages without a unit",
                75,
                vec![pages, testers(STABLE, 50.0, WELL)],
                Promoted,
            ),
            (
                "errors without a unit",
                50,
                vec![faulty, testers(STABLE, 50.0, failing(0.1))],
                RolledBack,
            ),
            (
                "testers look for missing pages",
                50,
                vec![CROWD, testing(50.0, answering(404, 1.0))],
                Promoted,
            ),
            (
                "testers hide no fault",
                50,
                vec![faulty, testing(1000.0, WELL)],
                RolledBack,
            ),
            (
                "testers show an outage",
                1,
                vec![CROWD, testing(100.0, failing(1.0))],
                RolledBack,
            ),
            ("only testers", 50, vec![testing(50.0, WELL)], Promoted),
            (
                "only testers, who meet errors",
                50,
                vec![testing(50.0, failing(0.05))],
                RolledBack,
            ),
        ];
        check(rows, &[]);
    }

    /// At little traffic a few errors are a breach, and too few to make their user an outlier.
    #[test]
    fn repeated_errors_of_a_few_users_prove_nothing() {
        for seed in seeds_or(0..8) {
            let mut run = start(seed, 25, &[Population { rate: 1.0, ..CROWD }], &[MANUAL]);
            run.pass(1800)
                .clients
                .extend((0..3).map(|it| bot(it, 0.05, failing(0.3))));
            assert_eq!(run.pass(900).lowest, 25.0, "seed {seed}");
        }
    }

    /// Versions break and heal under a crowd, a large tenant and a bot.
    #[test]
    fn realistic_clients_are_never_worse_off_for_long() {
        let faults = [
            Answer::Status(500),
            Answer::Delivered(Delivery::Reset),
            Answer::Delivered(Delivery::Refused),
        ];
        for seed in seeds_or(0..24) {
            let random = &mut Random::new(seed, "clients");
            let rate = random.pick(&[20.0, 50.0, 100.0]);
            let clients = [
                Population { rate, ..CROWD },
                user(
                    0,
                    random.pick(&[5.0, 45.0, 95.0]),
                    rate * random.pick(&[0.0, 0.3, 2.0]),
                    [WELL; 2],
                ),
                user(
                    1,
                    random.pick(&[5.0, 95.0]),
                    rate * random.pick(&[0.0, 0.1]),
                    [failing(1.0); 2],
                ),
            ];
            let mut run = start(seed, random.pick(&[10, 50, 90]), &clients, &[MANUAL]);
            let mut harm = Harm::of(run.lowest);
            run.pass(60);
            for _ in 0..4 {
                // A rollback is reverted only in its first minute, so a later fault is none of its harm.
                let mut last_minute = run.seconds().iter().rev().take(60);
                if last_minute.all(|it| it.share(Slot::Canary) == 0.0) {
                    harm = Harm::of(0.0);
                }
                let build = random.pick(&[CANDIDATE, STABLE]);
                let answers = WELL.with(random.pick(&faults), random.pick(&[0.0, 0.03, 0.3, 1.0]));
                for population in &mut run.clients[..2] {
                    population.answers[build] = answers;
                }
                harm.pass(&mut run, random.within(20..120));
                assert!(harm.longest[0] <= 12, "seed {seed}: {:?}", run.clients);
            }
        }
    }

    #[test]
    fn fault_that_follows_its_users_counts_no_trip() {
        let missing = answering(404, 1.0);
        for (name, answers, trips) in [
            ("server errors follow", [failing(1.0); 2], 0),
            ("missing pages follow", [missing; 2], 0),
            ("they end", [failing(1.0), WELL], 1),
        ] {
            // It is the candidate's only user, so that it is not set aside.
            let clients = [
                testers(STABLE, 20.0, WELL),
                user(1, 100.0, 50.0, [WELL; 2]),
                user(0, 1.0, 10.0, answers),
            ];
            let mut run = start(
                1,
                5,
                &clients,
                &["degrade: { guards: { trips_per_day: 1 } }"],
            );
            assert_eq!(run.end(60), RolledBack, "{name}");
            let release = run.pass(30).release();
            let found = (
                release.trips.len(),
                release.locked.is_some(),
                release.is_acquitted(),
            );
            assert_eq!(found, (trips, trips == 1, trips == 0), "{name}");
            // The next attempt knows the user.
            assert_eq!(run.pass(600).share() > 0.0, trips == 0, "{name}");
        }
    }

    #[test]
    fn outage_is_no_outlier_among_few_users() {
        for (users, rate, limit) in [(1, 100.0, 2), (1, 1.0, 30), (2, 50.0, 2), (3, 1.0, 30)] {
            for seed in seeds_or(0..2) {
                let clients = Vec::from_iter((0..users).map(|it| bot(it, rate, WELL)));
                let mut run = start(seed, 50, &clients, &[MANUAL]);
                let took = run
                    .pass(200)
                    .candidate(failing(1.0))
                    .until(limit, |it| it.share() == 0.0);
                assert!(took.is_some(), "{users} at {rate}/s, seed {seed}");
            }
        }
    }
}
