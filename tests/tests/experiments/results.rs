//! What the results count, against what the users did.
use std::fs::{self, File};

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::feed::Feed;
use ombre_tests::stack::Stack;
use ombre_tests::upstream::Faults;
use ombre_tests::{with_every_xds, with_feed};
use serde_json::{Value, json};

use super::{RESULTS, as_user, ask_all, is_green, ombre, page, policy, results_with, visit};

with_feed!(file, File, only_what_exposed_users_do_counts);
with_every_xds!(only_what_exposed_users_do_counts);

const GOALS: &str = "      goals:
        - { name: purchase, route: checkout, status: 2xx }
        - { name: revenue, event: order, value: sum }
        - { name: views, route: pages, value: count }
";

fn checkout(user: usize) -> Ask {
    as_user(Ask::new("POST", "/checkout"), user)
}

fn order(id: &str, user: usize, value: usize) -> Value {
    json!({ "id": id, "event": "order", "unit": format!("user-{user}"), "value": value })
}

async fn post(stack: &Stack, events: &[Value]) -> Result<Value> {
    let (status, text) = stack
        .controller
        .post("/v1/services/shop/events", &json!({ "events": events }))
        .await?;
    ensure!(status == 200, "{status} {text}");
    Ok(serde_json::from_str(&text)?)
}

/// Users of whom a tenth buy with the gray button, and 12 % with the green one.
#[derive(Default)]
struct Shoppers {
    units: [usize; 2],
    buyers: [usize; 2],
    revenue: [usize; 2],
    views: [usize; 2],
    orders: Vec<Value>,
}

impl Shoppers {
    async fn send(&mut self, stack: &Stack, more: usize) -> Result<()> {
        let (first, mut requests) = (self.units.iter().sum(), Vec::new());
        for (user, is_green) in (first..).zip(visit(stack, first..first + more).await?) {
            let (group, percent) = if is_green { (1, 12) } else { (0, 10) };
            // A few users load many pages, and buy twice.
            let repetitions = if user % 500 == 0 { 100 } else { 0 };
            requests.extend((0..repetitions).map(|_| page(user)));
            self.views[group] += 1 + repetitions;
            self.units[group] += 1;
            if self.units[group] * percent / 100 > self.buyers[group] {
                self.buyers[group] += 1;
                for number in 0..=usize::from(user % 7 == 0) {
                    requests.push(checkout(user));
                    self.orders
                        .push(order(&format!("{user}/{number}"), user, 5 + user % 40));
                    self.revenue[group] += 5 + user % 40;
                }
            }
        }
        ask_all(stack.envoy.address(), requests).await.map(drop)
    }
}

async fn only_what_exposed_users_do_counts(feed: Feed) -> Result<()> {
    Stack::fed(feed, &policy(GOALS), async |stack| {
        post(
            stack,
            &[
                order("before the exposure", 0, 1),
                order("never exposed", 1, 2),
            ],
        )
        .await?;
        for request in [page(2), checkout(2)] {
            ensure!(is_green(
                &stack
                    .ask(&request.header("x-stage", "button=green"))
                    .await?
            )?);
        }
        stack
            .ask(&as_user(Ask::new("OPTIONS", "/checkout"), 3))
            .await?;
        stack.ask(&Ask::new("POST", "/checkout")).await?;
        stack.v1.set_faults(Faults {
            fail: 1.0,
            status: 402,
            ..Faults::default()
        });
        ensure!(stack.ask(&checkout(0)).await?.status == 402);
        stack.v1.set_faults(Faults::default());
        let group = usize::from(is_green(&stack.ask(&page(0)).await?)?);
        // It arrives before the report of the exposure.
        post(
            stack,
            &[order("after the exposure", 0, 4), order("forced", 2, 8)],
        )
        .await?;
        let at = |goal, group, field| format!("/goals/{goal}/groups/{group}/{field}");
        results_with(
            stack,
            &[
                (&at(2, group, "total"), json!(1.0)),
                (&format!("/experiment/groups/{group}/requests"), json!(2)),
                (&at(0, group, "units"), json!(1)),
                (&at(0, 1 - group, "units"), json!(0)),
                (&at(0, group, "converted"), json!(0)),
                (&at(1, group, "total"), json!(4.0)),
            ],
        )
        .await?;
        stack.ask(&checkout(0)).await?;
        results_with(stack, &[(&at(0, group, "converted"), json!(1))])
            .await
            .map(drop)
    })
    .await
}

