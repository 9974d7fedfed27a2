//! An ordinary chart with one Deployment, whose pods are real servers. The test scales it, as its HPA would.

use std::time::Instant;

use anyhow::{Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Ask;
use ombre_tests::kubernetes::{Cluster, Kind, Kubelet, run};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::release::LONG;
use ombre_tests::standing::Clients;
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};

use super::shop::Shop;

pub(super) const CHECKOUT: &str = "shop/checkout";
pub(super) const CANDIDATE: &str = "checkout-ombre";

pub(super) struct Team {
    pub(super) kubelet: Kubelet,
    pub(super) shop: Shop,
    pub(super) port: Port,
    has_admission: bool,
}

impl Team {
    /// Only ombre is installed.
    pub(super) async fn without_chart(has_admission: bool) -> Result<Self> {
        let cluster = Cluster::for_pods(has_admission).await?;
        cluster.api.namespace("shop").await?;
        let kubelet = Kubelet::start(&cluster.api, "shop").await?;
        let shop = Shop::install(
            cluster,
            // These pods are reachable only through their Services.
            json!({ "namespaces": { "shop": { "workloads": true } }, "gateway": { "balance": "services" } }),
        )
        .await?;
        Ok(Self {
            kubelet,
            shop,
            port: Port::free()?,
            has_admission,
        })
    }

    /// `shop:1` runs with four replicas.
    pub(super) async fn start(has_admission: bool) -> Result<Self> {
        let team = Self::without_chart(has_admission).await?;
        team.upgrade("image=shop:1").await?;
        team.kubectl("scale deployment/checkout --replicas=4")
            .await?;
        team.has("checkout", "/status/availableReplicas", json!(4))
            .await?;
        team.rests_on("shop:1").await?;
        Ok(team)
    }

    /// Further options of Helm may follow the values.
    pub(super) async fn upgrade(&self, values: &str) -> Result<String> {
        self.install("checkout", values).await
    }

    pub(super) async fn install(&self, name: &str, values: &str) -> Result<String> {
        let chart = binaries::workspace().join("tests/charts/checkout");
        let port = self.port.number();
        self.shell(&format!(
            "helm upgrade --install -n shop {name} '{}' --set port={port},{values}",
            chart.display()
        ))
        .await
    }

    pub(super) async fn shell(&self, script: &str) -> Result<String> {
        run(self.shop.cluster.tools.shell(script)?).await
    }

    /// Gives the pods of an image faults, until clients have suffered them for five seconds. A fault that begins together
    /// with a candidate's pods may be theirs, and holds the release.
    pub(super) async fn begin_incident(&self, image: &str, faults: Faults) -> Result<Clients> {
        self.kubelet.set_faults(image, faults).await;
        let began = Instant::now();
        let clients = Clients::start(self.shop.gateway.address("http")?, Ask::get("/shop/a"), 18);
        eventually(LONG, "requests fail", async || {
            ensure!(clients.since(began).iter().filter(|it| !it.is_ok).count() >= 5 * 18);
            Ok(())
        })
        .await?;
        Ok(clients)
    }

    /// Ships a template without a canary.
    pub(super) async fn hotfix(&self, values: &str) -> Result<()> {
        self.upgrade(values).await?;
        self.kubectl("rollout resume deployment/checkout").await?;
        self.ends(0, "is released").await
    }

    /// Waits until the output of `kubectl` contains a text.
    pub(super) async fn prints(&self, line: &str, text: &str) -> Result<()> {
        eventually(LONG, &format!("`{line}` prints {text}"), async || {
            let printed = self
                .kubectl(line)
                .await
                .unwrap_or_else(|error| error.to_string());
            ensure!(printed.contains(text), "{printed}");
            Ok(())
        })
        .await
    }

    /// How many candidate pods have run an image.
    pub(super) async fn candidates_of(&self, image: &str) -> usize {
        let pods = self.kubelet.pods_of(image).await;
        pods.keys()
            .filter(|name| name.starts_with(CANDIDATE))
            .count()
    }

    pub(super) async fn kubectl(&self, line: &str) -> Result<String> {
        self.shop
            .cluster
            .kubectl(
                &["-n", "shop"]
                    .into_iter()
                    .chain(line.split(' '))
                    .collect::<Vec<_>>(),
            )
            .await
    }

    pub(super) async fn has(&self, deployment: &str, pointer: &str, expected: Value) -> Result<()> {
        eventually(
            LONG,
            &format!("{deployment} has {expected} at {pointer}"),
            async || {
                let object = self
                    .shop
                    .cluster
                    .api
                    .get(Kind::DEPLOYMENT, "shop", deployment)
                    .await?;
                ensure!(
                    *object.pointer(pointer).unwrap_or(&Value::Null) == expected,
                    "{} {}",
                    object["metadata"]["annotations"],
                    object["status"]
                );
                Ok(())
            },
        )
        .await
    }

    pub(super) async fn ends(&self, code: i32, text: &str) -> Result<()> {
        let ended = self.shop.ombre_wait("100s").await?;
        ensure!(ended.0 == code && ended.1.contains(text), "{ended:?}");
        Ok(())
    }

    pub(super) async fn rests_on(&self, image: &str) -> Result<()> {
        let status = self.shop.shows(CHECKOUT, "Stable Stable").await?;
        ensure!(status["stable"]["image"] == image, "{status}");
        self.has(CANDIDATE, "/status/replicas", Value::Null).await?;
        self.has(
            "checkout",
            "/spec/paused",
            json!((!self.has_admission).then_some(true)),
        )
        .await?;
        self.shop.serves_only(image).await
    }

    pub(super) async fn stayed_out(&self, image: &str) -> Result<()> {
        let pods = self.kubelet.pods_of(image).await;
        ensure!(
            pods.keys().all(|name| name.starts_with(CANDIDATE)),
            "{pods:?}"
        );
        self.has("checkout", "/spec/paused", json!(true)).await
    }
}

/// The message of a command that must fail with this text.
pub(super) fn refusal(result: Result<String>, text: &str) -> Result<String> {
    match result {
        Err(error) if error.to_string().contains(text) => Ok(error.to_string()),
        other => anyhow::bail!("not refused with `{text}`: {other:?}"),
    }
}
