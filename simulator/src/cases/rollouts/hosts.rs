//! Candidates without hosts: known beforehand, found out by traffic, or lost for a while.

use ombre_release::machine::PhaseName::{FailedBack, Freezing, Stable};
use ombre_release::machine::{Blame, MovedBy};

use super::*;
use crate::application::Delivery;
use crate::world::Hosts;

const UNREACHABLE: Answer = Answer::Delivered(Delivery::Refused);
const DOWN: Answers = WELL.with(UNREACHABLE, 1.0);
const UNGUARDED: &str = "degrade: null";

impl Run {
    /// The highest share of users or of copies in the next seconds.
    fn highest_with_copies(&mut self, seconds: u64) -> f64 {
        let decisions = (0..seconds).map(|_| self.pass(1).release().decision());
        let highest = decisions.map(|it| it.share.max(it.shadow)).max();
        highest.unwrap_or_default().as_percent()
    }
}

#[test]
fn candidate_without_a_host_waits_for_one() {
    for (ramp, weight, hosts) in [
        (AUTOMATIC, 10, Hosts::Unhealthy),
        (MANUAL, 10, Hosts::NoCluster),
        (UNGUARDED, 10, Hosts::Unhealthy),
        (AUTOMATIC, 100, Hosts::Unhealthy),
    ] {
        let name = format!("{ramp}, {weight}%");
        let mut run = start_scraped(0, &[ramp]);
        run.hosts(hosts).pass(5);
        // What testers meet meanwhile does not count against it.
        run.edit(&format!(
            "{}\nrollout: {{ weight: {weight} }}",
            versions("shop", "r3")
        ));
        assert_eq!(
            run.candidate(DOWN)
                .add_testers(20.0)
                .highest_with_copies(60),
            0.0,
            "{name}"
        );
        run.hosts(Hosts::Unknown).restart();
        assert_eq!(
            run.highest_with_copies(90),
            0.0,
            "{name}: no news is no host"
        );
        run.hosts(hosts).pass(5);
        for command in [Command::Promote, Command::FollowPolicy] {
            assert!(run.try_command(command).is_err(), "{name}: {command:?}");
        }
        run.candidate(WELL).pass(1).hosts(Hosts::Healthy);
        assert_eq!(run.pass(2).share(), f64::from(weight), "{name}");
        assert_eq!(run.pass(7).share(), f64::from(weight), "{name}");
        assert_eq!(run.release().moved_by, MovedBy::Policy, "{name}");
    }
}

#[test]
fn share_given_before_anything_was_known_is_withdrawn() {
    let sync_log = "degrade: { sync_log: { apply_url: 'http://PEERS/apply' } }";
    type Prepare = fn(&mut Run);
    let cases: [(&str, &[&str], Prepare, PhaseName); 5] = [
        ("nothing was known", &[], |_| {}, Stable),
        ("it had users", &[], |it| _ = it.pass(5), FailedBack),
        (
            "it had a host",
            &[],
            |it| _ = it.candidate(DOWN).hosts(Hosts::Healthy).pass(1),
            FailedBack,
        ),
        (
            "an operator gave the share",
            &[],
            |it| _ = it.command(set_weight(60)),
            FailedBack,
        ),
        ("it may have writes", &[sync_log], |_| {}, Freezing),
    ];
    for (name, fields, prepare, expected) in cases {
        let mut run = start_scraped(50, fields);
        prepare(&mut run);
        run.candidate(DOWN).hosts(Hosts::Unhealthy).pass(3);
        assert_eq!(run.phase(), expected, "{name}");
        assert_eq!(run.release().trips, [], "{name}");
    }
}

#[test]
fn early_rollback_becomes_a_wait_for_a_host() {
    let mut run = start_scraped(90, &[]);
    assert!(run.candidate(DOWN).seconds_to_roll_back(3).is_some());
    assert!(run.hosts(Hosts::Unhealthy).pass(2).release().waits);
    assert_eq!(
        run.candidate(WELL).hosts(Hosts::Healthy).pass(1).share(),
        90.0
    );
}