#[tokio::test]
async fn moved_users_count_for_their_first_group() -> Result<()> {
    Stack::with(&policy(GOALS), async |stack| {
        let before = visit(stack, 0..1000).await?;
        let changed = policy(GOALS)
            .replacen("weight: 50", "weight: 70", 1)
            .replacen("weight: 50", "weight: 30", 1);
        stack.change_policy(&changed).await?;
        let after = visit(stack, 0..2000).await?;
        let moved = before
            .iter()
            .zip(&after)
            .filter(|(before, after)| before != after)
            .count();
        let first = before.iter().chain(after.iter().skip(1000));
        ensure!((150..250).contains(&moved), "{moved}");
        results_with(
            stack,
            &[
                ("/saw_several_groups", json!(moved)),
                (
                    "/experiment/groups/1/units",
                    json!(first.filter(|it| **it).count()),
                ),
                ("/experiment/verdict/kind", json!("keep_running")),
            ],
        )
        .await?;

        // The file alone does not say who has moved.
        let (ids, file) = (
            stack.dir().join("ids"),
            stack.policy_path().display().to_string(),
        );
        fs::write(
            &ids,
            String::from_iter((0..2000).map(|user| format!("user-{user}\n"))),
        )?;
        let mut assign =
            stack
                .controller
                .cli(&["assign", "--service", "shop", "--policy", &file])?;
        assign.env(
            "OMBRE_CONTROLLER",
            format!("http://{}", stack.controller.address()),
        );
        let printed = String::from_utf8(assign.stdin(File::open(ids)?).output()?.stdout)?;
        ensure!(Vec::from_iter(printed.lines().map(|it| it.ends_with("green"))) == after);

        let (status, csv) = stack.controller.text(&format!("{RESULTS}/csv")).await?;
        ensure!(status == 200 && csv.lines().count() == 7, "{csv}");
        let printed = ombre(stack, &["experiment", "results", "shop", "button", "--csv"]).await?;
        ensure!(
            printed.lines().count() == 7 && printed.contains(r#""purchase","conversion","green","#),
            "{printed}"
        );
        Ok(())
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn twelve_percent_beat_ten_across_a_restart() -> Result<()> {
        Stack::with(&policy(GOALS), async |stack| {
            let mut shoppers = Shoppers::default();
            shoppers.send(stack, 4000).await?;
            let stored = shoppers.orders.len();
            ensure!(post(stack, &shoppers.orders).await?["accepted"] == stored);
            // Reports and events are under way, or were just acknowledged.
            stack.controller.kill()?;
            shoppers.send(stack, 6000).await?;
            stack.controller.restart()?;
            shoppers.send(stack, 6000).await?;
            stack.controller.healthy().await?;
            let receipt = post(stack, &shoppers.orders).await?;
            ensure!(
                receipt["duplicates"] == stored
                    && receipt["accepted"] == shoppers.orders.len() - stored,
                "{receipt}"
            );

            let mut expected = vec![
                ("/lost".to_owned(), json!(0)),
                ("/experiment/verdict/winner".to_owned(), json!("green")),
            ];
            for group in 0..2 {
                let at = |goal, field| format!("/goals/{goal}/groups/{group}/{field}");
                expected.extend([
                    (at(0, "units"), json!(shoppers.units[group])),
                    (at(0, "converted"), json!(shoppers.buyers[group])),
                    (at(1, "converted"), json!(shoppers.buyers[group])),
                    (at(1, "total"), json!(shoppers.revenue[group] as f64)),
                    (at(2, "total"), json!(shoppers.views[group] as f64)),
                ]);
            }
            results_with(
                stack,
                &Vec::from_iter(expected.iter().map(|(at, it)| (&**at, it.clone()))),
            )
            .await?;
            let text = ombre(stack, &["experiment", "results", "shop", "button"]).await?;
            ensure!(text.contains("green wins: purchase +"), "{text}");
            for file in fs::read_dir(stack.controller.state_dir())?.flatten() {
                let bytes = fs::read(file.path()).unwrap_or_default();
                ensure!(
                    !bytes.windows(7).any(|it| it == b"user-10"),
                    "{file:?} has an id"
                );
            }
            let shipped = ombre(
                stack,
                &[
                    "experiment",
                    "ship",
                    "shop",
                    "button",
                    "--reason",
                    "it wins",
                ],
            )
            .await?;
            ensure!(shipped.contains("all its units get green"), "{shipped}");
            Ok(())
        })
        .await
    }
}
