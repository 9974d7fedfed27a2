//! Behaviour that no release can record, because it arises only where 2df4c3a meets a later release.

use anyhow::{Result, ensure};

use super::fixtures;
use super::installation::Installation;

/// Opens an archive and runs steps. Each answer has to contain its text, or to lack it if the text begins with `no `.
async fn expect(archive: &str, steps: &[(&str, &str)]) -> Result<()> {
    let dir = fixtures::unpack(&fixtures::root().join(archive))?;
    let config = fixtures::root().join("2144a06/envoy/envoy.yaml");
    let mut installation = Installation::start(dir, &config).await?;
    for (step, expected) in steps {
        let outcome = installation.step(step).await?;
        let has_text = outcome.text.contains(expected.trim_start_matches("no "));
        ensure!(
            outcome.failed == step.starts_with('!') && has_text != expected.starts_with("no "),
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
async fn put_replaces_only_what_it_set() -> Result<()> {
    let steps = [
        // What it set in 2df4c3a counts as its own.
        ("GET /v1/overrides", "export"),
        ("ombre route off cart --reason incident", "cart"),
        ("PUT /v1/decisions {}", "no export"),
        ("GET /v1/services/mail", r#""share":5,"#),
        ("GET /v1/services/shop", r#""share":37,"#),
        ("GET /v1/overrides", "incident"),
        ("ombre override send mail v3 --to v2 --reason broken", "v3"),
        (
            r#"PUT /v1/decisions {"services":{"mail":{"weight":20,"degraded":{"v3":"v1"}}}}"#,
            "services.mail.degraded.v3",
        ),
        ("GET /v1/services/mail", r#""share":20,"#),
        ("ombre pause mail --reason lunch", "paused"),
        (
            "PUT /v1/decisions {}",
            r#""degraded":{"v3":"v2"},"share":5,"#,
        ),
        ("GET /v1/services/mail", "lunch"),
    ];
    expect("2df4c3a/state.tar.gz", &steps).await
}

#[tokio::test(flavor = "multi_thread")]
async fn put_undoes_no_fail_back() -> Result<()> {
    let steps = [
        (
            r#"PUT /v1/decisions {"services":{"cart":{"weight":50,"degraded":{"v1":"v2"}}}}"#,
            "services.cart.weight",
        ),
        (
            "GET /v1/decisions",
            r#""cart":{"degraded":{"v2":"v1"},"share":0}"#,
        ),
        // The answer of `GET`, sent back.
        (
            r#"PUT /v1/decisions {"services":{"cart":{"degraded":{"v2":"v1"},"share":0}}}"#,
            "no without_effect",
        ),
        ("GET /v1/overrides", "no cart"),
        ("GET /v1/services/cart", r#""phase":"failed_back""#),
    ];
    expect("2144a06/state.tar.gz", &steps).await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_put_changes_nothing() -> Result<()> {
    let steps = [
        (
            r#"! PUT /v1/decisions {"services":{"mail":{"weight":50,"degraded":{"v9":"v1"}}}}"#,
            "services.mail.degraded.v9",
        ),
        (
            r#"! PUT /v1/decisions {"services":{"mail":{"weight":50,"candidate":"v3"}}}"#,
            "services.mail.candidate",
        ),
        (
            r#"! PUT /v1/decisions {"services":{"post":{}}}"#,
            "services.post",
        ),
        ("GET /v1/services/mail", r#""share":12.5,"#),
        ("GET /v1/overrides", "export"),
    ];
    expect("2df4c3a/state.tar.gz", &steps).await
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
    expect("2df4c3a/scenario.tar.gz", &steps).await
}
