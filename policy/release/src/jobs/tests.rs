use ombre_plan::outcomes::SmokeAnswer;
use ombre_plan::probe::ReadyCheck;
use ombre_plan::smoke::SmokeToken;
use ombre_plan::token::TokenHash;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;
use crate::duration::{Millis, Moment};

const TIMEOUT: Millis = Millis::from_secs(600);

/// A service whose job `j` ships the build `b` in place of `a`.
struct World {
    table: JobTable,
    heartbeats: Heartbeats,
    stable: &'static str,
    spare: Spare<'static>,
    answers: Vec<SmokeAnswer>,
    has_reports: bool,
    now: Moment,
}

fn token() -> SmokeToken {
    SmokeToken::new(TokenHash::of(b"token"), u64::MAX)
}

fn job(id: &'static str, build: &'static str) -> Applicant<'static> {
    let mut applicant = Applicant::new(id, Some(build));
    applicant.timeout = Some(TIMEOUT);
    applicant
}

impl World {
    fn new() -> Self {
        let now = Moment::default();
        let mut world = Self {
            table: JobTable::default(),
            heartbeats: Heartbeats::new(now),
            stable: "a",
            spare: Spare::Free(now),
            answers: Vec::new(),
            has_reports: true,
            now,
        };
        world.run(LEASE, &[]);
        world
    }

    /// Takes `j` to a stage by the events that lead there.
    fn at(stage: &str) -> Self {
        let (mut world, j) = (Self::new(), job("j", "b"));
        let check = ReadyCheck::any_answer();
        let steps = match stage {
            "queued" => vec![Event::Request(j, Offer::Busy)],
            "draining" => vec![Event::Request(j, Offer::Draining)],
            "deploying" => vec![],
            "awaiting_ready" => vec![Event::Deployed("j", check)],
            "testing" => vec![Event::Deployed("j", check), Event::Test("j", token())],
            "ramping" | "watching" | "draining home" | "deploying home" | "returning" => {
                vec![Event::Release(j)]
            }
            "switching" => vec![Event::Switch("j")],
            "stopping" => vec![Event::Leave("j"), Event::Stop(j)],
            "ending" => vec![Event::Cancel {
                build: None,
                by: "ann",
            }],
            "ended" => vec![Event::Leave("j")],
            _ => panic!("{stage}"),
        };
        world.heartbeats.hear("shop", "j", world.now);
        if !matches!(stage, "queued" | "draining") {
            world.step(Event::Request(j, Offer::Free));
            world.spare = Spare::Reserved("j");
        }
        for event in steps {
            world.step(event);
        }
        world.spare = match stage {
            "queued" | "draining" | "ended" => Spare::Free(world.now),
            "ramping" => Spare::Candidate("b", Stage::Ramping),
            "watching" => Spare::Candidate("b", Stage::Watching),
            "switching" => Spare::Previous(Some("b")),
            "draining home" | "deploying home" | "returning" => Spare::Previous(Some("a")),
            _ => Spare::Reserved("j"),
        };
        if matches!(stage, "draining home" | "deploying home" | "returning") {
            world.stable = "b";
        }
        if matches!(stage, "deploying home" | "returning") {
            world.step(Event::Request(j, Offer::Free));
            world.spare = Spare::Reserved("j");
        }
        if stage == "returning" {
            world.step(Event::Release(j));
            world.spare = Spare::Candidate("b", Stage::Returning);
        }
        assert_eq!(world.step(Event::Tick), []);
        assert!(stage.starts_with(world.stage("j").name()), "{stage}");
        world
    }

    fn step(&mut self, event: Event<'_>) -> Vec<Effect> {
        let facts = Facts {
            roll: None,
            stable: Some(self.stable),
            is_away: self.stable == "b",
            spare: self.spare.clone(),
            liveness: self.heartbeats.liveness("shop"),
            smoke_answers: self.answers.clone(),
            has_smoke_reports: self.has_reports,
            takeover: match self.spare {
                Spare::Candidate(_, Stage::Returning) => Takeover::Never,
                _ => Takeover::IfAbandoned,
            },
            is_in_group: false,
        };
        let effects = self.table.step(event, &facts, self.now);
        if effects.contains(&Effect::FreeSlot) {
            self.spare = Spare::Free(self.now);
        }
        if effects.contains(&Effect::ReserveSlot) {
            self.spare = Spare::Reserved("j");
        }
        effects
    }

