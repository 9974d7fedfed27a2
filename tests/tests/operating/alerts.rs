//! The metrics and alerts for operators: all metrics are documented, and the alerts fire.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::routing::post;
use ombre_plan::protection::RescuePair;
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::prometheus::{ALERTS, Prometheus};
use ombre_tests::release::{LONG, command, hold, loaded, phase, text};
use ombre_tests::stack::Setup;
use ombre_tests::upstream::Faults;
use ombre_tests::{binaries, http, reference};
use serde_json::{Value, json};
use tokio::net::TcpListener;

const POLICY: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 50, steps: [5, 25, 50, 100], hold: 1s }
    degrade:
      sustained: { for: 2s, latency: 200ms, slow: 0.05, errors: 0.01 }
      evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
      guards: { cooldown: 1m, max_cooldown: 2m, trips_per_day: 9, ask_after: 5m }
      guardrails: [{ name: orders, promql: orders, min: 0, missing: ignore }]
"#;

/// What a store with Prometheus' query API answers to any query.
const ONE: &str = r#"{"status":"success","data":{"resultType":"scalar","result":[1,"1"]}}"#;

/// These describe requests or a version with `degrade_to`, and have no sample without one. Each is listed with its labels.
const OF_REQUESTS: [(&str, &str); 7] = [
    (
        "ombre_release_requests_total",
        "`ending`, `service`, `side`",
    ),
    (
        "ombre_release_latency_seconds",
        "`percentile`, `service`, `side`",
    ),
    (
        "ombre_release_route_affected_ratio",
        "`route`, `service`, `side`, `symptom`",
    ),
    ("ombre_version_degraded", "`service`, `version`"),
    ("ombre_version_error_ratio", "`service`, `version`"),
    ("ombre_version_latency_p95_seconds", "`service`, `version`"),
    ("ombre_version_request_share_ratio", "`service`, `version`"),
];

/// Names that look like metrics: a cookie, clusters and crates.
const OTHERS: [&str; 5] = [
    "ombre_controller",
    "ombre_page_",
    "ombre_policy",
    "ombre_uid",
    "ombre_xds",
];

/// Every `ombre_..` in a text, but for the bare prefix of tokens.
fn names(text: &str) -> BTreeSet<String> {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let words = text.split(|letter| !is_part(letter));
    let names = words.filter(|word| word.starts_with("ombre_") && *word != "ombre_");
    names.map(str::to_owned).collect()
}

/// Each `.md` and `.yaml` in the documentation, and the README.
fn documents() -> Result<BTreeMap<String, String>> {
    let root = binaries::workspace();
    let mut paths = vec![root.join("README.md")];
    for dir in [
        "docs",
        "docs/decisions",
        "docs/reference",
        "docs/prometheus",
    ] {
        for entry in fs::read_dir(root.join(dir))? {
            paths.push(entry?.path());
        }
    }
    let is_text = |path: &Path| {
        let kind = path.extension().and_then(|kind| kind.to_str());
        matches!(kind, Some("md" | "yaml"))
    };
    paths.retain(|path| is_text(path));
    let read = |path: std::path::PathBuf| {
        let text = fs::read_to_string(&path)?;
        Ok((path.display().to_string(), text))
    };
    paths.into_iter().map(read).collect()
}

/// A page of metrics.
#[derive(Default)]
struct Page {
    /// Each family with its help.
    help: BTreeMap<String, String>,
    /// The names of each family in queries.
    families: BTreeSet<String>,
    /// Names with a sample.
    samples: BTreeSet<String>,
    /// The type of each family, and the labels of its samples.
    shapes: BTreeMap<String, (String, BTreeSet<String>)>,
}

