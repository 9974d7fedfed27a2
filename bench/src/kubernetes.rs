//! Measures the time from an applied Release to the first request that it decides, among a thousand Releases, beside the
//! same edit of one file with as many services. Both have the chart's controller and gateway, and take turns.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use ombre_tests::client::{Ask, Connection};
use ombre_tests::kubernetes::{
    Api, Cluster, ControllerPod, Installation, Kind, Options, Pod, serve,
};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::table::Table;
use crate::{cpu, report};

const SERVICES: usize = 1000;
/// Longer than a watch lasts, and than a message of a status is held back.
const IDLE: Duration = Duration::from_secs(70);

#[derive(Clone, Copy)]
enum Backend {
    Cluster,
    Service,
}

/// A cluster with the chart.
struct Side {
    gateway: Pod,
    controller: ControllerPod,
    /// The Services `v1` and `v2`.
    upstreams: [Upstream; 2],
    cluster: Cluster,
}

pub(crate) async fn measure(edits: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("fleet.yaml");
    let resources = Side::start(None).await?;
    let files = Side::start(Some(&file)).await?;
    let api = &resources.cluster.api;
    let begun = Instant::now();
    let applies = stream::iter(0..SERVICES)
        .map(async |number| api.apply(&resources.release(number, 0)).await);
    applies
        .buffer_unordered(8)
        .try_for_each(async |_| Ok(()))
        .await?;
    eventually(4 * SOON, "every Release has a status", async || {
        versions(api).await
    })
    .await?;
    let filled = begun.elapsed().as_secs_f64();

    let (mut applied, mut saved) = (Vec::new(), Vec::new());
    for edit in 1..=edits {
        resources.until_idle().await?;
        let release = resources.release(0, edit);
        applied.push(
            resources
                .time(edit, async { api.apply(&release).await.map(drop) })
                .await?,
        );
        resources.until_idle().await?;
        files.until_idle().await?;
        let policy = policy(&files.upstreams, edit);
        saved.push(files.time(edit, async { save(&file, &policy) }).await?);
        files.until_idle().await?;
    }
    let mut table = Table::default();
    table.add_ratio("apply / file edit", &applied, &saved);
    table.add(format!("apply -> Envoy, {SERVICES} Releases"), applied);
    table.add(format!("file edit -> Envoy, {SERVICES} services"), saved);

    let (before, used) = (versions(api).await?, [resources.cpu()?, files.cpu()?]);
    sleep(IDLE).await;
    let written = versions(api)
        .await?
        .into_iter()
        .zip(before)
        .filter(|(now, before)| now != before)
        .count();
    let [with_releases, with_file] = [resources.cpu()? - used[0], files.cpu()? - used[1]]
        .map(|it| 100.0 * it.div_duration_f64(IDLE));
    let text = format!(
        "{}- from the first apply to the last status: {filled:.1} s\n- statuses written in {} idle seconds: {written}\n- CPU of the idle controller: {with_releases:.1} % with Releases, {with_file:.1} % with the file\n",
        table.markdown(),
        IDLE.as_secs()
    );
    print!("{text}");
    report::write(
        "kubernetes",
        &text,
        &json!({ "times": table.json(), "idle_writes": written }),
    )
}

/// A tenth of the services has a judged candidate at a fixed share. An edit gives the first service another build.
fn service(number: usize, edit: usize, upstreams: &[Upstream; 2], backend: Backend) -> Value {
    let build = format!("b{}", if number == 0 { edit } else { 0 });
    let versions = upstreams.each_ref().map(|it| {
        let (name, port) = (it.version(), it.address().port());
        match backend {
            Backend::Cluster => json!({ "name": name, "build_id": build, "cluster": name }),
            Backend::Service => json!({ "name": name, "build_id": build, "service": { "name": name, "port": port } }),
        }
    });
    let route = json!({ "name": format!("r{number}"), "hosts": [format!("s{number}.shop.svc")], "path": "/{*rest}" });
    let mut service = json!({ "routes": [route], "versions": versions, "default": "v1" });
    if let Some(fields) = service.as_object_mut().filter(|_| number % 10 == 9) {
        fields.insert(
            "rollout".to_owned(),
            json!({ "candidate": "v2", "weight": 10, "ramp": "manual" }),
        );
        fields.insert("degrade".to_owned(), json!({}));
    }
    service
}

