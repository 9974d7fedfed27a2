//! Judgements over scripted ticks: when they come, and what leads to each assessment.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use ombre_plan::share::Share;

use super::*;
use crate::samples::{Counts, CoverageMerge, Gap};
use crate::settings::IdleStable;
use crate::triggers::Trigger;

const SPAN: TrialSpan = TrialSpan {
    since: Moment::from_unix_millis(0),
    base: Millis::from_secs(300),
    is_warmup: false,
};

fn ticks(requests: u64, errors: u64, slow: u64) -> Sample {
    Sample::fresh(Counts {
        requests,
        errors,
        timed: requests,
        slow,
        ..Counts::default()
    })
}

/// Feeds one sample pair a second from `from` and returns the last judgement and the first firing.
fn run(
    judge: &mut Judge,
    seconds: std::ops::Range<u64>,
    candidate: &Sample,
    stable: &Sample,
) -> (Option<Assessment>, Option<u64>) {
    let (mut last, mut fired) = (None, None);
    for second in seconds {
        let at = Moment::from_unix_millis(second * 1000);
        if let Some(judgement) = judge.observe(at, candidate.clone(), stable.clone(), SPAN) {
            last = Some(judgement.assessment);
            if matches!(judgement.assessment, Assessment::Fired(_)) {
                fired = fired.or(Some(second));
            }
        }
    }
    (last, fired)
}

#[test]
fn assessments_after_a_minute_of_steady_traffic() {
    let unknown = Sample::Unknown(Gap::Stale);
    let well = ticks(100, 0, 0);
    let cases = [
        (
            "well",
            well.clone(),
            well.clone(),
            Assessment::Quiet(Confidence::Clear),
        ),
        ("no traffic", Sample::Idle, well.clone(), Assessment::Idle),
        (
            "candidate unknown",
            unknown.clone(),
            well.clone(),
            Assessment::Unknown(Gap::Stale),
        ),
        (
            "stable unknown",
            ticks(100, 100, 0),
            unknown,
            Assessment::Unknown(Gap::Stale),
        ),
        (
            "errors",
            ticks(100, 5, 0),
            well.clone(),
            Assessment::Fired(Trigger::Sustained),
        ),
        (
            "slow",
            ticks(100, 0, 20),
            well.clone(),
            Assessment::Fired(Trigger::Sustained),
        ),
        (
            "all failed",
            ticks(100, 100, 0),
            well.clone(),
            Assessment::Fired(Trigger::Outage),
        ),
        (
            "both failed",
            ticks(100, 100, 0),
            ticks(100, 100, 0),
            Assessment::SharedFault(Trigger::Outage),
        ),
        (
            "both slow",
            ticks(100, 0, 20),
            ticks(100, 0, 20),
            Assessment::Quiet(Confidence::Clear),
        ),
        (
            "stable without traffic",
            ticks(100, 100, 0),
            Sample::Idle,
            Assessment::Fired(Trigger::Outage),
        ),
        (
            "a few requests",
            ticks(1, 0, 0),
            well,
            Assessment::Quiet(Confidence::Passing),
        ),
    ];
    for (name, candidate, stable, expected) in cases {
        let mut judge = Judge::new(Settings::all_triggers());
        let (last, _) = run(&mut judge, 1..62, &candidate, &stable);
        assert_eq!(last, Some(expected), "{name}");
    }
}

#[test]
fn outage_fires_at_the_second_tick() {
    let mut judge = Judge::new(Settings::all_triggers());
    let well = ticks(1000, 1, 5);
    assert_eq!(run(&mut judge, 1..100, &well, &well).1, None);
    let (_, fired) = run(&mut judge, 100..110, &ticks(1000, 1000, 0), &well);
    assert_eq!(fired, Some(101));
}

#[test]
fn early_check_finds_an_outage_before_its_second_tick_ends() {
    let well = ticks(1000, 0, 0);
    let unknown = Sample::Unknown(Gap::Missing);
    let cases = [
        (
            "it failed all the time",
            (1000, 1000),
            (250, 250),
            &well,
            250,
            true,
        ),
        (
            "from the middle of the tick, and half of the next",
            (1000, 500),
            (500, 500),
            &well,
            500,
            true,
        ),
        (
            "not for as long as two ticks",
            (1000, 500),
            (250, 250),
            &well,
            250,
            false,
        ),
        ("a longer tick", (1500, 750), (270, 270), &well, 270, true),
        ("retries", (1500, 750), (540, 540), &well, 270, false),
        ("most of both", (1000, 800), (250, 200), &well, 250, true),
        ("too few requests", (1000, 1000), (5, 5), &well, 250, false),
        (
            "it began within the tick before",
            (1000, 400),
            (900, 900),
            &well,
            900,
            true,
        ),
        ("over", (1000, 1000), (250, 100), &well, 250, false),
        (
            "the stable version fails too",
            (1000, 1000),
            (250, 250),
            &ticks(1000, 1000, 0),
            250,
            false,
        ),
        (
            "the stable version is unknown",
            (1000, 1000),
            (250, 250),
            &unknown,
            250,
            false,
        ),
    ];
    for (name, tick, since, stable, elapsed, seen) in cases {
        let mut judge = Judge::new(Settings::all_triggers());
        run(&mut judge, 1..100, &well, &well);
        let during = if matches!(stable, Sample::Unknown(_)) {
            &well
        } else {
            stable
        };
        run(&mut judge, 100..101, &ticks(tick.0, tick.1, 0), during);
        let at = Moment::from_unix_millis(100_000 + elapsed);
        let early = ticks(since.0, since.1, 0);
        let judgement = judge.check_outage_early(at, &early, stable, Millis::new(elapsed));
        let assessment = judgement.map(|judgement| judgement.assessment);
        let fired = Some(Assessment::Fired(Trigger::Outage));
        assert_eq!(assessment == fired, seen, "{name}: {assessment:?}");
    }
}

