//! Whole jobs, whose [`Runner`] is that of `ombre release`. Only their commands are imitated.

use std::fs;

use ombre_api::runner::{Runner, Step};
use ombre_plan::probe::ReadyCheck;
use ombre_release::builds::{BuildState, HomeState};
use ombre_status::jobs::job_views;
use ombre_status::slots::builds_status;
use ombre_store::AuditQuery;

use super::*;

const HOME: &str = "slots: [blue, green], home: blue, watch: 1m";
const READY: &str = "https://api.test/up?key=s3cret";

/// A run of `ombre release api --build BUILD --ready READY -- DEPLOY`. A `fix` is urgent.
struct Job {
    build: &'static str,
    runner: Runner,
    /// Whether its deploy command lasts until it is stopped.
    hangs: bool,
    /// The last refusal that it has got.
    refusal: String,
    exit_code: Option<u8>,
}

struct World {
    fixture: Fixture,
    jobs: Vec<Job>,
    deployments: Vec<String>,
}

impl Job {
    async fn send(
        &self,
        fixture: &mut Fixture,
        command: Option<BuildCommand>,
        intent: Intent,
    ) -> Result<Option<String>, BuildError> {
        let active = fixture.engine.publisher.status().active.unwrap();
        polled(&fixture.engine, "one", active.decisions_revision.get());
        let build = Some(self.build.to_owned());
        let command = command.unwrap_or(BuildCommand::Reserve { build });
        let mut request = signed("api", self.build, command, intent);
        request.options.is_urgent = self.build.starts_with("fix");
        fixture.engine.build(&request).await
    }

    /// Sends the request of its step once. Returns the deployment that it has finished.
    async fn poll(&mut self, fixture: &mut Fixture) -> Option<String> {
        let step = self.runner.step().clone();
        let probe = Intent::Probe(ReadyCheck::of_url(READY, None).unwrap());
        let (command, intent) = match &step {
            Step::Reserve => (None, Intent::Lease),
            Step::Deploy(_) => (None, Intent::Renew),
            Step::AwaitReady(_) => (None, probe),
            Step::Release => (Some(release(self.build)), Intent::Attended),
            Step::Follow => (None, Intent::Heartbeat),
            other => panic!("{other:?}"),
        };
        let idle = match self.send(fixture, command, intent).await {
            Ok(idle) => idle,
            Err(error) => {
                self.refusal = error.to_string();
                if error.wait().is_none() {
                    self.exit_code = Some(if error.is_dismissal() { 2 } else { 1 });
                    drop(self.send(fixture, None, Intent::Abandon).await);
                }
                return None;
            }
        };
        let mut status = builds_status("api", &fixture.slots("api"), fixture.engine.release("api"));
        status.view.idle = idle;
        match (&step, status.view.build(self.build).map(|it| it.state)) {
            (Step::Deploy(_), _) if self.hangs => return None,
            (Step::Follow, Some(BuildState::Running)) => return None,
            (Step::Follow, _) if status.home == Some(HomeState::Returning) => return None,
            _ => self.runner.advance(&status),
        }
        if *self.runner.step() == Step::Report {
            self.exit_code = Some(if self.runner.is_stable(&status) { 0 } else { 2 });
        }
        match step {
            Step::Deploy(slot) => Some(format!("{slot}={}", self.build)),
            _ => None,
        }
    }
}

impl World {
    async fn new() -> Self {
        Self {
            fixture: Fixture::with(&policy(HOME)).await,
            jobs: Vec::new(),
            deployments: Vec::new(),
        }
    }

    fn start(&mut self, build: &'static str) -> &mut Job {
        self.jobs.push_mut(Job {
            build,
            runner: Runner::release(Some(build.to_owned()), false),
            hangs: false,
            refusal: String::new(),
            exit_code: None,
        })
    }

    /// A tick, and then one request of each job.
    async fn second(&mut self) {
        self.fixture.run_for(Millis::from_secs(1));
        self.fixture.engine.finish_builds(Millis::ZERO).await;
        self.fixture.engine.follow_jobs().await;
        for job in self.jobs.iter_mut().filter(|it| it.exit_code.is_none()) {
            self.deployments.extend(job.poll(&mut self.fixture).await);
        }
    }

    /// Lets time pass for a release whose build is good. Runners are heard throughout.
    async fn progress(&mut self) {
        self.second().await;
        self.fixture.run_for(Millis::from_secs(600));
        for job in self.jobs.iter().filter(|it| it.exit_code.is_none()) {
            let now = self.fixture.engine.now();
            self.fixture
                .engine
                .runners
                .heartbeats
                .hear("api", job.build, now);
        }
        self.fixture.engine.unseen.clear();
        let judged = Event::Judged {
            assessment: GOOD,
            permit: Permit::Granted,
        };
        self.fixture.engine.step("api", judged).await;
        self.fixture.engine.follow_jobs().await;
    }

    async fn reach(&mut self, job: &str) {
        for _ in 0..40 {
            if self.shown().iter().any(|it| it == job) {
                return;
            }
            self.progress().await;
        }
        panic!("no `{job}` in {:?}", self.shown());
    }

    /// Runs until every job has ended, and returns their exit codes.
    async fn finish(&mut self) -> Vec<u8> {
        for _ in 0..150 {
            if let Some(codes) = self.jobs.iter().map(|it| it.exit_code).collect() {
                self.second().await;
                assert_eq!(self.shown(), [""; 0]);
                return codes;
            }
            self.progress().await;
        }
        panic!("{:?}", self.shown());
    }

