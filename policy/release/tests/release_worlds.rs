//! The whole loop in worlds that answer to its moves: the versions get traffic by their shares, and fail by what they
//! are and by what they can carry. Each case is a release that did harm once.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

mod slow_stable;
mod unreachable;

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::calendar::Blackout;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{
    Attempt, Circumstances, Fleet, Proposal, ReleaseSamples, ReleaseSpec, Tick,
};
use ombre_release::guardrail::{Guardrail, GuardrailLimits, OnBreach, OnMissing, Reading};
use ombre_release::machine::{
    Action, Alert, Command, CommandRequest, Event, Expected, GateAnswer, GateCall, GateMoment,
    GateRule, HostStatus, Jitter, MovePolicy, OnError, Outside, Permit, PhaseName, Ramp, Release,
    ShadowStep, StepApproval,
};
use ombre_release::samples::{Bin, Counts, Ending, Sample, Statuses};
use ombre_release::settings::{Settings, Terms};
use proptest::prelude::*;

use crate::user_worlds::site;

/// How a version answers.
#[derive(Clone, Copy, Debug)]
struct Version {
    /// The fraction of 5xx.
    errors: f64,
    /// The fraction of 404.
    missing: f64,
    /// The fraction of 302.
    elsewhere: f64,
    /// Of most answers, in microseconds.
    latency: u64,
    /// Requests per second that it can serve; the others get 503.
    capacity: f64,
    /// So many requests after its start are slow.
    cold: f64,
    /// The fraction of its good answers that are slow by nature. Its errors come at once.
    slow: f64,
}

const WELL: Version = Version {
    errors: 0.0,
    missing: 0.0,
    elsewhere: 0.0,
    latency: 20_000,
    capacity: f64::INFINITY,
    cold: 0.0,
    slow: 0.0,
};
const DEAD: Version = Version {
    errors: 1.0,
    ..WELL
};

/// Services that are alike, and their clients.
struct World {
    fleet: Fleet,
    spec: ReleaseSpec,
    terms: Terms,
    services: usize,
    /// Requests per second of each service.
    rate: f64,
    candidate: Version,
    stable: Version,
    second: u64,
    /// Parts of requests that are left from earlier seconds: of the candidate and of the stable version.
    rest: [f64; 2],
    /// The same of failed requests.
    broken: [f64; 2],
    /// The fraction of failed requests in each second.
    failed: Vec<f64>,
    alerts: Vec<Alert>,
    /// Envoys that serve and whose counters are not read.
    unseen: usize,
    /// Whether a person stopped all releases.
    blackout: bool,
    /// Whether the gates of the policy open.
    gates_open: bool,
    /// A value that must stay below 1, if the policy has a guardrail.
    value: f64,
    /// The part of the traffic whose counters come in.
    seen: f64,
    builds: u32,
    /// Whether the loop takes the stable version for well, whatever it answers.
    trusts_stable: bool,
    /// Requests per second of testers, who ask for the candidate. They are no clients.
    testers: f64,
    /// Whether the last command was refused.
    is_refused: bool,
    /// What Envoys report of the candidate's hosts.
    hosts: Option<HostStatus>,
    /// How the candidate's failures end, if filters report that. Then no failure has a latency.
    ending: Option<Ending>,
}

fn failing(errors: f64) -> Version {
    Version { errors, ..WELL }
}

impl World {
    fn new(weight: u8, ramp: Ramp) -> Self {
        let settings = Settings::all_triggers();
        let steps = vec![Share::whole_percent(50), Share::FULL];
        let rules = MovePolicy {
            weight: Share::whole_percent(weight),
            ramp,
            has_verification: false,
            ..MovePolicy::new(&settings, steps, Millis::from_secs(10))
        };
        Self {
            fleet: Fleet::default(),
            spec: ReleaseSpec {
                is_limited: false,
                attempt: Attempt {
                    candidate: "v2".to_owned(),
                    build_id: Some("0".to_owned()),
                    stable: "v1".to_owned(),
                },
                candidate_cluster: "v2".to_owned(),
                stable_cluster: "v1".to_owned(),
                critical: BTreeMap::new(),
                settings,
                rules,
            },
            terms: Terms::default(),
            services: 1,
            rate: 100.0,
            candidate: WELL,
            stable: WELL,
            second: 0,
            rest: [0.0; 2],
            broken: [0.0; 2],
            failed: Vec::new(),
            alerts: Vec::new(),
            unseen: 0,
            blackout: false,
            gates_open: false,
            value: 0.0,
            seen: 1.0,
            builds: 0,
            trusts_stable: false,
            testers: 0.0,
            is_refused: false,
            hosts: None,
            ending: None,
        }
    }

