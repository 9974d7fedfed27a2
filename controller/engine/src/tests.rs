mod builds;
mod busy;
mod clock;
mod gates;
mod guardrails;
mod life;
mod policy_edits;
mod sentences;
mod sync_log;

use std::time::Instant;

use ombre_delivery::envoys::EnvoyId;
use ombre_delivery::envoys::identify;
use ombre_delivery::testing::{self as policies, publish};
use ombre_plan::document::{Kind, Revision};
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::machine::{Command, CommandRefusal, Event, Expected, PhaseName, Release};
use ombre_runtime::clock::hand::Hand;
use ombre_store::{HistoryQuery, Store};
use reqwest::header::HeaderMap;
use serde_json::{Value, json};

use super::*;
use crate::testing::fixture::{Fixture, parts, policy, said};

impl Fixture {
    fn release(&self) -> &Release {
        &self.engine.fleet.member("shop").unwrap().release
    }

    fn published_revision(&self) -> u64 {
        self.engine.runtimes["shop"].published.unwrap().get()
    }

    fn view(&self) -> ServiceView {
        self.engine.publish_snapshot();
        self.handle.snapshot().services[0].clone()
    }

    /// Phase and share in percent.
    fn shown(&self) -> (PhaseName, f64) {
        let view = self.view();
        (view.phase, view.share.as_percent())
    }

    /// The decisions for `shop`.
    fn published(&self) -> Value {
        let active = self.engine.publisher.status().active.unwrap();
        serde_json::to_value(&active.decided.decisions.services["shop"]).unwrap()
    }

    /// Every known Envoy runs what was published.
    fn all_confirm(&self) {
        let revision = self.published_revision();
        let known = self.engine.envoys.list().into_iter();
        for name in known.map(|envoy| envoy.id.name).chain(["one".to_owned()]) {
            polled(&self.engine, &name, revision);
        }
    }

    /// Kinds and actors, oldest first.
    fn history(&self) -> Vec<(String, Option<String>)> {
        let query = HistoryQuery {
            kind: None,
            service: None,
            before: None,
            limit: 99,
        };
        let entries = self.engine.store.read(|store| store.history(&query));
        let entries = entries.unwrap().into_iter().rev();
        entries.map(|entry| (entry.kind, entry.actor)).collect()
    }

    fn repair_store(&self) {
        self.sql("DROP TRIGGER full; DROP TRIGGER full_too");
    }
}

/// An Envoy reports these decisions.
fn polled(engine: &Engine, name: &str, applied: u64) {
    let (headers, revision) = (said(name, applied), Revision::new(applied));
    engine
        .envoys
        .polled(&headers, Kind::Decisions, revision, Instant::now());
}

/// The time for writes under way at a freeze.
const SETTLE: Millis = Millis::from_secs(5);
/// A sync log that is empty: no server listens there.
const LOG: &str = "{ sync_log: { apply_url: \"http://127.0.0.1:9/apply\" } }";

fn id(name: &str) -> EnvoyId {
    identify(&said(name, 0)).unwrap()
}

const ROLLBACK: Command = Command::Rollback { force: false };

#[tokio::test]
async fn commands_are_stored_published_and_refused_with_their_reason() {
    let mut fixture = Fixture::new().await;
    assert_eq!(fixture.shown(), (PhaseName::Ramping, 10.0));
    assert_eq!(fixture.published(), json!({ "share": 10 }));
    fixture.command(ROLLBACK).await.unwrap();
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    let degraded = json!({ "share": 0, "degraded": { "v2": "v1" } });
    assert_eq!(fixture.published(), degraded);
    let next = fixture.view().next;
    assert!(
        next.starts_with("start verification after `ombre resume "),
        "{next}"
    );
    let refused = fixture.command(ROLLBACK).await.unwrap_err();
    let expected = CommandRefusal::FailedBack;
    assert!(matches!(refused, CommandError::Refused(refusal) if refusal == expected));
    let ann = Some("ann".to_owned());
    let kinds = [
        ("begun", None),
        ("command", ann.clone()),
        ("transition", ann.clone()),
        ("refused", ann),
    ];
    assert_eq!(
        fixture.history(),
        kinds.map(|(kind, actor)| (kind.to_owned(), actor))
    );
    let unknown = fixture.command_to("other", Command::Promote).await;
    assert!(matches!(unknown, Err(CommandError::NoRelease(_))));
}

