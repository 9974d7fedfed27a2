//! Builds in slots, and release groups. Users are routed by the published documents, as a filter does it.

mod combinations;
mod interleaving;
mod jobs;
mod runners;

use ombre_delivery::policies::restore_changes::Changes;
use ombre_release::builds::{BuildCommand, Slots, Usage};
use ombre_release::judge::{Assessment, Confidence};
use ombre_release::machine::Permit;
use ombre_release::triggers::Trigger;

use super::*;
use crate::testing::fixture::{release_of as release, signed};

const GOOD: Assessment = Assessment::Quiet(Confidence::Clear);
const OUTAGE: Assessment = Assessment::Fired(Trigger::Outage);
const KEPT: Millis = Millis::from_secs(60);
const SLOTS: &str = "slots: [blue, green]";
const GROUP: &str = "slots: [blue, green], group: shop";

/// The services `api` and `ui`, with these fields in their rollouts.
fn policy(rollout: &str) -> String {
    let service = |name| {
        format!(
            "  - name: {name}
    routes: [{{ name: {name}, path: /{name} }}]
    versions: [{{ name: blue, cluster: {name}_blue }}, {{ name: green, cluster: {name}_green }}]
    default: blue
    unit: [{{ header: x-user-id }}]
    rollout: {{ {rollout}, weight: 20, steps: [20, 50, 100] }}
    degrade: {{}}
"
        )
    };
    format!(
        "apiVersion: ombre/v1\nservices:\n{}{}",
        service("api"),
        service("ui")
    )
}

const RESERVE: BuildCommand = BuildCommand::Reserve { build: None };

impl Fixture {
    /// Lets time pass in which the controller runs. Only the last half minute matters for leases.
    fn run_for(&mut self, span: Millis) {
        let observed = (span.get() / 1000).min(30);
        self.pass(Millis::new(span.get() - observed * 1000));
        for _ in 0..observed {
            self.pass(Millis::from_secs(1));
            self.engine.runners.heartbeats.observe(self.engine.now());
        }
    }

    async fn build(
        &mut self,
        service: &str,
        command: BuildCommand,
        retry: bool,
    ) -> Result<Option<String>, BuildError> {
        self.engine.finish_builds(Millis::ZERO).await;
        polled(
            &self.engine,
            "one",
            self.engine
                .publisher
                .status()
                .active
                .unwrap()
                .decisions_revision
                .get(),
        );
        let mut signed = signed(service, "ci", command, Intent::Plain);
        signed.request.retry = retry;
        self.engine.build(&signed).await
    }

    async fn ship(&mut self, service: &str, build: &str) {
        self.run_for(KEPT);
        self.build(service, RESERVE, false).await.unwrap();
        self.build(service, release(build), false).await.unwrap();
    }

    /// A judgement after any hold and cool-down.
    async fn judge(&mut self, service: &str, assessment: Assessment) {
        self.run_for(Millis::from_secs(7200));
        self.engine.unseen.clear();
        self.engine
            .step(
                service,
                Event::Judged {
                    assessment,
                    permit: Permit::Granted,
                },
            )
            .await;
    }

    async fn promote_fully(&mut self, service: &str) {
        self.command_to(service, Command::SetWeight(Share::FULL))
            .await
            .unwrap();
        self.run_for(Millis::from_secs(20));
        for service in ["api", "ui"] {
            self.engine.step(service, Event::Clock).await;
        }
        self.engine.finish_builds(Millis::ZERO).await;
    }

    fn slots(&self, service: &str) -> Slots {
        let compiled = self.engine.publisher.status().active.unwrap().compiled;
        compiled.policy.slots_of(service, &compiled.slots).unwrap()
    }

    fn users(&self, service: &str, slot: &str) -> Vec<usize> {
        let clusters = policies::clusters_of_users(&self.engine.publisher, &format!("/{service}"));
        clusters
            .iter()
            .enumerate()
            .filter_map(|(user, cluster)| cluster.ends_with(slot).then_some(user))
            .collect()
    }

