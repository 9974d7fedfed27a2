//! Policies that are edited while a release is under way: what Envoys do at once, before the loop has seen the
//! edit, and what the loop makes of it.

use std::collections::BTreeMap;

use ombre_delivery::testing::{USERS, served};

use super::*;

/// A sync log that is empty, and writes that take no time.
const LOG: &str =
    "degrade: { sync_log: { apply_url: \"http://127.0.0.1:9/apply\" }, drain: { settle: 0s } }";

/// A policy of these services. Each has versions v1 to v3 with clusters `<service>-v1` to `<service>-v3`.
fn policy(services: &[(&str, &str)]) -> String {
    let mut text = "apiVersion: ombre/v1\nservices:\n".to_owned();
    for (name, rest) in services {
        text += &format!(
            "  - name: {name}
    routes: [{{ name: {name}, path: /{name} }}]
    versions: [{{ name: v1, cluster: {name}-v1 }}, {{ name: v2, cluster: {name}-v2 }}, {{ name: v3, cluster: {name}-v3 }}]
    unit: [{{ header: x-user-id }}]
    {}
",
            rest.replace("; ", "\n    ")
        );
    }
    text
}

fn shop(rest: &str) -> String {
    policy(&[("shop", rest)])
}

/// `shop` with a release of this candidate.
fn release(candidate: &str, weight: u8, degrade: &str) -> String {
    let rollout = format!("default: v1; rollout: {{ candidate: {candidate}, weight: {weight} }}");
    shop(&format!("{rollout}; {degrade}"))
}

impl Fixture {
    fn edit(&self, policy: &str) {
        publish(&self.engine.publisher, policy);
    }

    /// How many percent of the users a version of `shop` serves.
    fn percent(&self, version: &str) -> usize {
        self.percent_of("shop", version)
    }

    fn percent_of(&self, service: &str, version: &str) -> usize {
        let served: BTreeMap<String, usize> =
            served(&self.engine.publisher, &format!("/{service}"));
        let served = served.get(&format!("{service}-{version}"));
        (100 * served.copied().unwrap_or_default()).div_ceil(USERS)
    }

    /// Waits until the sync log is applied and the switch is prepared.
    async fn drained(&mut self) {
        let drained = self.engine.inbox.recv().await.unwrap();
        self.engine.receive(drained).await;
        assert_eq!(self.shown().0, PhaseName::Preparing);
        self.all_confirm();
        self.engine.confirm_fail_backs().await;
    }

    fn pending_weight(&self) -> Option<f64> {
        let edit = self.view().pending_edit;
        edit.map(|edit| edit.weight.as_percent())
    }
}

fn set(weight: f64) -> Command {
    Command::SetWeight(Share::percent(weight).unwrap())
}

#[tokio::test]
async fn new_candidate_does_not_get_the_share_of_the_last_one() {
    for is_stored in [true, false] {
        let v2 = "default: v1; rollout: { candidate: v2, weight: 1 }; degrade: {}";
        let mut fixture = Fixture::with(&shop(v2)).await;
        fixture.command(set(100.0)).await.unwrap();
        assert_eq!(fixture.percent("v2"), 100);
        if !is_stored {
            fixture.break_store();
        }
        let v3 = "default: v2; rollout: { candidate: v3, weight: 1 }; degrade: {}";
        fixture.edit(&shop(v3));
        for _ in 0..2 {
            assert!(fixture.percent("v3") < 5, "{}", fixture.percent("v3"));
            assert!(fixture.percent("v2") > 95, "{}", fixture.percent("v2"));
            fixture.tick().await;
        }
    }
}

#[tokio::test]
async fn new_candidate_gets_its_own_share_while_the_last_one_fails_back() {
    let mut fixture = Fixture::with(&release("v2", 100, LOG)).await;
    fixture.command(ROLLBACK).await.unwrap();
    fixture.edit(&release("v3", 1, LOG));
    for phase in [PhaseName::Freezing, PhaseName::Draining] {
        assert!(fixture.percent("v3") < 5 && fixture.percent("v1") > 95);
        fixture.tick().await;
        assert_eq!(fixture.shown().0, phase, "is brought to its end");
        fixture.all_confirm();
    }
    fixture.drained().await;
    fixture.tick().await;
    assert_eq!(fixture.shown(), (PhaseName::Stable, 0.0), "still paused");
    fixture.command(Command::Resume).await.unwrap();
    assert_eq!(fixture.shown(), (PhaseName::Ramping, 1.0));
    assert!(fixture.percent("v3") < 5 && fixture.percent("v1") > 95);
}

