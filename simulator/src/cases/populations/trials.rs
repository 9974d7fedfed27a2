//! Faults that the totals of one window do not show: baselines, trials, shapes and parts of the traffic.

use ombre_release::finding::{Check, Scope};
use ombre_release::machine::{Cause, Phase, TestVerdict};
use ombre_release::triggers::Trigger;

use super::*;

const DIFFERS: End = Held(Concern::Difference);

/// A quick ramp from the first of these steps.
fn ramp(seed: u64, steps: &[u8], clients: &[Population], fields: &[&str]) -> Run {
    let rollout = format!("rollout: {{ steps: {steps:?}, hold: 10s }}");
    start(seed, steps[0], clients, &[&[&*rollout], fields].concat())
}

/// A healthy ramp that has just reached this share.
fn at_step(seed: u64, steps: &[u8], share: f64) -> Run {
    let mut run = ramp(seed, steps, &[CROWD], &[]);
    assert!(run.until(3600, |it| it.share() == share).is_some());
    run
}

/// A release with all users, after an hour with these answers.
fn settled(seed: u64, clients: &[Population]) -> Run {
    let mut run = ramp(seed, &[50, 100], clients, &[MANUAL]);
    run.pass(1800).command(set_weight(100)).pass(1800);
    run
}

impl Run {
    fn both(&mut self, answers: Answers) -> &mut Self {
        self.candidate(answers).stable(answers)
    }

    fn trials(&self) -> Vec<TestVerdict> {
        let tests = self.release().tests.iter();
        tests.filter_map(|it| Some(it.result?.verdict)).collect()
    }

    /// The findings that hold it.
    fn findings(&self) -> Vec<(Check, Scope)> {
        let all = self.view().judgement.unwrap().findings.into_iter();
        all.filter(|it| it.holds())
            .map(|it| (it.check, it.scope))
            .collect()
    }

    /// Both versions answer like this while the candidate has at least the share `from`.
    fn overload(&mut self, from: f64, fault: Answers, seconds: u64) {
        for _ in 0..seconds {
            self.both(if self.share() >= from { fault } else { WELL })
                .pass(1);
        }
    }

    /// Both versions have a fault for some seconds, and then none for ten minutes. Returns the share and the trips.
    fn after_shared_fault(&mut self, fault: Answers, seconds: u64) -> (f64, usize) {
        let usual = self.clients[0].answers[STABLE];
        self.both(fault).pass(seconds).both(usual).pass(600);
        (self.share(), self.release().trips.len())
    }
}

#[test]
fn victims_are_served_by_the_stable_version() {
    let tenants = vec![
        user(0, 1.0, 40.0, [failing(1.0), WELL]),
        user(1, 1.0, 40.0, [WELL; 2]),
        user(2, 100.0, 40.0, [WELL; 2]),
    ];
    let login = Population::new(Who::Crowd, 1.0, [answering(302, 1.0), WELL]).on("GET /login");
    for (name, clients) in [("a tenant", tenants), ("a login page", vec![CROWD, login])] {
        for seed in seeds_or(0..3) {
            let mut run = ramp(seed, &[50, 100], &clients, &[]);
            assert_eq!(run.end(90), RolledBack, "{name}, seed {seed}");
            assert_eq!(run.trials(), [TestVerdict::Helped], "{name}, seed {seed}");
            let phase = &run.release().phase;
            assert!(matches!(
                phase,
                Phase::FailedBack {
                    cause: Cause::Trigger(Trigger::Test),
                    ..
                }
            ));
        }
    }
}

#[test]
fn redirect_loop_on_a_catch_all_route_is_found() {
    let redirects = answering(302, 1.0);
    for (stable, is_rolled_back) in [(WELL, true), (redirects, false)] {
        let mut run = ramp(1, &[50, 100], &[CROWD, CROWD], &[]);
        // Each second, another visitor follows twenty redirects.
        let found = (0..90).any(|second| {
            let from = [1.0, 100.0][second as usize % 2];
            run.clients[1] = user(second, from, 20.0, [redirects, stable]);
            run.pass(1).share() == 0.0
        });
        assert_eq!(found, is_rolled_back);
    }
}