fn page(text: &str) -> Page {
    let (mut page, mut family) = (Page::default(), "");
    for line in text.lines() {
        if let Some((name, text)) = line
            .strip_prefix("# HELP ")
            .and_then(|line| line.split_once(' '))
        {
            page.help.insert(name.to_owned(), text.to_owned());
        } else if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|line| line.split_once(' '))
        {
            // In OpenMetrics the family of a counter is named without the suffix of its samples.
            let counted = kind == "counter" && !name.ends_with("_total");
            let end = if counted { "_total" } else { "" };
            page.families.insert(format!("{name}{end}"));
            page.shapes
                .insert(name.to_owned(), (kind.to_owned(), BTreeSet::new()));
            family = name;
        } else if !line.starts_with('#') {
            let name = line.split(['{', ' ']).next();
            page.samples.extend(name.map(str::to_owned));
            let pairs = line.split(['{', ',']).filter_map(|it| it.split_once("=\""));
            if let Some((_, labels)) = page.shapes.get_mut(family) {
                labels.extend(pairs.map(|(label, _)| format!("`{label}`")));
            }
        }
    }
    page
}

/// The table of `docs/reference/metrics.md`.
fn metrics_reference(page: &Page) -> String {
    let rows = page.shapes.iter().map(|(family, (kind, labels))| {
        let total = format!("{family}_total");
        let name = if page.families.contains(&total) {
            &total
        } else {
            family
        };
        let labels = Vec::from_iter(labels.iter().map(String::as_str)).join(", ");
        let listed = OF_REQUESTS.iter().find(|(known, _)| known == name);
        let labels = listed.map_or(&*labels, |(_, labels)| labels);
        let help = page.help.get(family).map_or("", String::as_str);
        reference::row(&[&format!("`{name}`"), kind, labels, help])
    });
    let head = reference::head(&["Metric", "Type", "Labels", "Description"]);
    format!(
        "The controller serves these at `/metrics`. [Operations](../operating/controller.md) has the alerts, the dashboards and the filter's statistics in Envoy.\n\n{head}{}",
        String::from_iter(rows)
    )
}

/// The address of a store in which every guardrail has a value.
async fn guardrail_store() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let store = format!("http://{}", listener.local_addr()?);
    let router = Router::new().route("/api/v1/query", post(|| async { ONE }));
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(store)
}

#[test]
fn alerts_are_tested_and_documented() -> Result<()> {
    let promtool = binaries::prometheus()?.with_file_name("promtool");
    let rules = binaries::workspace().join(ALERTS);
    let tests = rules.with_extension("test.yaml");
    let run = |arguments: [&str; 2], file: &Path| -> Result<()> {
        let ran = Command::new(&promtool).args(arguments).arg(file).output();
        let missing = || {
            format!(
                "`{}`, which comes with Prometheus, cannot be run",
                promtool.display()
            )
        };
        let ran = ran.with_context(missing)?;
        let output = [ran.stdout, ran.stderr].concat();
        ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&output));
        Ok(())
    };
    run(["check", "rules"], &rules)?;
    run(["test", "rules"], &tests)?;
    let (rules, tests) = (fs::read_to_string(rules)?, fs::read_to_string(tests)?);
    let of = |text: &str, mark: &str| -> BTreeSet<String> {
        let lines = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix(mark));
        lines.map(str::to_owned).collect()
    };
    let alerts = of(&rules, "- alert: ");
    ensure!(alerts.len() > 10, "{alerts:?}");
    // Tests that expect no alert are written in braces.
    let tested = of(&tests, "- alertname: ");
    ensure!(alerts == tested, "{alerts:?}\n{tested:?}");
    let docs = binaries::workspace().join("docs/operating/controller.md");
    let docs = fs::read_to_string(docs)?;
    let words = docs.split(|letter: char| !letter.is_ascii_alphanumeric());
    let named = words.filter(|word| word.starts_with("Ombre"));
    let named: BTreeSet<String> = named.map(str::to_owned).collect();
    ensure!(alerts == named, "{alerts:?}\n{named:?}");
    Ok(())
}

/// The alerts of Prometheus, with their labels and their state.
async fn alerts(prometheus: &Prometheus) -> Result<Vec<Value>> {
    let mut answer = prometheus.json("/api/v1/alerts").await?;
    let alerts = answer.pointer_mut("/data/alerts").map(Value::take);
    serde_json::from_value(alerts.context("no alerts")?).context("no list of alerts")
}

