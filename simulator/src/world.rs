//! Plays a scenario, in steps of 100 ms.

mod requests;
mod run;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_engine::testing::fixture::Fixture;
use ombre_engine::{Detail, ReleaseSnapshot};
use ombre_evidence::collector::Collector;
use ombre_evidence::outcomes::OutcomeInbox;
use ombre_plan::active::ActivePlan;
use ombre_plan::document::Kind;
use ombre_plan::outcomes::Report;
use ombre_plan::protection::RescuePair;
use ombre_release::duration::{Millis, Moment};
use ombre_runtime::event_bus::BusEvent;
use ombre_runtime::http_clients;
use ombre_store::{Change, HistoryEntry, HistoryQuery, Store};
use tokio::sync::broadcast::Receiver;

use super::clients::Clients;
use super::envoy::Envoy;
use super::host::EPOCH;
use super::operator;
use super::peers::Peers;
use super::pipeline::Pipeline;
use super::random::Random;
use super::request::{Client, Request};
use super::scenario::{Comeback, Scenario, Service, Slot};
use super::trace::{Second, ServiceTrace, Trace};
use super::upstreams::Upstreams;
pub use run::{Hosts, Run};

pub const STEP_MS: u64 = 100;
/// A run goes on for so many seconds after its last job, in which a rollback can still be reverted.
const AFTERMATH: u64 = 45;
/// Every job has ended by this second.
pub const HORIZON: u64 = 3600;

struct World<'s> {
    scenario: &'s Scenario,
    controller: Fixture,
    inbox: Arc<OutcomeInbox>,
    collector: Collector,
    backups: tempfile::TempDir,
    envoys: Vec<Envoy>,
    balancer: Random,
    /// All Envoys get a new document at once.
    plan: ActivePlan,
    /// What they repeat to the controller.
    slot_note: String,
    revisions: Vec<u64>,
    snapshots: BTreeMap<u64, Arc<ReleaseSnapshot>>,
    sites: Vec<Site<'s>>,
    now: u64,
    next_tick: u64,
    peers: Peers,
    /// The position of an Envoy that polls, but whose reports are lost.
    unseen: Option<usize>,
    recorder: Option<Receiver<Arc<BusEvent>>>,
    recording: Vec<String>,
}

/// The models of one service.
struct Site<'s> {
    service: &'s Service,
    clients: Clients,
    upstreams: Upstreams,
    pipelines: Vec<Pipeline>,
    home_share: f64,
    seconds: Vec<Second>,
    /// The writes that wait for the sync log.
    changes: Vec<Change>,
}

#[tokio::main(flavor = "current_thread")]
pub async fn play(scenario: &Scenario) -> Trace {
    let mut world = World::new(scenario).await;
    while !world.is_over() {
        if let Some(absence) = scenario.absence {
            if matches!(absence.comeback, Comeback::Restore(second) if world.now == second * 1000) {
                Store::backup(world.controller.dir.path(), &world.backup()).unwrap();
            }
            if world.now == (absence.start + absence.lasts) * 1000 {
                world = world.come_back(absence.comeback).await;
            }
        }
        world.step().await;
    }
    world.into_trace()
}

/// The services in the same incident without `degrade_to`.
pub fn without_failover<'t>(scenario: &Scenario, trace: &'t Trace) -> &'t [ServiceTrace] {
    let duration = trace.services[0].seconds.len() as u64;
    trace
        .plain
        .get_or_init(|| play(&scenario.plain(duration)).services)
}

impl<'s> World<'s> {
    async fn new(scenario: &'s Scenario) -> Self {
        let envoys =
            (0..scenario.fleet.envoys).map(|number| Envoy::new(number, scenario.fleet.workers));
        let envoys = Vec::from_iter(envoys);
        if scenario.is_scraped() {
            let names = scenario.services.iter().map(|it| &it.name);
            for cluster in
                names.flat_map(|it| ["", "_canary", "_v2"].map(|slot| format!("{it}{slot}")))
            {
                for envoy in &envoys {
                    envoy
                        .statistics
                        .lock()
                        .clusters
                        .entry(cluster.clone())
                        .or_default();
                }
            }
        }
        let peers =
            Peers::start(envoys.iter().map(|it| Arc::clone(&it.statistics)).collect()).await;
        let (controller, inbox) = (
            Fixture::with(&scenario.policy(peers.address)).await,
            Arc::default(),
        );
        let sites = scenario.services.iter().map(|service| Site {
            service,
            clients: Clients::new(service, scenario.seed),
            upstreams: Upstreams::new(service, scenario.seed),
            pipelines: Vec::from_iter(
                service
                    .jobs
                    .iter()
                    .map(|job| Pipeline::new(&service.name, *job, scenario.cap.is_some())),
            ),
            home_share: 1.0,
            seconds: Vec::new(),
            changes: Vec::new(),
        });
        Self {
            scenario,
            collector: connect(scenario, &peers, &controller, &inbox),
            recorder: scenario
                .is_recorded
                .then(|| controller.handle.events.subscribe_recording()),
            recording: Vec::from_iter(
                scenario
                    .is_recorded
                    .then(|| controller.handle.first_line().data.to_string()),
            ),
            controller,
            inbox,
            backups: tempfile::tempdir().unwrap(),
            envoys,
            balancer: Random::new(scenario.seed, "balancer"),
            plan: ActivePlan::default(),
            slot_note: String::new(),
            revisions: Vec::new(),
            snapshots: BTreeMap::new(),
            sites: sites.collect(),
            now: 0,
            next_tick: 0,
            peers,
            unseen: None,
        }
    }

