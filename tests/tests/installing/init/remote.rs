//! Each way of reaching the controller is a flag of `ombre init`.

use ombre_tests::access;
use ombre_tests::test_ca::TestCa;

use super::*;

/// `DIR/` stands for the site's directory, `LIVE` for the controller's address, and `DEAD` for one without a controller.
async fn connects(init: &str, serve: &str) -> Result<()> {
    let mut site = Site::new(&["shop"]).await?;
    site.route(&json!([route("/", "shop")]))?;
    let ca = TestCa::p384()?;
    fs::write(site.path("ca.pem"), ca.pem())?;
    ca.issue(&site.path(""), "server", "ombre.test")?;
    ca.issue(&site.path(""), "edge", "edge")?;
    let token = format!("ombre_{}", "e".repeat(64));
    let hash = "04712ad1e7a553667b6e66d3013f891d80d34b5bed56966a9b8bc99a05475b5d";
    let by_token = format!("name: b, role: envoy, tokens: ['sha256:{hash}']");
    fs::write(site.path("token"), &token)?;
    fs::write(
        site.path("access.yaml"),
        access::file(&[
            "name: a, role: envoy, certificate: { dns: edge }",
            &by_token,
        ]),
    )?;
    let [live, dead] = [Port::free()?, Port::free()?];
    let [init, serve] = [init, serve].map(|line| {
        line.replace("DIR/", &site.path("").to_string_lossy())
            .replace("LIVE", &live.address().to_string())
            .replace("DEAD", &dead.address().to_string())
    });
    let init = format!("--node edge --statistics {init}");
    let written = site.init("envoy.yaml", &Vec::from_iter(init.split_whitespace()))?;
    ensure!(!written.to_string().contains(&token));
    for file in ["envoy.yaml", "ombre-envoy.yaml"] {
        ensure!(site.init(file, &[])?["written"] == json!([]), "{file}");
    }
    site.edit("envoy.yaml", "prefix: /", "prefix: /shop")?;
    site.init("envoy.yaml", &[])?;
    site.serve_with(serve.split_whitespace().map(str::to_owned).collect())
        .await?;
    site.run_envoy("ombre-envoy.yaml").await?;
    eventually(LONG, "Envoy polls and pushes", async || {
        let answer = ask(site.traffic, &Ask::get("/shop")).await?;
        ensure!(
            answer.decision("version") == Some("v1"),
            "{}",
            answer.seen()
        );
        let status = site.controller()?.json("/v1/status").await?;
        ensure!(status["envoys"][0]["has_statistics"] == true, "{status}");
        Ok(())
    })
    .await?;
    site.doctor(0, "configured correctly").await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_controllers_is_reached_over_tls() -> Result<()> {
    connects(
        "--controller DEAD,LIVE --ca DIR/ca.pem --san ombre.test --cert DIR/edge.pem --key DIR/edge.key",
        "--access DIR/access.yaml --delivery-listen LIVE --delivery-tls-cert DIR/server.pem \
         --delivery-tls-key DIR/server.key --delivery-tls-client-ca DIR/ca.pem",
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn module_sends_its_token() -> Result<()> {
    connects(
        "--filter module --controller LIVE --token-file token",
        "--access DIR/access.yaml --delivery-listen LIVE",
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn statistics_take_the_local_socket() -> Result<()> {
    connects("", "").await
}
