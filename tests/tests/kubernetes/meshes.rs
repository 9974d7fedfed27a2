//! What `ombre init --for` writes, validated by an API server that has the CRDs of the meshes.

mod long {
    use std::fs;

    use anyhow::{Context, Result, ensure};
    use ombre_tests::kubernetes::{Cluster, Options, chart};
    use ombre_tests::test_ca::TestCa;

    use crate::meshes::generated::{FILTER, GATEWAY, ISTIO, example, init};

    const HTTP: [&str; 2] = ["--filter-url", "https://example.com/ombre.wasm"];
    const REWRITE: &str = "filters:\n        - { type: URLRewrite, urlRewrite: { path: { type: ReplacePrefixMatch, replacePrefixMatch: / } } }";

    async fn validate(cluster: &Cluster, file: &str) -> Result<String> {
        cluster
            .kubectl(&["apply", "--dry-run=server", "--validate=strict", "-f", file])
            .await
    }

    /// The folder has the makers' files with the CRDs of VirtualService, WasmPlugin, HTTPRoute, EnvoyExtensionPolicy and
    /// EnvoyProxy.
    #[tokio::test]
    #[ignore = "needs the CRDs of the meshes in the folder OMBRE_MESH_CRDS"]
    async fn generated_resources_pass_server_side_validation() -> Result<()> {
        let crds = std::env::var("OMBRE_MESH_CRDS").context("OMBRE_MESH_CRDS")?;
        let cluster = Cluster::start(Options::default()).await?;
        let path = |name: &str| cluster.dir().join(name).display().to_string();
        let own = chart().join("crds").display().to_string();
        cluster
            .kubectl(&["create", "-f", &crds, "-f", &own])
            .await?;
        cluster
            .kubectl(&[
                "wait",
                "--for=condition=Established",
                "--timeout=60s",
                "crd",
                "--all",
            ])
            .await?;
        for namespace in ["shop", "edge", "istio-system"] {
            cluster.api.namespace(namespace).await?;
        }
        let (authority, route) = (path("delivery-ca.pem"), path("route.yaml"));
        fs::write(&authority, TestCa::new()?.pem())?;
        let tls = [&HTTP[..], &["--delivery-ca", &authority]].concat();
        let subset = [
            ("istio-system/public", "mesh"),
            ("host: checkout,", "host: checkout, subset: v1,"),
        ];
        for (name, mesh, edits, options) in [
            ("ingress", ISTIO, &[][..], &FILTER[..]),
            ("sidecars", ISTIO, &subset, &HTTP),
            ("gateway", GATEWAY, &[], &FILTER),
            ("rewrite", GATEWAY, &[("filters:", REWRITE)], &tls),
        ] {
            let text = fs::read_to_string(example(mesh))?;
            fs::write(
                &route,
                edits
                    .iter()
                    .fold(text, |text, (from, to)| text.replace(from, to)),
            )?;
            let live = path("live.yaml");
            cluster.kubectl(&["apply", "-f", &route]).await?;
            fs::write(
                &live,
                cluster
                    .kubectl(&["get", "-o", "yaml", "-f", &route])
                    .await?,
            )?;
            for (source, file) in [("written", &route), ("live", &live)] {
                let out = path(&format!("{name}-{source}"));
                let answer = init(mesh, file.as_ref(), out.as_ref(), options)?;
                let accepted = validate(&cluster, &out)
                    .await
                    .with_context(|| format!("{name}, {source}"))?;
                let written = answer.get("written").and_then(|it| it.as_array());
                ensure!(
                    accepted.lines().count() >= written.context("no files")?.len(),
                    "{accepted}"
                );
            }
        }

        // The server does look at the fields.
        let plugin = path("ingress-written/ombre-plugin.yaml");
        fs::write(
            &plugin,
            fs::read_to_string(&plugin)?.replace("FAIL_OPEN", "OPEN"),
        )?;
        let refusal = validate(&cluster, &plugin)
            .await
            .err()
            .context("a wrong value passes")?;
        ensure!(
            refusal.to_string().contains("spec.failStrategy"),
            "{refusal}"
        );
        Ok(())
    }
}
