//! What must be true of every walk, with Envoys that lag behind, lose the controller, and count leases by clocks
//! of their own.

use ombre_plan::decisions::{DecisionTable, Freeze, FreezeEnd, ServiceDecision};
use ombre_plan::document::Revision;
use ombre_plan::turns::Turns;
use proptest::prelude::*;

use super::gate::gate;
use super::*;

const ENVOYS: usize = 3;

/// What a walk may do next.
#[derive(Debug, Clone)]
enum Move {
    Judge(Assessment, Permit),
    Wait(u64),
    Restart,
    /// The controller restarts and has lost the abort of a fail-back, which is published also if it cannot be
    /// stored.
    LoseAbort,
    Command(Command),
    /// One Envoy applies the next decision.
    Envoy(usize),
    /// One Envoy was cut off, and applies the newest decision.
    Reconnect(usize),
    /// An Envoy counts so many seconds.
    Tick(usize, u64),
    /// The controller checks whether all Envoys have confirmed the freeze or the prepared switch.
    Confirm(u64),
    /// Events of a decision this many decisions ago.
    Stale(u64),
    Drained(u64),
    DrainFailed,
    /// What the stable version answered lately, and how much of it failed.
    Stable(u64, u64),
}

fn assessment() -> impl Strategy<Value = Assessment> {
    prop_oneof![
        Just(UNKNOWN),
        Just(Assessment::Idle),
        Just(Assessment::Quiet(Confidence::Open)),
        Just(PASSING),
        Just(CLEAR),
        Just(Assessment::Breached),
        Just(FIRED),
        Just(Assessment::Held(Trigger::Sustained)),
        Just(Assessment::SharedFault(Trigger::Score)),
    ]
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        Just(Command::Promote),
        Just(Command::Approve),
        Just(Command::Pause),
        Just(Command::Resume),
        Just(Command::Rollback { force: false }),
        (0u8..=100).prop_map(|share| Command::SetWeight(percent(share))),
        Just(Command::Unlock),
    ]
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let permit = prop_oneof![4 => Just(Permit::Granted), 1 => Just(Permit::Deferred)];
    let one = prop_oneof![
        6 => (assessment(), permit).prop_map(|(assessment, permit)| Move::Judge(assessment, permit)),
        2 => prop_oneof![0u64..20, 0u64..2000].prop_map(Move::Wait),
        1 => Just(Move::Restart),
        1 => Just(Move::LoseAbort),
        2 => command().prop_map(Move::Command),
        8 => (0..ENVOYS).prop_map(Move::Envoy),
        4 => (0..ENVOYS).prop_map(Move::Reconnect),
        2 => (0..ENVOYS, 0u64..50).prop_map(|(index, secs)| Move::Tick(index, secs)),
        6 => (0u64..9).prop_map(Move::Confirm),
        1 => (1u64..4).prop_map(Move::Stale),
        3 => (0u64..9).prop_map(Move::Drained),
        1 => Just(Move::DrainFailed),
        2 => (0u64..30, 0u64..30).prop_map(|(requests, errors)| Move::Stable(requests, errors)),
    ];
    prop::collection::vec(one, 1..120)
}

/// A release, its controller, and Envoys that apply decisions in order but late.
struct World {
    walk: Walk,
    now: u64,
    published: Vec<ReleaseDecision>,
    envoys: [Envoy; ENVOYS],
    /// The release before it was aborted.
    before_abort: Option<Release>,
}

/// An Envoy with the filter's own record of turns.
#[derive(Clone, Default)]
struct Envoy {
    /// The decisions that it runs and those that it has confirmed, by their place in `published`.
    runs: usize,
    confirmed: usize,
    turns: Turns,
    now_ms: u64,
}

impl Envoy {
    fn apply(&mut self, published: &[ReleaseDecision], at: usize) {
        self.runs = at.min(published.len() - 1);
        let revision = Revision::new(self.runs as u64 + 1);
        if self.turns.read(revision, &table(&published[self.runs])) {
            self.confirmed = self.runs;
        }
    }

