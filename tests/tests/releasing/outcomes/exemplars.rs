//! A fail-back keeps a few of the requests that failed.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::release::{PACE, SHOP, phase, printed, prints, users};
use ombre_tests::stack::Stack;

use super::without_statistics;

const RELEASE: &str = "    rollout: { candidate: v2, weight: 50 }
    degrade:
      sustained: { for: 2s, errors: 0.02, slow: 0.1 }
      evidence: { interval: 250ms, judge: 500ms, short: 2s, window: 4s, longest: 12s }
";

#[tokio::test]
async fn failed_requests_outlast_their_build() -> Result<()> {
    let policy = format!("{SHOP}{RELEASE}");
    let test = async |stack: &mut Stack| {
        let conduct =
            |path: &str, _| Conduct::Status(if path.contains("/pay/") { 500 } else { 200 });
        let _v1 = Misbehaving::in_place_of(&stack.v1, |_, _| Conduct::Status(200)).await?;
        let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
        let payments = (0..200).map(|user: u32| {
            let ask = Ask::get(&format!("/shop/pay/{user}?secret=hunter2"));
            let ask = ask.header("x-user-id", user.to_string());
            Shot::new("pay", ask, None)
        });
        let payments = Load::start(stack.envoy.address(), 2, PACE, payments.collect())?;
        let _users = Load::start(stack.envoy.address(), 4, PACE, users())?;
        phase(stack, "failed_back").await?;
        payments.stop().await?;
        stack.settle().await?;
        let history = stack.controller.json("/v1/history?kind=transition").await?;
        let [last, before] =
            [0, 1].map(|step| history.pointer(&format!("/entries/{step}/detail/exemplars")));
        ensure!(
            last.is_some() && last == before,
            "each step has them: {history:#}"
        );
        let waited = printed(stack, &["wait", "shop", "--timeout", "1s"])?;
        let next = policy.replace("cluster: demo_v2", "cluster: demo_v2, build_id: next");
        stack.change_policy(&next).await?;
        // The edit is often stored after the release that it starts.
        prints(stack, &["history", "shop"], "was edited").await?;
        prints(stack, &["why", "shop", "--limit", "1"], "started at").await?;
        let explained = printed(stack, &["why", "shop"])?;
        ensure!(
            waited.matches("failed: GET /shop/pay/* ").count() == 1,
            "{waited}"
        );
        ensure!(
            explained.contains("failed: GET /shop/pay/* "),
            "{explained}"
        );
        for text in [waited, explained] {
            for part in ["failed: GET /shop/pay/", " -> 500", ", request id "] {
                ensure!(text.contains(part), "{part} in {text}");
            }
            ensure!(!text.contains("secret"), "{text}");
        }
        Ok(())
    };
    without_statistics(&policy).run(test).await
}
