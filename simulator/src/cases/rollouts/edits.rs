//! Edits of the policy during a rollout.

use super::*;

#[test]
fn lowered_weight_stays_and_a_raised_one_ramps_on() {
    for (before, after, expected) in [(100, 20, 20.0), (0, 60, 100.0)] {
        let mut run = start(before, &[]);
        run.pass(60)
            .edit(&format!("rollout: {{ weight: {after} }}"));
        assert_eq!(run.pass(200).share(), expected, "{after}%");
    }
}

#[test]
fn ended_ramp_goes_on_when_the_policy_gets_more_steps() {
    let mut run = start(10, &["rollout: { steps: [10, 50] }"]);
    // An operator takes the last step, and the evidence confirms it.
    assert_eq!(run.command(Command::Promote).pass(120).share(), 50.0);
    assert_eq!(
        run.edit("rollout: { steps: [10, 50, 100] }")
            .pass(120)
            .share(),
        100.0
    );
}

#[test]
fn ramp_begins_when_the_policy_allows_it() {
    for (weight, ramp, edit) in [
        (10, MANUAL, AUTOMATIC),
        (0, AUTOMATIC, "rollout: { weight: 10 }"),
    ] {
        let mut run = start(weight, &[ramp]);
        assert_eq!(run.highest(150), f64::from(weight), "{edit}");
        assert!(
            run.edit(edit)
                .until(400, |it| it.share() == 100.0)
                .is_some(),
            "{edit}"
        );
    }
}

#[test]
fn next_release_begins_where_users_expect_it() {
    // Each has the candidate, its build, and the stable version.
    let cases: [(&str, &[[&str; 3]], f64); 4] = [
        (
            "slots in turn",
            &[
                ["canary", "null", "home"],
                ["home", "null", "canary"],
                ["canary", "null", "home"],
            ],
            10.0,
        ),
        (
            "an edit is undone",
            &[
                ["canary", "null", "home"],
                ["v2", "null", "home"],
                ["canary", "null", "home"],
            ],
            100.0,
        ),
        (
            "the same build is named",
            &[["canary", "null", "home"], ["canary", "b", "home"]],
            100.0,
        ),
        (
            "another build",
            &[["canary", "a", "home"], ["canary", "b", "home"]],
            10.0,
        ),
    ];
    let policy = |[candidate, build, stable]: [&str; 3]| {
        let versions = versions("shop", build).replace(']', ", { name: v2, cluster: shop_v2 }]");
        format!("{versions}\ndefault: {stable}\nrollout: {{ candidate: {candidate} }}")
    };
    for (name, attempts, expected) in cases {
        let mut run = start(10, &[MANUAL, &policy(attempts[0])]);
        for attempt in &attempts[1..] {
            run.pass(5);
            if run.share() < 100.0 {
                run.command(set_weight(100));
            }
            run.edit(&policy(*attempt));
        }
        assert_eq!(run.share(), expected, "{name}");
    }
}

#[test]
fn release_that_never_began_leaves_nothing_behind() {
    let mut run = start(10, &[MANUAL]);
    run.pass(5).command(Command::Pause);
    for build in ["r3", "r4", "r3"] {
        assert_eq!(run.next_build(build).share(), 0.0, "it waits");
    }
    assert_eq!(run.command(Command::Resume).share(), 10.0);
}

#[test]
fn first_named_build_after_a_rollback_is_a_new_attempt() {
    let mut run = start(50, &[MANUAL, &versions("shop", "null")]);
    assert!(
        run.pass(5)
            .candidate(DEAD)
            .seconds_to_roll_back(60)
            .is_some()
    );
    assert_eq!(run.next_build("r3").share(), 50.0);
}
