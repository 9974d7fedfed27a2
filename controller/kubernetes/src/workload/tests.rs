mod candidates;
mod cluster;
mod declarations;
mod going_back;
mod protections;
mod released;
mod simulation;

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use super::resources::{DEPLOYMENT, ISTIO_POLICIES, NETWORK_POLICY, SERVICE, TLS_POLICIES};
use crate::settings::Hold;
use crate::testing::{World, key};
use cluster::{CANDIDATE, STABLE};
use simulation::{Event, ROUND, Simulation, WORKLOAD, Write};

const HOLDS: [Hold; 2] = [Hold::Admission, Hold::Pause];

fn committed(hold: Hold, image: &'static str, state: &str) -> Simulation {
    let mut run = Simulation::new(hold);
    run.apply(Event::Commit(image));
    run.until(state);
    run
}

/// Only this image runs, and the operator writes nothing more.
#[track_caller]
fn rests_on(run: &mut Simulation, image: &str, is_paused: bool) {
    run.rounds(15);
    let writes = run.writes;
    run.rounds(3);
    assert!(
        run.cluster.pods[STABLE].iter().all(|(own, _)| own == image),
        "{:?}",
        run.cluster.pods
    );
    assert_eq!(
        (
            run.cluster.pods[CANDIDATE].len(),
            run.cluster.is_paused(),
            run.writes
        ),
        (0, is_paused, writes)
    );
}

#[test]
fn failed_template_stays_out_until_it_is_reverted() {
    for hold in HOLDS {
        for (image, state) in [
            ("broken", "FailedBack FailedBack"),
            ("unpullable", "FailedBack ImagePullBackOff"),
        ] {
            let mut run = committed(hold, image, state);
            rests_on(&mut run, "v0", true);
            run.apply(Event::Revert);
            // The Deployment's status now counts its pods as updated.
            run.apply(Event::Kubernetes);
            run.rounds(1);
            let notes = run.pass.reports[&key()].notes.concat();
            assert!(!notes.contains("failed template"), "{notes}");
            rests_on(&mut run, "v0", hold == Hold::Pause);
        }
    }
}

#[test]
fn template_that_fails_with_all_pods_is_not_stable() {
    let mut run = committed(Hold::Admission, "v1", "Finishing");
    run.cluster
        .pods
        .insert(STABLE, vec![("v1".to_owned(), true); 4]);
    run.apply(Event::RollBack);
    run.until("FailedBack FailedBack");
    rests_on(&mut run, "v0", true);
    run.apply(Event::Commit("v0"));
    rests_on(&mut run, "v0", false);
}

#[test]
fn candidate_starts_over_twice_after_losing_its_pods() {
    let mut run = committed(Hold::Admission, "v1", "Waiting");
    for state in ["Waiting", "Waiting", "FailedBack NoReadyPods"] {
        run.until("Progressing");
        run.apply(Event::KillPods(CANDIDATE));
        run.rounds_without(Event::Kubernetes, 3);
        assert!(
            run.state().starts_with(state) && run.traffic.is_none(),
            "{}",
            run.state()
        );
    }
}

#[test]
fn missing_pods_are_no_success() {
    let mut run = committed(Hold::Admission, "v1", "Progressing");
    run.rounds_without(Event::Kubernetes, 210);
    assert!(
        run.state()
            .starts_with("FailedBack ProgressDeadlineExceeded"),
        "{}",
        run.state()
    );
    run.apply(Event::Revert);
    run.until("Stable Stable");
    run.apply(Event::KillPods(STABLE));
    run.rounds_without(Event::Kubernetes, 1);
    let unavailable = "Stable Unavailable: 0 of 4 pods of `checkout` are ready";
    assert_eq!(run.state(), unavailable);
}

#[test]
fn crash_after_every_write_loses_nothing() {
    for hold in HOLDS {
        let mut run = committed(hold, "v1", "Waiting");
        let round = ROUND.map(|event| {
            if matches!(event, Event::Operate(_)) {
                Event::Operate(Write::CrashAfter)
            } else {
                event
            }
        });
        round
            .repeat(40)
            .into_iter()
            .for_each(|event| run.apply(event));
        rests_on(&mut run, "v1", hold == Hold::Pause);
    }
}

#[test]
fn no_pod_is_removed_while_a_proxy_is_behind() {
    for image in ["v1", "broken"] {
        let mut run = committed(Hold::Admission, image, "Waiting");
        run.rounds_without(Event::Judge, 30);
        assert_eq!(run.served.as_percent(), 25.0);
        run.rounds_without(Event::Deliver, 30);
        assert!(
            run.cluster.is_paused() && run.cluster.ready(CANDIDATE) >= 2,
            "{image}"
        );
    }
}

