//! The status of a release in every phase and with every hold, compared with `golden.txt`. `OMBRE_BLESS=1` writes it again:
//! read the difference before you commit it.

use std::fs;

use ombre_engine::testing::{BEGUN, Story};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::machine::{
    AbortReason, Cause, Command, FailBack, HostStatus, MissingHosts, Origin, PendingEdit, Phase,
    Release, ResumeTo, StableFailed, StepTime, Turn, Unconfirmed,
};
use ombre_release::ppm::Ppm;
use ombre_release::triggers::Trigger;
use serde_json::{Value, from_value, json};

use super::{needs_person, overview, service};

const GOLDEN: &str = "src/cli/status/golden.txt";
const NOW: Moment = BEGUN.after(Millis::from_secs(90));
const SHARE: Share = Share::whole_percent(20);

/// Puts a release into a state.
type Change = fn(&mut Release);

fn fail_back() -> FailBack {
    FailBack {
        share: SHARE,
        resume_to: ResumeTo::Ramping,
        since: NOW,
        deadline: NOW.after(Millis::from_secs(30)),
        turn: Turn::default(),
        cause: Cause::Trigger(Trigger::Outage),
    }
}

fn phases() -> Vec<(&'static str, Phase)> {
    let (since, resume_to) = (NOW, ResumeTo::Ramping);
    let cause = Cause::Trigger(Trigger::Outage);
    let origin = Origin {
        share: SHARE,
        first: None,
        resume_to,
        failure_rate: Ppm::new(100_000),
        slow_rate: Ppm::new(0),
    };
    let suspect = |asked| Phase::Suspect {
        share: SHARE,
        resume_to,
        since,
        quiet: None,
        asked,
    };
    vec![
        ("stable", Phase::Stable { share: SHARE }),
        ("stable, done", Phase::Stable { share: Share::FULL }),
        ("suspect", suspect(false)),
        ("suspect for long", suspect(true)),
        (
            "probing",
            Phase::Probing {
                share: Share::whole_percent(10),
                before: SHARE,
                resume_to,
                since,
                cause,
            },
        ),
        (
            "freezing",
            Phase::Freezing {
                fail_back: fail_back(),
            },
        ),
        (
            "draining",
            Phase::Draining {
                fail_back: fail_back(),
                freeze_seq: 7,
            },
        ),
        (
            "preparing",
            Phase::Preparing {
                fail_back: fail_back(),
                until: NOW.after(Millis::from_secs(20)),
            },
        ),
        (
            "rolled back",
            Phase::FailedBack {
                since,
                until: NOW.after(Millis::from_secs(283)),
                cause,
                origin: None,
                tried: None,
            },
        ),
        (
            "lowering",
            Phase::Lowering {
                share: Share::whole_percent(10),
                since,
                cause,
                origin,
            },
        ),
        (
            "returning",
            Phase::Returning {
                share: Share::whole_percent(5),
                since,
                failed_back: BEGUN,
                cause,
                origin,
                until: NOW.after(Millis::from_secs(283)),
            },
        ),
        (
            "verifying",
            Phase::Verifying {
                shadow: Share::ZERO,
                since,
                asked: false,
            },
        ),
        (
            "ramping",
            Phase::Ramping {
                share: SHARE,
                since,
            },
        ),
        (
            "aborted",
            Phase::Aborted {
                share: SHARE,
                resume_to,
                since,
                reason: AbortReason::FreezeTimeout,
            },
        ),
    ]
}

/// Each hold that the state of a release alone can cause.
const HELD: [(&str, Change); 11] = [
    ("locked", |release| release.locked = Some(NOW)),
    ("observing", |release| {
        release.observe_until = Some(NOW.after(Millis::from_secs(60)));
    }),
    ("shared fault", |release| release.shared_fault = Some(NOW)),
    ("unknown evidence", |release| {
        release.unknown = Some(NOW);
        release.unknown_alerted = true;
    }),
    ("too few Envoys", |release| {
        release.unconfirmed = Some(Unconfirmed {
            since: NOW,
            alerted: true,
        });
    }),
    ("pending edit", |release| {
        release.pending_edit = Some(PendingEdit {
            weight: Share::whole_percent(25),
            since: NOW,
            in_time: false,
        });
    }),
    ("no guard", |release| {
        release.unguarded_until = Some(NOW.after(Millis::from_secs(3600)));
    }),
    ("stable version failed", |release| {
        release.stable_failed = Some(StableFailed {
            since: NOW,
            failure_rate: Ppm::new(500_000),
            pause: Millis::from_secs(300),
        });
    }),
    ("unseen Envoys", |release| release.unknown = Some(NOW)),
    ("no host", |release| {
        let status = HostStatus::NoHealthyHost;
        release.reach.missing = Some(MissingHosts { status, since: NOW });
    }),
    ("nothing", |_| {}),
];

