//! Steps that wait for a person or for their time.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::calendar::{Blackout, Calendar};

/// A release at 10 %, after which a person is asked.
fn waiting() -> Walk {
    let mut walk = Walk::new(false, 10);
    walk.policy.approved_steps = vec![percent(10)];
    walk
}

#[test]
fn step_waits_for_a_person_who_is_called_once() {
    let mut walk = waiting();
    assert_eq!(walk.judged(299, CLEAR).alerts(), []);
    assert_eq!(walk.judged(300, CLEAR).alerts(), [Alert::NeedsApproval]);
    assert_eq!(walk.judged(9000, PASSING).alerts(), [], "not undecided");
    assert_eq!(walk.judged(9005, CLEAR).alerts(), []);
    assert_eq!(walk.share(), 10);
    walk.command(9010, Command::Approve);
    assert_eq!((walk.refusal(), walk.share()), (None, 10));
    let approved = walk.release.approval.approved.clone().unwrap();
    assert_eq!((&*approved.actor, &*approved.reason), ("ann", "because"));
    let twice = walk.command(9011, Command::Approve).refusal();
    assert_eq!(twice, Some(CommandRefusal::Approved));
    assert_eq!(walk.judged(9015, PASSING).share(), 10, "evidence decides");
    assert_eq!(walk.judged(9020, CLEAR).share(), 25);
    let late = walk.command(9021, Command::Approve).refusal();
    assert_eq!(late, Some(CommandRefusal::NothingToApprove));
}

#[test]
fn step_can_be_approved_early() {
    let mut walk = waiting();
    walk.command(10, Command::Approve);
    assert_eq!(walk.judged(300, CLEAR).share(), 25);
    assert_eq!(walk.alerts(), []);
}

#[test]
fn promotion_is_an_approval_and_more() {
    let mut walk = waiting();
    assert_eq!(walk.command(10, Command::Promote).share(), 25);
}

#[test]
fn waiting_step_is_guarded_and_asks_again_after_a_fail_back() {
    let mut walk = waiting();
    walk.policy.has_verification = false;
    walk.judged(300, CLEAR).command(301, Command::Approve);
    assert_eq!(walk.judged(302, FIRED).name(), PhaseName::FailedBack);
    let mut now = 602;
    while walk.share() < 10 {
        now += 5;
        walk.judged(now, CLEAR);
    }
    assert_eq!(
        walk.judged(now + 300, CLEAR).alerts(),
        [Alert::NeedsApproval]
    );
    assert_eq!(walk.judged(now + 305, CLEAR).share(), 10);
}

#[test]
fn restart_keeps_what_a_step_waits_for() {
    for is_approved in [false, true] {
        let mut walk = waiting();
        walk.judged(300, CLEAR);
        if is_approved {
            walk.command(301, Command::Approve);
        }
        let stored = serde_json::to_string(&walk.release).unwrap();
        walk.release = serde_json::from_str(&stored).unwrap();
        walk.event(310, Event::Restarted);
        assert_eq!(walk.judged(371, CLEAR).alerts(), [], "{is_approved}");
        let share = if is_approved { 25 } else { 10 };
        assert_eq!(walk.judged(600, CLEAR).share(), share, "{is_approved}");
    }
}

#[test]
fn ramp_ends_at_its_last_step() {
    let mut walk = Walk::new(false, 1);
    walk.policy.steps = [1, 5, 10].map(percent).into();
    for secs in 1..400 {
        walk.judged(secs * 5, CLEAR);
    }
    assert_eq!((walk.name(), walk.share()), (PhaseName::Stable, 10));
    let refusal = walk.command(2001, Command::Promote).refusal();
    assert_eq!(refusal, Some(CommandRefusal::RampEnd));
    // The policy has more steps now.
    walk.policy.steps = [1, 5, 10, 50].map(percent).into();
    walk.event(2002, Event::Clock);
    assert_eq!(walk.name(), PhaseName::Ramping);
    assert_eq!(walk.judged(2302, CLEAR).share(), 50);
    assert_eq!(walk.judged(2602, CLEAR).name(), PhaseName::Stable);
    assert_eq!(walk.judged(9000, FIRED).name(), PhaseName::FailedBack);
}

#[test]
fn nothing_goes_forward_in_a_blackout_and_fail_backs_do() {
    let mut by_policy = Walk::new(false, 10);
    by_policy.policy.calendar = Calendar {
        windows: Vec::new(),
        blackouts: vec![Blackout {
            from: at(0),
            until: at(5000),
            reason: "holidays".to_owned(),
        }],
    };
    let mut by_person = Walk::new(false, 10);
    by_person.outside.blackout = true;
    for (name, mut walk) in [("policy", by_policy), ("person", by_person)] {
        walk.policy.has_verification = false;
        assert_eq!(walk.judged(4000, CLEAR).share(), 10, "{name}");
        assert_eq!(walk.judged(4005, PASSING).alerts(), [], "{name}");
        let refusal = walk.command(4010, Command::Promote).refusal();
        assert_eq!(refusal, Some(CommandRefusal::Closed), "{name}");
        walk.policy.weight = percent(20);
        let refusal = walk.command(4010, Command::FollowPolicy).refusal();
        assert_eq!(refusal, Some(CommandRefusal::Closed), "{name}");
        assert_eq!(walk.judged(4020, FIRED).share(), 0, "{name}");
        assert_eq!(walk.judged(4900, CLEAR).share(), 0, "{name}");
        walk.outside.blackout = false;
        assert_eq!(walk.judged(5000, CLEAR).share(), 1, "{name}");
        walk.outside.blackout = true;
        // A person who gives a share knows what the blackout is for.
        let given = walk.command(5001, Command::SetWeight(percent(30))).share();
        assert_eq!(given, 30, "{name}");
    }
}

#[test]
fn edited_weight_waits_for_the_end_of_a_blackout() {
    let mut walk = Walk::new(false, 10);
    walk.policy.ramp = Ramp::Manual;
    walk.event(1, Event::Clock);
    walk.outside.blackout = true;
    for (name, weight, share, is_pending) in [("raised", 20, 10, true), ("lowered", 5, 5, false)] {
        walk.policy.weight = percent(weight);
        walk.event(10, Event::Edited).event(11, Event::Clock);
        let pending = walk.release.pending_edit.is_some();
        assert_eq!((walk.share(), pending), (share, is_pending), "{name}");
    }
    walk.policy.weight = percent(40);
    walk.event(20, Event::Edited);
    walk.outside.blackout = false;
    walk.event(21, Event::Clock);
    assert_eq!((walk.share(), walk.release.pending_edit), (40, None));
    assert_eq!(walk.release.moved_by, MovedBy::Policy);
}

#[test]
fn ramp_stops_at_the_last_step_that_has_ready_pods() {
    for (capacity, share) in [(0, 1), (4, 1), (5, 5), (49, 25), (100, 100)] {
        let mut walk = Walk::new(false, 1);
        walk.outside.capacity = Some(percent(capacity));
        for now in (5..=1800).step_by(5) {
            walk.judged(now, CLEAR);
        }
        assert_eq!(walk.share(), share, "capacity {capacity}");
    }
}
