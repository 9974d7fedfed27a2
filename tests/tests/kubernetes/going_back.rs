//! Incidents: reverts, failed templates and overtaking commits, as Helm and kubectl see them.

use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::{CONNECTIONS, PACE};
use serde_json::{Value, json};

use super::team::{CANDIDATE, CHECKOUT, Team, refusal};

const RESUME: &str = "rollout resume deployment/checkout";

#[tokio::test(flavor = "multi_thread")]
async fn undo_rolls_at_once_and_a_second_gets_a_canary() -> Result<()> {
    let team = Team::start(true).await?;
    team.hotfix("image=shop:2").await?;
    team.kubectl("rollout undo deployment/checkout").await?;
    team.kubectl("rollout status deployment/checkout --timeout=60s")
        .await?;
    team.rests_on("shop:1").await?;
    ensure!(team.candidates_of("shop:1").await == 0);

    team.kubectl("delete hpa checkout").await?;
    team.kubectl("rollout undo deployment/checkout").await?;
    let status = team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
    ensure!(!status.to_string().contains("HPA"), "{status}");
    team.kubectl("scale deployment/checkout --replicas=0")
        .await?;
    team.has("checkout", "/status/replicas", Value::Null)
        .await?;
    let stable = team.kubelet.pods_of("shop:1").await.len();
    let undone = async || {
        team.kubelet
            .pods_of("shop:2")
            .await
            .into_keys()
            .filter(|name| !name.starts_with(CANDIDATE))
            .count()
    };
    let before = undone().await;
    team.kubectl("scale deployment/checkout --replicas=2")
        .await?;
    team.has("checkout", "/status/availableReplicas", json!(2))
        .await?;
    ensure!(team.kubelet.pods_of("shop:1").await.len() == stable + 2 && undone().await == before);
    Ok(())
}

mod long {
    use ombre_tests::kubernetes::run;
    use ombre_tests::poll::eventually;
    use ombre_tests::release::LONG;

    use super::*;

