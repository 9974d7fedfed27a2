//! Policies, commands and samples in, proposals out.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::builds::{BuildCommand, BuildRequest, Slot, Slots};
use crate::duration::Millis;
use crate::machine::{Command, CommandRequest, Expected, MovePolicy, MovedBy, PhaseName, Ramp};
use crate::samples::{Counts, Sample};
use crate::settings::Settings;

type Specs = BTreeMap<String, ReleaseSpec>;

fn spec(candidate: &str, weight: u8, ramp: Ramp) -> ReleaseSpec {
    let settings = Settings::all_triggers();
    let steps = [1, 5, 10, 25, 50, 100].map(Share::whole_percent).to_vec();
    let rules = MovePolicy {
        weight: Share::whole_percent(weight),
        ramp,
        ..MovePolicy::new(&settings, steps, Millis::from_secs(300))
    };
    ReleaseSpec {
        is_limited: false,
        attempt: Attempt {
            candidate: candidate.to_owned(),
            build_id: Some("b1".to_owned()),
            stable: "v1".to_owned(),
        },
        candidate_cluster: format!("shop_{candidate}"),
        stable_cluster: "shop_v1".to_owned(),
        critical: BTreeMap::new(),
        settings,
        rules,
    }
}

fn shop(spec: ReleaseSpec) -> Specs {
    [("shop".to_owned(), spec)].into()
}

/// A fleet whose proposals are all stored.
#[derive(Default)]
struct Run {
    fleet: Fleet,
    second: u64,
}

impl Run {
    fn of(spec: ReleaseSpec) -> Self {
        let mut run = Self::default();
        run.follow(&shop(spec));
        run
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            now: Moment::from_unix_millis(1_000_000 + self.second * 1000),
            jitter: Jitter::new(0.0),
            confirmed: Some(Share::FULL),
            unseen: 0,
            outside: Outside::default(),
        }
    }

    fn follow(&mut self, specs: &Specs) -> Reconciled {
        self.second += 1;
        let reconciled = self
            .fleet
            .reconcile(&specs.clone().into(), &self.circumstances());
        for proposal in &reconciled.proposals {
            self.fleet.accept(proposal);
        }
        reconciled
    }

    fn command(&mut self, command: Command) {
        self.second += 1;
        let request = CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        let event = Event::Command(request);
        let proposal = self.fleet.step("shop", event, &self.circumstances());
        self.fleet.accept(&proposal.unwrap());
    }

    /// A second in which the candidate answered 100 requests with so many errors.
    fn tick(&mut self, errors: u64) -> Vec<Proposal> {
        self.second += 1;
        let sample = |errors| {
            Sample::fresh(Counts {
                requests: 100,
                errors,
                timed: 100,
                ..Counts::default()
            })
        };
        let samples = ReleaseSamples {
            candidate: sample(errors),
            stable: sample(0),
            critical: BTreeMap::new(),
        };
        let samples = Tick {
            releases: [("shop".to_owned(), samples)].into(),
            interval: Millis::from_secs(1),
            ..Tick::default()
        };
        let ticked = self.fleet.tick(&samples, self.circumstances().now);
        for proposal in &ticked.proposals {
            self.fleet.accept(proposal);
        }
        ticked.proposals
    }

    fn release(&self) -> &Release {
        &self.fleet.member("shop").unwrap().release
    }

    fn share(&self) -> f64 {
        self.release().phase.share().as_percent()
    }

    fn pending(&self) -> Option<f64> {
        let pending = self.release().pending_edit;
        pending.map(|edit| edit.weight.as_percent())
    }
}

#[test]
fn candidate_starts_with_the_policys_weight() {
    let cases = [
        ("automatic", Ramp::Automatic, PhaseName::Ramping),
        ("manual", Ramp::Manual, PhaseName::Stable),
        ("unguarded", Ramp::Unguarded, PhaseName::Stable),
    ];
    for (name, ramp, phase) in cases {
        let run = Run::of(spec("v2", 10, ramp));
        assert_eq!(
            (run.release().phase.name(), run.share()),
            (phase, 10.0),
            "{name}"
        );
    }
}

#[test]
fn edit_is_followed_until_a_command_moves_the_share() {
    let mut run = Run::of(spec("v2", 10, Ramp::Unguarded));
    run.follow(&shop(spec("v2", 50, Ramp::Unguarded)));
    assert_eq!((run.share(), run.pending()), (50.0, None));
    assert_eq!(run.release().moved_by, MovedBy::Policy);

    run.command(Command::SetWeight(Share::whole_percent(20)));
    run.follow(&shop(spec("v2", 100, Ramp::Unguarded)));
    assert_eq!((run.share(), run.pending()), (20.0, Some(100.0)));
    let again = run.follow(&shop(spec("v2", 100, Ramp::Unguarded)));
    assert_eq!(again, Reconciled::default(), "noted once");

    run.command(Command::FollowPolicy);
    assert_eq!((run.share(), run.pending()), (100.0, None));
    run.follow(&shop(spec("v2", 30, Ramp::Unguarded)));
    assert_eq!((run.share(), run.pending()), (30.0, None));
}

