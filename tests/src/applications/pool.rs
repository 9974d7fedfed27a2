//! Ten Gunicorn hosts and a spare one behind Envoy, as `ombre init --canary --cap 10` sets them up.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::application::Application;
use super::config::{self, SERVICE};
use crate::binaries;
use crate::controller::Controller;
use crate::envoy::{Envoy, Listeners};
use crate::poll::{START, eventually};
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::promoter::Promoter;

const HOME_HOSTS: usize = 10;

/// Reloads one host after the other, and waits for each. The file `HOST.fails` or `HOST.hangs` stops it there.
const DEPLOY: &str = r#"#!/bin/sh
set -e
for file in "$OMBRE_SLOT"-*.build; do
    host=${file%.build}
    [ ! -e "$host.fails" ]
    while [ -e "$host.hangs" ]; do sleep 0.1; done
    rm "$host.loaded"
    echo "$OMBRE_BUILD" > "$file"
    kill -HUP "$(cat "$host.pid")"
    until [ -s "$host.loaded" ]; do sleep 0.1; done
done
"#;

/// The running hosts, which begin with the build `r1`. Dropping it kills its programs.
#[derive(Debug)]
pub struct Pool {
    envoy: Envoy,
    controller: Controller,
    _hosts: Vec<(Process, Port)>,
    dir: TempDir,
}

impl Pool {
    /// Starts one whose releases have this deadline.
    ///
    /// # Errors
    /// When a program does not start.
    pub async fn start(within: &str) -> Result<Self> {
        let (temporary, listeners) = (tempfile::tempdir()?, Listeners::free()?);
        let dir = temporary.path();
        let spare = start_host("canary-0", dir)?;
        let mut hosts = Vec::new();
        for number in 0..HOME_HOSTS {
            hosts.push(start_host(&format!("home-{number}"), dir)?);
        }
        let ports = Vec::from_iter(hosts.iter().map(|it| &it.1));
        let plain = config::plain_envoy(Application::Plain, &listeners, &ports, dir)?;
        let adopted = config::adopt(&plain, &spare.1, &["--cap", "10"], dir)?;
        config::edit_policy("within: 5m", &format!("within: {within}"), dir)?;
        fs::write(dir.join("deploy"), DEPLOY)?;
        hosts.push(spare);

        let mut pool = Self {
            controller: config::start_controller(dir).await?,
            envoy: Envoy::with_config(adopted, listeners, dir)?,
            _hosts: hosts,
            dir: temporary,
        };
        pool.envoy.ready().await?;
        eventually(START, "every host has loaded its build", async || {
            let spare = pool.dir().join("canary-0.loaded");
            ensure!(pool.home_builds()? == ["r1"] && spare.exists());
            Ok(())
        })
        .await?;
        Ok(pool)
    }

    /// An operator who promotes its releases.
    ///
    /// # Errors
    /// As [`Promoter::start`].
    pub fn promoter(&self) -> Result<Promoter> {
        Promoter::start(&self.controller, SERVICE)
    }

    /// The address of Envoy's listener.
    pub fn address(&self) -> SocketAddr {
        self.envoy.address()
    }

    /// The directory of the hosts' files, in which commands run.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The different builds that home's hosts run, sorted.
    ///
    /// # Errors
    /// While a host is reloading.
    pub fn home_builds(&self) -> Result<Vec<String>> {
        let mut builds = Vec::new();
        for number in 0..HOME_HOSTS {
            builds.push(fs::read_to_string(
                self.dir().join(format!("home-{number}.loaded")),
            )?);
        }
        builds.sort_unstable();
        builds.dedup();
        Ok(builds)
    }

    /// The deploy script alone, for this slot and build.
    pub fn deploy(&self, slot: &str, build: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .arg("deploy")
            .envs([("OMBRE_SLOT", slot), ("OMBRE_BUILD", build)])
            .current_dir(self.dir());
        command
    }

    /// `ombre VERB checkout` with these arguments, which have no spaces. Its outputs are piped.
    ///
    /// # Errors
    /// When the program is not built.
    pub fn ombre(&self, verb: &str, arguments: &str) -> Result<Command> {
        let words = [verb, SERVICE]
            .into_iter()
            .chain(arguments.split_whitespace());
        let mut command = self.controller.cli(&Vec::from_iter(words))?;
        command
            .current_dir(self.dir())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Ok(command)
    }
}

fn start_host(name: &str, dir: &Path) -> Result<(Process, Port)> {
    let port = Port::free()?;
    fs::write(dir.join(format!("{name}.build")), "r1")?;
    let mut command = Command::new(binaries::applications()?);
    command
        .args(["gunicorn", "server", name, &port.number().to_string()])
        .current_dir(dir);
    let log = dir.join(format!("{name}.log"));
    // Its worker has to end with it.
    Ok((Process::start("Gunicorn", command, &log, Group::Own)?, port))
}