#[tokio::test]
async fn edits_of_other_parts_do_not_undo_a_fail_back() {
    let v2 = "default: v1; rollout: { candidate: v2, weight: 50 }; degrade: {}";
    for edited in [
        "default: v1; rollout: { candidate: v2, weight: 50 }",
        "default: v1; rollout: { candidate: v2, weight: 50, ramp: manual }; degrade: {}",
        "default: v1; rollout: { candidate: v2, weight: 50 }; degrade: { fallback: v3 }",
        "default: v3; rollout: { candidate: v2, weight: 50 }; degrade: {}",
        "default: v1; rollout: { candidate: v2, weight: 90 }; degrade: {}",
    ] {
        let mut fixture = Fixture::with(&shop(v2)).await;
        fixture.command(ROLLBACK).await.unwrap();
        fixture.edit(&shop(edited));
        assert_eq!(fixture.percent("v2"), 0, "{edited}");
        fixture.tick().await;
        assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0), "{edited}");
        assert_eq!(fixture.percent("v2"), 0, "{edited}");
        let fixture = fixture.restart().await;
        assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0), "{edited}");
    }
}

#[tokio::test]
async fn release_continues_when_its_service_comes_back() {
    let v2 = "default: v1; rollout: { candidate: v2, weight: 50 }; degrade: {}";
    for between in [
        shop("default: v1; rollout: { candidate: v3, weight: 1 }; degrade: {}"),
        shop("default: v1"),
        policy(&[("cart", "default: v1")]),
    ] {
        let mut fixture = Fixture::with(&shop(v2)).await;
        fixture.command(ROLLBACK).await.unwrap();
        fixture.edit(&between);
        fixture.edit(&shop(v2));
        assert_eq!(fixture.percent("v2"), 0, "{between}");
        fixture.tick().await;
        assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0), "{between}");
    }
    let mut fixture = Fixture::with(&shop(v2)).await;
    fixture.command(ROLLBACK).await.unwrap();
    fixture.edit(&shop("default: v1"));
    fixture.tick().await;
    let mut fixture = fixture.restart().await;
    fixture.edit(&shop(v2));
    assert_eq!(fixture.percent("v2"), 0);
    fixture.tick().await;
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
}

/// The rule for edits of the weight: they are followed in phase stable when the last move was the policy's.
#[tokio::test]
async fn edit_of_the_weight_is_followed_or_pending() {
    let manual = "degrade: {}";
    for (name, degrade, command, edited, share, pending) in [
        ("stable, moved by the policy", "", None, 30, 30.0, None),
        (
            "moved by a person",
            "",
            Some(set(40.0)),
            30,
            40.0,
            Some(30.0),
        ),
        ("paused", "", Some(Command::Pause), 30, 10.0, Some(30.0)),
        ("ramping", manual, None, 30, 10.0, Some(30.0)),
        ("failed back", manual, Some(ROLLBACK), 30, 0.0, Some(30.0)),
    ] {
        let mut fixture = Fixture::with(&release("v2", 10, degrade)).await;
        if let Some(command) = command {
            fixture.command(command).await.unwrap();
        }
        fixture.edit(&release("v2", edited, degrade));
        fixture.tick().await;
        let found = |fixture: &Fixture| (fixture.shown().1, fixture.pending_weight());
        assert_eq!(found(&fixture), (share, pending), "{name}");
        let mut fixture = fixture.restart().await;
        assert_eq!(found(&fixture), (share, pending), "{name}: after a restart");
        let edits = fixture.history().into_iter();
        assert_eq!(
            edits.filter(|(kind, _)| kind == "edit").count(),
            1,
            "{name}"
        );
        if pending.is_some() {
            fixture.edit(&release("v2", 10, degrade));
            fixture.tick().await;
            assert_eq!(found(&fixture), (share, None), "{name}: taken back");
            fixture.edit(&release("v2", edited, degrade));
            fixture.tick().await;
            fixture.command(Command::FollowPolicy).await.unwrap();
            assert_eq!(found(&fixture), (30.0, None), "{name}: followed");
        }
    }
}

#[tokio::test]
async fn less_weight_waits_where_writes_would_need_a_drain() {
    let mut fixture = Fixture::with(&release("v2", 100, LOG)).await;
    fixture.edit(&release("v2", 10, LOG));
    assert_eq!(fixture.percent("v2"), 100, "not decided yet");
    fixture.tick().await;
    assert_eq!(fixture.percent("v2"), 100);
    assert_eq!(fixture.pending_weight(), Some(10.0));
    let follow = fixture.command(Command::FollowPolicy).await.unwrap_err();
    let expected = CommandRefusal::NeedsDrain;
    assert!(matches!(follow, CommandError::Refused(refusal) if refusal == expected));
}

#[tokio::test]
async fn restart_publishes_the_decisions_of_all_releases_or_none() {
    let rest = "default: v1; rollout: { candidate: v2, weight: 10 }; degrade: {}";
    let mut fixture = Fixture::with(&policy(&[("cart", rest), ("shop", rest)])).await;
    fixture.command_to("shop", ROLLBACK).await.unwrap();
    let revision = |fixture: &Fixture| {
        let active = fixture.engine.publisher.status().active;
        active.unwrap().decisions_revision
    };
    let before = revision(&fixture);
    let fixture = fixture.restart().await;
    assert_eq!(revision(&fixture), before, "nothing else was published");
    assert_eq!(fixture.percent("v2"), 0);
    assert!(fixture.percent_of("cart", "v2") > 0);
}

