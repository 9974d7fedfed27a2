//! Scripted walks through the phases. `properties` checks what must be true of every walk.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

mod gate;
#[cfg(not(target_arch = "wasm32"))]
mod properties;
mod restart;
mod step_hold;

use ombre_plan::share::Share;

use super::*;
use crate::breaker::Circuit;
use crate::duration::{Millis, Moment};
use crate::judge::{Assessment, Confidence, Recent};
use crate::samples::{Gap, Sum};
use crate::settings::{Settings, SyncLog};
use crate::triggers::Trigger;

const CLEAR: Assessment = Assessment::Quiet(Confidence::Clear);
const PASSING: Assessment = Assessment::Quiet(Confidence::Passing);
const FIRED: Assessment = Assessment::Fired(Trigger::Outage);
const UNKNOWN: Assessment = Assessment::Unknown(Gap::Stale);

fn percent(share: u8) -> Share {
    Share::whole_percent(share)
}

fn at(secs: u64) -> Moment {
    Moment::from_unix_millis(1_000_000_000 + secs * 1000)
}

fn policy(sync_log: bool) -> MovePolicy {
    let settings = Settings {
        sync_log: sync_log.then(|| SyncLog {
            apply_url: "http://v1/apply".to_owned(),
        }),
        ..Settings::all_triggers()
    };
    let steps = [1, 5, 10, 25, 50, 100].map(percent).to_vec();
    MovePolicy::new(&settings, steps, Millis::from_secs(300))
}

/// The same rules for a candidate that starts with this share.
fn starting(sync_log: bool, share: u8) -> MovePolicy {
    MovePolicy {
        weight: percent(share),
        ..policy(sync_log)
    }
}

/// A release that takes one event after the other, with the actions of the last one.
struct Walk {
    release: Release,
    policy: MovePolicy,
    actions: Vec<Action>,
    circuits: Circuits,
    recent: Recent,
    unseen: usize,
    outside: Outside,
}

/// What a version did in ten seconds.
fn did(requests: u64, errors: u64) -> Sum {
    Sum {
        requests,
        errors,
        timed: requests,
        observed: Millis::from_secs(10),
        ..Sum::default()
    }
}

/// Both versions have traffic, and the stable one serves.
fn served() -> Recent {
    Recent {
        candidate: did(1000, 0),
        stable: did(1000, 0),
        newest_candidate: did(200, 0),
        newest_stable: did(200, 0),
        stable_lately: did(1000, 0),
        stable_before: None,
        step: None,
    }
}

impl Walk {
    fn new(sync_log: bool, share: u8) -> Self {
        Self {
            release: Release::begin(&starting(sync_log, share), at(0)),
            policy: starting(sync_log, share),
            actions: Vec::new(),
            circuits: Circuits::default(),
            recent: served(),
            unseen: 0,
            outside: Outside::default(),
        }
    }

    fn event(&mut self, secs: u64, event: Event) -> &mut Self {
        let context = Context {
            policy: &self.policy,
            now: at(secs),
            jitter: Jitter::new(0.0),
            confirmed: None,
            circuits: self.circuits,
            recent: self.recent,
            unseen: self.unseen,
            outside: self.outside,
        };
        (self.release, self.actions) = step(&self.release, &event, &context, Evidence::default());
        self
    }

    fn judged(&mut self, secs: u64, assessment: Assessment) -> &mut Self {
        let permit = Permit::Granted;
        self.event(secs, Event::Judged { assessment, permit })
    }

    fn command(&mut self, secs: u64, command: Command) -> &mut Self {
        self.event(
            secs,
            Event::Command(CommandRequest {
                command,
                actor: "ann".to_owned(),
                reason: "because".to_owned(),
                expected: Expected::default(),
                gate: None,
                key: None,
            }),
        )
    }

    fn frozen(&mut self, secs: u64, freeze_seq: u64) -> &mut Self {
        let decision_id = self.release.decision_id;
        self.event(
            secs,
            Event::Frozen {
                decision_id,
                freeze_seq,
            },
        )
    }

