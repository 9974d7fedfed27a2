//! ombre's own pods are replaced under load.

use anyhow::{Result, ensure};
use ombre_tests::access;
use ombre_tests::client::{Ask, ask};
use ombre_tests::kubernetes::Node;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use serde_json::{Value, json};

use super::site::{CHART, Site, loses_nothing};

#[tokio::test(flavor = "multi_thread")]
async fn gateway_and_controller_restart_without_loss() -> Result<()> {
    Node::run(async |node| {
        let mut site = Site::prepare(node, "").await?;
        site.use_tls().await?;
        site.install(CHART).await?;
        let load = site.load().await?;

        // A running controller follows its policy and access files.
        let file: Value = serde_saphyr::from_str(&access::file(&[]))?;
        site.values["access"] = json!({ "principals": file["principals"] });
        site.values["gateway"]["defaultCluster"]["dns"] = json!("checkout.shop.svc.cluster.local:80");
        site.helm(CHART).await?;
        let (api, token) = (node.service("ombre", "ombre", 8600).await?, access::token(node.dir()));
        let audit = format!(
            "curl -sSf --cacert ca.crt --connect-to ::{api} -H 'Authorization: Bearer {token}' https://ombre.ombre.svc/v1/audit"
        );
        eventually(LONG, "both edits apply", async || {
            node.shell(&audit).await?;
            ask(site.gateway().await?, &Ask::get("/").host("other.test")).await?.echo()
        })
        .await?;

        site.ombre("blackout --for 1h --reason 'old pod'").await?;
        node.shell(
            "kubectl -n ombre rollout restart deployment/ombre deployment/ombre-gateway
            kubectl -n ombre rollout status deployment/ombre-gateway",
        )
        .await?;
        site.old_pods_are_gone().await?;
        loses_nothing(load).await?;
        let entries = node.shell(&audit).await?;
        ensure!(entries.contains("old pod"), entries);
        Ok(())
    })
    .await
}

mod long {
    use std::fs;

    use anyhow::Context;
    use ombre_tests::binaries;

    use super::*;
    use crate::kubernetes::node::site::{RELEASE_TIMEOUT, STABLE};

    const PREVIOUS: (&str, &str) = ("1063fe3", "0.7.0");

    #[tokio::test(flavor = "multi_thread")]
    async fn manual_restarts_a_paused_deployment() -> Result<()> {
        let page = fs::read_to_string(binaries::workspace().join("docs/kubernetes/workloads.md"))?;
        let mut lines = page.lines();
        let recipe = lines
            .find(|it| it.contains("restartedAt"))
            .context("no recipe")?;
        Node::run(async |node| {
            let site = Site::start(node, "").await?;
            let (load, old) = (site.load().await?, node.pods("shop", STABLE).await?);
            node.shell(recipe).await?;
            eventually(RELEASE_TIMEOUT, "all pods are new", async || {
                let new = node.pods("shop", STABLE).await?;
                ensure!(new.len() == old.len() && new.iter().all(|it| !old.contains(it)));
                Ok(())
            })
            .await?;
            site.wait().await?;
            loses_nothing(load).await.map(drop)
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn upgrade_in_mid_release_loses_nothing() -> Result<()> {
        let program = binaries::previous_release()?;
        Node::run(async |node| {
            let site = Site::prepare(node, "").await?;
            let ((commit, version), program) = (PREVIOUS, program.display());
            node.shell(&format!(
                r#"mkdir old
                git -c safe.directory="$OMBRE" -C "$OMBRE" archive {commit} deploy LICENSE | tar -x -C old
                old/deploy/oci-image '{program}' {version} old/image.tar
                ctr images import --base-name docker.io/library/ombre old/image.tar
                tag=$(grep -A1 envoyproxy/envoy old/deploy/helm/ombre/values.yaml | sed -n 's/.*tag: //p')
                ctr images tag --force "$(ctr images ls -q | grep -m1 envoyproxy/envoy:)" "docker.io/envoyproxy/envoy:$tag""#
            ))
            .await?;
            site.install("old/deploy/helm/ombre").await?;
            let load = site.load().await?;
            site.set_image("v2").await?;
            site.shows(r#""phase":"Progressing""#).await?;
            let early_users = site.load_that_keeps("v2").await?;

            let crds = format!("kubectl apply --server-side --force-conflicts -f {CHART}/crds");
            node.shell(&crds).await?;
            site.helm(CHART).await?;
            site.wait().await?;
            site.old_pods_are_gone().await?;
            loses_nothing(load).await?;
            loses_nothing(early_users).await?;
            site.serves("v2").await
        })
        .await
    }
}
