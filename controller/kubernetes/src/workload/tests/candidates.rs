use serde_json::json;

use super::cluster::{CANDIDATE, STABLE};
use super::simulation::{Event, Simulation, WORKLOAD};
use crate::settings::Hold;
use crate::testing::key;
use crate::workload::resources::{DEPLOYMENT, HPA, SERVICE};

#[test]
fn builds_overlap_only_if_the_release_allows_it() {
    let claim =
        json!({ "spec": { "volumes": [{ "persistentVolumeClaim": { "claimName": "data" } }] } });
    for spec in [
        json!({ "strategy": { "type": "Recreate" } }),
        json!({ "replicas": 1, "strategy": { "rollingUpdate": { "maxSurge": 0 } }, "template": claim }),
    ] {
        let mut run = Simulation::new(Hold::Admission);
        run.cluster
            .patch(DEPLOYMENT, STABLE, &json!({ "spec": spec }));
        run.rounds(5);
        assert!(run.pass.reports[&key()].notes[0].contains("workload.overlap"));
        run.apply(Event::Commit("v1"));
        run.rounds(10);
        assert!(run.state().starts_with("Waiting NoOverlap"));
        assert!(run.cluster.pods[CANDIDATE].is_empty());
        run.world
            .apply(&WORKLOAD.replace("drain", "overlap: true, drain"));
        run.until("Promoted");
    }
}

#[test]
fn pods_that_share_no_node_all_start_before_users_move() {
    let term = json!({ "labelSelector": { "matchExpressions": [{ "key": "app", "operator": "Exists" }] } });
    for pod in [
        json!({ "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } } }),
        json!({ "containers": [{ "image": "v1", "ports": [{ "hostPort": 80 }] }] }),
    ] {
        let mut run = Simulation::new(Hold::Admission);
        run.apply(Event::Commit("v1"));
        run.cluster.patch(
            DEPLOYMENT,
            STABLE,
            &json!({ "spec": { "template": { "spec": pod } } }),
        );
        run.until("Waiting Waiting: 4 of 5 candidate pods");
        assert!(run.traffic.is_none());
        run.until("Promoted");
    }
}

#[test]
fn only_an_existing_hpa_is_mentioned_or_copied() {
    for (metric, is_copied) in [
        (None, false),
        (Some("External"), false),
        (Some("Resource"), true),
    ] {
        let mut run = Simulation::new(Hold::Admission);
        run.cluster.patch(
            SERVICE,
            STABLE,
            &json!({ "spec": { "selector": { "track": null } } }),
        );
        if let Some(metric) = metric {
            let spec = json!({ "scaleTargetRef": { "kind": "Deployment", "name": STABLE }, "maxReplicas": 9, "metrics": [{ "type": metric }] });
            run.cluster.patch(HPA, "keda-hpa", &json!({ "spec": spec }));
        }
        run.apply(Event::Commit("v1"));
        run.until("Promoted");
        assert_eq!(
            run.pass.reports[&key()].notes.concat().contains("HPA"),
            metric.is_some()
        );
        assert_eq!(run.cluster.get(HPA, CANDIDATE).is_object(), is_copied);
        run.rounds(30);
        assert!(run.cluster.get(HPA, CANDIDATE).is_null());
    }
}
