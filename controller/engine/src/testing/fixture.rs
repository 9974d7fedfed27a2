//! The release loop on a virtual clock, with its store in a temporary directory.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_access::ServicePatterns;
use ombre_api::builds::BuildsStatus;
use ombre_delivery::policies::publish::Publisher;
use ombre_delivery::testing::{self as policies, publish};
use ombre_evidence::collector::{Collected, Collector};
use ombre_evidence::statistics::Scrapes;
use ombre_evidence::unseen::SeenEnvoys;
use ombre_plan::document::{Kind, Revision};
use ombre_release::builds::{BuildCommand, BuildRequest};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Member;
use ombre_release::guardrail::Reading;
use ombre_release::machine::{Command, CommandRequest, Expected};
use ombre_runtime::clock::Clock;
use ombre_runtime::clock::hand::Hand;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::metrics::Metrics;
use ombre_runtime::store::access::StoreAccess;
use ombre_status::slots::builds_status;
use ombre_store::Stored;
use reqwest::header::HeaderMap;
use tokio::time::sleep;

use crate::gates::GateClient;
use crate::{
    AuthorizedRequest, CommandError, Engine, EngineParts, Handle, Intent, JobOptions,
    ReleaseSnapshot,
};

/// A release loop that a test moves by hand, with Envoys that only the test knows.
pub struct Fixture {
    pub machine: Hand,
    pub dir: tempfile::TempDir,
    pub engine: Engine,
    pub handle: Handle,
}

/// A policy with a release of `v2`.
pub fn policy(weight: u8, degrade: &str) -> String {
    let text = policies::text("canary").replace("weight: 10", &format!("weight: {weight}"));
    format!("{text}    verification: open\n    degrade: {degrade}\n")
}

pub fn parts(dir: &Path, clock: Clock) -> (EngineParts, Stored) {
    let metrics = Arc::<Metrics>::default();
    let (store, publisher, stored) = policies::start_with(dir, &metrics);
    let clients = Clients::new(None).unwrap();
    let parts = EngineParts {
        store,
        publisher,
        envoys: Arc::default(),
        metrics,
        collector: Collector::of_envoys(&clients, Vec::new()).unwrap(),
        gates: GateClient::new(&clients, None).unwrap(),
        clients,
        guardrails: None,
        clock,
    };
    (parts, stored)
}

pub fn start(dir: &Path, clock: Clock) -> (Engine, Handle) {
    let (parts, stored) = parts(dir, clock);
    let (mut engine, handle) = Engine::new(parts).unwrap();
    engine.restore(&stored.releases);
    (engine, handle)
}

impl Fixture {
    pub async fn new() -> Self {
        Self::with(&policy(10, "{}")).await
    }

    /// A loop with this policy, one tick old.
    pub async fn with(policy: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let machine = Hand::at(Moment::from_unix_millis(1_767_225_600_000));
        let (engine, handle) = start(dir.path(), machine.start());
        publish(&engine.publisher, policy);
        let mut fixture = Self {
            machine,
            dir,
            engine,
            handle,
        };
        fixture.tick().await;
        fixture
    }

    /// The next run of the controller, which has only what the last one stored.
    pub async fn restart(self) -> Self {
        let Self {
            machine,
            dir,
            engine,
            handle,
        } = self;
        let store = Arc::clone(&engine.store);
        drop((engine, handle));
        // A background task may still hold the store, and with it the directory's lock.
        let deadline = Instant::now() + Duration::from_secs(30);
        while Arc::strong_count(&store) > 1 {
            assert!(Instant::now() < deadline, "the store is still in use");
            sleep(Duration::from_millis(2)).await;
        }
        drop(store);
        let (engine, handle) = start(dir.path(), machine.start());
        let mut fixture = Self {
            machine,
            dir,
            engine,
            handle,
        };
        fixture.tick().await;
        fixture
    }

    /// A tick in which no Envoy answers.
    pub async fn tick(&mut self) {
        self.engine.check_store().await;
        let nothing = Collected {
            reported: None,
            unreported: Scrapes::default(),
            scrapes: Scrapes::default(),
            sources: Vec::new(),
            seen: SeenEnvoys::default(),
            pushed: None,
        };
        self.engine.tick(nothing).await;
    }

    pub async fn command(&mut self, command: Command) -> Result<(), CommandError> {
        self.command_to("shop", command).await
    }

    pub async fn command_to(
        &mut self,
        service: &str,
        command: Command,
    ) -> Result<(), CommandError> {
        let request = CommandRequest {
            command,
            actor: "ann".to_owned(),
            reason: "because".to_owned(),
            expected: Expected::default(),
            gate: None,
            key: None,
        };
        self.engine.command(service, request).await
    }

