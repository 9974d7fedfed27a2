//! Stories of releases, as the history has them.

use ombre_delivery::testing::text;
use ombre_plan::share::Share;
use ombre_release::duration::Millis;
use ombre_release::machine::{Command, HostStatus, Phase, PhaseName, StepTime};
use ombre_store::OverrideEntry;
use serde_json::json;

use crate::testing::{BEGUN, Story};

mod outcomes;

const GOOD: [u64; 3] = [100, 0, 0];

fn lines(story: &Story) -> String {
    story.sentences.join("\n").trim_start().to_owned()
}

#[test]
fn slow_candidate_is_told_with_its_numbers() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(60, GOOD, GOOD);
    story.pass(60, [30, 0, 27], GOOD);
    let expected = "\
   0 begun: release of v2 started at 10% (stable: v1)
  66 transition: v2 is unhealthy at 10%: 6.3% of 2580 requests to v2 took longer than 800ms in 30s (threshold 1%; v1: none of 3000)
  86 transition: v2 rolled back from 10%: 59% of 1180 requests to v2 took longer than 800ms in 30s (threshold 1%; v1: none of 3000). It was unhealthy for 20s";
    assert_eq!(lines(&story), expected);
}

#[test]
fn failing_candidate_is_told_with_its_numbers() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(400, GOOD, GOOD);
    story.pass(5, [100, 96, 0], GOOD);
    story.pass(400, GOOD, GOOD);
    let expected = "\
   0 begun: release of v2 started at 10% (stable: v1)
 301 transition: v2 weight 10% -> 25%: none of 30000 requests to v2 failed, and none of 27100 timed requests took longer than 800ms
 401 transition: v2 is unhealthy at 25%: 96% of 100 requests to v2 failed in one interval (v1: none of 3000 in 30s)
 402 transition: v2 rolled back from 25%: 96% of 100 requests to v2 failed in one interval (v1: none of 3000 in 30s). It was unhealthy for 1s
 706 transition: v2 weight 0% -> 1%: the cool-down ended";
    assert_eq!(lines(&story), expected);
}

#[test]
fn stepwise_rollback_names_the_share_and_window_that_failed() {
    let policy = text("canary").replace("weight: 10", "weight: 50");
    let mut story = Story::of(&format!("{policy}    degrade: {{}}\n"));
    story.pass(60, GOOD, GOOD);
    story.pass(200, [100, 30, 0], GOOD);
    let history = lines(&story);
    let (_, first) = history
        .split_once("rolling back v2 from 50% (50% -> 25%): ")
        .expect(&history);
    let cause = first.split(". It was").next().unwrap();
    assert!(cause.contains("failed in 30s (threshold"), "{history}");
    assert_eq!(
        story.view(|_| {}).why,
        format!("v2 rolled back from 50%: {cause}")
    );
}

#[test]
fn missing_hosts_are_named_as_the_reason() {
    let mut story = Story::new("    degrade: {}\n");
    story.hosts = Some(HostStatus::NoCluster);
    story.pass(10, [0; 3], GOOD);
    assert_eq!(story.view(|_| {}).next, "start when it has a healthy host");
    story.hosts = Some(HostStatus::Available);
    story.pass(60, GOOD, GOOD);
    story.hosts = Some(HostStatus::NoHealthyHost);
    story.pass(5, [100, 100, 0], GOOD);
    let expected = "\
   0 begun: release of v2 started at 10% (stable: v1)
   2 transition: v2 weight 10% -> 0%, waiting: an Envoy does not have its cluster
  11 transition: v2 weight 0% -> 10%: it has a healthy host now
  72 transition: v2 rolled back from 10%: all 100 requests to v2 failed in one interval (v1: none of 3000 in 30s); unreachable hosts do not count towards the lock";
    assert_eq!(lines(&story), expected);
}

#[test]
fn person_is_offered_only_commands_that_are_followed() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(60, GOOD, GOOD);
    story.command(Command::Unguard(Millis::from_secs(3600)));
    story.pass(60, [100, 96, 0], GOOD);
    let view = story.view(|_| {});
    assert_eq!(view.phase, PhaseName::Suspect);
    let needs = view.needs_person.join("\n");
    assert!(
        needs.contains("v2 is failing but was not rolled back"),
        "{needs}"
    );
    assert!(!needs.contains("promote"), "it is refused: {needs}");
    assert!(
        view.next.contains("automatic rollback is disabled"),
        "{}",
        view.next
    );
    let locked = story.view(|release| {
        release.locked = Some(BEGUN);
        release.phase = Phase::Ramping {
            share: Share::whole_percent(10),
            since: BEGUN,
        };
        release.step = Some(StepTime {
            since: BEGUN,
            asked: true,
        });
    });
    let needs = locked.needs_person.join("\n");
    assert!(
        needs.contains("unlock") && !needs.contains("promote"),
        "{needs}"
    );
}