fn bot_without_cookies(rate: f64) -> Population {
    Population::new(Who::Strangers, rate, [failing(1.0); 2])
}

#[test]
fn bot_without_cookies_is_set_aside_at_100_percent_too() {
    let crowd = Population {
        rate: 30.0,
        ..CROWD
    };
    let mut run = ramp(0, &[50, 100], &[crowd, bot_without_cookies(3.0)], &[]);
    assert!(run.until(600, |it| it.share() == 100.0).is_some());
    assert_eq!(run.until(90, |it| it.share() < 100.0), None);
    assert!(run.release().promoted);

    run.clients[0].answers[CANDIDATE] = failing(0.1);
    assert!(run.until(120, |it| it.share() == 0.0).is_some());
}

#[test]
fn bot_without_cookies_hides_no_failing_first_visits() {
    let crowd = Population {
        rate: 30.0,
        ..CROWD
    };
    let newcomers = Population::new(Who::Strangers, 6.0, [WELL; 2]);
    let clients = [newcomers, crowd, bot_without_cookies(3.0)];
    let mut run = Run::new(job(0, &clients, &[]), &clients);
    assert!(run.until(600, |it| it.share() == 100.0).is_some(), "{run}");

    run.clients[0].answers[CANDIDATE] = failing(1.0);
    let has_ended = run.until(600, |it| it.is_going_home() || it.job().exit.is_some());
    assert!(has_ended.is_some() && !run.is_going_home(), "{run}");
}

mod long {
    use super::*;

    #[test]
    fn bot_without_cookies_hides_and_holds_nothing() {
        let with_bot = |candidate| vec![crowd(candidate, WELL)[0], bot_without_cookies(11.0)];
        let rows = [
            ("a good build", 50, with_bot(WELL), Promoted),
            ("a faulty build", 50, with_bot(failing(0.03)), RolledBack),
        ];
        check(rows, &[QUICK]);
    }

    #[test]
    fn shape_of_responses_is_compared() {
        let sized = |size_bits| crowd(Answers { size_bits, ..WELL }, WELL);
        let table = Answers {
            content_type: "text/csv",
            ..WELL
        };
        let polls = bot(
            0,
            60.0,
            Answers {
                size_bits: 0,
                ..WELL
            },
        );
        let rows = [
            ("empty pages", 50, sized(0), RolledBack),
            ("empty pages at a low share", 5, sized(0), RolledBack),
            ("stubs", 50, sized(7), DIFFERS),
            ("huge pages", 50, sized(22), DIFFERS),
            ("another type", 50, crowd(table, WELL), DIFFERS),
            ("a third more", 50, sized(16), Promoted),
            ("better compression", 50, sized(13), Promoted),
            ("one user polls", 50, vec![CROWD, polls], Promoted),
        ];
        check(rows, &[QUICK]);
    }

    #[test]
    fn clients_that_stop_calling_hold_the_ramp() {
        let calling = |calls| crowd(Answers { calls, ..WELL }, WELL);
        let heavy = |from| vec![CROWD, user(0, from, 300.0, [WELL; 2])];
        let rows = [
            ("apps stop", 50, calling(0.3), DIFFERS),
            ("a heavy user of the candidate", 50, heavy(1.0), Promoted),
            (
                "a heavy user of the stable version",
                50,
                heavy(100.0),
                Promoted,
            ),
        ];
        check(rows, &[QUICK]);
    }

    #[test]
    fn refusals_after_the_last_step_roll_back() {
        for fault in [
            answering(403, 1.0),
            answering(404, 1.0),
            answering(429, 0.38),
        ] {
            for (after, restarts) in [(0, false), (3, true), (900, false), (900, true)] {
                let mut run = at_step(0, &[50, 100], 100.0);
                run.pass(after).candidate(fault);
                if restarts {
                    run.restart();
                }
                let name = format!("{:?} after {after} s", fault.fault);
                assert!(run.until(100, |it| it.share() == 0.0).is_some(), "{name}");
                assert_eq!(run.pass(100).share(), 0.0, "{name}");
            }
        }
    }

