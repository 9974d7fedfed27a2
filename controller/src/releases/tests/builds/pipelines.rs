//! Pipelines with a deploy command, operators and lost state in any order. The Envoy outlives each controller.

use ombre_release::builds::BuildState;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;

use super::*;

const HOME: &str = "blue";

#[derive(Clone, Debug)]
enum Step {
    /// A pipeline starts with this build. A `fix` is urgent.
    Start(&'static str),
    /// A pipeline starts that deploys the previous build again.
    StartUndo,
    /// Each pipeline takes its next step.
    Advance,
    /// Only this pipeline does: the others are slow, or cut off.
    AdvanceOne(usize),
    FailDeployment,
    Cancel(usize),
    Kill,
    /// The pipelines end, and the controller restarts.
    Reboot,
    /// The judge sees what the candidate's slot runs, so many times.
    Judge(usize),
    /// The candidate's slot has an outage, whatever it runs.
    Outage,
    Command(Command),
    Undo,
    Backup,
    Restart(State),
    /// An operator runs the command that the status names after a loss of state.
    Confirm,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Current,
    Old,
    Empty,
}

#[derive(Clone, Debug)]
struct Pipeline {
    run: usize,
    build: String,
    is_undo: bool,
    deploys_to: Option<String>,
    /// Its number among the jobs that the store has heard of.
    arrival: Option<usize>,
    /// The error with which it has exited.
    error: Option<String>,
}

struct World {
    fixture: Fixture,
    policy: String,
    backups: tempfile::TempDir,
    pipelines: Vec<Pipeline>,
    runs: usize,
    arrivals: usize,
    /// The arrival of the job that has last deployed a new build.
    latest: usize,
    /// By slot, the build that runs there.
    deployed: BTreeMap<String, String>,
    promoted: BTreeSet<String>,
    failed: BTreeSet<String>,
    /// What the Envoy has last received: its note, and the slots with users.
    note: String,
    served: Vec<&'static str>,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let commands = vec![
        Command::Pause,
        Command::Resume,
        Command::Promote,
        ROLLBACK,
        Command::SetWeight(Share::FULL),
    ];
    let step = prop_oneof![
        8 => select(vec!["a", "b", "c", "d", "broken-1", "broken-2", "fix-1", "fix-2"]).prop_map(Step::Start),
        2 => Just(Step::StartUndo),
        24 => Just(Step::Advance),
        2 => Just(Step::FailDeployment),
        6 => (0..4_usize).prop_map(Step::AdvanceOne),
        2 => (0..4_usize).prop_map(Step::Cancel),
        1 => Just(Step::Kill),
        1 => Just(Step::Reboot),
        12 => (1..6_usize).prop_map(Step::Judge),
        1 => Just(Step::Outage),
        3 => select(commands).prop_map(Step::Command),
        1 => Just(Step::Undo),
        2 => Just(Step::Backup),
        3 => select(vec![State::Current, State::Old, State::Empty]).prop_map(Step::Restart),
        8 => Just(Step::Confirm),
    ];
    prop::collection::vec(step, 70)
}

impl World {
    async fn send(
        &mut self,
        run: usize,
        command: BuildCommand,
        intent: Intent,
        retry: bool,
    ) -> Result<Option<String>, BuildError> {
        let mut signed = signed("api", &run.to_string(), command, intent);
        signed.request.retry = retry;
        signed.options.is_urgent = signed
            .request
            .command
            .build()
            .is_some_and(|it| it.starts_with("fix"));
        let answer = self.fixture.engine.build(&signed).await;
        self.poll();
        answer
    }

    /// The Envoy polls, and its users are checked.
    fn poll(&mut self) {
        let engine = &self.fixture.engine;
        engine.publisher.hear_notes(&self.note, |_| true);
        if !engine.publisher.knows_less() {
            let active = engine.publisher.status().active.unwrap();
            active.compiled.plan.slot_note().clone_into(&mut self.note);
            polled(engine, "one", active.decisions_revision.get());
            let policy = &active.compiled.policy;
            let (_, traffic) = policy.traffic(&active.decided.decisions).next().unwrap();
            self.served = vec![HOME, "green"];
            self.served.retain(|slot| {
                traffic
                    .iter()
                    .any(|it| it.version == *slot && it.share > Share::ZERO)
            });
        }
        for slot in &self.served {
            let build = self
                .deployed
                .get(*slot)
                .expect("a slot with users runs a build");
            assert!(!self.failed.contains(build), "{build} has users again");
        }
    }

    async fn settle(&mut self) {
        let deploying = self.pipelines.iter().filter(|it| it.deploys_to.is_some());
        assert!(deploying.count() <= 1, "{:?}", self.pipelines);
        self.poll();
        self.fixture.engine.follow_jobs().await;
        self.fixture.engine.finish_builds(Millis::ZERO).await;
        self.poll();
        let slots = self.fixture.slots("api");
        if let Some(member) = self.fixture.engine.fleet.member("api")
            && member.release.is_out()
            && !slots.is_return()
        {
            self.failed.extend(slots.spare.build.clone());
        }
        let stable = &self.deployed[&slots.stable.name];
        assert!(self.promoted.contains(stable), "{stable} is stable");
        for pipeline in std::mem::take(&mut self.pipelines) {
            if pipeline.deploys_to.is_none()
                || self
                    .send(pipeline.run, RESERVE, Intent::Renew, false)
                    .await
                    .is_ok()
            {
                self.pipelines.push(pipeline);
            }
        }
    }

