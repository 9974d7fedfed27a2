//! The commands of `docs/kubernetes/first-workload.md`, under load. The harness runs the controller and the proxy in place of their pods.

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::Ask;
use ombre_tests::kubernetes::{IstioProxy, Kubelet, run};
use ombre_tests::load::Load;
use ombre_tests::release::{PACE, users};

use super::platform::{ControlPlane, Platform};
use crate::meshes::generated::{ISTIO, example};

/// Shortens the release to under a minute.
const HURRY: &str = r"sed -i 's/within: 5m/within: 1m, watch: 3s/; s/  workload:/&\n    drain: 5s/' ombre/*.release.yaml";
/// What the page says to change for Istio.
const FOR_ISTIO: [(&str, &str); 3] = [
    ("envoy-gateway", "istio"),
    (",envoyproxy,clienttrafficpolicy,envoyextensionpolicy", ""),
    (
        "ombre-proxy.yaml -f ombre/ombre-client-traffic.yaml",
        "shop.checkout.patch.yaml",
    ),
];
const LABEL: [&str; 2] = ["gateway.networking.k8s.io/gateway-name", "public"];
const ISTIO_GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: public, namespace: edge }
spec:
  gatewayClassName: istio
  listeners: [{ name: http, protocol: HTTP, port: 80, allowedRoutes: { namespaces: { from: All } } }]
---
apiVersion: v1
kind: Service
metadata: { name: public-istio, namespace: edge }
spec:
  selector: { gateway.networking.k8s.io/gateway-name: public }
  ports: [{ name: http, port: 80, targetPort: 10080 }]
";

async fn shell(platform: &Platform, script: &str) -> Result<String> {
    let mut script = script.to_owned();
    if platform.mesh == ISTIO {
        for (from, to) in FOR_ISTIO {
            script = script.replace(from, to);
        }
    }
    let mut shell = platform.cluster.cluster.tools.shell(&script)?;
    shell
        .env("OMBRE", binaries::workspace())
        .env("REGISTRY", "example.com")
        .env("FILTER_URL", platform.filter_url()?);
    run(shell).await
}

pub(super) async fn tutorial_promotes_rolls_back_and_goes_back(mesh: &'static str) -> Result<()> {
    let page =
        std::fs::read_to_string(binaries::workspace().join("docs/kubernetes/first-workload.md"))?;
    let blocks = Vec::from_iter(page.split("```").filter_map(|it| it.strip_prefix("sh\n")));
    let [_push, start, setup, promote, fail, go_back] = blocks.as_slice().try_into()?;
    let (setup, adopt) = setup.split_at(setup.find("# 4.").context("no fourth step")?);
    let (deploy, promote) = promote.split_at(promote.rfind("deploy").context("no command")?);

    let mut platform = Platform::empty(mesh, &[]).await?;
    let api = platform.cluster.cluster.api.clone();
    let kubelet = Kubelet::start(&api, "shop").await?;
    kubelet.join_mesh().await;
    api.namespace("edge").await?;
    if mesh == ISTIO {
        platform.apply_text("public", ISTIO_GATEWAY).await?;
    } else {
        platform
            .cluster
            .apply(&example("envoy-gateway-platform"))
            .await?;
    }
    shell(&platform, &format!("{start}{setup}{HURRY}")).await?;
    platform
        .kubectl(&format!("get secret ombre-envoy -n {mesh}-system"))
        .await?;
    let token = platform.cluster.controller.token();
    match &mut platform.control_plane {
        ControlPlane::Istio(istio) => istio.run_proxy(
            &platform.cluster.cluster,
            IstioProxy::Gateway("edge", LABEL),
            &token,
        )?,
        ControlPlane::Gateway(_) => platform.run_gateway(&["ombre_controller"]).await?,
    }
    let image = |tag| format!("example.com/checkout:{tag}");
    platform.splits(&Ask::get("/"), [&image("v1")]).await?;

    for (commands, serving) in [
        (adopt, "v1"),
        (promote, "v2"),
        (fail, "v2"),
        (go_back, "v1"),
    ] {
        let load = Load::start(platform.address, 2, 2 * PACE, users())?;
        let printed = shell(&platform, &format!("{deploy}{commands}")).await?;
        let served = platform.served(&Ask::get("/")).await?;
        let report = load.stop().await?;
        println!("{commands}{printed}{}", report.line());
        ensure!(served.iter().all(|it| *it == image(serving)), "{served:?}");
        if commands == fail {
            let broken: u64 = kubelet.pods_of(&image("broken")).await.values().sum();
            let failed = report.sent - report.statuses.get(&200).unwrap_or(&0);
            ensure!(
                printed.contains("FailedBack") && failed <= broken,
                "{broken}: {report:?}"
            );
        } else {
            report.check()?;
        }
    }
    let pods = kubelet.pods_of(&image("v1")).await;
    ensure!(pods.keys().all(|name| !name.contains("ombre")), "{pods:?}");

    let plain = shell(
        &platform,
        "helm upgrade checkout ./checkout -n shop -f values.yaml 2>&1",
    )
    .await?;
    ensure!(
        plain.contains("this takes ombre out of the route"),
        "{plain}"
    );
    platform
        .condition("shop.checkout", "Routed", "Drifted")
        .await?;
    shell(&platform, adopt).await.map(drop)
}
