//! Events, samples and OFREP, without an Envoy.

mod course;
mod ids;
mod trust;

use std::sync::Arc;

use ombre_access::Role;
use ombre_experiments::{ExperimentSettings, Experiments};
use ombre_plan::experiments::{Observations, Sighted, Sighting};
use ombre_runtime::clock::wall;
use ombre_store::Delivery;

use super::access::member;
use super::*;

const EVENTS: &str = "/v1/services/shop/events";
const RESULTS: &str = "/v1/services/shop/experiments/button";
const FLAGS: &str = "/ofrep/v1/evaluate/flags";
const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: shop, path: /shop }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    experiment:
      experiment: button
      groups:
        - { name: control, weight: 50, features: { color: ~, big: false } }
        - { name: green, weight: 50, features: { color: green, big: true, extra: x } }
      goals: [{ name: revenue, event: order, value: sum }, { name: orders, event: order, value: count }]
  - name: blog
    routes: [{ name: blog, path: /blog }]
    versions: [{ name: v1, cluster: v1 }]
    default: v1
    experiment: { experiment: look, groups: [{ name: only, weight: 100, features: { color: red } }] }
";

fn fixture() -> Fixture {
    let fixture = Fixture::new(SOON);
    publish(&fixture.app.publisher, POLICY);
    fixture
}

/// Reports that these users got these groups at this time.
async fn expose(fixture: &Fixture, users: impl Iterator<Item = (u32, u8)>, at_ms: u64) {
    sight(
        fixture,
        users.map(|(user, group)| (user, Sighted::Exposure(group))),
        at_ms,
    )
    .await;
}

async fn sight(fixture: &Fixture, users: impl Iterator<Item = (u32, Sighted)>, at_ms: u64) {
    let policy = fixture.app.publisher.status().active.unwrap().compiled;
    let measured = policy.experiments[0].measured.as_ref().unwrap();
    let mut observed = Observations::new(Arc::clone(&measured.stratum), at_ms);
    observed
        .sightings
        .extend(users.map(|(user, what)| Sighting {
            unit: measured.key.hash(user.to_string().as_bytes()),
            at_ms,
            what,
        }));
    let intake = &fixture.app.experiments.intake;
    intake
        .store(Delivery::Observed(vec![observed]))
        .await
        .unwrap();
}

async fn results(fixture: &Fixture) -> Value {
    read_json(fixture.get(RESULTS).await).await
}