#[test]
fn deleted_release_leaves_the_newest_good_build() {
    for hold in HOLDS {
        for (image, state, left) in [
            ("v0", "Stable", "v0"),
            ("v1", "Waiting", "v0"),
            ("v1", "Progressing", "v0"),
            ("v1", "Promoted", "v1"),
            ("v1", "Finishing", "v1"),
            ("broken", "FailedBack", "v0"),
        ] {
            let mut run = committed(hold, image, state);
            run.world.objects.releases.items = Some([].into());
            run.rounds(10);
            rests_on(&mut run, left, image != left);
            assert_eq!(
                [DEPLOYMENT, SERVICE].map(|kind| run.cluster.get(kind, CANDIDATE)),
                [&Value::Null; 2],
                "{state}"
            );
            assert_eq!(run.world.in_force.len(), 1);
        }
    }
}

#[test]
fn deployment_is_handed_back_if_the_record_goes_with_the_release() {
    for hold in HOLDS {
        for (image, state) in [("v0", "Stable"), ("broken", "FailedBack")] {
            for deleted in [&[DEPLOYMENT][..], &[DEPLOYMENT, SERVICE]] {
                let mut run = committed(hold, image, state);
                rests_on(&mut run, "v0", hold == Hold::Pause || image != "v0");
                run.world.objects.releases.items = Some([].into());
                for kind in deleted {
                    let listing = run.cluster.objects.get_mut(kind).unwrap();
                    listing
                        .items
                        .as_mut()
                        .unwrap()
                        .remove(&key().sibling(CANDIDATE));
                }
                run.apply(Event::Publish);
                rests_on(&mut run, "v0", image != "v0");
                assert_eq!(run.cluster.get(SERVICE, CANDIDATE), &Value::Null);
            }
        }
    }
}

#[test]
fn candidate_stops_with_a_deployment_that_is_scaled_to_zero() {
    for state in ["Waiting", "Progressing"] {
        let mut run = committed(Hold::Admission, "v1", state);
        run.apply(Event::Scale(0));
        run.rounds_without(Event::Judge, 15);
        assert!(run.cluster.pods[CANDIDATE].is_empty() && run.traffic.is_none());
        assert!(run.state().contains("has no replicas"), "{}", run.state());
        run.apply(Event::Scale(4));
        run.until("Promoted");
    }
}

#[test]
fn stuck_hotfix_is_paused_for_its_fix() {
    let mut run = committed(Hold::Pause, "unpullable", "Waiting");
    let stuck = json!({ "spec": { "paused": null }, "status": { "conditions": [{ "reason": "ProgressDeadlineExceeded" }] } });
    run.cluster.patch(DEPLOYMENT, STABLE, &stuck);
    for round in 0..12 {
        run.cluster.report();
        run.rounds_without(Event::Kubernetes, 1);
        assert!(round < 8 || run.cluster.is_paused());
    }
}