#[test]
fn pending_edit_ends_by_command_edit_or_new_build() {
    let edited = || {
        let mut run = Run::of(spec("v2", 50, Ramp::Manual));
        run.command(Command::Rollback { force: false });
        run.follow(&shop(spec("v2", 25, Ramp::Manual)));
        assert_eq!((run.share(), run.pending()), (0.0, Some(25.0)));
        run
    };
    let mut run = edited();
    run.command(Command::Pause);
    assert_eq!(run.pending(), Some(25.0), "a pause decides no share");
    run.command(Command::Resume);
    assert_eq!((run.share(), run.pending()), (0.0, None), "resumed");

    let mut run = edited();
    run.follow(&shop(spec("v2", 50, Ramp::Manual)));
    assert_eq!((run.share(), run.pending()), (0.0, None), "edited back");

    let mut run = edited();
    let mut rebuilt = spec("v2", 25, Ramp::Manual);
    rebuilt.attempt.build_id = Some("b2".to_owned());
    run.follow(&shop(rebuilt));
    assert_eq!(
        (run.share(), run.pending()),
        (0.0, None),
        "a new build waits"
    );
    run.command(Command::Resume);
    assert_eq!((run.share(), run.pending()), (25.0, None), "and begins");
}

#[test]
fn new_build_after_a_fail_back_begins_at_once() {
    let mut run = Run::of(spec("v2", 50, Ramp::Automatic));
    for _ in 0..20 {
        run.tick(100);
    }
    assert_eq!(run.release().phase.name(), PhaseName::FailedBack);
    let mut rebuilt = spec("v2", 25, Ramp::Automatic);
    rebuilt.attempt.build_id = Some("b2".to_owned());
    run.follow(&shop(rebuilt));
    assert_eq!(
        run.share(),
        25.0,
        "it does not wait for the old build's cool-down"
    );
}

#[test]
fn edit_does_not_undo_a_fail_back() {
    let mut run = Run::of(spec("v2", 100, Ramp::Automatic));
    for _ in 0..20 {
        run.tick(100);
    }
    assert_eq!(run.release().phase.name(), PhaseName::FailedBack);
    run.follow(&shop(spec("v2", 80, Ramp::Automatic)));
    assert_eq!((run.share(), run.pending()), (0.0, Some(80.0)));
}

#[test]
fn removing_degrade_moves_nothing() {
    let mut run = Run::of(spec("v2", 25, Ramp::Automatic));
    run.follow(&shop(spec("v2", 25, Ramp::Unguarded)));
    for _ in 0..20 {
        run.tick(100);
    }
    assert_eq!(run.release().phase.name(), PhaseName::Stable);
    assert_eq!(run.share(), 25.0);

    let mut run = Run::of(spec("v2", 100, Ramp::Automatic));
    for _ in 0..20 {
        run.tick(100);
    }
    run.follow(&shop(spec("v2", 100, Ramp::Unguarded)));
    run.tick(0);
    assert_eq!(run.release().phase.name(), PhaseName::FailedBack);
    run.command(Command::Promote);
    assert_eq!(run.share(), 1.0, "the first step, by a person");
}

#[test]
fn release_is_kept_while_its_service_is_not_in_the_policy() {
    let mut run = Run::of(spec("v2", 10, Ramp::Unguarded));
    run.command(Command::SetWeight(Share::whole_percent(40)));
    run.follow(&Specs::new());
    assert!(run.fleet.member("shop").is_none());
    run.follow(&shop(spec("v2", 10, Ramp::Unguarded)));
    assert_eq!(run.share(), 40.0, "it comes back with its share");
    run.follow(&Specs::new());
    run.follow(&shop(spec("v3", 5, Ramp::Unguarded)));
    assert_eq!(run.share(), 5.0, "another candidate is new");
    run.follow(&shop(spec("v2", 10, Ramp::Unguarded)));
    assert_eq!(run.share(), 40.0, "the edit was undone");
    let mut rebuilt = spec("v2", 10, Ramp::Unguarded);
    rebuilt.attempt.build_id = Some("b2".to_owned());
    run.follow(&shop(rebuilt));
    assert_eq!(run.share(), 10.0, "another build is new");
}

#[test]
fn restart_resumes_all_releases_at_once() {
    let run = Run::of(spec("v2", 10, Ramp::Automatic));
    let stored = run.fleet.members();
    let stored = stored.map(|(service, member)| {
        let record = (member.attempt.clone(), member.release.clone());
        (service.to_owned(), record)
    });
    let mut restarted = Run {
        fleet: Fleet::restore(stored.collect()),
        second: 100,
    };
    let reconciled = restarted.follow(&shop(spec("v2", 10, Ramp::Automatic)));
    let events: Vec<_> = reconciled.proposals.iter().map(|it| &it.event).collect();
    assert_eq!(events, [&Some(Event::Restarted)]);
    assert_eq!(restarted.share(), 10.0);
}