    fn shown(&self) -> Vec<String> {
        let jobs = job_views("api", &self.fixture.slots("api"), None);
        jobs.into_iter().map(|job| job.text).collect()
    }

    async fn cancel(&mut self, build: Option<&str>) -> String {
        let request = AuthorizedCancel {
            service: "api".to_owned(),
            build: build.map(str::to_owned),
            actor: "ann".to_owned(),
            reason: "stuck".to_owned(),
        };
        self.fixture.engine.cancel(&request).await.unwrap()
    }

    fn envoys_have_the_query(&self) -> bool {
        let policy = self
            .fixture
            .engine
            .publisher
            .documents()
            .subscribe(Kind::Policy);
        has_query(&policy.borrow().as_ref().unwrap().bytes)
    }
}

fn has_query(bytes: &[u8]) -> bool {
    bytes.windows(6).any(|it| it == b"s3cret")
}

#[tokio::test]
async fn jobs_continue_in_order_after_a_pause_or_an_outage() {
    for is_replaced in [false, true] {
        let mut world = World::new().await;
        for build in ["a", "b", "c", "d", "e"] {
            world.start(build);
        }
        world.reach("build a: ramping on green").await;
        let before = world.shown();
        world.fixture.pass(Millis::from_secs(45));
        if is_replaced {
            world.fixture = world.fixture.restart().await;
        }
        // The runners come back in any order, and after the first tick.
        world.jobs.reverse();
        world.second().await;
        assert_eq!(world.shown(), before);
        assert_eq!(world.finish().await, [0; 5]);
        let expected = "green=a blue=a green=b blue=b green=c blue=c green=d blue=d green=e blue=e";
        assert_eq!(world.deployments.join(" "), expected);
    }
}

#[tokio::test]
async fn cancel_frees_the_slot_of_a_hung_command_for_a_hotfix() {
    let mut world = World::new().await;
    world.start("a").hangs = true;
    world.reach("build a: deploying to green").await;
    world.start("fix");
    world.reach("hotfix fix: queued at place 1").await;
    let refusal = &world.jobs[1].refusal;
    assert!(
        refusal.ends_with("`ombre release api --cancel --build a`"),
        "{refusal}"
    );
    world.cancel(Some("a")).await;
    assert_eq!(world.finish().await, [2, 0]);
    assert_eq!(world.jobs[0].refusal, "ann has cancelled this job");
    assert_eq!(world.deployments, ["green=fix", "blue=fix"]);
}

#[tokio::test]
async fn cancel_ends_a_job_in_every_stage() {
    // The stage, and the users of the canary afterwards, in tenths.
    for (stage, canary_users, said) in [
        (
            "deploying to green",
            0,
            "green is free once the command has exited",
        ),
        (
            "awaiting readiness of green",
            0,
            "in the stage `awaiting_ready`",
        ),
        ("ramping on green", 0, "build a on green is rolled back"),
        ("watching green", 10, "or you run `ombre rollback api`"),
        ("deploying to blue", 10, "build a on green keeps its users"),
        (
            "awaiting readiness of blue",
            10,
            "build a on green keeps its users",
        ),
        ("returning users to blue", 0, "in the stage `returning`"),
    ] {
        let mut world = World::new().await;
        world.start("a");
        world.reach(&format!("build a: {stage}")).await;
        let text = world.cancel(None).await;
        assert!(text.contains(said), "{text}");
        assert_eq!(world.finish().await, [2], "{stage}");
        for _ in 0..6 {
            world.progress().await;
        }
        assert_eq!(world.fixture.green()[0], canary_users, "{stage}");
        assert!(!world.envoys_have_the_query(), "{stage}");
    }
}

#[tokio::test]
async fn probe_and_lease_end_with_their_runner() {
    for (says_goodbye, seconds) in [(true, 0), (false, 20)] {
        let mut world = World::new().await;
        world.start("a");
        world.reach("build a: awaiting readiness of green").await;
        assert!(world.envoys_have_the_query());
        let job = world.jobs.remove(0);
        if says_goodbye {
            let left = job.send(&mut world.fixture, None, Intent::Abandon).await;
            left.unwrap();
        }
        for _ in 0..seconds {
            world.second().await;
        }
        assert!(!world.envoys_have_the_query() && world.shown().is_empty());
        assert_eq!(world.fixture.slots("api").usage, Usage::Free);
    }
}

#[tokio::test]
async fn probe_is_audited_and_its_query_is_not_kept() {
    let mut world = World::new().await;
    world.start("a");
    world.reach("build a: awaiting readiness of green").await;
    let query: AuditQuery = serde_json::from_value(json!({})).unwrap();
    let audit = world.fixture.engine.store.read(|store| store.audit(&query));
    let audit = json!(audit.unwrap()).to_string();
    assert!(
        audit.contains("probed green at https://api.test/up ("),
        "{audit}"
    );
    let files = fs::read_dir(world.fixture.dir.path()).unwrap();
    for path in files.map(|it| it.unwrap().path()).filter(|it| it.is_file()) {
        assert!(!has_query(&fs::read(&path).unwrap()), "{}", path.display());
    }

    world.fixture = world.fixture.restart().await;
    assert!(!world.envoys_have_the_query());
    let probe = Intent::Probe(ReadyCheck::of_url(READY, None).unwrap());
    let repeated = world.jobs[0].send(&mut world.fixture, None, probe).await;
    repeated.unwrap();
    assert!(world.envoys_have_the_query());
}
