//! A mesh with one proxy, the Services of the examples, and what an operator does there.

use std::collections::BTreeMap;
use std::fs;
use std::future::IntoFuture;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use axum::http::StatusCode;
use ombre_tests::binaries;
use ombre_tests::client::{Ask, ask};
use ombre_tests::kubernetes::{EnvoyGateway, Istio, IstioProxy, Kind, MeshCluster, Workload, run};
use ombre_tests::load::{Load, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, PACE};
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::meshes::generated::{
    BETA, CANDIDATE, DOCS, GATEWAY, ISTIO, SERVICE, STABLE, example, init, pin_secret,
};

pub(super) const USERS: usize = 40;
pub(super) const ADMIN: &str = "http://127.0.0.1:19000";
/// Where a gateway serves its listener.
const TRAFFIC: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 10080));

pub(super) enum ControlPlane {
    Istio(Istio),
    Gateway(EnvoyGateway),
}

pub(super) struct Platform {
    pub(super) control_plane: ControlPlane,
    pub(super) mesh: &'static str,
    pub(super) cluster: MeshCluster,
    /// Where requests go.
    pub(super) address: SocketAddr,
    /// Whether the server of the filter's code answers.
    pub(super) has_filter: Arc<AtomicBool>,
    upstreams: Vec<Upstream>,
}

impl Platform {
    /// Without Services, routes and proxy. `options` are those of the controller.
    pub(super) async fn empty(mesh: &'static str, options: &[&str]) -> Result<Self> {
        let crds = if mesh == ISTIO {
            Istio::crds()?
        } else {
            EnvoyGateway::crds()?
        };
        let cluster =
            MeshCluster::start(mesh, &crds.each_ref().map(String::as_str), options).await?;
        let control_plane = if mesh == ISTIO {
            ControlPlane::Istio(Istio::start(&cluster.cluster).await?)
        } else {
            ControlPlane::Gateway(EnvoyGateway::start(&cluster.cluster).await?)
        };
        let (code, has_filter) = (
            fs::read(binaries::wasm()?)?,
            Arc::new(AtomicBool::new(true)),
        );
        let is_up = Arc::clone(&has_filter);
        let server = axum::Router::new().fallback(async move || {
            is_up
                .load(Ordering::Relaxed)
                .then_some(code)
                .ok_or(StatusCode::NOT_FOUND)
        });
        tokio::spawn(axum::serve(TcpListener::bind("127.0.0.1:8700").await?, server).into_future());
        Ok(Self {
            control_plane,
            mesh,
            cluster,
            address: TRAFFIC,
            has_filter,
            upstreams: Vec::new(),
        })
    }

    /// With a gateway, the example's route and a neighbor's, but no proxy yet.
    pub(super) async fn start(mesh: &'static str) -> Result<Self> {
        let mut platform = Self::empty(mesh, &[]).await?;
        for (namespace, service) in [
            ("shop", STABLE),
            ("shop", CANDIDATE),
            ("shop", BETA),
            ("docs", DOCS),
        ] {
            platform
                .serve(Workload {
                    namespace,
                    service,
                    ports: &[80],
                    version: None,
                })
                .await?;
        }
        platform.cluster.cluster.api.namespace("edge").await?;
        let neighbor = (mesh == GATEWAY).then(|| "envoy-gateway-neighbor".to_owned());
        for name in [format!("{mesh}-platform"), mesh.to_owned()]
            .into_iter()
            .chain(neighbor)
        {
            platform.cluster.apply(&example(&name)).await?;
        }
        Ok(platform)
    }

    /// The same after `ombre init`, with a proxy and the candidate at 50 %.
    pub(super) async fn adopted(mesh: &'static str) -> Result<Self> {
        let mut platform = Self::start(mesh).await?;
        platform
            .apply_all(
                &platform
                    .init_live("adopted", &["--service", STABLE])
                    .await?,
            )
            .await?;
        platform.run_gateway(&["ombre_controller"]).await?;
        platform.set_weight(SERVICE, 50).await?;
        platform
            .splits(&Ask::get("/cart"), [STABLE, CANDIDATE])
            .await?;
        Ok(platform)
    }

    pub(super) async fn serve(&mut self, workload: Workload<'_>) -> Result<()> {
        self.upstreams.push(self.cluster.serve(workload).await?);
        Ok(())
    }

    pub(super) fn upstream(&self, name: &str) -> Result<&Upstream> {
        self.upstreams
            .iter()
            .find(|upstream| upstream.version() == name)
            .context("no such pod")
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.cluster.dir().join(name)
    }

    pub(super) async fn kubectl(&self, line: &str) -> Result<String> {
        self.cluster
            .cluster
            .kubectl(&Vec::from_iter(line.split(' ')))
            .await
    }

