//! Argo CD's health check, without the standard libraries that Argo CD withholds.

use std::process::Command;

use anyhow::{Context, Result};
use ombre_tests::binaries;
use serde_json::Value;

fn health(script: &str, object: &str) -> Result<String> {
    let lua = std::env::var("LUAJIT_PATH").context("set LUAJIT_PATH=$(tests/find-luajit)")?;
    let script = format!("local health = setfenv(assert(loadfile('deploy/argocd/{script}')), {{ obj = {object}, ipairs = ipairs }})()
        print(health.status, health.message)");
    let output = Command::new(lua)
        .args(["-e", &script])
        .current_dir(binaries::workspace())
        .output()?;
    Ok(String::from_utf8(
        [output.stdout.trim_ascii(), &output.stderr].concat(),
    )?)
}

/// The health of an object from the API server.
pub(super) fn health_of(script: &str, object: &Value) -> Result<String> {
    health(script, &lua(object))
}

fn lua(value: &Value) -> String {
    let items: String = match value {
        Value::Array(items) => items.iter().map(|it| lua(it) + ",").collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, it)| format!("[{name:?}] = {},", lua(it)))
            .collect(),
        Value::Null => return "nil".to_owned(),
        scalar => return scalar.to_string(),
    };
    format!("{{ {items} }}")
}

#[test]
fn deployment_that_ombre_has_paused_can_be_healthy() -> Result<()> {
    for (annotation, [observed, all, updated, available], reason, expected) in [
        ("ombre.dev/paused", [2, 3, 3, 3], "", "Healthy"),
        ("ombre.dev/paused", [1, 3, 3, 3], "", "Progressing"),
        ("ombre.dev/paused", [2, 3, 0, 3], "", "Progressing"),
        ("ombre.dev/paused", [2, 4, 3, 3], "", "Progressing"),
        ("ombre.dev/paused", [2, 3, 3, 2], "", "Progressing"),
        (
            "ombre.dev/paused",
            [2, 4, 1, 3],
            "ProgressDeadlineExceeded",
            "Degraded",
        ),
        ("other", [2, 3, 3, 3], "", "Suspended"),
    ] {
        let object = format!("{{ metadata = {{ generation = 2, annotations = {{ ['{annotation}'] = 'why' }} }}, spec = {{ paused = true, replicas = 3 }},
            status = {{ observedGeneration = {observed}, replicas = {all}, updatedReplicas = {updated}, availableReplicas = {available}, conditions = {{ {{ reason = '{reason}' }} }} }} }}");
        let found = health("deployment.lua", &object)?;
        assert!(found.starts_with(expected), "{object}: {found}");
    }
    Ok(())
}

#[test]
fn health_follows_the_conditions_of_this_generation() -> Result<()> {
    let status = |generation, holding, reason| {
        let conditions = ["Accepted", "Ready", "Reconciling", "Stalled"].map(|name| {
            let status = if name == holding || name == "Accepted" {
                "True"
            } else {
                "False"
            };
            format!(
                "{{ type = '{name}', status = '{status}', reason = '{reason}', message = 'why' }}"
            )
        });
        format!(
            "{{ observedGeneration = {generation}, conditions = {{ {} }} }}",
            conditions.join(", ")
        )
    };
    for (status, expected) in [
        ("nil".to_owned(), "Progressing\twaiting for the controller"),
        (
            status(1, "Stalled", "Refused"),
            "Progressing\twaiting for the controller",
        ),
        (status(2, "Ready", "Stable"), "Healthy\twhy"),
        (status(2, "Ready", "AtShare"), "Suspended\twhy"),
        (status(2, "Reconciling", "Finishing"), "Progressing\twhy"),
        (status(2, "Reconciling", "Undecided"), "Degraded\twhy"),
        (status(2, "Stalled", "ImagePullBackOff"), "Degraded\twhy"),
    ] {
        let object = format!(
            "{{ metadata = {{ generation = 2 }}, spec = {{ workload = {{}} }}, status = {status} }}"
        );
        assert_eq!(health("health.lua", &object)?, expected);
    }
    Ok(())
}

/// No test can wait for a whole night, so this one rules out both limits.
#[test]
fn example_never_gives_up_a_sync() -> Result<()> {
    let example = binaries::workspace().join("deploy/argocd");
    let read = |name| std::fs::read_to_string(example.join(name));
    let application: Value = serde_saphyr::from_str(&read("application.yaml")?)?;
    let retry = &application["spec"]["syncPolicy"]["retry"];
    assert!(retry["limit"] == -1 && retry["refresh"] == true, "{retry}");
    assert!(!read("kustomization.yaml")?.contains("sync.timeout"));
    Ok(())
}
