//! Which declared changes reach the policy of each template.

use serde_json::json;

use super::cluster::STABLE;
use super::rests_on;
use super::simulation::{Event, Simulation, WORKLOAD};
use crate::declaration::EXPECT;
use crate::settings::Hold;
use crate::testing::key;
use crate::workload::resources::DEPLOYMENT;

fn commit(run: &mut Simulation, image: &'static str, annotation: &str) {
    run.apply(Event::Commit(image));
    let template = json!({ "metadata": { "annotations": { EXPECT: annotation } } });
    let patch = json!({ "spec": { "template": template } });
    run.cluster.patch(DEPLOYMENT, STABLE, &patch);
}

/// The changes in the policy once the next canary runs.
fn in_force(run: &mut Simulation) -> Vec<String> {
    run.until("Waiting");
    run.until("Progressing");
    let policy = run.world.policy();
    let changes = policy.changes_of(&key().service());
    changes.iter().map(ToString::to_string).collect()
}

fn notes(run: &Simulation) -> String {
    run.pass.reports[&key()].notes.join("; ")
}

fn paths(prefix: &str, count: usize) -> Vec<String> {
    Vec::from_iter((0..count).map(|number| format!("/{prefix}/{number}")))
}

#[test]
fn declaration_ends_with_the_promotion_of_its_template() {
    let mut run = Simulation::new(Hold::Admission);
    commit(&mut run, "v1", "/a");
    assert_eq!(in_force(&mut run), ["/a"]);
    assert!(notes(&run).contains("this template declares `/a`"));
    run.until("Stable Stable");

    run.restart();
    commit(&mut run, "v2", "/a\n/b");
    assert_eq!(in_force(&mut run), ["/b"]);
    assert!(notes(&run).contains("no longer count"));
}

#[test]
fn fix_of_a_failed_template_keeps_its_declaration() {
    let mut run = Simulation::new(Hold::Pause);
    commit(&mut run, "broken", "/a");
    run.until("FailedBack");
    commit(&mut run, "v1", "/a");
    assert_eq!(in_force(&mut run), ["/a"]);
}

#[test]
fn invalid_declaration_starts_no_candidate() {
    for (annotation, message) in [
        ("/**", "line 1 matches every path"),
        ("/a\nfeed", "line 2 is not a valid change"),
        (&paths("a", 33).join("\n"), "the limit of 32"),
    ] {
        let mut run = Simulation::new(Hold::Admission);
        commit(&mut run, "v1", annotation);
        run.until("Waiting InvalidDeclaration");
        assert!(run.state().contains(message), "{}", run.state());
        rests_on(&mut run, "v0", true);
    }
}

#[test]
fn template_and_release_have_a_limit_each() {
    let spec = |count| {
        let rollout = format!("weight: 25, expect: {:?}", paths("a", count));
        WORKLOAD.replace("weight: 25", &rollout)
    };
    let mut run = Simulation::new(Hold::Admission);
    run.world.apply(&spec(32));
    commit(&mut run, "v1", &paths("b", 32).join("\n"));
    assert_eq!(in_force(&mut run).len(), 64);

    run.world.apply(&spec(33));
    assert!(!run.world.desired().rejected.is_empty());
}

#[test]
fn annotation_of_the_deployment_is_pointed_out() {
    let mut run = Simulation::new(Hold::Admission);
    let patch = json!({ "metadata": { "annotations": { EXPECT: "/a" } } });
    run.cluster.patch(DEPLOYMENT, STABLE, &patch);
    run.apply(Event::Commit("v1"));
    assert!(in_force(&mut run).is_empty());
    assert!(notes(&run).contains("move it to the pod template"));
}
