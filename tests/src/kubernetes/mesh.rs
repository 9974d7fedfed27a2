//! A cluster for a mesh's control plane: it has the CRDs, ombre's chart and controller, and Services with endpoints. The
//! control planes listen on fixed ports, so this needs a network of its own.
//!
//! `make test-kubernetes` skips a mesh unless you set these paths:
//!
//! - `ISTIOD_PATH`, `ISTIO_CRDS`: `pilot-discovery`, and Istio's CRDs
//! - `ENVOY_GATEWAY_PATH`, `ENVOY_GATEWAY_CRDS`: `envoy-gateway`, and the CRDs of `gateway.envoyproxy.io`
//! - `GATEWAY_API_CRDS`: the CRDs of the Gateway API, for both
//! - `ISTIO_BOOKINFO`: Istio's `samples/bookinfo`
//! - `ENVOY_GATEWAY_QUICKSTART`: Envoy Gateway's `quickstart.yaml`
//!
//! `make test-ci` needs neither: it uses their Envoy configuration, recorded in `tests/meshes/`. `OMBRE_BLESS=1 make
//! test-kubernetes` records it again.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::api::Kind;
use super::chart::{Installation, NAMESPACE, RELEASE};
use super::cluster::Cluster;
use super::tools::run;
use crate::controller::{Controller, Settings};
use crate::process::Group;
use crate::upstream::Upstream;

const SLICE: Kind<'_> = Kind::new("discovery.k8s.io/v1", "EndpointSlice");

/// A cluster in which ombre's controller runs with the chart's ClusterRole.
#[derive(Debug)]
pub struct MeshCluster {
    /// ombre's controller.
    pub controller: Controller,
    /// The API server.
    pub cluster: Cluster,
    pods: u8,
}

/// One pod behind a Service.
#[derive(Clone, Copy, Debug)]
pub struct Workload<'a> {
    /// The namespace of both.
    pub namespace: &'a str,
    /// The Service.
    pub service: &'a str,
    /// Its ports. The pod answers alike on all.
    pub ports: &'a [u16],
    /// The pod's label `version`. The pod answers as `SERVICE-VERSION`, or without one as `SERVICE`.
    pub version: Option<&'a str>,
}

impl MeshCluster {
    /// Starts one for the `proxy` of the chart, with the CRDs in these files and directories. `options` are those of the
    /// controller.
    ///
    /// # Errors
    /// When a program does not start.
    pub async fn start(proxy: &str, crds: &[&str], options: &[&str]) -> Result<Self> {
        // EndpointSlices refuse loopback addresses.
        let mut pods = Command::new("ip");
        pods.args("route add local 10.0.0.0/8 dev lo".split(' '));
        run(pods).await?;
        let cluster = Cluster::for_pods(false).await?;
        cluster.api.namespace("shop").await?;
        for crds in crds {
            cluster
                .kubectl(&["create", "--recursive", "-f", crds])
                .await?;
        }
        let hosts = json!({ "shop": { "hosts": ["shop.example.com"], "workloads": true } });
        Installation::install(
            &cluster,
            &json!({ "proxy": proxy, "tls": { "insecure": true }, "namespaces": hosts }),
        )
        .await?;
        cluster
            .kubectl(&[
                "wait",
                "--for=condition=Established",
                "--timeout=90s",
                "crd",
                "--all",
            ])
            .await?;
        let ports = json!([{ "name": "http-delivery", "port": 8601 }]);
        let slice = slice(
            NAMESPACE,
            RELEASE,
            RELEASE,
            &ports,
            &json!({ "addresses": ["10.0.0.100"] }),
        );
        cluster.api.apply(&slice).await?;

        let dir = cluster.dir().join("controller");
        let path = |name: &str| dir.join(name).display().to_string();
        fs::create_dir(&dir)?;
        fs::write(
            path("policy.yaml"),
            "{ apiVersion: ombre/v1, services: [] }",
        )?;
        fs::write(
            path("kubernetes.yaml"),
            json!({ "proxy": proxy, "namespaces": hosts }).to_string(),
        )?;
        let own = [
            "--delivery-listen=10.0.0.100:8601",
            "--delivery-insecure",
            "--kubernetes",
            &path("kubernetes.yaml"),
        ]
        .map(str::to_owned);
        let kubeconfig = cluster.kubeconfig(NAMESPACE, RELEASE).await?;
        let mut controller = Controller::start(Settings {
            program: None,
            policy: dir.join("policy.yaml"),
            dir: dir.clone(),
            envoy_admin: String::new(),
            arguments: own
                .into_iter()
                .chain(options.iter().map(|option| (*option).to_owned()))
                .collect(),
            environment: vec![("KUBECONFIG".to_owned(), kubeconfig.display().to_string())],
            group: Group::Shared,
        })?;
        controller.healthy().await?;
        Ok(Self {
            controller,
            cluster,
            pods: 0,
        })
    }