#[test]
fn fault_that_reaches_the_stable_version_a_moment_later_is_shared() {
    let well = ticks(1000, 0, 0);
    let all = ticks(1000, 1000, 0);
    // How many of the stable version's requests fail in the first tick of the fault; from then on all do.
    for failed in [0, 1, 100, 300, 500, 900, 1000] {
        let mut judge = Judge::new(Settings::all_triggers());
        run(&mut judge, 1..100, &well, &well);
        let first = run(&mut judge, 100..101, &all, &ticks(1000, failed, 0));
        let at = Moment::from_unix_millis(100_250);
        let since = ticks(250, 250, 0);
        let early = judge.check_outage_early(at, &since, &since, Millis::new(250));
        let later = run(&mut judge, 101..130, &all, &all);
        assert_eq!((first.1, early, later.1), (None, None, None), "{failed}");
    }
}

#[test]
fn unknown_ticks_neither_add_nor_reset() {
    let well = ticks(100, 0, 0);
    let bad = ticks(100, 5, 0);
    let mut judge = Judge::new(Settings::all_triggers());
    // Four breaches, a gap, one more breach: sustained at the fifth.
    assert_eq!(run(&mut judge, 1..21, &bad, &well).1, None);
    let gap = Sample::Unknown(Gap::Missing);
    assert_eq!(
        run(&mut judge, 21..30, &gap, &well),
        (Some(Assessment::Unknown(Gap::Missing)), None)
    );
    assert_eq!(run(&mut judge, 30..32, &bad, &well).1, Some(30));
}

#[test]
fn idle_stable_version_can_hold_the_move() {
    let mut settings = Settings::all_triggers();
    settings.guards.idle_stable = IdleStable::Hold;
    let mut judge = Judge::new(settings);
    let (last, fired) = run(&mut judge, 1..62, &ticks(100, 100, 0), &Sample::Idle);
    assert_eq!(
        (last, fired),
        (Some(Assessment::Held(Trigger::Outage)), None)
    );
}

#[test]
fn candidate_is_not_clear_while_envoys_do_not_report() {
    let mut merge = CoverageMerge::default();
    merge.add(&ticks(100, 0, 0), 90);
    merge.add(&Sample::Unknown(Gap::Missing), 10);
    let candidate = merge.close(Share::whole_percent(80));
    let mut judge = Judge::new(Settings::all_triggers());
    let (last, fired) = run(&mut judge, 1..62, &candidate, &ticks(100, 0, 0));
    assert_eq!(
        (last, fired),
        (Some(Assessment::Quiet(Confidence::Passing)), None)
    );
}

#[test]
fn forgotten_evidence_does_not_count() {
    let mut judge = Judge::new(Settings::all_triggers());
    let well = ticks(100, 0, 0);
    run(&mut judge, 1..62, &ticks(100, 100, 0), &well);
    judge.forget();
    assert_eq!(
        run(&mut judge, 62..63, &well, &well).0,
        Some(Assessment::Quiet(Confidence::Passing))
    );
}

#[test]
fn judgements_serialize_as_json() {
    let mut judge = Judge::new(Settings::all_triggers());
    let at = Moment::from_unix_millis(1000);
    let judgement = judge
        .observe(at, ticks(100, 5, 0), ticks(100, 0, 0), SPAN)
        .unwrap();
    let json = serde_json::to_value(&judgement).unwrap();
    assert_eq!(json["candidate"]["errors"], 5);
    assert_eq!(json["assessment"], "breached");
}

#[test]
fn slow_breach_must_outlast_its_window_unless_plain() {
    let well = ticks(5, 0, 0);
    // At five requests a second the window is 60 s. One slow request in 25 is 4 %: certainly more than
    // the limit of 1 %, but at first not certainly more than 1.5 %. One in ten is plain at once.
    for (name, every, earliest) in [("not plain", 5, 50), ("plain", 2, 25)] {
        let mut judge = Judge::new(Settings::all_triggers());
        run(&mut judge, 1..401, &well, &well);
        let fired = (401..700).find(|second| {
            let slow = u64::from(second % every == 0);
            let span = *second..*second + 1;
            run(&mut judge, span, &ticks(5, 0, slow), &well).1.is_some()
        });
        let fired = fired.unwrap() - 400;
        assert!(
            (earliest..earliest + 45).contains(&fired),
            "{name}: {fired} s"
        );
    }
}
