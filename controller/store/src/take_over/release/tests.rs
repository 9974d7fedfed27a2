use ombre_release::duration::Moment;
use ombre_release::machine::ResumeTo;
use serde_json::json;

use super::*;

/// A state as it was stored, in this phase.
fn stored(phase: &Value) -> String {
    json!({
        "phase": phase, "target": 100, "turn": 7, "trips": [3], "paused": null, "locked": 4,
        "shared_fault": null, "unknown": 5, "unknown_told": true,
        "unconfirmed": { "since": 6, "told": true }, "observe_until": null,
    })
    .to_string()
}

#[test]
fn every_phase_keeps_its_share_and_course() {
    let fail_back = |cause: &Value| json!({ "share": 13, "course": "settled", "since": 1, "deadline": 2, "extended": true, "cause": cause });
    let trigger = json!({ "trigger": "outage" });
    let cases = [
        (
            "policys_weight",
            json!({ "phase": "stable", "share": 13 }),
            12.5,
            MovedBy::Policy,
        ),
        (
            "other_share",
            json!({ "phase": "stable", "share": 25 }),
            25.0,
            MovedBy::Evidence,
        ),
        (
            "suspect",
            json!({ "phase": "suspect", "share": 5, "course": "climbing", "since": 1, "quiet": null, "asked": true }),
            5.0,
            MovedBy::Evidence,
        ),
        (
            "freezing_by_evidence",
            json!({ "phase": "freezing", "fail_back": fail_back(&trigger) }),
            12.5,
            MovedBy::Evidence,
        ),
        (
            "draining_by_command",
            json!({ "phase": "draining", "fail_back": fail_back(&json!("operator")), "freeze_seq": 9 }),
            12.5,
            MovedBy::Command,
        ),
        (
            "failed_back",
            json!({ "phase": "failed_back", "since": 1, "until": 2, "cause": trigger }),
            0.0,
            MovedBy::Evidence,
        ),
        (
            "verifying",
            json!({ "phase": "verifying", "since": 1, "asked": false }),
            0.0,
            MovedBy::Evidence,
        ),
        (
            "ramping",
            json!({ "phase": "ramping", "share": 50, "since": 1, "asked": false }),
            50.0,
            MovedBy::Evidence,
        ),
        (
            "aborted",
            json!({ "phase": "aborted", "share": 13, "course": "climbing", "since": 1, "reason": "drain_timeout" }),
            12.5,
            MovedBy::Evidence,
        ),
    ];
    let weight = Share::percent(12.5).unwrap();
    for (name, phase, share, moved_by) in cases {
        let release = release(&stored(&phase), weight).unwrap();
        assert_eq!(
            release.phase.share(),
            Share::percent(share).unwrap(),
            "{name}"
        );
        assert_eq!(release.moved_by, moved_by, "{name}");
        assert_eq!(release.weight, weight, "{name}");
        if let Phase::Suspect { resume_to, .. } | Phase::Aborted { resume_to, .. } = release.phase {
            assert_eq!(resume_to, ResumeTo::Ramping, "{name}");
        }
        assert_eq!(release.decision_id.get(), 7);
        assert_eq!(release.trips, [Moment::from_unix_millis(3)]);
        assert!(release.unknown_alerted);
        assert!(release.unconfirmed.unwrap().alerted);
        assert_eq!(release.pending_edit, None);
    }
}

#[test]
fn texts_of_people_are_not_renamed() {
    let mut state: Value =
        serde_json::from_str(&stored(&json!({ "phase": "stable", "share": 1 }))).unwrap();
    let reason = r#""turn": "told", "turn":1, "cause":"operator""#;
    state["paused"] = json!({ "actor": "ann", "reason": reason, "since": 1 });
    let release = release(&state.to_string(), Share::ZERO).unwrap();
    assert_eq!(release.paused.unwrap().reason, reason);
}
