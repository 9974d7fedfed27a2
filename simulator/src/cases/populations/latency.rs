//! Responses that are slow, or that do not end.

use ombre_release::samples::Ending;

use super::*;
use crate::scenario::Setup;

#[test]
fn failures_are_counted_by_kind() {
    for (answers, kind) in [
        (delivered(Delivery::Refused, 0.3), Ending::Unreachable),
        (delivered(Delivery::Reset, 0.3), Ending::Broken),
        (abandoned(0.3), Ending::Abandoned),
    ] {
        let mut run = start(1, 50, &crowd(answers, WELL), &[]);
        assert!(run.until(60, |it| it.share() < 50.0).is_some(), "{kind:?}");
        let breakdown = run.breakdown();
        assert!(breakdown.failures.candidate[&kind] > 200, "{breakdown:?}");
        assert!(!breakdown.failures.stable.contains_key(&kind));
        assert_eq!(breakdown.hangs.candidate, kind == Ending::Abandoned);
    }
}

#[test]
fn stable_version_that_hangs_gives_the_users_back() {
    let mut run = start(1, 90, &[CROWD], &[MANUAL]);
    assert_eq!(run.pass(60).candidate(failing(1.0)).end(10), RolledBack);
    run.pass(100).candidate(WELL).stable(abandoned(1.0));
    assert_eq!(run.pass(45).share(), 90.0);
}

#[test]
fn fivefold_slowdown_is_refused_unless_it_is_a_cold_start() {
    // The servers add 30 ms of their own.
    let [slow, usual] = [120, 0].map(taking);
    for seed in seeds_or(0..3) {
        let clients = [Population::new(Who::Among(3000), 20.0, [slow, usual])];
        let begin = || {
            let mut run = Run::new(job(seed, &clients, &[]), &clients);
            assert!(run.until(60, |it| it.share() > 0.0).is_some());
            run
        };
        let mut run = begin();
        let took = run.until(80, |it| it.share() == 0.0);
        assert!(took.is_some() && run.job_agrees_with(RolledBack), "{run}");
        println!("seed {seed}: withdrawn after {took:?} s");

        let mut cold = begin();
        cold.pass(55).candidate(usual);
        assert!(cold.job_agrees_with(Promoted), "{cold}");
    }
}

mod long {
    use super::*;

    #[test]
    fn responses_that_do_not_end_roll_the_candidate_back() {
        let rows = [
            ("a fifth hangs", 50, crowd(abandoned(0.2), WELL), RolledBack),
            ("a few hang", 50, crowd(abandoned(0.03), WELL), RolledBack),
            ("all hang", 5, crowd(abandoned(1.0), WELL), RolledBack),
            (
                "all hang, with all users",
                100,
                crowd(abandoned(1.0), WELL),
                RolledBack,
            ),
            (
                "impatient clients",
                50,
                crowd(abandoned(0.4), abandoned(0.1)),
                RolledBack,
            ),
            (
                "cut off",
                50,
                crowd(delivered(Delivery::Reset, 0.3), WELL),
                RolledBack,
            ),
            (
                "timed out",
                10,
                crowd(WELL.with(Answer::TimedOut, 0.05), WELL),
                RolledBack,
            ),
            (
                "equal impatience",
                50,
                crowd(abandoned(0.2), abandoned(0.2)),
                Promoted,
            ),
            (
                "equal impatience at a low share",
                10,
                crowd(abandoned(0.6), abandoned(0.6)),
                Promoted,
            ),
            (
                "streams that clients end",
                50,
                crowd(abandoned(1.0), abandoned(1.0)),
                Promoted,
            ),
            (
                "the stable version hangs",
                50,
                crowd(WELL, abandoned(0.2)),
                Promoted,
            ),
        ];
        check(rows, &[]);
    }

