//! Results over an experiment's life: conversion windows, weights of zero, and removal. Odd users are in `green`.

use super::trust::*;
use super::*;

fn weighted([control, green, blue]: [u32; 3]) -> String {
    policy(&[&format!("  - {{ name: blue, weight: {blue} }}"), BUY])
        .replace(
            "control, weight: 50",
            &format!("control, weight: {control}"),
        )
        .replace("green, weight: 50", &format!("green, weight: {green}"))
}

#[tokio::test]
async fn unit_enters_the_verdict_when_its_window_closes() {
    let fixture = running(&[BUY, "conversion_window: 14d"], 2000, ago(3 * DAY)).await;
    post(&fixture, "", &rows("order", [170, 400], ago(2 * DAY))).await;
    says(
        &verdict(&fixture).await,
        "keep running: the conversion window of buy is still open for 2000 units",
    );
    edit(&fixture, &policy(&[BUY, "conversion_window: 2d"])).await;
    enter(&fixture, 2000..2100, ago(DAY)).await;
    let found = results(&fixture).await;
    assert_eq!(found["experiment"]["verdict"]["winner"], "green");
    assert_eq!(found["goals"][0]["groups"][0]["units"], 1000);
    says(&found["notes"], "100 units are not compared yet");
}

#[tokio::test]
async fn window_takes_events_after_the_end() {
    let goals = "goals: [{ name: buy, event: order }, { name: refund, event: refund, better: lower, conversion_window: 14d }, { name: early, event: refund }]";
    let fixture = running(&[goals], 2000, ago(DAY)).await;
    post(&fixture, "", &rows("order", [100, 300], ago(5000))).await;
    says(
        &verdict(&fixture).await,
        "but the conversion window of refund is still open",
    );
    assert_eq!(
        [
            ship(&fixture, None).await,
            ship(&fixture, Some("green")).await
        ],
        [409, 200]
    );
    let later = ago(0) + 5000;
    let events = rows("refund", [0, 233], later)
        + &format!("a,refund,newcomer,1,{later}\nb,order,0,1,{later}");
    assert_eq!(post(&fixture, "", &events).await["accepted"], 234);
    let goals = &results(&fixture).await["goals"];
    assert_eq!(
        [
            &goals[1]["events"]["counted"],
            &goals[1]["events"]["unmatched"],
            &goals[2]["events"]["counted"]
        ],
        [233, 0, 0]
    );
}

#[tokio::test]
async fn group_without_weight_changes_no_result() {
    let orders = rows("order", [400, 150], ago(0));
    let pair = running(&[BUY], 2000, ago(DAY)).await;
    post(&pair, "", &orders).await;
    let lift = &results(&pair).await["goals"][0]["groups"][1]["lift"];
    for (weights, first, winner) in [([50, 50, 0], 0, "control"), ([0, 50, 50], 1, "green")] {
        let fixture = Fixture::new(SOON);
        edit(&fixture, &weighted(weights)).await;
        expose(
            &fixture,
            (0..2000).map(|user| (user, first + (user % 2) as u8)),
            ago(DAY),
        )
        .await;
        post(&fixture, "", &orders).await;
        let found = results(&fixture).await;
        assert_eq!(found["experiment"]["verdict"]["winner"], winner);
        assert_eq!(
            &found["goals"][0]["groups"][usize::from(first) + 1]["lift"],
            lift
        );
    }
}

#[tokio::test]
async fn nothing_counts_while_one_group_has_everybody() {
    let fixture = Fixture::new(SOON);
    says(
        &edit(&fixture, &weighted([100, 0, 0])).await["notes"],
        "control has all the weight",
    );
    expose(&fixture, (0..3000).map(|user| (user, 0)), ago(9 * DAY)).await;
    post(&fixture, "", &rows("order", [1500, 1500], ago(8 * DAY))).await;
    edit(&fixture, &weighted([50, 50, 0])).await;
    let start = ago(DAY);
    enter(&fixture, 0..2000, start).await;
    post(&fixture, "", &rows("order", [100, 300], ago(5000))).await;
    let divided = verdict(&fixture).await;
    says(&divided, "green wins: buy +200.0%");
    assert_eq!(results(&fixture).await["since"], start);

    edit(&fixture, &weighted([0, 100, 0])).await;
    expose(&fixture, (0..3000).map(|user| (user, 1)), ago(0)).await;
    post(&fixture, "", &rows("order", [1500, 1500], ago(0) + 5000)).await;
    assert_eq!(verdict(&fixture).await, divided);
}

#[tokio::test]
async fn removed_experiment_keeps_its_last_results() {
    for is_restarted in [false, true] {
        let mut fixture = running(&[BUY], 2000, ago(DAY)).await;
        post(&fixture, "", &rows("order", [100, 300], ago(0))).await;
        let mut without = policy(&[BUY]).replace("button", "other");
        if is_restarted {
            results(&fixture).await;
            fixture.app.experiments =
                Experiments::new(&fixture.app.store, ExperimentSettings::default());
            without = without.replace("shop", "store");
        }
        let last = edit(&fixture, &without).await;
        assert_eq!(last["experiment"]["verdict"]["winner"], "green", "{last}");
        says(&last["experiment"]["text"], "removed from the policy");
        assert_eq!(fixture.get(&format!("{RESULTS}/csv")).await.status(), 200);
        assert_eq!(fixture.get(&format!("{RESULTS}s")).await.status(), 404);
        assert_eq!(ship(&fixture, None).await, 404);
    }
}
