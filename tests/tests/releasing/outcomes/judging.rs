//! Faults that Envoy's totals hide, and faults that they invent. The controller has no statistics here.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::load::{Load, Shot};
use ombre_tests::misbehaving::{Conduct, Misbehaving, ask_and_leave};
use ombre_tests::poll::eventually;
use ombre_tests::release::{LONG, PACE, SHOP, phase, prints, text, transitions, users};
use ombre_tests::stack::Stack;
use tokio::task::JoinSet;

use super::without_statistics;

const DEGRADE: &str = "    degrade:
      sustained: { for: 2s, errors: 0.02, slow: 0.1 }
      evidence: { interval: 250ms, judge: 500ms, short: 2s, window: 4s, longest: 12s }
      fail_back: { steps: [] }
";

pub(super) fn policy(weight: u32, hold: &str) -> String {
    format!(
        "{SHOP}    rollout: {{ candidate: v2, weight: {weight}, steps: [50, 100], hold: {hold} }}\n{DEGRADE}"
    )
}

/// A hundred requests a second, of as many users, who give up after half a second.
pub(crate) async fn impatient_users(address: SocketAddr) {
    let (mut clients, mut pace) = (JoinSet::new(), tokio::time::interval(PACE / 2));
    for user in 0..u64::MAX {
        pace.tick().await;
        while clients.try_join_next().is_some() {}
        let ask = Ask::get("/shop/a").header("x-user-id", user.to_string());
        clients.spawn(ask_and_leave(address, ask, Duration::from_millis(500)));
    }
}

/// Lets the versions treat three of ten requests so, and waits for this phase.
async fn ends_in(wanted: &str, hold: &str, v1: Conduct, v2: Conduct) -> Result<()> {
    let test = async |stack: &mut Stack| {
        let sometimes = |conduct| {
            move |_: &str, number| match number % 10 {
                0 | 3 | 6 => conduct,
                _ => Conduct::Status(200),
            }
        };
        let _v1 = Misbehaving::in_place_of(&stack.v1, sometimes(v1)).await?;
        let _v2 = Misbehaving::in_place_of(&stack.v2, sometimes(v2)).await?;
        let _users = tokio::spawn(impatient_users(stack.envoy.address()));
        phase(stack, wanted).await.map(drop)
    };
    without_statistics(&policy(50, hold)).run(test).await
}

#[tokio::test]
async fn status_claims_no_latency_during_the_warmup() -> Result<()> {
    let test = async |stack: &mut Stack| {
        let _users = tokio::spawn(impatient_users(stack.envoy.address()));
        let status = prints(stack, &["status", "shop"], "v2: not measured; v1: P50").await?;
        ensure!(status.contains("0 failed in the last"), "{status}");
        Ok(())
    };
    without_statistics(&policy(50, "1h")).run(test).await
}

#[tokio::test]
async fn services_with_the_same_clusters_are_judged_apart() -> Result<()> {
    let shop = policy(50, "1h");
    let (_, service) = shop.split_once("services:\n").unwrap_or_default();
    let both = format!(
        "{shop}{}",
        service.replace("shop", "admin").replace("pages", "tools")
    );
    let test = async |stack: &mut Stack| {
        let conduct = |path: &str, _| Conduct::Status(if path == "/admin/a" { 500 } else { 200 });
        let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
        let admin = |user: u32| Ask::get("/admin/a").header("x-user-id", user.to_string());
        let admins = (0..200).map(|user| Shot::new("admin", admin(user), None));
        let _admins = Load::start(stack.envoy.address(), 1, PACE, admins.collect())?;
        let _users = Load::start(stack.envoy.address(), 4, PACE, users())?;
        eventually(
            LONG,
            "admin fails back, and shop is judged well",
            async || {
                let admin = stack.controller.json("/v1/services/admin").await?;
                ensure!(text(&admin, "/phase") == "failed_back", "{admin:#}");
                let shop = stack.controller.json("/v1/services/shop").await?;
                let candidate = &shop["judgement"]["candidate"];
                ensure!(
                    candidate["requests"].as_u64() > Some(100) && candidate["errors"] == 0,
                    "{shop:#}"
                );
                Ok(())
            },
        )
        .await?;
        let moves = transitions(stack).await?;
        ensure!(!format!("{moves:?}").contains("failed_back"), "{moves:#?}");
        Ok(())
    };
    without_statistics(&both).run(test).await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn candidate_that_breaks_streams_fails_back() -> Result<()> {
        ends_in(
            "failed_back",
            "1h",
            Conduct::OpenStream,
            Conduct::BrokenStream,
        )
        .await
    }

    #[tokio::test]
    async fn candidate_that_clients_give_up_on_fails_back() -> Result<()> {
        ends_in("failed_back", "1h", Conduct::Status(200), Conduct::Hang).await
    }

    #[tokio::test]
    async fn equal_impatience_lets_the_candidate_ramp() -> Result<()> {
        ends_in("stable", "2s", Conduct::Hang, Conduct::Hang).await
    }

    #[tokio::test]
    async fn user_who_asks_for_a_missing_page_decides_nothing() -> Result<()> {
        let test = async |stack: &mut Stack| {
            let conduct =
                |path: &str, _| Conduct::Status(if path == "/shop/gone" { 404 } else { 200 });
            let _v1 = Misbehaving::in_place_of(&stack.v1, conduct).await?;
            let _v2 = Misbehaving::in_place_of(&stack.v2, conduct).await?;
            let mut number = 0;
            let bot = eventually(LONG, "a user of v2 is found", async || {
                number += 1;
                let id = format!("bot-{number}");
                let answer = stack
                    .ask(&Ask::get("/shop/a").header("x-user-id", &id))
                    .await?;
                ensure!(answer.decision("version") == Some("v2"));
                Ok(Ask::get("/shop/gone").header("x-user-id", id))
            });
            let bot = vec![Shot::new("bot", bot.await?, None)];
            let _users = Load::start(stack.envoy.address(), 4, PACE, users())?;
            let _bot = Load::start(stack.envoy.address(), 1, PACE, bot)?;
            phase(stack, "stable").await?;
            let moves = transitions(stack).await?;
            ensure!(!format!("{moves:?}").contains("failed_back"), "{moves:#?}");
            Ok(())
        };
        without_statistics(&policy(50, "5s")).run(test).await
    }
}
