//! Everything that happens to the services in one run. Times are seconds from its start.

mod faults;

use std::fmt;

use ombre_release::machine::Command;

use super::application::Application;
pub use super::slot::{FIRST_BUILD, Slot};
pub use faults::{Absence, Comeback, Connections, Fault, Machine, Onset, Symptom, Target};

/// The service of this name is v2 of the first one. Its clients ask that one for v2.
pub const MEMBER: &str = "shop-v2";

#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// Decides the arrivals of requests.
    pub seed: u64,
    pub services: Vec<Service>,
    pub setup: Setup,
    /// Whether they form a release group.
    pub is_group: bool,
    pub absence: Option<Absence>,
    pub fleet: Fleet,
    /// The run lasts at least this long, even if all jobs have ended.
    pub duration: u64,
    /// Leaves `degrade_to` out of the policy, for a comparison with a plain deployment.
    pub without_failover: bool,
    /// Adds the `score` trigger to it.
    pub has_score: bool,
    /// The last step of every release, in percent. Home is then deployed to host by host.
    pub cap: Option<u8>,
    /// The seconds at which the trace keeps the status of all releases.
    pub snapshots: Vec<u64>,
    /// Whether the controller reads the Envoys' statistics, even if they are not the evidence.
    pub has_admin_addresses: bool,
    /// Whether the trace keeps what `ombre record` would write.
    pub is_recorded: bool,
}

/// How the policy of every service differs from the one that `ombre init --canary` writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setup {
    #[default]
    Init,
    /// Three steps, each of which waits for its evidence.
    NoDeadline,
    /// The evidence comes from the Envoys' admin addresses.
    Statistics,
    /// Each slot has its own store, and writes reach the other one through the controller.
    SyncLog,
}

#[derive(Clone, Copy, Debug)]
pub struct Fleet {
    pub envoys: usize,
    /// Of each Envoy.
    pub workers: usize,
}

#[derive(Clone, Debug)]
pub struct Service {
    pub name: String,
    pub traffic: Traffic,
    pub jobs: Vec<Job>,
    pub faults: Vec<Fault>,
    pub servers: Servers,
    /// What operators run, each with its second.
    pub commands: Vec<(u64, Command)>,
    /// YAML to merge into its policy, in order. `null` removes a field.
    pub fields: Vec<String>,
    /// Without one, it is the model shop.
    pub application: Option<Application>,
    /// The service that it calls for each request, with the request's `baggage`.
    pub callee: Option<String>,
    /// The build that the canary runs at the start, for a rollout without jobs.
    pub canary_build: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Servers {
    /// The time for which a request occupies a worker.
    pub work_ms: u64,
    /// By slot. `None` has no limit.
    pub pools: [Option<Pool>; 3],
    pub cold_start: Option<ColdStart>,
    /// Whether the times of the requests spread exponentially around `work_ms`.
    pub is_work_varied: bool,
    /// From this second on, home has four times its hosts.
    pub scales_up_at: Option<u64>,
    /// The canary has the hosts for the highest share that it had so many seconds ago.
    pub autoscaler_lag: Option<u64>,
    pub database: Option<Database>,
}

/// A pool of connections that all slots share.
#[derive(Clone, Copy, Debug)]
pub struct Database {
    pub connections: usize,
    /// A request gets a 500 if it has no connection after this time.
    pub timeout_ms: u64,
}

/// The hosts of one slot.
#[derive(Clone, Copy, Debug)]
pub struct Pool {
    pub hosts: usize,
    /// Of each host.
    pub workers: usize,
    pub overload: Overload,
}

/// What a host does when all its workers are busy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overload {
    /// It queues requests for up to ten seconds, and serves them even if their clients have left.
    Queue,
    /// Beyond a short backlog, it answers with this status.
    Shed(u16),
    /// It answers 503 at once.
    Refuse,
}

/// How home starts after it has been idle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColdStart {
    /// So many requests fail first.
    StaleConnections(u64),
    /// It is slow for ten seconds.
    EmptyCache,
    /// It has a tenth of its capacity until it has had requests for a minute.
    ScaledDown,
}

#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    /// The users' requests per second. A fifth of them are writes.
    pub rate: f64,
    pub users: u64,
    /// So many of the users load a page once, and keep it open.
    pub open_pages: u64,
    /// Clients give up after this time.
    pub patience: u64,
    /// Whether `curl /` runs every ten seconds.
    pub has_monitor: bool,
    /// One client gets this status from every build, once a second.
    pub bot: Option<u16>,
    /// The clients that ask for the standing version v2.
    pub v2: Option<ApiTraffic>,
    pub peak: Option<Peak>,
    /// Whether clients send a failed request once more.
    pub retries: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct ApiTraffic {
    pub rate: f64,
    pub users: u64,
    /// The percentages of the requests that are writes, that are long polls, and that one caller sends.
    pub writes: u64,
    pub long_polls: u64,
    pub dominant: u64,
    /// From this second on, clients cancel a quarter of their requests, as in a type-ahead search.
    pub cancels_from: Option<u64>,
    /// Between these seconds, only a health check calls.
    pub silence: Option<(u64, u64)>,
}

