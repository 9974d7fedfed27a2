//! The images that `make release` writes. The filter's is read in the steps of Istio's and Envoy Gateway's fetchers.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use serde_json::Value;
use sha2::{Digest, Sha256};

fn pack(wasm: &Path, archive: &Path) -> Result<Output> {
    let mut command = Command::new(binaries::workspace().join("filter/oci-image"));
    Ok(command.arg(wasm).arg("1.2.3").arg(archive).output()?)
}

fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(output.stdout)
}

fn member(archive: &Path, name: &str) -> Result<Vec<u8>> {
    output(Command::new("tar").arg("-xOf").arg(archive).arg(name))
}

fn digest(content: &[u8]) -> String {
    let hash = Sha256::digest(content);
    let hex = hash.iter().map(|byte| format!("{byte:02x}"));
    format!("sha256:{}", hex.collect::<String>())
}

/// The content that a descriptor names, which has this media type.
fn blob(archive: &Path, descriptor: &Value, kind: &str) -> Result<Vec<u8>> {
    let named = descriptor["digest"].as_str().context("no digest")?;
    let content = member(archive, &format!("blobs/{}", named.replace(':', "/")))?;
    assert_eq!(digest(&content), named);
    assert_eq!(descriptor["size"], content.len());
    let kind = format!("application/vnd.oci.image.{kind}");
    assert_eq!(descriptor["mediaType"], kind);
    Ok(content)
}

#[test]
fn only_layer_has_the_filter_as_plugin_wasm() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (archive, layer) = (dir.path().join("oci.tar"), dir.path().join("layer.gz"));
    assert!(pack(&binaries::wasm()?, &archive)?.status.success());
    let json = |bytes: Vec<u8>| serde_json::from_slice::<Value>(&bytes);
    let layout = json(member(&archive, "oci-layout")?)?;
    assert_eq!(layout["imageLayoutVersion"], "1.0.0");
    let tagged = &json(member(&archive, "index.json")?)?["manifests"][0];
    let tag = &tagged["annotations"]["org.opencontainers.image.ref.name"];
    assert_eq!(tag, "1.2.3");

    let manifest = json(blob(&archive, tagged, "manifest.v1+json")?)?;
    let layers = manifest["layers"].as_array().context("no layers")?;
    assert_eq!(layers.len(), 1);
    fs::write(&layer, blob(&archive, &layers[0], "layer.v1.tar+gzip")?)?;
    assert!(member(&layer, "plugin.wasm")? == fs::read(binaries::wasm()?)?);

    let config = json(blob(&archive, &manifest["config"], "config.v1+json")?)?;
    let unpacked = output(Command::new("gzip").arg("-dc").arg(&layer))?;
    assert_eq!(config["rootfs"]["diff_ids"][0], digest(&unpacked));
    Ok(())
}

#[test]
fn same_filter_gives_the_same_archive() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [copy, first, second] = ["copy.wasm", "first", "second"].map(|it| dir.path().join(it));
    pack(&binaries::wasm()?, &first)?;
    // Archives count time in seconds.
    std::thread::sleep(std::time::Duration::from_secs(1));
    fs::copy(binaries::wasm()?, &copy)?;
    pack(&copy, &second)?;
    assert!(fs::read(first)? == fs::read(second)?);
    Ok(())
}

#[test]
fn file_that_is_not_wasm_is_refused() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let archive = dir.path().join("oci.tar");
    let refused = pack(&binaries::workspace().join("LICENSE"), &archive)?;
    assert!(String::from_utf8(refused.stderr)?.contains("is not a wasm module"));
    assert!(!refused.status.success() && !archive.exists());
    Ok(())
}

/// Mounts `$0` read-only with the chart's two volumes, and runs the other arguments.
const CONTAINER: &str = r#"set -e
mount --bind "$0" "$0"
for volume in var/lib/ombre run/ombre; do mount --bind "$0/$volume" "$0/$volume"; done
mount -o remount,bind,ro "$0"
exec "$@""#;

mod long {
    use super::*;

    #[tokio::test]
    async fn controller_runs_as_its_user_on_a_read_only_root() -> Result<()> {
        let (dir, port) = (tempfile::tempdir()?, Port::free()?);
        let [archive, layer, root] =
            ["oci.tar", "layer.gz", "root"].map(|name| dir.path().join(name));
        output(
            Command::new(binaries::workspace().join("deploy/oci-image"))
                .arg(binaries::ombre()?)
                .arg("1.2.3")
                .arg(&archive),
        )?;
        let json = |bytes: Vec<u8>| serde_json::from_slice::<Value>(&bytes);
        let manifest = json(blob(
            &archive,
            &json(member(&archive, "index.json")?)?["manifests"][0],
            "manifest.v1+json",
        )?)?;
        let config = &json(blob(&archive, &manifest["config"], "config.v1+json")?)?["config"];
        fs::write(
            &layer,
            blob(&archive, &manifest["layers"][0], "layer.v1.tar+gzip")?,
        )?;
        fs::create_dir(&root)?;
        output(
            Command::new("tar")
                .arg("-xf")
                .arg(layer)
                .arg("-C")
                .arg(&root),
        )?;
        fs::write(root.join("etc/policy.yaml"), ombre_tests::release::SHOP)?;

        let words = |field: &str| serde_json::from_value::<Vec<String>>(config[field].clone());
        let (user, group) = config["User"]
            .as_str()
            .and_then(|ids| ids.split_once(':'))
            .context("no user")?;
        assert_ne!(user, "0");
        // Without root, the user exists only in a namespace, and owns all files.
        let (outer, inner) = if rustix::process::geteuid().is_root() {
            ("-m", ["--setuid", user, "--setgid", group])
        } else {
            ("-rm", ["--map-user", user, "--map-group", group])
        };
        let script = format!(
            "echo 2>&1 >/tmp/file; export {}; exec \"$@\"",
            words("Env")?.join(" ")
        );
        let mut command = Command::new("unshare");
        command
            .env_clear()
            .envs(std::env::vars().filter(|(name, _)| name == "PATH"));
        command
            .args([outer, "sh", "-c", CONTAINER])
            .arg(&root)
            .arg("unshare")
            .args(inner)
            .arg("--root")
            .arg(&root);
        command
            .args(["/bin/sh", "-c", &script, "sh"])
            .args(words("Entrypoint")?)
            .args(words("Cmd")?);
        command.args([
            "--policy=/etc/policy.yaml",
            &format!("--listen={}", port.address()),
        ]);
        let log = dir.path().join("log");
        let _running = Process::start("ombre", command, &log, Group::Shared)?;
        let ready = eventually(SOON, "it is ready", async || {
            Ok(ombre_tests::http::client()?
                .get(format!("http://{}/readyz", port.address()))
                .send()
                .await?
                .error_for_status()?)
        })
        .await;
        let log = fs::read_to_string(log)?;
        ensure!(
            ready.is_ok() && log.contains("/tmp/file: Read-only file system"),
            "{ready:?} {log}"
        );
        Ok(())
    }
}