    fn drained(&mut self, secs: u64, applied_seq: u64) -> &mut Self {
        let decision_id = self.release.decision_id;
        self.event(
            secs,
            Event::Drained {
                decision_id,
                applied_seq,
            },
        )
    }

    fn prepared(&mut self, secs: u64) -> &mut Self {
        let decision_id = self.release.decision_id;
        self.event(secs, Event::Prepared { decision_id })
    }

    fn name(&self) -> PhaseName {
        self.release.phase.name()
    }

    fn share(&self) -> u8 {
        self.release.phase.share().as_percent() as u8
    }

    fn alerts(&self) -> Vec<Alert> {
        let alert = |action: &Action| match action {
            Action::Alert(alert) => Some(*alert),
            _ => None,
        };
        self.actions.iter().filter_map(alert).collect()
    }

    fn refusal(&self) -> Option<CommandRefusal> {
        self.actions.iter().find_map(|action| match action {
            Action::Refuse(refusal) => Some(*refusal),
            _ => None,
        })
    }

    fn published(&self) -> Option<ReleaseDecision> {
        self.actions.iter().find_map(|action| match action {
            Action::Publish(decision) => Some(*decision),
            _ => None,
        })
    }
}

#[test]
fn ramp_takes_every_step_and_ends_stable() {
    let mut walk = Walk::new(false, 1);
    let mut shares = vec![walk.share()];
    let mut now = 0;
    while walk.name() == PhaseName::Ramping && now < 10_000 {
        now += 5;
        walk.judged(now, CLEAR);
        if shares.last() != Some(&walk.share()) {
            shares.push(walk.share());
            assert_eq!(
                walk.published().map(|d| d.share.as_percent() as u8),
                Some(walk.share())
            );
        }
    }
    assert_eq!(shares, [1, 5, 10, 25, 50, 100]);
    assert_eq!((walk.name(), now), (PhaseName::Stable, 6 * 300));
}

#[test]
fn step_needs_its_hold_and_clear_evidence() {
    let mut walk = Walk::new(false, 5);
    for (secs, assessment) in [
        (299, CLEAR),
        (300, PASSING),
        (301, Assessment::Idle),
        (302, UNKNOWN),
    ] {
        assert_eq!(walk.judged(secs, assessment).share(), 5, "{assessment:?}");
    }
    assert_eq!(walk.judged(303, CLEAR).share(), 10);
}

#[test]
fn undecided_step_alerts_once_and_continues_when_clear() {
    let mut walk = Walk::new(false, 5);
    assert_eq!(walk.judged(1799, PASSING).alerts(), []);
    assert_eq!(walk.judged(1800, PASSING).alerts(), [Alert::Undecided]);
    assert_eq!(walk.judged(1805, PASSING).alerts(), []);
    assert_eq!(walk.judged(1810, CLEAR).share(), 10);
}

#[test]
fn suspicion_does_not_begin_the_time_of_a_step_anew() {
    let mut walk = Walk::new(false, 5);
    walk.judged(1500, Assessment::Breached);
    walk.judged(1510, PASSING);
    assert_eq!(walk.judged(1541, PASSING).name(), PhaseName::Ramping);
    assert_eq!(walk.judged(1799, PASSING).alerts(), []);
    assert_eq!(walk.judged(1800, PASSING).alerts(), [Alert::Undecided]);
    walk.judged(1900, Assessment::Breached);
    walk.judged(1910, PASSING);
    assert_eq!(walk.judged(1941, PASSING).alerts(), [], "asked once");
}

#[test]
fn trip_without_a_sync_log_switches_at_once() {
    let mut walk = Walk::new(false, 100);
    walk.judged(10, FIRED);
    assert_eq!(walk.name(), PhaseName::FailedBack);
    let decision = walk.published().unwrap();
    assert!(decision.degraded && decision.frozen.is_none() && decision.share == Share::ZERO);
}

