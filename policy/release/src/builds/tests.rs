use ombre_plan::share::Share;

use super::*;
use crate::machine::{MovePolicy, Pause, Phase};
use crate::settings::Settings;

/// Runs steps such as `a reserve 7`: the pipeline, its command, the build. Returns the slots, or the last refusal.
fn run(script: &str) -> String {
    let slot = |name: &str| Slot {
        name: name.to_owned(),
        cluster: name.to_owned(),
        build: None,
    };
    let mut slots = Slots::new(slot("blue"), slot("green"));
    let (mut release, mut now) = (None::<Release>, Moment::default());
    for step in script.split(", ") {
        let words = Vec::from_iter(step.split(' '));
        let build = words.get(2).map(|build| (*build).to_owned());
        let command = match words[..] {
            ["home"] => {
                slots = slots.with_rules(Some("blue".to_owned()), None);
                continue;
            }
            ["revert"] => {
                slots = slots.reverted(now);
                continue;
            }
            ["expire"] => {
                now = now.after(RESERVATION);
                continue;
            }
            [end] => {
                let rules = MovePolicy {
                    serial: slots.serial(),
                    ..MovePolicy::new(&Settings::default(), Vec::new(), Millis::ZERO)
                };
                let ended = release.insert(Release::begin(&rules, now));
                if end == "fail" {
                    ended.keep_failed_back(Pause {
                        actor: String::new(),
                        reason: String::new(),
                        since: now,
                    });
                } else {
                    ended.phase = Phase::Stable { share: Share::FULL };
                    ended.promoted = true;
                }
                slots = slots.promoted(ended, now).unwrap_or(slots);
                continue;
            }
            [_, "reserve", ..] => BuildCommand::Reserve { build },
            [_, "undo"] => BuildCommand::Undo,
            _ => BuildCommand::Release {
                build: build.unwrap(),
                slot: step.split_once(" on ").map(|(_, slot)| slot.to_owned()),
            },
        };
        let request = BuildRequest {
            command,
            owner: words[0].to_owned(),
            retry: step.ends_with("retry"),
            force: step.ends_with("force"),
        };
        match slots.after(&request, release.as_ref(), now) {
            Ok(next) => slots = next.unwrap_or(slots),
            Err(refusal) => return format!("{step}: {refusal:?}"),
        }
    }
    let builds = slots
        .builds(release.as_ref())
        .map(|build| format!("{} {:?}", build.id, build.state));
    format!(
        "{} [{}] {:?}",
        slots.stable.name,
        Vec::from_iter(builds).join(", "),
        slots.usage
    )
}

#[test]
fn commands_move_the_slots() {
    for (script, expected) in [
        ("a reserve, a release 1", "blue [1 Running] Candidate"),
        ("a release 1, promote", "green [1 Promoted] Previous"),
        (
            "a release 1, b release 1, b reserve 1",
            "blue [1 Running] Candidate",
        ),
        (
            "a release 1, promote, a reserve 1, a release 1 retry",
            "green [1 Promoted] Previous",
        ),
        (
            "a release 1, fail, a reserve, a release 1",
            "blue [1 Failed] Free",
        ),
        (
            "a release 1, fail, a release 1 retry",
            "blue [1 Running] Candidate",
        ),
        (
            "a release 1, fail, a release 2, promote, a release 1",
            "green [2 Promoted, 1 Failed] Previous",
        ),
        (
            "a release 1, promote, a undo, a release 1",
            "blue [1 Undone] Free",
        ),
        (
            "a release 1, promote, a release 2 on blue",
            "green [2 Running, 1 Promoted]",
        ),
        ("a reserve 1, b release 1", "blue [1 Running]"),
        (
            "a reserve, expire, b reserve, b release 2",
            "blue [2 Running]",
        ),
        (
            "a reserve, b reserve 2 force, b release 2",
            "blue [2 Running]",
        ),
    ] {
        assert!(
            run(script).starts_with(expected),
            "{script}: {}",
            run(script)
        );
    }
}

#[test]
fn slot_has_one_owner() {
    for (script, expected) in [
        ("a reserve, b reserve", "b reserve: Reserved"),
        ("a reserve 1, a reserve 2", "a reserve 2: Reserved"),
        ("a reserve, expire, b release 2", "b release 2: Reserved"),
        (
            "a reserve, expire, b reserve, a release 1",
            "a release 1: Reserved",
        ),
        ("a release 1, a reserve", "a reserve: Running"),
        (
            "a release 1, b release 2 force",
            "b release 2 force: Running",
        ),
        (
            "a release 1, fail, a release 1 retry, b reserve",
            "b reserve: Running",
        ),
        (
            "a release 1, promote, b release 2",
            "b release 2: NotDeployed",
        ),
        (
            "a release 1, fail, a release 2, fail, a release 1 retry",
            "a release 1 retry: NotDeployed",
        ),
        (
            "a release 1, promote, b release 2 on green",
            "b release 2 on green: OtherSlot",
        ),
        (
            "a release 1, promote, b reserve, a undo",
            "a undo: NoPrevious",
        ),
        (
            "a release 1, promote, a undo, a reserve, b undo",
            "b undo: NoPrevious",
        ),
    ] {
        assert!(
            run(script).starts_with(expected),
            "{script}: {}",
            run(script)
        );
    }
}

#[test]
fn promoted_build_returns_home_and_never_fails_there() {
    for (script, expected) in [
        ("a release 1", "green [1 Promoted] Previous"),
        ("a release 1 on green", "green [1 Promoted] Previous"),
        ("a reserve 1", "green [1 Promoted] Reserved"),
        (
            "a reserve 1, a release 1, b reserve 1",
            "green [1 Promoted] Candidate",
        ),
        (
            "a reserve 1, a release 1, promote, a reserve 1",
            "blue [1 Promoted] Free",
        ),
        (
            "a reserve 1, a release 1, fail, a reserve 1",
            "green [1 Promoted] Reserved",
        ),
        (
            "a reserve 1, a release 1, promote, revert",
            "green [1 Promoted] Free",
        ),
        (
            "a reserve 1, a release 1, promote, a release 2",
            "a release 2: NotDeployed",
        ),
        (
            "a reserve 1, a release 1, promote, a undo",
            "a undo: NoPrevious",
        ),
        ("a undo, a undo", "green [1 Promoted] Previous"),
        ("a undo, revert", "green [1 Promoted] Previous"),
    ] {
        for start in [
            "home, a release 1, promote",
            "a release 1, home, promote",
            "a release 1, promote, home",
        ] {
            let found = run(&format!("{start}, {script}"));
            assert!(found.starts_with(expected), "{start}, {script}: {found}");
        }
    }
}

#[test]
fn cut_or_malformed_notes_are_left_out() {
    let whole = "shop green 17 3 7f3a;cart blue 0 1 ;";
    let read = |text| String::from_iter(SlotNote::parse_all(text).map(|note| note.to_string()));
    for end in 0..=whole.len() {
        let (cut, _) = whole.split_at(end);
        assert_eq!(read(cut), cut.trim_end_matches(|it| it != ';'));
    }
    assert_eq!(read(";a;a b -1 2 ;a b 1 2 `c`;"), "a b 1 2 ;");
}