    fn backup(&self) -> PathBuf {
        self.backups.path().join("backup")
    }

    async fn come_back(mut self, comeback: Comeback) -> Self {
        match comeback {
            Comeback::Resume => return self,
            Comeback::Restart => self.controller = self.controller.restart().await,
            Comeback::Restore(_) | Comeback::Reinstall => {
                let dir = tempfile::tempdir().unwrap();
                if self.backup().exists() {
                    Store::restore(dir.path(), &self.backup()).unwrap();
                }
                let policy = self.scenario.policy(self.peers.address);
                self.controller.move_to(dir, &policy).await;
            }
        }
        self.controller
            .publisher()
            .hear_notes(&self.slot_note, |_| true);
        self.collector = connect(self.scenario, &self.peers, &self.controller, &self.inbox);
        self
    }

    fn is_over(&self) -> bool {
        let second = self.now / 1000;
        let mut jobs = self.sites.iter().flat_map(|site| &site.pipelines);
        second >= HORIZON
            || second >= self.scenario.duration
                && jobs.all(|job| {
                    job.trace
                        .exit
                        .is_some_and(|(at, _)| second >= at + AFTERMATH)
                })
    }

    async fn step(&mut self) {
        let is_running = !self
            .scenario
            .absence
            .is_some_and(|it| it.covers(self.now / 1000));
        self.end_requests();
        self.tick_envoys(is_running);
        if is_running && self.now >= self.next_tick {
            self.post_changes();
            self.tick_controller().await;
        }
        if self.now.is_multiple_of(1000) {
            self.begin_second(is_running).await;
        }
        self.send_requests();
        while let Some(line) = self.recorder.as_mut().and_then(|it| it.try_recv().ok()) {
            self.recording.push(line.data.to_string());
        }
        self.now += STEP_MS;
        self.controller.pass(Millis::new(STEP_MS));
    }

    async fn begin_second(&mut self, is_running: bool) {
        for site in &mut self.sites {
            if is_running {
                operator::run(
                    site.service,
                    &mut self.controller,
                    &mut site.pipelines,
                    self.now / 1000,
                )
                .await;
            }
            Pipeline::pass_suggestions(&mut site.pipelines);
            for pipeline in &mut site.pipelines {
                let controller = is_running.then_some(&mut self.controller);
                pipeline
                    .run(controller, &mut site.upstreams, self.now / 1000)
                    .await;
            }
        }
        self.fetch_documents();
        if self.scenario.snapshots.contains(&(self.now / 1000)) {
            let snapshot = self.controller.snapshot();
            self.snapshots.insert(self.now / 1000, snapshot);
        }
        for site in &mut self.sites {
            if let Some(lag) = site.service.servers.autoscaler_lag {
                let seen = site.seconds.iter().rev().skip(lag as usize);
                let highest = seen.map(|it| it.share(Slot::Canary)).fold(0.0, f64::max);
                site.upstreams.scale_canary(highest);
            }
            site.seconds.push(Second {
                slots: Slot::BOTH.map(|slot| site.upstreams.condition(slot, self.now)),
                home_share: site.home_share,
                is_held: operator::is_held(&site.service.name, &self.controller),
                exchanges: Vec::new(),
            });
        }
    }

    fn tick_envoys(&mut self, is_controller_running: bool) {
        if self.now == 0 {
            return;
        }
        let mut probe = Request::new(Client::Monitor, "/", self.now);
        for (number, envoy) in self.envoys.iter_mut().enumerate() {
            probe.envoy = number;
            envoy.probe(self.plan.snapshot(), self.now, |cluster| {
                let upstreams = &mut site_of(&mut self.sites, cluster).upstreams;
                upstreams.answer(Slot::named(cluster), probe)
            });
            envoy.report(self.plan.snapshot(), self.now, |bytes| {
                is_controller_running
                    && self.unseen != Some(number)
                    && self
                        .inbox
                        .keep(Report::decode(bytes).unwrap(), bytes.len(), ageless())
            });
        }
    }