fn policy(upstreams: &[Upstream; 2], edit: usize) -> String {
    let services = (0..SERVICES).map(|number| {
        let mut service = service(number, edit, upstreams, Backend::Cluster);
        service
            .as_object_mut()
            .map(|it| it.insert("name".to_owned(), json!(format!("s{number}"))));
        service
    });
    let clusters = json!(
        upstreams
            .each_ref()
            .map(|it| json!({ "name": it.version(), "endpoints": [it.address()] }))
    );
    let lines = String::from_iter(services.map(|it| format!("  - {it}\n")));
    format!("apiVersion: ombre/v1\nclusters: {clusters}\nservices:\n{lines}")
}

fn save(file: &Path, text: &str) -> Result<()> {
    let new = file.with_extension("new");
    fs::write(&new, text)?;
    Ok(fs::rename(new, file)?)
}

/// The `resourceVersion` of each Release, once all have the status of their generation.
async fn versions(api: &Api) -> Result<Vec<Option<Value>>> {
    let releases = api.list(Kind::RELEASE, "shop", "").await?;
    let is_current =
        |it: &Value| it.pointer("/status/observedGeneration") == it.pointer("/metadata/generation");
    ensure!(releases.iter().all(is_current), "some have none");
    let is_refused = |it: &Value| {
        it.pointer("/status/phase")
            .is_some_and(|it| it == "Refused")
    };
    ensure!(!releases.iter().any(is_refused), "some are refused");
    Ok(releases
        .iter()
        .map(|it| it.pointer("/metadata/resourceVersion").cloned())
        .collect())
}

impl Side {
    async fn start(file: Option<&Path>) -> Result<Self> {
        let cluster = Cluster::start(Options {
            workloads: false,
            watch_cache: true,
        })
        .await?;
        let (v1, v2) = (
            serve(&cluster.api, "shop", "v1").await?,
            serve(&cluster.api, "shop", "v2").await?,
        );
        let (default, upstreams) = (v1.address(), [v1, v2]);
        file.map(|file| save(file, &policy(&upstreams, 0)))
            .transpose()?;
        let arguments = Vec::from_iter(file.map(|file| format!("--policy={}", file.display())));
        let gateway = json!({ "enabled": true, "concurrency": 1, "defaultCluster": { "endpoints": [default] } });
        let values =
            json!({ "tls": { "insecure": true }, "gateway": gateway, "extraArgs": arguments });
        let mut installation = Installation::install(&cluster, &values).await?;
        Ok(Self {
            controller: installation.start_controller(&cluster, 0).await?,
            gateway: installation.start_gateway(&cluster).await?,
            upstreams,
            cluster,
        })
    }

    fn release(&self, number: usize, edit: usize) -> Value {
        let metadata = json!({ "name": format!("s{number}"), "namespace": "shop" });
        json!({ "apiVersion": "ombre.dev/v1", "kind": "Release", "metadata": metadata, "spec": service(number, edit, &self.upstreams, Backend::Service) })
    }

    /// From the start of `change` to the first request with the build of this edit.
    async fn time(
        &self,
        edit: usize,
        change: impl Future<Output = Result<()>>,
    ) -> Result<Duration> {
        let mut connection = Connection::open(self.gateway.address("http")?).await?;
        let (ask, build) = (Ask::get("/").host("s0.shop.svc"), format!("b{edit}"));
        let begun = Instant::now();
        change.await?;
        while connection
            .ask(&ask)
            .await?
            .echo()?
            .header("x-ombre-build-id")
            != Some(&build)
        {
            if begun.elapsed() > SOON {
                let status = self.controller.json("/v1/status").await?;
                anyhow::bail!(
                    "Envoy never got {build}: {:?} {:?}",
                    status.get("needs_person"),
                    status.get("envoys")
                );
            }
            sleep(Duration::from_millis(2)).await;
        }
        Ok(begun.elapsed())
    }

    fn cpu(&self) -> Result<Duration> {
        cpu::of(self.controller.pod.id())
    }

    /// After a change the controller compares the policies for its history, which must not slow the other side.
    async fn until_idle(&self) -> Result<()> {
        let window = Duration::from_millis(150);
        eventually(SOON, "the controller is idle", async || {
            let before = self.cpu()?;
            sleep(window).await;
            ensure!(self.cpu()?.saturating_sub(before) < window / 5, "it works");
            Ok(())
        })
        .await
    }
}