#[test]
fn fail_back_freezes_drains_switches_and_ramps_again() {
    let mut walk = Walk::new(true, 100);
    walk.judged(10, Assessment::Breached);
    assert_eq!((walk.name(), walk.published()), (PhaseName::Suspect, None));
    walk.judged(15, FIRED);
    assert_eq!(walk.name(), PhaseName::Freezing);
    let turn = walk.release.phase.fail_back().unwrap().turn;
    let frozen = walk.published().unwrap().frozen;
    assert_eq!(frozen, Some(Frozen::Leased(turn)));
    walk.frozen(17, 42);
    let start = Action::StartDrain {
        decision_id: walk.release.decision_id,
        freeze_seq: 42,
    };
    assert!(walk.actions.contains(&start));
    assert_eq!(
        walk.drained(18, 41).name(),
        PhaseName::Draining,
        "one entry is missing"
    );
    assert_eq!(walk.drained(19, 42).name(), PhaseName::Preparing);
    let frozen = walk.published().unwrap().frozen;
    assert_eq!(frozen, Some(Frozen::Prepared(turn)));
    assert_eq!(walk.prepared(19).name(), PhaseName::FailedBack);
    assert_eq!(
        walk.judged(318, Assessment::Idle).name(),
        PhaseName::FailedBack
    );
    assert_eq!(walk.judged(319, UNKNOWN).name(), PhaseName::FailedBack);
    assert_eq!(
        walk.judged(320, Assessment::Idle).name(),
        PhaseName::Verifying
    );
    assert!(walk.actions.contains(&Action::ForgetEvidence));
    assert_eq!(
        walk.judged(379, PASSING).name(),
        PhaseName::Verifying,
        "held for a minute"
    );
    assert_eq!(
        walk.judged(380, Assessment::Idle).name(),
        PhaseName::Verifying,
        "no request verified it"
    );
    assert_eq!(walk.judged(381, PASSING).name(), PhaseName::Ramping);
    assert_eq!(walk.share(), 1);
}

#[test]
fn late_fail_back_is_aborted_and_unfrozen() {
    let mut freezing = Walk::new(true, 50);
    freezing.judged(10, FIRED).event(39, Event::Clock);
    assert_eq!(freezing.name(), PhaseName::Freezing);
    freezing.event(40, Event::Clock);
    assert_eq!(
        freezing.alerts(),
        [Alert::Aborted(AbortReason::FreezeTimeout)]
    );
    let decision = freezing.published().unwrap();
    assert!(decision.frozen.is_none() && !decision.degraded);
    assert_eq!(decision.share, Share::whole_percent(50));

    let mut draining = Walk::new(true, 50);
    draining
        .judged(10, FIRED)
        .frozen(12, 7)
        .event(40, Event::Clock);
    assert_eq!(
        draining.alerts(),
        [Alert::Aborted(AbortReason::DrainTimeout)]
    );
    assert!(
        matches!(draining.actions[0], Action::StopDrain { .. }),
        "stopped before unfrozen"
    );

    let mut failing = Walk::new(true, 50);
    failing.judged(10, FIRED).frozen(12, 7);
    let decision_id = failing.release.decision_id;
    failing.event(13, Event::DrainFailed { decision_id });
    assert_eq!(failing.alerts(), [Alert::Aborted(AbortReason::DrainFailed)]);
    assert_eq!(
        failing.judged(900, FIRED).name(),
        PhaseName::Aborted,
        "a person decides"
    );
    assert_eq!(
        failing.command(901, Command::Resume).name(),
        PhaseName::Ramping
    );
}

#[test]
fn events_of_an_older_decision_are_ignored() {
    let mut walk = Walk::new(true, 100);
    walk.judged(10, FIRED);
    let old = walk.release.decision_id;
    walk.event(40, Event::Clock)
        .command(50, Command::Rollback { force: false });
    assert_eq!(walk.name(), PhaseName::Freezing);
    walk.event(
        51,
        Event::Frozen {
            decision_id: old,
            freeze_seq: 3,
        },
    );
    assert_eq!(walk.name(), PhaseName::Freezing);
    walk.frozen(52, 5).event(
        53,
        Event::Drained {
            decision_id: old,
            applied_seq: 9,
        },
    );
    assert_eq!(walk.name(), PhaseName::Draining);
}