    /// Lets the controller run, while these runners send heartbeats.
    fn run(&mut self, span: Millis, alive: &[&str]) -> Vec<Effect> {
        let mut effects = Vec::new();
        for _ in 0..span.get() / 1000 {
            self.now = self.now.after(Millis::from_secs(1));
            self.heartbeats.observe(self.now);
            for id in alive {
                self.heartbeats.hear("shop", id, self.now);
            }
            effects.extend(self.step(Event::Tick));
        }
        effects
    }

    /// A request for the slot, as the controller passes it on.
    fn ask(&mut self, applicant: Applicant<'static>) -> Vec<Effect> {
        self.heartbeats.hear("shop", applicant.id, self.now);
        let mut effects = self.step(Event::Heard(applicant.id));
        let offer = match self.spare {
            Spare::Free(_) => Offer::Free,
            _ => Offer::Busy,
        };
        effects.extend(self.step(Event::Request(applicant, offer)));
        effects
    }

    fn stage(&self, id: &str) -> &Stage {
        &self.table.job(id).unwrap().stage
    }

    /// The stage of `j` with its outcome, and the effects on the slots and the release.
    fn describe(&self, effects: &[Effect]) -> String {
        let stage = self.stage("j");
        let mut words = vec![stage.name().to_owned()];
        words.extend(stage.outcome().map(|outcome| format!("{outcome:?}")));
        words.extend(effects.iter().filter_map(|effect| match effect {
            Effect::FreeSlot => Some("frees".to_owned()),
            Effect::RollBack(cause) => Some(format!("rolls back: {cause:?}")),
            _ => None,
        }));
        words.join(" ").replace('"', "")
    }
}

/// Each stage, and what follows a timeout, a cancel, a silent runner, a hotfix and an undo. `=` means no change.
#[rustfmt::skip]
const TABLE: [(&str, [&str; 5]); 14] = [
    ("queued",         ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Place)",       "ended Overtaken(x)",          "ended Overtaken(x)"]),
    ("draining",       ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Place)",       "ended Overtaken(x)",          "ended Overtaken(x)"]),
    ("deploying",      ["ending TimedOut",      "ending Cancelled(ops)",                      "ended Silent(Lease) frees", "ending Overtaken(x)",         "ending Overtaken(x)"]),
    ("awaiting_ready", ["ended TimedOut frees", "ended Cancelled(ops) frees",                 "ended Silent(Lease) frees", "ended Overtaken(x) frees",    "ended Overtaken(x) frees"]),
    ("testing",        ["ending TimedOut",      "ending Cancelled(ops)",                      "ended Failed frees",        "ending Overtaken(x)",         "ending Overtaken(x)"]),
    ("ramping",        ["ended TimedOut",       "ended Cancelled(ops) rolls back: Cancelled", "ended Silent(Release)",     "ramping rolls back: Hotfix",  "ramping rolls back: Hotfix"]),
    ("watching",       ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Release)",     "watching rolls back: Hotfix", "watching rolls back: Hotfix"]),
    ("draining home",  ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Release)",     "=",                           "="]),
    ("deploying home", ["ending TimedOut",      "ending Cancelled(ops)",                      "ended Silent(Lease) frees", "=",                           "="]),
    ("returning",      ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Release)",     "=",                           "="]),
    ("switching",      ["ended TimedOut",       "ended Cancelled(ops)",                       "ended Silent(Release)",     "=",                           "="]),
    ("stopping",       ["ending TimedOut",      "ending Cancelled(ops)",                      "ended Silent(StopLease) frees", "=",                           "="]),
    ("ending",         ["=",                    "=",                                          "ended Cancelled(ann) frees", "=",                          "="]),
    ("ended",          ["=",                    "=",                                          "=",                         "=",                           "="]),
];

