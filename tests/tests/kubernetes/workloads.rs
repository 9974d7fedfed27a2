//! Releases of one Deployment, from a commit to its promotion or failure, and the removal of ombre.

use anyhow::{Result, ensure};
use ombre_tests::kubernetes::{Kind, chart, run};
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use serde_json::{Value, json};

use super::shop::{Shop, message};
use super::team::{CANDIDATE, CHECKOUT, Team, refusal};

const AS_HPA: &str = "--as=system:serviceaccount:keda:keda-operator";

impl Team {
    /// Each step waits for its pods, which the node has no room for at first.
    async fn ships_as_pods_come(&self, image: &str) -> Result<()> {
        self.kubelet.set_room(4 + 1).await;
        self.upgrade(&format!("image={image}")).await?;
        self.has(CANDIDATE, "/status/availableReplicas", json!(1))
            .await?;
        ensure!(self.shop.ombre_wait("2s").await?.0 == 3);
        ensure!(self.kubelet.pods_of(image).await.into_values().eq([0]));

        self.kubelet.set_room(4 + 2).await;
        self.has(CANDIDATE, "/spec/replicas", json!(3)).await?;
        ensure!(self.shop.ombre_wait("5s").await?.0 == 3);
        let moved = self
            .shop
            .versions()
            .await?
            .iter()
            .filter(|version| *version == image)
            .count();
        ensure!((35..65).contains(&moved), "{moved}");
        self.stayed_out(image).await?;

        let refusal = run(self.shop.controller.cli(&[
            "set-weight",
            "shop.checkout",
            "100",
            "--reason",
            "hurry",
        ])?)
        .await;
        ensure!(
            format!("{refusal:?}").contains("ready pods for only 50%"),
            "{refusal:?}"
        );
        let scale = async |replicas| {
            self.kubectl(&format!("patch deployment/checkout --subresource=scale --type=merge {AS_HPA} --as-group=system:masters -p {}", json!({ "spec": { "replicas": replicas } }))).await
        };
        let shrunk = scale(2).await;
        ensure!(
            format!("{shrunk:?}").contains("cannot see the candidate's load"),
            "{shrunk:?}"
        );
        scale(5).await?;
        self.has(CANDIDATE, "/spec/replicas", json!(5)).await?;
        self.kubelet.set_room(usize::MAX).await;
        self.ends(0, "is released").await
    }