#[test]
fn cool_down_doubles_and_third_trip_locks() {
    let mut walk = Walk::new(false, 100);
    let mut now = 10;
    let mut cooldowns = Vec::new();
    for _ in 0..3 {
        walk.judged(now, FIRED);
        let Phase::FailedBack { since, until, .. } = walk.release.phase else {
            panic!("{:?}", walk.release.phase);
        };
        cooldowns.push(until.since(since).get() / 1000);
        now += cooldowns.last().unwrap();
        if walk.release.locked.is_none() {
            walk.judged(now, Assessment::Idle);
            assert_eq!(walk.name(), PhaseName::Verifying);
        }
    }
    assert_eq!(cooldowns, [300, 600, 1200]);
    assert_eq!(
        walk.judged(now + 9000, Assessment::Idle).name(),
        PhaseName::FailedBack
    );
    for command in [Command::Promote, Command::Resume] {
        let refusal = walk.command(now + 9001, command).refusal();
        assert_eq!(refusal, Some(CommandRefusal::Locked), "{command:?}");
    }
    walk.command(now + 9002, Command::Unlock);
    assert_eq!(
        walk.judged(now + 9003, Assessment::Idle).name(),
        PhaseName::Verifying
    );
}

#[test]
fn cool_down_is_capped_and_jitter_only_adds() {
    let mut walk = Walk::new(false, 100);
    walk.policy.guards.trips_per_day = 99;
    let event = Event::Judged {
        assessment: FIRED,
        permit: Permit::Granted,
    };
    for (trips, jitter, expected) in [
        (1, 0.0, 600),
        (3, 0.0, 2400),
        (4, 0.0, 3600),
        (70, 0.0, 3600),
        (70, 1.0, 4320),
        (0, 0.5, 330),
    ] {
        walk.release.trips = vec![at(0); trips];
        let context = Context {
            policy: &walk.policy,
            now: at(10),
            jitter: Jitter::new(jitter),
            confirmed: None,
            circuits: Circuits::default(),
            recent: served(),
            unseen: 0,
            outside: Outside::default(),
        };
        let (after, _) = step(&walk.release, &event, &context, Evidence::default());
        let Phase::FailedBack { since, until, .. } = after.phase else {
            panic!("{:?}", after.phase);
        };
        assert_eq!(
            until.since(since),
            Millis::from_secs(expected),
            "{trips}, {jitter}"
        );
    }
}

#[test]
fn trips_older_than_a_day_do_not_count() {
    let mut walk = Walk::new(false, 100);
    walk.release.trips = vec![at(0), at(1)];
    walk.judged(86_402, FIRED);
    assert_eq!((walk.release.locked, walk.release.trips.len()), (None, 1));
}

#[test]
fn pause_and_restart_hold_the_ramp_and_keep_the_guard() {
    let score = Assessment::Fired(Trigger::Score);
    let unguard = Command::Unguard(Millis::from_secs(60));
    let command = |command| {
        Event::Command(CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        })
    };
    for (name, hold, assessment, moves) in [
        ("paused, outage", command(Command::Pause), FIRED, true),
        ("paused, score", command(Command::Pause), score, true),
        ("restarted, outage", Event::Restarted, FIRED, true),
        ("restarted, score", Event::Restarted, score, false),
        ("unguarded, outage", command(unguard), FIRED, false),
    ] {
        let mut walk = Walk::new(false, 5);
        walk.event(292, hold.clone()).judged(301, assessment);
        let expected = match moves {
            true => (PhaseName::FailedBack, 0),
            false => (PhaseName::Suspect, 5),
        };
        assert_eq!((walk.name(), walk.share()), expected, "{name}");
        let mut walk = Walk::new(false, 5);
        walk.event(290, hold).judged(301, CLEAR);
        assert_eq!(walk.share(), 5, "{name}: the ramp waits");
    }
    let mut walk = Walk::new(false, 5);
    walk.event(290, Event::Restarted).judged(299, score);
    assert_eq!((walk.name(), walk.alerts()), (PhaseName::Suspect, vec![]));
    assert_eq!(walk.judged(300, score).name(), PhaseName::FailedBack);
    let mut walk = Walk::new(false, 5);
    walk.command(1, unguard);
    assert_eq!(walk.alerts(), [Alert::Unguarded]);
    assert_eq!(
        walk.judged(62, FIRED).name(),
        PhaseName::FailedBack,
        "it ends by itself"
    );
    let mut walk = Walk::new(false, 5);
    let week = Command::Unguard(Millis::from_secs(604_800));
    assert_eq!(
        walk.command(1, week).refusal(),
        Some(CommandRefusal::TooLong)
    );
}

