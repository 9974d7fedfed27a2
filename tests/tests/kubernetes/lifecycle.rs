//! From a new image to a finished release, with the real Deployment controller and a real Envoy.

use std::fs;

use anyhow::{Result, ensure};
use ombre_tests::kubernetes::{Kind, Options, finish_rollout, mark_pods_ready, run};
use ombre_tests::upstream::Faults;
use serde_json::{Value, json};

use super::shop::{Shop, message};

const CHECKOUT: &str = "shop/checkout";
const WORKLOADS: Options = Options {
    workloads: true,
    watch_cache: true,
};
const DEPLOYMENTS: &str = "deployments: { stable: stable, candidate: candidate }";
const AUTOMATIC: &str = "
    rollout: { candidate: candidate, weight: 25, steps: [25, 50, 100], hold: 1s },
    degrade: {
      outage: { requests: 10 },
      sustained: { for: 2s, latency: 2s, slow: 0.2, errors: 0.05 },
      evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
    }";

fn deployment(name: &str, image: &str) -> Value {
    let labels = json!({ "app": "checkout", "track": name });
    let pod = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "app", "image": image }] } });
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": name, "namespace": "shop" },
        "spec": { "replicas": 2, "selector": { "matchLabels": labels }, "template": pod },
    })
}

impl Shop {
    async fn set_image(&self, name: &str, image: &str) -> Result<()> {
        self.cluster.api.apply(&deployment(name, image)).await?;
        Ok(())
    }

    async fn roll_out(&self, name: &str, image: &str) -> Result<()> {
        self.set_image(name, image).await?;
        finish_rollout(&self.cluster.api, "shop", name).await
    }

    async fn wait(&self, condition: &str, timeout: &str) -> Result<String> {
        let (condition, timeout) = (format!("--for={condition}"), format!("--timeout={timeout}"));
        let arguments = [
            "wait",
            "-n",
            "shop",
            "release/checkout",
            &condition,
            &timeout,
        ];
        self.cluster.kubectl(&arguments).await
    }
}