#[tokio::test]
async fn restart_continues_from_the_store() {
    let mut fixture = Fixture::new().await;
    fixture.command(ROLLBACK).await.unwrap();
    let (phase, published) = (fixture.release().phase.clone(), fixture.published());
    let revision = |fixture: &Fixture| {
        let active = fixture.engine.publisher.status().active.unwrap();
        active.decisions_revision
    };
    let before = revision(&fixture);
    let fixture = fixture.restart().await;
    assert_eq!(fixture.release().phase, phase);
    assert_eq!(fixture.published(), published);
    assert_eq!(revision(&fixture), before, "nothing new was published");
}

#[tokio::test]
async fn command_that_cannot_be_stored_is_not_carried_out() {
    let mut fixture = Fixture::new().await;
    fixture.break_store();
    let error = fixture.command(ROLLBACK).await.unwrap_err();
    assert!(matches!(error, CommandError::Store(_)), "{error}");
    assert_eq!(fixture.shown(), (PhaseName::Ramping, 10.0));
    assert_eq!(fixture.published(), json!({ "share": 10 }));
    assert!(fixture.engine.store.error().is_some());
    fixture.repair_store();
    fixture.command(ROLLBACK).await.unwrap();
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    assert!(fixture.engine.store.error().is_none());
}

#[tokio::test]
async fn restored_backup_becomes_active_while_the_loop_runs() {
    let mut fixture = Fixture::new().await;
    let backup = fixture.dir.path().join("backup");
    Store::backup(fixture.dir.path(), &backup).unwrap();
    fixture.command(ROLLBACK).await.unwrap();
    let failed_back = fixture.published_revision();
    Store::restore(fixture.dir.path(), &backup).unwrap();
    let late = fixture.command(Command::Pause).await;
    assert!(matches!(late, Err(CommandError::Store(_))), "{late:?}");
    fixture.tick().await;
    assert_eq!(fixture.shown(), (PhaseName::Ramping, 10.0));
    assert_eq!(fixture.published(), json!({ "share": 10 }));
    assert!(fixture.published_revision() > failed_back, "Envoys take it");
}

#[tokio::test]
async fn freeze_counts_when_every_envoy_has_confirmed_it() {
    let mut fixture = Fixture::with(&policy(10, LOG)).await;
    fixture.command(ROLLBACK).await.unwrap();
    let frozen = fixture.published()["frozen"].clone();
    assert_eq!(frozen, json!({ "v2": 30 }));
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Freezing, "no Envoy has it");
    let freeze = fixture.published_revision();
    polled(&fixture.engine, "one", freeze);
    polled(&fixture.engine, "two", freeze - 1);
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Freezing);
    assert_eq!(fixture.view().unconfirmed, ["two"]);
    polled(&fixture.engine, "two", freeze + 1);
    fixture.tick().await;
    fixture.pass(SETTLE);
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Draining);
    let drained = fixture.engine.inbox.recv().await.unwrap();
    fixture.engine.receive(drained).await;
    assert_eq!(fixture.shown().0, PhaseName::Preparing);
    assert_eq!(fixture.published()["frozen"], json!({ "v2": 30 }));
    polled(&fixture.engine, "one", fixture.published_revision());
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Preparing);
    assert_eq!(fixture.view().unconfirmed, ["two"]);
    fixture.all_confirm();
    fixture.tick().await;
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    assert_eq!(fixture.published()["frozen"], Value::Null);
}

#[tokio::test]
async fn envoy_without_the_end_of_a_fail_back_is_named() {
    for switches in [true, false] {
        let mut fixture = Fixture::with(&policy(10, LOG)).await;
        fixture.command(ROLLBACK).await.unwrap();
        polled(&fixture.engine, "two", 0);
        fixture.all_confirm();
        fixture.tick().await;
        fixture.pass(SETTLE);
        fixture.tick().await;
        let drained = fixture.engine.inbox.recv().await.unwrap();
        fixture.engine.receive(drained).await;
        let end = if switches {
            fixture.all_confirm();
            PhaseName::FailedBack
        } else {
            fixture.pass(Millis::from_secs(20));
            PhaseName::Aborted
        };
        fixture.tick().await;
        assert_eq!(fixture.shown().0, end);
        polled(&fixture.engine, "one", fixture.published_revision());
        let mut fixture = fixture.restart().await;
        polled(&fixture.engine, "one", fixture.published_revision());
        assert_eq!(fixture.view().unconfirmed, ["two"], "{switches}");
        let alerts = |fixture: &Fixture| {
            let history = fixture.history().into_iter();
            history.filter(|(kind, _)| kind == "alert").count()
        };
        let before = alerts(&fixture);
        fixture.pass(Millis::from_secs(10));
        fixture.tick().await;
        assert_eq!(alerts(&fixture), before + 1, "{switches}");
        fixture.all_confirm();
        polled(&fixture.engine, "two", fixture.published_revision());
        fixture.tick().await;
        assert!(fixture.view().unconfirmed.is_empty(), "{switches}");
    }
}