#[test]
fn new_candidate_waits_for_the_end_of_a_fail_back() {
    let mut with_log = spec("v2", 100, Ramp::Automatic);
    with_log.rules.sync_log = true;
    let mut run = Run::of(with_log);
    run.command(Command::Rollback { force: false });
    assert_eq!(run.release().phase.name(), PhaseName::Freezing);
    let waiting = run.follow(&shop(spec("v3", 5, Ramp::Automatic))).waiting;
    assert_eq!(waiting, ["shop"]);
    assert_eq!(run.fleet.member("shop").unwrap().attempt.candidate, "v2");
    run.command(Command::Rollback { force: true });
    run.command(Command::Resume);
    let after = run.follow(&shop(spec("v3", 5, Ramp::Automatic)));
    assert_eq!(after.waiting, Vec::<String>::new());
    assert_eq!(run.share(), 5.0);
}

#[test]
fn release_that_was_not_stored_begins_again() {
    let mut fleet = Fleet::default();
    let circumstances = Run::default().circumstances();
    let specs = shop(spec("v2", 10, Ramp::Manual));
    let begun = fleet
        .reconcile(&specs.clone().into(), &circumstances)
        .proposals;
    assert_eq!(begun.len(), 1);
    fleet.discard(&begun[0]);
    assert_eq!(
        fleet
            .reconcile(&specs.clone().into(), &circumstances)
            .proposals,
        begun
    );

    // Also the next release of a paused service, which waits.
    let mut run = Run::of(spec("v2", 10, Ramp::Manual));
    run.command(Command::Pause);
    let next = shop(spec("v3", 50, Ramp::Manual));
    let circumstances = run.circumstances();
    let begun = run
        .fleet
        .reconcile(&next.clone().into(), &circumstances)
        .proposals;
    assert_eq!(begun[0].after.phase.share(), Share::ZERO);
    run.fleet.discard(&begun[0]);
    assert_eq!(
        run.fleet
            .reconcile(&next.clone().into(), &circumstances)
            .proposals,
        begun
    );
}

#[test]
fn samples_survive_a_recording() {
    let mut run = Run::of(spec("v2", 10, Ramp::Automatic));
    run.tick(3);
    let purchases = RouteSamples {
        candidate: Sample::Idle,
        stable: Sample::Idle,
    };
    let sample = ReleaseSamples {
        candidate: Sample::Idle,
        stable: Sample::Idle,
        critical: [("purchases".to_owned(), purchases)].into(),
    };
    let samples = Tick {
        releases: [("shop".to_owned(), sample)].into(),
        jitter: 0.5,
        ..Tick::default()
    };
    let line = serde_json::to_string(&samples).unwrap();
    assert_eq!(serde_json::from_str::<Tick>(&line).unwrap(), samples);
}

fn slots_with_candidate() -> Slots {
    let slot = |name: &str| Slot {
        name: name.to_owned(),
        cluster: format!("shop_{name}"),
        build: None,
    };
    let request = BuildRequest {
        command: BuildCommand::Release {
            build: "b1".to_owned(),
            slot: None,
        },
        owner: "ci".to_owned(),
        retry: false,
        force: false,
    };
    let idle = Slots::new(slot("v1"), slot("v2"));
    idle.after(&request, None, Moment::default())
        .unwrap()
        .unwrap()
}

#[test]
fn open_pages_follow_the_steps_only_while_no_request_reaches_the_candidate() {
    for (case, deadline, [stable, candidate], expected) in [
        (
            "nobody navigates",
            300,
            [0, 0],
            &[(30, 25.0), (60, 50.0), (90, 100.0)][..],
        ),
        (
            "other users navigate",
            300,
            [9, 0],
            &[(150, 25.0), (180, 50.0), (210, 100.0)],
        ),
        (
            "a short deadline",
            10,
            [0, 0],
            &[(5, 25.0), (10, 50.0), (15, 100.0)],
        ),
        ("the candidate has a request", 300, [0, 1], &[]),
    ] {
        let mut slots = slots_with_candidate();
        let mut spec = spec("v2", 25, Ramp::Automatic);
        spec.rules.serial = slots.serial();
        let begun = Moment::default();
        let mut member = Member::new("shop", Release::begin(&spec.rules, begun), spec, begun);
        member.has_users_since = Some(begun);
        member.terms.within = Some(Millis::from_secs(deadline));
        let traffic = &mut member.stages.observed.evidence.table.traffic;
        (traffic.stable.real, traffic.candidate.real) = (stable, candidate);

        let moves = (0..600).filter_map(|second| {
            slots = slots.with_more_moved_pages(&member, begun.after(Millis::from_secs(second)))?;
            Some((second, slots.moved_pages()?.as_percent()))
        });
        assert_eq!(Vec::from_iter(moves), expected, "{case}");
    }
}