#[test]
fn candidate_is_isolated_or_does_not_start() {
    let ([authorization, .., sidecar, _, _], app, track) = (
        ISTIO_POLICIES,
        json!({ "app": "checkout" }),
        json!({ "track": "stable" }),
    );
    let metrics = || (SERVICE, json!({ "selector": app }));
    let pods = |labels| json!({ "podSelector": { "matchLabels": labels } });
    let on_both = json!({ "podSelector": { "matchLabels": app, "matchExpressions": [{ "key": "track", "operator": "In", "values": ["stable"] }] } });
    for (objects, expected) in [
        (vec![], Ok("track")),
        (
            vec![(NETWORK_POLICY, pods(&app)), (SERVICE, json!({}))],
            Ok("track"),
        ),
        (vec![(NETWORK_POLICY, pods(&track))], Ok("app")),
        (vec![metrics()], Ok("app")),
        (
            vec![(
                TLS_POLICIES[0],
                json!({ "host": "checkout.shop.svc.cluster.local", "trafficPolicy": { "tls": { "mode": "SIMPLE" } } }),
            )],
            Err("the DestinationRule"),
        ),
        (
            vec![(NETWORK_POLICY, on_both)],
            Err("the NetworkPolicy `shop/other` covers"),
        ),
        (
            vec![
                metrics(),
                (
                    NETWORK_POLICY,
                    json!({ "ingress": [{ "from": [pods(&app)] }] }),
                ),
            ],
            Err("add a label such as"),
        ),
        (
            vec![
                metrics(),
                (authorization, json!({ "selector": { "matchLabels": app } })),
            ],
            Err("the AuthorizationPolicy"),
        ),
        (
            vec![
                metrics(),
                (sidecar, json!({ "workloadSelector": { "labels": app } })),
            ],
            Err("the Sidecar"),
        ),
        (
            vec![(
                authorization,
                json!({ "targetRefs": [{ "kind": "Service", "name": STABLE }] }),
            )],
            Err("add the Service `checkout-ombre`"),
        ),
    ] {
        // They appear during a release, which then starts over or stops.
        let mut run = committed(Hold::Admission, "v1", "Progressing");
        objects
            .iter()
            .for_each(|(kind, spec)| run.cluster.patch(*kind, "other", &json!({ "spec": spec })));
        run.until(expected.map_or("Waiting NotIsolated", |_| "Promoted"));
        let labels =
            &run.cluster.get(DEPLOYMENT, CANDIDATE)["spec"]["template"]["metadata"]["labels"];
        match expected {
            Ok(changed) => assert!(
                ["app", "track"]
                    .iter()
                    .all(|key| (labels[key] == "ombre-candidate") == (*key == changed)),
                "{objects:?}: {labels}"
            ),
            Err(fix) => {
                rests_on(&mut run, "v0", true);
                assert!(run.state().contains(fix), "{}", run.state());
            }
        }
    }
}

#[test]
fn objects_of_others_are_left_alone() {
    for (patch, state) in [
        (
            json!({ "metadata": { "labels": null } }),
            "Progressing NameTaken",
        ),
        (
            json!({ "spec": { "template": { "spec": { "hostNetwork": true } } } }),
            "FailedBack CandidateEdited",
        ),
    ] {
        let mut run = committed(Hold::Admission, "v1", "Progressing");
        run.cluster.patch(DEPLOYMENT, CANDIDATE, &patch);
        run.until(state);
    }
}

#[test]
fn spec_has_no_say_in_the_pods() {
    for (old, new, expected) in [
        ("drain: 2s", "template: {}", "unknown field `template`"),
        (
            "deployment: checkout",
            "deployment: checkout-ombre",
            "does not end in `-ombre`",
        ),
        (
            "deployment: checkout",
            "deployment: other/checkout",
            "must be a DNS label",
        ),
        (
            "versions: ~",
            "versions: [{ name: v2 }]",
            "cannot be combined",
        ),
        ("weight: 25", "weight: 25, retry: automatic", "not retried"),
    ] {
        let mut world = World::new("istio");
        world.apply(&WORKLOAD.replace(old, new));
        let problems = world.desired().rejected[&key().document()].to_string();
        assert!(problems.contains(expected), "{problems}");
    }
}

#[test]
fn example_of_the_manual_is_accepted() {
    let example = include_str!("../../../../docs/kubernetes/releases.md")
        .split("```yaml")
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap();
    let mut world = World::new("istio");
    world.apply_json(serde_saphyr::from_str::<Value>(example).unwrap()["spec"].to_string());
    assert!(
        world.settle().standings[&key()]
            .verdict
            .as_ref()
            .unwrap()
            .is_empty()
    );
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let disturbance = prop_oneof![
        select(&["v0", "v1", "v2", "v3", "broken", "unpullable"]).prop_map(Event::Commit),
        (1..7_u64).prop_map(Event::Scale),
        select(&[
            Event::Revert,
            Event::RollBack,
            Event::KillPods(STABLE),
            Event::KillPods(CANDIDATE)
        ]),
    ];
    let fault =
        select(&[Write::Conflict, Write::CrashBefore, Write::CrashAfter]).prop_map(Event::Operate);
    prop::collection::vec(
        prop_oneof![1 => disturbance, 4 => fault, 40 => select(&ROUND)],
        0..1500,
    )
}

proptest! {
    /// The simulation asserts the invariants after each event.
    #[test]
    fn only_promoted_templates_roll_and_only_pods_get_users(hold in select(&HOLDS), events in events()) {
        let mut run = committed(hold, "v1", "Waiting");
        events.into_iter().for_each(|event| run.apply(event));
        // A standing pause refuses it until the last rollout has ended.
        for _ in 0..20 {
            run.apply(Event::Commit("fixed"));
            run.rounds(1);
        }
        run.until("Stable Stable");
        rests_on(&mut run, "fixed", hold == Hold::Pause);
    }
}
