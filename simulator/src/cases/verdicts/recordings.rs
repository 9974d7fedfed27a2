//! `ombre simulate` finds the verdicts of the controller that `ombre record` has followed.

use ombre_delivery::testing::compiled_of;
use ombre_engine::recording::Line;
use ombre_engine::simulation::Simulation;
use serde_json::{Value, json};

use super::*;

/// When, from which phase, and to which phase and share.
fn summary(transition: &Value) -> String {
    json!(["at", "from", "to", "to_share"].map(|field| &transition[field])).to_string()
}

#[test]
fn recording_reproduces_a_verdict_on_json_and_the_ramp_of_its_fix() {
    let scenario = Scenario {
        is_recorded: true,
        ..renamed_field_and_its_fix()
    };
    let trace = ends(&scenario, &[REFUSED, PROMOTED], "`total` is missing for ");
    let (returned_at, _) = *trace.services[0].jobs[1].deployments.last().unwrap();
    let before_return = trace
        .history
        .iter()
        .filter(|it| second_of(it) < returned_at);
    let moves = before_return.filter_map(|it| it.detail.get("transition"));
    let moves = Vec::from_iter(moves.map(summary));
    assert!(
        moves.iter().any(|it| it.contains("failed_back")),
        "{moves:?}"
    );

    let policy = scenario.policy(([127, 0, 0, 1], 0).into());
    let mut simulation = Simulation::new(&compiled_of(&policy).policy);
    let lines = || {
        trace
            .recording
            .iter()
            .map(|it| serde_json::from_str::<Line>(it).unwrap())
    };
    lines().for_each(|line| simulation.expect(&line));
    let events = lines().flat_map(|line| simulation.take(line));
    let simulated = events.filter_map(|it| json!(it).pointer("/moved/transition").map(summary));
    assert_eq!(Vec::from_iter(simulated), moves);
}
