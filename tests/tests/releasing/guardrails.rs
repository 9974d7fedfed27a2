//! Guardrails with a real Prometheus: a value beyond its limit fails a candidate back whose requests all succeed, a
//! query that cannot work is shown with the words of Prometheus, and an infinite value is not missing.

use anyhow::{Context, Result, ensure};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::prometheus::Prometheus;
use ombre_tests::release::{LONG, SHOP, hold, loaded, phase, release, text, transitions};
use ombre_tests::stack::Setup;
use serde_json::json;

#[tokio::test]
async fn value_of_prometheus_fails_a_candidate_back() -> Result<()> {
    let port = Port::free()?;
    let url = Prometheus::url(&port);
    let policy = format!(
        r#"{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [50, 100], hold: 1m }}
    degrade:
      fail_back: {{ steps: [] }}
      guardrails:
        - name: requests
          promql: 'sum(envoy_cluster_upstream_rq_total{{envoy_cluster_name="{{{{cluster}}}}"}})'
          max: 2000
          for: 1s
          on_breach: fail_back
        - {{ name: broken, promql: 'sum(', max: 1, missing: ignore }}
        - {{ name: infinite, promql: 'vector(-1) / 0', max: 1 }}
"#
    );
    let setup = Setup::new(&policy).arguments(&["--guardrail-promql", &url]);
    setup
        .run(async |stack| {
            hold(stack).await?;
            let mut store = Prometheus::start(port, &[stack.envoy.admin()], stack.dir())?;
            store.ready().await?;
            eventually(LONG, "the broken query is shown", async || {
                let now = release(stack).await?;
                let problem = text(&now, "/guardrails/1/problem");
                ensure!(problem.contains("parse error"), "{now:#}");
                let infinite = now.pointer("/guardrails/2/value");
                ensure!(infinite == Some(&json!(-1e308)), "{now:#}");
                Ok(())
            })
            .await?;
            let load = loaded(stack).await?;
            phase(stack, "failed_back").await?;
            let moved = transitions(stack).await?;
            let last = moved.last().context("no transition")?;
            let trigger = text(last, "/detail/state/phase/cause/trigger");
            ensure!(trigger == "guardrail", "{last:#}");
            let why = text(last, "/detail/text");
            ensure!(why.contains("the guardrail requests is "), "{why}");
            let report = load.stop().await?;
            ensure!(report.lost == 0, "{}", report.line());
            Ok(())
        })
        .await
}
