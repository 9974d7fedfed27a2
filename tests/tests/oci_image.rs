//! The filter's image, which `make release` writes, read in the steps of Istio's and Envoy Gateway's fetchers.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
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