    /// A release with the README's policy.
    fn with_deadline() -> Self {
        let mut world = Self::new(10, Ramp::Automatic);
        let (_, spec, terms) = site::deploy(None, world.circumstances().now);
        world.spec.settings = spec.settings;
        world.spec.rules = spec.rules;
        world.terms = terms;
        world
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            now: Moment::from_unix_millis(1_000_000_000 + self.second * 1000),
            jitter: Jitter::new(0.0),
            confirmed: Some(Share::FULL),
            unseen: self.unseen,
            outside: Outside {
                blackout: self.blackout,
                ..Outside::default()
            },
        }
    }

    fn accept(&mut self, proposals: &[Proposal]) {
        for proposal in proposals {
            self.fleet.accept(proposal);
            let alerts = proposal.actions.iter().filter_map(|action| match action {
                Action::Alert(alert) => Some(*alert),
                _ => None,
            });
            self.alerts.extend(alerts);
        }
    }

    fn begin(&mut self) {
        self.fleet.know_hosts(self.known_hosts());
        let specs = (0..self.services).map(|number| (number.to_string(), self.spec.clone()));
        let reconciled = self
            .fleet
            .reconcile(&specs.collect(), &self.circumstances());
        self.fleet.know_terms(|_| self.terms);
        self.accept(&reconciled.proposals);
    }

    /// The controller restarts: the releases are stored, the evidence is not.
    fn restart(&mut self) {
        let stored = self.fleet.members().map(|(service, member)| {
            let record = (member.attempt.clone(), member.release.clone());
            (service.to_owned(), record)
        });
        self.fleet = Fleet::restore(stored.collect());
        self.begin();
    }

    fn release(&self) -> &Release {
        &self.fleet.member("0").expect("a release").release
    }

    fn share(&self) -> f64 {
        self.release().phase.share().as_percent()
    }

    /// One second of a version's traffic, and how much of it failed.
    fn answers(&mut self, of: usize, rate: f64) -> (Sample, f64) {
        let version = if of == 0 {
            &mut self.candidate
        } else {
            &mut self.stable
        };
        let rest = &mut self.rest[of];
        *rest += rate;
        let requests = rest.floor();
        *rest -= requests;
        let served = requests.min(version.capacity);
        let failing = requests - served + served * version.errors + self.broken[of];
        let errors = failing.floor().min(requests);
        self.broken[of] = failing - errors;
        let slow = version.cold.min(requests);
        version.cold -= slow;
        let timed = requests - self.ending.map_or(0.0, |_| errors);
        let slow = (slow + ((requests - errors) * version.slow).round()).min(timed);
        let count = |number: f64| (number * self.seen).round() as u64;
        let bin = |lower| Bin {
            lower,
            width: 10_000,
        };
        let latency = [
            (bin(version.latency), count(timed - slow)),
            (bin(2_000_000), count(slow)),
        ];
        let sample = Sample::fresh(Counts {
            requests: count(requests),
            errors: count(errors),
            client_errors: count(((requests - errors) * version.missing).round()),
            timed: count(timed),
            slow: count(slow),
            latency: latency.into_iter().collect(),
            absent: (requests * (1.0 - self.seen)) as u64,
            statuses: Statuses {
                redirects: count(((requests - errors) * version.elsewhere).round()),
                ..Statuses::default()
            },
        });
        (sample, errors)
    }

    fn run(&mut self, seconds: u64) -> &mut Self {
        if self.fleet.member("0").is_none() {
            self.begin();
        }
        for _ in 0..seconds {
            self.second += 1;
            let share = self.share() / 100.0;
            let copied = self.release().decision().shadow.fraction();
            let (candidate, failed) = self.answers(0, self.rate * (share + copied) + self.testers);
            let (stable, also) = self.answers(1, self.rate * (1.0 - share));
            // Nobody sees the answers to copies.
            let failed = if copied > 0.0 { 0.0 } else { failed };
            self.failed.push((failed + also) / self.rate);
            let well = Counts {
                requests: 100,
                timed: 100,
                ..Counts::default()
            };
            let stable = match self.trusts_stable {
                true => Sample::fresh(well),
                false => stable,
            };
            let both = ReleaseSamples {
                candidate,
                stable,
                critical: BTreeMap::new(),
            };
            let samples = Tick {
                hosts: self.known_hosts(),
                outcomes: self.outcomes(&both.candidate),
                releases: (0..self.services)
                    .map(|number| (number.to_string(), both.clone()))
                    .collect(),
                interval: Millis::from_secs(1),
                unseen: self.unseen,
                outside: self.circumstances().outside,
                guardrails: self.readings(),
                ..Tick::default()
            };
            let ticked = self.fleet.tick(&samples, self.circumstances().now);
            self.accept(&ticked.proposals);
            self.ask_gates();
        }
        self
    }

    fn readings(&self) -> BTreeMap<String, BTreeMap<String, Reading>> {
        let reading = Reading {
            at: self.circumstances().now,
            value: Some(self.value),
            stable: None,
        };
        [("0".to_owned(), [("value".to_owned(), reading)].into())].into()
    }

    fn ask_gates(&mut self) {
        let circumstances = self.circumstances();
        let member = self.fleet.member("0").expect("a release");
        let (now, outside) = (circumstances.now, circumstances.outside);
        let asked = member.gates_to_ask(outside, now);
        let names: Vec<String> = asked.map(|gate| gate.name.clone()).collect();
        for name in names {
            let event = Event::Gate {
                name,
                decision_id: self.release().decision_id,
                answer: GateAnswer {
                    is_open: self.gates_open,
                    reason: "it said so".to_owned(),
                    actor: None,
                    at: now,
                },
            };
            let proposal = self.fleet.step("0", event, &circumstances);
            self.accept(&proposal.into_iter().collect::<Vec<_>>());
        }
    }

    fn command(&mut self, command: Command) {
        let event = Event::Command(CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        });
        let proposal = self.fleet.step("0", event, &self.circumstances());
        let is_refusal = |action: &Action| matches!(action, Action::Refuse(_));
        self.is_refused = proposal
            .as_ref()
            .is_some_and(|it| it.actions.iter().any(is_refusal));
        self.accept(&proposal.into_iter().collect::<Vec<_>>());
    }

    /// The seconds until the candidate has no traffic.
    fn seconds_to_fail_back(&mut self, patience: u64) -> Option<u64> {
        (1..=patience).find(|_| self.run(1).release().phase.name() == PhaseName::FailedBack)
    }

    /// The fraction of requests that failed in the last seconds.
    fn failures(&self, seconds: usize) -> f64 {
        self.failed.iter().rev().take(seconds).sum::<f64>() / seconds as f64
    }
}

#[test]
fn nothing_fails_back_onto_a_dead_stable_version() {
    let mut world = World::new(100, Ramp::Automatic);
    world.run(60);
    world.stable = DEAD;
    world.run(20);
    world.candidate = failing(0.1);
    world.run(180);
    assert!(world.failures(180) < 0.12, "{}", world.failures(180));
    let worst = world.failed.iter().copied().fold(0.0, f64::max);
    assert!(worst < 0.2, "more than a probe met v1: {worst}");
    assert_eq!(world.share(), 100.0);
    let asks = |alert: &Alert| matches!(alert, Alert::StableFailed(_));
    assert_eq!(world.alerts.iter().filter(|it| asks(it)).count(), 1);
}

#[test]
fn stable_version_takes_over_when_it_is_repaired() {
    let mut world = World::new(100, Ramp::Automatic);
    world.run(60);
    (world.candidate, world.stable) = (DEAD, DEAD);
    world.run(120);
    assert_eq!(world.share(), 100.0);
    world.stable = WELL;
    let took = world.seconds_to_fail_back(60);
    assert!(took.is_some_and(|took| took <= 35), "{took:?}");
    let asks = |alert: &Alert| matches!(alert, Alert::StableFailed(_));
    assert_eq!(world.alerts.iter().filter(|it| asks(it)).count(), 1);
}

