//! A Release without a workload, which names its own candidate.

use anyhow::Result;
use ombre_tests::kubernetes::{Kind, Options};
use ombre_tests::upstream::Faults;
use serde_json::json;

use super::shop::{Shop, message};

const CHECKOUT: &str = "shop/checkout";
const AUTOMATIC: &str = "
    rollout: { candidate: candidate, weight: 25, steps: [25, 50, 100], hold: 1s },
    degrade: {
      outage: { requests: 10 },
      sustained: { for: 2s, latency: 2s, slow: 0.2, errors: 0.05 },
      evidence: { interval: 250ms, judge: 500ms, short: 6s, window: 6s, longest: 12s, stale: 3s }
    }";

impl Shop {
    async fn name_build(&self, id: &str) -> Result<()> {
        let mut release = self.release(AUTOMATIC)?;
        release["spec"]["versions"][1]["build_id"] = json!(id);
        self.cluster.api.apply(&release).await.map(drop)
    }

    async fn has_condition(&self, condition: &str) -> Result<()> {
        let condition = format!("--for=condition={condition}");
        let wait = [
            "wait",
            "-n",
            "shop",
            "release/checkout",
            &condition,
            "--timeout=0s",
        ];
        self.cluster.kubectl(&wait).await.map(drop)
    }
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn named_build_fails_back_and_its_fix_is_promoted() -> Result<()> {
        let shop = Shop::start(Options::default(), json!({})).await?;
        shop.candidate.set_faults(Faults {
            fail: 1.0,
            ..Faults::default()
        });
        shop.name_build("broken").await?;
        let load = shop.load()?;
        let status = shop.shows(CHECKOUT, "FailedBack FailedBack").await?;
        assert!(message(&status).contains("fail"), "{status}");
        shop.has_condition("Stalled").await?;
        shop.serves_only("stable").await?;
        let (code, printed) = shop.ombre_wait("5s").await?;
        assert!(
            code == 1 && printed.contains("names no Deployment"),
            "{printed}"
        );
        load.stop().await?;

        let load = shop.load()?;
        shop.candidate.set_faults(Faults::default());
        shop.name_build("fixed").await?;
        shop.shows(CHECKOUT, "Promoted Promoted").await?;
        shop.has_condition("Ready").await?;
        shop.serves_only("candidate").await?;
        load.stop().await?.check()?;

        let table = shop.cluster.kubectl(&["get", "releases", "-A"]).await?;
        assert!(table.contains("Promoted   100"), "{table}");
        let events = ["events", "-n", "shop", "--for", "release/checkout"];
        let events = shop.cluster.kubectl(&events).await?;
        for expected in [
            "Warning   FailedBack",
            "the candidate is at 50%",
            "Promoted",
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
