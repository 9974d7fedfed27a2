//! `ombre init --for` on files and directories.

use std::fs;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use serde_json::json;

use super::generated::{
    FILTER, GATEWAY, ISTIO, SECRET, example, files, generate, init, pin_secret,
};

#[test]
fn objects_are_the_expected_ones() -> Result<()> {
    for mesh in [ISTIO, GATEWAY] {
        let (dir, expected) = (
            tempfile::tempdir()?,
            binaries::workspace()
                .join("tests/meshes/expected")
                .join(mesh),
        );
        if std::env::var_os("OMBRE_BLESS").is_some() {
            let _ = fs::remove_dir_all(&expected);
            generate(mesh, &expected, &FILTER)?;
        }
        generate(mesh, dir.path(), &FILTER)?;
        let written = files(dir.path())?;
        ensure!(
            written == files(&expected)?,
            "run this test with OMBRE_BLESS=1, and review the difference: {written:#?}"
        );
    }
    Ok(())
}

#[test]
fn directory_is_adopted_once_and_updated_in_place() -> Result<()> {
    for mesh in [ISTIO, GATEWAY] {
        let dir = tempfile::tempdir()?;
        let (dir, options) = (
            dir.path(),
            [&FILTER[..], &["--service", "checkout"]].concat(),
        );
        fs::copy(example(mesh), dir.join("own.yaml"))?;
        fs::write(dir.join("README.md"), "not: [yaml")?;
        init(mesh, dir, dir, &options)?;
        let before = files(dir)?;
        ensure!(init(mesh, dir, dir, &[])?["written"] == json!([]));
        ensure!(init(mesh, &dir.join("shop.checkout.route.yaml"), dir, &[])?["route"].is_null());
        fs::remove_file(dir.join("own.yaml"))?;
        ensure!(init(mesh, dir, dir, &[])?["written"] == json!([]));

        let release = dir.join("shop.checkout.release.yaml");
        let edited = before["shop.checkout.release.yaml"].replace("checkout-candidate", "next");
        fs::write(&release, &edited)?;
        init(mesh, dir, dir, &[])?;
        let after = String::from_iter(files(dir)?.into_values());
        ensure!(
            after.contains("next.shop.svc") && !after.contains("checkout-candidate"),
            "{after}"
        );
        ensure!(fs::read_to_string(&release)? == edited);
    }
    Ok(())
}

#[test]
fn second_route_reuses_the_plugin_and_edits_are_not_overwritten() -> Result<()> {
    for mesh in [ISTIO, GATEWAY] {
        let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (dir, other) = (dir.path(), other.path());
        let refusal =
            |result: Result<_>| result.map_or_else(|error| error.to_string(), |_| String::new());
        ensure!(refusal(init(mesh, &example(mesh), dir, &[])).contains("--filter-url"));
        init(mesh, &example(mesh), dir, &FILTER)?;
        pin_secret(dir)?;
        let (plugin, second) = (dir.join("ombre-plugin.yaml"), other.join("second.yaml"));
        let before = files(dir)?;

        fs::write(
            &second,
            fs::read_to_string(example(mesh))?
                .replace("checkout", "search")
                .replace("beta", "gamma"),
        )?;
        let named = ["--plugin", plugin.to_str().context("not UTF-8")?];
        for (out, options) in [(dir, &[][..]), (other, &named)] {
            let answer = init(mesh, &second, out, options)?;
            let mut written = answer["written"].as_array().into_iter().flatten();
            ensure!(
                written.all(|path| path.to_string().contains("/shop.search.")),
                "{answer:#}"
            );
            let own = files(out)?
                .into_iter()
                .filter(|(name, _)| name.starts_with("shop.search."));
            ensure!(String::from_iter(own.map(|(_, text)| text)).contains(SECRET));
        }
        ensure!(
            before.iter().all(
                |(name, text)| fs::read_to_string(dir.join(name)).is_ok_and(|now| now == *text)
            )
        );

        fs::write(
            dir.join("shop.checkout.route.yaml"),
            before["shop.checkout.route.yaml"].replace("5s", "7s"),
        )?;
        ensure!(
            refusal(init(mesh, &example(mesh), dir, &[]))
                .contains("it exists, and differs from the input")
        );
    }
    Ok(())
}

#[test]
fn own_output_follows_an_edited_release() -> Result<()> {
    let out = tempfile::tempdir()?;
    let options = [&FILTER[..], &["--service", "checkout"]].concat();
    init(GATEWAY, &example(GATEWAY), out.path(), &options)?;
    let release = out.path().join("shop.checkout.release.yaml");
    fs::write(
        &release,
        fs::read_to_string(&release)?.replace("checkout-candidate", "next"),
    )?;
    init(GATEWAY, &example(GATEWAY), out.path(), &options)?;
    ensure!(files(out.path())?["shop.checkout.route.yaml"].contains("next.shop.svc"));
    Ok(())
}

#[test]
fn subdirectories_are_read_but_not_hidden_ones() -> Result<()> {
    let (dir, out) = (tempfile::tempdir()?, tempfile::tempdir()?);
    for (folder, name) in [
        ("apps/shop", GATEWAY),
        ("platform", "envoy-gateway-platform"),
        (".old", "envoy-gateway-43b4065-twins"),
    ] {
        let folder = dir.path().join(folder);
        fs::create_dir_all(&folder)?;
        fs::copy(example(name), folder.join("all.yml"))?;
    }
    init(GATEWAY, dir.path(), out.path(), &FILTER)?;
    ensure!(files(out.path())?["ombre-proxy.yaml"].contains("replicas: 3"));
    Ok(())
}

#[test]
fn same_input_gives_the_same_files_and_removal_spares_other_routes() -> Result<()> {
    let (dir, out) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (dir, out) = (dir.path(), out.path());
    // The unnamed rule has no split, so it becomes an exception.
    let stable = "- { name: checkout, port: 80 }";
    let split = format!("{stable}\n        - {{ name: next, port: 80 }}");
    let route = fs::read_to_string(example(GATEWAY))?.replace(stable, &split);
    fs::write(dir.join("bank.yaml"), route.replace("shop", "bank"))?;
    fs::write(dir.join("shop.yaml"), route)?;
    init(GATEWAY, dir, out, &FILTER)?;
    let first = files(out)?;
    ensure!(first["shop.checkout.release.yaml"].contains("except_rules"));
    init(GATEWAY, dir, out, &FILTER)?;
    ensure!(files(out)? == first);

    let answer = init(
        GATEWAY,
        &out.join("shop.checkout.route.yaml"),
        out,
        &["--remove"],
    )?;
    let deleted = answer["delete"].to_string();
    ensure!(
        deleted.contains("-n shop") && !deleted.contains("bank"),
        "{deleted}"
    );
    Ok(())
}