#[test]
fn many_faults_at_once_hold_weak_evidence() {
    let mut walk = Walk::new(false, 5);
    let permit = Permit::PanicHold;
    walk.event(
        10,
        Event::Judged {
            assessment: FIRED,
            permit,
        },
    );
    assert_eq!(walk.name(), PhaseName::Suspect);
    assert_eq!(walk.judged(11, FIRED).name(), PhaseName::FailedBack);
}

#[test]
fn shared_fault_alerts_once_and_moves_nothing() {
    let mut walk = Walk::new(true, 50);
    let shared = Assessment::SharedFault(Trigger::Sustained);
    assert_eq!(
        walk.judged(10, shared).alerts(),
        [Alert::SharedFault(Trigger::Sustained)]
    );
    assert_eq!(walk.judged(15, shared).alerts(), []);
    assert_eq!((walk.name(), walk.share()), (PhaseName::Suspect, 50));
    walk.judged(20, CLEAR).judged(50, CLEAR);
    assert_eq!(
        (walk.name(), walk.release.shared_fault),
        (PhaseName::Ramping, None)
    );
}

#[test]
fn open_breaker_of_the_stable_version_stops_fail_backs() {
    for (circuit, phase, alert) in [
        (Circuit::Closed, PhaseName::FailedBack, None),
        (Circuit::HalfOpen, PhaseName::FailedBack, None),
        (
            Circuit::Open,
            PhaseName::Suspect,
            Some(Alert::SharedFault(Trigger::Outage)),
        ),
    ] {
        let mut walk = Walk::new(false, 10);
        walk.circuits.stable = circuit;
        walk.judged(1, FIRED);
        assert_eq!(walk.name(), phase, "{circuit:?}");
        assert_eq!(walk.alerts().first().copied(), alert, "{circuit:?}");
        walk.command(2, Command::Rollback { force: true });
        walk.circuits.stable = Circuit::Closed;
        walk.judged(3, FIRED);
        assert_eq!(
            walk.name(),
            PhaseName::FailedBack,
            "a person may, and later it does"
        );
    }
}

#[test]
fn ramp_waits_for_the_breaker_of_the_candidate() {
    for (circuit, first, next) in [
        (Circuit::Closed, 1, 5),
        (Circuit::HalfOpen, 1, 1),
        (Circuit::Open, 0, 0),
    ] {
        let mut walk = Walk::new(false, 10);
        walk.judged(1, FIRED).judged(1000, CLEAR);
        assert_eq!(walk.name(), PhaseName::Verifying);
        walk.circuits.candidate = circuit;
        let mut by_hand = Walk {
            release: walk.release.clone(),
            policy: walk.policy.clone(),
            actions: Vec::new(),
            ..walk
        };
        walk.judged(2000, CLEAR);
        assert_eq!(walk.share(), first, "{circuit:?}");
        walk.judged(3000, CLEAR);
        assert_eq!(walk.share(), next, "{circuit:?}");
        by_hand.command(2000, Command::Promote);
        assert_eq!(by_hand.share(), first, "{circuit:?}");
        by_hand.command(2001, Command::Promote);
        assert_eq!(by_hand.share(), next, "{circuit:?}");
        let refused = (first == next).then_some(CommandRefusal::Breaker);
        assert_eq!(by_hand.refusal(), refused, "{circuit:?}");
        let offers = |refusal: CommandRefusal| refusal.to_string().contains("ombre set-weight");
        assert!(refused.is_none_or(offers), "waiting alone ends nothing");
        by_hand.command(2002, Command::SetWeight(percent(50)));
        assert_eq!(by_hand.share(), 50, "a person overrules it");
    }
}