#[tokio::test]
async fn weight_edited_during_a_fail_back_does_not_undo_it() {
    for during in [PhaseName::Freezing, PhaseName::Draining] {
        let mut fixture = Fixture::with(&release("v2", 50, LOG)).await;
        fixture.command(ROLLBACK).await.unwrap();
        if during == PhaseName::Freezing {
            fixture.edit(&release("v2", 30, LOG));
        }
        fixture.all_confirm();
        fixture.tick().await;
        assert_eq!(fixture.shown().0, PhaseName::Draining);
        if during == PhaseName::Draining {
            fixture.edit(&release("v2", 30, LOG));
        }
        fixture.drained().await;
        fixture.tick().await;
        assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
        assert_eq!(fixture.pending_weight(), Some(30.0));
        assert_eq!(fixture.percent("v2"), 0);
        let fixture = fixture.restart().await;
        assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    }
}

#[tokio::test]
async fn without_the_degrade_block_only_a_person_moves_the_release() {
    for (command, share) in [(Command::Rollback { force: true }, 0), (set(100.0), 100)] {
        let mut fixture = Fixture::with(&release("v2", 50, LOG)).await;
        fixture.command(command).await.unwrap();
        fixture.edit(&release("v2", 50, ""));
        for _ in 0..3 {
            assert_eq!(fixture.percent("v2"), share);
            fixture.pass(Millis::from_secs(3600));
            fixture.tick().await;
        }
        let mut fixture = fixture.restart().await;
        assert_eq!(fixture.percent("v2"), share);
        fixture.edit(&release("v2", 50, LOG));
        fixture.tick().await;
        assert_eq!(fixture.percent("v2"), share, "the block comes back");
    }
}

#[tokio::test]
async fn fail_back_ends_although_its_degrade_block_is_gone() {
    let mut fixture = Fixture::with(&release("v2", 100, LOG)).await;
    fixture.command(ROLLBACK).await.unwrap();
    fixture.edit(&release("v2", 100, ""));
    fixture.tick().await;
    let served = served(&fixture.engine.publisher, "/shop");
    assert_eq!(
        served.get("none"),
        Some(&USERS),
        "writes stay refused until then"
    );
    fixture.all_confirm();
    fixture.tick().await;
    fixture.drained().await;
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::FailedBack);
    assert_eq!(fixture.percent("v1"), 100);
}

#[tokio::test]
async fn abort_that_cannot_be_stored_holds_at_once_and_is_stored_later() {
    let mut fixture = Fixture::with(&release("v2", 100, LOG)).await;
    fixture.command(ROLLBACK).await.unwrap();
    fixture.all_confirm();
    fixture.tick().await;
    assert_eq!(fixture.shown().0, PhaseName::Draining);
    fixture.break_store();
    let mut events = fixture.handle.events.subscribe();
    let mut sent = || {
        let mut sent = Vec::new();
        while let Ok(event) = events.try_recv() {
            if ["alert", "transition"].contains(&event.kind.as_str()) {
                sent.push(event.kind.clone());
            }
        }
        sent
    };
    let failed = Message::Drained("shop".to_owned(), fixture.release().decision_id, None);
    fixture.engine.receive(failed).await;
    assert_eq!(fixture.shown(), (PhaseName::Aborted, 100.0));
    assert_eq!(sent(), ["alert", "transition"]);
    fixture.tick().await;
    let pause = fixture.command(Command::Pause).await.unwrap_err();
    assert!(matches!(pause, CommandError::Store(_)), "{pause}");
    assert!(sent().is_empty());
    let before = fixture.history().len();
    fixture.repair_store();
    fixture.tick().await;
    let history = fixture.history();
    let kinds: Vec<&str> = history[before..].iter().map(|it| it.0.as_str()).collect();
    assert_eq!(kinds, ["alert", "transition"]);
    assert!(sent().is_empty(), "not sent twice");
    fixture.tick().await;
    assert_eq!(fixture.history().len(), before + 2);
}

#[tokio::test]
async fn edit_during_a_pause_is_followed_after_it() {
    let mut fixture = Fixture::with(&release("v2", 10, "")).await;
    fixture.command(Command::Pause).await.unwrap();
    fixture.edit(&release("v2", 30, ""));
    fixture.tick().await;
    assert_eq!(fixture.pending_weight(), Some(30.0));
    fixture.command(Command::Resume).await.unwrap();
    assert_eq!((fixture.shown().1, fixture.pending_weight()), (30.0, None));
    fixture.edit(&release("v2", 20, ""));
    fixture.tick().await;
    assert_eq!((fixture.shown().1, fixture.pending_weight()), (20.0, None));
}

#[tokio::test]
async fn pending_edit_names_its_cause() {
    let mut fixture = Fixture::with(&release("v2", 10, "")).await;
    for weight in [20, 30] {
        fixture.edit(&release("v2", weight, "degrade: {}"));
        fixture.tick().await;
    }
    let view =
        serde_json::to_string(&fixture.view().into_api(Default::default()).unwrap()).unwrap();
    assert!(
        view.contains("because the analysis controls its weight"),
        "{view}"
    );
}