#[test]
fn stable_version_above_the_limits_is_named() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(60, GOOD, GOOD);
    let next = story.view(|_| {}).next;
    assert!(!next.contains("exceeds the thresholds"), "{next}");
    story.pass(600, [100, 1, 0], [100, 5, 0]);
    let next = story.view(|_| {}).next;
    assert!(next.contains("v1 also exceeds the thresholds"), "{next}");
}

#[test]
fn weight_that_overrules_a_suspicion_is_told_as_a_command() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(60, GOOD, GOOD);
    story.pass(8, [30, 0, 27], GOOD);
    story.command(Command::SetWeight(Share::whole_percent(10)));
    let last = story.sentences.last().unwrap();
    assert!(
        last.ends_with("v2 stays at 10%: requested by ann (because)"),
        "{last}"
    );
}

#[test]
fn commands_are_told_with_person_and_reason() {
    let mut story = Story::new("");
    for command in [
        Command::Promote,
        Command::SetWeight(Share::whole_percent(40)),
        Command::Pause,
        Command::Rollback { force: false },
        Command::Rollback { force: false },
        Command::Resume,
    ] {
        story.command(command);
    }
    let expected = "\
   0 begun: release of v2 started at 10% (stable: v1)
   0 command: ann promoted v2 (because)
   0 transition: v2 weight 10% -> 25%: requested by ann (because)
   0 command: ann set the weight of v2 to 40% (because)
   0 transition: v2 weight 25% -> 40%: requested by ann (because)
   0 command: ann paused v2 (because)
   0 command: ann rolled back v2 (because)
   0 transition: v2 rolled back from 40%: requested by ann (because)
   0 refused: `rollback` by ann refused: the release is already rolled back
   0 command: ann resumed v2 (because)";
    assert_eq!(lines(&story), expected);
}

#[test]
fn step_that_waits_for_a_person_is_told_with_who_approved_it() {
    let steps = "weight: 10, steps: [{ weight: 10, wait: person }, 50, 100]";
    let policy = text("canary").replace("weight: 10", steps);
    let mut story = Story::of(&format!("{policy}    degrade: {{}}\n"));
    story.pass(200, GOOD, GOOD);
    let early = story.view(|_| {});
    assert_eq!(early.held_by, ["approval"]);
    assert!(early.needs_person.is_empty(), "{:?}", early.needs_person);
    assert!(
        early.next.contains("and `ombre approve shop --reason WHY`"),
        "{}",
        early.next
    );
    story.pass(110, GOOD, GOOD);
    let late = story.view(|_| {});
    let needs = late.needs_person.join("\n");
    assert!(
        needs.contains("`ombre approve shop --if-weight 10 --reason WHY`"),
        "{needs}"
    );
    assert_eq!(
        late.next,
        "advance to 50% after approval with `ombre approve shop --reason WHY`"
    );
    story.command(Command::Approve);
    story.command(Command::Approve);
    story.pass(5, GOOD, GOOD);
    let last = story.sentences.split_off(story.sentences.len() - 4);
    let expected = "\
 301 alert: v2 is healthy at 10% and awaiting approval: run `ombre approve shop --if-weight 10 --reason WHY` to continue, or `ombre rollback shop --reason WHY` to abort
 310 command: ann approved the next step of v2 (because)
 310 refused: `approve` by ann refused: the next step is already approved, and starts once the analysis passes
 311 transition: v2 weight 10% -> 50%: none of 30000 requests to v2 failed, and none of 28100 timed requests took longer than 800ms";
    assert_eq!(last.join("\n").trim_start(), expected);
}

#[test]
fn blackout_is_told_with_its_end_and_its_reason() {
    let mut story = Story::new("    degrade: {}\n");
    story.blackout = Some(OverrideEntry {
        service: "*".to_owned(),
        field: "blackout".to_owned(),
        name: "*".to_owned(),
        value: json!({ "until": BEGUN.after(Millis::from_secs(3600)) }),
        actor: "bob".to_owned(),
        reason: "holidays".to_owned(),
        since: BEGUN,
    });
    story.pass(400, GOOD, GOOD);
    let view = story.view(|_| {});
    assert_eq!(view.held_by, ["closed"]);
    assert_eq!(
        view.next,
        "advance to 25% no earlier than 2026-01-01T01:00:00Z"
    );
    let text = &view.holds[0].text;
    assert!(
        text.contains("(bob: holidays)") && text.contains("before 2026-01-01T01:00:00Z"),
        "{text}"
    );
    story.command(Command::Promote);
    let last = story.sentences.last().unwrap();
    assert!(last.contains("rollouts are paused"), "{last}");
}