    fn start(&mut self, build: &str, is_undo: bool) {
        self.runs += 1;
        self.pipelines.insert(
            0,
            Pipeline {
                run: self.runs,
                build: build.to_owned(),
                is_undo,
                deploys_to: None,
                arrival: None,
                error: None,
            },
        );
        self.pipelines.truncate(4);
    }

    async fn advance(&mut self, pipeline: &mut Pipeline) {
        let Pipeline {
            run,
            build,
            is_undo,
            ..
        } = pipeline.clone();
        if pipeline.error.is_some() {
            return;
        }
        if let Some(slot) = pipeline.deploys_to.take() {
            self.deployed.insert(slot, build.clone());
            pipeline.is_undo = false;
            let (command, intent) = if is_undo {
                (BuildCommand::Undo, Intent::UndoTo(build))
            } else {
                (release(&build), Intent::Attended)
            };
            if let Err(error) = self.send(run, command, intent, false).await {
                pipeline.error = Some(error.to_string());
                drop(self.send(run, RESERVE, Intent::Abandon, false).await);
            }
            return;
        }
        let reserve = BuildCommand::Reserve {
            build: Some(build.clone()),
        };
        drop(
            self.send(run, reserve.clone(), Intent::Heartbeat, false)
                .await,
        );
        let lease = if is_undo {
            Intent::UndoLease
        } else {
            Intent::Lease
        };
        let could_undo = self.fixture.slots("api").usage == Usage::Previous;
        let answer = self.send(run, reserve, lease, is_undo).await;
        let is_new = self.fixture.slots("api").stable.build.as_ref() != Some(&build);
        match &answer {
            Ok(Some(_)) | Err(BuildError::Queued(..)) if is_new => {
                self.arrivals += 1;
                let arrival = *pipeline.arrival.get_or_insert(self.arrivals);
                if answer.is_ok() {
                    assert!(
                        arrival >= self.latest,
                        "{pipeline:?} replaces a later build"
                    );
                    self.latest = arrival;
                }
            }
            Err(error) if error.wait().is_none() => pipeline.error = Some(error.to_string()),
            Ok(None) => pipeline.is_undo = false,
            _ => {}
        }
        if let Ok(Some(slot)) = answer {
            assert!(!self.served.contains(&&*slot), "{slot} has users");
            let is_home = slot == HOME && self.policy.contains("home");
            // A hotfix gets a home that has no build to take the canary's users.
            let is_last_resort = build.starts_with("fix") && !could_undo;
            assert!(
                !is_home || self.promoted.contains(&build) || is_last_resort,
                "home gets {build}"
            );
            self.deployed.remove(&slot);
            pipeline.deploys_to = Some(slot);
        }
    }

    fn is_promoted(&self) -> bool {
        let member = self.fixture.engine.fleet.member("api");
        member.is_some_and(|it| it.release.promoted)
    }

    async fn judge(&mut self) {
        let build = self
            .deployed
            .get(&self.fixture.slots("api").spare.name)
            .cloned();
        let Some(build) = build.filter(|build| !build.starts_with("broken")) else {
            return self.fail().await;
        };
        self.fixture.judge("api", GOOD).await;
        if self.is_promoted() {
            self.promoted.insert(build);
        }
    }

    /// At 100%, a rollback first probes the stable slot, which needs requests.
    async fn fail(&mut self) {
        self.fixture.judge("api", OUTAGE).await;
        drop(self.fixture.command_to("api", ROLLBACK).await);
    }

    async fn restart(mut self, state: State) -> Self {
        let Fixture {
            machine,
            mut dir,
            engine,
            handle,
        } = self.fixture;
        drop((engine, handle));
        if !matches!(state, State::Current) {
            dir = tempfile::tempdir().unwrap();
            // The queue is lost with the state.
            self.pipelines.retain(|it| it.deploys_to.is_some());
            self.pipelines.iter_mut().for_each(|it| it.arrival = None);
        }
        let backup = self.backups.path().join("backup");
        if matches!(state, State::Old) && backup.exists() {
            Store::restore(dir.path(), &backup).unwrap();
        }
        let (engine, handle) = start(dir.path(), machine.start());
        publish(&engine.publisher, &self.policy);
        self.fixture = Fixture {
            machine,
            dir,
            engine,
            handle,
        };
        self.fixture.tick().await;
        self
    }

