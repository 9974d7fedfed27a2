//! A Git repository with the example, and the tool that syncs it. `tests/gitops` has a script for each tool.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use ombre_tests::binaries::workspace;
use ombre_tests::kubernetes::Kind;
use ombre_tests::load::Load;
use ombre_tests::poll::eventually;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{LONG, PACE, users};

use crate::kubernetes::argocd::health_of;
use crate::kubernetes::team::{CHECKOUT, Team};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Kubectl,
    ArgoCd,
    Flux,
}

pub(super) struct Repository {
    servers: Option<Process>,
    pub(super) team: Team,
    pub(super) tool: Tool,
}

impl Tool {
    fn script(self) -> PathBuf {
        workspace().join(format!("tests/gitops/{self:?}").to_lowercase())
    }
}

impl Repository {
    /// `checkout:v1` runs, with a deadline of 20 s.
    pub(super) async fn start(tool: Tool, has_admission: bool) -> Result<Self> {
        let team = Team::without_chart(has_admission).await?;
        // These belong to other tests, and would select the pods of the example.
        team.kubectl("delete service stable candidate").await?;
        let example = workspace().join("deploy/checkout");
        let port = team.port.number();
        team.shell(&format!(
            "git config --global user.name test; git config --global user.email test@example.com
            git init -b main shop; cp -r {example:?} shop
            sed -i 's/port: 80/port: {port}/; s/within: 5m/within: 20s, watch: 1s/; s/^  workload:/&\\n    drain: 1s/' shop/checkout/*.yaml"
        )).await?;
        let mut repository = Self {
            servers: None,
            team,
            tool,
        };
        if tool != Tool::Kubectl {
            repository.run("install").await?;
            let cluster = &repository.team.shop.cluster;
            let serve = cluster.tools.shell(&repository.command("serve"))?;
            let log = cluster.dir().join("gitops.log");
            repository.servers = Some(Process::start("gitops", serve, &log, Group::Own)?);
        }
        repository.commit("v1", "").await?;
        repository.rests_on("v1").await?;
        Ok(repository)
    }

    /// Commits a tag, and what a script of `sed` edits.
    pub(super) async fn commit(&self, tag: &str, edit: &str) -> Result<()> {
        self.team.shell(&format!(
            "cd shop; sed -i 's/newTag: [^ ]*/newTag: {tag}/; {edit}' checkout/*.yaml; git add .; git commit -m {tag}"
        )).await?;
        self.run("pushed").await
    }

    pub(super) async fn revert(&self) -> Result<()> {
        self.team.shell("git -C shop revert --no-edit HEAD").await?;
        self.run("pushed").await
    }

    pub(super) fn load(&self) -> Result<Load> {
        Load::start(self.team.shop.gateway.address("http")?, 1, PACE, users())
    }

    pub(super) async fn rests_on(&self, tag: &str) -> Result<()> {
        let begun = Instant::now();
        let image = format!("checkout:{tag}");
        eventually(3 * LONG, &format!("{image} is stable"), async || {
            let release = self
                .team
                .shop
                .cluster
                .api
                .get(Kind::RELEASE, "shop", "checkout")
                .await?;
            let status = &release["status"];
            ensure!(
                status["phase"] == "Stable" && status["stable"]["image"] == image,
                "{status}"
            );
            Ok(())
        })
        .await?;
        self.team.rests_on(&image).await?;
        self.is("Healthy").await?;
        println!(
            "{:?} has synced {tag} after {:.0?}",
            self.tool,
            begun.elapsed()
        );
        Ok(())
    }

    pub(super) async fn stalls(&self, state: &str) -> Result<()> {
        self.run("Degraded").await?;
        self.team.shop.shows(CHECKOUT, state).await?;
        self.is("Degraded").await
    }

    /// Waits until both health checks and the tool agree.
    async fn is(&self, expected: &str) -> Result<()> {
        for (kind, script) in [
            (Kind::DEPLOYMENT, "deployment.lua"),
            (Kind::RELEASE, "health.lua"),
        ] {
            eventually(LONG, script, async || {
                let object = self
                    .team
                    .shop
                    .cluster
                    .api
                    .get(kind, "shop", "checkout")
                    .await?;
                let health = health_of(script, &object)?;
                ensure!(health.starts_with(expected), "{health}");
                Ok(())
            })
            .await?;
        }
        self.run(expected).await
    }

    pub(super) async fn run(&self, verb: &str) -> Result<()> {
        self.team.shell(&self.command(verb)).await.map(drop)
    }

    fn command(&self, verb: &str) -> String {
        let programs = std::env::var("GITOPS_PATH").unwrap_or_default();
        format!(
            "GITOPS_PATH={programs:?} exec {:?} {verb}",
            self.tool.script()
        )
    }
}