    /// Creates a Service, and starts an upstream as one of its ready pods.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn serve(&mut self, workload: Workload<'_>) -> Result<Upstream> {
        let (
            Workload {
                namespace,
                service,
                ports,
                version,
            },
            api,
        ) = (workload, &self.cluster.api);
        self.pods += 1;
        let name = Vec::from_iter([service].into_iter().chain(version)).join("-");
        let address = Ipv4Addr::new(10, 0, 0, self.pods);
        let upstream = Upstream::start(&name, (address, 0).into()).await?;
        let named = |number: fn(u16, u16) -> u16| {
            Value::from_iter(ports.iter().map(|port| json!({ "name": format!("http-{port}"), "port": number(*port, upstream.address().port()) })))
        };
        let object = |kind, name: &str, spec| json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name, "namespace": namespace }, "spec": spec });
        api.namespace(namespace).await?;
        api.apply(&json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "default", "namespace": namespace } })).await?;
        if api.get(Kind::SERVICE, namespace, service).await.is_err() {
            api.apply(&object(
                "Service",
                service,
                json!({ "ports": named(|own, _| own) }),
            ))
            .await?;
        }
        api.apply(&object(
            "Pod",
            &name,
            json!({ "containers": [{ "name": "app", "image": "app" }] }),
        ))
        .await?;
        api.patch(
            Kind::POD,
            namespace,
            &name,
            &json!({ "metadata": { "labels": { "version": version } } }),
        )
        .await?;
        let status = json!({ "phase": "Running", "podIP": address, "conditions": [{ "type": "Ready", "status": "True" }] });
        api.patch(
            Kind::POD,
            namespace,
            &format!("{name}/status"),
            &json!({ "status": status }),
        )
        .await?;
        let endpoint = json!({ "addresses": [address], "conditions": { "ready": true }, "targetRef": { "kind": "Pod", "namespace": namespace, "name": name } });
        api.apply(&slice(
            namespace,
            service,
            &name,
            &named(|_, of_pod| of_pod),
            &endpoint,
        ))
        .await?;
        Ok(upstream)
    }

    /// Changes the readiness of a pod of [`Self::serve`].
    ///
    /// # Errors
    /// When there is no such pod.
    pub async fn set_ready(&self, namespace: &str, pod: &str, is_ready: bool) -> Result<()> {
        let mut slice = self.cluster.api.get(SLICE, namespace, pod).await?;
        *slice
            .pointer_mut("/endpoints/0/conditions/ready")
            .context("no endpoint")? = json!(is_ready);
        self.cluster
            .api
            .patch(SLICE, namespace, pod, &slice)
            .await
            .map(drop)
    }

    /// Applies a file or a directory.
    ///
    /// # Errors
    /// When the API server refuses, also for an unknown field.
    pub async fn apply(&self, path: &Path) -> Result<()> {
        let path = path.to_string_lossy();
        self.cluster
            .kubectl(&["apply", "--validate=strict", "-f", &path])
            .await
            .map(drop)
    }
}

/// The value of an environment variable that a suite needs.
pub(super) fn variable(name: &str) -> Result<String> {
    std::env::var(name).with_context(|| format!("set {name}"))
}

fn slice(namespace: &str, service: &str, name: &str, ports: &Value, endpoint: &Value) -> Value {
    json!({
        "apiVersion": SLICE.api_version, "kind": SLICE.name, "addressType": "IPv4", "ports": ports, "endpoints": [endpoint],
        "metadata": { "name": name, "namespace": namespace, "labels": { "kubernetes.io/service-name": service } },
    })
}
