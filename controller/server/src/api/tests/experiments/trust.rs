//! Results that could mislead: missing events, guardrail goals, outliers, plans and edits. Odd users are in `green`.

use std::ops::Range;

use super::*;

pub(super) const DAY: u64 = 86_400_000;
pub(super) const BUY: &str = "goals: [{ name: buy, event: order }]";

pub(super) fn policy(lines: &[&str]) -> String {
    let (start, _) = POLICY.split_once("goals:").unwrap();
    format!("{start}{}\n", lines.join("\n      "))
}

/// An experiment with these lines, whose users came at this time.
pub(super) async fn running(lines: &[&str], users: u32, at_ms: u64) -> Fixture {
    let fixture = Fixture::new(SOON);
    edit(&fixture, &policy(lines)).await;
    enter(&fixture, 0..users, at_ms).await;
    fixture
}

pub(super) async fn edit(fixture: &Fixture, policy: &str) -> Value {
    publish(&fixture.app.publisher, policy);
    results(fixture).await
}

pub(super) async fn enter(fixture: &Fixture, users: Range<u32>, at_ms: u64) {
    expose(fixture, users.map(|user| (user, (user % 2) as u8)), at_ms).await;
}

pub(super) fn ago(millis: u64) -> u64 {
    wall().unix_millis() - millis
}

/// CSV rows for so many users of each group.
pub(super) fn rows(event: &str, [control, green]: [u32; 2], at_ms: u64) -> String {
    let users = (0..control)
        .map(|at| 2 * at)
        .chain((0..green).map(|at| 2 * at + 1));
    users
        .map(|user| format!("{at_ms}-{user},{event},{user},48,{at_ms}\n"))
        .collect()
}

pub(super) async fn post(fixture: &Fixture, action: &str, rows: &str) -> Value {
    let request = Request::post(format!("{EVENTS}{action}")).header("content-type", "text/csv");
    let response = fixture
        .call(
            request
                .body(format!("id,event,unit,value,at\n{rows}").into())
                .unwrap(),
        )
        .await;
    assert_eq!(response.status(), StatusCode::OK);
    read_json(response).await
}

pub(super) async fn verdict(fixture: &Fixture) -> Value {
    results(fixture).await["experiment"]["verdict"].take()
}

pub(super) async fn ship(fixture: &Fixture, group: Option<&str>) -> StatusCode {
    let command = json!({ "command": "ship", "group": group, "reason": "so" });
    fixture
        .send("POST", &format!("{RESULTS}/commands"), command.to_string())
        .await
        .0
}

#[track_caller]
pub(super) fn says(value: &Value, text: &str) {
    assert!(value.to_string().contains(text), "no `{text}` in {value}");
}

