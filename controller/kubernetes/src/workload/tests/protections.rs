//! What a workload shares with slots.

use ombre_plan::share::Share;
use ombre_release::fleet::{PodState, WayBack};
use ombre_release::samples::Sum;
use serde_json::{Value, json};

use super::cluster::{CANDIDATE, STABLE};
use super::simulation::{Event, Simulation, WORKLOAD};
use super::{HOLDS, committed};
use crate::document::{self, Origin};
use crate::settings::Hold;
use crate::testing::{key, settings};
use crate::track::Track;
use crate::workload::Provisional;

fn origin(run: &Simulation) -> Origin {
    Origin::of(&run.world.in_force[1].text).unwrap()
}

fn service(run: &Simulation) -> Value {
    let (_, policy) = run.world.in_force[1].text.split_once('\n').unwrap();
    serde_json::from_str::<Value>(policy).unwrap()["services"][0].take()
}

/// `pin_pages`, `rescue` and `local_breaker` during a release.
fn safeguards(proxy: &str, fields: Value, track: &Track) -> Value {
    let grants = "namespaces: { shop: { workloads: true, hosts: [shop.example.com] } }";
    let settings = settings(&format!("proxy: {proxy}\n{grants}"));
    let mut spec = json!({
        "routes": [{ "name": "all", "hosts": ["shop.example.com"], "path": "/{*rest}" }],
        "workload": { "deployment": "checkout", "service": { "name": "checkout", "port": 80 } },
        "rollout": { "weight": 10 },
    });
    for (name, value) in fields.as_object().unwrap() {
        spec[name] = value.clone();
    }
    let (spec, _) = document::check(&key(), &spec.to_string(), &settings).unwrap();
    let service = spec.service(&key(), &settings, Some(track));
    let places = ["/rollout/pin_pages", "/degrade/rescue", "/local_breaker"];
    json!(places.map(|it| service.pointer(it)))
}

#[test]
fn safeguards_yield_to_the_spec_and_the_proxy() {
    let run = committed(Hold::Admission, "v1", "Progressing");
    let mut track = origin(&run).track.unwrap();
    let off = json!({ "enabled": false });
    #[rustfmt::skip]
    let cases = [
        ("gateway", json!({ "degrade": {} }), json!([true, {}, true])),
        ("istio", json!({ "degrade": {} }), json!([true, null, true])),
        ("gateway", json!({}), json!([null, null, null])),
        ("gateway", json!({ "degrade": {}, "rollout": { "weight": 10, "group": "a" } }), json!([true, null, true])),
        (
            "gateway",
            json!({ "degrade": { "rescue": off }, "rollout": { "weight": 10, "pin_pages": false }, "local_breaker": false }),
            json!([false, off, false]),
        ),
    ];
    for (proxy, fields, expected) in cases {
        let found = safeguards(proxy, fields.clone(), &track);
        assert_eq!(found, expected, "{proxy}: {fields}");
    }

    if let Track::Releasing(began_without_them) = &mut track {
        began_without_them.has_safeguards = false;
    }
    let found = safeguards("gateway", json!({ "degrade": {} }), &track);
    assert_eq!(found, json!([null, null, null]));
}

#[test]
fn fault_is_dated_against_the_start_of_the_pods() {
    let with_errors = |errors| Sum {
        requests: 100,
        errors,
        ..Sum::default()
    };
    let mut run = Simulation::new(Hold::Admission);
    run.stable_pods.recent = Some(with_errors(1));
    run.apply(Event::Commit("v1"));
    run.until("Waiting Waiting: 0 of 1 candidate pods");
    run.stable_pods.recent = Some(with_errors(100));
    run.until("Progressing");
    let terms = run.world.policy().terms_of(&key().service());
    assert_eq!(terms.stable_at_deployment, Some(with_errors(1)));
    assert!(terms.has_home);
}

#[test]
fn requests_from_before_the_loss_of_all_pods_date_no_fault() {
    let mut run = Simulation::new(Hold::Admission);
    run.stable_pods.recent = Some(Sum {
        requests: 100,
        ..Sum::default()
    });
    run.apply(Event::Commit("v1"));
    for _ in 0..10 {
        run.apply(Event::Kubernetes);
        run.apply(Event::KillPods(STABLE));
        run.rounds_without(Event::Kubernetes, 1);
    }
    run.until("Progressing");
    let terms = run.world.policy().terms_of(&key().service());
    assert_eq!(terms.stable_at_deployment, None);
}

