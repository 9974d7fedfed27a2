//! Argo CD's health check, without the standard libraries that Argo CD withholds.

use std::process::Command;

use anyhow::{Context, Result};
use ombre_tests::binaries;

#[test]
fn health_follows_the_conditions_of_this_generation() -> Result<()> {
    let lua = std::env::var("LUAJIT_PATH").context("set LUAJIT_PATH=$(tests/find-luajit)")?;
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
        (status(2, "Stalled", "ImagePullBackOff"), "Degraded\twhy"),
    ] {
        let script = format!("local obj = {{ metadata = {{ generation = 2 }}, spec = {{ workload = {{}} }}, status = {status} }}
            local health = setfenv(assert(loadfile('deploy/argocd/health.lua')), {{ obj = obj, ipairs = ipairs }})()
            print(health.status, health.message)");
        let output = Command::new(&lua)
            .args(["-e", &script])
            .current_dir(binaries::workspace())
            .output()?;
        assert_eq!(
            output.stdout.trim_ascii(),
            expected.as_bytes(),
            "{output:?}"
        );
    }
    Ok(())
}
