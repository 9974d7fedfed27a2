use ombre_plan::share::Share;
use serde_json::json;

use super::cluster::{CANDIDATE, STABLE};
use super::simulation::{Event, Simulation, Write};
use super::{HOLDS, committed, rests_on};
use crate::record::{Failure, MAX_FAILED, Record};
use crate::settings::Hold;
use crate::testing::key;
use crate::workload::Provisional;
use crate::workload::request::URGENT;
use crate::workload::resources::DEPLOYMENT;

fn promoted(hold: Hold) -> Simulation {
    let mut run = committed(hold, "v1", "Finishing");
    run.until("Stable Stable");
    rests_on(&mut run, "v1", hold == Hold::Pause);
    run
}

/// Commits an image, and returns whether it gets a candidate.
fn gets_canary(run: &mut Simulation, image: &'static str) -> bool {
    run.apply(Event::Commit(image));
    (0..20).any(|_| {
        run.rounds(1);
        run.cluster.pods[CANDIDATE]
            .iter()
            .any(|(own, _)| own == image)
    })
}

#[test]
fn previous_template_rolls_at_once_but_only_once() {
    for hold in HOLDS {
        let mut run = promoted(hold);
        run.restart();
        run.apply(Event::Commit("v0"));
        run.rounds(1);
        assert!(!run.cluster.is_paused());
        assert!(!gets_canary(&mut run, "v0"));
        rests_on(&mut run, "v0", hold == Hold::Pause);
        assert!(gets_canary(&mut run, "v1"));
    }
}

#[test]
fn going_back_ends_any_canary() {
    for (image, state) in [
        ("v2", "Progressing"),
        ("v2", "Finishing"),
        ("broken", "FailedBack"),
    ] {
        let mut run = promoted(Hold::Admission);
        run.apply(Event::Commit(image));
        run.until(state);
        assert!(!gets_canary(&mut run, "v0"), "{state}");
        rests_on(&mut run, "v0", false);
    }
}

#[test]
fn commit_does_not_stop_the_way_back() {
    let mut run = promoted(Hold::Admission);
    run.apply(Event::Commit("v0"));
    run.rounds(3);
    assert_eq!(run.cluster.pods[STABLE][0].0, "v1");
    run.apply(Event::Commit("broken"));
    run.until("FailedBack");
    rests_on(&mut run, "v0", true);
}

#[test]
fn failure_is_remembered_until_a_retry() {
    let mut run = promoted(Hold::Admission);
    for (image, state) in [
        ("broken", "FailedBack FailedBack"),
        ("unpullable", "FailedBack Image"),
    ] {
        run.apply(Event::Commit(image));
        run.until(state);
    }
    run.restart();
    assert!(!gets_canary(&mut run, "broken"));
    assert!(run.state().starts_with("FailedBack FailedBack: it fails"));

    assert!(!gets_canary(&mut run, "v1"));
    let deployments = run.cluster.objects.get_mut(&DEPLOYMENT).unwrap();
    deployments
        .items
        .as_mut()
        .unwrap()
        .remove(&key().sibling(CANDIDATE));
    run.rounds(5);
    assert!(!gets_canary(&mut run, "unpullable"));
    assert!(gets_canary(&mut run, "broken"));
    assert!(!gets_canary(&mut run, "v0"));
    rests_on(&mut run, "v0", false);
}

#[test]
fn fresh_fail_back_stops_scaling_and_is_remembered() {
    let mut run = committed(Hold::Admission, "v1", "Progressing");
    run.provisional = Some(Provisional::FailBack("it fails".to_owned()));
    run.apply(Event::Scale(20));
    run.rounds_without(Event::Judge, 10);
    assert_eq!(run.cluster.pods[CANDIDATE].len(), 1);
    run.apply(Event::Revert);
    rests_on(&mut run, "v0", false);
    run.provisional = None;
    assert!(!gets_canary(&mut run, "v1"));
}

#[test]
fn oldest_failure_is_forgotten() {
    let mut record = Record::default();
    for number in 0..=MAX_FAILED {
        record.remember(&number.to_string(), Failure::new("FailedBack", ""));
    }
    assert_eq!(record.failed.len(), MAX_FAILED);
    assert!(record.failure_of("0").is_none() && record.failure_of("1").is_some());
}

#[test]
fn new_commit_sends_no_promoted_user_back() {
    for (hold, state, rounds) in [
        (Hold::Pause, "Promoted", 0),
        (Hold::Admission, "Promoted", 0),
        (Hold::Admission, "Finishing", 0),
        (Hold::Admission, "Finishing", 2),
    ] {
        let mut run = committed(hold, "v1", state);
        run.rounds(rounds);
        run.apply(Event::Commit("v2"));
        for _ in 0..60 {
            run.rounds(1);
            let has_old_pods = run.cluster.pods[STABLE].iter().any(|(own, _)| own == "v0");
            assert!(
                !has_old_pods || run.served == Share::FULL,
                "{state} {rounds}"
            );
        }
        rests_on(&mut run, "v2", hold == Hold::Pause);
        assert!(!gets_canary(&mut run, "v1"));
    }
}

