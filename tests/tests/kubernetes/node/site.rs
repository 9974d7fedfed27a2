//! The tutorial's installation: the chart with its gateway, and the Release `shop/checkout`.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_tests::client::{Ask, ask};
use ombre_tests::http;
use ombre_tests::kubernetes::{Kind, Node};
use ombre_tests::load::{Load, Report, Shot};
use ombre_tests::poll::eventually;
use ombre_tests::test_ca::TestCa;
use ombre_tests::upstream::{Counts, UPLOAD_HEADER};
use serde_json::{Value, json};

pub(super) const CHART: &str = r#""$OMBRE/deploy/helm/ombre""#;
pub(super) const STABLE: &str = "app=checkout,track=stable";
pub(super) const CANDIDATE: &str = "ombre.dev/candidate-of=checkout";
pub(super) const CONTROLLER: &str = "app.kubernetes.io/component=controller";
pub(super) const GATEWAY: &str = "app.kubernetes.io/component=gateway";
/// With these, the load is 20 requests/s.
pub(super) const CONNECTIONS: usize = 4;
pub(super) const PACE: Duration = Duration::from_millis(200);
pub(super) const USERS: u32 = 1000;
/// A whole release on a busy machine.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(240);

pub(super) struct Site<'n> {
    pub(super) node: &'n Node,
    /// Those of the chart, for [`Self::helm`].
    pub(super) values: Value,
    /// The Release's spec, for [`Self::apply_release`].
    pub(super) spec: Value,
}

impl<'n> Site<'n> {
    /// Starts the application alone, after this `sed` script has edited its manifest.
    pub(super) async fn prepare(node: &'n Node, edit: &str) -> Result<Self> {
        node.load_images().await?;
        node.shell(&format!(
            r#"kubectl create namespace shop
            kubectl create namespace ombre
            kubectl label namespace ombre pod-security.kubernetes.io/enforce=restricted
            sed '{edit}' "$OMBRE/deploy/example/checkout.yaml" | kubectl apply -f -"#
        ))
        .await?;
        let values = json!({
            "tls": { "insecure": true },
            "namespaces": { "shop": { "hosts": ["shop.example.com"], "workloads": true } },
            "gateway": { "enabled": true, "concurrency": 1, "defaultCluster": { "dns": "none.invalid:80" } },
        });
        let spec = json!({
            "routes": [{ "name": "all", "hosts": ["shop.example.com"], "path": "/{*rest}" }],
            "workload": { "deployment": "checkout", "service": { "name": "checkout", "port": 80 }, "drain": "5s" },
            "unit": [{ "header": "x-user-id" }],
            "rollout": { "weight": 10, "within": "1m", "watch": "5s" },
            "degrade": {},
        });
        Ok(Self { node, values, spec })
    }

    /// Prepares and installs with nothing changed but the manifest.
    pub(super) async fn start(node: &'n Node, edit: &str) -> Result<Self> {
        let site = Self::prepare(node, edit).await?;
        site.install(CHART).await?;
        Ok(site)
    }

    pub(super) async fn use_tls(&mut self) -> Result<()> {
        let ca = TestCa::new()?;
        ca.issue(self.node.dir(), "tls", "ombre.ombre.svc")?;
        fs::write(self.node.dir().join("ca.crt"), ca.pem())?;
        self.values["tls"] = json!({ "existingSecret": "ombre-tls" });
        let files = "--from-file=tls.crt=tls.pem --from-file=tls.key --from-file=ca.crt";
        let script = format!("kubectl -n ombre create secret generic ombre-tls {files}");
        self.node.shell(&script).await.map(drop)
    }

    pub(super) async fn install(&self, chart: &str) -> Result<()> {
        self.helm(chart).await?;
        self.apply_release().await?;
        self.node
            .shell("kubectl -n shop rollout status deployment/checkout")
            .await?;
        self.wait().await?;
        self.serves("v1").await
    }

    pub(super) async fn helm(&self, chart: &str) -> Result<()> {
        fs::write(self.node.dir().join("values.json"), self.values.to_string())?;
        let script = format!(
            "helm upgrade --install ombre {chart} -n ombre -f values.json --wait --timeout 3m"
        );
        self.node.shell(&script).await.map(drop)
    }

    pub(super) async fn apply_release(&self) -> Result<()> {
        let metadata = json!({ "name": "checkout", "namespace": "shop" });
        let release = json!({ "apiVersion": "ombre.dev/v1", "kind": "Release", "metadata": metadata, "spec": self.spec });
        self.node.api.apply(&release).await.map(drop)
    }

    pub(super) async fn set_image(&self, tag: &str) -> Result<()> {
        let script = format!("kubectl -n shop set image deployment/checkout app=checkout:{tag}");
        self.node.shell(&script).await.map(drop)
    }

