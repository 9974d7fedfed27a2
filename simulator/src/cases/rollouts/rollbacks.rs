//! A rollback goes only as far as the stable version can serve.

use super::*;

/// The stable version can serve 60 of 100 requests a second, and the candidate has 90% of the users.
fn small_stable_version(fields: &[&str]) -> Run {
    let mut run = start(90, fields);
    run.capacity[STABLE] = 60.0;
    run.pass(60);
    run
}

/// The seconds in which the stable version has had more users than it can serve.
fn overloaded_seconds(run: &Run) -> usize {
    run.seconds()
        .iter()
        .filter(|it| it.home_share > 0.6)
        .count()
}

#[test]
fn nothing_rolls_back_onto_a_dead_stable_version() {
    let mut run = start(100, &[]);
    run.pass(60)
        .stable(DEAD)
        .pass(20)
        .candidate(failing(0.1))
        .pass(180);
    assert!(run.failures(180) < 0.12, "{}", run.failures(180));
    let most = run
        .seconds()
        .iter()
        .map(|it| it.home_share)
        .fold(0.0, f64::max);
    assert!(most <= 0.1, "more than a probe met it: {most}");
    assert_eq!((run.share(), run.alerts_of_stable()), (100.0, 1));
}

#[test]
fn stable_version_takes_over_when_it_is_repaired() {
    let mut run = start(100, &[]);
    assert_eq!(
        run.pass(60).candidate(DEAD).stable(DEAD).pass(120).share(),
        100.0
    );
    assert!(run.stable(WELL).seconds_to_roll_back(35).is_some());
    assert_eq!(run.alerts_of_stable(), 1);
}

#[test]
fn no_step_exceeds_what_the_stable_version_can_serve() {
    let mut run = small_stable_version(&[MANUAL]);
    // It cannot take the step to 25%, and is tried again after five minutes.
    assert_eq!(run.candidate(failing(0.05)).pass(700).share(), 50.0);
    assert!(
        (1..=4).contains(&overloaded_seconds(&run)),
        "{}",
        overloaded_seconds(&run)
    );
    assert_eq!(run.alerts_of_stable(), 1);
    run.capacity[STABLE] = f64::INFINITY;
    assert!(run.seconds_to_roll_back(700).is_some(), "it has grown");
}

#[test]
fn rollback_waits_while_the_stable_version_warms_up() {
    let mut run = start(90, &[MANUAL]);
    run.pass(60).chill(STABLE, 600).candidate(failing(0.05));
    assert_eq!(
        run.pass(45).share(),
        50.0,
        "it is slow with half of the users"
    );
    assert_eq!(run.pass(60).share(), 0.0);
}

#[test]
fn rollback_at_once_is_reverted_if_it_does_worse() {
    let mut run = small_stable_version(&[MANUAL, AT_ONCE]);
    assert_eq!(run.candidate(failing(0.05)).pass(300).share(), 90.0);
    assert!(
        (1..=3).contains(&overloaded_seconds(&run)),
        "{}",
        overloaded_seconds(&run)
    );
    assert!(run.was_taken_back());
}

#[test]
fn outage_rolls_back_even_to_a_small_stable_version() {
    let mut run = small_stable_version(&[MANUAL]);
    assert!(run.candidate(DEAD).seconds_to_roll_back(2).is_some());
    // 60 of 100 requests are served, and 10 without the rollback.
    assert_eq!(run.pass(300).share(), 0.0);
}

#[test]
fn candidate_returns_when_the_stable_version_dies_later() {
    let mut run = start(90, &[MANUAL]);
    run.pass(60)
        .candidate(DEAD)
        .pass(120)
        .candidate(WELL)
        .pass(100);
    assert_eq!(run.stable(DEAD).pass(45).share(), 90.0);
    assert!(run.was_taken_back());
    // After an operator's rollback, it does not.
    run.stable(WELL).command(ROLLBACK).pass(100).stable(DEAD);
    assert_eq!(run.pass(100).share(), 0.0);
}

#[test]
fn candidate_returns_at_little_traffic() {
    let mut run = start(90, &[MANUAL]).with_rate(3.0);
    assert!(
        run.pass(60)
            .candidate(DEAD)
            .seconds_to_roll_back(60)
            .is_some()
    );
    run.pass(120).candidate(WELL).pass(60).stable(DEAD);
    assert_eq!(run.pass(60).share(), 90.0);
}

#[test]
fn rollback_is_reverted_if_stable_is_slow_with_all_users() {
    let mut run = start(90, &[MANUAL]);
    assert!(
        run.pass(60)
            .candidate(failing(0.05))
            .seconds_to_roll_back(120)
            .is_some()
    );
    assert!(run.chill(STABLE, u64::MAX).pass(60).share() > 0.0);
    assert!(run.was_taken_back());
}

