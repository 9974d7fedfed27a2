//! No traffic moves when the API server, a watch or a controller fails.

use anyhow::{Result, ensure};
use ombre_tests::kubernetes::{Kind, Options};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::release::LONG;
use serde_json::json;

use super::shop::Shop;

const CHECKOUT: &str = "shop/checkout";

fn weight(percent: u8) -> String {
    format!("rollout: {{ candidate: candidate, weight: {percent} }}")
}

impl Shop {
    async fn names_the_outage(&self, expected: bool) -> Result<()> {
        eventually(LONG, "the status follows the API server", async || {
            let status = self.controller.json("/v1/status").await?.to_string();
            ensure!(status.contains("cannot be watched") == expected, "{status}");
            Ok(())
        })
        .await
    }
}

mod long {
    use ombre_tests::postgres::Postgres;

    use super::*;

    #[tokio::test]
    async fn empty_store_waits_for_the_api_server() -> Result<()> {
        let mut shop = Shop::start(Options::default(), json!({})).await?;
        shop.apply(&weight(100)).await?;
        shop.serves_only("candidate").await?;
        shop.cluster.disconnect_pods();
        shop.controller.pod.process().kill()?;
        std::fs::remove_dir_all(shop.cluster.dir().join("pods/claim-ombre"))?;
        shop.controller = shop.installation.start_controller(&shop.cluster, 0).await?;
        shop.names_the_outage(true).await?;
        assert!(shop.controller.json("/v1/status").await?["policy"].is_null());
        shop.serves_only("candidate").await?;
        shop.cluster.reconnect_pods();
        shop.names_the_outage(false).await?;
        let status = shop.controller.json("/v1/status").await?;
        assert_eq!(status["policy"]["services"][0]["name"], "shop.checkout");
        Ok(())
    }

    #[tokio::test]
    async fn next_leader_takes_over_the_releases() -> Result<()> {
        let database = Postgres::start()?;
        let values = json!({ "replicas": 2, "postgresql": { "url": database.url() } });
        let mut shop = Shop::start(Options::default(), values).await?;
        let second = shop.installation.start_controller(&shop.cluster, 1).await?;
        // An edit that is taken back is no outdated file.
        for percent in [30, 100, 30] {
            shop.apply(&weight(percent)).await?;
            let expected = if percent == 100 {
                "Promoted Promoted"
            } else {
                "Progressing AtShare"
            };
            shop.shows(CHECKOUT, expected).await?;
        }
        let versions = shop.versions().await?;

        shop.controller.pod.process().terminate(SOON).await?;
        eventually(LONG, "the second controller leads", async || {
            ensure!(
                second
                    .text("/metrics")
                    .await?
                    .1
                    .contains("\nombre_standby 0")
            );
            Ok(())
        })
        .await?;
        shop.controller.pod.restart().await?;
        assert_eq!(shop.versions().await?, versions);
        shop.apply(&weight(100)).await?;
        shop.shows(CHECKOUT, "Promoted Promoted").await?;
        shop.serves_only("candidate").await?;
        shop.cluster
            .api
            .delete(Kind::RELEASE, "shop", "checkout")
            .await?;
        shop.serves_only("fallback").await
    }

    #[tokio::test]
    async fn api_server_restart_and_expired_watch_move_no_traffic() -> Result<()> {
        let mut shop = Shop::start(Options::default(), json!({})).await?;
        shop.apply(&weight(30)).await?;
        shop.shows(CHECKOUT, "Progressing AtShare").await?;
        let versions = shop.versions().await?;
        assert!(
            versions.contains(&"candidate".to_owned()) && versions.contains(&"stable".to_owned())
        );
        let history = shop.controller.json("/v1/history").await?;
        let before = shop
            .cluster
            .api
            .get(Kind::RELEASE, "shop", "checkout")
            .await?;

        shop.cluster.stop_api_server()?;
        shop.names_the_outage(true).await?;
        shop.controller.pod.restart().await?;
        shop.names_the_outage(true).await?;
        assert_eq!(shop.versions().await?, versions);
        shop.cluster.restart_api_server().await?;
        shop.names_the_outage(false).await?;

        // The controller learns of this Release only from a new list.
        shop.cluster.disconnect_pods();
        let mut other = shop.release("routes: [{ name: a, hosts: [other.shop.svc], path: / }]")?;
        other["metadata"]["name"] = json!("other");
        shop.cluster.api.apply(&other).await?;
        shop.cluster.expire_watches().await?;
        shop.shows("shop/other", "Stable Stable").await?;
        assert_eq!(shop.versions().await?, versions);
        assert_eq!(
            shop.controller
                .json("/v1/history?service=shop.checkout")
                .await?,
            history
        );
        assert_eq!(
            shop.cluster
                .api
                .get(Kind::RELEASE, "shop", "checkout")
                .await?,
            before
        );

        shop.cluster.disconnect_pods();
        shop.cluster
            .api
            .delete(Kind::RELEASE, "shop", "checkout")
            .await?;
        shop.cluster.expire_watches().await?;
        shop.names_the_outage(false).await?;
        shop.serves_only("fallback").await
    }
}
