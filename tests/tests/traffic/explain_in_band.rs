//! Traces of requests: a request with the policy's `debug` token gets its own explanation in a response
//! header, and nothing else changes.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_language::explain::{Explanation, read_trace};
use ombre_tests::binaries;
use ombre_tests::client::{Answer, Ask};
use ombre_tests::feed::Feed;
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::with_every_feed;

const TOKEN: &str = "a-secret-of-many-bytes";
const HEADER: &str = "x-trace-me";

fn policy() -> String {
    format!(
        r#"apiVersion: ombre/v1
debug: {{ header: {HEADER}, token: {TOKEN} }}
services:
  - name: shop
    routes: [{{ name: api, path: "/api/{{version}}/{{*rest}}" }}, {{ name: pages, path: "/shop/{{*rest}}" }}]
    versions: [{{ name: v1, cluster: demo_v1 }}, {{ name: v2, cluster: demo_v2 }}]
    default: v1
    on_unknown: reject
"#
    )
}

fn traced(path: &str) -> Ask {
    Ask::get(path).header(HEADER, TOKEN)
}

/// The explanation in the answer, which `ombre explain --trace` prints as text and as JSON.
fn explanation(answer: &Answer) -> Result<Explanation> {
    let traces: Vec<&str> = answer.all("x-ombre-trace").collect();
    let [trace] = traces.as_slice() else {
        anyhow::bail!("not one trace: {}", answer.seen());
    };
    let explanation = read_trace(trace).with_context(|| answer.seen())?;
    let printed = |format| -> Result<String> {
        let mut ombre = Command::new(binaries::ombre()?);
        ombre.args(["explain", "--output", format, "--trace", trace]);
        let output = ombre.output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{errors}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let (text, json) = (printed("text")?, printed("json")?);
    ensure!(
        text.trim_end() == explanation.to_string().trim_end(),
        "{text}"
    );
    let json: serde_json::Value = serde_json::from_str(&json)?;
    ensure!(json == serde_json::to_value(&explanation)?, "{json:#}");
    Ok(explanation)
}

async fn traced_request_gets_its_explanation(feed: Feed) -> Result<()> {
    Setup::new(&policy())
        .unbound()
        .feed(feed)
        .run(async |stack| {
            let answer = stack.ask(&traced("/api/v2/a")).await?;
            let explained = explanation(&answer)?;
            ensure!(
                explained.version.as_deref() == Some("v2")
                    && explained.reason.as_deref() == answer.decision("reason"),
                "{explained}"
            );
            let echo = answer.echo()?;
            // Only a listener over xDS needs these.
            let for_listener = ["x-ombre-cluster", "x-ombre-vary"];
            let is_sent = |name: &str| feed != Feed::File || !for_listener.contains(&name);
            for (name, value) in explained.headers.iter().filter(|it| is_sent(&it.0)) {
                ensure!(
                    echo.header(name) == value.as_deref(),
                    "the upstream has another `{name}`: {echo:?}"
                );
            }
            ensure!(
                echo.header(HEADER).is_none() && echo.header("x-ombre-trace").is_none(),
                "the token or the trace reached the upstream: {echo:?}"
            );

            let unmatched = stack.ask(&traced("/other")).await?;
            ensure!(explanation(&unmatched)?.decision == "pass");
            ensure!(unmatched.echo()?.header(HEADER).is_none());

            let refused = stack.ask(&traced("/api/v9/a")).await?;
            ensure!(refused.status == 404);
            ensure!(explanation(&refused)?.status == Some(404));
            Ok(())
        })
        .await
}

async fn request_without_the_token_gets_no_trace(feed: Feed) -> Result<()> {
    Stack::fed(feed, &policy(), async |stack| {
        for (name, ask) in [
            ("no token", Ask::get("/shop/a")),
            ("wrong", Ask::get("/shop/a").header(HEADER, "b-secret")),
            ("twice", traced("/shop/a").header(HEADER, "b-secret")),
            (
                "other header",
                Ask::get("/shop/a").header("x-debug-token", TOKEN),
            ),
            ("refused", Ask::get("/api/v9/a")),
        ] {
            let answer = stack.ask(&ask).await?;
            ensure!(answer.header("x-ombre-trace").is_none(), "{name}");
            if answer.status == 200 {
                ensure!(answer.echo()?.header(HEADER).is_none(), "{name}");
            }
        }
        Ok(())
    })
    .await
}

with_every_feed!(
    traced_request_gets_its_explanation,
    request_without_the_token_gets_no_trace
);