    /// With one replica, the rollout is shortest, so a delay weighs most.
    #[tokio::test(flavor = "multi_thread")]
    async fn rollback_loses_about_as_much_as_without_ombre() -> Result<()> {
        let team = Team::start(false).await?;
        team.kubectl("scale deployment/checkout --replicas=1")
            .await?;
        team.install("plain", "plain=true,image=shop:1").await?;
        team.install("plain", "plain=true,image=shop:2 --wait")
            .await?;
        let load = team.shop.load()?;
        team.upgrade("image=shop:2,stamped=true --wait").await?;
        load.stop().await?.check()?;

        team.kubelet.set_startup(Duration::from_secs(5)).await;
        team.kubelet.break_pods("shop:2").await;
        let lost = async |release: &str, path: &str| {
            let shots = vec![Shot::new("user", Ask::get(path), None)];
            let load = Load::start(team.shop.gateway.address("http")?, CONNECTIONS, PACE, shots)?;
            team.shell(&format!("helm rollback {release} -n shop --wait"))
                .await?;
            ensure!(
                team.kubectl(&format!(
                    "rollout status deployment/{release} --watch=false"
                ))
                .await?
                .contains("successfully")
            );
            let report = load.stop().await?;
            anyhow::Ok(report.sent - report.statuses.get(&200).unwrap_or(&0))
        };
        let (with, without) =
            tokio::try_join!(lost("checkout", "/shop/a"), lost("plain", "/plain"))?;
        println!("{with} requests were lost with ombre, and {without} without");
        ensure!(
            without > 0 && with * 10 <= without * 12,
            "{with} against {without}"
        );
        team.rests_on("shop:1").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn shipped_experiment_gives_the_next_template_no_users() -> Result<()> {
        let team = Team::start(true).await?;
        let values = "experiment=true,rollout.weight=0,rollout.ramp=manual";
        let ombre = async |line: &str| {
            run(team.shop.controller.cli(&Vec::from_iter(line.split(' ')))?).await
        };
        let _load = team.shop.load()?;
        team.upgrade(&format!("image=shop:1,{values}")).await?;
        team.rests_on("shop:1").await?;
        team.upgrade(&format!("image=shop:2,{values}")).await?;
        eventually(LONG, "the group gets the candidate", async || {
            ensure!(team.shop.versions().await?.contains(&"shop:2".to_owned()));
            Ok(())
        })
        .await?;
        ombre("experiment ship shop.checkout look new --reason won").await?;
        team.shop.serves_only("shop:2").await?;
        team.kubectl(RESUME).await?;
        team.rests_on("shop:2").await?;

        team.upgrade(&format!("image=shop:3,{values}")).await?;
        team.has(CANDIDATE, "/status/availableReplicas", json!(1))
            .await?;
        eventually(LONG, "the next release has begun", async || {
            let status = ombre("status shop.checkout").await?;
            ensure!(
                status.contains("tested build") && status.contains("candidate 0%"),
                "{status}"
            );
            Ok(())
        })
        .await?;
        ensure!(team.shop.versions().await?.iter().all(|it| it == "shop:2"));
        Ok(())
    }

    async fn helm_waits_for_each_template(has_admission: bool) -> Result<()> {
        let mut team = Team::start(has_admission).await?;
        let has_warned = team
            .upgrade("image=shop:1 2>&1")
            .await?
            .contains("may report the previous build");
        ensure!(has_warned != has_admission);
        let atomic = |image| {
            format!(
                "image=shop:{image},stamped={} --atomic --wait --timeout 100s",
                !has_admission
            )
        };
        let load = team.shop.load()?;
        refusal(
            team.upgrade(&atomic("broken")).await,
            "has been rolled back",
        )?;
        team.rests_on("shop:1").await?;
        load.stop().await?;

        team.shop.controller.pod.restart().await?;
        let load = team.shop.load()?;
        let pods = team.candidates_of("shop:broken").await;
        refusal(
            team.upgrade(&atomic("broken")).await,
            "has been rolled back",
        )?;
        team.upgrade("image=shop:broken").await?;
        team.ends(2, "FailedBack").await?;
        team.upgrade(&atomic("2")).await?;
        ensure!(team.shop.versions().await?.iter().all(|it| it == "shop:2"));
        ensure!(team.candidates_of("shop:broken").await == pods);
        load.stop().await?.check()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn helm_waits_by_the_admission_policy() -> Result<()> {
        helm_waits_for_each_template(true).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn helm_waits_by_the_charts_revision() -> Result<()> {
        helm_waits_for_each_template(false).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn failed_template_is_resumed_only_by_force() -> Result<()> {
        let mut team = Team::start(true).await?;
        // The commands that revert the template and that force it.
        let advice = async |team: &Team| {
            team.ends(2, "FailedBack").await?;
            let generation = team
                .kubectl("get deployment checkout -o jsonpath={.metadata.generation}")
                .await?;
            team.prints(
                "get service checkout-ombre -o json",
                &format!("{generation} this template"),
            )
            .await?;
            let message = refusal(team.kubectl(RESUME).await, "failed its canary")?;
            anyhow::Ok([3, 1].map(|from_end| message.rsplit('`').nth(from_end).unwrap().to_owned()))
        };
        let _load = team.shop.load()?;
        team.upgrade("image=shop:broken").await?;
        advice(&team).await?;
        team.upgrade("image=shop:broken-2").await?;
        team.shell(&advice(&team).await?[0].replace("REVISION", "1"))
            .await?;
        team.rests_on("shop:1").await?;

        let broken = "set image deployment/checkout app=shop:broken";
        team.kubectl("annotate deployment checkout meta.helm.sh/release-name-")
            .await?;
        team.kubectl(broken).await?;
        team.shell(&advice(&team).await?[0]).await?;
        team.rests_on("shop:1").await?;

        team.kubectl(broken).await?;
        advice(&team).await?;
        team.shop.controller.pod.process().kill()?;
        refusal(team.kubectl(RESUME).await, "failed its canary")?;
        team.kubectl("set image deployment/checkout app=shop:hotfix")
            .await?;
        team.kubectl(RESUME).await?;
        team.shop.controller.pod.restart().await?;
        team.rests_on("shop:hotfix").await?;

        team.kubectl(broken).await?;
        team.shell(&advice(&team).await?[1]).await?;
        team.ends(0, "is released").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn new_commit_sends_no_promoted_user_back() -> Result<()> {
        let team = Team::start(true).await?;
        for (old, has_begun_to_roll) in [(1, true), (3, false)] {
            let load = team.shop.load()?;
            let fix = format!("image=shop:{}", old + 1);
            team.upgrade(&format!("{fix},rollout.watch=5m")).await?;
            team.shop.shows(CHECKOUT, "Promoted Promoted").await?;
            team.kubelet.set_startup(Duration::MAX).await;
            if has_begun_to_roll {
                team.upgrade(&fix).await?;
                team.has("checkout", "/status/updatedReplicas", json!(2))
                    .await?;
            }
            team.kubelet.break_pods(&format!("shop:{old}")).await;
            team.upgrade(&format!("image=shop:{}", old + 2)).await?;
            team.prints(
                "describe release checkout",
                "the promoted candidate keeps its users",
            )
            .await?;
            team.kubelet.set_startup(Duration::ZERO).await;
            team.ends(0, "is released").await?;
            ensure!(team.candidates_of(&format!("shop:{}", old + 2)).await > 0);
            load.stop().await?.check()?;
        }
        // ombre has created the ReplicaSet of this build.
        team.kubectl("rollout undo deployment/checkout").await?;
        team.ends(0, "is released").await?;
        team.rests_on("shop:4").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn deadline_and_watch_keep_a_template_out() -> Result<()> {
        let team = Team::start(true).await?;
        team.upgrade("image=shop:unreached,rollout.within=15s")
            .await?;
        team.ends(2, "NoTraffic").await?;

        let _load = team.shop.load()?;
        team.upgrade("image=shop:2,rollout.watch=2m").await?;
        team.shop.shows(CHECKOUT, "Promoted Promoted").await?;
        ensure!(team.shop.ombre_wait("8s").await?.0 == 3);
        team.kubelet.break_pods("shop:2").await;
        team.ends(2, "FailedBack").await?;
        team.stayed_out("shop:2").await?;

        // The candidate leaves the policy a minute after its rollback.
        let phases = team.shell("kubectl -n shop get release checkout --watch --request-timeout=70s -o custom-columns=:.status.phase --no-headers || true").await?;
        team.has(CANDIDATE, "/status/replicas", Value::Null).await?;
        ensure!(
            !phases.is_empty() && phases.lines().all(|it| it == "FailedBack"),
            "{phases}"
        );
        Ok(())
    }
}