    async fn take(mut self, step: Step) -> Self {
        let slots = self.fixture.slots("api");
        match step {
            Step::Start(build) => self.start(build, false),
            Step::StartUndo => slots
                .previous()
                .into_iter()
                .for_each(|build| self.start(build, true)),
            Step::Advance => {
                for mut pipeline in std::mem::take(&mut self.pipelines) {
                    self.advance(&mut pipeline).await;
                    self.pipelines.push(pipeline);
                }
            }
            Step::FailDeployment => {
                if let Some(at) = self.pipelines.iter().position(|it| it.deploys_to.is_some()) {
                    let run = self.pipelines.remove(at).run;
                    self.send(run, RESERVE, Intent::Abandon, false)
                        .await
                        .unwrap();
                }
            }
            Step::AdvanceOne(at) if at < self.pipelines.len() => {
                let mut pipeline = self.pipelines.remove(at);
                self.advance(&mut pipeline).await;
                self.pipelines.push(pipeline);
            }
            Step::Cancel(at) if at < self.pipelines.len() => drop(self.pipelines.remove(at)),
            Step::Reboot => {
                self.pipelines.clear();
                self = self.restart(State::Current).await;
            }
            Step::Kill => self.pipelines.clear(),
            Step::Judge(times) => {
                for _ in 0..times {
                    self.judge().await;
                    self.settle().await;
                }
            }
            Step::Outage => self.fail().await,
            Step::Command(command) => {
                // These two are an operator's retry.
                if matches!(command, Command::Promote | Command::SetWeight(_)) {
                    self.failed
                        .retain(|build| Some(build) != slots.spare.build.as_ref());
                }
                drop(self.fixture.command_to("api", command).await);
                if self.is_promoted() {
                    self.promoted.extend(slots.spare.build);
                }
            }
            Step::Undo => drop(self.send(0, BuildCommand::Undo, Intent::Plain, false).await),
            Step::Backup => {
                self.backups = tempfile::tempdir().unwrap();
                Store::backup(self.fixture.dir.path(), &self.backups.path().join("backup"))
                    .unwrap();
            }
            Step::Restart(state) => self = self.restart(state).await,
            Step::Confirm if slots.is_recovered() => {
                let intent = Intent::Stable {
                    slot: slots.stable.name.clone(),
                    build: None,
                };
                self.send(0, BuildCommand::Undo, intent, false)
                    .await
                    .unwrap();
                // The operator accepts that the outcomes of these builds are lost.
                self.failed.retain(|id| {
                    slots
                        .builds(None)
                        .any(|it| it.id == *id && it.state == BuildState::Failed)
                });
            }
            Step::Confirm | Step::AdvanceOne(_) | Step::Cancel(_) => {}
        }
        self.settle().await;
        self
    }

    /// Runs one job alone, and returns its error.
    async fn ship(mut self, build: &str) -> (Self, Option<String>) {
        self.pipelines.clear();
        self.start(build, false);
        for _ in 0..5 {
            for step in [
                Step::Advance,
                Step::Advance,
                Step::Command(Command::Resume),
                Step::Judge(6),
            ] {
                self = self.take(step).await;
            }
        }
        let error = self.pipelines.remove(0).error;
        (self, error)
    }

    /// One more job succeeds, or its error names one command after which it does.
    async fn finish(mut self) {
        let error;
        (self, error) = self.take(Step::Confirm).await.ship("last").await;
        if let Some(error) = error {
            let (_, command) = error
                .split_once("`ombre release api --build ")
                .expect(&error);
            for build in [command.split_once(" -- DEPLOY`").expect(&error).0, "last"] {
                let again;
                (self, again) = self.ship(build).await;
                assert_eq!(again, None, "after: {error}");
            }
        }
        let slots = self.fixture.slots("api");
        assert!(!slots.is_away(), "{slots:?}");
        assert_eq!(self.served, [&slots.stable.name]);
        assert_eq!(self.deployed[&slots.stable.name], "last", "{slots:?}");
    }
}

#[test]
fn home_only_gets_promoted_builds_and_every_run_finishes() {
    let config = ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::with_cases(ProptestConfig::default().cases / 4)
    };
    let cases = (steps(), prop::bool::weighted(0.75));
    let case = |(steps, has_home)| {
        run(steps, has_home);
        Ok(())
    };
    TestRunner::new(config).run(&cases, case).unwrap();
}

#[test]
fn state_from_before_a_rollback_gives_the_build_no_users() {
    use Step::{Advance, Backup, Judge, Restart, Start};
    run(
        vec![
            Start("broken"),
            Advance,
            Advance,
            Backup,
            Judge(1),
            Restart(State::Old),
        ],
        true,
    );
}

#[tokio::main(flavor = "current_thread")]
async fn run(steps: Vec<Step>, has_home: bool) {
    let policy = policy(if has_home {
        "slots: [blue, green], home: blue"
    } else {
        SLOTS
    });
    let mut world = World {
        fixture: Fixture::with(&policy).await,
        policy,
        backups: tempfile::tempdir().unwrap(),
        pipelines: Vec::new(),
        runs: 0,
        arrivals: 0,
        latest: 0,
        deployed: [(HOME.to_owned(), "first".to_owned())].into(),
        promoted: ["first".to_owned()].into(),
        failed: BTreeSet::new(),
        note: String::new(),
        served: Vec::new(),
    };
    for step in steps {
        world = world.take(step).await;
    }
    world.finish().await;
}
