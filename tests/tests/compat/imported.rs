//! What a later release makes of the state of 2df4c3a, beyond what that release could record.

use anyhow::{Result, ensure};

use super::fixtures;
use super::installation::Installation;

/// Opens an archive and runs steps. Each answer has to contain its text.
async fn expect(archive: &str, steps: &[(&str, &str)]) -> Result<()> {
    let dir = fixtures::unpack(&fixtures::root().join(archive))?;
    let mut installation = Installation::start(dir).await?;
    for (step, expected) in steps {
        let outcome = installation.step(step).await?;
        ensure!(
            outcome.failed == step.starts_with('!') && outcome.text.contains(expected),
            "{archive}: `{step}` should answer with {expected}\n{}",
            outcome.text
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_history_has_sentences() -> Result<()> {
    let steps = [
        ("ombre history shop", "release of v2 started at 10%"),
        ("ombre history shop", "ann paused v2 (lunch)"),
        (
            "ombre history shop",
            "`unlock` by bob refused: there is nothing to resume or to unlock (mistake)",
        ),
        (
            "ombre history cart",
            "v2 rolled back from 50%: the trigger `outage` fired; ",
        ),
        (
            "GET /v1/history?kind=command",
            "ann set the weight of v2 to 37% (a third)",
        ),
        (
            "GET /v1/services/shop",
            "v2 weight 30% -> 37%: requested by ann (a third)",
        ),
    ];
    expect("2df4c3a/state.tar.gz", &steps).await?;
    expect("2144a06/state-from-2df4c3a.tar.gz", &steps).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreliable_unit_loads_with_a_warning() -> Result<()> {
    let steps = [
        (
            "EDIT header: x-user-id => header: cookie }, { header: host",
            "",
        ),
        ("ombre validate policy.yaml", "`cookie` has all cookies"),
        (
            "! ombre validate --strict policy.yaml",
            "`host` is for Envoy",
        ),
    ];
    expect("2df4c3a/state.tar.gz", &steps).await
}
