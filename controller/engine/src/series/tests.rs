use ombre_release::fleet::ReleaseSamples;
use ombre_release::samples::{Bin, Counts, Gap, Sample};
use serde_json::json;

use super::*;
use crate::testing::{BEGUN, Story};

/// A recorder that got the same samples for 20 minutes.
fn recorded(candidate: Sample, stable: Sample) -> SeriesRecorder {
    let story = Story::new("    degrade: {}\n");
    let of_shop = ReleaseSamples {
        candidate,
        stable,
        critical: BTreeMap::new(),
    };
    let samples = Tick {
        releases: [("shop".to_owned(), of_shop)].into(),
        ..Tick::default()
    };
    let recorder = SeriesRecorder::default();
    for second in 1..=1201 {
        recorder.add(
            &story.fleet,
            &samples,
            BEGUN.after(Millis::from_secs(second)),
        );
    }
    recorder
}

#[test]
fn minute_adds_up_its_ticks_and_unknown_is_not_zero() {
    let latency = [(
        Bin {
            lower: 0,
            width: 100_000,
        },
        10,
    )]
    .into_iter()
    .collect();
    let counts = Counts {
        requests: 10,
        errors: 1,
        timed: 10,
        latency,
        ..Counts::default()
    };
    let recorder = recorded(Sample::Counted(counts), Sample::Unknown(Gap::Missing));
    let rows = recorder.recorded.lock().unwritten.clone();
    assert_eq!((rows.len(), rows[0].at), (20, BEGUN.after(MINUTE)));
    let point = json!(Point::decode(&rows[0].point));
    let expected = json!({ "version": "v2", "observed_ms": 60_000, "requests": 600, "errors": 60,
        "p50_ms": 50.0, "p95_ms": 95.0, "p99_ms": 99.0 });
    assert_eq!(point["candidate"], expected);
    assert_eq!(point["stable"]["observed_ms"], 0);
    let (recent, limits) = recorder.recent("shop");
    assert_eq!((recent.len(), limits.latency_ms), (180, Some(800)));
}

#[test]
fn release_without_requests_has_no_points() {
    let recorder = recorded(Sample::Idle, Sample::Idle);
    assert!(recorder.recorded.lock().unwritten.is_empty());
    assert!(recorder.recent("shop").0.is_empty());
}

#[test]
fn points_outlast_their_release() {
    let counts = Counts {
        requests: 10,
        ..Counts::default()
    };
    let recorder = recorded(Sample::Counted(counts), Sample::Idle);
    for (second, is_kept) in [(1300, true), (2200, false)] {
        recorder.add(
            &Fleet::default(),
            &Tick::default(),
            BEGUN.after(Millis::from_secs(second)),
        );
        assert_eq!(!recorder.recent("shop").0.is_empty(), is_kept);
    }
}
