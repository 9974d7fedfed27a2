//! The example of `deploy/checkout`, driven by commits alone. kubectl syncs it, unless a test runs Argo CD or Flux.

mod incidents;
mod repository;

use anyhow::{Result, ensure};
use ombre_tests::kubernetes::run;
use serde_json::json;

use super::team::{CHECKOUT, Team, refusal};
use repository::{Repository, Tool};

const DESCRIBE: &str = "get release checkout -o json";
/// Objects that Argo CD applies before and after the workload.
const WAVES: &str = r#"---
apiVersion: v1
kind: ConfigMap
metadata: { name: presync, annotations: { argocd.argoproj.io/hook: PreSync } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: earlier, annotations: { argocd.argoproj.io/sync-wave: "-1" } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: later, annotations: { argocd.argoproj.io/sync-wave: "1" } }"#;

impl Repository {
    async fn ships_a_good_commit(&self) -> Result<()> {
        let load = self.load()?;
        self.commit("v2", "").await?;
        self.rests_on("v2").await?;
        load.stop().await?.check()
    }

    async fn survives_a_broken_commit(&self, stable: &str) -> Result<()> {
        let team = &self.team;
        let load = self.load()?;
        self.commit("broken", "s/THEME=light/THEME=dark/").await?;
        team.prints(DESCRIBE, "do not prune ConfigMap/checkout-")
            .await?;
        self.stalls("FailedBack FailedBack").await?;
        let report = load.stop().await?;
        let failed: u64 = team.kubelet.pods_of("checkout:broken").await.values().sum();
        ensure!(report.sent - report.statuses[&200] <= failed, "{report:?}");

        team.kubectl("delete pods -l track=stable").await?;
        team.shop.serves_only(&format!("checkout:{stable}")).await?;
        let load = self.load()?;
        self.revert().await?;
        self.rests_on(stable).await?;
        load.stop().await?.check()
    }

    async fn waits_for_traffic(&self) -> Result<()> {
        self.commit("night", "").await?;
        self.stalls("Waiting NoTraffic").await?;
        let load = self.load()?;
        self.rests_on("night").await?;
        load.stop().await?.check()?;

        self.commit("idle", "").await?;
        self.stalls("Waiting NoTraffic").await?;
        self.commit("idle", "s/within: 20s/&, on_no_traffic: promote/")
            .await?;
        self.rests_on("idle").await
    }

    async fn applies_a_later_wave_in_the_morning(&self) -> Result<()> {
        let team = &self.team;
        team.shell(&format!("echo '{WAVES}' >>shop/checkout/release.yaml"))
            .await?;
        self.commit("night", "").await?;
        team.shop.shows(CHECKOUT, "Waiting NoTraffic").await?;
        let (earlier, hook) = (self.uid("earlier").await?, self.uid("presync").await?);
        self.run("night").await?;
        refusal(self.uid("later").await, "NotFound")?;

        let load = self.load()?;
        self.rests_on("night").await?;
        self.uid("later").await?;
        // The manual's advice on migrations rests on this difference.
        ensure!(self.uid("earlier").await? == earlier);
        ensure!(self.uid("presync").await? != hook);
        load.stop().await?.check()
    }

    async fn uid(&self, config_map: &str) -> Result<String> {
        let line = format!("get configmap {config_map} -o jsonpath={{.metadata.uid}}");
        self.team.kubectl(&line).await
    }

    /// By its schedule, the fix would take longer than the test waits.
    async fn replaces_a_broken_stable(&self, stable: &str) -> Result<()> {
        self.team
            .kubelet
            .break_pods(&format!("checkout:{stable}"))
            .await;
        let _load = self.load()?;
        self.commit("fix", "s/within: 20s/within: 5m/").await?;
        self.rests_on("fix").await
    }

    async fn hurries_one_template_and_stops_the_next(&self) -> Result<()> {
        let team = &self.team;
        self.commit(
            "hotfix",
            "s/within: 20s/within: 5m/; s/urgent: .*/urgent: INC-1/",
        )
        .await?;
        self.rests_on("hotfix").await?;

        let load = self.load()?;
        self.commit("unwanted", "").await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        team.prints(DESCRIBE, "belongs to an earlier template")
            .await?;
        self.revert().await?;
        // Argo CD applies the revert only when the running sync has ended.
        if self.tool == Tool::ArgoCd {
            run(team.shop.controller.cli(&[
                "rollback",
                "shop.checkout",
                "--reason",
                "reverted",
            ])?)
            .await?;
        }
        self.rests_on("hotfix").await?;
        ensure!(team.kubelet.pods_of("checkout:unwanted").await.len() == 1);
        load.stop().await?.check()
    }