#[test]
fn failed_build_is_not_drained_beside_failing_stable_pods() {
    for are_failing in [false, true] {
        let mut run = Simulation::new(Hold::Admission);
        run.world
            .apply(&WORKLOAD.replace("drain: 2s", "drain: 10m"));
        run.apply(Event::Commit("v1"));
        run.until("Progressing");
        run.stable_pods.are_failing = are_failing;
        run.apply(Event::RollBack);
        run.rounds(10);
        assert_eq!(run.cluster.pods[CANDIDATE].is_empty(), are_failing);
    }
}

/// Begins or ends a trial at this share, and lets the operator follow.
fn set_trial(run: &mut Simulation, percent: u8, is_running: bool) {
    let (_, traffic) = run.traffic.as_mut().unwrap();
    traffic.share = Share::whole_percent(percent);
    traffic.on_trial = is_running.then_some(traffic.share);
    run.apply(Event::Deliver);
    run.rounds_without(Event::Judge, 12);
}

#[test]
fn trial_lowers_the_pods_with_the_share_and_without_a_drain() {
    for (percent, pods, is_guilty) in [(0, 0, true), (0, 0, false), (25, 1, false)] {
        let mut run = Simulation::new(Hold::Admission);
        run.world.apply(&WORKLOAD.replace("drain: 2s", "drain: 1m"));
        run.apply(Event::Commit("v1"));
        run.until("Progressing");
        run.rounds_without(Event::Judge, 10);
        assert_eq!((run.cluster.ready(CANDIDATE), run.pass.pods.len()), (2, 0));

        set_trial(&mut run, percent, true);
        assert_eq!(run.cluster.pods[CANDIDATE].len(), pods);
        assert_eq!(run.pass.pods[&key().service()], PodState::Lowered);
        if is_guilty {
            run.apply(Event::RollBack);
            run.until("FailedBack FailedBack: it fails");
        } else {
            set_trial(&mut run, percent, false);
            assert_eq!(run.cluster.ready(CANDIDATE), 2);
            run.until("Stable Stable");
        }
    }
}

#[test]
fn next_commit_leaves_the_only_working_pods_alone() {
    let mut run = committed(Hold::Admission, "v1", "Progressing");
    run.provisional = Some(Provisional::Held);
    run.apply(Event::Commit("v2"));
    run.rounds_without(Event::Judge, 30);
    assert!(run.state().contains("roll it back"), "{}", run.state());
    assert_eq!(run.cluster.pods[CANDIDATE][0].0, "v1");
}

#[test]
fn users_stay_on_the_candidate_while_the_new_pods_fail() {
    for (hold, next) in HOLDS.into_iter().flat_map(|it| [(it, "v1"), (it, "v2")]) {
        let mut run = committed(hold, "v1", "Promoted");
        run.way_home = WayBack::Worse;
        run.until("Finishing StableFailing");
        run.rounds(5);
        run.apply(Event::Commit(next));
        run.rounds(30);
        assert!(run.state().contains("StableFailing"), "{}", run.state());
        assert_eq!((run.served, run.cluster.image(STABLE)), (Share::FULL, next));

        run.way_home = WayBack::Safe;
        run.until("Stable Stable");
    }
}

#[test]
fn promoted_build_keeps_its_id() {
    let mut run = committed(Hold::Admission, "v1", "Progressing");
    let versions = service(&run)["versions"].take();
    assert_ne!(versions[0]["build_id"], versions[1]["build_id"]);
    // That ends a failover, before any user tries the new pods.
    run.way_home = WayBack::Worse;
    run.until("Finishing StableFailing");
    assert_eq!(
        service(&run)["versions"][0]["build_id"],
        versions[1]["build_id"]
    );
    run.way_home = WayBack::Safe;
    run.until("Stable Stable");
    let stable = service(&run)["versions"][0].take();
    assert_eq!(stable["build_id"], versions[1]["build_id"]);
}

#[test]
fn only_an_explicit_withdraw_withdraws() {
    for (rule, waits) in [("", true), (", on_no_traffic: withdraw", false)] {
        let mut run = Simulation::new(Hold::Admission);
        let rollout = format!("weight: 25, within: 5m{rule}");
        run.world.apply(&WORKLOAD.replace("weight: 25", &rollout));
        run.apply(Event::Commit("v1"));
        run.until("Progressing");
        let terms = run.world.policy().terms_of(&key().service());
        assert_eq!(terms.awaits_traffic, waits);
    }
}
