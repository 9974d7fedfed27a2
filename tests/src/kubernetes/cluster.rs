//! A running control plane, and the ways in which it fails.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::api::{Api, Kind, text};
use super::relay::Relay;
use super::servers::Servers;
use super::tools::{Tools, run};
use crate::http;
use crate::poll::eventually;
use crate::process::Process;
use crate::test_ca::TestCa;

/// How long a start may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);

/// What a cluster has beside etcd and the API server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Runs the controller manager, which gives Deployments their ReplicaSets, pods and status.
    pub workloads: bool,
    /// Serves lists and watches from memory, as in production. [`Cluster::expire_watches`] needs it off.
    pub watch_cache: bool,
}

/// A control plane. Dropping it ends it and deletes its data.
#[derive(Debug)]
pub struct Cluster {
    /// A client that may do everything.
    pub api: Api,
    /// `kubectl` and `helm` with the same rights.
    pub tools: Tools,
    manager: Option<Process>,
    api_server: Process,
    etcd: Process,
    relay: Relay,
    servers: Servers,
    dir: TempDir,
}

impl Cluster {
    /// Starts one and waits until it is ready, which takes about five seconds.
    ///
    /// # Errors
    /// When its programs are not installed or do not start.
    pub async fn start(options: Options) -> Result<Self> {
        Self::start_with(options, "", "").await
    }

