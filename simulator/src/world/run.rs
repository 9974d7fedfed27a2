//! Plays the service `shop` second by second, for a caller that reacts to what it sees.

use std::fmt;
use std::sync::Arc;

use ombre_delivery::testing::publish;
use ombre_engine::{CommandError, ServiceView};
use ombre_release::machine::{Alert, Command, Release};
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::{STEP_MS, World};
use crate::host::EPOCH;
use crate::peers::Gate;
use crate::population::{Answers, CANDIDATE, Model, Population, STABLE};
use crate::scenario::{Comeback, Scenario, Slot};
use crate::trace::{JobTrace, Second};

const SERVICE: &str = "shop";

pub struct Run {
    pub clients: Vec<Population>,
    /// The requests that each build can serve in a second.
    pub capacity: [f64; 2],
    /// The value of the guardrail `value`.
    pub guardrail: Option<f64>,
    /// The candidate's lowest share so far, in percent.
    pub lowest: f64,
    /// With the edits of the policy.
    scenario: Scenario,
    model: Arc<Mutex<Model>>,
    /// It is missing only during a restart.
    world: Option<World<'static>>,
    runtime: Runtime,
}

/// What an Envoy's statistics say of the canary's hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hosts {
    Unknown,
    Healthy,
    Unhealthy,
    NoCluster,
}

impl Run {
    /// The populations replace the clients and the application of the scenario's first service.
    pub fn new(mut scenario: Scenario, clients: &[Population]) -> Self {
        let (model, application) = Model::start(scenario.seed);
        scenario.services[0].application = Some(application);
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        // A world borrows its scenario, and a process plays too few for their memory to matter.
        let world = runtime.block_on(World::new(Box::leak(Box::new(scenario.clone()))));
        let mut run = Self {
            clients: clients.to_vec(),
            capacity: [f64::INFINITY; 2],
            guardrail: None,
            lowest: 0.0,
            scenario,
            model,
            world: Some(world),
            runtime,
        };
        run.lowest = run.share();
        run
    }