    /// Follows the policy that was published last.
    pub async fn reconcile(&mut self) {
        self.engine.reconcile().await;
    }

    /// Lets time pass.
    pub fn pass(&self, span: Millis) {
        self.engine.clock.pass(span);
    }

    pub fn sql(&self, sql: &str) {
        self.engine.store.read(|store| store.execute(sql)).unwrap();
    }

    /// Lets no release be stored until its triggers are dropped.
    pub fn break_store(&self) {
        let refuse = "SELECT RAISE(ABORT, 'full')";
        self.sql(&format!(
            "CREATE TEMP TRIGGER full BEFORE INSERT ON main.releases BEGIN {refuse}; END;
             CREATE TEMP TRIGGER full_too BEFORE UPDATE ON main.releases BEGIN {refuse}; END"
        ));
    }

    pub fn publisher(&self) -> &Arc<Publisher> {
        &self.engine.publisher
    }

    pub fn store(&self) -> &StoreAccess {
        &self.engine.store
    }

    pub fn metrics(&self) -> &Metrics {
        &self.engine.metrics
    }

    pub fn member(&self, service: &str) -> Option<&Member> {
        self.engine.fleet.member(service)
    }

    /// All releases as the API shows them now.
    pub fn snapshot(&self) -> Arc<ReleaseSnapshot> {
        self.engine.publish_snapshot();
        self.handle.snapshot()
    }

    /// Starts anew in another state directory.
    pub async fn move_to(&mut self, dir: tempfile::TempDir, policy: &str) {
        (self.engine, self.handle) = start(dir.path(), self.machine.start());
        self.dir = dir;
        publish(&self.engine.publisher, policy);
        self.tick().await;
    }

    /// An Envoy polls, and runs the decisions of this revision.
    pub fn poll(&self, node: &str, applied: Revision, at: Instant) {
        let headers = said(node, applied.get());
        self.engine
            .envoys
            .polled(&headers, Kind::Decisions, applied, at);
    }

    /// A tick with what the collector finds, and all that follows from it. Returns the time until the next one.
    pub async fn tick_with(&mut self, collector: &mut Collector) -> Duration {
        let engine = &mut self.engine;
        let request = engine.scrape_request();
        // No virtual time passes meanwhile.
        let patience = Duration::from_secs(60);
        let collected = collector
            .collect(&request, &engine.envoys, &engine.clock, patience)
            .await;
        let pause = engine.tick(collected).await;
        while engine.sync_logs.is_applying() {
            sleep(Duration::from_millis(1)).await;
        }
        engine.gates.await_answers().await;
        while let Ok(message) = engine.inbox.try_recv() {
            engine.receive(message).await;
        }
        engine.runners.heartbeats.observe(engine.now());
        pause
    }

    /// Gives the next tick the value of a guardrail.
    pub fn read_guardrail(&self, service: &str, name: &str, value: f64) {
        let reading = Reading {
            at: self.engine.now(),
            value: Some(value),
            stable: None,
        };
        self.engine.guardrails.supply(service, name, reading);
    }

    /// What `GET /v1/services/{service}/builds` tells a runner.
    pub fn builds_status(&self, service: &str) -> BuildsStatus {
        let (compiled, release) = (
            self.engine.compiled().unwrap(),
            self.engine.release(service),
        );
        let slots = compiled.policy.slots_of(service, &compiled.slots).unwrap();
        let mut status = builds_status(service, &slots, release);
        self.handle
            .add_progress(service, &slots, release, &mut status);
        status
    }
}

/// The headers with which an Envoy polls.
pub fn said(name: &str, applied: u64) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("x-ombre-node", name.parse().unwrap());
    headers.insert("x-ombre-applied", format!("1/{applied}").parse().unwrap());
    headers
}

pub fn release_of(build: &str) -> BuildCommand {
    BuildCommand::Release {
        build: build.to_owned(),
        slot: None,
    }
}

pub fn signed(
    service: &str,
    owner: &str,
    command: BuildCommand,
    intent: Intent,
) -> AuthorizedRequest {
    AuthorizedRequest {
        service: service.to_owned(),
        request: BuildRequest {
            command,
            owner: owner.to_owned(),
            retry: false,
            force: false,
        },
        intent,
        can_wait: true,
        options: JobOptions::default(),
        expected: Vec::new(),
        scope: ServicePatterns::all(),
        actor: "ci".to_owned(),
        reason: "merged".to_owned(),
    }
}