/// The queries of all panels of the Grafana dashboards, with their variables filled in.
fn panel_queries() -> Result<Vec<String>> {
    let mut queries = Vec::new();
    for file in fs::read_dir(binaries::workspace().join("docs/grafana"))? {
        let dashboard = fs::read_to_string(file?.path())?
            .replace("$service", "shop")
            .replace("$cluster", "(demo_v1|demo_v2)")
            .replace("$__rate_interval", "1m");
        let dashboard: Value = serde_json::from_str(&dashboard)?;
        let list = |of: &Value, name: &'static str| {
            of.get(name)
                .and_then(Value::as_array)
                .cloned()
                .context(name)
        };
        for panel in list(&dashboard, "panels")? {
            let targets = list(&panel, "targets")?;
            queries.extend(targets.iter().map(|it| text(it, "/expr").to_owned()));
        }
    }
    Ok(queries)
}

mod long {
    use super::*;

    #[tokio::test]
    async fn candidate_with_errors_raises_alert() -> Result<()> {
        let prometheus = async |stack: &mut ombre_tests::stack::Stack| {
            let port = Port::free()?;
            let controller = stack.controller.address();
            let envoys = [stack.envoy.admin()];
            let mut prometheus = Prometheus::with_alerts(port, &envoys, controller, stack.dir())?;
            prometheus.ready().await?;
            hold(stack).await?;
            let load = loaded(stack).await?;
            eventually(LONG, "both are scraped", async || {
                let targets = prometheus.json("/api/v1/targets?state=active").await?;
                let up = |at| text(&targets, &format!("/data/activeTargets/{at}/health")) == "up";
                ensure!(up(0) && up(1), "{targets:#}");
                Ok(())
            })
            .await?;
            eventually(LONG, "all is well", async || {
                let alerts = alerts(&prometheus).await?;
                ensure!(alerts.is_empty(), "{alerts:#?}");
                Ok(())
            })
            .await?;
            stack.v2.set_faults(Faults {
                fail: 1.0,
                ..Faults::default()
            });
            command(stack, json!("resume")).await?;
            let failed = phase(stack, "failed_back").await?;
            let trigger = text(&failed, "/state/phase/cause/trigger");
            let tripped = Instant::now();
            let alert = eventually(LONG, "the alert fires", async || {
                let alerts = alerts(&prometheus).await?;
                let mut found = alerts.iter();
                let found = found.find(|it| text(it, "/labels/alertname") == "OmbreReleaseTripped");
                let found = found.with_context(|| format!("{alerts:#?}"))?;
                ensure!(text(found, "/state") == "firing", "{found:#}");
                Ok(found.clone())
            })
            .await?;
            println!("firing {:.1?} after the trip", tripped.elapsed());
            ensure!(text(&alert, "/labels/service") == "shop", "{alert:#}");
            ensure!(text(&alert, "/labels/trigger") == trigger, "{alert:#}");
            load.stop().await?;
            Ok(())
        };
        Setup::new(POLICY).run(prometheus).await
    }

    #[tokio::test]
    async fn every_grafana_panel_has_data() -> Result<()> {
        let queries = panel_queries()?;
        ensure!(queries.len() > 20, "{queries:?}");
        // A candidate never fails over, so that panel needs a third version.
        let versions = "demo_v2 }, { name: v3, cluster: demo_v3, degrade_to: stable }";
        let policy = POLICY.replace("demo_v2 }", versions);
        let setup =
            Setup::new(&policy).arguments(&["--guardrail-promql", &guardrail_store().await?]);
        setup
            .run(async |stack| {
                let port = Port::free()?;
                let url = format!("{}/api/v1/query", Prometheus::url(&port));
                let (envoys, controller) = ([stack.envoy.admin()], stack.controller.address());
                let mut prometheus =
                    Prometheus::with_alerts(port, &envoys, controller, stack.dir())?;
                prometheus.ready().await?;
                // Some errors, and a release that keeps its share.
                command(stack, json!({ "unguard": "1h" })).await?;
                command(stack, json!({ "set_weight": 50 })).await?;
                let load = loaded(stack).await?;
                stack.v2.set_faults(Faults {
                    fail: 0.05,
                    ..Faults::default()
                });
                // What follows `or` only fills in zeros, and would hide a mistake before it.
                let first_parts = queries
                    .iter()
                    .filter_map(|it| Some(it.split_once(" or ")?.0));
                for query in queries.iter().map(String::as_str).chain(first_parts) {
                    eventually(LONG, query, async || {
                        let request = http::client()?.get(&url).query(&[("query", query)]);
                        let answer: Value = request.send().await?.json().await?;
                        let value = text(&answer, "/data/result/0/value/1").parse();
                        ensure!(value.is_ok_and(f64::is_finite), "{answer}");
                        Ok(())
                    })
                    .await?;
                }
                load.stop().await?;
                Ok(())
            })
            .await
    }
}

