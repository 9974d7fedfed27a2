//! What a ramp without a deadline waits for.

use super::*;

const SIX_STEPS: &str = "rollout: { steps: [1, 5, 10, 25, 50, 100], hold: 5m }";

#[test]
fn evidence_of_a_step_adds_up() {
    let mut run = start(50, &[]).with_rate(1.0);
    assert_eq!(
        run.pass(1810).share(),
        50.0,
        "900 requests prove nothing yet"
    );
    assert_eq!(run.alerts(), [Alert::Undecided]);
    assert!(run.until(600, |it| it.share() == 100.0).is_some());
}

#[test]
fn evidence_of_a_step_survives_restarts() {
    let mut run = start(50, &[]).with_rate(1.0);
    // Each loses at most a minute of it. It takes 2,160 s without a restart.
    for _ in 0..5 {
        run.pass(450).restart();
    }
    assert_eq!(run.pass(300).share(), 100.0);
}

#[test]
fn next_build_begins_without_evidence() {
    let mut run = start(50, &[]).with_rate(1.0);
    assert_eq!(run.pass(1500).next_build("r3").pass(1000).share(), 50.0);
}

#[test]
fn steady_errors_of_both_versions_hold_nothing_unless_high() {
    for (candidate, stable, expected) in
        [(0.01, 0.03, 100.0), (0.03, 0.03, 100.0), (0.3, 0.3, 50.0)]
    {
        let mut run = start(50, &[]);
        run.candidate(failing(candidate))
            .stable(failing(stable))
            .pass(180);
        assert_eq!(run.share(), expected, "{candidate} and {stable}");
    }
}

#[test]
fn restart_of_the_stable_version_skips_no_step() {
    let mut run = start(50, &["rollout: { steps: [5, 50, 100], hold: 1m }"]);
    assert!(
        run.pass(30)
            .candidate(DEAD)
            .seconds_to_roll_back(30)
            .is_some()
    );
    assert!(
        run.candidate(WELL)
            .until(900, |it| it.share() >= 5.0)
            .is_some()
    );
    run.command(Command::Pause)
        .pass(10)
        .stable(DEAD)
        .pass(2)
        .stable(WELL);
    assert_eq!(run.pass(30).share(), 5.0);
}

#[test]
fn operator_promotes_beyond_the_share_before_a_rollback() {
    let mut run = start(10, &["rollout: { steps: [10, 50, 100] }"]);
    run.command(set_weight(50))
        .command(ROLLBACK)
        .pass(60)
        .command(Command::Resume);
    assert_eq!(run.pass(600).share(), 50.0, "what it had, and no more");
    assert_eq!(run.command(Command::Promote).share(), 100.0);
}

#[test]
fn candidate_that_heals_ramps_again_without_testers() {
    let mut run = start(50, &[]);
    assert_eq!(run.candidate(DEAD).pass(60).share(), 0.0);
    assert_eq!(run.candidate(WELL).pass(400).share(), 100.0);
}

#[test]
fn ramp_waits_for_the_reports_of_every_envoy() {
    let mut scenario = scenario(50, &[]);
    scenario.fleet.envoys = 2;
    let mut run = Run::new(scenario, &[users(100.0)]);
    assert_eq!(run.hide_envoy(Some(1)).highest(200), 50.0);
    assert_eq!(run.hide_envoy(None).pass(10).share(), 100.0);
}

#[test]
fn cool_down_waits_for_every_envoy() {
    let mut scenario = scenario(50, &[]);
    scenario.fleet.envoys = 2;
    let mut run = Run::new(scenario, &[users(20.0)]);
    assert!(run.candidate(DEAD).seconds_to_roll_back(60).is_some());
    assert_eq!(run.candidate(WELL).hide_envoy(Some(1)).highest(700), 0.0);
    assert_eq!(run.hide_envoy(None).pass(10).share(), 50.0);
}

mod long {
    use super::*;

    #[test]
    fn repaired_candidate_is_verified_and_takes_every_step() {
        let mut run = start(100, &[SIX_STEPS, "verification: open"]).with_rate(200.0);
        run.add_testers(1.0).pass(60).candidate(DEAD);
        assert!(run.seconds_to_roll_back(60).is_some());
        run.candidate(WELL);
        let mut shares = Vec::new();
        while !run.release().promoted || run.share() < 100.0 {
            shares.push(run.pass(1).share());
            assert!(run.second() < 3 * 3600);
        }
        shares.dedup();
        assert_eq!(shares, [0.0, 1.0, 5.0, 10.0, 25.0, 50.0, 100.0]);
    }

    /// From 1% on. A step that takes over half an hour asks an operator.
    #[test]
    fn every_ramp_ends_or_asks() {
        for (rate, minutes) in [(0.2, 300), (1.0, 300), (5.0, 180), (20.0, 180), (100.0, 90)] {
            let mut run = start(1, &[SIX_STEPS, "verification: open"]).with_rate(rate);
            run.add_testers(1.0);
            let healthy = Answers {
                tail: (0.005, 1000),
                has_background: true,
                ..WELL
            };
            run.candidate(healthy).stable(healthy);
            while run.share() < 100.0 {
                let (share, asked) = (run.share(), run.alerts().len());
                if run.until(30 * 60 + 2, |it| it.share() != share).is_none() {
                    assert_eq!(
                        run.alerts()[asked..],
                        [Alert::Undecided],
                        "{rate} requests/s"
                    );
                    run.until(minutes * 60, |it| it.share() != share);
                }
                assert!(run.second() <= minutes * 60, "{rate} requests/s");
                assert_eq!(run.release().trips, [], "{rate} requests/s");
            }
        }
    }

    #[test]
    fn better_candidate_stays_when_stable_has_no_traffic() {
        let mut run = start(50, &[]);
        run.candidate(failing(0.01)).stable(failing(0.03));
        assert_eq!(run.pass(600).share(), 100.0);
        assert_eq!(run.restart().pass(600).share(), 100.0);
        assert_eq!(
            run.candidate(failing(0.2)).pass(100).share(),
            0.0,
            "it is worse than stable was"
        );
    }

    #[test]
    fn slower_candidate_is_not_promoted() {
        let mut run = start_scraped(50, &[STATISTICS]);
        assert_eq!(
            run.candidate(Answers {
                millis: 400,
                ..WELL
            })
            .highest(600),
            50.0
        );
        run.candidate(Answers { millis: 25, ..WELL });
        assert!(run.until(300, |it| it.share() == 100.0).is_some());
    }
}