    fn tick(&mut self, secs: u64) {
        for _ in 0..secs {
            self.now_ms += 1000;
            self.turns.count(self.now_ms);
        }
    }

    /// Whether it sends writes to the candidate.
    fn writes(&self, published: &[ReleaseDecision]) -> bool {
        let decision = &published[self.runs];
        let table = table(decision);
        let mut freezes = table.services[0].frozen.iter();
        !decision.degraded && freezes.all(|it| self.turns.has_ended(it.end, self.now_ms))
    }
}

fn table(decision: &ReleaseDecision) -> DecisionTable {
    let end = decision.frozen.map(|frozen| match frozen {
        Frozen::Leased(turn) => FreezeEnd::Lease {
            turn: turn.get(),
            millis: 35_000,
        },
        Frozen::Prepared(turn) => FreezeEnd::Prepared { turn: turn.get() },
    });
    let frozen = end.map(|end| Freeze {
        version: 1,
        retry_after: 30,
        end,
    });
    DecisionTable {
        services: vec![ServiceDecision {
            frozen: frozen.into_iter().collect(),
            ..ServiceDecision::default()
        }],
    }
}

impl World {
    fn new(sync_log: bool, share: u8) -> Self {
        let walk = Walk::new(sync_log, share);
        let published = vec![walk.release.decision()];
        Self {
            walk,
            now: 0,
            published,
            envoys: Default::default(),
            before_abort: None,
        }
    }

    fn play(&mut self, step: &Move) {
        let decision_id = self.walk.release.decision_id;
        let event = match step {
            Move::Wait(secs) => {
                self.now += secs;
                Event::Clock
            }
            Move::Envoy(index) => {
                let envoy = &mut self.envoys[*index];
                return envoy.apply(&self.published, envoy.runs + 1);
            }
            Move::Reconnect(index) => {
                return self.envoys[*index].apply(&self.published, usize::MAX);
            }
            Move::Tick(index, secs) => return self.envoys[*index].tick(*secs),
            Move::Stable(requests, errors) => {
                self.walk.recent.stable = did(*requests, *errors.min(requests));
                return;
            }
            Move::Confirm(_) if !self.all_confirmed() => return,
            Move::Confirm(_) if self.walk.name() == PhaseName::Preparing => {
                Event::Prepared { decision_id }
            }
            Move::Confirm(freeze_seq) => Event::Frozen {
                decision_id,
                freeze_seq: *freeze_seq,
            },
            Move::LoseAbort if self.walk.name() != PhaseName::Aborted => return,
            Move::LoseAbort => {
                let before = self.before_abort.clone();
                self.walk.release = before.expect("it was aborted");
                Event::Restarted
            }
            Move::Stale(age) => {
                let older = self.published.iter().rev().nth(*age as usize);
                let older = older.filter(|older| older.decision_id < decision_id);
                let Some(ReleaseDecision { decision_id, .. }) = older.copied() else {
                    return;
                };
                self.event(Event::Drained {
                    decision_id,
                    applied_seq: u64::MAX,
                });
                self.event(Event::Prepared { decision_id });
                Event::Frozen {
                    decision_id,
                    freeze_seq: 0,
                }
            }
            Move::Judge(assessment, permit) => Event::Judged {
                assessment: *assessment,
                permit: *permit,
            },
            Move::Restart => Event::Restarted,
            Move::Command(command) => Event::Command(CommandRequest {
                command: *command,
                actor: "ann".to_owned(),
                reason: String::new(),
                expected: Expected::default(),
                gate: None,
                key: None,
            }),
            Move::Drained(applied_seq) => Event::Drained {
                decision_id,
                applied_seq: *applied_seq,
            },
            Move::DrainFailed => Event::DrainFailed { decision_id },
        };
        self.event(event);
    }

    fn event(&mut self, event: Event) {
        let before = self.walk.release.clone();
        self.walk.event(self.now, event);
        if self.walk.name() == PhaseName::Aborted && before.is_failing_back() {
            self.before_abort = Some(before);
        }
        if let Some(decision) = self.walk.published()
            && self.published.last() != Some(&decision)
        {
            self.published.push(decision);
        }
    }

