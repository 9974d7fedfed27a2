//! An intended difference holds the ramp until an operator accepts it.

use anyhow::{Result, ensure};
use ombre_tests::load::Load;
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::release::{PACE, SHOP, phase, printed, prints, text, users};
use ombre_tests::stack::Stack;

use super::without_statistics;

const RELEASE: &str = "    rollout: { candidate: v2, weight: 50, steps: [50, 100], hold: 5s }
    degrade:
      evidence: { interval: 250ms, judge: 500ms, short: 2s, window: 4s, longest: 12s }
";

#[tokio::test]
async fn accepted_difference_lets_the_ramp_go_on() -> Result<()> {
    let test = async |stack: &mut Stack| {
        // Only v2 answers with JSON.
        let _v1 = Misbehaving::in_place_of(&stack.v1, |_, _| Conduct::Status(200)).await?;
        let _users = Load::start(stack.envoy.address(), 8, PACE, users())?;
        prints(stack, &["why", "shop"], "ombre accept shop").await?;
        let answer = printed(stack, &["accept", "shop", "--reason", "it has content now"])?;
        let audit = stack.controller.json("/v1/audit?limit=1").await?;
        let done = ["action", "outcome"].map(|field| text(&audit, &format!("/entries/0/{field}")));
        ensure!(done == ["accept", "done"], "{answer} {audit:#}");
        let release = phase(stack, "stable").await?;
        ensure!(release["share"] == 100, "{release:#}");
        Ok(())
    };
    without_statistics(&format!("{SHOP}{RELEASE}"))
        .run(test)
        .await
}
