//! Replaces the tutorial's application with `ombre-shop`, whose builds differ in their arguments.

use anyhow::Result;
use ombre_tests::kubernetes::Node;
use serde_json::json;

use super::site::{CHART, Site};

impl<'n> Site<'n> {
    /// Prepares the site with so many replicas of this build.
    pub(super) async fn with_shop(
        node: &'n Node,
        replicas: u32,
        arguments: &[&str],
    ) -> Result<Self> {
        node.shell(
            r#""$OMBRE/deploy/program-image" shop:1 shop.tar "$(command -v ombre-shop)"
            ctr images import shop.tar"#,
        )
        .await?;
        let site = Self::prepare(node, &format!("s/replicas: 4/replicas: {replicas}/")).await?;
        site.commit(arguments).await?;
        Ok(site)
    }

    /// Installs with nothing else changed.
    pub(super) async fn start_shop(
        node: &'n Node,
        replicas: u32,
        arguments: &[&str],
    ) -> Result<Self> {
        let site = Self::with_shop(node, replicas, arguments).await?;
        site.install(CHART).await?;
        Ok(site)
    }

    /// Arguments may use `$(TRACK)`, and `$(PASSWORD)` from the Secret `db`.
    pub(super) async fn commit(&self, arguments: &[&str]) -> Result<()> {
        let env = json!([
            { "name": "TRACK", "valueFrom": { "fieldRef": { "fieldPath": "metadata.labels['track']" } } },
            { "name": "PASSWORD", "valueFrom": { "secretKeyRef": { "name": "db", "key": "word", "optional": true } } },
        ]);
        let app = json!({ "name": "app", "image": "shop:1", "args": arguments, "env": env });
        let patch = json!({ "spec": { "template": { "spec": { "containers": [app] } } } });
        std::fs::write(self.node.dir().join("patch.json"), patch.to_string())?;
        let script = "kubectl -n shop patch deployment/checkout --patch-file patch.json";
        self.node.shell(script).await.map(drop)
    }
}
