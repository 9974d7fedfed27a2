//! Restarts after the clock was set back.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;

/// The time of the earlier run, by a clock that was two hours ahead.
const THEN: u64 = 7200;

fn until(walk: &Walk) -> Option<Moment> {
    match &walk.release.phase {
        Phase::FailedBack { until, .. } => Some(*until),
        phase => phase.fail_back().map(|fail_back| fail_back.deadline),
    }
}

#[test]
fn fail_back_ends_in_time_after_two_restarts() {
    for drains in [false, true] {
        let mut walk = Walk::new(true, 50);
        walk.judged(THEN, FIRED);
        if drains {
            walk.frozen(THEN + 2, 7);
        }
        walk.event(100, Event::Restarted);
        assert_eq!(until(&walk), Some(at(130)), "{drains}");
        walk.event(20, Event::Restarted);
        assert_eq!(until(&walk), Some(at(50)), "{drains}");
        walk.event(45, Event::Restarted);
        assert_eq!(until(&walk), Some(at(50)), "{drains}");
        assert_eq!(walk.event(50, Event::Clock).name(), PhaseName::Aborted);
    }
}

#[test]
fn cool_down_is_neither_shortened_nor_endless() {
    for (restart, expected) in [
        // The clock is far back: the whole cool-down again.
        (100, 400),
        // The clock is within the cool-down: its end stays.
        (THEN + 100, THEN + 300),
        (THEN + 900, THEN + 300),
    ] {
        let mut walk = Walk::new(false, 50);
        walk.judged(THEN, FIRED);
        walk.event(restart, Event::Restarted);
        assert_eq!(until(&walk), Some(at(expected)), "{restart}");
    }
}

#[test]
fn stored_times_in_the_future_count_as_now() {
    let mut walk = Walk::new(false, 50);
    walk.judged(THEN, FIRED);
    walk.command(THEN + 1, Command::Pause);
    walk.command(THEN + 2, Command::Promote);
    walk.event(100, Event::Restarted);
    assert_eq!(walk.release.trips, [at(100)]);
    assert_eq!(walk.release.paused.as_ref().unwrap().since, at(100));
    assert!(matches!(
        walk.release.phase,
        Phase::Verifying { since, .. } if since == at(100)
    ));
    for assessment in [Assessment::Breached, CLEAR] {
        let mut walk = Walk::new(false, 50);
        walk.judged(THEN, assessment)
            .judged(THEN, Assessment::Breached);
        walk.judged(THEN + 1, CLEAR);
        walk.event(100, Event::Restarted);
        assert!(matches!(
            walk.release.phase,
            Phase::Suspect { since, quiet: Some(quiet), .. } if since == at(100) && quiet == since
        ));
        walk.judged(131, CLEAR);
        assert_eq!(walk.name(), PhaseName::Ramping);
    }
}

#[test]
fn acquittal_from_the_future_covers_only_its_own_fail_back() {
    for (acquitted, expected) in [(THEN + 10, true), (THEN - 10, false)] {
        let mut walk = Walk::new(false, 50);
        walk.judged(THEN, FIRED);
        walk.release.acquitted = Some(at(acquitted));
        walk.event(100, Event::Restarted);
        assert_eq!(walk.release.is_acquitted(), expected, "{acquitted}");
        assert!(walk.release.acquitted <= Some(at(100)), "{acquitted}");
    }
}

#[test]
fn restart_without_a_clock_change_keeps_all_times() {
    let mut walk = Walk::new(false, 50);
    walk.judged(10, FIRED);
    let before = walk.release.clone();
    walk.event(11, Event::Restarted);
    walk.release.observe_until = None;
    assert_eq!(walk.release, before);
}