#[tokio::test]
async fn freeze_waits_for_silent_envoys_and_not_for_those_that_left() {
    for (case, left, seconds, phase) in [
        ("left and may come back", true, 5, PhaseName::Freezing),
        ("left and did not", true, 20, PhaseName::Draining),
        ("silent", false, 20, PhaseName::Freezing),
        ("silent for long", false, 300, PhaseName::Freezing),
    ] {
        let mut fixture = Fixture::with(&policy(10, LOG)).await;
        let ago = Instant::now() - Duration::from_secs(seconds);
        let envoys = Arc::clone(&fixture.engine.envoys);
        polled(&fixture.engine, "two", 0);
        fixture.command(ROLLBACK).await.unwrap();
        let freeze = fixture.published_revision();
        polled(&fixture.engine, "one", freeze);
        envoys.polled(&said("two", 0), Kind::Policy, Revision::new(0), ago);
        if left {
            envoys.waited(&id("two"), false, ago);
        }
        fixture.tick().await;
        // Writes under way at the confirmation have time to end.
        fixture.engine.clock.pass(SETTLE);
        fixture.tick().await;
        assert_eq!(fixture.shown().0, phase, "{case}");
        if phase == PhaseName::Freezing {
            assert_eq!(fixture.view().unconfirmed, ["two"]);
        }
        envoys.waited(&id("one"), false, ago);
        let unconfirmed = fixture.engine.unconfirmed(&fixture.engine.runtimes["shop"]);
        let all_left = seconds == 20 && left;
        assert_eq!(unconfirmed == ["no Envoy is connected"], all_left, "{case}");
    }
}

#[tokio::test]
async fn freeze_waits_for_each_envoy_of_one_name() {
    for (case, restarted, phase) in [
        ("both are there", false, PhaseName::Freezing),
        ("one is the other, started again", true, PhaseName::Draining),
    ] {
        let mut fixture = Fixture::with(&policy(10, LOG)).await;
        let envoys = Arc::clone(&fixture.engine.envoys);
        let polls = |number: &str, applied| {
            let mut headers = said("edge", applied);
            headers.insert("x-ombre-instance", number.parse().unwrap());
            envoys.polled(
                &headers,
                Kind::Decisions,
                Revision::new(applied),
                Instant::now(),
            );
            identify(&headers).unwrap()
        };
        let first = polls("a", 0);
        fixture.command(ROLLBACK).await.unwrap();
        let freeze = fixture.published_revision();
        if restarted {
            envoys.waited(&first, false, Instant::now());
        }
        polls("b", freeze);
        fixture.tick().await;
        fixture.engine.clock.pass(SETTLE);
        fixture.tick().await;
        assert_eq!(fixture.shown().0, phase, "{case}");
        if phase == PhaseName::Freezing {
            assert_eq!(fixture.view().unconfirmed, ["edge (a)"]);
        }
    }
}

#[tokio::test]
async fn freeze_is_not_confirmed_while_the_store_cannot_be_written() {
    let mut fixture = Fixture::with(&policy(10, LOG)).await;
    fixture.command(ROLLBACK).await.unwrap();
    polled(&fixture.engine, "one", fixture.published_revision());
    fixture.break_store();
    fixture.command(Command::Pause).await.unwrap_err();
    let unconfirmed = fixture.view().unconfirmed.join(", ");
    assert!(unconfirmed.contains("full"), "{unconfirmed}");
    fixture.repair_store();
    fixture.tick().await;
    fixture.pass(SETTLE);
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Draining);
}

#[tokio::test]
async fn a_crashed_worker_counts_as_an_unseen_envoy() {
    let mut fixture = Fixture::new().await;
    for (crashed, unseen) in [(None, 0), (Some("1 *"), 1), (None, 0)] {
        let mut headers = HeaderMap::new();
        headers.insert("x-ombre-node", "edge-1".parse().unwrap());
        if let Some(crashed) = crashed {
            headers.insert("x-ombre-crashed", crashed.parse().unwrap());
        }
        let envoys = &fixture.engine.envoys;
        envoys.polled(&headers, Kind::Decisions, Revision::new(0), Instant::now());
        fixture.tick().await;
        let circumstances = fixture.engine.circumstances(None);
        assert_eq!(circumstances.unseen, unseen, "{crashed:?}");
    }
}