#[test]
fn every_stage_handles_every_event() {
    type Incident = fn(&mut World) -> Vec<Effect>;
    let incidents: [(&str, Incident); 7] = [
        ("timeout", |world| {
            world.run(TIMEOUT.saturating_add(Millis::from_secs(60)), &["j"])
        }),
        ("cancel", |world| {
            world.step(Event::Cancel {
                build: None,
                by: "ops",
            })
        }),
        ("silent runner", |world| world.run(LEASE, &[])),
        ("hotfix", |world| {
            let mut hotfix = job("k", "x");
            hotfix.is_urgent = true;
            world.ask(hotfix)
        }),
        ("undo", |world| {
            let mut undo = job("k", "x");
            undo.is_undo = true;
            world.ask(undo)
        }),
        ("suspended controller", |world| {
            world.now = world.now.after(Millis::from_secs(45));
            world.run(Millis::from_secs(19), &[])
        }),
        ("replaced controller", |world| {
            let stored = serde_json::to_string(&world.table).unwrap();
            world.table = serde_json::from_str(&stored).unwrap();
            world.now = world.now.after(Millis::from_secs(45));
            world.heartbeats = Heartbeats::new(world.now);
            world.run(Millis::from_secs(19), &[])
        }),
    ];
    for (stage, expected) in TABLE {
        // A controller's absence changes no stage.
        let expected = expected.into_iter().chain(["=", "="]);
        for ((name, incident), expected) in incidents.into_iter().zip(expected) {
            let mut world = World::at(stage);
            let before = world.describe(&[]);
            let effects = incident(&mut world);
            let expected = if expected == "=" { &before } else { expected };
            assert_eq!(world.describe(&effects), expected, "{name} while {stage}");
            world.run(LEASE, &[]);
            assert_eq!(world.table.active().count(), 0, "{name} while {stage}");
        }
    }
}

#[test]
fn cancelled_job_keeps_the_slot_until_its_command_has_ended() {
    let mut world = World::at("ending");
    let cancelled = Effect::from(Refusal::Cancelled { by: "ann".into() });
    assert_eq!(world.step(Event::Renew("j")), [cancelled]);
    world.run(Millis::from_secs(120), &["j"]);
    assert!(matches!(world.ask(job("k", "c"))[..], [Effect::Wait(_)]));
    assert_eq!(world.step(Event::Leave("j")), [Effect::FreeSlot]);
    assert_eq!(world.ask(job("k", "c")), []);
    assert_eq!(*world.stage("k"), Stage::Deploying);
}

#[test]
fn cancel_names_the_running_job_before_the_queue() {
    let mut world = World::at("awaiting_ready");
    for (id, build) in [("k", "c"), ("l", "d")] {
        world.ask(job(id, build));
    }
    let mut cancel = |build| match world.step(Event::Cancel { build, by: "ops" }).pop() {
        Some(Effect::Record(Milestone::Cancelled { build, .. })) => build.unwrap(),
        other => format!("{other:?}"),
    };
    let cancelled = [Some("d"), Some("z"), None, None, None].map(&mut cancel);
    let none = "Some(Refuse(NoJob))";
    assert_eq!(cancelled, ["d", none, "b", "c", none]);
}

#[test]
fn runners_that_return_from_a_partition_keep_their_claims() {
    for stage in ["deploying", "ramping"] {
        let mut world = World::at(stage);
        for (id, build) in [("k", "c"), ("l", "d")] {
            world.ask(job(id, build));
        }
        world.run(Millis::from_secs(45), &[]);
        assert_eq!(world.table.active().count(), 0);
        for (id, build) in [("l", "d"), ("k", "c")] {
            let effects = world.ask(job(id, build));
            assert!(matches!(effects[..], [Effect::Wait(_)]), "{effects:?}");
        }
        world.heartbeats.hear("shop", "j", world.now);
        world.step(Event::Heard("j"));
        world.run(Millis::from_secs(30), &["j", "k", "l"]);
        let stages = world.table.active().map(|it| (&*it.id, it.stage.name()));
        let expected = [("j", stage), ("k", "queued"), ("l", "queued")];
        assert_eq!(Vec::from_iter(stages), expected);
    }
}

