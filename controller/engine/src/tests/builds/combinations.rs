//! Three builds under any combination of features, with operators' commands in between.

mod features;
mod invariants;

use axum::{Json, Router, routing};
use ombre_experiments::commands::intervene;
use ombre_language::interventions::{Intervention, Signature};
use ombre_store::Change;
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use tokio::net::TcpListener;

use super::*;
use features::{Exclusive, Experiment, Features, features};
use invariants::{REFUSED, request, slot};

/// The end of overrides, in Unix milliseconds.
const FAR: u64 = 4_102_444_800_000;

/// By key, the time of its newest write.
type Rows = BTreeMap<String, u64>;

#[derive(Clone, Debug)]
enum Step {
    /// The evidence allows a step.
    Judge,
    Command(Command),
    Experiment(Intervention),
    Blackout,
    /// An operator freezes the writes of the stable slot.
    Freeze,
    EndOverrides,
    Undo,
    Restart,
}

#[derive(Clone, Debug, Default)]
struct Shipment {
    before: Vec<Step>,
    during: Vec<Step>,
    fails: bool,
}

struct World {
    fixture: Fixture,
    features: Features,
    /// By slot.
    stores: Arc<Mutex<BTreeMap<String, Rows>>>,
    acknowledged: Rows,
    writes: u64,
    is_frozen: bool,
    /// The first candidate that could get users from the experiment.
    first: Option<String>,
    /// The last candidate that was allowed to have users.
    admitted: Option<String>,
    groups: Option<Vec<String>>,
}

fn shipments() -> impl Strategy<Value = [Shipment; 3]> {
    let weights = [0, 50, 100].map(|it| Command::SetWeight(Share::whole_percent(it)));
    let others = [Command::Pause, Command::Resume, Command::Promote, ROLLBACK];
    let ship = |group: &str| Intervention::Ship(group.to_owned());
    let step = prop_oneof![
        3 => Just(Step::Judge),
        4 => select([&weights[..], &others].concat()).prop_map(Step::Command),
        2 => select(vec![ship("new"), ship("old"), Intervention::Stop, Intervention::Resume]).prop_map(Step::Experiment),
        5 => select(vec![Step::Blackout, Step::Freeze, Step::EndOverrides, Step::Undo, Step::Restart]),
    ];
    let steps = |most| prop::collection::vec(step.clone(), 0..most);
    let parts = (steps(3), steps(6), prop::bool::weighted(0.3));
    prop::array::uniform3(parts.prop_map(|(before, during, fails)| Shipment {
        before,
        during,
        fails,
    }))
}

impl World {
    async fn new(features: Features) -> Self {
        let stores = Arc::<Mutex<BTreeMap<String, Rows>>>::default();
        let shared = Arc::clone(&stores);
        let apply = async move |Json(change): Json<Change>| {
            shared
                .lock()
                .entry(change.dst_ver)
                .or_default()
                .insert(change.pk, change.ts);
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let policy = features.policy(listener.local_addr().unwrap());
        tokio::spawn(
            axum::serve(listener, Router::new().route("/", routing::post(apply))).into_future(),
        );
        Self {
            fixture: Fixture::with(&policy).await,
            features,
            stores,
            acknowledged: Rows::new(),
            writes: 0,
            is_frozen: false,
            first: None,
            admitted: None,
            groups: None,
        }
    }

    /// The release of a candidate that has not failed.
    fn running(&self, service: &str) -> Option<&Release> {
        let release = &self.fixture.engine.fleet.member(service)?.release;
        (!release.decision().degraded).then_some(release)
    }

    /// The same, or that of a retried build which only testers reach so far.
    fn unfinished(&self, service: &str) -> Option<&Release> {
        let release = &self.fixture.engine.fleet.member(service)?.release;
        self.running(service)
            .or((release.phase.name() == PhaseName::Verifying).then_some(release))
    }

    fn has_own_experiment(&self) -> bool {
        let slots = self.fixture.slots("api");
        self.features.tests_a_build()
            && self.running("api").is_some()
            && !slots.is_return()
            && slots.spare.build == self.first
    }

    /// Lets the Envoy confirm everything and the sync log arrive, and checks the invariants.
    async fn settle(&mut self) {
        self.write();
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let engine = &mut self.fixture.engine;
            let active = engine.publisher.status().active.unwrap();
            polled(engine, "one", active.decisions_revision.get());
            engine.confirm_fail_backs().await;
            engine.finish_builds(Millis::ZERO).await;
            engine.continue_sync_logs().await;
            while let Ok(message) = engine.inbox.try_recv() {
                engine.receive(message).await;
            }
            let is_draining = engine
                .fleet
                .members()
                .any(|(_, it)| it.release.is_failing_back());
            if !is_draining
                && engine
                    .sync_logs
                    .replicas
                    .values()
                    .all(|it| it.round.is_none())
            {
                break;
            }
            assert!(Instant::now() < deadline, "the sync log is not applied");
            sleep(Duration::from_millis(2)).await;
        }
        let engine = &self.fixture.engine;
        if let Some(release) = self.running("api").filter(|it| !it.waits) {
            let rules = &engine.fleet.member("api").unwrap().spec.rules;
            let is_open = rules
                .closed(engine.circumstances(None).outside, engine.now())
                .is_none();
            // An experiment that was stopped before it had users starts with the build at which it is resumed.
            let active = engine.publisher.status().active.unwrap();
            let has_started = !active.compiled.policy.awaits_build("api");
            let build = self.fixture.slots("api").spare.build;
            if is_open || release.phase.share() > Share::ZERO {
                self.admitted.clone_from(&build);
            }
            if self.first.is_none() && has_started && self.admitted == build {
                self.first = build;
            }
        }
        self.check();
    }