#[tokio::test]
async fn bad_row_is_named_and_loses_no_good_one() {
    let (fixture, now) = (fixture(), wall().unix_millis());
    let row = |id: u32, rest: &str| format!(r#"{{"id":{id},"event":"order","unit":7,{rest}}}"#);
    let rows = [
        (row(1, r#""value":1"#), ""),
        (row(1, r#""value":100"#), ""),
        (row(2, &format!(r#""value":2,"at":{}"#, now - 1000)), ""),
        (
            row(3, r#""value":400,"at":"2020-01-01T09:00:00+01:00""#),
            "",
        ),
        (
            r#"{"id":"1 ","event":"order","unit":"7","value":-8}"#.to_owned(),
            "",
        ),
        (
            row(4, r#""value":null"#),
            "`value` is missing, and the goal `revenue`",
        ),
        (row(5, r#""value":"nine""#), "is not a number"),
        (row(6, r#""value":1e999"#), "out of range"),
        (row(7, r#""value":1e16"#), "`value` must be between"),
        (row(8, r#""value":1,"at":46357"#), "before 2001"),
        (
            row(9, &format!(r#""value":1,"at":{}"#, now + 600_000)),
            "in the future",
        ),
        (
            row(10, r#""value":1,"at":"2026-12-01 08:00""#),
            "with its offset",
        ),
        (row(11, r#""amount":1"#), "`value` is missing"),
        (
            r#"{"event":"order","unit":7,"value":1}"#.to_owned(),
            "missing field `id`",
        ),
        (
            r#"{"id":12,"event":"order","unit":"","value":1}"#.to_owned(),
            "`unit` must be",
        ),
        (
            r#"{"id":13,"event":"order","unit":7.5,"value":1}"#.to_owned(),
            "`unit` must be",
        ),
        (
            r#"{"id":14,"event":"order","unit":"\ud800","value":1}"#.to_owned(),
            "escape",
        ),
        ("7".to_owned(), "an object with `id`"),
    ];
    let mut texts = Vec::from_iter(rows.iter().map(|(text, _)| text.as_str()));
    texts.push(r#"{"id":15,"event":"ordr","unit":7}"#);
    let body = format!(r#"{{"events":[{}]}}"#, texts.join(","));
    let (status, receipt) = fixture.send("POST", EVENTS, body).await;
    assert_eq!(status, StatusCode::OK, "{receipt}");
    assert_eq!(
        (&receipt["accepted"], &receipt["duplicates"]),
        (&json!(4), &json!(1))
    );
    let expected = rows
        .iter()
        .enumerate()
        .filter(|(_, (_, problem))| !problem.is_empty());
    let rejected = receipt["rejected"].as_array().unwrap();
    assert_eq!(rejected.len(), expected.clone().count(), "{receipt}");
    for ((row, (_, problem)), found) in expected.zip(rejected) {
        assert!(
            found["row"] == row && found["detail"].as_str().unwrap().contains(problem),
            "{found}"
        );
    }
    let ignored = json!([{ "row": 18, "detail": "no goal has this event; did you mean `order`?" }]);
    assert_eq!(receipt["ignored"], ignored);

    expose(&fixture, [(7, 1)].into_iter(), now - 2000).await;
    let results = results(&fixture).await;
    let totals = [0, 1].map(|goal| results["goals"][goal]["groups"][1]["total"].as_f64());
    assert_eq!(totals, [Some(-5.0), Some(3.0)]);
}

#[tokio::test]
async fn batch_past_a_limit_is_refused_whole() {
    let fixture = fixture();
    let many = format!(r#"{{"events":[{}0]}}"#, "0,".repeat(10_000));
    for (path, body, expected) in [
        (EVENTS, many, 413),
        (EVENTS, " ".repeat(2 << 20), 413),
        (EVENTS, "{}".to_owned(), 400),
        (
            "/v1/services/shpo/events",
            r#"{"events":[]}"#.to_owned(),
            404,
        ),
    ] {
        assert_eq!(fixture.send("POST", path, body).await.0, expected);
    }
}

#[tokio::test]
async fn late_events_count_until_the_end() {
    let (fixture, now) = (fixture(), wall().unix_millis());
    expose(&fixture, [(7, 0)].into_iter(), now - 2000).await;
    let stop = json!({ "command": "stop", "reason": "enough" }).to_string();
    let commands = format!("{RESULTS}/commands");
    assert_eq!(
        fixture.send("POST", &commands, stop.clone()).await.1["serves"],
        "control"
    );
    assert_eq!(
        fixture.send("POST", &commands, stop).await.1["code"],
        "already_done"
    );
    let order = |at: u64| json!({ "id": at, "event": "order", "unit": 7, "value": 3, "at": at });
    let events = json!({ "events": [order(now - 1000), order(now + 60_000)] });
    let (_, receipt) = fixture.send("POST", EVENTS, events.to_string()).await;
    assert_eq!(receipt["ignored"][0]["row"], 1, "{receipt}");
    assert_eq!(
        results(&fixture).await["goals"][0]["groups"][0]["total"],
        3.0
    );
}

#[tokio::test]
async fn stop_outlasts_a_policy_that_was_compiled_before_it() {
    let fixture = fixture();
    let (publisher, edited) = (&fixture.app.publisher, POLICY.replace("red", "blue"));
    let loaded = ombre_language::load::load_text(&edited).unwrap();
    let compiled = ombre_delivery::policies::compiled::Compiled::new(loaded, &publisher.slots());
    let stop = json!({ "command": "stop", "reason": "enough" }).to_string();
    fixture
        .send("POST", &format!("{RESULTS}/commands"), stop)
        .await;
    publisher
        .publish_policy(compiled, Vec::new(), publisher.status().reloads)
        .unwrap();
    assert_eq!(results(&fixture).await["experiment"]["state"], "stopped");
}

#[tokio::test]
async fn past_the_limit_every_group_is_sampled_alike() {
    let mut fixture = fixture();
    let settings = ExperimentSettings {
        units: 2000,
        ..ExperimentSettings::default()
    };
    fixture.app.experiments = Experiments::new(&fixture.app.store, settings);
    expose(&fixture, (0..6000).map(|user| (user, (user % 2) as u8)), 1).await;
    let results = results(&fixture).await;
    assert_eq!(results["sampled_one_in"], 4);
    for group in results["experiment"]["groups"].as_array().unwrap() {
        assert!(
            (600..900).contains(&group["units"].as_u64().unwrap()),
            "{group}"
        );
    }
}

#[tokio::test]
async fn events_of_other_users_do_not_shrink_the_sample() {
    let mut fixture = fixture();
    let settings = ExperimentSettings {
        units: 100,
        ..ExperimentSettings::default()
    };
    fixture.app.experiments = Experiments::new(&fixture.app.store, settings);
    expose(&fixture, (0..50).map(|user| (user, 0)), 1).await;
    let at = wall().unix_millis() - 7_200_000;
    let orders = (0..3000)
        .map(|user| json!({ "id": user, "event": "order", "unit": user, "value": 1, "at": at }));
    let events = json!({ "events": Vec::from_iter(orders) }).to_string();
    for accepted in [3000, 2950] {
        assert_eq!(
            fixture.send("POST", EVENTS, events.clone()).await.1["accepted"],
            accepted
        );
        let results = results(&fixture).await;
        assert_eq!(
            (
                &results["sampled_one_in"],
                &results["goals"][0]["groups"][0]["total"]
            ),
            (&json!(1), &json!(50.0))
        );
    }
}

#[tokio::test]
async fn edit_undoes_no_decision() {
    let fixture = fixture();
    let (publisher, commands) = (&fixture.app.publisher, format!("{RESULTS}/commands"));
    let preview = async |text: String| {
        let files = json!({ "files": [{ "name": "policy.yaml", "text": text }] });
        fixture
            .send("POST", "/v1/policy/preview", files.to_string())
            .await
            .1
            .to_string()
    };
    let reversed = POLICY.replace("value: sum", "value: sum, better: lower");
    assert!(preview(reversed).await.contains(r#""changes":true"#));
    let swapped = POLICY
        .replace("name: green", "name: other")
        .replace("name: control", "name: green");
    for (command, edited, problem) in [
        ("stop", swapped, "begins with `green`, which was stopped"),
        (
            "ship",
            POLICY.replace("name: green", "name: emerald"),
            "lacks `green`, which was shipped",
        ),
    ] {
        let command = json!({ "command": command, "group": "green", "reason": "so" });
        fixture.send("POST", &commands, command.to_string()).await;
        let answer = preview(edited).await;
        assert!(answer.contains(problem), "{answer}");
    }
    publish(publisher, &POLICY.replace("button", "other"));
    publish(publisher, POLICY);
    assert_eq!(results(&fixture).await["experiment"]["serves"], "green");
}

#[tokio::test]
async fn uneven_split_is_not_trustworthy() {
    let fixture = fixture();
    expose(
        &fixture,
        (0..3000).map(|user| (user, (user % 3 % 2) as u8)),
        1,
    )
    .await;
    let verdict = &results(&fixture).await["experiment"]["verdict"];
    assert_eq!(verdict["kind"], "not_trustworthy");
    assert!(
        verdict["text"]
            .as_str()
            .unwrap()
            .contains("sample ratio mismatch")
    );
}

#[tokio::test]
async fn evaluation_fails_with_the_codes_of_ofrep() {
    let fixture = fixture();
    let context = |context: Value| json!({ "context": context }).to_string();
    for (key, body, status, code) in [
        ("big", "{".to_owned(), 400, "PARSE_ERROR"),
        ("big", " ".repeat(2 << 20), 413, "PARSE_ERROR"),
        ("big", "{}".to_owned(), 400, "TARGETING_KEY_MISSING"),
        (
            "big",
            context(json!({ "targetingKey": "" })),
            400,
            "TARGETING_KEY_MISSING",
        ),
        ("big", context(json!("ann")), 400, "INVALID_CONTEXT"),
        (
            "big",
            context(json!({ "targetingKey": "x".repeat(257) })),
            400,
            "INVALID_CONTEXT",
        ),
        (
            "color",
            context(json!({ "targetingKey": "a" })),
            400,
            "INVALID_CONTEXT",
        ),
        (
            "none",
            context(json!({ "targetingKey": "a" })),
            404,
            "FLAG_NOT_FOUND",
        ),
    ] {
        let (found, error) = fixture
            .send("POST", &format!("{FLAGS}/{key}"), body.clone())
            .await;
        assert_eq!(
            (found.as_u16(), &error["errorCode"], &error["key"]),
            (status, &json!(code), &json!(key)),
            "{body}"
        );
    }
}

#[tokio::test]
async fn page_of_any_origin_evaluates_its_own_service_in_bulk() {
    let fixture = fixture().with_members(vec![member("web", Role::Evaluator, &["shop"])]);
    let ask = async |method: &str, path: &str, user: u32, more: &[(&str, &str)]| {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in [
            ("origin", "https://shop.example"),
            ("content-type", "application/json"),
        ]
        .iter()
        .chain(more)
        {
            request = request.header(*name, *value);
        }
        let body = json!({ "context": { "targetingKey": user, "plan": ["ignored"] } }).to_string();
        router(fixture.app.clone())
            .oneshot(request.body(Body::from(body)).unwrap())
            .await
            .unwrap()
    };
    let key = ("x-api-key", "ombre_web");
    let mut values = std::collections::BTreeSet::new();
    for user in 0..20 {
        let answer = ask("POST", FLAGS, user, &[key]).await;
        assert_eq!(answer.headers()["access-control-allow-origin"], "*");
        let tag = answer.headers()["etag"].to_str().unwrap().to_owned();
        let again = ask(
            "POST",
            FLAGS,
            user,
            &[key, ("if-none-match", &format!("\"0\", W/{tag}"))],
        )
        .await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        let flags = read_json(answer).await["flags"].take();
        let shown = flags.as_array().unwrap().iter().map(|it| {
            it.get("value")
                .map_or("absent".to_owned(), Value::to_string)
        });
        values.insert((Vec::from_iter(shown).join(" "), tag));
    }
    let values = Vec::from_iter(values.into_iter().map(|(values, _)| values));
    assert_eq!(values, ["false null absent", r#"true "green" "x""#]);
    assert_eq!(results(&fixture).await["since"], Value::Null, "no exposure");

    assert_eq!(
        ask("OPTIONS", FLAGS, 0, &[]).await.status(),
        StatusCode::NO_CONTENT
    );
    assert_eq!(
        ask("POST", FLAGS, 0, &[]).await.status(),
        StatusCode::UNAUTHORIZED
    );
    let elsewhere = ask("POST", EVENTS, 0, &[("authorization", "Bearer ombre_web")]).await;
    assert_eq!(elsewhere.status(), StatusCode::FORBIDDEN);
    assert!(
        !elsewhere
            .headers()
            .contains_key("access-control-allow-origin")
    );
}

mod long {
    use super::*;

    #[tokio::test]
    async fn units_that_came_during_a_stop_are_no_newcomers() {
        let fixture = Fixture::new(SOON);
        let third = "weight: 25 }\n        - { name: green, weight: 25,";
        publish(
            &fixture.app.publisher,
            &POLICY.replace("green, weight: 50,", &format!("blue, {third}")),
        );
        let command = async |command: Value| {
            let (status, answer) = fixture
                .send("POST", &format!("{RESULTS}/commands"), command.to_string())
                .await;
            assert_eq!(status, StatusCode::OK, "{answer}");
        };
        let evaluate = async |users: std::ops::Range<u32>| {
            let mut greens = 0;
            for user in users {
                let context = json!({ "context": { "targetingKey": user } }).to_string();
                greens += u64::from(
                    fixture
                        .send("POST", &format!("{FLAGS}/big"), context)
                        .await
                        .1["variant"]
                        == "green",
                );
            }
            tokio::task::yield_now().await;
            // It is stored behind the exposures.
            expose(&fixture, std::iter::empty(), 1).await;
            greens
        };
        command(json!({ "command": "stop", "group": "green", "reason": "broken" })).await;
        assert_eq!(evaluate(0..100).await, 0);
        command(json!({ "command": "resume", "reason": "fixed" })).await;
        assert!(evaluate(0..100).await > 0);
        let newcomers = evaluate(100..200).await;
        assert_eq!(
            results(&fixture).await["experiment"]["groups"][2]["units"],
            newcomers
        );
    }
}
