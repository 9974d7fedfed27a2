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
use ombre_tests::client::Ask;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub(crate) const ISTIO: &str = "istio";
pub(crate) const GATEWAY: &str = "envoy-gateway";
pub(crate) const FILTER: [&str; 2] = ["--filter-url", "oci://registry.example.com/ombre-filter:1"];
pub(crate) const SECRET: &str = "only-for-tests-0123456789";
pub(crate) const SERVICE: &str = "shop.checkout";
pub(crate) const STABLE: &str = "checkout";
pub(crate) const CANDIDATE: &str = "checkout-candidate";
pub(crate) const BETA: &str = "beta";
pub(crate) const DOCS: &str = "docs";

/// A request of the other team's route.
pub(crate) fn neighbor(mesh: &str) -> Ask {
    Ask::get(if mesh == ISTIO {
        "/docs"
    } else {
        "/?preview=1"
    })
}

/// The value of `x-ombre-route` that leads `/cart` to the candidate.
pub(crate) fn twin_value(mesh: &str) -> String {
    match mesh {
        ISTIO => format!("{SECRET}/{SERVICE}/outbound|80||{CANDIDATE}.shop.svc.cluster.local"),
        _ => format!("{SECRET}/checkout/ombre-0/{CANDIDATE}.shop.svc:80"),
    }
}

/// The fields of a Release at 50 % whose next step is due after two good seconds.
pub(crate) fn judged() -> Value {
    json!({
        "rollout": { "candidate": "candidate", "weight": 50, "steps": [50, 60, 70, 80, 90, 100], "hold": "2s" },
        "degrade": {
            "sustained": { "for": "1s", "errors": 0.05, "slow": 0.2 },
            "evidence": { "interval": "250ms", "judge": "500ms", "short": "2s", "window": "4s", "longest": "12s" },
            "fail_back": { "steps": [] },
        },
    })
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

/// The texts of the files in a directory, by name.
pub(crate) fn files(dir: &Path) -> Result<BTreeMap<String, String>> {
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((
            entry.file_name().to_string_lossy().into_owned(),
            fs::read_to_string(entry.path())?,
        ))
    };
    fs::read_dir(dir).into_iter().flatten().map(read).collect()
}

/// Replaces the random secret in the output of `init`.
pub(crate) fn pin_secret(dir: &Path) -> Result<()> {
    let files = files(dir)?;
    let mut lines = files
        .get("ombre-plugin.yaml")
        .into_iter()
        .flat_map(|plugin| plugin.lines());
    if let Some(secret) = lines.find_map(|line| line.trim().strip_prefix("secret: ")) {
        for (name, text) in &files {
            fs::write(
                dir.join(name),
                text.replace(secret.trim_matches('"'), SECRET),
            )?;
        }
    }
    Ok(())
}

/// Runs `init` on an example and its platform.
pub(crate) fn generate(mesh: &str, out: &Path, options: &[&str]) -> Result<()> {
    let input = tempfile::tempdir()?;
    for name in [mesh.to_owned(), format!("{mesh}-platform")] {
        fs::copy(example(&name), input.path().join(format!("{name}.yaml")))?;
    }
    init(
        mesh,
        input.path(),
        out,
        &[options, &["--service", STABLE]].concat(),
    )?;
    pin_secret(out)
}

/// A hash of the objects in the output of `init` that decide a proxy's routes.
pub(crate) fn fingerprint(dir: &Path) -> Result<String> {
    let mut files = files(dir)?;
    files.retain(|name, _| name.ends_with(".route.yaml") || name.ends_with(".patch.yaml"));
    Ok(sha256(&String::from_iter(files.into_values())))
}

pub(crate) fn sha256(text: &str) -> String {
    let bytes = Sha256::digest(text).into_iter();
    format!(
        "sha256:{}",
        String::from_iter(bytes.map(|byte| format!("{byte:02x}")))
    )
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
