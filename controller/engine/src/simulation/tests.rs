use ombre_delivery::testing::{compiled_of, text};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Circumstances, ReleaseSamples, Tick};
use ombre_release::machine::{
    Command, CommandRequest, DecisionId, Event, Expected, Jitter, Outside,
};
use serde_json::json;

use super::*;
use crate::recording::Input;

fn simulation(degrade: &str) -> Simulation {
    let text = format!("{}    degrade: {degrade}\n", text("canary"));
    Simulation::new(&compiled_of(&text).policy)
}

/// A tick with so many requests of both versions. So many of the candidate's failed, and each took `millis`.
fn tick(second: u64, (requests, errors): (u64, u64), millis: u64) -> Line {
    let sample = |errors: u64| {
        let slow = if millis >= 800 { requests } else { 0 };
        let latency = json!([[[millis * 1000, 0], requests]]);
        json!({ "counted": { "requests": requests, "errors": errors, "timed": requests, "slow": slow, "latency": latency } })
    };
    let samples = json!({ "candidate": sample(errors), "stable": sample(0) });
    let samples: ReleaseSamples = serde_json::from_value(samples).unwrap();
    Line {
        at: Moment::from_unix_millis(second * 1000),
        input: Input::Tick(Box::new(Tick {
            interval: Millis::from_secs(1),
            releases: [("shop".to_owned(), samples)].into(),
            ..Tick::default()
        })),
    }
}

fn lines(simulation: &mut Simulation, line: Line) -> Vec<String> {
    let events = simulation.take(line);
    events.iter().map(ToString::to_string).collect()
}

#[test]
fn versions_are_told_apart_by_their_score() {
    for (name, counts, millis, score, degrades) in [
        (
            "healthy",
            (1200, 24),
            600,
            "score 0.72, threshold 0.75",
            false,
        ),
        (
            "degraded",
            (800, 32),
            950,
            "score 0.88, threshold 0.75",
            true,
        ),
    ] {
        let mut simulation = simulation("{ sustained: { enabled: false } }");
        let mut all = Vec::new();
        for second in 1..60 {
            all.extend(lines(&mut simulation, tick(second, counts, millis)));
        }
        // At first the candidate may be slow, and has no score.
        let is_scored = all.iter().any(|line| line.contains(score));
        assert!(is_scored, "{name}: {all:?}");
        let fired = all.iter().any(|line| line.contains("FIRED by score"));
        assert_eq!(fired, degrades, "{name}: {all:?}");
    }
}

#[test]
fn outage_is_shown_with_its_trigger_and_moves() {
    let mut simulation = simulation("{}");
    assert!(lines(&mut simulation, tick(1, (100, 0), 10))[0].contains("quiet"));
    let first = lines(&mut simulation, tick(2, (100, 100), 10));
    assert!(
        !first.iter().any(|line| line.contains("FIRED")),
        "{first:?}"
    );
    let second = lines(&mut simulation, tick(3, (100, 100), 10));
    assert!(second[0].contains("FIRED by outage"), "{second:?}");
    let moved = "MOVES ramping 10% -> failed_back 0%";
    assert!(second[1].ends_with(moved), "{second:?}");
}

#[test]
fn fail_back_ends_as_recorded_or_at_once() {
    let log = "{ sync_log: { apply_url: \"http://v1\" } }";
    let moves = |lines: Vec<String>| lines.iter().filter(|line| line.contains("MOVES")).count();
    let mut without_end = simulation(log);
    lines(&mut without_end, tick(1, (100, 100), 10));
    let all = lines(&mut without_end, tick(2, (100, 100), 10));
    assert_eq!(moves(all), 4, "freezing, draining, preparing, failed back");

    let event = |second: u64, event| {
        let at = Moment::from_unix_millis(second * 1000);
        Line {
            at,
            input: Input::Event {
                service: "shop".to_owned(),
                event,
                circumstances: Circumstances {
                    now: at,
                    jitter: Jitter::new(0.0),
                    confirmed: None,
                    unseen: 0,
                    outside: Outside::default(),
                },
            },
        }
    };
    let mut simulation = simulation(log);
    let decision_id: DecisionId = serde_json::from_value(json!(2)).unwrap();
    let frozen = event(
        5,
        Event::Frozen {
            decision_id,
            freeze_seq: 7,
        },
    );
    let drained = event(
        6,
        Event::Drained {
            decision_id,
            applied_seq: 7,
        },
    );
    let prepared = event(
        7,
        Event::Prepared {
            decision_id: serde_json::from_value(json!(3)).unwrap(),
        },
    );
    simulation.expect(&drained);
    simulation.expect(&prepared);
    lines(&mut simulation, tick(1, (100, 100), 10));
    assert_eq!(moves(lines(&mut simulation, tick(2, (100, 100), 10))), 1);
    assert_eq!(moves(lines(&mut simulation, frozen)), 1);
    assert_eq!(moves(lines(&mut simulation, drained)), 1);
    assert_eq!(moves(lines(&mut simulation, prepared)), 1);
    let resume = |command| {
        let (actor, reason) = ("ann".to_owned(), "because".to_owned());
        Event::Command(CommandRequest {
            command,
            actor,
            reason,
            expected: Expected::default(),
            gate: None,
            key: None,
        })
    };
    let weight = Command::SetWeight(Share::FULL);
    assert_eq!(moves(lines(&mut simulation, event(8, resume(weight)))), 1);
}

#[test]
fn sample_in_a_recording_of_0_7_0_is_read_as_a_sample() {
    let rows = json!({ "candidate": [], "stable": [] });
    let outcomes = json!({ "shop": rows, "shop sampled": rows, "shop client errors": rows });
    let line = json!({ "at": 1000, "tick": { "outcomes": outcomes } });
    let Input::Tick(tick) = serde_json::from_value::<Line>(line).unwrap().input else {
        panic!("no tick");
    };
    for of_kind in [tick.outcomes, tick.sampled, tick.statuses] {
        assert_eq!(Vec::from_iter(of_kind.keys()), ["shop"]);
    }
}
