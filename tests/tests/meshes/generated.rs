//! The resources that `ombre init --for` writes for the routes in `tests/meshes/`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use ombre_kubernetes::names::Key;
use ombre_kubernetes::objects::{Objects, Release};
use ombre_kubernetes::reconcile::Reconciler;
use ombre_kubernetes::settings::Settings;
use ombre_language::load::SourceFile;
use ombre_tests::binaries;
use serde_json::Value;

pub(crate) const ISTIO: &str = "istio";
pub(crate) const GATEWAY: &str = "envoy-gateway";
pub(crate) const FILTER: [&str; 2] = ["--filter-url", "oci://registry.example.com/ombre-filter:1"];

pub(crate) struct Generated {
    pub(crate) mesh: &'static str,
    pub(crate) route: Value,
    pub(crate) release: Value,
    pub(crate) plugin: Value,
    /// The EnvoyProxy; null for Istio.
    pub(crate) proxy: Value,
}

pub(crate) fn example(mesh: &str) -> PathBuf {
    binaries::workspace().join(format!("tests/meshes/{mesh}.yaml"))
}

/// What `ombre init` answers as JSON. An error has its message.
pub(crate) fn init(mesh: &str, route: &Path, dir: &Path, more: &[&str]) -> Result<Value> {
    let mut init = Command::new(binaries::ombre()?);
    init.args(["init", "-o", "json", "--for", mesh]).arg(route);
    let output = init.arg("--out").arg(dir).args(more).output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}

impl Generated {
    pub(crate) fn new(mesh: &'static str, dir: &Path, more: &[&str]) -> Result<Self> {
        init(mesh, &example(mesh), dir, &[&FILTER, more].concat())?;
        let read = |name: &str| -> Result<Value> {
            Ok(serde_saphyr::from_str(&fs::read_to_string(
                dir.join(name),
            )?)?)
        };
        Ok(Self {
            mesh,
            route: read("shop.checkout.route.yaml")?,
            release: read("shop.checkout.release.yaml")?,
            plugin: read("ombre-plugin.yaml")?,
            proxy: if mesh == GATEWAY {
                read("ombre-proxy.yaml")?
            } else {
                Value::Null
            },
        })
    }

    pub(crate) fn rules(&mut self) -> Result<&mut Vec<Value>> {
        let list = if self.mesh == ISTIO { "http" } else { "rules" };
        self.route["spec"][list].as_array_mut().context("no rules")
    }

    pub(crate) fn secret(&self) -> Result<&str> {
        let spec = &self.plugin["spec"];
        let secret = spec["pluginConfig"]["secret"].as_str();
        secret
            .or(spec["wasm"][0]["config"]["secret"].as_str())
            .context("no secret")
    }
}

/// The policy that the controller makes of a Release.
pub(crate) fn policy_of(mesh: &str, release: &Value) -> Result<String> {
    let settings = Settings::load(SourceFile {
        name: "kubernetes.yaml".to_owned(),
        text: format!(
            "proxy: {}\nnamespaces: {{ shop: {{ hosts: [shop.example.com] }} }}",
            mesh
        ),
    })?;
    let name = |field: &str| release["metadata"][field].as_str().unwrap_or_default();
    let key = Key::new(name("namespace"), name("name"));
    let release = Release {
        spec: release["spec"].to_string(),
        ..Release::default()
    };
    let mut objects = Objects::default();
    objects.releases.items = Some([(key.clone(), Arc::new(release))].into());
    objects.deployments.items = Some(BTreeMap::new());
    objects.services.items = Some(BTreeMap::new());
    let mut desired =
        Reconciler::new(settings).desired(&objects, &BTreeMap::new(), &BTreeMap::new());
    if let Some(problems) = desired.rejected.get(&key.document()) {
        bail!("the Release is refused: {problems}");
    }
    let document = desired.documents.take().and_then(|mut all| all.pop());
    Ok(document.context("no document")?.text)
}