#[test]
fn first_health_check_withdraws_no_share() {
    let mut run = start_scraped(50, &[MANUAL]).with_rate(0.0);
    run.pass(1)
        .hosts(Hosts::Unhealthy)
        .pass(1)
        .hosts(Hosts::Healthy)
        .pass(5);
    assert_eq!(run.lowest, 50.0);
}

mod long {
    use super::*;

    #[test]
    fn only_the_version_itself_is_locked_out() {
        // The rollback takes longer than the evidence of its cause is kept.
        let slowly = "degrade: { fail_back: { every: 40s } }";
        for (name, source, fault, blame) in [
            (
                "restarts",
                "{}",
                WELL.with(UNREACHABLE, 0.03),
                Blame::Unreachable,
            ),
            ("all hosts", "{}", DOWN, Blame::Unreachable),
            ("errors", "{}", failing(0.03), Blame::Version),
            (
                "timeouts",
                "{}",
                WELL.with(Answer::TimedOut, 1.0),
                Blame::Version,
            ),
            ("totals cannot tell", STATISTICS, DOWN, Blame::Version),
        ] {
            let mut run = start_scraped(50, &[slowly, source]);
            run.pass(60);
            for cool_down in [300, 600, 1200] {
                assert!(
                    run.candidate(fault).seconds_to_roll_back(200).is_some(),
                    "{name}"
                );
                assert_eq!(run.release().reach.blame, blame, "{name}");
                // Cool-downs have a jitter.
                assert_eq!(
                    run.candidate(WELL).highest_with_copies(cool_down - 1),
                    0.0,
                    "{name}"
                );
                run.pass(100 + cool_down / 4);
            }
            let is_locked = run.release().locked.is_some();
            assert_eq!(is_locked, blame == Blame::Version, "{name}");
            assert_eq!(run.share() == 0.0, is_locked, "{name}");
        }
    }

    #[test]
    fn nothing_goes_forward_without_a_host() {
        let next = versions("shop", "r3");
        let shadowed = format!("{SHADOW}\n{next}");
        for (name, weight, edit, without, with) in [
            ("the first weight", 0, "rollout: { weight: 20 }", 0.0, 20.0),
            ("a higher weight", 10, "rollout: { weight: 20 }", 10.0, 20.0),
            ("the next build", 10, &next, 0.0, 10.0),
            ("a shadow", 10, &shadowed, 0.0, 20.0),
            ("a step", 10, AUTOMATIC, 10.0, 50.0),
        ] {
            let mut run = start_scraped(weight, &[MANUAL]);
            run.pass(5).hosts(Hosts::Unhealthy).pass(5).edit(edit);
            assert_eq!(run.highest_with_copies(150), without, "{name}");
            assert_eq!(
                run.hosts(Hosts::Healthy).highest_with_copies(9),
                with,
                "{name}"
            );
        }
    }

    #[test]
    fn candidate_that_was_never_up_is_tried_again_soon() {
        for fields in [AUTOMATIC, "verification: open", MANUAL] {
            let mut run = start(50, &[fields]);
            run.candidate(DOWN);
            let tries = Vec::from_iter((1..=400).filter(|_| {
                let before = run.share();
                run.pass(1).share() > before
            }));
            let pauses = tries.windows(2).map(|it| it[1] - it[0]);
            assert!(tries.len() == 5 && tries[0] <= 20, "{fields}: {tries:?}");
            assert!(
                pauses.is_sorted_by(|one, next| one < next),
                "{fields}: {tries:?}"
            );
            assert_eq!(run.release().trips, [], "{fields}");
            assert!(
                run.candidate(WELL)
                    .until(600, |it| it.share() >= 50.0)
                    .is_some(),
                "{fields}"
            );
            run.pass(60);
            assert_eq!(run.release().reach.fail_backs, [], "{fields}");
        }
    }
}