mod wasm {
    use super::*;

    #[tokio::test]
    async fn metrics_and_docs_agree() -> Result<()> {
        let store = guardrail_store().await?;
        let groups = "[{ name: a, weight: 50 }, { name: b, weight: 50 }]";
        let goals = "[{ name: views, route: pages }, { name: orders, event: order }]";
        let policy = format!(
            "{POLICY}    experiment: {{ experiment: look, groups: {groups}, goals: {goals} }}\n"
        );
        let setup = Setup::new(&policy).arguments(&[
            "--webhook",
            "http://127.0.0.1:1/hook",
            "--guardrail-promql",
            &store,
        ]);
        setup
            .run(async |stack| {
                hold(stack).await?;
                let text = eventually(LONG, "one Envoy is current and sampled", async || {
                    let (_, text) = stack.controller.text("/metrics").await?;
                    for line in [
                        "ombre_envoys 1",
                        "ombre_envoys_behind{kind=\"policy\"} 0",
                        "ombre_envoys_behind{kind=\"decisions\"} 0",
                    ] {
                        ensure!(text.lines().any(|it| it == line), "no `{line}` in\n{text}");
                    }
                    let is_sampled = text.contains("ombre_evidence_age_seconds{");
                    ensure!(is_sampled, "no evidence yet");
                    let has_value = text.contains("ombre_guardrail_value{");
                    ensure!(has_value, "no guardrail yet");
                    ensure!(text.contains("ombre_group_units{"), "no analysis yet");
                    Ok(text)
                })
                .await?;
                let controller = page(&text);
                let url = format!("http://{}/stats/prometheus", stack.envoy.admin());
                let filter = http::client()?.get(url).send().await?.text().await?;
                let filter = page(&filter);
                reference::check(
                    "metrics.md",
                    "Metrics reference",
                    &metrics_reference(&controller),
                )?;
                let documents = documents()?;
                for (place, document) in &documents {
                    for name in names(document) {
                        let pages = [&controller, &filter];
                        let known = |page: &&Page| {
                            page.families.contains(&name) || page.samples.contains(&name)
                        };
                        ensure!(
                            pages.iter().any(known)
                                || OTHERS.contains(&name.as_str())
                                || name.starts_with(RescuePair::PREFIX),
                            "{place}: `{name}` is no metric\n{text}"
                        );
                    }
                }
                let documented: BTreeSet<String> =
                    documents.values().flat_map(|it| names(it)).collect();
                ensure!(controller.help.len() > 30, "{text}");
                for (family, help) in &controller.help {
                    let words = help.split_whitespace().count();
                    ensure!(words > 2 && help.ends_with('.'), "`{family}`: {help}");
                    let explained = [family.clone(), format!("{family}_total")];
                    ensure!(
                        explained.iter().any(|name| documented.contains(name)),
                        "`{family}` is not in the docs"
                    );
                }
                // Each metric has a sample, also before its first event.
                for name in controller
                    .families
                    .iter()
                    .filter(|it| OF_REQUESTS.iter().all(|(name, _)| name != it))
                {
                    let count = format!("{name}_count");
                    let samples = &controller.samples;
                    let sampled = samples.contains(name) || samples.contains(&count);
                    ensure!(sampled, "`{name}` has no sample\n{text}");
                }
                Ok(())
            })
            .await
    }
}