    /// The same for a [`super::Kubelet`]: with EndpointSlices, and with or without MutatingAdmissionPolicy.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub async fn for_pods(has_admission: bool) -> Result<Self> {
        let admission = "--feature-gates=MutatingAdmissionPolicy=true --runtime-config=admissionregistration.k8s.io/v1beta1=true";
        Self::start_with(
            Options {
                workloads: true,
                watch_cache: true,
            },
            if has_admission { admission } else { "" },
            ",endpointslice",
        )
        .await
    }

    async fn start_with(
        options: Options,
        features: &'static str,
        controllers: &str,
    ) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("ombre-k8s").tempdir()?;
        let (tools, ca) = (Tools::find(dir.path())?, TestCa::new()?);
        // The name of the directory is random.
        let token = dir.path().display().to_string().replace('/', "-");
        let mut servers =
            Servers::prepare(&tools.bin, dir.path(), &ca, &token, options.watch_cache)?;
        servers.features = features;
        fs::write(dir.path().join("ca.pem"), ca.pem())?;
        let mut cluster = Self {
            api: Api::new(servers.api.address(), &ca.pem(), &token)?,
            tools,
            manager: None,
            etcd: servers.start_etcd()?,
            api_server: servers.start_api_server()?,
            relay: Relay::start().await?,
            servers,
            dir,
        };
        let kubeconfig = cluster.dir().join("kubeconfig");
        cluster.write_kubeconfig(&kubeconfig, cluster.servers.api.address(), &token)?;
        cluster.reconnect_pods();
        cluster.ready().await?;
        if options.workloads {
            cluster.manager = Some(cluster.servers.start_controller_manager(controllers)?);
        }
        Ok(cluster)
    }

    /// Starts the scheduler, which runs until the result is dropped.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start_scheduler(&self) -> Result<Process> {
        self.servers.start_scheduler()
    }

    /// Adds the HPA controller to a cluster for pods. It runs as the administrator, and a CRD stands in for the metrics server.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start_autoscaler(&mut self) -> Result<()> {
        let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
        let metrics = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": { "name": "pods.metrics.k8s.io", "annotations": { "api-approved.kubernetes.io": "unapproved" } },
            "spec": {
                "group": "metrics.k8s.io", "scope": "Namespaced", "names": { "kind": "PodMetrics", "plural": "pods" },
                "versions": [{ "name": "v1beta1", "served": true, "storage": true, "schema": schema }],
            },
        });
        self.api.apply(&metrics).await?;
        self.manager = None;
        self.manager = Some(
            self.servers
                .start_controller_manager(",endpointslice,horizontalpodautoscaling")?,
        );
        Ok(())
    }

    /// Its temporary directory, where a test may put files too.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// What `kubectl` prints.
    ///
    /// # Errors
    /// When it fails, with its message.
    pub async fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run(self.tools.kubectl(arguments)).await
    }

    /// What `helm` prints.
    ///
    /// # Errors
    /// When it fails, with its message.
    pub async fn helm(&self, arguments: &[&str]) -> Result<String> {
        run(self.tools.helm(arguments)).await
    }

    /// Writes a kubeconfig with a new token of a service account. It reaches the API server as pods do.
    ///
    /// # Errors
    /// When there is no such account.
    pub async fn kubeconfig(&self, namespace: &str, account: &str) -> Result<PathBuf> {
        let token = self.api.token(namespace, account).await?;
        let path = self.dir().join(format!("{namespace}.{account}.kubeconfig"));
        self.write_kubeconfig(&path, self.relay.forwarder.address(), &token)?;
        Ok(path)
    }

    /// Kills the API server. etcd keeps the objects.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn stop_api_server(&mut self) -> Result<()> {
        self.api_server.kill()
    }

    /// Kills the API server if it runs, starts it on the same port, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn restart_api_server(&mut self) -> Result<()> {
        self.api_server.kill()?;
        self.api_server = self.servers.start_api_server()?;
        self.ready().await
    }

    /// Breaks the connections of pods to the API server, and refuses new ones. The test's own clients go on.
    pub fn disconnect_pods(&self) {
        self.relay.forwarder.cut();
    }

    /// Lets pods reach the API server again.
    pub fn reconnect_pods(&self) {
        self.relay.forwarder.open(self.servers.api.address());
    }

    /// Disconnects the pods, compacts etcd and reconnects them: each watch that they resume ends with 410 Gone. They
    /// learn what changed since an earlier [`Cluster::disconnect_pods`] only from a new list.
    ///
    /// # Errors
    /// With the watch cache, which would still have the history.
    pub async fn expire_watches(&self) -> Result<()> {
        ensure!(
            !self.servers.watch_cache,
            "watches expire only without `watch_cache`"
        );
        self.disconnect_pods();
        // A watch resumes at the revision after its last, and the compacted revision itself stays readable.
        let key = json!({ "key": "dGVzdHM=" });
        self.ask_etcd("put", &key).await?;
        let written = self.ask_etcd("put", &key).await?;
        let revision = text(&written, "/header/revision")?;
        let compaction = json!({ "revision": revision, "physical": true });
        self.ask_etcd("compaction", &compaction).await?;
        self.reconnect_pods();
        Ok(())
    }

    async fn ask_etcd(&self, method: &str, body: &Value) -> Result<Value> {
        let url = format!("{}/v3/kv/{method}", self.servers.etcd_url());
        let answer = http::client()?.post(url).json(body).send().await?;
        Ok(answer.error_for_status()?.json().await?)
    }

    async fn ready(&mut self) -> Result<()> {
        let asked = eventually(PATIENCE, "the API server is ready", async || {
            if self.etcd.ended()?.or(self.api_server.ended()?).is_some() {
                return Ok(());
            }
            let request = self.api.request(Method::GET, "/readyz");
            let answer = request.timeout(Duration::from_secs(5)).send().await?;
            answer.error_for_status()?;
            self.api.get(Kind::NAMESPACE, "", "kube-system").await?;
            Ok(())
        })
        .await;
        self.etcd.check()?;
        self.api_server.check()?;
        asked
    }

    fn write_kubeconfig(&self, path: &Path, server: SocketAddr, token: &str) -> Result<()> {
        let (server, authority) = (format!("https://{server}"), self.dir().join("ca.pem"));
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{ "name": "test", "cluster": { "server": server, "certificate-authority": authority } }],
            "users": [{ "name": "test", "user": { "token": token } }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
        });
        Ok(fs::write(path, config.to_string())?)
    }
}