mod long {
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn wait_fails_when_the_release_stops_naming_a_deployment() -> Result<()> {
        let shop = Shop::start(WORKLOADS, json!({})).await?;
        shop.roll_out("stable", "shop:1").await?;
        shop.roll_out("candidate", "shop:2").await?;
        let rollout = "rollout: { candidate: candidate, weight: 10 }";
        shop.apply(&format!("{DEPLOYMENTS}, {rollout}")).await?;
        shop.shows(CHECKOUT, "Progressing AtShare").await?;

        let arguments = ["wait", CHECKOUT, "--timeout", "20s"];
        let mut command = shop.cluster.tools.ombre(&arguments)?;
        let mut wait = command.stderr(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(wait.stderr.take().unwrap()).lines();
        assert!(lines.next().unwrap()?.starts_with("waiting"));
        shop.apply(rollout).await?;
        let rest = lines.collect::<Result<String, _>>()?;
        assert_eq!(wait.wait()?.code(), Some(1), "{rest}");
        assert!(rest.contains("names no Deployment"), "{rest}");
        Ok(())
    }

    #[tokio::test]
    async fn next_build_before_the_finish_does_not_get_all_users() -> Result<()> {
        let mut shop = Shop::start(WORKLOADS, json!({})).await?;
        shop.roll_out("stable", "shop:1").await?;
        shop.roll_out("candidate", "shop:2").await?;
        shop.apply(&format!(
            "{DEPLOYMENTS}, rollout: {{ candidate: candidate, weight: 10 }}"
        ))
        .await?;
        // The controller sees the second one only when its rollout is complete. The third one was promoted before.
        for (image, is_seen) in [("shop:3", true), ("shop:4", false), ("shop:2", true)] {
            shop.shows(CHECKOUT, "Progressing AtShare").await?;
            run(shop.controller.cli(&[
                "set-weight",
                "shop.checkout",
                "100",
                "--reason",
                "good",
            ])?)
            .await?;
            shop.shows(CHECKOUT, "Promoted Promoted").await?;
            if is_seen {
                shop.set_image("candidate", image).await?;
                shop.shows(CHECKOUT, "Waiting Waiting").await?;
                shop.serves_only("stable").await?;
                finish_rollout(&shop.cluster.api, "shop", "candidate").await?;
            } else {
                shop.controller.pod.process().kill()?;
                shop.roll_out("candidate", image).await?;
                shop.controller.pod.restart().await?;
            }
            let status = shop.shows(CHECKOUT, "Progressing AtShare").await?;
            assert_eq!(
                (status["share"].as_f64(), &status["candidate"]["image"]),
                (Some(10.0), &json!(image))
            );
        }
        Ok(())
    }

    #[tokio::test]
    async fn helm_waits_for_the_promotion_and_fails_with_a_fail_back() -> Result<()> {
        let shop = Shop::start(WORKLOADS, json!({})).await?;
        let chart = shop.cluster.dir().join("checkout");
        fs::create_dir_all(chart.join("templates"))?;
        fs::write(
            chart.join("Chart.yaml"),
            "{ apiVersion: v2, name: checkout, version: 1.0.0 }",
        )?;
        let release = shop.release(&format!("{DEPLOYMENTS}, {AUTOMATIC}"))?;
        fs::write(chart.join("templates/release.json"), release.to_string())?;
        shop.roll_out("stable", "shop:1").await?;
        let _load = shop.load()?;
        for (image, fail, expected) in [("shop:2", 1.0, "FailedBack"), ("shop:3", 0.0, "Promoted")]
        {
            shop.candidate.set_faults(Faults {
                fail,
                ..Faults::default()
            });
            fs::write(
                chart.join("templates/candidate.json"),
                deployment("candidate", image).to_string(),
            )?;
            let path = chart.display().to_string();
            let arguments = [
                "upgrade",
                "--install",
                "--wait",
                "--timeout=90s",
                "-n",
                "shop",
                "checkout",
                &path,
            ];
            let kubelet = async {
                shop.shows(CHECKOUT, "Waiting Waiting").await?;
                finish_rollout(&shop.cluster.api, "shop", "candidate").await
            };
            let (upgraded, ready) = tokio::join!(shop.cluster.helm(&arguments), kubelet);
            ready?;
            let release = shop
                .cluster
                .api
                .get(Kind::RELEASE, "shop", "checkout")
                .await?;
            assert_eq!(release["status"]["phase"], expected, "{upgraded:?}");
            assert_eq!(upgraded.is_ok(), fail == 0.0, "{upgraded:?}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn new_image_fails_back_and_its_fix_is_promoted_and_finished() -> Result<()> {
        let shop = Shop::start(WORKLOADS, json!({})).await?;
        shop.roll_out("stable", "shop:1").await?;
        shop.roll_out("candidate", "shop:1").await?;
        shop.apply(&format!("{DEPLOYMENTS}, {AUTOMATIC}")).await?;
        shop.wait("condition=Ready", "30s").await?;
        shop.serves_only("stable").await?;

        // No user meets a build until every pod runs it.
        let load = shop.load()?;
        shop.candidate.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        shop.set_image("candidate", "shop:2").await?;
        shop.shows(CHECKOUT, "Waiting Waiting").await?;
        mark_pods_ready(&shop.cluster.api, "shop", "candidate").await?;
        ensure!(shop.wait("condition=Ready", "1s").await.is_err());
        assert_eq!(shop.candidate.counts().total, 0);

        finish_rollout(&shop.cluster.api, "shop", "candidate").await?;
        let status = shop.shows(CHECKOUT, "FailedBack FailedBack").await?;
        let images = ["candidate", "promoted"].map(|it| status[it]["image"].clone());
        assert_eq!(images, ["shop:2", "shop:1"]);
        assert!(message(&status).contains("fail"), "{status}");
        shop.wait("condition=Stalled", "0s").await?;
        assert_eq!(shop.ombre_wait("60s").await?.0, 2);
        shop.serves_only("stable").await?;
        load.stop().await?;

        let load = shop.load()?;
        shop.candidate.set_faults(Faults::default());
        shop.roll_out("candidate", "shop:3").await?;
        shop.wait("jsonpath={.status.promoted.image}=shop:3", "90s")
            .await?;
        let status = shop.shows(CHECKOUT, "Promoted Promoted").await?;
        assert!(message(&status).contains("containers[0].image"), "{status}");
        assert_eq!(shop.ombre_wait("60s").await?.0, 0);
        let advice = run(shop.controller.cli(&["status", "shop.checkout"])?).await?
            + &run(shop.controller.cli(&["history"])?).await?;
        assert!(
            advice.contains("give the stable Deployment") && !advice.contains("`default"),
            "{advice}"
        );
        let table = shop.cluster.kubectl(&["get", "releases", "-A"]).await?;
        assert!(table.contains("Promoted   100"), "{table}");

        shop.set_image("stable", "shop:3").await?;
        shop.shows(CHECKOUT, "Finishing Finishing").await?;
        shop.serves_only("candidate").await?;
        finish_rollout(&shop.cluster.api, "shop", "stable").await?;
        let status = shop.shows(CHECKOUT, "Stable Stable").await?;
        assert_eq!(
            (&status["promoted"]["image"], &status["candidate"]),
            (&json!("shop:3"), &Value::Null)
        );
        assert!(shop.versions().await?.iter().all(|it| it == "stable"));
        let report = load.stop().await?;
        assert_eq!(report.statuses, [(200, report.sent)].into());

        let selector = json!({ "spec": { "selector": { "track": null, "app": "checkout" } } });
        shop.cluster
            .api
            .patch(Kind::SERVICE, "shop", "stable", &selector)
            .await?;
        assert!(
            message(&shop.shows(CHECKOUT, "Stable NotIsolated").await?)
                .contains("also selects the candidate's pods")
        );

        let events = shop
            .cluster
            .kubectl(&["events", "-n", "shop", "--for", "release/checkout"])
            .await?;
        for expected in [
            "Warning   FailedBack",
            "the candidate is at 50%",
            "Promoted",
            "Finishing",
        ] {
            assert!(events.contains(expected), "{expected}: {events}");
        }
        shop.cluster
            .api
            .delete(Kind::RELEASE, "shop", "checkout")
            .await?;
        shop.serves_only("fallback").await
    }
}