/// v1 can serve 60 of 100 requests a second, and v2 has 90 % of the users.
fn small_stable_version() -> World {
    let mut world = World::new(90, Ramp::Manual);
    world.stable.capacity = 60.0;
    world.run(60);
    world
}

#[test]
fn fail_back_takes_no_step_that_the_stable_version_cannot_serve() {
    let mut world = small_stable_version();
    world.candidate = failing(0.05);
    world.run(1000);
    // v1 could not take the step to 25 %, and was asked again after five minutes.
    assert_eq!(world.share(), 50.0);
    let without = 0.9 * 0.05;
    let worse = world.failed.iter().filter(|it| **it > without + 0.02);
    assert!((1..=4).contains(&worse.count()), "{:?}", world.alerts);
    let asks = |alert: &Alert| matches!(alert, Alert::StableFailed(_));
    assert_eq!(world.alerts.iter().filter(|it| asks(it)).count(), 1);
    world.stable.capacity = f64::INFINITY;
    world.run(400);
    assert_eq!(world.share(), 0.0, "v1 has grown");
}

#[test]
fn fail_back_waits_while_the_stable_version_warms_up() {
    let mut world = World::new(90, Ramp::Manual);
    world.run(60);
    world.stable.cold = 600.0;
    world.candidate = failing(0.05);
    world.run(45);
    assert_eq!(world.share(), 50.0, "v1 is slow with half of the users");
    world.run(60);
    assert_eq!(world.share(), 0.0);
}

#[test]
fn fail_back_at_once_is_taken_back_when_it_made_things_worse() {
    let mut world = World::new(90, Ramp::Manual);
    world.spec.rules.fail_back.steps.clear();
    world.stable.capacity = 60.0;
    world.run(60);
    world.candidate = failing(0.05);
    world.run(300);
    assert_eq!(world.share(), 90.0);
    let worse = world.failed.iter().filter(|failed| **failed > 0.1).count();
    assert!((1..=3).contains(&worse), "{worse} s");
    assert!(world.alerts.contains(&Alert::TakenBack));
}

#[test]
fn outage_goes_back_at_once_also_to_a_small_stable_version() {
    let mut world = small_stable_version();
    world.candidate = DEAD;
    assert_eq!(world.seconds_to_fail_back(10), Some(2));
    world.run(300);
    assert_eq!(
        world.share(),
        0.0,
        "60 of 100 are served, and 10 without it"
    );
}

#[test]
fn candidate_returns_when_the_stable_version_dies_later() {
    let mut world = World::new(90, Ramp::Manual);
    world.run(60).candidate = DEAD;
    world.run(120).candidate = WELL;
    world.run(100).stable = DEAD;
    world.run(45);
    assert_eq!(world.share(), 90.0);
    assert!(world.alerts.contains(&Alert::TakenBack));
    // After a person's rollback it stays where it is.
    world.stable = WELL;
    world.command(Command::Rollback { force: false });
    world.run(100).stable = DEAD;
    world.run(100);
    assert_eq!(world.share(), 0.0);
}

/// How v1 answers for some seconds after a fail-back, and how much of the traffic v2 gets then.
struct LaterFault {
    name: &'static str,
    share: u8,
    candidate: Version,
    testers: f64,
    stable: Version,
    seconds: u64,
    returns: bool,
}

#[test]
fn candidate_returns_only_while_the_stable_version_does_worse() {
    let gone = Version {
        missing: 1.0,
        ..WELL
    };
    let cases = [
        (
            "v1 fails for a moment",
            10,
            DEAD,
            0.0,
            failing(0.4),
            1,
            false,
        ),
        ("testers meet errors", 10, DEAD, 50.0, WELL, 60, false),
        ("v2 answers 404", 90, gone, 0.0, failing(0.4), 1, false),
        (
            "v2 answers 404, and v1 nothing",
            90,
            gone,
            0.0,
            DEAD,
            30,
            false,
        ),
        ("v2 fails less", 90, failing(0.3), 0.0, DEAD, 30, true),
    ];
    for (name, share, candidate, testers, stable, seconds, returns) in cases {
        let case = LaterFault {
            name,
            share,
            candidate,
            testers,
            stable,
            seconds,
            returns,
        };
        let mut world = World::new(case.share, Ramp::Manual);
        world.spec.rules.fail_back.steps.clear();
        world.run(60).candidate = case.candidate;
        assert!(world.seconds_to_fail_back(60).is_some(), "{}", case.name);
        world.testers = case.testers;
        world.run(30).stable = case.stable;
        world.run(case.seconds);
        world.stable = WELL;
        let most = (0..15).map(|_| world.run(1).share()).fold(0.0, f64::max);
        assert!(most <= f64::from(case.share), "{}: {most} %", case.name);
        let returned = world.alerts.contains(&Alert::TakenBack);
        assert_eq!(returned, case.returns, "{}", case.name);
        // The stable version is well, so that it gets everything again.
        world.run(90);
        assert_eq!(world.share(), 0.0, "{}", case.name);
    }
}

#[test]
fn candidate_returns_at_little_traffic() {
    let mut world = World::new(90, Ramp::Manual);
    world.rate = 3.0;
    world.run(60).candidate = DEAD;
    assert!(world.seconds_to_fail_back(60).is_some());
    world.run(120).candidate = WELL;
    world.run(60).stable = DEAD;
    world.run(60);
    assert_eq!(world.share(), 90.0);
}

#[test]
fn fail_back_is_taken_back_when_the_stable_version_is_slow_with_everybody() {
    let mut world = World::new(90, Ramp::Manual);
    world.run(60).candidate = failing(0.05);
    while world.share() > 0.0 {
        world.run(1);
    }
    world.stable.cold = f64::INFINITY;
    world.run(60);
    assert!(world.share() > 0.0);
    assert!(world.alerts.contains(&Alert::TakenBack));
}