#[test]
fn stable_pods_stay_through_the_watch() {
    let mut run = committed(Hold::Admission, "v1", "Progressing");
    run.provisional = Some(Provisional::Promotion);
    for image in ["v1", "v2"] {
        run.apply(Event::Commit(image));
        run.rounds(30);
        assert_eq!(run.served, Share::FULL);
        assert!(run.cluster.pods[STABLE].iter().all(|(own, _)| own == "v0"));
    }
}

#[test]
fn scale_from_zero_starts_the_stable_template() {
    for next in ["v1", "v2"] {
        let mut run = promoted(Hold::Admission);
        assert!(!gets_canary(&mut run, "v0"));
        for event in [Event::Commit(next), Event::Scale(0), Event::Scale(2)] {
            run.rounds_without(Event::Judge, 10);
            run.apply(event);
        }
        run.apply(Event::Kubernetes);
        assert_eq!(run.cluster.pods[STABLE][0].0, "v0");
    }
}

fn commit_hotfix(run: &mut Simulation, image: &'static str) {
    run.apply(Event::Commit(image));
    let patch = json!({ "metadata": { "annotations": { URGENT: "incident 7" } } });
    run.cluster.patch(DEPLOYMENT, STABLE, &patch);
}

#[test]
fn hotfix_replaces_a_running_candidate() {
    for hold in HOLDS {
        let mut run = committed(hold, "v1", "Progressing");
        commit_hotfix(&mut run, "v2");
        run.rounds_without(Event::Judge, 20);
        assert_eq!(run.cluster.pods[CANDIDATE][0].0, "v2");
        assert!(run.traffic.as_ref().unwrap().0.is_urgent);
        run.until("Stable Stable");
        rests_on(&mut run, "v2", hold == Hold::Pause);
        assert!(!run.promoted.contains("v1"));
    }
}

#[test]
fn commit_ends_the_only_running_build_only_for_a_reason() {
    for (provisional, is_urgent, ends) in [
        (None, false, false),
        (Some(Provisional::NoEvidence), false, false),
        (Some(Provisional::NoEvidence), true, true),
        (Some(Provisional::Undecided), false, true),
    ] {
        let mut run = committed(Hold::Admission, "v1", "Progressing");
        run.provisional.clone_from(&provisional);
        run.may_strand_users = ends;
        if is_urgent {
            commit_hotfix(&mut run, "v2");
        } else {
            run.apply(Event::Commit("v2"));
        }
        run.apply(Event::KillPods(STABLE));
        for _ in 0..10 {
            run.apply(Event::Watch);
            run.apply(Event::Operate(Write::Done));
        }
        assert_eq!(
            run.has_canary(),
            !ends,
            "{provisional:?}, urgent: {is_urgent}"
        );
    }
}

#[test]
fn commit_waits_for_a_candidate_that_fixes_ready_pods() {
    for (provisional, image, stays) in [
        (None, "v2", false),
        (Some(Provisional::Fix), "v2", true),
        (Some(Provisional::Fix), "v0", false),
    ] {
        let mut run = committed(Hold::Admission, "v1", "Progressing");
        run.provisional = provisional;
        run.apply(Event::Commit(image));
        for _ in 0..10 {
            run.apply(Event::Watch);
            run.apply(Event::Operate(Write::Done));
        }
        assert_eq!(run.has_canary(), stays, "{}", run.state());
        assert_eq!(run.state().contains("keeps its users"), stays);
    }
}

#[test]
fn status_asks_for_a_hotfix_where_a_commit_would_wait() {
    for (provisional, is_stable_down, asks) in [
        (Provisional::NoEvidence, true, true),
        (Provisional::NoEvidence, false, false),
        (Provisional::Undecided, true, false),
    ] {
        let mut run = committed(Hold::Admission, "v1", "Progressing");
        run.provisional = Some(provisional);
        if is_stable_down {
            run.apply(Event::KillPods(STABLE));
        }
        for _ in 0..10 {
            run.apply(Event::Watch);
            run.apply(Event::Operate(Write::Done));
        }
        let state = run.state();
        assert!(state.contains("commit a fix"), "{state}");
        assert_eq!(state.contains(URGENT), asks, "{state}");
    }
}

#[test]
fn revert_by_two_builds_passes_a_canary() {
    let mut run = promoted(Hold::Admission);
    for image in ["v2", "v0"] {
        assert!(gets_canary(&mut run, image), "{image}");
        run.until("Stable Stable");
        rests_on(&mut run, image, false);
    }
}