    /// Applies YAML, and returns its file.
    pub(super) async fn apply_text(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.path(&format!("{name}.yaml"));
        fs::write(&path, text)?;
        self.cluster.apply(&path).await.map(|()| path)
    }

    pub(super) fn filter_url(&self) -> Result<String> {
        Ok(match self.control_plane {
            ControlPlane::Istio(_) => format!("file://{}", binaries::wasm()?.display()),
            ControlPlane::Gateway(_) => "http://127.0.0.1:8700/ombre.wasm".to_owned(),
        })
    }

    /// Runs `init` on a file or a directory, and writes into the directory `out`.
    pub(super) fn init(&self, input: &Path, out: &str, options: &[&str]) -> Result<Value> {
        let answer = init(
            self.mesh,
            input,
            &self.path(out),
            &[&["--filter-url", &self.filter_url()?], options].concat(),
        )?;
        pin_secret(&self.path(out))?;
        Ok(answer)
    }

    /// Runs `init` on all objects of the cluster.
    pub(super) async fn init_live(&self, out: &str, options: &[&str]) -> Result<Value> {
        let kinds = match self.control_plane {
            ControlPlane::Istio(_) => {
                "virtualservice,gateways.networking.istio.io,envoyfilter,wasmplugin"
            }
            ControlPlane::Gateway(_) => {
                "gatewayclass,envoyproxy,clienttrafficpolicy,envoyextensionpolicy"
            }
        };
        let common =
            "gateways.gateway.networking.k8s.io,httproute,grpcroute,service,releases.ombre.dev";
        let live = self.path(&format!("{out}.yaml"));
        fs::write(
            &live,
            self.kubectl(&format!("get {kinds},{common} -A -o yaml"))
                .await?,
        )?;
        self.init(&live, out, options)
    }

    /// Takes the steps that `init` has printed.
    pub(super) async fn apply_all(&self, answer: &Value) -> Result<()> {
        for file in texts(&answer["written"]) {
            self.cluster.apply(file.as_ref()).await?;
        }
        for command in texts(&answer["delete"]) {
            self.kubectl(command.trim_start_matches("kubectl ")).await?;
        }
        Ok(())
    }

    /// Runs the command in the message of a condition, and takes its steps.
    pub(super) async fn fix(&self, message: &str) -> Result<()> {
        let line = message
            .split("run `")
            .nth(1)
            .and_then(|rest| rest.split('`').next())
            .context("no command")?;
        let (dir, mut shell) = (tempfile::tempdir()?, Command::new("sh"));
        let programs = [
            binaries::kubernetes()?,
            binaries::ombre()?
                .parent()
                .context("no directory")?
                .to_owned(),
        ];
        shell
            .args(["-c", &format!("{line} -o json")])
            .current_dir(dir.path());
        shell.env(
            "PATH",
            std::env::join_paths(
                programs
                    .iter()
                    .map(PathBuf::as_path)
                    .chain([Path::new("/bin")]),
            )?,
        );
        shell
            .env("KUBECONFIG", self.path("kubeconfig"))
            .envs([("HOME", dir.path()), ("TMPDIR", dir.path())]);
        let answer = run(shell).await?;
        self.apply_all(&serde_json::from_str(&answer)?).await
    }

    /// Starts or replaces the gateway's proxy. In Envoy Gateway, its Deployment must have these texts first.
    pub(super) async fn run_gateway(&mut self, texts: &[&str]) -> Result<()> {
        let (cluster, token) = (&self.cluster.cluster, self.cluster.controller.token());
        match &mut self.control_plane {
            ControlPlane::Istio(istio) => istio.run_proxy(
                cluster,
                IstioProxy::Gateway("istio-system", ["istio", "ingressgateway"]),
                &token,
            ),
            ControlPlane::Gateway(gateway) => {
                let deployment = EnvoyGateway::written(cluster, Kind::DEPLOYMENT, |deployment| {
                    let text = deployment.to_string();
                    ensure!(texts.iter().all(|part| text.contains(part)), "{text}");
                    Ok(())
                });
                gateway.run_proxy(cluster, &deployment.await?, &token).await
            }
        }
    }

    pub(super) fn restart_control_plane(&mut self) -> Result<()> {
        match &mut self.control_plane {
            ControlPlane::Istio(istio) => istio.restart(&self.cluster.cluster),
            ControlPlane::Gateway(gateway) => gateway.restart(&self.cluster.cluster),
        }
    }

    fn logs(&self) -> String {
        match &self.control_plane {
            ControlPlane::Istio(istio) => istio.logs(),
            ControlPlane::Gateway(gateway) => gateway.logs(),
        }
    }