    async fn tick_controller(&mut self) {
        for envoy in &self.envoys {
            self.controller
                .poll(envoy.node(), self.plan.decisions_revision(), ageless());
        }
        let pause = self.controller.tick_with(&mut self.collector).await;
        self.next_tick = self.now + pause.as_millis() as u64;
        self.fetch_documents();
    }

    /// The slots post the writes that they have accepted to the sync log.
    fn post_changes(&mut self) {
        let now = Moment::from_unix_millis(EPOCH + self.now);
        for site in self.sites.iter_mut().filter(|it| !it.changes.is_empty()) {
            let (store, changes) = (self.controller.store(), std::mem::take(&mut site.changes));
            store
                .write(|store| store.log_two_way(&site.service.name, &changes, now))
                .unwrap();
        }
    }

    fn fetch_documents(&mut self) {
        let (publisher, plan) = (self.controller.publisher(), &mut self.plan);
        // A controller that was restored from a backup learns from their polls that the Envoys are ahead.
        if !publisher.knows_less() {
            publisher.publish_above(Kind::Policy, plan.policy_revision(), ageless());
            publisher.publish_above(Kind::Decisions, plan.decisions_revision(), ageless());
        }
        let active = publisher.status().active.unwrap();
        if (plan.policy_revision(), plan.decisions_revision())
            == (active.revision, active.decisions_revision)
            || publisher.knows_less()
        {
            return;
        }
        if plan.policy_revision() != active.revision {
            self.revisions.push(self.now / 1000);
        }
        active
            .compiled
            .plan
            .slot_note()
            .clone_into(&mut self.slot_note);
        for kind in [Kind::Policy, Kind::Decisions] {
            let document = publisher.documents().subscribe(kind).borrow().clone();
            plan.apply(&document.unwrap().bytes).unwrap();
        }
        for (service, traffic) in active
            .compiled
            .policy
            .traffic(&active.decided.decisions, &active.compiled.slots.health)
        {
            let home = traffic.iter().find(|it| it.version == "home");
            site_of(&mut self.sites, service).home_share =
                home.map_or(0.0, |it| it.share.fraction());
        }
    }

    /// Oldest first.
    fn history(&self) -> Vec<HistoryEntry> {
        let query = HistoryQuery {
            kind: None,
            service: None,
            before: None,
            limit: 1000,
        };
        let history = self.controller.store().read(|store| store.history(&query));
        history.unwrap().into_iter().rev().collect()
    }

    fn into_trace(self) -> Trace {
        let history = self.history();
        let compiled = self.controller.engine.compiled().unwrap();
        let mut trace = Trace {
            revisions: self.revisions,
            recording: self.recording,
            snapshots: self.snapshots,
            health: self
                .controller
                .handle
                .health(&compiled, Detail::Current, |_| true),
            ..Trace::default()
        };
        for entry in history {
            let second = entry.at.since(Moment::from_unix_millis(EPOCH)).get() / 1000;
            trace
                .timeline
                .push((second, format!("{}: {}", entry.service, entry.sentence())));
            trace.timeline.extend(
                entry.detail["verdict"]["text"]
                    .as_str()
                    .map(|it| (second, it.to_owned())),
            );
            trace
                .alerts
                .extend(entry.detail["alert"].as_str().map(str::to_owned));
            trace.history.push(entry);
        }
        for site in self.sites {
            let logs = site.pipelines.iter().flat_map(|it| it.log.clone());
            trace.timeline.extend(logs);
            trace.services.push(ServiceTrace {
                seconds: site.seconds,
                jobs: site.pipelines.into_iter().map(|it| it.trace).collect(),
            });
        }
        trace.timeline.sort_by_key(|(second, _)| *second);
        trace
    }
}

/// The collector of a controller that has just started.
fn connect(
    scenario: &Scenario,
    peers: &Peers,
    controller: &Fixture,
    inbox: &Arc<OutcomeInbox>,
) -> Collector {
    controller.sql("PRAGMA synchronous = off");
    let scraped = (0..scenario.fleet.envoys).filter(|_| scenario.is_scraped());
    let admins = scraped.map(|envoy| peers.admin(envoy)).collect();
    let collector = Collector::of_envoys(&http_clients::Clients::new(None).unwrap(), admins);
    collector.unwrap().with_outcomes(Arc::clone(inbox))
}

/// The site that has this cluster.
fn site_of<'a, 's>(sites: &'a mut [Site<'s>], cluster: &str) -> &'a mut Site<'s> {
    let cluster = cluster.trim_start_matches(RescuePair::PREFIX);
    let name = cluster.split('_').next().unwrap();
    sites.iter_mut().find(|it| it.service.name == name).unwrap()
}

/// Polls and reports expire by the machine's clock. Stamping them with a future time keeps its speed out of the result.
fn ageless() -> Instant {
    static FUTURE: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    *FUTURE.get_or_init(|| Instant::now() + Duration::from_secs(86_400))
}