    /// The users of both green slots, in tenths.
    fn green(&self) -> [usize; 2] {
        ["api", "ui"].map(|service| (self.users(service, "green").len() + 25) / 50)
    }
}

#[tokio::test]
async fn failed_candidate_stays_out_if_the_policy_says_so() {
    for (rollout, after) in [
        (SLOTS, 0),
        ("candidate: green, retry: manual", 0),
        ("candidate: green", 2),
    ] {
        let mut fixture = Fixture::with(&policy(rollout)).await;
        assert_eq!(
            fixture.build("api", release("1"), false).await.is_ok(),
            rollout == SLOTS
        );
        fixture.judge("api", OUTAGE).await;
        let next = fixture.view().next;
        assert!(
            next.contains(if after == 0 {
                "release a fix"
            } else {
                "with the same build"
            }),
            "{next}"
        );
        let mut fixture = fixture.restart().await;
        fixture.judge("api", GOOD).await;
        assert_eq!(fixture.green()[0], after, "{rollout}");
        fixture.command_to("api", Command::Promote).await.unwrap();
        assert!(fixture.green()[0] > after, "{rollout}");
    }
}

#[tokio::test]
async fn weight_edit_after_a_failure_is_for_the_next_build() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "1").await;
    fixture.judge("api", OUTAGE).await;
    let edited = policy(SLOTS).replace("weight: 20", "weight: 50");
    policies::publish(&fixture.engine.publisher, &edited);
    fixture.tick().await;
    assert_eq!(fixture.view().pending_edit, None);
    assert_eq!(fixture.green()[0], 0);

    fixture.ship("api", "2").await;
    assert_eq!(fixture.green()[0], 5);
}

#[tokio::test]
async fn all_users_at_once_are_judged_before_the_promotion() {
    let mut fixture = Fixture::with(&policy(SLOTS).replace("weight: 20", "weight: 100")).await;
    fixture.ship("api", "1").await;
    for stable in ["blue", "green"] {
        fixture.engine.finish_builds(Millis::ZERO).await;
        assert_eq!(
            (fixture.green()[0], &*fixture.slots("api").stable.name),
            (10, stable)
        );
        fixture.judge("api", GOOD).await;
    }
}

#[tokio::test]
async fn cap_refuses_a_job_that_cannot_roll() {
    let capped = policy("slots: [blue, green], home: blue").replace("[20, 50, 100]", "[20]");
    let mut fixture = Fixture::with(&capped).await;
    let build = Some("1".to_owned());
    for command in [BuildCommand::Reserve { build }, release("1")] {
        let refused = fixture.build("api", command, false).await.unwrap_err();
        assert!(refused.to_string().contains("has a cap"), "{refused}");
    }
    assert_eq!(fixture.slots("api").usage, Usage::Free);
}

#[tokio::test]
async fn slot_is_not_idle_while_an_envoy_is_behind() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "1").await;
    polled(
        &fixture.engine,
        "two",
        fixture.engine.runtimes["api"].published.unwrap().get(),
    );
    fixture.judge("api", OUTAGE).await;
    for _ in ["after a fail-back", "after a promotion"] {
        let refused = fixture.build("api", RESERVE, false).await;
        assert!(
            matches!(&refused, Err(BuildError::Behind(names)) if names == "two"),
            "{refused:?}"
        );
        if fixture.slots("api").serial().is_some() {
            fixture.promote_fully("api").await;
        }
    }
}

#[tokio::test]
async fn restore_keeps_the_newer_slots() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    let stored = |fixture: &Fixture| fixture.engine.store.read(Store::load).unwrap();
    fixture.ship("api", "1").await;
    fixture.promote_fully("api").await;
    let (backup, old) = (fixture.dir.path().join("backup"), stored(&fixture));
    Store::backup(fixture.dir.path(), &backup).unwrap();
    fixture.ship("api", "2").await;
    fixture.promote_fully("api").await;
    assert_eq!(
        Changes::between(&stored(&fixture), &old, Moment::default())
            .to_string()
            .trim(),
        "api: build 1 on green becomes stable in place of build 2 on blue, with whatever is deployed there now"
    );
    Store::restore(fixture.dir.path(), &backup).unwrap();
    fixture.engine.next_check = tokio::time::Instant::now();
    fixture.tick().await;
    assert_eq!(fixture.green(), [0, 0]);
    assert_eq!(fixture.slots("api").stable.to_string(), "build 2 on blue");
}

