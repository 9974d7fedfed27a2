//! How soon a failing candidate loses its users, and what locks it out.

use ombre_release::machine::Phase;

use super::*;
use crate::scenario::{Fault, Symptom, Target};

/// Four more services, whose candidates fail this percentage of their requests from the second minute on.
fn with_neighbors(share: u8, errors: u8, source: &str) -> Run {
    let mut scenario = scenario(share, &[MANUAL, source]);
    scenario.has_admin_addresses = source == STATISTICS;
    scenario.services.extend(NEIGHBORS.map(|name| {
        let mut service = named_service(name, share, &[MANUAL, source]);
        (service.traffic.rate, service.traffic.users) = (100.0, 10_000);
        service.faults =
            vec![Fault::new(Target::Build("r2"), Symptom::Errors(errors), 60).lasting(80)];
        service
    }));
    Run::new(scenario, &[users(100.0)])
}

const NEIGHBORS: [&str; 4] = ["s1", "s2", "s3", "s4"];

#[test]
fn outage_is_rolled_back_in_seconds() {
    for (share, rate, limit) in [(50, 100.0, 2), (100, 30.0, 4), (100, 10.0, 10)] {
        let mut run = start(share, &[MANUAL]).with_rate(rate);
        let took = run.pass(60).candidate(DEAD).seconds_to_roll_back(60);
        assert!(
            took.is_some_and(|it| it <= limit),
            "{rate} requests/s: {took:?}"
        );
    }
}

#[test]
fn outages_of_five_services_are_rolled_back_together() {
    let mut run = with_neighbors(100, 100, "{}");
    run.pass(60).candidate(DEAD).pass(4);
    for name in ["shop"].into_iter().chain(NEIGHBORS) {
        assert_eq!(run.view_of(name).phase, PhaseName::FailedBack, "{name}");
    }
}

#[test]
fn outage_is_rolled_back_during_a_pause() {
    let mut run = start(50, &[]);
    run.pass(5).command(Command::Pause).pass(60).candidate(DEAD);
    assert!(run.seconds_to_roll_back(2).is_some());
    assert_eq!(run.highest(700), 0.0, "until an operator resumes it");
}

#[test]
fn outage_is_rolled_back_after_a_restart() {
    let mut run = start(50, &[MANUAL]);
    run.pass(60).candidate(DEAD).restart();
    assert!(run.seconds_to_roll_back(2).is_some());
}

#[test]
fn partial_fault_is_found_between_many_restarts() {
    let mut run = start(50, &[MANUAL]);
    run.pass(60).candidate(failing(0.3));
    for _ in 0..8 {
        run.restart().pass(45);
    }
    assert_eq!(run.share(), 0.0);
}

#[test]
fn candidate_that_answers_404_is_not_promoted() {
    for (name, missing, is_rolled_back) in [("to everybody", 1.0, true), ("to some", 0.2, false)] {
        let mut run = start(50, &[]);
        run.stable(answering(404, 0.05))
            .candidate(answering(404, missing));
        assert_eq!(run.pass(15).share() == 0.0, is_rolled_back, "{name}");
        assert!(run.highest(120) <= 50.0, "{name}");
    }
}

#[test]
fn old_outage_of_an_idle_stable_version_excuses_nothing() {
    let mut run = start(50, &[MANUAL]);
    run.pass(10).stable(DEAD).pass(60).command(set_weight(100));
    run.pass(120).stable(WELL).candidate(DEAD);
    assert!(run.until(30, |it| it.share() == 0.0).is_some(), "{run}");
}

#[test]
fn cold_candidate_is_not_rolled_back() {
    let mut run = start(50, &["rollout: { hold: 1m }"]);
    assert_eq!(run.chill(CANDIDATE, 1200).pass(60).share(), 50.0);
    assert_eq!((run.pass(60).share(), run.lowest), (100.0, 50.0));
}

#[test]
fn operator_keeps_an_automatic_rollback() {
    for fault in [DEAD, answering(404, 1.0)] {
        let mut run = start(50, &[]).with_rate(50.0);
        assert_eq!(run.candidate(fault).pass(30).share(), 0.0, "{fault:?}");
        assert_eq!(
            run.candidate(WELL).command(ROLLBACK).highest(700),
            0.0,
            "{fault:?}"
        );
        run.command(Command::Resume);
        assert!(
            run.until(1000, |it| it.share() == 100.0).is_some(),
            "{fault:?}"
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn candidate_that_cannot_serve_everybody_is_locked_out() {
        let mut run = start(50, &[]);
        run.capacity = [70.0, 60.0];
        assert!(
            run.until(7200, |it| it.release().locked.is_some())
                .is_some()
        );
        assert!(run.pass(900).failures(600) < 0.02, "{}", run.failures(600));
    }

    #[test]
    fn candidate_without_users_is_not_judged_by_testers() {
        let mut run = start(0, &[]).with_rate(50.0);
        run.candidate(DEAD)
            .add_testers(20.0)
            .pass(60)
            .candidate(WELL);
        assert_eq!((run.highest(700), run.alerts()), (0.0, vec![]));
        // An operator's rollback and resumption give it no users either.
        run.command(ROLLBACK).command(Command::Resume);
        assert_eq!(run.highest(700), 0.0);
        assert_eq!(run.command(Command::Promote).pass(100).share(), 100.0);
    }

    #[test]
    fn intermittent_fault_locks_automatic_moves() {
        let mut run = start(100, &["verification: open"]).with_rate(20.0);
        run.add_testers(1.0);
        let mut rollbacks = Vec::new();
        for second in 0..3600 {
            let before = run.phase();
            run.candidate(if (second / 20) % 2 == 0 { WELL } else { DEAD })
                .pass(1);
            if let Phase::FailedBack { since, until, .. } = run.release().phase
                && before != PhaseName::FailedBack
            {
                rollbacks.push((since, until));
            }
        }
        assert!(
            rollbacks.is_sorted_by(|one, next| next.0 >= one.1),
            "one per cool-down: {rollbacks:?}"
        );
        assert_eq!((rollbacks.len(), run.phase()), (3, PhaseName::FailedBack));
        assert!(run.alerts().contains(&Alert::Locked));
    }

    #[test]
    fn weak_evidence_says_that_other_services_hold_it() {
        // Reports show which users fail, and that is no weak evidence.
        let mut run = with_neighbors(50, 10, STATISTICS);
        let holds = |run: &Run| {
            let waiting = ["shop"]
                .into_iter()
                .chain(NEIGHBORS)
                .map(|name| run.view_of(name));
            Vec::from_iter(
                waiting
                    .filter(|it| it.share.as_percent() == 50.0)
                    .flat_map(|it| it.held_by),
            )
        };
        run.pass(60).candidate(failing(0.1));
        assert_eq!(holds(run.pass(40)), ["many faults at once"; 5], "all fail");
        assert!(
            holds(run.pass(40)).contains(&"other fail-backs"),
            "{:?}",
            holds(&run)
        );
        assert_eq!(holds(run.candidate(WELL).pass(120)), [""; 0]);
    }
}