    /// Some users write to their slots, which post each change first.
    fn write(&mut self) {
        if !self.features.has_sync_log() {
            return;
        }
        let engine = &self.fixture.engine;
        let filter = &mut policies::filter(&engine.publisher);
        for _ in 0..4 {
            self.writes += 1;
            let own = slot(
                filter,
                &request(self.writes as usize, &[(":method", "POST")]),
            );
            if own == REFUSED {
                continue;
            }
            let change = Change {
                dst_ver: if own == "blue" { "green" } else { "blue" }.to_owned(),
                src_ver: own.clone(),
                pk: (self.writes % 17).to_string(),
                payload: json!(self.writes),
                ts: self.writes,
            };
            self.acknowledged.insert(change.pk.clone(), change.ts);
            self.stores
                .lock()
                .entry(own)
                .or_default()
                .insert(change.pk.clone(), change.ts);
            engine
                .store
                .write(|store| store.log_two_way("api", &[change], engine.now()))
                .unwrap();
        }
    }

    fn patch(&self, patch: Value) {
        let patch = serde_json::from_value(patch).unwrap();
        self.fixture
            .engine
            .publisher
            .patch_overrides(patch, "ann", "because", None)
            .unwrap();
    }

    async fn take(mut self, step: Step) -> Self {
        match step {
            Step::Judge => {
                for service in self.features.services() {
                    self.fixture.judge(service, GOOD).await;
                }
            }
            Step::Command(command) => drop(self.fixture.command_to("api", command).await),
            Step::Experiment(change) => {
                let Engine {
                    publisher, handle, ..
                } = &self.fixture.engine;
                let by = Signature {
                    actor: Some("ann".to_owned()),
                    reason: "because".to_owned(),
                    at: handle.now(),
                };
                if let Some(spec) = publisher
                    .status()
                    .active
                    .unwrap()
                    .compiled
                    .experiments
                    .first()
                {
                    drop(intervene(
                        (publisher, &handle.events),
                        spec,
                        (change, by),
                        None,
                    ));
                }
                self.fixture.engine.reconcile().await;
                self.groups = None;
            }
            Step::Blackout => self.patch(json!({ "blackout": { "until": FAR } })),
            Step::Freeze => {
                let stable = self.fixture.slots("api").stable.name;
                self.patch(
                    json!({ "services": { "api": { "frozen": { stable: { "until": FAR } } } } }),
                );
                self.is_frozen = true;
            }
            Step::EndOverrides => {
                self.patch(json!({ "services": { "api": null }, "blackout": null }));
                self.is_frozen = false;
            }
            Step::Undo => drop(self.fixture.build("api", BuildCommand::Undo, false).await),
            Step::Restart => self.fixture = self.fixture.restart().await,
        }
        self.settle().await;
        self
    }

    async fn take_all(mut self, steps: impl IntoIterator<Item = Step>) -> Self {
        for step in steps {
            self = self.take(step).await;
        }
        self
    }

    async fn deploy(&mut self, build: &str) {
        self.fixture.run_for(Millis::from_secs(600));
        for command in [
            BuildCommand::Reserve {
                build: Some(build.to_owned()),
            },
            release(build),
        ] {
            for service in self.features.services() {
                self.fixture
                    .build(service, command.clone(), false)
                    .await
                    .unwrap();
            }
            self.settle().await;
        }
    }