#[test]
fn unknown_evidence_alerts_after_a_minute() {
    let mut walk = Walk::new(false, 5);
    assert_eq!(walk.judged(10, UNKNOWN).alerts(), []);
    assert_eq!(walk.judged(70, UNKNOWN).alerts(), [Alert::EvidenceUnknown]);
    assert_eq!(walk.judged(75, UNKNOWN).alerts(), []);
    assert_eq!(walk.judged(80, Assessment::Idle).release.unknown, None);
}

#[test]
fn rollback_by_command_stays_until_resumed() {
    let mut walk = Walk::new(false, 50);
    walk.command(10, Command::Rollback { force: false });
    assert_eq!(
        walk.judged(9000, Assessment::Idle).name(),
        PhaseName::FailedBack
    );
    assert!(walk.release.trips.is_empty(), "not automation's trip");
    walk.command(9001, Command::Resume);
    assert_eq!(
        walk.judged(9002, Assessment::Idle).name(),
        PhaseName::Verifying
    );
}

#[test]
fn forced_rollback_alerts_about_undrained_writes() {
    let mut walk = Walk::new(true, 50);
    walk.judged(10, FIRED).frozen(11, 9);
    // It is this person's now, and stays where it ends.
    let taken_over = walk.command(12, Command::Rollback { force: false });
    assert_eq!(taken_over.refusal(), None);
    assert!(taken_over.release.paused.is_some());
    assert_eq!(taken_over.name(), PhaseName::Draining);
    walk.command(13, Command::Rollback { force: true });
    assert_eq!(
        (walk.name(), walk.alerts()),
        (PhaseName::FailedBack, vec![Alert::ForcedSwitch])
    );
    assert!(matches!(walk.actions[0], Action::StopDrain { .. }));
}

#[test]
fn weight_by_command_is_kept_until_promoted() {
    let set = |share| Command::SetWeight(percent(share));
    let mut walk = Walk::new(false, 50);
    assert_eq!(walk.command(1, set(20)).share(), 20);
    walk.judged(5000, CLEAR);
    assert_eq!(
        (walk.name(), walk.share()),
        (PhaseName::Stable, 20),
        "it stays"
    );
    walk.command(5001, Command::Promote);
    assert_eq!((walk.name(), walk.share()), (PhaseName::Ramping, 25));

    let mut synced = Walk::new(true, 50);
    assert_eq!(
        synced.command(1, set(20)).refusal(),
        Some(CommandRefusal::NeedsDrain)
    );
    assert_eq!(synced.command(2, set(60)).share(), 60);
}

#[test]
fn ramp_after_a_fail_back_ends_at_the_share_before_it() {
    let mut walk = Walk::new(false, 20);
    walk.command(0, Command::SetWeight(percent(20)))
        .judged(10, FIRED);
    walk.judged(310, Assessment::Idle).judged(370, PASSING);
    let mut shares = vec![walk.share()];
    for now in (375..5000).step_by(5) {
        walk.judged(now, CLEAR);
        if shares.last() != Some(&walk.share()) {
            shares.push(walk.share());
        }
    }
    assert_eq!(
        (shares, walk.name()),
        (vec![1, 5, 10, 20], PhaseName::Stable)
    );
}

#[test]
fn switch_that_is_not_prepared_in_time_is_aborted() {
    let mut walk = Walk::new(true, 50);
    walk.judged(10, FIRED).frozen(12, 7).drained(39, 7);
    assert_eq!(walk.event(58, Event::Clock).name(), PhaseName::Preparing);
    let aborted = [Alert::Aborted(AbortReason::PrepareTimeout)];
    assert_eq!(walk.event(59, Event::Clock).alerts(), aborted);
    assert!(walk.published().unwrap().frozen.is_none());

    let mut late = Walk::new(true, 50);
    late.judged(10, FIRED).frozen(12, 7).drained(40, 7);
    assert_eq!(
        late.name(),
        PhaseName::Aborted,
        "the leases may have lapsed"
    );
}

