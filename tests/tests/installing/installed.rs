//! The program alone, in an empty folder: `ombre run` and `ombre filter`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, ask};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::LONG;
use ombre_tests::upstream::Upstream;
use rustix::process::{Pid, Signal, kill_process};

fn program(path: &Path, script: &str) -> Result<()> {
    fs::write(path, format!("#!/bin/sh\n{script}\n"))?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o755),
    )?)
}

fn pid(process: &Process) -> Result<Pid> {
    Pid::from_raw(process.id().try_into()?).context("no pid")
}

fn ombre(dir: &Path, arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(binaries::ombre()?);
    command
        .current_dir(dir)
        .args(arguments)
        .env_remove("ENVOY_PATH");
    Ok(command)
}

fn example_policy(dir: &Path) -> Result<String> {
    Ok(String::from_utf8(
        ombre(dir, &["example", "run-policy"])?.output()?.stdout,
    )?)
}

#[tokio::test]
async fn run_serves_the_upstreams_until_it_is_interrupted() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (v1, v2) = (
        Upstream::start("v1", any).await?,
        Upstream::start("v2", any).await?,
    );
    let [traffic, admin, api] = [Port::free()?, Port::free()?, Port::free()?];
    let mut policy = example_policy(dir.path())?;
    for (port, address) in [
        (8080, traffic.address()),
        (9001, v1.address()),
        (9002, v2.address()),
    ] {
        policy = policy.replace(&format!("\"127.0.0.1:{port}\""), &format!("'{address}'"));
    }
    fs::write(dir.path().join("policy.yaml"), policy)?;
    // The Envoy of func-e is too old, so that of the PATH is taken.
    program(
        &dir.path().join("old"),
        "echo 'envoy  version: abc/1.36.2/Clean/RELEASE/BoringSSL'",
    )?;
    program(&dir.path().join("func-e"), "echo ./old")?;
    symlink(binaries::envoy()?, dir.path().join("envoy"))?;
    let mut run = ombre(
        dir.path(),
        &[
            "run",
            "policy.yaml",
            "--admin",
            &admin.address().to_string(),
        ],
    )?;
    run.args(["--listen", &api.address().to_string()])
        .env("PATH", dir.path());
    let mut run = Process::start("ombre run", run, &dir.path().join("log"), Group::Own)?;

    let mut user = 0;
    let served = eventually(LONG, "both versions serve", async || {
        user += 1;
        ask(
            traffic.address(),
            &Ask::get("/a").header("x-user-id", user.to_string()),
        )
        .await?;
        ensure!(v1.counts().total > 0 && v2.counts().total > 0, "not yet");
        Ok(())
    });
    served.await.with_context(|| run.log_tail())?;
    kill_process(pid(&run)?, Signal::INT)?;
    let status = eventually(LONG, "it ends", async || run.ended()?.context("it runs")).await?;
    ensure!(status.success(), "{}", run.log_tail());
    for port in [traffic, admin, api] {
        ensure!(
            TcpStream::connect(port.address()).is_err(),
            "{port:?} still listens"
        );
    }
    Ok(())
}

#[test]
fn run_says_what_is_missing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("policy.yaml"), example_policy(dir.path())?)?;
    fs::write(dir.path().join("bare.yaml"), ombre_tests::release::SHOP)?;
    program(
        &dir.path().join("old"),
        "echo 'envoy  version: abc/1.36.2/Clean/RELEASE/BoringSSL'",
    )?;
    program(
        &dir.path().join("broken"),
        "echo 'version: abc/1.40.0/Clean'; exit 9",
    )?;
    for (policy, envoy, expected) in [
        ("bare.yaml", "", "no `listeners`"),
        ("policy.yaml", "", "no Envoy 1.37 or later was found"),
        (
            "policy.yaml",
            "./old",
            "is Envoy 1.36, and ombre needs 1.37",
        ),
        ("policy.yaml", "./absent", "does not start"),
        (
            "policy.yaml",
            "./broken",
            "Envoy exited with exit status: 9",
        ),
    ] {
        let mut run = ombre(dir.path(), &["run", policy, "--listen", "127.0.0.1:0"])?;
        let output = run
            .env("PATH", dir.path())
            .env("ENVOY_PATH", envoy)
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && errors.contains(expected),
            "{envoy}: {errors}"
        );
    }
    Ok(())
}

#[test]
fn program_writes_the_filter_of_its_build() -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("ombre.wasm"), "an older one")?;
    ensure!(ombre(dir.path(), &["filter"])?.output()?.status.success());
    ensure!(
        fs::read(dir.path().join("ombre.wasm"))? == fs::read(binaries::wasm()?)?,
        "another filter"
    );
    Ok(())
}