    fn all_confirmed(&self) -> bool {
        let mut envoys = self.envoys.iter();
        envoys.all(|envoy| envoy.confirmed == self.published.len() - 1)
    }

    /// Whether some Envoy sends writes to the candidate.
    fn candidate_writes(&self) -> bool {
        let mut envoys = self.envoys.iter();
        envoys.any(|envoy| envoy.writes(&self.published))
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn writes_never_have_two_owners(share in 1u8..=100, moves in moves()) {
        let mut world = World::new(true, share);
        // Whether the candidate got writes since the end of the log was read: the drain lacks them.
        let mut is_incomplete = false;
        for step in &moves {
            let (phase, before) = (world.walk.name(), world.walk.release.phase.owner());
            world.play(step);
            let after = world.walk.release.phase.owner();
            is_incomplete &= (phase, world.walk.name()) != (PhaseName::Freezing, PhaseName::Draining);
            is_incomplete |= world.candidate_writes();
            let decision = world.walk.release.decision();
            prop_assert!(!(decision.frozen.is_some() && decision.degraded));
            if before != WriteOwner::Stable && after == WriteOwner::Stable {
                prop_assert_eq!(before, WriteOwner::None, "the stable version takes over only after a freeze");
                prop_assert!(!is_incomplete, "the stable version lacks writes");
            }
            if after == WriteOwner::Stable {
                prop_assert!(!world.candidate_writes(), "an Envoy still sends writes to the candidate");
            }
        }
    }

    #[test]
    fn every_change_has_a_new_decision_id(sync_log: bool, moves in moves()) {
        let mut world = World::new(sync_log, 10);
        for step in moves.iter().filter(|step| !matches!(step, Move::LoseAbort)) {
            let before = world.walk.release.clone();
            world.play(step);
            let after = &world.walk.release;
            prop_assert!(after.decision_id >= before.decision_id);
            if before.decision().differs_from(&after.decision()) {
                prop_assert!(after.decision_id > before.decision_id);
                prop_assert_eq!(world.published.last(), Some(&after.decision()));
            }
        }
    }

    #[test]
    fn unknown_evidence_moves_nothing(sync_log: bool, moves in moves()) {
        let mut world = World::new(sync_log, 10);
        for step in &moves {
            world.play(step);
            let before = world.walk.release.phase.clone();
            world.event(Event::Judged { assessment: UNKNOWN, permit: Permit::Granted });
            prop_assert_eq!(&world.walk.release.phase, &before);
        }
    }

    /// Steps that wait for a person or for their time, at any moment of any release.
    #[test]
    fn nothing_that_holds_a_step_holds_a_fail_back(sync_log: bool, moves in moves(), approves: bool) {
        let mut world = World::new(sync_log, 10);
        world.walk.policy.approved_steps = [1, 5, 10, 25, 50].map(percent).into();
        for step in &moves {
            world.play(step);
            if approves {
                world.walk.command(world.now, Command::Approve);
            }
            let after = |event: &Event, is_held: bool| {
                let mut walk = Walk {
                    release: world.walk.release.clone(),
                    policy: world.walk.policy.clone(),
                    recent: world.walk.recent,
                    ..Walk::new(sync_log, 10)
                };
                walk.outside.blackout = is_held;
                if is_held {
                    walk.policy.gates = vec![gate("qa", GateMoment::Step), gate("again", GateMoment::Return)];
                } else {
                    walk.policy.approved_steps.clear();
                }
                walk.event(world.now + 1, event.clone()).release.decision()
            };
            let fired = Event::Judged { assessment: FIRED, permit: Permit::Granted };
            let rollback = Event::Command(CommandRequest {
                command: Command::Rollback { force: false },
                actor: "ann".to_owned(),
                reason: String::new(),
                expected: Expected::default(),
                gate: None, key: None,
            });
            for event in [fired, rollback] {
                prop_assert_eq!(after(&event, true), after(&event, false));
            }
        }
    }

    #[test]
    fn restart_keeps_phase_and_cool_down(sync_log: bool, moves in moves(), away in 0u64..4000) {
        let mut world = World::new(sync_log, 10);
        for step in &moves {
            world.play(step);
        }
        let stored = serde_json::to_string(&world.walk.release).unwrap();
        let before = world.walk.release.clone();
        world.walk.release = serde_json::from_str(&stored).unwrap();
        world.now += away;
        // The evidence is not stored.
        world.walk.recent = Recent::default();
        world.event(Event::Restarted);
        let after = &world.walk.release;
        if let (Phase::FailedBack { until: old, .. }, Phase::FailedBack { until: new, .. }) = (&before.phase, &after.phase) {
            prop_assert!(new >= old);
        }
        // What is watched begins anew.
        let is_watched = matches!(before.phase.name(), PhaseName::Probing | PhaseName::Lowering | PhaseName::Returning);
        if !before.is_failing_back() && !is_watched {
            prop_assert_eq!(&after.phase, &before.phase);
        }
        prop_assert_eq!(&after.trips, &before.trips);
        prop_assert_eq!(&after.locked, &before.locked);
        // Just after a restart only an outage moves traffic. A second restart does not prolong that time.
        let is_second = before.observe_until.is_some() && before.observe_until == after.observe_until;
        let decision = after.decision();
        let fail_back = after.phase.owner() == WriteOwner::None;
        for assessment in [Assessment::Fired(Trigger::Sustained), CLEAR, PASSING, Assessment::Idle] {
            world.event(Event::Judged { assessment, permit: Permit::Granted });
        }
        prop_assert!(fail_back || is_second || world.walk.release.decision() == decision);
    }

    #[test]
    fn every_phase_can_be_left(sync_log: bool, moves in moves()) {
        let mut world = World::new(sync_log, 10);
        for step in &moves {
            world.play(step);
            let phase = world.walk.release.phase.name();
            prop_assert!(leaves(&world.walk, world.now), "stuck in {phase}");
        }
    }

    #[test]
    fn controller_ends_refusals_after_the_timeout(moves in moves()) {
        let mut world = World::new(true, 10);
        for step in &moves {
            world.play(step);
            if world.walk.release.phase.owner() == WriteOwner::None {
                let mut alone = Walk { release: world.walk.release.clone(), ..Walk::new(true, 10) };
                alone.event(world.now + 30, Event::Clock);
                prop_assert_eq!(alone.name(), PhaseName::Aborted);
            }
        }
    }

    #[test]
    fn cool_downs_stay_within_their_limits(moves in moves(), jitter in 0.0..1.0f64) {
        let mut world = World::new(false, 10);
        for step in &moves {
            world.play(step);
        }
        let policy = policy(false);
        let context = Context { policy: &policy, now: at(world.now), jitter: Jitter::new(jitter), confirmed: None, circuits: Circuits::default(), recent: served(), unseen: 0, outside: Outside::default() };
        let request = CommandRequest { command: Command::Rollback { force: true }, actor: String::new(), reason: String::new(), expected: Expected::default(), gate: None, key: None };
        let (after, _) = step(&world.walk.release, &Event::Command(request), &context, Evidence::default());
        if let Phase::FailedBack { since, until, .. } = after.phase {
            let span = until.since(since);
            prop_assert!(span >= Millis::from_secs(300) && span <= Millis::from_secs(4320), "{span}");
        }
    }
}

/// Whether time, commands or good evidence lead to another phase.
fn leaves(walk: &Walk, now: u64) -> bool {
    let from = walk.name();
    let mut copy = Walk {
        release: walk.release.clone(),
        policy: walk.policy.clone(),
        ..Walk::new(false, 10)
    };
    let later = now + 10_000;
    let attempts: [&dyn Fn(&mut Walk); 4] = [
        &|walk| {
            walk.event(later, Event::Clock);
        },
        &|walk| {
            walk.command(later, Command::Unlock);
        },
        &|walk| {
            walk.command(later, Command::Resume);
        },
        &|walk| {
            walk.judged(later, CLEAR);
        },
    ];
    for attempt in attempts {
        attempt(&mut copy);
        if copy.name() != from {
            return true;
        }
    }
    copy.command(later, Command::Rollback { force: true });
    copy.name() != from
}