    /// Lets so many seconds pass.
    pub fn pass(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            let rate = self.update_model();
            let world = self.world.as_mut().unwrap();
            world.sites[0].clients.set_rate(rate, world.now);
            if let Some(value) = self.guardrail {
                world.controller.read_guardrail(SERVICE, "value", value);
            }
            self.runtime.block_on(async {
                for _ in 0..1000 / STEP_MS {
                    world.step().await;
                }
            });
            self.lowest = self.lowest.min(self.share());
        }
        self
    }

    /// The seconds until a condition holds, if it does within this time.
    pub fn until(&mut self, patience: u64, holds: impl Fn(&Self) -> bool) -> Option<u64> {
        (1..=patience).find(|_| holds(self.pass(1)))
    }

    /// The candidate's highest share in the next seconds.
    pub fn highest(&mut self, seconds: u64) -> f64 {
        (0..seconds)
            .map(|_| self.pass(1).share())
            .fold(0.0, f64::max)
    }

    /// The candidate gives every population these answers from now on.
    pub fn candidate(&mut self, answers: Answers) -> &mut Self {
        self.answer(CANDIDATE, answers)
    }

    /// The same for the stable build.
    pub fn stable(&mut self, answers: Answers) -> &mut Self {
        self.answer(STABLE, answers)
    }

    /// So many of a build's next requests are slow.
    pub fn chill(&mut self, build: usize, requests: u64) -> &mut Self {
        self.model.lock().cold[build] = requests;
        self
    }

    pub fn try_command(&mut self, command: Command) -> Result<(), CommandError> {
        let controller = &mut self.world.as_mut().unwrap().controller;
        self.runtime
            .block_on(controller.command_to(SERVICE, command))
    }

    #[track_caller]
    pub fn command(&mut self, command: Command) -> &mut Self {
        self.try_command(command).unwrap();
        self
    }

    /// Restarts the controller.
    pub fn restart(&mut self) -> &mut Self {
        let world = self.world.take().unwrap();
        self.world = Some(self.runtime.block_on(world.come_back(Comeback::Restart)));
        self
    }

    /// Merges YAML into the service's policy.
    pub fn edit(&mut self, fields: &str) -> &mut Self {
        self.scenario.services[0].fields.push(fields.to_owned());
        let world = self.world.as_mut().unwrap();
        publish(
            world.controller.publisher(),
            &self.scenario.policy(world.peers.address),
        );
        self.runtime.block_on(world.controller.reconcile());
        self
    }

    /// Does what `ombre blackout` does, or ends that.
    pub fn blackout(&mut self, is_on: bool) -> &mut Self {
        let until = json!({ "until": 4_000_000_000_000_u64 });
        let patch = json!({ "blackout": is_on.then_some(until) });
        let publisher = self.world().controller.publisher();
        let patch = serde_json::from_value(patch).unwrap();
        publisher
            .patch_overrides(patch, "operator", "test", None)
            .unwrap();
        self
    }

    /// Loses the reports of the Envoy at this position.
    pub const fn hide_envoy(&mut self, position: Option<usize>) -> &mut Self {
        self.world.as_mut().unwrap().unseen = position;
        self
    }

    pub fn hosts(&mut self, hosts: Hosts) -> &mut Self {
        for envoy in &self.world().envoys {
            let clusters = &mut envoy.statistics.lock().clusters;
            let (canary, is_known) = (format!("{SERVICE}_canary"), hosts != Hosts::Unknown);
            clusters.entry(SERVICE.to_owned()).or_default().is_healthy = is_known.then_some(true);
            clusters.entry(canary.clone()).or_default().is_healthy =
                is_known.then_some(hosts == Hosts::Healthy);
            if hosts == Hosts::NoCluster {
                clusters.remove(&canary);
            }
        }
        self
    }

    /// The gate at `http://PEERS/gate`.
    pub fn gate(&self) -> MutexGuard<'_, Gate> {
        self.world().peers.gate.lock()
    }

    pub const fn second(&self) -> u64 {
        self.world().now / 1000
    }

    /// The candidate's share, in percent. It is 0 between releases.
    pub fn share(&self) -> f64 {
        let release = self.world().controller.engine.release(SERVICE);
        release.map_or(0.0, |it| it.phase.share().as_percent())
    }

    /// The fraction of the users that Envoy gives to a build.
    pub fn share_of(&self, build: &str) -> f64 {
        let second = self.seconds().last();
        let slots = second
            .into_iter()
            .flat_map(|it| Slot::BOTH.map(|slot| (it, slot)));
        let own = slots.filter(|(second, slot)| second.slot(*slot).runs(build));
        own.map(|(second, slot)| second.share(slot)).sum()
    }

    pub fn stable_build(&self) -> Option<String> {
        self.world()
            .controller
            .builds_status(SERVICE)
            .view
            .slots
            .stable
            .build
    }

    pub fn release(&self) -> &Release {
        self.world().controller.engine.release(SERVICE).unwrap()
    }

    /// What the status shows.
    pub fn view(&self) -> ServiceView {
        self.view_of(SERVICE)
    }

    /// Those of its releases, oldest first.
    pub fn alerts(&self) -> Vec<Alert> {
        let history = self.world().history();
        let own = history.iter().filter(|it| it.service == SERVICE);
        own.filter_map(|it| Alert::deserialize(&it.detail["alert"]).ok())
            .collect()
    }

    pub fn seconds(&self) -> &[Second] {
        &self.world().sites[0].seconds
    }

    /// Its first job.
    pub fn job(&self) -> &JobTrace {
        &self.world().sites[0].pipelines[0].trace
    }

    /// What the status shows of any service.
    pub fn view_of(&self, name: &str) -> ServiceView {
        let snapshot = self.world().controller.snapshot();
        snapshot.service(name).unwrap().clone()
    }

    fn answer(&mut self, build: usize, answers: Answers) -> &mut Self {
        for population in &mut self.clients {
            population.answers[build] = answers;
        }
        self
    }

    /// Returns the requests per second of all populations.
    fn update_model(&self) -> f64 {
        let mut model = self.model.lock();
        model.populations.clone_from(&self.clients);
        (model.share, model.room) = (self.share(), self.capacity);
        model.rate()
    }

    const fn world(&self) -> &World<'static> {
        self.world.as_ref().unwrap()
    }
}

/// The history so far.
impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}% after {} s", self.share(), self.second())?;
        let history = self.world().history();
        let mut own = history.iter().filter(|it| it.service == SERVICE);
        own.try_for_each(|entry| {
            let second = (entry.at.unix_millis() - EPOCH) / 1000;
            writeln!(f, "  {second:>4} s  {:.260}", entry.sentence())
        })
    }
}

/// A test that fails shows what has happened.
impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() && self.world.is_some() {
            println!("{self}");
        }
    }
}
