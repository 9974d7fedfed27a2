//! Builds that change an endpoint on purpose, and the commits that declare it.

use anyhow::{Context, Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::kubernetes::{Kubelet, run};
use ombre_tests::load::{Load, Shot};
use ombre_tests::release::PACE;

use super::shop::message;
use super::team::{CHECKOUT, Team};

const DESCRIBE: &str = "get release checkout -o json";
const RETYPED: &str = "GET /shop/feed 200";
/// With a deadline, a changed content type is rolled back. Without one, it holds the ramp.
const DEADLINE: &str = "rollout.within=2m";

impl Team {
    /// Every user asks for a page and for the feed.
    fn browse(&self) -> Result<Load> {
        let shots = (0..200).flat_map(|user| {
            ["/shop/a", Kubelet::FEED].map(|path| {
                let ask = Ask::get(path).header("x-user-id", user.to_string());
                Shot::new("user", ask, None)
            })
        });
        Load::start(self.shop.gateway.address("http")?, 2, PACE, shots.collect())
    }

    async fn declare(&self, values: &str, annotation: &str) -> Result<String> {
        self.upgrade(&format!("{values} --set-literal 'expect={annotation}'"))
            .await
    }

    /// Waits for a rollback, and returns the lines that its message asks for.
    async fn advised_lines(&self) -> Result<String> {
        let (code, printed) = self.shop.ombre_wait("100s").await?;
        ensure!(code == 2, "{printed}");
        let (_, advice) = printed
            .rsplit_once("one a line: ")
            .with_context(|| format!("there is no advice in {printed}"))?;
        let list = advice.split([';', '\n']).next().unwrap_or_default();
        Ok(list.replace("`, `", "\n").replace('`', ""))
    }

    async fn history_has(&self, event: &str, change: &str) -> Result<()> {
        let history = run(self.shop.controller.cli(&["history", "shop.checkout"])?).await?;
        let declared = format!("Declared as intended: `{change}`");
        let mut entries = history.lines().filter(|it| it.contains(event));
        ensure!(entries.any(|it| it.contains(&declared)), "{history}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn advised_commit_ships_a_removed_endpoint() -> Result<()> {
    let team = Team::start(true).await?;
    let _load = team.browse()?;
    let build = "image=shop:feedless";
    team.upgrade(&format!("{build},{DEADLINE}")).await?;
    team.declare(build, &team.advised_lines().await?).await?;
    team.ends(0, "is released").await
}

mod long {
    use super::*;

    async fn held() -> Result<(Team, Load)> {
        let team = Team::start(true).await?;
        let load = team.browse()?;
        team.upgrade("image=shop:retyped,rollout.hold=30s").await?;
        team.prints(DESCRIBE, "ombre accept").await?;
        Ok((team, load))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn annotation_ships_a_held_build() -> Result<()> {
        let (team, _load) = held().await?;
        team.declare("image=shop:retyped", RETYPED).await?;
        team.ends(0, "is released").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn standing_declaration_ships_a_held_build_and_is_named() -> Result<()> {
        let (team, _load) = held().await?;
        team.upgrade(&format!(
            "image=shop:retyped,'rollout.expect={{{RETYPED}}}'"
        ))
        .await?;
        team.ends(0, "is released").await?;
        team.history_has("is promoted", RETYPED).await?;
        let status = team.shop.shows(CHECKOUT, "Stable Stable").await?;
        let note = format!("`rollout.expect` declares `{RETYPED}` for every build");
        ensure!(message(&status).contains(&note), "{status}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn advice_still_works_after_a_commit_to_the_release() -> Result<()> {
        let team = Team::start(false).await?;
        let _load = team.browse()?;
        let build = "image=shop:retyped";
        team.upgrade(&format!("{build},{DEADLINE}")).await?;
        team.advised_lines().await?;

        let build = format!("{build},'rollout.expect={{{RETYPED}}}'");
        team.upgrade(&build).await?;
        team.declare(&build, &team.advised_lines().await?).await?;
        team.ends(0, "is released").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn same_change_can_be_declared_twice_in_a_row() -> Result<()> {
        let team = Team::start(true).await?;
        team.hotfix(&format!("image=shop:2,'expect={RETYPED}'"))
            .await?;
        let _load = team.browse()?;
        let build = "image=shop:retyped";
        team.declare(&format!("{build},{DEADLINE}"), RETYPED)
            .await?;
        let lines = team.advised_lines().await?;
        team.declare(build, &format!("{RETYPED}\n{lines}")).await?;
        team.ends(0, "is released").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn declaration_cannot_excuse_a_broken_build() -> Result<()> {
        let team = Team::start(true).await?;
        let _load = team.browse()?;
        team.declare("image=shop:broken", "/** 500").await?;
        team.ends(2, "line 1 matches every path").await?;
        ensure!(team.candidates_of("shop:broken").await == 0);

        team.declare("image=shop:broken", RETYPED).await?;
        team.ends(2, "FailedBack").await?;
        team.history_has("rolled back", RETYPED).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn advised_commit_ships_its_build_and_excuses_no_other() -> Result<()> {
        let team = Team::start(true).await?;
        let _load = team.browse()?;
        let build = "image=shop:retyped";
        team.upgrade(&format!("{build},{DEADLINE}")).await?;
        let lines = team.advised_lines().await?;

        team.declare(build, &lines).await?;
        team.prints(DESCRIBE, &format!("this template declares `{RETYPED}`"))
            .await?;
        team.ends(0, "is released").await?;
        team.history_has("is promoted", RETYPED).await?;

        // This build changes the type back.
        team.declare(&format!("image=shop:3,{DEADLINE}"), &lines)
            .await?;
        ensure!(team.advised_lines().await? != lines);
        team.stayed_out("shop:3").await
    }
}