#[test]
fn finished_release_ramps_again_after_half_a_rollback() {
    let mut run = start(50, &[]);
    assert_eq!(run.pass(120).share(), 100.0);
    run.capacity[STABLE] = 60.0;
    assert!(
        run.candidate(failing(0.05))
            .until(120, |it| it.share() <= 50.0)
            .is_some()
    );
    assert_eq!(run.pass(30).candidate(WELL).pass(300).share(), 100.0);
}

#[test]
fn steps_of_a_rollback_take_their_time() {
    let mut run = start(90, &[MANUAL, "degrade: { fail_back: { every: 2m } }"]);
    run.pass(60).candidate(failing(0.05));
    assert!(run.until(120, |it| it.share() <= 50.0).is_some());
    assert_eq!(run.pass(115).share(), 50.0);
    assert_eq!(run.pass(10).share(), 25.0);
}

#[test]
fn candidate_that_redirects_everybody_stays_rolled_back() {
    let mut run = start(50, &[MANUAL]);
    run.stable(answering(404, 0.2))
        .pass(60)
        .candidate(answering(302, 1.0));
    assert!(run.seconds_to_roll_back(30).is_some());
    assert_eq!(
        run.pass(200).share(),
        0.0,
        "the stable version answers as before"
    );
}

/// These fractions of the responses are slow by nature. The candidate's errors come at once, from the second minute on.
fn slow_by_nature(share: u8, [candidate, stable]: [f64; 2], errors: f64) -> Run {
    let slow = |fraction, answers| Answers {
        tail: (fraction, 2000),
        ..answers
    };
    let mut run = start(share, &[MANUAL]);
    run.candidate(slow(candidate, WELL))
        .stable(slow(stable, WELL));
    run.pass(60).candidate(slow(candidate, failing(errors)));
    run
}

#[test]
fn stable_version_that_gets_slower_gives_users_back() {
    let mut run = slow_by_nature(90, [0.2, 0.2], 0.05);
    assert!(run.seconds_to_roll_back(60).is_some());
    assert!(run.chill(STABLE, u64::MAX).pass(60).share() > 0.0);
    assert!(run.was_taken_back());
}

mod long {
    use super::*;

    #[test]
    fn stable_version_that_was_out_takes_over_once_repaired() {
        let mut run = start(50, &[MANUAL]);
        run.pass(60).stable(DEAD).pass(300).command(set_weight(100));
        run.pass(600).stable(WELL).pass(600).candidate(DEAD);
        assert!(run.seconds_to_roll_back(10).is_some());
    }

    #[test]
    fn stable_version_as_slow_as_ever_keeps_its_users() {
        for (name, share, slow) in [
            ("both are slow", 50, [1.0, 1.0]),
            ("in more steps", 90, [1.0, 1.0]),
            ("in one step", 10, [1.0, 1.0]),
            ("stable has had no traffic", 100, [1.0, 1.0]),
            ("both have streams", 50, [0.4, 0.4]),
            ("the candidate is fast", 50, [0.0, 1.0]),
            ("it is fast and had all users", 100, [0.0, 1.0]),
        ] {
            let mut run = slow_by_nature(share, slow, 0.2);
            assert!(run.seconds_to_roll_back(55).is_some(), "{name}");
            assert_eq!(run.highest(200), 0.0, "{name}");
            assert!(
                !run.was_taken_back() && run.alerts_of_stable() == 0,
                "{name}"
            );
        }
    }

    #[test]
    fn candidate_returns_only_while_stable_does_worse() {
        let gone = answering(404, 1.0);
        for (name, share, candidate, testers, (stable, seconds), returns) in [
            (
                "stable fails for a moment",
                10,
                DEAD,
                0.0,
                (failing(0.4), 1),
                false,
            ),
            ("testers meet errors", 10, DEAD, 50.0, (WELL, 60), false),
            ("it answers 404", 90, gone, 0.0, (failing(0.4), 1), false),
            (
                "it answers 404, and stable nothing",
                90,
                gone,
                0.0,
                (DEAD, 30),
                false,
            ),
            ("it fails less", 90, failing(0.3), 0.0, (DEAD, 30), true),
        ] {
            let mut run = start(share, &[MANUAL, AT_ONCE]);
            assert!(
                run.pass(60)
                    .candidate(candidate)
                    .seconds_to_roll_back(60)
                    .is_some(),
                "{name}"
            );
            run.add_testers(testers)
                .pass(30)
                .stable(stable)
                .pass(seconds)
                .stable(WELL);
            assert!(run.highest(15) <= f64::from(share), "{name}");
            assert_eq!(run.was_taken_back(), returns, "{name}");
            assert_eq!(run.pass(90).share(), 0.0, "{name}");
        }
    }
}