/// The status of a release in this state, and with `in_full` also that of the service alone.
fn shown(story: &Story, change: impl FnOnce(&mut Release), in_full: bool) -> String {
    let detail = story.detail(change);
    let view = &detail.release;
    let rest = 100.0 - view.share.as_percent();
    let traffic = json!([
        { "version": "v1", "share": rest, "by": ["default"] },
        { "version": "v2", "share": view.share, "by": ["rollout"] },
    ]);
    let of_policy =
        json!({ "name": "shop", "file": "", "versions": [], "traffic": traffic, "overrides": [] });
    let needs = view
        .needs_person
        .iter()
        .map(|text| json!({ "text": format!("shop: {text}") }));
    let status = json!({
        "version": "", "started_at": "", "uptime_seconds": 0, "envoys": [], "ready": true,
        "notes": [], "refused_files": [], "controllers": [],
        "needs_person": needs.collect::<Vec<Value>>(),
        "policy": { "files": [], "revision": 0, "loaded_at": "", "routes": 1, "services": [of_policy], "warnings": [] },
    });
    let all = json!({ "has_begun": true, "services": [view], "clusters": [], "sources": [], "unseen": [] });
    let line = overview::text(
        &from_value(status).unwrap(),
        &from_value(all).unwrap(),
        false,
        NOW,
    );
    let traffic: Vec<_> = from_value(traffic).unwrap();
    let release = service::Report {
        release: from_value(json!(detail)).unwrap(),
        service: "shop",
        traffic: Some(&traffic),
        needs_person: view.needs_person.clone(),
        ..service::Report::default()
    };
    match in_full {
        true => format!("{line}\n\n{}", service::text(&release, false, NOW)),
        false => line,
    }
}

#[test]
fn every_phase_and_hold_is_shown_as_in_the_golden_file() {
    let mut story = Story::new("    degrade: {}\n    verification: open\n");
    story.pass(90, [2, 0, 0], [8, 0, 0]);
    let mut text = String::new();
    let mut add = |name: &str, shown: String| {
        text += &format!("==== {name}\n{shown}\n\n");
    };
    for (name, phase) in phases() {
        add(name, shown(&story, |release| release.phase = phase, false));
    }
    for (name, hold) in HELD {
        let by = story.view(hold).held_by;
        assert!(name == "nothing" || by.contains(&name), "{name}: {by:?}");
        add(
            &format!("held by {name}"),
            shown(&story, hold, name == "pending edit"),
        );
    }
    let locked = |release: &mut Release| {
        let (since, asked) = (NOW, false);
        release.phase = Phase::Verifying {
            since,
            asked,
            shadow: Share::ZERO,
        };
        release.locked = Some(NOW);
    };
    add("verifying, locked", shown(&story, locked, false));
    let long = |release: &mut Release| {
        let (share, since, asked) = (SHARE, BEGUN, true);
        release.phase = Phase::Ramping { share, since };
        release.step = Some(StepTime { since, asked });
    };
    add("ramping for long", shown(&story, long, false));
    story.command(Command::Pause);
    add("held by paused", shown(&story, |_| {}, true));
    let shadow = |release: &mut Release| {
        let (since, asked, shadow) = (NOW, false, Share::whole_percent(20));
        release.phase = Phase::Verifying {
            since,
            asked,
            shadow,
        };
        (release.waits, release.untried, release.paused) = (true, true, None);
    };
    add("in the shadow", shown(&story, shadow, false));
    let holds = story.all_holds().into_iter();
    let holds = holds.map(|hold| format!("{}: {}", hold.by, hold.text));
    add("what each hold says", holds.collect::<Vec<_>>().join("\n"));
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(GOLDEN);
    if std::env::var_os("OMBRE_BLESS").is_some() {
        fs::write(&path, &text).unwrap();
    }
    assert_eq!(text, fs::read_to_string(&path).unwrap_or_default());
}

#[test]
fn service_shows_what_needs_a_person_for_it() {
    let found = |about: Option<&str>, text: &str| json!({ "about": about, "text": text });
    let controller = json!({ "needs_person": [
        found(None, "the disk is full"),
        found(Some("shop"), "shop: v2 failed back too often"),
        found(Some("shop"), "shop: v2 has 10% of the users and got none of 900 requests"),
        found(Some("shop-eu"), "shop-eu: v2 failed back too often"),
        found(Some("shop.yaml"), "shop.yaml:3: services[0]: refused"),
        found(Some("other.yaml"), "warning: other.yaml:3: services[0]"),
        found(Some("edge-1"), "edge-1 has been behind for 30s"),
    ] });
    let all: Vec<_> = from_value(controller["needs_person"].clone()).unwrap();
    let expected = [
        "the disk is full",
        "v2 failed back too often",
        "v2 has 10% of the users and got none of 900 requests",
        "shop.yaml:3: services[0]: refused",
    ];
    assert_eq!(needs_person(&all, "shop", Some("shop.yaml")), expected);
}

#[test]
fn every_hold_says_what_it_means() {
    for hold in Story::new("    degrade: {}\n").all_holds() {
        assert_ne!(hold.text, hold.by, "it has no sentence");
    }
}

#[test]
fn shared_fault_needs_attention_while_it_lasts() {
    let mut story = Story::new("    degrade: {}\n");
    story.pass(90, [20, 20, 0], [80, 80, 0]);
    let text = shown(&story, |_| {}, false);
    let line =
        "  shop: v2 and v1 are both failing, so a rollback would not help: look for a shared cause";
    assert!(
        text.starts_with("needs attention:") && text.contains(line),
        "{text}"
    );
}