    async fn takes_every_commit(&self) -> Result<()> {
        self.ships_a_good_commit().await?;
        self.survives_a_broken_commit("v2").await?;
        self.waits_for_traffic().await?;
        self.replaces_a_broken_stable("idle").await?;
        self.hurries_one_template_and_stops_the_next().await?;
        let unused = self
            .team
            .shell("shop/checkout/unused-configmaps | xargs -r kubectl -n shop get -o yaml")
            .await?;
        ensure!(
            unused.contains("dark") && !unused.contains("light"),
            "{unused}"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_commit_ends_its_sync_and_a_hotfix_hurries() -> Result<()> {
    let repository = Repository::start(Tool::Kubectl, true).await?;
    repository.survives_a_broken_commit("v1").await?;
    repository.hurries_one_template_and_stops_the_next().await
}

mod long {
    use ombre_tests::network;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn commit_without_traffic_is_not_failed() -> Result<()> {
        Repository::start(Tool::Kubectl, false)
            .await?
            .waits_for_traffic()
            .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pruned_config_map_is_named_and_a_commit_ends_the_outage() -> Result<()> {
        let repository = Repository::start(Tool::Kubectl, false).await?;
        let team = &repository.team;
        team.kubectl("delete configmaps -l generated-for").await?;
        repository
            .commit("v2", "s/THEME=light/THEME=dark/; s/within: 20s/within: 5m/")
            .await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        run(team
            .shop
            .controller
            .cli(&["rollback", "shop.checkout", "--reason", "unwanted"])?)
        .await?;
        repository.stalls("FailedBack FailedBack").await?;
        team.kubectl("delete pods -l track=stable").await?;
        team.prints(
            DESCRIBE,
            "a stable pod is not ready (CreateContainerConfigError configmap",
        )
        .await?;
        repository.commit("v3", "").await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        // This commit has to wait for the only pods that work.
        repository.commit("v4", "s/within: 5m/within: 20s/").await?;
        let _load = repository.load()?;
        repository.rests_on("v4").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn fix_that_fails_like_stable_ends_its_sync() -> Result<()> {
        let repository = Repository::start(Tool::Kubectl, true).await?;
        let team = &repository.team;
        team.kubectl("delete configmaps -l generated-for").await?;
        team.kubectl("delete pods -l track=stable").await?;
        let _load = repository.load()?;
        repository
            .commit("broken", "s/THEME=light/THEME=dark/")
            .await?;
        team.kubectl(r"wait deployment/checkout --for=jsonpath={.metadata.annotations.ombre\.dev/stalled} --timeout=2m").await?;
        repository.stalls("Progressing Undecided").await?;
        repository.commit("fix", "").await?;
        repository.rests_on("fix").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn admission_policies_know_argo_cd_and_flux() -> Result<()> {
        for has_admission in [true, false] {
            let team = Team::start(has_admission).await?;
            let upgrade = "kubectl -n shop annotate release checkout a=b --field-manager=helm-controller -o yaml 2>&1";
            let expected = if has_admission {
                "revision: helm-"
            } else {
                "may report the previous build"
            };
            ensure!(
                !team
                    .shell(&format!("{upgrade} --dry-run=server"))
                    .await?
                    .contains(expected)
            );
            ensure!(team.shell(upgrade).await?.contains(expected));

            let hook = "kubectl -n ombre create configmap ombre-uninstall --dry-run=server";
            let as_argo = "--as-group=system:masters --as=system:serviceaccount:argocd:argocd";
            team.shell(hook).await?;
            refusal(
                team.shell(&format!("{hook} {as_argo}-application-controller"))
                    .await,
                "delete its Release first",
            )?;

            team.upgrade("image=shop:2").await?;
            let resume = json!({ "spec": { "paused": false } });
            let printed = team.shell(&format!("kubectl -n shop patch deployment checkout -p '{resume}' --field-manager=other {as_argo}-server 2>&1 || true")).await?;
            let expected = if has_admission {
                "ombre keeps this Deployment paused"
            } else {
                "without a canary"
            };
            ensure!(printed.contains(expected), "{printed}");
            team.stayed_out("shop:2").await?;
        }
        Ok(())
    }

    /// The tools listen on fixed ports, so each test has its own network.
    mod real {
        use super::*;

        async fn follow(tool: Tool, has_admission: bool) -> Result<()> {
            if network::is_own()? {
                Repository::start(tool, has_admission)
                    .await?
                    .takes_every_commit()
                    .await?;
            }
            Ok(())
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs GITOPS_PATH"]
        async fn argo_cd_takes_every_commit_with_admission() -> Result<()> {
            follow(Tool::ArgoCd, true).await
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs GITOPS_PATH"]
        async fn argo_cd_takes_every_commit_with_a_standing_pause() -> Result<()> {
            follow(Tool::ArgoCd, false).await
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs GITOPS_PATH"]
        async fn argo_cd_ends_its_sync_after_a_night_without_traffic() -> Result<()> {
            if network::is_own()? {
                let repository = Repository::start(Tool::ArgoCd, true).await?;
                repository.applies_a_later_wave_in_the_morning().await?;
            }
            Ok(())
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs GITOPS_PATH"]
        async fn flux_takes_every_commit_with_admission() -> Result<()> {
            follow(Tool::Flux, true).await
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs GITOPS_PATH"]
        async fn flux_takes_every_commit_with_a_standing_pause() -> Result<()> {
            follow(Tool::Flux, false).await
        }
    }
}