    async fn ships_four_images(&mut self) -> Result<()> {
        let load = self.shop.load()?;
        self.ships_as_pods_come("shop:2").await?;
        self.rests_on("shop:2").await?;
        load.stop().await?.check()?;

        let load = self.shop.load()?;
        self.upgrade("image=shop:broken").await?;
        self.ends(2, "FailedBack").await?;
        let (report, broken) = (
            load.stop().await?,
            self.kubelet.pods_of("shop:broken").await,
        );
        let failed = report.statuses.get(&500).copied().unwrap_or(0);
        ensure!(
            report.statuses[&200] + failed == report.sent && failed <= broken.values().sum(),
            "{report:?}"
        );

        let load = self.shop.load()?;
        self.shop.controller.pod.restart().await?;
        self.ends(2, "FailedBack").await?;
        self.upgrade("image=shop:unpullable,deadline=5").await?;
        self.ends(2, "ImagePullBackOff").await?;
        self.stayed_out("shop:broken").await?;

        let pods = self.kubelet.pods_of("shop:2").await.len();
        self.upgrade("image=shop:2").await?;
        self.rests_on("shop:2").await?;
        ensure!(
            self.kubelet.pods_of("shop:2").await.len() == pods,
            "the revert replaced a pod"
        );

        self.upgrade("image=shop:3").await?;
        self.ends(0, "is released").await?;
        self.rests_on("shop:3").await?;
        load.stop().await?.check()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_upgrade_ships_each_image_or_keeps_it_out() -> Result<()> {
    Team::start(true).await?.ships_four_images().await
}

mod long {
    use ombre_tests::upstream::Faults;

    use super::*;

    /// By its schedule, the fix would need longer than `ombre wait` gets.
    #[tokio::test(flavor = "multi_thread")]
    async fn fix_replaces_failing_pods_ahead_of_its_schedule() -> Result<()> {
        let team = Team::start(true).await?;
        let faults = Faults {
            fail: 1.0,
            ..Faults::default()
        };
        let _clients = team.begin_incident("shop:1", faults).await?;
        team.upgrade(
            "image=shop:2,rollout.hold=null,rollout.weight=10,rollout.within=5m,rollout.watch=1s",
        )
        .await?;
        team.ends(0, "is released").await?;
        team.rests_on("shop:2").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn standing_pause_ships_the_same() -> Result<()> {
        Team::start(false).await?.ships_four_images().await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_a_resume_ships_without_the_controller() -> Result<()> {
        for has_admission in [true, false] {
            let mut team = Team::start(has_admission).await?;
            team.shop.controller.pod.process().kill()?;
            team.upgrade("image=shop:hotfix").await?;
            let file = team.shop.cluster.dir().join("deployment.json");
            let mut object = team
                .shop
                .cluster
                .api
                .get(Kind::DEPLOYMENT, "shop", "checkout")
                .await?;
            (object["metadata"], object["spec"]["paused"]) =
                (json!({ "name": "checkout" }), Value::Null);
            std::fs::write(&file, object.to_string())?;
            for _ in 0..2 {
                ensure!(
                    team.kubectl(&format!("replace -f {}", file.display()))
                        .await
                        .is_ok()
                        == has_admission
                );
                team.stayed_out("shop:hotfix").await?;
            }
            team.kubectl("rollout resume deployment/checkout").await?;
            team.shop.serves_only("shop:hotfix").await?;
            team.shop.controller.pod.restart().await?;
            team.ends(0, "is released").await?;
            team.rests_on("shop:hotfix").await?;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn status_names_what_would_get_past_a_canary() -> Result<()> {
        let mut team = Team::start(true).await?;
        let api = &team.shop.cluster.api;
        let selector =
            api.get(Kind::DEPLOYMENT, "shop", "checkout").await?["spec"]["selector"].take();
        let metadata = json!({ "name": "checkout", "namespace": "shop" });
        api.apply(&json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": { "podSelector": selector } })).await?;
        team.upgrade("config=dark").await?;
        team.ends(
            2,
            "the NetworkPolicy `shop/checkout` covers the stable pods",
        )
        .await?;
        team.kubectl("delete networkpolicy checkout").await?;
        let status = team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        assert_eq!(
            status["shared"],
            json!(["ConfigMap/checkout", "Secret/keys"])
        );

        // A rollback does not hold the next attempt.
        run(team
            .shop
            .controller
            .cli(&["rollback", "shop.checkout", "--reason", "doubt"])?)
        .await?;
        team.has(CANDIDATE, "/status/replicas", Value::Null).await?;
        team.kubectl("delete deployment checkout-ombre").await?;
        assert_eq!(
            team.shop.shows(CHECKOUT, "Progressing Progressing").await?["share"],
            50.0
        );

        team.shop.gateway.process().kill()?;
        assert!(
            message(&team.shop.shows(CHECKOUT, "Progressing NoProxy").await?)
                .contains("no proxy runs this Release")
        );

        team.kubectl("delete release checkout").await?;
        eventually(LONG, "an Event says what remains", async || {
            let events = team.kubectl("events --for deployment/checkout").await?;
            ensure!(events.contains("it stays paused"), "{events}");
            Ok(())
        })
        .await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn deleted_crd_leaves_the_promoted_build() -> Result<()> {
        let team = Team::start(false).await?;
        let load = team.shop.load()?;
        team.upgrade("image=shop:2,drain=5s").await?;
        team.shop.shows(CHECKOUT, "Promoted Promoted").await?;
        team.kubectl("delete crd releases.ombre.dev").await?;
        team.kubectl("wait --for=delete service/checkout-ombre --timeout=90s")
            .await?;
        team.has("checkout", "/spec/paused", Value::Null).await?;
        team.shop.serves_only("shop:2").await?;
        load.stop().await?.check()?;
        team.kubectl("delete deployment checkout-ombre").await?;
        team.shop.serves_only("fallback").await?;
        team.shell("helm uninstall -n ombre ombre").await.map(drop)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn chart_is_upgraded_removed_and_installed_again() -> Result<()> {
        let mut team = Team::start(true).await?;
        for (question, is_allowed) in [
            ("create deployments", true),
            ("create deployments -n default", false),
            ("create pods", false),
            ("get secrets", false),
            ("list secrets", false),
        ] {
            let answer = team
                .kubectl(&format!(
                    "auth can-i {question} --as=system:serviceaccount:ombre:ombre"
                ))
                .await;
            assert_eq!(answer.is_ok(), is_allowed, "{question}");
        }
        let mut foreign = team
            .shop
            .cluster
            .api
            .get(Kind::RELEASE, "shop", "checkout")
            .await?;
        foreign["metadata"] = json!({ "name": "checkout", "namespace": "default" });
        foreign["spec"]["routes"][0]["hosts"] = json!(["checkout.default.svc"]);
        team.shop.cluster.api.apply(&foreign).await?;
        assert!(
            message(
                &team
                    .shop
                    .shows("default/checkout", "Refused Refused")
                    .await?
            )
            .contains("namespaces.default.workloads")
        );

        team.upgrade("image=shop:2").await?;
        team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
        team.shop.controller.pod.process().kill()?;
        let Shop {
            cluster,
            installation,
            ..
        } = &team.shop;
        let values = serde_json::from_str(
            &cluster
                .helm(&["get", "values", "-n", "ombre", "ombre", "-o", "json"])
                .await?,
        )?;
        team.kubectl(&format!(
            "apply --server-side --force-conflicts -f {}",
            chart().join("crds").display()
        ))
        .await?;
        installation.upgrade(cluster, &values).await?;
        let refused = refusal(team.shell("helm uninstall -n ombre ombre").await, "Warning")?;
        ensure!(
            refused.contains("manages the Deployment shop/checkout"),
            "{refused}"
        );
        team.shell(refused.rsplit('`').nth(1).unwrap()).await?;
        installation.upgrade(cluster, &values).await?;
        team.shell("helm uninstall -n ombre ombre --no-hooks")
            .await?;
        team.stayed_out("shop:2").await?;
        assert!(
            team.kubectl("describe deployment checkout")
                .await?
                .contains("ombre has not promoted this template")
        );

        // The policy has gone with the chart, and returns with it.
        let resume = r#"patch deployment checkout --dry-run=server -p {"spec":{"paused":false}} -o jsonpath={.spec.paused}"#;
        for expected in ["", "true"] {
            eventually(LONG, "the admission policy follows the chart", async || {
                ensure!(team.kubectl(resume).await? == expected);
                Ok(())
            })
            .await?;
            installation.upgrade(cluster, &values).await?;
        }
        Ok(())
    }
}
