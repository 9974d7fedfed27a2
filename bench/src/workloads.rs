//! What managed Deployments cost the controller at rest: its writes to the API server, its memory and its CPU.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::kubernetes::{Api, Cluster, Installation, Kind, Kubelet};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use reqwest::Method;
use serde_json::json;
use tokio::time::sleep;

use crate::{cpu, memory, report};

/// Longer than a watch lasts.
const IDLE: Duration = Duration::from_secs(70);
/// Longer than a message of a status is held back.
const SETTLE: Duration = Duration::from_secs(35);

pub(crate) async fn measure() -> Result<()> {
    let (cluster, port) = (Cluster::for_pods(true).await?, Port::free()?);
    let api = &cluster.api;
    api.namespace("shop").await?;
    let kubelet = Kubelet::start(api, "shop").await?;
    let values =
        json!({ "tls": { "insecure": true }, "namespaces": { "shop": { "workloads": true } } });
    let mut installation = Installation::install(&cluster, &values).await?;
    let controller = installation.start_controller(&cluster, 0).await?;
    let pid = controller.pod.id();
    sleep(Duration::from_secs(5)).await;
    let empty = memory::of(pid)?;
    let mut growth = [0.0; 2];
    for (numbers, grown) in [0..20, 20..200].into_iter().zip(&mut growth) {
        for number in numbers {
            deploy(api, &format!("s{number}"), port.number()).await?;
        }
        eventually(15 * SOON, "all are at rest", async || are_ready(api).await).await?;
        *grown = (memory::of(pid)? - empty) / 1e6;
    }
    drop(kubelet);
    sleep(SETTLE).await;
    let (before, used) = (writes(api).await?, cpu::of(pid)?);
    sleep(IDLE).await;
    let (written, load) = (
        writes(api).await? - before,
        100.0 * (cpu::of(pid)? - used).div_duration_f64(IDLE),
    );
    let [few, many] = growth;
    let text = format!(
        "- memory growth: {few:.1} MB for 20 Deployments, {many:.1} MB for 200, ratio {:.1}\n- writes: {before} to set them up, {written} in {} idle seconds\n- CPU of the idle controller: {load:.1} %\n",
        many / few,
        IDLE.as_secs()
    );
    print!("{text}");
    report::write(
        "workloads",
        &text,
        &json!({ "growth_mb": growth, "idle_writes": written, "cpu_percent": load }),
    )
}

async fn deploy(api: &Api, name: &str, port: u16) -> Result<()> {
    let labels = json!({ "app": name });
    let pod = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "app", "image": "shop:1" }] } });
    let release = json!({
        "workload": { "deployment": name, "service": { "name": name, "port": port } },
        "routes": [{ "name": "all", "hosts": [format!("{name}.shop.svc")], "path": "/{*rest}" }],
        "rollout": { "weight": 5 },
        "degrade": {},
    });
    for (kind, spec) in [
        (
            Kind::DEPLOYMENT,
            json!({ "selector": { "matchLabels": labels }, "template": pod }),
        ),
        (
            Kind::SERVICE,
            json!({ "selector": labels, "ports": [{ "port": port }] }),
        ),
        (Kind::RELEASE, release),
    ] {
        api.apply(&json!({ "apiVersion": kind.api_version, "kind": kind.name, "metadata": { "name": name, "namespace": "shop" }, "spec": spec })).await?;
    }
    Ok(())
}

async fn are_ready(api: &Api) -> Result<()> {
    sleep(Duration::from_secs(1)).await;
    for release in api.list(Kind::RELEASE, "shop", "").await? {
        ensure!(
            release.pointer("/status/conditions/1/status") == Some(&json!("True")),
            "{:?}",
            release.get("status")
        );
    }
    Ok(())
}

/// The writing requests of all clients, including refused ones, to the kinds that the controller may write.
async fn writes(api: &Api) -> Result<f64> {
    let metrics = api
        .request(Method::GET, "/metrics")
        .send()
        .await?
        .text()
        .await?;
    let has = |line: &str, label, values: [&str; 4]| {
        values
            .iter()
            .any(|value| line.contains(&format!(",{label}=\"{value}\"")))
    };
    let requests = metrics
        .lines()
        .filter(|line| line.starts_with("apiserver_request_total{"))
        .filter(|line| !line.contains("dry_run=\"All\""));
    let writes = requests.filter(|line| {
        has(line, "verb", ["POST", "PUT", "PATCH", "DELETE"])
            && has(
                line,
                "resource",
                ["deployments", "services", "releases", "events"],
            )
    });
    Ok(writes
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum())
}
