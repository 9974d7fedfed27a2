//! Shapes, baselines and tests of a step, with the default analysis where the module is `long`.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::misbehaving::{Conduct, Misbehaving};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, PACE, SHOP, phase, prints, release, text};
use ombre_tests::stack::Stack;
use ombre_tests::upstream::Faults;

use super::judging::{impatient_users, policy};
use super::without_statistics;

fn failing(fail: f64, status: u16) -> Faults {
    Faults {
        fail,
        status,
        ..Faults::default()
    }
}

async fn share_is(stack: &Stack, percent: f64) -> Result<()> {
    eventually(LONG, "the share changes", async || {
        let release = release(stack).await?;
        ensure!(
            release
                .pointer("/state/phase/share")
                .and_then(|share| share.as_f64())
                == Some(percent),
            "{release:#}"
        );
        Ok(())
    })
    .await
}

async fn empty_responses_fail_back(policy: &str) -> Result<()> {
    let test = async |stack: &mut Stack| {
        let _v2 = Misbehaving::in_place_of(&stack.v2, |_: &str, _| Conduct::Status(200)).await?;
        // The stable version echoes the headers.
        let page = Ask::get("/shop/a").header("x-padding", "x".repeat(20_000));
        let users = (0..200).map(|user| {
            Shot::new(
                "page",
                page.clone().header("x-user-id", user.to_string()),
                None,
            )
        });
        let _users = Load::start(stack.envoy.address(), 2, PACE, users.collect())?;
        phase(stack, "failed_back").await?;
        prints(
            stack,
            &["why", "shop"],
            "got an empty response (v1: none of",
        )
        .await
        .map(drop)
    };
    without_statistics(policy).run(test).await
}

#[tokio::test]
async fn candidate_with_empty_responses_fails_back() -> Result<()> {
    empty_responses_fail_back(&policy(50, "1h")).await
}

mod long {
    use super::*;

    fn by_default() -> String {
        format!(
            "{SHOP}    rollout: {{ candidate: v2, weight: 50, steps: [50, 100], hold: 10s }}\n    degrade: {{}}\n"
        )
    }

    #[tokio::test]
    async fn empty_responses_are_not_promoted() -> Result<()> {
        empty_responses_fail_back(&by_default()).await
    }

    /// Both versions fail while the candidate has all users, as if it overloaded a store that they share.
    #[tokio::test]
    async fn step_that_hurts_both_versions_fails_back() -> Result<()> {
        let test = async |stack: &mut Stack| {
            let _users = tokio::spawn(impatient_users(stack.envoy.address()));
            for (share, fail) in [(100.0, 0.22), (50.0, 0.0)] {
                share_is(stack, share).await?;
                stack.v1.set_faults(failing(fail, 500));
                stack.v2.set_faults(failing(fail, 500));
            }
            let release = phase(stack, "failed_back").await?;
            ensure!(
                text(&release, "/state/phase/cause/trigger") == "test",
                "{release:#}"
            );
            prints(
                stack,
                &["history", "shop"],
                "a trial has started: v2 is lowered from 100% to 50%",
            )
            .await
            .map(drop)
        };
        without_statistics(&by_default()).run(test).await
    }

    #[tokio::test]
    async fn refusals_after_the_promotion_fail_back() -> Result<()> {
        let test = async |stack: &mut Stack| {
            let _users = tokio::spawn(impatient_users(stack.envoy.address()));
            share_is(stack, 100.0).await?;
            phase(stack, "stable").await?;
            stack.v2.set_faults(failing(1.0, 403));
            phase(stack, "failed_back").await.map(drop)
        };
        without_statistics(&by_default()).run(test).await
    }

    #[tokio::test]
    async fn tail_holds_the_ramp_until_it_is_accepted() -> Result<()> {
        let test = async |stack: &mut Stack| {
            stack.v2.set_faults(Faults {
                delay: Some(0.03),
                delay_ms: 410,
                ..Faults::default()
            });
            let _users = tokio::spawn(impatient_users(stack.envoy.address()));
            prints(stack, &["status", "shop"], "behaves differently").await?;
            share_is(stack, 50.0).await?;
            prints(stack, &["accept", "shop", "--reason", "a new report"], "v2").await?;
            phase(stack, "stable").await.map(drop)
        };
        without_statistics(&by_default()).run(test).await
    }
}