#[test]
fn silent_runner_loses_a_slot_that_another_job_has_had() {
    let mut world = World::at("deploying");
    world.run(LEASE, &[]);
    assert_eq!(world.ask(job("k", "c")), []);
    world.spare = Spare::Reserved("k");
    world.step(Event::Leave("k"));
    world.heartbeats.hear("shop", "j", world.now);
    assert_eq!(world.step(Event::Heard("j")), []);
    for event in [Event::Renew("j"), Event::Release(job("j", "b"))] {
        let effects = world.step(event);
        let is_refused = matches!(effects[..], [Effect::Refuse(Refusal::Overtaken { .. })]);
        assert!(is_refused, "{effects:?}");
    }
}

#[test]
fn smoke_test_needs_an_answer_of_the_canary() {
    use SmokeAnswer::{Answered, Failed, Served};
    for (answers, refusal, is_evidence) in [
        (&[][..], Some(Refusal::Untested), false),
        (&[Failed], Some(Refusal::OnlyFailures), false),
        (&[Answered], None, false),
        (&[Served, Answered], None, true),
        (&[Failed, Served], None, false),
    ] {
        let mut world = World::at("testing");
        world.has_reports = false;
        let release = Event::Release(job("j", "b"));
        assert_eq!(world.step(release.clone()), [Effect::Wait(Wait::Reports)]);
        for answer in answers {
            world.answers = vec![*answer];
            world.step(Event::Tick);
        }
        world.has_reports = true;
        let refusal = refusal.map(Effect::from);
        assert_eq!(world.step(release), refusal.as_slice(), "{answers:?}");
        assert_eq!(world.table.is_smoke_tested("b"), is_evidence, "{answers:?}");
    }
}

#[test]
fn overtaken_smoke_test_is_stopped_and_keeps_its_token_until_then() {
    let (mut world, mut hotfix) = (World::at("testing"), job("k", "x"));
    hotfix.is_urgent = true;
    world.ask(hotfix);
    assert!(matches!(
        world.step(Event::Renew("j"))[..],
        [Effect::Refuse(_)]
    ));
    assert_eq!(world.table.smoke_token(), Some(&token()));
    world.step(Event::Leave("j"));
    assert_eq!(world.table.smoke_token(), None);
}

#[test]
fn job_that_has_left_can_be_rerun_before_the_next_takes_over() {
    let mut world = World::at("ramping");
    world.step(Event::Leave("j"));
    for (seconds, takes_over) in [(19, false), (1, true)] {
        world.run(Millis::from_secs(seconds), &["k"]);
        let effects = world.ask(job("k", "c"));
        let rollback = Effect::RollBack(RollbackCause::Abandoned);
        assert_eq!(effects.contains(&rollback), takes_over);
    }
}

#[test]
fn cancel_reaches_a_stop_command_without_a_build() {
    let mut world = World::new();
    world.heartbeats.hear("shop", "j", world.now);
    world.step(Event::Stop(Applicant::new("j", None)));
    world.spare = Spare::Reserved("j");
    world.ask(job("k", "c"));
    let (build, by) = (None, "ops");
    world.step(Event::Cancel { build, by });
    assert_eq!(
        [world.stage("j"), world.stage("k")].map(Stage::name),
        ["ending", "queued"]
    );
}

#[test]
fn two_jobs_of_one_hotfix_overtake_no_later_job() {
    let mut world = World::at("deploying home");
    let mut jobs = [job("k", "x"), job("l", "x"), job("m", "c")];
    (jobs[0].is_urgent, jobs[1].is_urgent) = (true, true);
    for applicant in jobs.into_iter().chain(jobs) {
        world.ask(applicant);
    }
    let queue = world.table.queue().map(|job| &*job.id);
    assert_eq!(Vec::from_iter(queue), ["k", "l", "m"]);
}

#[test]
fn ended_jobs_are_bounded() {
    let mut world = World::at("queued");
    for run in 0..100 {
        let id = run.to_string();
        world.heartbeats.hear("shop", &id, world.now);
        world.step(Event::Request(Applicant::new(&id, Some(&id)), Offer::Busy));
        world.step(Event::Leave(&id));
    }
    assert_eq!(world.table.jobs.len(), JobTable::MOST_QUEUED + 1);
    assert_eq!(*world.stage("j"), Stage::QUEUED);
}