#[tokio::test]
async fn group_steps_when_every_candidate_has_the_evidence() {
    let mut fixture = Fixture::with(&policy(GROUP)).await;
    fixture.ship("api", "1").await;
    let first = fixture.users("api", "green");
    fixture.judge("api", GOOD).await;
    assert_eq!(
        fixture.green(),
        [5, 0],
        "a member without a candidate holds nothing"
    );
    fixture.ship("ui", "1").await;
    assert_eq!(
        [fixture.users("api", "green"), fixture.users("ui", "green")],
        [first.clone(), first]
    );
    fixture.judge("api", GOOD).await;
    assert_eq!(
        (fixture.green(), fixture.view().held_by),
        ([2, 2], vec!["group"])
    );
    fixture.judge("api", Assessment::Idle).await;
    fixture.judge("ui", GOOD).await;
    assert_eq!(fixture.green(), [2, 2], "the evidence of the API is gone");
    fixture.judge("api", GOOD).await;
    assert_eq!(fixture.green(), [5, 5]);
    fixture.promote_fully("ui").await;
    assert_eq!(fixture.green(), [10, 10]);
    fixture
        .build("api", BuildCommand::Undo, false)
        .await
        .unwrap();
    assert_eq!(fixture.green(), [0, 0]);
}

#[tokio::test]
async fn undo_that_a_peer_cannot_follow_is_a_conflict() {
    let mut fixture = Fixture::with(&policy(GROUP)).await;
    fixture.ship("api", "1").await;
    fixture.ship("ui", "1").await;
    fixture.promote_fully("api").await;
    fixture.run_for(KEPT);
    fixture.build("ui", RESERVE, false).await.unwrap();
    let undone = fixture.build("api", BuildCommand::Undo, false).await;
    let error = undone.unwrap_err();
    assert!(matches!(error, BuildError::PeerStays(..)), "{error}");
    assert!(error.wait().is_none(), "{error}");
}

#[tokio::test]
async fn group_fails_back_whole_or_not_at_all() {
    let mut fixture = Fixture::with(&policy(GROUP)).await;
    fixture.ship("api", "1").await;
    fixture.ship("ui", "1").await;
    fixture.sql("CREATE TEMP TRIGGER full BEFORE UPDATE ON main.releases WHEN NEW.service = 'ui' BEGIN SELECT RAISE(ABORT, 'full'); END");
    fixture.judge("api", OUTAGE).await;
    let mut fixture = fixture.restart().await;
    assert_eq!(fixture.green(), [2, 2]);
    fixture.judge("api", OUTAGE).await;
    assert_eq!(fixture.green(), [0, 0]);
    assert!(matches!(
        fixture.build("ui", release("1"), true).await,
        Err(BuildError::PeerOut(_))
    ));
    fixture.ship("api", "2").await;
    fixture.build("ui", release("1"), true).await.unwrap();
    assert_eq!(fixture.green(), [2, 2]);
}

#[tokio::test]
async fn group_of_named_candidates_returns_together() {
    let mut fixture = Fixture::with(&policy("candidate: green, group: shop")).await;
    for (service, assessment, expected) in [("ui", OUTAGE, 0), ("api", GOOD, 0), ("ui", GOOD, 2)] {
        fixture.judge(service, assessment).await;
        assert_eq!(fixture.green(), [expected; 2]);
    }
    fixture.promote_fully("api").await;
    fixture.judge("api", OUTAGE).await;
    assert!(
        fixture.users("api", "green").len() < policies::USERS,
        "a promoted candidate is still guarded"
    );
    assert_eq!(fixture.users("api", "green"), fixture.users("ui", "green"));
}