/// A time in which the users' rate is multiplied.
#[derive(Clone, Copy, Debug)]
pub struct Peak {
    pub start: u64,
    pub lasts: u64,
    pub factor: f64,
}

/// One run of `ombre release`.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    pub build: &'static str,
    pub kind: JobKind,
    pub start: u64,
    /// Its deploy command pulls an image for this long, before it restarts the slot.
    pub pull: u64,
    pub abort: Option<(Abort, u64)>,
    /// Its deploy command fails at this slot, and leaves it without a build. A rolling one fails halfway.
    pub fails_at: Option<Slot>,
    pub declares: Declaration,
}

/// What a job passes to `--expect`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Declaration {
    Nothing,
    Change(&'static str),
    /// The changes that the refusal of the service's first job has named. It starts when the jobs before it have ended.
    Suggested,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    Normal,
    Urgent,
    Undo,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    /// An operator runs `--cancel`.
    Cancel,
    /// The CI kills the runner.
    Kill,
}

impl Scenario {
    /// The same incident without `degrade_to`, for at least so many seconds.
    pub fn plain(&self, duration: u64) -> Self {
        Self {
            without_failover: true,
            duration,
            ..self.clone()
        }
    }

    pub fn is_scraped(&self) -> bool {
        self.has_admin_addresses || self.setup == Setup::Statistics
    }

    /// The service that has the slots of v2, if v2 is a member.
    pub fn member(&self) -> Option<&Service> {
        self.services.iter().find(|it| it.name == MEMBER)
    }
}

impl Traffic {
    pub const BUSY: Self = Self {
        rate: 18.0,
        users: 200,
        open_pages: 0,
        patience: 60,
        has_monitor: false,
        bot: None,
        v2: None,
        peak: None,
        retries: false,
    };

    pub fn rate_at(&self, second: u64) -> f64 {
        let peak = self
            .peak
            .filter(|it| (it.start..it.start + it.lasts).contains(&second));
        self.rate * peak.map_or(1.0, |it| it.factor)
    }

    pub fn highest_rate(&self) -> f64 {
        self.rate * self.peak.map_or(1.0, |it| it.factor)
    }
}

impl ApiTraffic {
    pub const fn at(rate: f64) -> Self {
        Self {
            rate,
            users: 200,
            writes: 20,
            long_polls: 0,
            dominant: 0,
            cancels_from: None,
            silence: None,
        }
    }
}

impl Default for Fleet {
    fn default() -> Self {
        Self {
            envoys: 1,
            workers: 1,
        }
    }
}

impl Service {
    pub fn new(name: &str, traffic: Traffic, jobs: &[Job], faults: &[Fault]) -> Self {
        Self {
            name: name.to_owned(),
            traffic,
            jobs: jobs.to_vec(),
            faults: faults.to_vec(),
            servers: Servers::UNLIMITED,
            commands: Vec::new(),
            fields: Vec::new(),
            application: None,
            callee: None,
            canary_build: None,
        }
    }
}

impl Servers {
    pub const UNLIMITED: Self = Self {
        work_ms: 30,
        pools: [None; 3],
        cold_start: None,
        is_work_varied: false,
        scales_up_at: None,
        autoscaler_lag: None,
        database: None,
    };

    /// Home and the canary each have this pool, which serves `capacity` requests a second.
    pub fn limited(pool: Pool, capacity: f64) -> Self {
        Self {
            work_ms: (1000.0 * (pool.hosts * pool.workers) as f64 / capacity) as u64,
            pools: [Some(pool), Some(pool), None],
            ..Self::UNLIMITED
        }
    }

    /// In requests per second.
    pub fn capacity(&self, slot: Slot) -> f64 {
        self.pools[slot as usize].map_or(f64::INFINITY, |pool| {
            1000.0 * (pool.hosts * pool.workers) as f64 / self.work_ms as f64
        })
    }
}

impl Job {
    pub const fn new(kind: JobKind, build: &'static str, start: u64) -> Self {
        Self {
            build,
            kind,
            start,
            pull: 2,
            abort: None,
            fails_at: None,
            declares: Declaration::Nothing,
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "  {:?}, group: {}, cap: {:?}, {:?}, {:?}",
            self.setup, self.is_group, self.cap, self.absence, self.fleet
        )?;
        for service in &self.services {
            writeln!(f, "  {}: {:?}", service.name, service.traffic)?;
            writeln!(
                f,
                "    {:?}, commands: {:?}",
                service.servers, service.commands
            )?;
            for job in &service.jobs {
                writeln!(f, "    {job:?}")?;
            }
            for fault in &service.faults {
                writeln!(f, "    {fault:?}")?;
            }
        }
        Ok(())
    }
}