    /// Promotes the candidate, unless it has failed. Overrides end only when nothing else is left to wait for.
    async fn promote(mut self) -> Self {
        for round in 0..6 {
            for service in self.features.services() {
                if self.unfinished(service).is_some_and(|it| !it.promoted) {
                    self.fixture
                        .command_to(service, Command::SetWeight(Share::FULL))
                        .await
                        .unwrap();
                }
                drop(self.fixture.command_to(service, Command::Resume).await);
            }
            self.fixture.run_for(Millis::from_secs(20));
            for service in self.features.services() {
                self.fixture.engine.step(service, Event::Clock).await;
            }
            self = self
                .take(if round == 2 {
                    Step::EndOverrides
                } else {
                    Step::Judge
                })
                .await;
            if self
                .features
                .services()
                .iter()
                .all(|it| self.unfinished(it).is_none())
            {
                return self;
            }
        }
        panic!("the release does not end: {}", self.fixture.view().next);
    }

    /// Ends the running release, and brings the stable build home.
    async fn finish(mut self) -> Self {
        self = self.promote().await;
        let slots = self.fixture.slots("api");
        if slots.is_away() {
            self.deploy(&slots.stable.build.unwrap()).await;
            self = self.promote().await;
            assert!(!self.fixture.slots("api").is_away());
        }
        self
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run(features: Features, shipments: [Shipment; 3]) {
    let mut world = World::new(features).await;
    for (build, shipment) in ["a", "b", "c"].into_iter().zip(shipments) {
        world = world.take_all(shipment.before).await;
        // An operator may have retried the last build.
        if world.unfinished("api").is_some() || world.fixture.slots("api").is_away() {
            world = world.finish().await;
        }
        world.deploy(build).await;
        world = world.take_all(shipment.during).await;
        if shipment.fails {
            world.fixture.judge("api", OUTAGE).await;
            world = world.take(Step::Command(ROLLBACK)).await;
        }
        world = world.finish().await;
    }
}

#[tokio::test]
async fn blackout_holds_the_experiment_of_a_retried_build() {
    let [rollback, retry] = [ROLLBACK, Command::SetWeight(Share::ZERO)].map(Step::Command);
    for before in [Step::Blackout, Step::Judge] {
        let features = Features {
            experiment: Some(Experiment::OnCandidate),
            ..Features::default()
        };
        let mut world = World::new(features).await.take(before).await;
        world.deploy("a").await;
        world = world
            .take_all([rollback.clone(), Step::Blackout, retry.clone()])
            .await;
        for is_open in [false, true] {
            let filter = &mut policies::filter(&world.fixture.engine.publisher);
            assert_eq!(
                (0..50).any(|user| slot(filter, &request(user, &[])) == "green"),
                is_open
            );
            world = world.take(Step::EndOverrides).await;
        }
    }
}

#[test]
fn features_work_together_over_three_builds() {
    let config = ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 100,
        ..ProptestConfig::with_cases(ProptestConfig::default().cases / 2)
    };
    let case = |(features, shipments)| {
        run(features, shipments);
        Ok(())
    };
    TestRunner::new(config)
        .run(&(features(), shipments()), case)
        .unwrap();
}

/// Three good builds, each with these steps during its release.
fn ships(features: Features, during: &[Step]) {
    let shipment = |_| Shipment {
        during: during.to_vec(),
        ..Shipment::default()
    };
    run(features, std::array::from_fn(shipment));
}

#[test]
fn clients_that_ask_for_a_version_are_split() {
    ships(
        Features {
            weight: 20,
            ..Features::default()
        },
        &[Step::Judge],
    );
}

#[test]
fn shipped_group_gives_the_next_build_no_users() {
    let features = Features {
        experiment: Some(Experiment::OnBothSlots),
        ..Features::default()
    };
    ships(
        features,
        &[
            Step::Experiment(Intervention::Ship("new".to_owned())),
            Step::Blackout,
        ],
    );
}

#[test]
fn next_build_gets_the_writes_of_the_promoted_one() {
    ships(
        Features {
            exclusive: Some(Exclusive::OneWaySync),
            ..Features::default()
        },
        &[],
    );
}

#[test]
fn undo_reverts_a_group_that_was_promoted_outside_its_window() {
    let features = Features {
        keys: vec!["windows: [{ days: [mon-sun], from: '06:00', to: '20:00' }]"],
        experiment: Some(Experiment::OnCandidate),
        exclusive: Some(Exclusive::Group),
        ..Features::default()
    };
    let undone = Shipment {
        before: vec![Step::Undo],
        ..Shipment::default()
    };
    run(features, [Shipment::default(), undone, Shipment::default()]);
}

#[test]
fn freeze_holds_the_promotion() {
    ships(Features::default(), &[Step::Freeze]);
}

#[test]
fn stage_names_the_candidate_or_its_build() {
    ships(
        Features {
            lines: vec!["verification: open"],
            keys: vec!["home: blue"],
            ..Features::default()
        },
        &[],
    );
}