#[tokio::test]
async fn restore_does_not_bring_back_an_overwritten_build() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    for build in ["1", "2"] {
        fixture.ship("api", build).await;
        fixture.promote_fully("api").await;
    }
    let backup = fixture.dir.path().join("backup");
    Store::backup(fixture.dir.path(), &backup).unwrap();
    fixture.ship("api", "bad").await;
    fixture.judge("api", OUTAGE).await;
    fixture.tick().await;
    Store::restore(fixture.dir.path(), &backup).unwrap();
    fixture.engine.reload().await;
    let refusal = fixture
        .build("api", BuildCommand::Undo, false)
        .await
        .unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("does not run the previous stable build"),
        "{refusal}"
    );
}

#[tokio::test]
async fn restore_right_after_a_rollback_keeps_the_build_out() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "bad").await;
    let backup = fixture.dir.path().join("backup");
    Store::backup(fixture.dir.path(), &backup).unwrap();
    fixture.judge("api", OUTAGE).await;
    assert_eq!(fixture.green(), [0, 0]);

    // No tick has recorded the failure in the slots yet.
    Store::restore(fixture.dir.path(), &backup).unwrap();
    fixture.engine.reload().await;
    fixture.tick().await;
    assert_eq!(fixture.green(), [0, 0]);
    assert_eq!(fixture.slots("api").usage, Usage::Free);
    assert!(!fixture.slots("api").is_recovered());
}

#[tokio::test]
async fn forgotten_override_gives_no_build_all_users() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    let publisher = Arc::clone(&fixture.engine.publisher);
    let send = || {
        let patch = json!({ "services": { "api": { "degraded": { "blue": "green" } } } });
        publisher.patch_overrides(
            serde_json::from_value(patch).unwrap(),
            "ann",
            "because",
            None,
        )
    };
    assert!(format!("{:?}", send()).contains("is the idle slot"));
    fixture.ship("api", "1").await;
    send().unwrap();
    fixture.command_to("api", ROLLBACK).await.unwrap();
    assert!(matches!(
        fixture.build("api", release("2"), false).await,
        Err(BuildError::Overridden(_))
    ));
}

#[tokio::test]
async fn build_waits_for_a_member_that_failed_during_its_deployment() {
    let mut fixture = Fixture::with(&policy(GROUP)).await;
    fixture.build("ui", RESERVE, false).await.unwrap();
    fixture.ship("api", "1").await;
    fixture.judge("api", OUTAGE).await;
    assert!(matches!(
        fixture.build("ui", release("1"), false).await,
        Err(BuildError::PeerOut(_))
    ));
}

#[tokio::test]
async fn reservation_overwrites_a_previous_build_without_a_name() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "1").await;
    fixture.promote_fully("api").await;
    let mut restored = fixture.slots("api");
    restored.restore_over(&fixture.slots("api"));
    assert_eq!(restored.usage, Usage::Previous);
    fixture.run_for(KEPT);
    fixture.build("api", RESERVE, false).await.unwrap();
    restored.restore_over(&fixture.slots("api"));
    assert!(!restored.can_undo());
}

#[tokio::test]
async fn way_back_is_kept_for_a_minute() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "1").await;
    fixture.ship("ui", "1").await;
    fixture.judge("ui", OUTAGE).await;
    fixture.promote_fully("api").await;
    for is_kept in [true, false] {
        for service in ["api", "ui"] {
            let answer = fixture.build(service, RESERVE, false).await;
            assert!(
                if is_kept {
                    matches!(answer, Err(BuildError::Kept(..)))
                } else {
                    answer.is_ok()
                },
                "{service}: {answer:?}"
            );
        }
        fixture.run_for(KEPT);
    }
}