#[test]
fn finished_release_ramps_again_after_a_part_of_the_way_back() {
    let mut world = World::new(50, Ramp::Automatic);
    world.run(120);
    assert_eq!(world.share(), 100.0);
    world.stable.capacity = 60.0;
    world.candidate = failing(0.05);
    while world.share() > 50.0 {
        world.run(1);
    }
    world.run(30).candidate = WELL;
    world.run(300);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn steps_of_the_way_back_take_their_time() {
    let mut world = World::new(90, Ramp::Manual);
    world.spec.rules.fail_back.every = Millis::from_secs(120);
    world.run(60).candidate = failing(0.05);
    while world.share() > 50.0 {
        world.run(1);
    }
    world.run(115);
    assert_eq!(world.share(), 50.0);
    world.run(10);
    assert_eq!(world.share(), 25.0);
}

#[test]
fn outages_are_taken_out_in_seconds() {
    for (name, services, share, rate, limit) in [
        ("one service", 1, 50, 100.0, 2),
        ("five at once, with idle stable versions", 5, 100, 100.0, 4),
        ("thirty requests a second", 1, 100, 30.0, 4),
        ("ten requests a second", 1, 100, 10.0, 10),
    ] {
        let mut world = World::new(share, Ramp::Manual);
        (world.services, world.rate) = (services, rate);
        world.run(60);
        world.candidate = DEAD;
        let took = world.seconds_to_fail_back(60);
        assert!(took.is_some_and(|took| took <= limit), "{name}: {took:?}");
        let mut members = world.fleet.members();
        let all = members.all(|(_, it)| it.release.phase.name() == PhaseName::FailedBack);
        assert!(all, "{name}");
    }
}

#[test]
fn weak_evidence_says_that_other_services_hold_it() {
    let mut world = World::new(50, Ramp::Manual);
    world.services = 5;
    world.run(60).candidate = failing(0.1);
    let last = |world: &World| {
        let last = world.fleet.member("4").expect("a release");
        (last.deferred(), last.release.phase.share().as_percent())
    };
    world.run(40);
    assert_eq!(last(&world), (Some(Permit::PanicHold), 50.0), "all fail");
    world.run(40);
    assert_eq!(last(&world), (Some(Permit::Deferred), 50.0), "others go");
    world.candidate = WELL;
    world.run(300);
    assert_eq!(last(&world).0, None, "nothing speaks against it");
}

#[test]
fn outage_is_taken_out_while_paused_and_between_restarts() {
    let mut paused = World::new(50, Ramp::Automatic);
    paused.run(5).command(Command::Pause);
    paused.run(60).candidate = DEAD;
    assert_eq!(paused.seconds_to_fail_back(60), Some(2));
    paused.run(1000);
    assert_eq!(paused.share(), 0.0, "until a person resumes it");

    let mut restarted = World::new(50, Ramp::Manual);
    restarted.run(60).candidate = DEAD;
    restarted.run(1).restart();
    assert_eq!(restarted.seconds_to_fail_back(45), Some(2));
}

#[test]
fn candidate_that_answers_404_is_failed_back() {
    for (name, missing, moves) in [("to everybody", 1.0, true), ("to some", 0.2, false)] {
        let mut world = World::new(50, Ramp::Automatic);
        world.stable.missing = 0.05;
        world.candidate.missing = missing;
        world.run(15);
        assert_eq!(world.share() == 0.0, moves, "{name}");
        world.run(120);
        assert!(world.share() <= 50.0, "{name}: it is not promoted");
    }
}

#[test]
fn evidence_of_a_step_adds_up() {
    let mut world = World::new(50, Ramp::Automatic);
    world.rate = 1.0;
    world.run(1810);
    assert_eq!(world.share(), 50.0, "900 requests prove nothing yet");
    let member = world.fleet.member("0").expect("a release");
    let trial = member.judgement.as_ref().and_then(|it| it.trial);
    let missing = trial.map(|trial| trial.missing);
    assert!(
        missing.is_some_and(|it| (150..250).contains(&it)),
        "{missing:?}"
    );
    assert_eq!(world.alerts, [Alert::Undecided]);
    world.run(600);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn evidence_of_a_step_survives_restarts() {
    let mut world = World::new(50, Ramp::Automatic);
    world.rate = 1.0;
    // Each time at most a minute of it is lost. 2,160 s are needed without a restart.
    for _ in 0..5 {
        world.run(450).restart();
    }
    world.run(300);
    assert_eq!(world.share(), 100.0);
    // Another build begins without it.
    let mut other = World::new(50, Ramp::Automatic);
    other.rate = 1.0;
    other.run(1500);
    other.change(Change::Build);
    other.run(1000);
    assert_eq!(other.share(), 50.0);
}

#[test]
fn better_candidate_ramps_although_both_are_above_the_limit() {
    let mut world = World::new(50, Ramp::Automatic);
    (world.candidate, world.stable) = (failing(0.01), failing(0.03));
    world.rate = 1000.0;
    world.run(120);
    assert_eq!(world.share(), 100.0);
    let mut equal = World::new(50, Ramp::Automatic);
    (equal.candidate, equal.stable) = (failing(0.03), failing(0.03));
    equal.run(120);
    assert_eq!(equal.share(), 100.0, "a steady background holds nothing");
    let mut broken = World::new(50, Ramp::Automatic);
    (broken.candidate, broken.stable) = (failing(0.3), failing(0.3));
    assert_eq!(broken.run(600).share(), 50.0);
}

#[test]
fn better_candidate_stays_when_the_stable_version_has_no_traffic_any_more() {
    let mut world = World::new(50, Ramp::Automatic);
    (world.candidate, world.stable) = (failing(0.01), failing(0.03));
    world.rate = 1000.0;
    world.run(1000);
    assert_eq!(world.share(), 100.0);
    world.restart();
    world.run(1000);
    assert_eq!(world.share(), 100.0);
    world.candidate = failing(0.2);
    world.run(100);
    assert_eq!(world.share(), 0.0, "it is worse than v1 was");
}

#[test]
fn stable_version_that_was_out_and_is_repaired_takes_over() {
    let mut world = World::new(50, Ramp::Manual);
    world.run(60).stable = DEAD;
    world.run(300).command(Command::SetWeight(Share::FULL));
    world.run(600).stable = WELL;
    world.run(600).candidate = DEAD;
    let took = world.seconds_to_fail_back(60);
    assert!(took.is_some_and(|took| took <= 10), "{took:?}");
}

#[test]
fn candidate_that_sends_everybody_elsewhere_stays_failed_back() {
    let mut world = World::new(50, Ramp::Manual);
    world.stable.missing = 0.2;
    world.run(60).candidate.elsewhere = 1.0;
    assert!(world.seconds_to_fail_back(30).is_some());
    world.run(200);
    assert_eq!(world.share(), 0.0, "v1 answers as before");
}

#[test]
fn restart_of_the_stable_version_skips_no_step() {
    let mut world = World::new(50, Ramp::Automatic);
    world.rate = 1000.0;
    world.spec.rules.steps = [1, 5, 50, 100].map(Share::whole_percent).into();
    world.spec.rules.hold = Millis::from_secs(60);
    world.run(30).candidate = DEAD;
    assert!(world.seconds_to_fail_back(30).is_some());
    world.candidate = WELL;
    while world.share() < 5.0 {
        world.run(1);
    }
    world.command(Command::Pause);
    world.run(10).stable = DEAD;
    world.run(2).stable = WELL;
    world.run(30);
    assert_eq!(world.share(), 5.0);
}

#[test]
fn lowered_weight_stays_and_a_raised_one_ramps_on() {
    for (weight, expected) in [(20, 20.0), (60, 100.0)] {
        let begins = if weight == 20 { 100 } else { 0 };
        let mut world = World::new(begins, Ramp::Automatic);
        world.run(60).change(Change::Weight(weight));
        assert_eq!(world.run(600).share(), expected, "{weight} %");
    }
}

#[test]
fn ramp_that_ended_goes_on_when_the_policy_gets_more_steps() {
    let mut world = World::new(10, Ramp::Automatic);
    world.spec.rules.steps = [10, 50].map(Share::whole_percent).to_vec();
    world.begin();
    // A person takes the last step, and the evidence confirms it.
    world.command(Command::Promote);
    assert_eq!(world.run(400).share(), 50.0);
    world.spec.rules.steps.push(Share::FULL);
    world.begin();
    assert_eq!(world.run(400).share(), 100.0);
}

#[test]
fn person_promotes_beyond_the_share_of_before_a_fail_back() {
    let mut world = World::new(10, Ramp::Automatic);
    world.spec.rules.steps = [10, 50, 100].map(Share::whole_percent).to_vec();
    world.begin();
    world.command(Command::SetWeight(Share::whole_percent(50)));
    world.command(Command::Rollback { force: false });
    world.run(60).command(Command::Resume);
    assert_eq!(world.run(600).share(), 50.0, "what it had, and no more");
    world.command(Command::Promote);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn ramp_begins_when_the_policy_allows_it() {
    let mut world = World::new(10, Ramp::Manual);
    assert_eq!(world.run(100).share(), 10.0);
    world.spec.rules.ramp = Ramp::Automatic;
    world.begin();
    assert_eq!(world.run(400).share(), 100.0);
    let mut none = World::new(0, Ramp::Automatic);
    assert_eq!(none.run(100).share(), 0.0);
    none.change(Change::Weight(10));
    assert_eq!(none.run(400).share(), 100.0);
}

#[test]
fn candidate_without_users_is_not_judged_by_testers() {
    let mut world = World::new(0, Ramp::Automatic);
    (world.candidate, world.testers) = (DEAD, 20.0);
    world.run(60).candidate = WELL;
    world.run(1000);
    assert_eq!((world.share(), world.alerts.len()), (0.0, 0));
    // After a person's rollback it gets none either.
    world.command(Command::Rollback { force: false });
    world.command(Command::Resume);
    world.run(1000);
    assert_eq!(world.share(), 0.0);
    world.command(Command::Promote);
    world.run(100);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn rollback_of_a_release_that_has_failed_back_keeps_it_there() {
    for (name, fault) in [
        ("by errors", DEAD),
        (
            "by answers",
            Version {
                missing: 1.0,
                ..WELL
            },
        ),
    ] {
        let mut world = World::new(50, Ramp::Automatic);
        world.candidate = fault;
        assert!(world.run(30).share() == 0.0, "{name}");
        world.candidate = WELL;
        world.command(Command::Rollback { force: false });
        world.run(1000);
        assert_eq!(world.share(), 0.0, "{name}");
        world.command(Command::Resume);
        world.run(1000);
        assert_eq!(world.share(), 100.0, "{name}");
    }
}

#[test]
fn partial_fault_is_found_between_many_restarts() {
    let mut world = World::new(50, Ramp::Manual);
    world.run(60).candidate = failing(0.3);
    for _ in 0..8 {
        world.restart();
        world.run(45);
    }
    assert_eq!(world.share(), 0.0);
}

#[test]
fn candidate_that_fails_with_everybody_stops_after_three_times() {
    let mut world = World::new(50, Ramp::Automatic);
    (world.candidate.capacity, world.stable.capacity) = (70.0, 60.0);
    world.run(7200);
    assert!(world.release().locked.is_some());
    assert!(world.failures(3600) < 0.01, "{}", world.failures(3600));
}

/// What the policy names one after the other: candidate, its build, and the stable version.
type Attempts<'a> = &'a [(&'a str, Option<&'a str>, &'a str)];

#[test]
fn next_release_begins_where_users_expect_it() {
    let cases: [(&str, Attempts<'_>, f64); 4] = [
        (
            "blue and green in turn",
            &[
                ("green", None, "blue"),
                ("blue", None, "green"),
                ("green", None, "blue"),
            ],
            10.0,
        ),
        (
            "an edit is undone",
            &[("v2", None, "v1"), ("v3", None, "v1"), ("v2", None, "v1")],
            100.0,
        ),
        (
            "the same build is named",
            &[("v2", None, "v1"), ("v2", Some("b"), "v1")],
            100.0,
        ),
        (
            "another build",
            &[("v2", Some("a"), "v1"), ("v2", Some("b"), "v1")],
            10.0,
        ),
    ];
    for (name, attempts, expected) in cases {
        let mut world = World::new(10, Ramp::Manual);
        for (number, (candidate, build_id, stable)) in attempts.iter().enumerate() {
            if number > 0 {
                world.run(5).command(Command::SetWeight(Share::FULL));
            }
            world.spec.attempt = Attempt {
                candidate: (*candidate).to_owned(),
                build_id: build_id.map(str::to_owned),
                stable: (*stable).to_owned(),
            };
            world.begin();
        }
        assert_eq!(world.share(), expected, "{name}");
    }
}

#[test]
fn release_that_never_began_leaves_nothing_behind() {
    let mut world = World::new(10, Ramp::Manual);
    world.run(5).command(Command::Pause);
    for build in ["1", "2", "1"] {
        world.spec.attempt.build_id = Some(build.to_owned());
        world.begin();
        assert_eq!(world.share(), 0.0, "it waits");
    }
    world.command(Command::Resume);
    assert_eq!(world.share(), 10.0);
}

#[test]
fn first_build_that_is_named_after_a_fail_back_is_a_new_attempt() {
    let mut world = World::new(50, Ramp::Manual);
    world.spec.attempt.build_id = None;
    world.run(5).candidate = DEAD;
    assert!(world.seconds_to_fail_back(60).is_some());
    world.change(Change::Build);
    assert_eq!(world.share(), 50.0);
}

#[test]
fn slower_candidate_is_not_promoted() {
    let mut world = World::new(50, Ramp::Automatic);
    world.candidate.latency = 400_000;
    world.run(600);
    assert_eq!(world.share(), 50.0);
    world.candidate.latency = 25_000;
    world.run(300);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn cold_candidate_is_not_failed_back() {
    let mut world = World::new(50, Ramp::Automatic);
    world.spec.rules.hold = Millis::from_secs(60);
    world.candidate.cold = 1200.0;
    world.run(60);
    assert_eq!(world.share(), 50.0);
    world.run(60);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn candidate_that_heals_ramps_again_without_a_verification_channel() {
    let mut world = World::new(50, Ramp::Automatic);
    world.candidate = DEAD;
    world.run(60);
    assert_eq!(world.share(), 0.0);
    world.candidate = WELL;
    world.run(400);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn ramp_waits_for_the_counters_of_every_envoy() {
    let mut world = World::new(50, Ramp::Automatic);
    world.unseen = 1;
    world.run(600);
    assert_eq!(world.share(), 50.0);
    world.unseen = 0;
    world.run(10);
    assert_eq!(world.share(), 100.0);
}

#[test]
fn release_that_begins_in_a_blackout_gets_users_after_it() {
    let mut world = World::new(50, Ramp::Automatic);
    world.blackout = true;
    world.run(60);
    assert_eq!(world.share(), 0.0);
    assert!(world.release().waits);
    world.command(Command::Pause);
    world.blackout = false;
    assert_eq!(world.run(5).share(), 0.0, "it is paused too");
    world.command(Command::Resume);
    assert_eq!(world.run(1).share(), 50.0);
    world.run(60);
    assert_eq!(world.share(), 100.0);
    // The next build begins in a window of the policy only.
    world.spec.rules.calendar.blackouts = vec![Blackout {
        from: Moment::default(),
        until: world.circumstances().now.after(Millis::from_secs(100)),
        reason: "holidays".to_owned(),
    }];
    world.change(Change::Build);
    assert_eq!(world.run(98).share(), 0.0);
    assert_eq!(world.run(4).share(), 50.0);
    // Neither does one that had users before.
    let known = world.spec.attempt.build_id.clone();
    world.blackout = true;
    world.change(Change::Build);
    world.spec.attempt.build_id = known;
    world.begin();
    assert_eq!(world.run(60).share(), 0.0);
    world.blackout = false;
    assert_eq!(world.run(2).share(), 50.0);
}

/// A guardrail that fails the candidate back when the value is above 1.
fn guardrail() -> Guardrail {
    Guardrail {
        name: "value".to_owned(),
        query: "value".to_owned(),
        stable_query: None,
        limits: GuardrailLimits {
            max: Some(1.0),
            ..GuardrailLimits::default()
        },
        lasting: Millis::from_secs(30),
        on_breach: OnBreach::FailBack,
        missing: OnMissing::Hold,
    }
}

#[test]
fn guardrail_fails_back_only_to_a_version_that_serves() {
    for (name, stable, expected) in [("well", WELL, 0.0), ("dead", DEAD, 50.0)] {
        let mut world = World::new(50, Ramp::Manual);
        world.spec.rules.guardrails = vec![guardrail()];
        world.run(60).stable = stable;
        world.run(20).value = 2.0;
        world.run(120);
        assert_eq!(world.share(), expected, "{name}");
    }
}

#[test]
fn ramp_waits_for_gates_and_values() {
    let mut world = World::new(50, Ramp::Automatic);
    world.spec.rules.guardrails = vec![guardrail()];
    world.spec.rules.gates = vec![gate()];
    world.value = 2.0;
    assert_eq!(world.run(25).share(), 50.0, "the value is too high");
    world.value = 0.0;
    assert_eq!(world.run(60).share(), 50.0, "the gate is closed");
    world.gates_open = true;
    assert_eq!(world.run(10).share(), 100.0);
}

/// A gate before each step.
fn gate() -> GateRule {
    GateRule {
        name: "qa".to_owned(),
        opens: vec![GateMoment::Step],
        fails_back: false,
        call: GateCall {
            url: "http://127.0.0.1:1/".to_owned(),
            timeout: Millis::from_secs(10),
            opens_on: Vec::new(),
            on_error: OnError::Hold,
            namespace: String::new(),
            metadata: BTreeMap::new(),
        },
    }
}

fn shadow() -> ShadowStep {
    ShadowStep {
        share: Share::whole_percent(20),
        hold: Millis::from_secs(30),
    }
}

#[test]
fn candidate_that_fails_in_the_shadow_gets_no_users() {
    for (name, candidate, expected) in [
        ("dead", DEAD, 0.0),
        ("one of ten", failing(0.1), 0.0),
        ("well", WELL, 50.0),
    ] {
        let mut world = World::new(50, Ramp::Manual);
        world.spec.rules.shadow = Some(shadow());
        world.candidate = candidate;
        let most = (0..600).map(|_| world.run(1).share()).fold(0.0, f64::max);
        assert_eq!(most, expected, "{name}");
        assert_eq!(world.failures(600), 0.0, "{name}: nobody sees it");
    }
}

#[test]
fn shadow_lasts_as_long_as_the_policy_says() {
    for seconds in [15, 120] {
        let mut world = World::new(50, Ramp::Manual);
        let hold = Millis::from_secs(seconds);
        world.spec.rules.shadow = Some(ShadowStep { hold, ..shadow() });
        assert_eq!(world.run(seconds - 1).share(), 0.0, "{hold}");
        assert_eq!(world.run(6).share(), 50.0, "{hold}");
    }
}

#[test]
fn persons_bring_no_candidate_past_its_shadow_by_mistake() {
    let mut world = World::new(50, Ramp::Automatic);
    world.spec.rules.shadow = Some(shadow());
    world.candidate = DEAD;
    assert!(world.run(1).seconds_to_fail_back(60).is_some());
    world.command(Command::Promote);
    assert_eq!(world.release().phase.name(), PhaseName::Verifying);
    assert_eq!(world.run(900).share(), 0.0, "it fails again");
    world.change(Change::Build);
    world.candidate = DEAD;
    world.command(Command::Rollback { force: false });
    world.command(Command::Resume);
    let most = (0..900).map(|_| world.run(1).share()).fold(0.0, f64::max);
    assert_eq!(most, 0.0);
}

#[test]
fn shadow_that_a_policy_gets_later_comes_first_too() {
    for (name, weight, blackout) in [("weight of 0", 0, false), ("blackout", 10, true)] {
        let mut world = World::new(weight, Ramp::Automatic);
        (world.blackout, world.candidate) = (blackout, DEAD);
        world.run(5);
        world.spec.rules.shadow = Some(shadow());
        world.change(Change::Weight(20));
        world.blackout = false;
        let most = (0..900).map(|_| world.run(1).share()).fold(0.0, f64::max);
        assert_eq!(most, 0.0, "{name}");
        world.command(Command::FollowPolicy);
        assert_eq!(world.share(), 0.0, "{name}: it has not passed");
    }
}

#[test]
fn candidate_without_a_shadow_any_more_begins_with_its_weight() {
    for (name, seconds, candidate, expected) in [
        ("in the shadow", 5, WELL, 10.0),
        ("after it failed", 60, DEAD, 0.0),
    ] {
        let mut world = World::new(10, Ramp::Automatic);
        world.spec.rules.hold = Millis::from_secs(60);
        world.spec.rules.shadow = Some(shadow());
        world.candidate = candidate;
        world.run(seconds).change(Change::Shadow(false));
        assert_eq!(world.run(2).share(), expected, "{name}");
    }
}

#[test]
fn shadow_comes_before_what_holds_the_first_users() {
    let mut world = World::new(50, Ramp::Automatic);
    world.spec.rules.shadow = Some(shadow());
    world.blackout = true;
    assert_eq!(world.run(20).release().phase.name(), PhaseName::Verifying);
    world.restart();
    assert_eq!(world.run(100).share(), 0.0, "the blackout holds it");
    world.blackout = false;
    assert_eq!(world.run(3).share(), 50.0);
    assert_eq!(world.run(100).share(), 100.0);
}

#[test]
fn answer_of_a_gate_counts_for_what_was_asked() {
    let mut world = World::new(10, Ramp::Automatic);
    world.run(5);
    let asked = world.release().decision_id;
    world.change(Change::Build);
    assert!(world.release().decision_id > asked, "the next build");
    world.change(Change::Approvals(true));
    world.run(5).change(Change::Steps(true));
    world.change(Change::Approvals(true));
    world.command(Command::Approve);
    assert!(world.release().approval.approved.is_some());
    world.candidate = DEAD;
    assert!(world.seconds_to_fail_back(60).is_some());
    assert_eq!(world.release().approval, StepApproval::default());
}

#[test]
fn gate_fails_nothing_back_where_a_person_decides() {
    let mut world = World::new(50, Ramp::Manual);
    let mut gate = gate();
    (gate.opens, gate.fails_back) = (Vec::new(), true);
    world.spec.rules.gates = vec![gate];
    world.run(5);
    let asked = |world: &World| {
        let Circumstances { now, outside, .. } = world.circumstances();
        let member = world.fleet.member("0").expect("a release");
        member.gates_to_ask(outside, now).count()
    };
    assert_eq!(asked(&world), 1);
    world.command(Command::Unguard(Millis::from_secs(60)));
    assert_eq!(asked(&world), 0);
    world.run(61);
    assert_eq!(asked(&world), 1);
}

/// What happens to a world.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// The candidate fails so much, and can serve this part of all requests.
    Candidate(f64, f64),
    /// The same of the stable version.
    Stable(f64, f64),
    /// The controller restarts.
    Restart,
    /// An Envoy comes whose counters are not read, or goes.
    Unseen(usize),
    /// Only this part of the traffic is seen.
    Seen(f64),
    /// The policy has another weight.
    Weight(u8),
    /// The policy has other steps.
    Steps(bool),
    /// The policy names another build, which is well.
    Build,
    /// A person stops all releases, or lets them go on.
    Blackout(bool),
    /// A person has to look at each step, or at none.
    Approvals(bool),
    /// New candidates begin in the shadow, or not.
    Shadow(bool),
    /// Each step waits for a gate, which is open or not.
    Gate(bool),
    /// The policy has a guardrail, whose value is this.
    Value(f64),
    /// The candidate loses its hosts or gets them, and Envoys report that or not.
    Hosts(bool, bool),
    Command(Command),
}

fn changes() -> impl Strategy<Value = Vec<(Change, u64)>> {
    let share = || prop::sample::select(vec![0u8, 10, 50, 90, 100]);
    let health = || {
        (
            prop::sample::select(vec![0.0, 0.02, 0.1, 0.3, 0.6, 1.0]),
            prop::sample::select(vec![0.3, 0.7, 10.0]),
        )
    };
    let command = prop_oneof![
        Just(Command::Promote),
        Just(Command::Approve),
        Just(Command::Pause),
        Just(Command::Resume),
        Just(Command::Rollback { force: false }),
        Just(Command::FollowPolicy),
        Just(Command::Unlock),
        share().prop_map(|it| Command::SetWeight(Share::whole_percent(it))),
    ];
    let one = prop_oneof![
        4 => health().prop_map(|(errors, capacity)| Change::Candidate(errors, capacity)),
        4 => health().prop_map(|(errors, capacity)| Change::Stable(errors, capacity)),
        1 => Just(Change::Restart),
        1 => (0usize..2).prop_map(Change::Unseen),
        1 => prop::sample::select(vec![0.5, 1.0]).prop_map(Change::Seen),
        1 => share().prop_map(Change::Weight),
        1 => any::<bool>().prop_map(Change::Steps),
        1 => Just(Change::Build),
        1 => any::<bool>().prop_map(Change::Blackout),
        1 => any::<bool>().prop_map(Change::Approvals),
        1 => any::<bool>().prop_map(Change::Gate),
        1 => any::<bool>().prop_map(Change::Shadow),
        1 => prop::sample::select(vec![0.0, 2.0]).prop_map(Change::Value),
        1 => any::<(bool, bool)>().prop_map(|(is_up, is_known)| Change::Hosts(is_up, is_known)),
        2 => command.prop_map(Change::Command),
    ];
    prop::collection::vec((one, prop_oneof![1u64..20, 20u64..400]), 1..8)
}

impl World {
    fn change(&mut self, change: Change) {
        let version = |errors, capacity| Version {
            capacity: capacity * self.rate,
            ..failing(errors)
        };
        match change {
            Change::Candidate(errors, capacity) => {
                self.candidate = version(errors, capacity);
                self.hosts = self.hosts.and(Some(HostStatus::Available));
            }
            Change::Stable(errors, capacity) => self.stable = version(errors, capacity),
            Change::Restart => self.restart(),
            Change::Unseen(unseen) => self.unseen = unseen,
            Change::Seen(seen) => self.seen = seen,
            Change::Weight(weight) => {
                self.spec.rules.weight = Share::whole_percent(weight);
                self.begin();
            }
            Change::Steps(many) => {
                let steps: &[u8] = if many { &[1, 10, 100] } else { &[50, 100] };
                let steps = steps.iter().copied().map(Share::whole_percent);
                self.spec.rules.steps = steps.collect();
                self.begin();
            }
            Change::Build => {
                self.builds += 1;
                self.spec.attempt.build_id = Some(self.builds.to_string());
                self.candidate = WELL;
                self.begin();
            }
            Change::Blackout(blackout) => self.blackout = blackout,
            Change::Approvals(all) => {
                let steps = all.then(|| self.spec.rules.steps.clone());
                self.spec.rules.approved_steps = steps.unwrap_or_default();
                self.begin();
            }
            Change::Shadow(begins) => {
                self.spec.rules.shadow = begins.then(shadow);
                self.begin();
            }
            Change::Gate(is_open) => {
                self.gates_open = is_open;
                self.spec.rules.gates = vec![gate()];
                self.begin();
            }
            Change::Value(value) => {
                self.value = value;
                self.spec.rules.guardrails = vec![guardrail()];
                self.begin();
            }
            Change::Hosts(is_up, is_known) => self.set_hosts(is_up, is_known),
            Change::Command(command) => self.command(command),
        }
    }

    /// The part of the requests that fails when the candidate has this share and keeps it.
    fn failing_at(&self, share: f64) -> f64 {
        let part = |version: &Version, share: f64| {
            let served = share.min(version.capacity / self.rate);
            share - served * (1.0 - version.errors)
        };
        part(&self.candidate, share) + part(&self.stable, 1.0 - share)
    }
}

/// For how many seconds without a break clients are worse off than with the share that persons and the policy gave the
/// candidate: by a quarter of the requests, and by an eighth. And what happened.
fn longest_harm(mut world: World, changes: &[(Change, u64)]) -> ([usize; 2], String) {
    world.run(60);
    let mut given = world.share() / 100.0;
    let (mut harm, mut longest) = ([0; 2], [0; 2]);
    let mut story = String::new();
    let mut lately = [0.0; 5];
    for (change, seconds) in changes {
        let before = world.share();
        world.change(*change);
        // A build that has failed for good is no longer an alternative.
        if world.share() != before || before == 0.0 && world.release().failed.is_some() {
            given = world.share() / 100.0;
        }
        // These say what the candidate shall have, also when it has that already.
        let is_refused = matches!(change, Change::Command(_)) && world.is_refused;
        if !is_refused
            && matches!(
                change,
                Change::Build
                    | Change::Command(
                        Command::Promote
                            | Command::Rollback { .. }
                            | Command::SetWeight(_)
                            | Command::FollowPolicy
                    )
            )
        {
            given = world.share() / 100.0;
        }
        story += &format!(
            "\n{:>5} s: {change:?}, {}",
            world.second,
            world.release().phase.name()
        );
        for _ in 0..*seconds {
            let phase = world.release().phase.clone();
            world.run(1);
            let now = &world.release().phase;
            // The policy wants the ramp.
            if matches!(now.name(), PhaseName::Ramping | PhaseName::Stable) {
                given = given.max(now.share().fraction());
            }
            if now.name() != phase.name() || now.share() != phase.share() {
                story += &format!("\n{:>5} s: {} {}", world.second, now.name(), now.share());
            }
            let failed = world.failed.last().copied().unwrap_or(0.0);
            lately.rotate_left(1);
            lately[4] = failed - world.failing_at(given);
            let worse = lately.iter().sum::<f64>() / 5.0;
            for (at, limit) in [0.25, 0.12].into_iter().enumerate() {
                harm[at] = if worse > limit { harm[at] + 1 } else { 0 };
                longest[at] = longest[at].max(harm[at]);
            }
        }
    }
    (longest, story)
}

#[test]
fn clients_suffer_when_the_stable_version_is_not_checked() {
    let changes = [
        (Change::Stable(1.0, 10.0), 20),
        (Change::Candidate(0.3, 10.0), 300),
    ];
    for (trusts_stable, is_long) in [(false, false), (true, true)] {
        let mut world = World::new(90, Ramp::Manual);
        world.trusts_stable = trusts_stable;
        let (longest, story) = longest_harm(world, &changes);
        assert_eq!(longest[0] > 10, is_long, "{longest:?}:{story}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// A loop that fails back, compared with none: the candidate keeps the share there that persons and the policy gave.
    #[test]
    fn clients_are_never_worse_off_for_long(
        share in prop::sample::select(vec![10u8, 50, 90, 99, 100]),
        rate in 10.0..1000.0f64,
        ramp in prop::sample::select(vec![Ramp::Manual, Ramp::Automatic]),
        changes in changes(),
    ) {
        let mut world = World::new(share, ramp);
        world.rate = rate;
        let (longest, story) = longest_harm(world, &changes);
        prop_assert!(longest[0] <= 10 && longest[1] <= 20, "{longest:?} s worse than without a loop:{story}");
    }

    /// A step back gives users to a failing stable version for 20 s, and the mean over five seconds lags behind that.
    #[test]
    fn deadline_never_leaves_clients_worse_off_for_long(rate in 10.0..1000.0f64, changes in changes()) {
        let (longest, story) = longest_harm(World { rate, ..World::with_deadline() }, &changes);
        prop_assert!(longest[1] <= 30, "{longest:?} s worse than without a loop:{story}");
    }
}