    /// Waits until the controller takes the command.
    pub(super) async fn set_weight(&self, service: &str, percent: u8) -> Result<()> {
        let set = eventually(LONG, "the share is set", async || {
            let (status, text) = self
                .cluster
                .controller
                .command(service, json!({ "set_weight": percent }))
                .await?;
            ensure!(status == 200, "{text}");
            Ok(())
        });
        set.await.with_context(|| self.logs())
    }

    /// The pod that answers each user. Refused requests are left out. No upstream may see the secret.
    pub(super) async fn served(&self, request: &Ask) -> Result<Vec<String>> {
        let mut pods = Vec::new();
        for user in 0..USERS {
            let answer = ask(
                self.address,
                &request.clone().header("x-user-id", user.to_string()),
            )
            .await?;
            if ![403, 429].contains(&answer.status) {
                let echo = answer.echo()?;
                ensure!(echo.header("x-ombre-route").is_none(), "{}", answer.seen());
                pods.push(echo.version);
            }
        }
        Ok(pods)
    }

    /// Waits until exactly these pods answer, and returns the one of each user.
    pub(super) async fn splits<const N: usize>(
        &self,
        request: &Ask,
        expected: [&str; N],
    ) -> Result<Vec<String>> {
        let what = format!("{expected:?} serve {request:?}");
        let served = eventually(LONG, &what, async || {
            let served = self.served(request).await?;
            let mut counts = BTreeMap::<_, usize>::new();
            served
                .iter()
                .for_each(|pod| *counts.entry(pod.as_str()).or_default() += 1);
            ensure!(
                counts.len() == N && expected.iter().all(|pod| counts.contains_key(pod)),
                "{counts:?}"
            );
            ensure!(
                self.served(request).await? == served,
                "users are still moving"
            );
            Ok(served)
        });
        served.await.with_context(|| self.logs())
    }

    /// Each user sends each request again and again, and must get the pod that answers it now.
    pub(super) async fn steady_load(&self, requests: &[Ask]) -> Result<Load> {
        self.steady_load_except(requests, None).await
    }

    /// The same, but any pod may answer the users of the pod `moving`.
    pub(super) async fn steady_load_except(
        &self,
        requests: &[Ask],
        moving: Option<&str>,
    ) -> Result<Load> {
        let mut shots = Vec::new();
        for request in requests {
            for (user, pod) in self.served(request).await?.iter().enumerate() {
                shots.push(Shot::new(
                    "user",
                    request.clone().header("x-user-id", user.to_string()),
                    Some(pod.as_str()).filter(|pod| Some(*pod) != moving),
                ));
            }
        }
        Load::start(self.address, 4, PACE, shots)
    }

    /// Waits until a condition of the Release `NAMESPACE.NAME` has this reason, and returns its message.
    pub(super) async fn condition(
        &self,
        service: &str,
        name: &str,
        reason: &str,
    ) -> Result<String> {
        let (namespace, release) = service.split_once('.').context("no namespace")?;
        let what = format!("{name} has the reason {reason}");
        let found = eventually(LONG, &what, async || {
            let status = self
                .cluster
                .cluster
                .api
                .get(Kind::RELEASE, namespace, release)
                .await?["status"]
                .take();
            let mut conditions = status["conditions"].as_array().into_iter().flatten();
            let found = conditions
                .find(|condition| condition["type"] == name && condition["reason"] == reason);
            Ok(found.with_context(|| format!("{status:#}"))?["message"]
                .as_str()
                .unwrap_or_default()
                .to_owned())
        });
        found.await.with_context(|| self.logs())
    }

    /// Waits until the controller's status of the example's release is as wanted.
    pub(super) async fn release(
        &self,
        what: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        eventually(LONG, what, async || {
            let release = self
                .cluster
                .controller
                .json(&format!("/v1/services/{SERVICE}"))
                .await?;
            ensure!(is_wanted(&release), "{release:#}");
            Ok(release)
        })
        .await
    }

    /// Merges fields into the spec of a Release.
    pub(super) async fn edit_release(&self, service: &str, spec: Value) -> Result<()> {
        let (namespace, name) = service.split_once('.').context("no namespace")?;
        self.cluster
            .cluster
            .api
            .patch(Kind::RELEASE, namespace, name, &json!({ "spec": spec }))
            .await
            .map(drop)
    }

    /// Applies a JSON patch to the example's route. `RULES` in a path stands for the list of rules.
    pub(super) async fn edit_route(&self, operation: Value) -> Result<()> {
        let (kind, rules) = if self.mesh == ISTIO {
            ("virtualservice", "/spec/http")
        } else {
            ("httproute", "/spec/rules")
        };
        let patch = json!([operation]).to_string().replace("RULES", rules);
        self.kubectl(&format!(
            "patch {kind} checkout -n shop --type=json -p {patch}"
        ))
        .await
        .map(drop)
    }
}

pub(super) fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}