#[tokio::test]
async fn listed_commands_are_those_that_apply() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    let listed = |fixture: &Fixture| fixture.engine.applicable("api").join(" ");
    assert_eq!(listed(&fixture), "");
    fixture.ship("api", "1").await;
    assert_eq!(listed(&fixture), "promote pause set_weight rollback");
    fixture.judge("api", Assessment::Breached).await;
    assert_eq!(listed(&fixture), "pause set_weight rollback");
    fixture.command_to("api", Command::Pause).await.unwrap();
    assert_eq!(listed(&fixture), "resume set_weight rollback");
    fixture.judge("api", OUTAGE).await;
    assert_eq!(listed(&fixture), "resume promote set_weight");
}

#[tokio::test]
async fn stable_build_is_monitored_for_an_hour() {
    let mut fixture = Fixture::with(&policy(SLOTS)).await;
    fixture.ship("api", "1").await;
    fixture.promote_fully("api").await;
    for is_monitored in [true, false] {
        fixture.run_for(Millis::from_secs(1800));
        fixture.tick().await;
        assert_eq!(fixture.handle.stable_trial("api").is_some(), is_monitored);
    }
}

#[tokio::test]
async fn undo_does_not_leave_a_later_build_of_the_group_behind() {
    let mut fixture = Fixture::with(&policy(GROUP)).await;
    for build in ["1", "2"] {
        fixture.ship("api", build).await;
        fixture.promote_fully("api").await;
        fixture.ship("ui", build).await;
        let while_running = fixture.build("api", BuildCommand::Undo, false).await;
        fixture.promote_fully("ui").await;
        for refused in [
            while_running,
            fixture.build("api", BuildCommand::Undo, false).await,
        ] {
            assert!(
                matches!(&refused, Err(BuildError::PeerAhead(peer)) if peer == "ui"),
                "{refused:?}"
            );
        }
    }
    for service in ["ui", "api"] {
        fixture
            .build(service, BuildCommand::Undo, false)
            .await
            .unwrap();
    }
    assert_eq!(fixture.green(), [10, 10]);
}

#[tokio::test]
async fn store_that_is_behind_gets_no_promotion_and_no_build() {
    let mut fixture =
        Fixture::with(&policy(SLOTS).replace("degrade: {}", &format!("degrade: {LOG}"))).await;
    fixture.ship("api", "1").await;
    let batch = [serde_json::from_value(
        json!({ "src_ver": "blue", "dst_ver": "green", "pk": 1001, "payload": 1, "ts": 1 }),
    )
    .unwrap()];
    fixture
        .engine
        .store
        .write(|store| store.log_two_way("api", &batch, Moment::default()))
        .unwrap();
    fixture.run_for(KEPT);
    fixture.promote_fully("api").await;
    fixture.tick().await;
    assert_eq!(
        fixture.view().next,
        "mark the build as stable when its store has applied the sync log"
    );
    assert_eq!(fixture.handle.late_stores.read().len(), 1);
    fixture
        .command_to("api", Command::Rollback { force: true })
        .await
        .unwrap();
    let refused = fixture.build("api", release("2"), false).await;
    assert!(
        matches!(refused, Err(BuildError::Unsynced(_))),
        "{refused:?}"
    );
}

#[tokio::test]
async fn stored_experiment_without_a_build_gets_only_the_running_one() {
    let groups = "[{ name: old, weight: 50 }, { name: new, weight: 50, version: candidate }]";
    let text = format!(
        "{}    experiment: {{ experiment: look, groups: {groups} }}",
        policy(SLOTS)
    );
    let mut fixture = Fixture::with(&text).await;
    let upgraded = |fixture: &Fixture| {
        let compiled = fixture.engine.compiled().unwrap();
        let mut stored = json!(compiled.slots);
        stored.as_object_mut().unwrap().remove("tested").unwrap();
        json!(
            compiled
                .replanned(&serde_json::from_value(stored).unwrap())
                .experiments[0]
                .tested
        )
    };
    assert_eq!(upgraded(&fixture), "next");
    fixture.ship("ui", "1").await;
    assert_eq!(upgraded(&fixture), json!({ "running": "1" }));
    fixture.promote_fully("ui").await;
    assert!(upgraded(&fixture).get("ended").is_some());
}
