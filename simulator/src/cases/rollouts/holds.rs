//! Blackouts, guardrails, gates and shadows.

use ombre_release::machine::StepApproval;

use super::*;

#[test]
fn release_that_begins_in_a_blackout_gets_users_after_it() {
    let mut run = start(50, &[]);
    assert_eq!(run.blackout(true).next_build("r3").highest(60), 0.0);
    run.command(Command::Pause).blackout(false);
    assert_eq!(run.pass(5).share(), 0.0, "it is paused too");
    assert_eq!(run.command(Command::Resume).pass(1).share(), 50.0);
    assert_eq!(run.pass(54).share(), 100.0);

    let holidays = "{ from: '2026-01-01T00:00', to: '2026-01-01T00:04', reason: holidays }";
    run.edit(&format!("rollout: {{ blackouts: [{holidays}] }}"))
        .next_build("r4");
    assert_eq!(run.highest(118), 0.0);
    assert_eq!(run.pass(4).share(), 50.0);

    // A build that has had users waits too.
    run.blackout(true).next_build("r5").next_build("r4");
    assert_eq!(run.highest(60), 0.0);
    assert_eq!(run.blackout(false).pass(2).share(), 50.0);
}

#[test]
fn guardrail_rolls_back_only_to_a_version_that_serves() {
    for (name, stable, expected) in [("well", WELL, 0.0), ("dead", DEAD, 50.0)] {
        let mut run = start(50, &[MANUAL, GUARDRAIL]);
        run.guardrail = Some(0.0);
        run.pass(60).stable(stable).pass(20).guardrail = Some(2.0);
        assert_eq!(run.pass(120).share(), expected, "{name}");
    }
}

#[test]
fn ramp_waits_for_gates_and_guardrails() {
    let mut run = start(50, &[GUARDRAIL, GATE]);
    run.guardrail = Some(2.0);
    assert_eq!(run.pass(25).share(), 50.0, "the value is too high");
    run.guardrail = Some(0.0);
    assert_eq!(run.pass(60).share(), 50.0, "the gate is closed");
    run.gate().is_open = true;
    assert_eq!(run.pass(10).share(), 100.0);
}

#[test]
fn approval_counts_only_for_what_was_asked() {
    let mut run = start(
        10,
        &["rollout: { steps: [{ weight: 10, wait: person }, 100] }"],
    );
    let asked = run.pass(5).release().decision_id;
    assert!(run.next_build("r3").release().decision_id > asked);
    assert!(
        run.pass(5)
            .command(Command::Approve)
            .release()
            .approval
            .approved
            .is_some()
    );
    assert!(run.candidate(DEAD).seconds_to_roll_back(60).is_some());
    assert_eq!(run.release().approval, StepApproval::default());
}

#[test]
fn gate_rolls_nothing_back_while_an_operator_decides() {
    let mut run = start(50, &[MANUAL, &GATE.replace("step", "fail_back")]);
    let questions = |run: &mut Run, seconds| {
        run.gate().questions = 0;
        run.pass(seconds).gate().questions
    };
    assert!(questions(&mut run, 5) > 0);
    run.command(Command::Unguard("60s".parse().unwrap()));
    assert_eq!(questions(&mut run, 58), 0);
    assert!(questions(&mut run, 5) > 0);
}

#[test]
fn candidate_that_fails_in_the_shadow_gets_no_users() {
    for (candidate, expected) in [(DEAD, 0.0), (failing(0.1), 0.0), (WELL, 50.0)] {
        let mut run = start_scraped(50, &[MANUAL, SHADOW]);
        assert_eq!(
            run.candidate(candidate).highest(450),
            expected,
            "{candidate:?}"
        );
        assert_eq!(run.failures(450), 0.0, "{candidate:?}");
    }
}

#[test]
fn shadow_lasts_as_long_as_the_policy_says() {
    for seconds in [15, 120] {
        let mut run = start_scraped(
            50,
            &[MANUAL, &SHADOW.replace("30s", &format!("{seconds}s"))],
        );
        assert_eq!(run.highest(seconds - 1), 0.0, "{seconds} s");
        assert_eq!(run.pass(6).share(), 50.0, "{seconds} s");
    }
}

#[test]
fn candidate_whose_shadow_is_removed_begins_with_its_weight() {
    for (name, seconds, candidate, expected) in
        [("in it", 5, WELL, 10.0), ("after it failed", 60, DEAD, 0.0)]
    {
        let mut run = start_scraped(10, &[SHADOW, "rollout: { hold: 1m }"]);
        run.candidate(candidate).pass(seconds).edit(NO_SHADOW);
        assert_eq!(run.pass(2).share(), expected, "{name}");
    }
}

#[test]
fn shadow_comes_before_what_holds_the_first_users() {
    let mut run = start_scraped(50, &[SHADOW]);
    assert_eq!(
        run.blackout(true).next_build("r3").pass(20).phase(),
        PhaseName::Verifying
    );
    assert_eq!(run.restart().highest(100), 0.0, "the blackout holds it");
    assert_eq!(run.blackout(false).pass(3).share(), 50.0);
    assert_eq!(run.pass(100).share(), 100.0);
}

mod long {
    use super::*;

    #[test]
    fn no_command_skips_the_shadow_by_mistake() {
        let mut run = start_scraped(50, &[SHADOW]).with_rate(50.0);
        assert!(run.candidate(DEAD).seconds_to_roll_back(60).is_some());
        assert_eq!(run.command(Command::Promote).phase(), PhaseName::Verifying);
        assert_eq!(run.highest(700), 0.0, "it fails again");
        run.next_build("r3")
            .candidate(DEAD)
            .command(ROLLBACK)
            .command(Command::Resume);
        assert_eq!(run.highest(700), 0.0);
    }

    #[test]
    fn shadow_that_a_policy_gets_later_comes_first_too() {
        for (name, weight, is_blackout) in [("weight of 0", 0, false), ("blackout", 10, true)] {
            let mut run = start_scraped(weight, &[]).with_rate(50.0);
            run.blackout(is_blackout)
                .next_build("r3")
                .candidate(DEAD)
                .pass(5);
            run.edit("rollout: { weight: 20, steps: [{ shadow: 20, for: 30s }, 50, 100] }")
                .blackout(false);
            assert_eq!(run.highest(700), 0.0, "{name}");
            drop(run.try_command(Command::FollowPolicy));
            assert_eq!(run.share(), 0.0, "{name}: it has not passed");
        }
    }
}