    #[test]
    fn worse_last_step_is_not_promoted() {
        for (seed, restarts) in seeds_or(0..2).flat_map(|it| [(it, false), (it, true)]) {
            let mut run = at_step(seed, &[50, 100], 100.0);
            run.pass(4).candidate(taking(500));
            if restarts {
                run.restart();
            }
            assert!(!run.pass(900).release().promoted, "seed {seed}");
            assert!(run.findings().contains(&(Check::Baseline, Scope::All)));
            assert!(run.command(Command::Accept).pass(60).release().promoted);
        }
        let mut run = at_step(0, &[50, 100], 100.0);
        assert_eq!(
            run.candidate(Answers {
                size_bits: 0,
                ..WELL
            })
            .end(120),
            RolledBack
        );
    }

    #[test]
    fn unrelated_fault_after_a_step_counts_no_trip() {
        for seed in seeds_or(0..3) {
            let mut run = at_step(seed, &[10, 60, 100], 60.0);
            run.both(failing(0.3)).pass(900);
            assert_eq!((run.share(), run.lowest), (60.0, 10.0), "seed {seed}");
            assert_eq!(run.trials(), [TestVerdict::Unchanged], "seed {seed}");
            assert_eq!(run.release().trips, []);
            assert!(
                run.both(WELL)
                    .until(900, |it| it.release().promoted)
                    .is_some(),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn shared_fault_at_100_percent_excuses_nothing_later() {
        for fault in [failing(0.2), taking(2000), answering(429, 0.4)] {
            let mut run = at_step(1, &[50, 100], 100.0);
            assert_eq!(
                run.pass(600).after_shared_fault(fault, 200),
                (100.0, 0),
                "{fault:?}"
            );
            run.pass(300).candidate(fault);
            assert!(run.until(90, |it| it.share() == 0.0).is_some(), "{fault:?}");
        }
    }

    #[test]
    fn shared_fault_that_ends_during_a_probe_trips_nothing() {
        for fault in [failing(1.0), failing(0.5), taking(2000)] {
            let mut run = settled(0, &[Population { rate: 0.5, ..CROWD }]);
            for seconds in (30..150).step_by(7) {
                assert_eq!(
                    run.after_shared_fault(fault, seconds),
                    (100.0, 0),
                    "{fault:?} for {seconds} s"
                );
            }
        }
    }

    #[test]
    fn route_is_not_blamed_for_a_past_fault_of_both_versions() {
        for seed in seeds_or(0..3) {
            let clients = [Population::new(
                Who::Crowd,
                20.0,
                [delivered(Delivery::Retried, 0.03); 2],
            )];
            let mut run = ramp(seed, &[5], &clients, &[]);
            let found = run.pass(900).after_shared_fault(failing(1.0), 500);
            assert_eq!((found, run.trials()), ((5.0, 0), vec![]), "seed {seed}");
        }
    }

    #[test]
    fn edit_of_the_policy_keeps_the_background() {
        let retried = delivered(Delivery::Retried, 0.03);
        let mut run = settled(1, &crowd(retried, retried));
        run.edit("degrade: { guards: { trips_per_day: 4 } }");
        assert_eq!(run.until(300, |it| it.share() < 100.0), None);
        assert_eq!(run.phase(), PhaseName::Stable);
    }

    #[test]
    fn no_trial_runs_against_an_operator_or_a_sync_log() {
        let cases: [fn(&mut Run); 4] = [
            |it| _ = it.command(set_weight(60)),
            |it| _ = it.command(Command::Unguard("1h".parse().unwrap())),
            |it| {
                _ = it
                    .edit("degrade: { sync_log: { apply_url: 'http://PEERS/apply' } }")
                    .restart()
            },
            |it| _ = it.edit("degrade: { disable: [test] }").restart(),
        ];
        for (number, forbid) in cases.into_iter().enumerate() {
            let mut run = at_step(1, &[10, 60, 100], 60.0);
            forbid(&mut run);
            run.lowest = 60.0;
            run.overload(60.0, failing(0.3), 300);
            assert_eq!((run.lowest, run.trials()), (60.0, vec![]), "case {number}");
        }
    }

    #[test]
    fn background_of_errors_hides_and_holds_nothing() {
        let retries = |candidate, stable| {
            let [candidate, stable] =
                [candidate, stable].map(|it| delivered(Delivery::Retried, it));
            writing(&crowd(candidate, stable))
        };
        let rows = [
            ("retries", 50, retries(0.03, 0.03), Promoted),
            ("many retries", 10, retries(0.1, 0.1), Promoted),
            ("twice the retries", 50, retries(0.07, 0.03), RolledBack),
        ];
        check(rows, &[QUICK]);
        assert!(ramp(1, &[50, 100], &retries(0.13, 0.1), &[]).highest(900) <= 50.0);
    }

    #[test]
    fn tail_and_envoy_hold_the_ramp() {
        let tail = Answers {
            tail: (0.03, 600),
            ..WELL
        };
        let behind = |envoy, rate, candidate| Population {
            envoy: Some(envoy),
            ..Population::new(Who::Crowd, rate, [candidate, WELL])
        };
        let two = |small| vec![behind(0, 116.0, WELL), behind(1, 3.6, small)];
        let rows = [
            ("a tail", 50, crowd(tail, WELL), DIFFERS),
            ("the same tail", 50, crowd(tail, tail), Promoted),
            ("equal Envoys", 50, two(WELL), Promoted),
            ("slow behind one Envoy", 50, two(taking(600)), DIFFERS),
        ];
        check_with(rows, &[QUICK], |it| it.fleet.envoys = 2);

        let clients = two(taking(600));
        let mut scenario = rollout(1, 50, &clients, &[QUICK]);
        scenario.fleet.envoys = 2;
        let found = Run::new(scenario, &clients).pass(120).findings();
        assert!(
            found.contains(&(Check::Tail, Scope::Envoy("edge-1".to_owned()))),
            "{found:?}"
        );
    }

    #[test]
    fn accepted_difference_holds_nothing_and_hides_no_fault() {
        let table = Answers {
            content_type: "text/csv",
            ..WELL
        };
        for candidate in [table, taking(100), answering(404, 0.1)] {
            let mut run = ramp(1, &[25, 50, 100], &crowd(candidate, WELL), &[]);
            assert_eq!(run.pass(300).share(), 25.0, "{candidate:?}");
            run.command(Command::Accept).restart();
            assert!(
                run.until(600, |it| it.release().promoted).is_some(),
                "{candidate:?}"
            );
            assert!(
                run.candidate(failing(1.0))
                    .until(10, |it| it.share() == 0.0)
                    .is_some()
            );
        }
        let mut run = ramp(
            1,
            &[50, 100],
            &crowd(table, WELL),
            &["degrade: { disable: [shape] }"],
        );
        assert_eq!(run.end(600), Promoted);
    }

    #[test]
    fn trials_of_bots_are_bounded_and_move_nobody_else() {
        let mut run = ramp(1, &[50, 100], &[CROWD, CROWD], &[]);
        for number in 0..12 {
            run.clients[1] = bot(number, 5.0, failing(1.0));
            run.pass(400);
        }
        assert_eq!(run.trials(), [TestVerdict::Unchanged; 6]);
        assert_eq!((run.share(), run.lowest), (50.0, 50.0));
    }

    #[test]
    fn step_that_hurts_both_versions_is_taken_back() {
        for fault in [
            failing(0.22),
            failing(0.9),
            taking(2000),
            answering(429, 0.3),
        ] {
            for (seed, from) in seeds_or(0..1).flat_map(|it| [(it, 50.0), (it, 100.0)]) {
                let mut run = at_step(seed, &[10, 50, 100], from);
                run.overload(from, fault, 120);
                let found = (run.share(), run.release().trips.len());
                assert_eq!(found, (0.0, 1), "{fault:?} from {from}%, seed {seed}");
            }
        }
    }
}