#[test]
fn envoy_without_the_end_of_a_fail_back_raises_an_alert() {
    for confirms in [true, false] {
        let mut walk = Walk::new(true, 50);
        walk.judged(10, FIRED).frozen(12, 7).drained(13, 7);
        if confirms {
            walk.prepared(14);
        } else {
            walk.event(33, Event::Clock);
        }
        let mut alerts = |secs, share: u8| {
            let context = Context {
                policy: &walk.policy,
                now: at(secs),
                jitter: Jitter::new(0.0),
                confirmed: Some(percent(share)),
                circuits: walk.circuits,
                recent: served(),
                unseen: 0,
                outside: Outside::default(),
            };
            (walk.release, walk.actions) =
                step(&walk.release, &Event::Clock, &context, Evidence::default());
            walk.alerts()
        };
        let end = if confirms { 14 } else { 33 };
        assert_eq!(alerts(end + 9, 99), [], "{confirms}");
        assert_eq!(alerts(end + 10, 99), [Alert::Unconfirmed], "{confirms}");
        assert_eq!(alerts(end + 11, 99), [], "{confirms}");
        assert_eq!(alerts(end + 12, 100), [], "{confirms}");
        assert_eq!(alerts(99, 99), [], "other decisions do not count");
    }
}

#[test]
fn restart_resumes_a_fail_back_and_extends_nothing() {
    let mut walk = Walk::new(true, 50);
    walk.judged(10, FIRED)
        .frozen(12, 7)
        .event(20, Event::Restarted);
    let decision_id = walk.release.decision_id;
    let expected = [
        Action::Publish(walk.release.decision()),
        Action::StartDrain {
            decision_id,
            freeze_seq: 7,
        },
    ];
    assert_eq!(walk.actions, expected);
    let mut drained = Walk::new(true, 50);
    drained.release = walk.release.clone();
    walk.event(39, Event::Clock);
    assert_eq!(walk.name(), PhaseName::Draining);
    assert_eq!(walk.event(40, Event::Clock).name(), PhaseName::Aborted);

    drained.drained(38, 7).event(50, Event::Restarted);
    assert_eq!(drained.event(59, Event::Clock).name(), PhaseName::Preparing);
    assert_eq!(drained.event(60, Event::Clock).name(), PhaseName::Aborted);
}

#[test]
fn fail_back_of_an_earlier_release_of_ombre_is_read() {
    let mut walk = Walk::new(true, 50);
    walk.judged(10, FIRED).frozen(12, 7);
    let mut stored = serde_json::to_value(&walk.release).unwrap();
    let fail_back = stored["phase"]["fail_back"].as_object_mut().unwrap();
    fail_back.remove("turn");
    fail_back.insert("extended".to_owned(), false.into());
    let read: Release = serde_json::from_value(stored).unwrap();
    assert_eq!(read.phase.name(), PhaseName::Draining);
}