    /// Fails unless the Deployment's template is released.
    pub(super) async fn wait(&self) -> Result<()> {
        let script = format!(
            "ombre wait shop/checkout --timeout {}s",
            RELEASE_TIMEOUT.as_secs()
        );
        self.node.shell(&script).await.map(drop)
    }

    /// Waits until the Release's status contains a text.
    pub(super) async fn shows(&self, text: &str) -> Result<String> {
        eventually(
            RELEASE_TIMEOUT,
            &format!("the status has `{text}`"),
            async || {
                let release = self.node.api.get(Kind::RELEASE, "shop", "checkout").await?;
                let status = release["status"].to_string();
                ensure!(status.contains(text), status);
                Ok(status)
            },
        )
        .await
    }

    /// Runs `ombre` in a pod of the controller.
    pub(super) async fn ombre(&self, arguments: &str) -> Result<String> {
        let script = format!(
            "kubectl -n ombre exec deploy/ombre -c ombre -- ombre {arguments} --admin-socket /var/lib/ombre/admin.sock"
        );
        self.node.shell(&script).await
    }

    pub(super) async fn gateway(&self) -> Result<SocketAddr> {
        self.node.service("ombre", "ombre-gateway", 80).await
    }

    /// Waits until every pod of the gateway gives 20 users this version.
    pub(super) async fn serves(&self, version: &str) -> Result<()> {
        eventually(
            RELEASE_TIMEOUT,
            &format!("all users get {version}"),
            async || {
                let mut addresses = vec![self.gateway().await?];
                let pods = self.node.pods("ombre", GATEWAY).await?;
                addresses.extend(pods.iter().map(|(_, ip)| SocketAddr::new(*ip, 8080)));
                for address in addresses {
                    for user in 0..20 {
                        let answer = ask(address, &order(user)).await?;
                        ensure!(answer.status == 200, "{}", answer.seen());
                        let seen = answer.echo()?.version;
                        ensure!(seen == version, "user {user} gets {seen} at {address}");
                    }
                }
                Ok(())
            },
        )
        .await
    }

    /// POSTs on kept connections, which nothing repeats.
    pub(super) async fn load(&self) -> Result<Load> {
        let shots = (0..USERS).map(|user| Shot::new("order", order(user), None));
        Load::start(self.gateway().await?, CONNECTIONS, PACE, shots.collect())
    }

    /// The same for 200 users, of whom those who have this version now must keep it.
    pub(super) async fn load_that_keeps(&self, version: &str) -> Result<Load> {
        let gateway = self.gateway().await?;
        let shots = eventually(
            RELEASE_TIMEOUT,
            &format!("{version} has users"),
            async || {
                let mut shots = Vec::new();
                for user in 0..200 {
                    let has_it = ask(gateway, &order(user)).await?.echo()?.version == version;
                    shots.push(Shot::new("kept", order(user), has_it.then_some(version)));
                }
                ensure!(shots.iter().filter(|it| it.version.is_some()).count() >= 10);
                Ok(shots)
            },
        )
        .await?;
        Load::start(gateway, CONNECTIONS, PACE, shots)
    }

    /// Waits until the pods that were replaced have ended, so that the load has seen that.
    pub(super) async fn old_pods_are_gone(&self) -> Result<()> {
        eventually(RELEASE_TIMEOUT, "no pod terminates", async || {
            let pods = self.node.api.list(Kind::POD, "", "").await?;
            let old = pods
                .iter()
                .find(|it| !it["metadata"]["deletionTimestamp"].is_null());
            ensure!(
                old.is_none(),
                "{:?} does",
                old.map(|it| &it["metadata"]["name"])
            );
            Ok(())
        })
        .await?;
        // Each connection sends another request.
        tokio::time::sleep(5 * PACE).await;
        Ok(())
    }

    /// The admin interface of a gateway's pod listens only in its own network.
    pub(super) async fn envoy_admin(&self, path: &str) -> Result<String> {
        let script = format!(
            "nsenter --net --target \"$(pgrep -nx envoy)\" curl -sf '127.0.0.1:9901{path}'"
        );
        self.node.shell(&script).await
    }
}

pub(super) fn order(user: u32) -> Ask {
    // Some bodies are larger than Envoy's connection buffer.
    let size = if user.is_multiple_of(5) { 100_000 } else { 100 };
    let ask = Ask::new("POST", "/orders").body(&"x".repeat(size));
    ask.header(UPLOAD_HEADER, "1")
        .header("x-user-id", user.to_string())
}

/// The requests that a pod of the application has received.
pub(super) async fn requests_of(pod: IpAddr) -> Result<u64> {
    let answer = http::client()?
        .get(format!("http://{pod}:8080/counts"))
        .send()
        .await?;
    Ok(answer.json::<Counts>().await?.total)
}

/// Stops the load, and fails if it has lost a request.
pub(super) async fn loses_nothing(load: Load) -> Result<Report> {
    let report = load.stop().await?;
    println!("{}", report.line());
    report.check().context("requests were lost")?;
    Ok(report)
}