    fn latencies() -> [Row<'static>; 15] {
        let streams = |fraction| Answers {
            tail: (fraction, 3000),
            ..WELL
        };
        let sockets = Answers {
            usual: Answer::Status(101),
            has_background: false,
            ..WELL
        };
        let times = |candidate, stable| crowd(taking(candidate), taking(stable));
        [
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
                RolledBack,
            ),
            ("three times as slow", 50, times(6000, 2000), RolledBack),
            (
                "three times as slow at a low share",
                5,
                times(6000, 2000),
                RolledBack,
            ),
            ("over the limit", 50, times(1200, 300), RolledBack),
            ("slower under the limit", 50, times(60, 20), Waits),
            ("much slower under the limit", 50, times(300, 100), Waits),
            ("slower by little", 50, times(3, 1), Promoted),
            ("only sockets", 50, crowd(sockets, sockets), Promoted),
            // The filter times a socket to its upgrade.
            ("sockets beside pages", 50, crowd(sockets, WELL), Promoted),
        ]
    }

    #[test]
    fn latency_is_judged_against_the_stable_version() {
        check(latencies(), &[]);
        let between_buckets = crowd(taking(7900), taking(4300));
        let limit = "degrade: { sustained: { latency: 6s } }";
        check(
            [("a limit between buckets", 50, between_buckets, RolledBack)],
            &[limit],
        );
    }

    #[test]
    fn statistics_judge_latency_alike() {
        // Envoy's statistics time an upgrade like any response.
        let rows = latencies()
            .into_iter()
            .filter(|it| it.2[0].answers[CANDIDATE].usual == Answer::Status(200));
        check_with(rows, &[], |it| it.setup = Setup::Statistics);
    }

    #[test]
    fn equal_impatience_survives_lower_shares_and_restarts() {
        for fraction in [0.3, 1.0] {
            let clients = [Population::new(Who::Crowd, 300.0, [abandoned(fraction); 2])];
            let mut run = start(1, 90, &clients, &[MANUAL]);
            assert_eq!(run.pass(60).command(set_weight(5)).pass(120).share(), 5.0);
            run.command(set_weight(100)).pass(400).restart();
            assert_eq!((run.pass(200).share(), run.lowest), (100.0, 5.0));
            // Abandoned requests are reported late, so the lower share seems to get too many at first.
            let alerts = run.alerts();
            assert!(
                alerts
                    .iter()
                    .all(|it| *it == Alert::Concern(Concern::Difference)),
                "{alerts:?}"
            );
        }
    }

    /// The median seconds from a fault to the first move.
    fn detection(setup: Setup, rate: f64, fault: Answers) -> u64 {
        let mut took = Vec::from_iter(seeds_or(0..5).map(|seed| {
            let clients = [Population::new(Who::Crowd, 2.0 * rate, [WELL; 2])];
            let scenario = Scenario {
                setup,
                ..rollout(seed, 50, &clients, &[MANUAL])
            };
            let mut run = Run::new(scenario, &clients);
            run.pass(120 + seed % 5).candidate(fault);
            run.until(600, |it| it.share() < 50.0).unwrap_or(600)
        }));
        took.sort_unstable();
        took[took.len() / 2]
    }

    /// Reports take up to a second longer than a scrape.
    #[test]
    fn reports_detect_as_soon_as_statistics() {
        let slow = |fraction| Answers {
            tail: (fraction, 3000),
            ..WELL
        };
        for fault in [
            failing(0.05),
            failing(0.2),
            failing(1.0),
            slow(0.2),
            slow(1.0),
        ] {
            for rate in [5.0, 100.0] {
                let [totals, reports] =
                    [Setup::Statistics, Setup::Init].map(|it| detection(it, rate, fault));
                assert!(
                    reports <= totals * 11 / 10 + 1,
                    "{fault:?} at {rate}: {reports} s, and {totals}"
                );
            }
        }
    }

    #[test]
    fn slow_service_keeps_all_users_until_it_gets_slower() {
        let mut run = start(1, 50, &crowd(taking(2000), taking(2000)), &[]);
        assert_eq!(run.end(900), Promoted);
        assert_eq!((run.pass(600).share(), run.alerts()), (100.0, vec![]));
        assert!(
            run.candidate(taking(6000))
                .until(90, |it| it.share() == 0.0)
                .is_some()
        );
        assert_eq!(run.pass(200).share(), 0.0);
    }
}