#[test]
fn releases_survive_the_store() {
    let mut walk = Walk::new(true, 50);
    walk.command(1, Command::Pause)
        .command(2, Command::Resume)
        .judged(10, FIRED)
        .frozen(12, 7);
    let json = serde_json::to_string(&walk.release).unwrap();
    assert!(json.contains(r#""phase":"draining""#), "{json}");
    assert_eq!(
        serde_json::from_str::<Release>(&json).unwrap(),
        walk.release
    );
}

#[test]
fn ramp_waits_until_enough_envoys_run_a_step() {
    let clear = Event::Judged {
        assessment: Assessment::Quiet(Confidence::Clear),
        permit: Permit::Granted,
    };
    let mut policy = policy(false);
    policy.quorum = Some(RolloutQuorum {
        least: percent(90),
        timeout: Millis::from_secs(30),
    });
    let begun = Release::begin(&starting(false, 5), at(0));
    let at_time = |release: &Release, secs, confirmed| {
        let context = Context {
            policy: &policy,
            now: at(secs),
            jitter: Jitter::new(0.0),
            confirmed,
            circuits: Circuits::default(),
            recent: served(),
            unseen: 0,
            outside: Outside::default(),
        };
        step(release, &clear, &context, Evidence::default())
    };
    for (case, confirmed, share) in [
        ("all", Some(Share::FULL), 10),
        ("just enough", Some(percent(90)), 10),
        ("too few", Some(percent(89)), 5),
        ("no Envoy at all", None, 5),
    ] {
        let (after, _) = at_time(&begun, 301, confirmed);
        assert_eq!(after.phase.share(), percent(share), "{case}");
    }
    let (waits, actions) = at_time(&begun, 301, Some(percent(50)));
    assert!(!actions.contains(&Action::Alert(Alert::Unconfirmed)));
    let (waits, actions) = at_time(&waits, 331, Some(percent(50)));
    assert_eq!(actions, [Action::Alert(Alert::Unconfirmed)]);
    let (waits, actions) = at_time(&waits, 332, Some(percent(50)));
    assert_eq!(actions, []);
    let (goes_on, _) = at_time(&waits, 333, Some(percent(95)));
    assert_eq!(goes_on.unconfirmed, None);
    assert_eq!(goes_on.phase.share(), percent(10));
}

#[test]
fn command_for_another_state_is_refused() {
    let promote = |phase, share: u8| {
        Event::Command(CommandRequest {
            command: Command::Promote,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected {
                phase: Some(phase),
                share: Some(percent(share)),
                is_unfailed: false,
            },
            gate: None,
            key: None,
        })
    };
    let mut walk = Walk::new(false, 5);
    walk.event(1, promote(PhaseName::Ramping, 5));
    assert_eq!((walk.refusal(), walk.share()), (None, 10));
    walk.event(1, promote(PhaseName::Ramping, 5));
    let changed = CommandRefusal::Changed {
        phase: PhaseName::Ramping,
        share: percent(10),
    };
    assert_eq!((walk.refusal(), walk.share()), (Some(changed), 10));
}

#[test]
fn person_may_promote_a_suspect_that_is_quiet() {
    let mut walk = Walk::new(false, 5);
    walk.judged(10, Assessment::Breached);
    let refused = walk.command(11, Command::Promote).refusal();
    assert_eq!(refused, Some(CommandRefusal::Suspect));
    walk.judged(15, PASSING).command(16, Command::Promote);
    assert_eq!((walk.refusal(), walk.share()), (None, 10));
}

#[test]
fn ramp_waits_while_an_envoy_is_not_seen() {
    let mut walk = Walk::new(false, 5);
    walk.unseen = 1;
    assert_eq!(walk.judged(301, CLEAR).share(), 5);
    walk.unseen = 0;
    assert_eq!(walk.judged(302, CLEAR).share(), 10);
}

#[test]
fn without_a_verification_channel_the_first_step_is_the_proof() {
    for (ramp, expected) in [
        (Ramp::Automatic, (PhaseName::Ramping, 1)),
        (Ramp::Manual, (PhaseName::FailedBack, 0)),
    ] {
        let mut walk = Walk::new(false, 50);
        walk.policy.has_verification = false;
        walk.policy.ramp = ramp;
        walk.judged(10, FIRED).judged(311, Assessment::Idle);
        assert_eq!((walk.name(), walk.share()), expected, "{ramp:?}");
        walk.command(312, Command::Promote);
        assert_ne!(walk.name(), PhaseName::Verifying, "{ramp:?}");
        let mut repaired = Walk::new(false, 50);
        repaired.policy.has_verification = false;
        repaired.judged(10, FIRED).command(60, Command::Promote);
        assert_eq!(repaired.share(), 1, "{ramp:?}");
        let forgets = repaired.actions.contains(&Action::ForgetEvidence);
        assert!(forgets, "{ramp:?}: the fault would fail it back again");
    }
}
