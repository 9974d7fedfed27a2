//! An operator who has only `kubectl`.

use anyhow::{Result, ensure};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, text};

use super::team::{CHECKOUT, Team};

#[tokio::test(flavor = "multi_thread")]
async fn annotation_promotes_up_to_an_approval_and_rolls_back() -> Result<()> {
    let mut team = Team::start(true).await?;
    let steps = r#"'rollout.steps=[50,{"weight":75,"wait":"person"},100]'"#;
    team.upgrade(&format!("image=shop:2,rollout.hold=10m --set-json {steps}"))
        .await?;
    let status = team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
    let revision = text(&status, "/candidate/revision");
    let (events, share) = ("events", "get release checkout -o jsonpath={.status.share}");
    let annotate = |value: &str| {
        format!("kubectl -n shop annotate --overwrite release checkout ombre.dev/command='{value}'")
    };

    for (value, event) in [
        ("stop", "was refused: write `rollback`"),
        ("rollback other", "`other` is not a candidate"),
        (&format!("promote {revision}"), "was applied"),
        (&format!("promote {revision} again"), "for an approval"),
    ] {
        team.shell(&annotate(value)).await?;
        team.prints(events, event).await?;
    }
    team.prints(share, "75").await?;
    for (verb, is_paused) in [("pause", true), ("resume", false)] {
        team.shell(&annotate(&format!("{verb} {revision}"))).await?;
        eventually(LONG, verb, async || {
            let status = team
                .shell("kubectl -n shop get release checkout -o jsonpath={.status.conditions}")
                .await?;
            ensure!(status.contains("resume") == is_paused, status);
            Ok(())
        })
        .await?;
    }

    team.shop.controller.pod.process().kill()?;
    team.shell(&annotate(&format!("rollback {revision} wrong prices")))
        .await?;
    team.shop.controller.pod.restart().await?;
    team.ends(2, "wrong prices").await?;
    team.shop.serves_only("shop:1").await?;

    // The annotation stays, and does not concern the next template.
    team.upgrade("image=shop:3").await?;
    team.shop.shows(CHECKOUT, "Progressing Progressing").await?;
    let load = team.shop.load()?;
    team.ends(0, "is released").await?;
    ensure!(load.stop().await?.versions.contains_key("shop:3"));
    Ok(())
}