#[tokio::test]
async fn unmatched_events_withhold_a_winner_until_corrected() {
    let (fixture, now) = (running(&[BUY], 2000, ago(DAY)).await, ago(0));
    post(&fixture, "", &rows("order", [100, 300], now)).await;
    assert_eq!(verdict(&fixture).await["winner"], "green");
    let right = rows("order", [300, 0], now);
    let wrong = right.replace(&format!(",48,{now}"), &format!("?,48,{now}"));
    assert_eq!(post(&fixture, "/check", &wrong).await["unmatched"], 300);
    assert_eq!(post(&fixture, "", &wrong).await["accepted"], 300);
    says(
        &verdict(&fixture).await,
        "not trustworthy: 300 events that match no exposed unit",
    );
    let page = read(fixture.get("/metrics").await).await;
    assert!(String::from_utf8_lossy(&page).contains(r#"goal="buy",fate="unmatched"} 300"#));

    assert_eq!(post(&fixture, "/replace", &right).await["known"], 300);
    assert_eq!(
        post(&fixture, "/delete", &format!("{now}-1,order")).await["known"],
        1
    );
    let goal = &results(&fixture).await["goals"][0];
    assert_eq!(
        [
            &goal["events"]["unmatched"],
            &goal["groups"][0]["converted"],
            &goal["groups"][1]["converted"]
        ],
        [0, 300, 299]
    );
}

#[tokio::test]
async fn events_of_users_outside_withhold_nothing() {
    for limit in [
        "share: 20",
        "exposure: [shop]",
        "audience: { header: x-ring, is: beta }",
    ] {
        let fixture = running(&[BUY, limit], 2000, ago(DAY)).await;
        post(&fixture, "", &rows("order", [100, 300], ago(0))).await;
        post(
            &fixture,
            "",
            &rows("order", [800, 800], ago(60_000)).replace("order,", "order,other"),
        )
        .await;
        assert_eq!(verdict(&fixture).await["winner"], "green", "{limit}");
    }
}

#[tokio::test]
async fn users_outside_the_share_buy_like_the_control() {
    let fixture = running(&[BUY, "share: 10"], 2000, ago(DAY)).await;
    post(&fixture, "", &rows("order", [200, 100], ago(0))).await;
    post(
        &fixture,
        "",
        &rows("order", [1800, 1800], ago(60_000)).replace("order,", "order,other"),
    )
    .await;
    assert_eq!(verdict(&fixture).await["winner"], "control");
}

#[tokio::test]
async fn guardrail_whose_events_match_nobody_is_unchecked() {
    let fixture = running(
        &["goals: [{ name: buy, event: order }, { name: refund, event: refund, better: lower }]"],
        1200,
        ago(DAY),
    )
    .await;
    let refunds = rows("refund", [6, 150], ago(0)).replace("refund,", "refund,cus_");
    post(
        &fixture,
        "",
        &(rows("order", [100, 300], ago(0)) + &refunds),
    )
    .await;
    says(
        &verdict(&fixture).await,
        "but 156 unmatched events could hide a difference in refund",
    );
    assert_eq!(ship(&fixture, None).await, 409);
}

#[tokio::test]
async fn every_event_has_one_fate() {
    let second = ago(61 * DAY) / 1000;
    let goals = "goals: [{ name: sales, event: Order Completed, value: sum, cap: 100 }]";
    let fixture = running(&[goals, "conversion_window: 7d"], 10, second * 1000 + 300).await;
    sight(&fixture, [(50, Sighted::Withheld)].into_iter(), ago(DAY)).await;
    let events = [
        (0, "60", 1),
        (0, "70", 2),
        (2, "1", 0),
        (99, "1", 9),
        (4, "1", 60 * 86_400),
        (50, "1", 9),
        (6, "much", 9),
    ];
    let rows: String = events
        .iter()
        .enumerate()
        .map(|(id, (unit, value, later))| {
            format!(
                "{id},Order Completed,{unit},{value},{}\n",
                second + later - 1
            )
        })
        .collect();
    post(&fixture, "", &rows).await;
    let results = results(&fixture).await;
    let expected = json!({ "counted": 1, "capped": 1, "before_exposure": 1, "unmatched": 1, "outside_window": 1, "excluded": 1, "dropped": 0 });
    assert_eq!(results["goals"][0]["events"], expected);
    assert_eq!(results["goals"][0]["groups"][0]["total"], 100.0);
    assert_eq!(results["rejected_events"], 1);
}

#[tokio::test]
async fn every_verdict_names_a_goal_that_got_worse() {
    let goals =
        "goals: [{ name: signup, event: signup }, { name: refund, event: refund, better: lower }]";
    for (signups, kind) in [
        ([100, 300], "winner"),
        ([500, 500], "no_difference"),
        ([20, 22], "keep_running"),
    ] {
        let fixture = running(&[goals, "min_effect: 15"], 1200, ago(DAY)).await;
        post(
            &fixture,
            "",
            &(rows("signup", signups, ago(0)) + &rows("refund", [6, 150], ago(0))),
        )
        .await;
        let verdict = verdict(&fixture).await;
        assert_eq!(verdict["kind"], kind);
        says(&verdict["text"], "is worse in refund: +24.0 points");
        assert_eq!(
            [
                ship(&fixture, None).await,
                ship(&fixture, Some("green")).await
            ],
            [409, 200]
        );
    }
}

#[tokio::test]
async fn dominating_unit_is_named_and_a_cap_tames_it() {
    let goals = "goals: [{ name: sales, event: order, value: sum }]";
    let fixture = running(&[goals], 4000, ago(DAY)).await;
    post(
        &fixture,
        "",
        &format!(
            "{}x,order,0,250000,{}",
            rows("order", [600, 780], ago(0)),
            ago(0)
        ),
    )
    .await;
    says(
        &results(&fixture).await["notes"],
        "has a total of 250048.00",
    );
    assert_eq!(verdict(&fixture).await["kind"], "keep_running");
    let capped = edit(&fixture, &policy(&[&goals.replace("sum", "sum, cap: 200")])).await;
    assert_eq!(capped["experiment"]["verdict"]["winner"], "green");
    says(&capped["changes"], "the definition of goal sales changed");
}

#[tokio::test]
async fn doubtful_split_stands_beside_a_winner() {
    let fixture = running(&[BUY], 2000, ago(DAY)).await;
    expose(&fixture, (5000..5120).map(|user| (user, 0)), ago(DAY)).await;
    post(&fixture, "", &rows("order", [100, 300], ago(0))).await;
    says(
        &verdict(&fixture).await,
        "against control, but the split may be skewed: green has 10.7% fewer",
    );
}

#[tokio::test]
async fn verdict_waits_for_the_minimum_or_planned_duration() {
    for (lines, expected) in [
        (
            ["min_duration: 7d", ""],
            "keep running: `min_duration` ends at",
        ),
        (["min_duration: 2d", ""], "green wins"),
        (
            ["planned_end: 2999-01-01", ""],
            "keep running: the planned verdict is due at 2999-01-02",
        ),
        (
            ["planned_end: 2d", "conversion_window: 2d"],
            "keep running: the planned verdict is due",
        ),
    ] {
        let fixture = running(&[BUY, lines[0], lines[1]], 1000, ago(3 * DAY)).await;
        post(&fixture, "", &rows("order", [50, 300], ago(2 * DAY))).await;
        says(&verdict(&fixture).await, expected);
    }
}

#[tokio::test]
async fn planned_end_answers_once_and_cannot_be_moved() {
    let fixture = running(&[BUY, "planned_end: 2d"], 2000, ago(3 * DAY)).await;
    post(&fixture, "", &rows("order", [200, 250], ago(2 * DAY))).await;
    let first = verdict(&fixture).await;
    assert_eq!(first["winner"], "green");
    let moved = edit(&fixture, &policy(&[BUY, "planned_end: 60h"])).await;
    assert_eq!(moved["experiment"]["verdict"]["kind"], "keep_running");
    says(&moved["notes"], "`planned_end` was set after the start");

    edit(&fixture, &policy(&[BUY, "planned_end: 2d"])).await;
    enter(&fixture, 2000..3000, ago(1000)).await;
    post(&fixture, "", &rows("order", [1400, 0], ago(0))).await;
    assert_eq!(verdict(&fixture).await, first);
}

#[tokio::test]
async fn results_tell_what_changed_and_late_goals_start_late() {
    let fixture = running(&[BUY], 1000, ago(DAY)).await;
    post(&fixture, "", &rows("order", [50, 300], ago(0))).await;
    publish(
        &fixture.app.publisher,
        &policy(&[BUY]).replace("button", "other"),
    );
    fixture.get(&RESULTS.replace("button", "other")).await;
    let goals = "goals: [{ name: buy, event: order }, { name: share, event: share }]";
    edit(&fixture, &policy(&[goals])).await;
    edit(
        &fixture,
        &policy(&[goals]).replace("color: green", "color: blue"),
    )
    .await;
    enter(&fixture, 1000..1010, ago(0) + 100).await;
    let results = results(&fixture).await;
    let changes: Vec<_> = results["changes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|change| &change["text"])
        .collect();
    assert_eq!(
        changes,
        [
            "the experiment was removed",
            "the experiment was added again",
            "goal share was added",
            "the features or version of group green changed"
        ]
    );
    assert_eq!(
        [0, 1].map(|goal| &results["goals"][goal]["groups"][0]["units"]),
        [505, 5]
    );
    says(
        &results["experiment"]["verdict"],
        "but the features or version of group green changed at",
    );
    assert_eq!(ship(&fixture, None).await, 409);
}

#[tokio::test]
async fn heavy_and_unexposed_units_cost_no_other_its_data() {
    let mut fixture = running(&[BUY], 400, ago(DAY)).await;
    fixture.app.experiments = Experiments::new(
        &fixture.app.store,
        ExperimentSettings {
            units: 500,
            ..ExperimentSettings::default()
        },
    );
    post(&fixture, "", &rows("order", [200, 200], ago(0))).await;
    for unit in [0, 1, 9999] {
        let rows: String = (0..6000)
            .map(|id| format!("{unit}/{id},order,{unit},1,{}\n", ago(2000)))
            .collect();
        post(&fixture, "", &rows).await;
    }
    let results = results(&fixture).await;
    let events = &results["goals"][0]["events"];
    assert_eq!(
        [
            &results["sampled_one_in"],
            &events["counted"],
            &events["dropped"],
            &events["unmatched"]
        ],
        [1, 498, 11_902, 6000]
    );
    assert_eq!(post(&fixture, "/delete", "9999/1,order").await["known"], 0);
}

#[tokio::test]
async fn attributes_of_the_application_are_ignored() {
    let fixture = fixture();
    let evaluate = async |path: &str, context: &Value| {
        fixture
            .send(
                "POST",
                &format!("{FLAGS}{path}"),
                json!({ "context": context }).to_string(),
            )
            .await
    };
    for (name, value) in [
        ("address", json!({ "city": "Oslo" })),
        ("address", json!("1 Main St")),
        ("url", json!("my page")),
        ("url", json!(7)),
        ("service", json!("web")),
        ("service", json!({})),
        ("headers", json!({ "a b": "\n", "n": 1 })),
        ("claims", json!(["admin"])),
    ] {
        for path in ["", "/big"] {
            let expected = evaluate(path, &json!({ "targetingKey": "ann" })).await;
            assert_eq!(
                evaluate(path, &json!({ "targetingKey": "ann", name: value })).await,
                (StatusCode::OK, expected.1),
                "{name}: {value}"
            );
        }
    }
}
