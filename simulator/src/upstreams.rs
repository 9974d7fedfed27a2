//! The slots of one service: which build each runs, and how it answers. Times are milliseconds.

use super::application::{Application, Delivery, Headers, Received, Response, ResponseEnd};
use super::queues::{ConnectionPool, Queues};
use super::random::Random;
use super::request::{API_READ, CHECKOUT, Client, LONG_POLL, PATHS, Request};
use super::scenario::{
    ColdStart, Connections, FIRST_BUILD, Fault, Machine, Onset, Servers, Service, Slot, Symptom,
    Target,
};
use super::warmth::Warmth;

/// A slot refuses connections for this long after its deploy command.
const RESTART: u64 = 2000;
const POLL_TIME: u64 = 12_000;
/// A pool that has scaled down has this many times fewer workers.
const SCALED_DOWN: u64 = 10;

/// The hosts that a rolling deployment updates one by one.
pub const ROLLED_HOSTS: usize = 10;

/// A build, and when it was deployed.
type Deployment = (&'static str, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Refused,
    ConnectTimeout,
    Never,
    Status {
        code: u16,
        after: u64,
    },
    /// Its host was full: it was shed, or queued until its client left.
    Overloaded {
        code: u16,
        after: u64,
    },
}

/// What a slot would do to its users, whether it has any or not.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Condition {
    /// `None` if it has none, or several.
    pub build: Option<&'static str>,
    /// The build of each host, while they differ.
    pub mixed: Option<[&'static str; ROLLED_HOSTS]>,
    /// The fraction of the requests that would be lost, of each of the [`PATHS`].
    pub losses: [f64; PATHS.len()],
    /// Whether clients would get no answer in time.
    pub hangs: bool,
    pub is_slow: bool,
    /// The fraction of the moved requests that would be lost.
    pub api_loss: f64,
    /// The requests that it could serve in a second.
    pub capacity: f64,
    /// Whether it is recovering from a time without users.
    pub is_cold: bool,
}

pub struct Upstreams {
    application: Option<Application>,
    faults: Vec<Fault>,
    patience: u64,
    servers: Servers,
    queues: [Option<Queues>; 3],
    database: Option<ConnectionPool>,
    home: Warmth,
    /// By slot.
    deployed: [Option<Deployment>; 3],
    /// Home's hosts, from the start of a rolling deployment until one has finished.
    rolling: Option<[Deployment; ROLLED_HOSTS]>,
    home_deployment: Option<u64>,
    /// The writes of builds other than the first.
    new_records: u64,
    random: Random,
}

impl Condition {
    pub fn loss(&self) -> f64 {
        self.losses.iter().sum::<f64>() / PATHS.len() as f64
    }

    pub fn loss_at(&self, path: &str) -> f64 {
        PATHS
            .iter()
            .position(|it| *it == path)
            .map_or(self.api_loss, |at| self.losses[at])
    }

    pub fn runs(&self, build: &str) -> bool {
        self.build == Some(build) || self.mixed.is_some_and(|it| it.contains(&build))
    }

    pub fn fails_most(&self) -> bool {
        self.loss() > 0.5
    }
}

impl Upstreams {
    pub fn new(service: &Service, seed: u64) -> Self {
        Self {
            application: service.application.clone(),
            faults: service.faults.clone(),
            patience: service.traffic.patience * 1000,
            deployed: [Some(FIRST_BUILD), service.canary_build, Some("v2")]
                .map(|build| Some((build?, 0))),
            rolling: None,
            home_deployment: None,
            servers: service.servers,
            queues: service.servers.pools.map(|pool| pool.map(Queues::new)),
            database: service.servers.database.map(ConnectionPool::new),
            home: Warmth::new(service.servers.cold_start, 0),
            new_records: 0,
            random: Random::new(seed, "upstreams"),
        }
    }

    pub fn begin_deployment(&mut self, slot: Slot, now: u64) {
        if slot == Slot::Home {
            self.home_deployment.get_or_insert(now);
        }
    }

    pub fn restart(&mut self, slot: Slot, build: &'static str, now: u64) {
        self.deployed[slot as usize] = Some((build, now));
        self.queues[slot as usize] = self.servers.pools[slot as usize].map(Queues::new);
        if slot == Slot::Home {
            self.home = Warmth::new(self.servers.cold_start, now + RESTART);
        }
    }

    /// Gives home's first hosts a build. Each leaves the load balancer for its restart.
    pub fn roll(&mut self, build: &'static str, hosts: usize, now: u64) {
        let home = &mut self.deployed[Slot::Home as usize];
        let all = self.rolling.get_or_insert([home.unwrap(); ROLLED_HOSTS]);
        let deployment = (build, now - RESTART);
        all[..hosts].fill(deployment);
        if hosts == ROLLED_HOSTS {
            (*home, self.rolling) = (Some(deployment), None);
        }
    }

    /// Gives the canary this fraction of its hosts.
    pub fn scale_canary(&mut self, fraction: f64) {
        let slot = Slot::Canary as usize;
        if let (Some(mut pool), Some(queues)) = (self.servers.pools[slot], &mut self.queues[slot]) {
            pool.hosts = ((pool.hosts as f64 * fraction).ceil() as usize).max(1);
            queues.scale_to(pool);
        }
    }

    pub const fn stop(&mut self, slot: Slot) {
        self.deployed[slot as usize] = None;
    }

    pub fn answer(&mut self, slot: Slot, request: Request) -> Reply {
        let now = request.sent_ms;
        self.scale_up(now);
        let work = match self.servers.is_work_varied {
            true => (self.servers.work_ms as f64 * -self.random.fraction().ln()) as u64,
            false => self.servers.work_ms,
        };
        let reply = self.process(slot, request, work);
        let reply = self.query(reply, now);
        let work = work * self.shrinkage(slot, now);
        if slot == Slot::Home && request.client != Client::Monitor {
            self.home.note_request(now);
        }
        // A long poll waits without a worker.
        let queues = self.queues[slot as usize]
            .as_mut()
            .filter(|_| request.path != LONG_POLL);
        let (Reply::Status { code, after }, Some(queues)) = (reply, queues) else {
            return reply;
        };
        match queues.admit(work, now) {
            Err(code) => Reply::Overloaded { code, after: 1 },
            Ok(wait) if (after..after + wait).contains(&request.patience_ms) => Reply::Overloaded {
                code,
                after: after + wait,
            },
            Ok(wait) => Reply::Status {
                code,
                after: after + wait,
            },
        }
    }

    /// As [`Self::answer`]. Unless a fault interferes, the service's application also gives its response.
    pub fn respond(
        &mut self,
        slot: Slot,
        request: Request,
        headers: impl FnOnce() -> Headers,
        callee: Option<&Response>,
    ) -> (Reply, Option<Response>) {
        let reply = self.answer(slot, request);
        let (Reply::Status { code: 200, after }, Some(application), Some((build, started))) =
            (reply, &self.application, self.deployed[slot as usize])
        else {
            return (reply, None);
        };
        let response = application.respond(&Received {
            build,
            slot,
            second: request.sent_ms / 1000,
            age: request.sent_ms.saturating_sub(started) / 1000,
            headers: headers(),
            callee: callee.cloned(),
        });
        let reply = match response.end {
            _ if response.delivery == Delivery::Refused => Reply::Refused,
            ResponseEnd::Hang => Reply::Never,
            ResponseEnd::EndOfStream | ResponseEnd::Trailers(_) => Reply::Status {
                code: response.status,
                after: after + response.delay_ms + callee.map_or(0, |it| it.delay_ms),
            },
        };
        (reply, Some(response))
    }

    fn scale_up(&mut self, now: u64) {
        if self
            .servers
            .scales_up_at
            .take_if(|at| now >= *at * 1000)
            .is_some()
            && let Some(pool) = &mut self.servers.pools[Slot::Home as usize]
            && let Some(queues) = &mut self.queues[Slot::Home as usize]
        {
            pool.hosts *= 4;
            queues.scale_to(*pool);
        }
    }

    /// With a database, a request holds a connection for all its time.
    fn query(&mut self, reply: Reply, now: u64) -> Reply {
        let (Reply::Status { code, after }, Some(database)) = (reply, &mut self.database) else {
            return reply;
        };
        let (code, after) = match database.hold(after, now) {
            Ok(wait) => (code, wait + after),
            Err(wait) => (500, wait),
        };
        Reply::Status { code, after }
    }

    /// What a worker does with a request.
    fn process(&mut self, slot: Slot, request: Request, work: u64) -> Reply {
        let mut after = self.random.within(0..10)
            + if request.path == LONG_POLL {
                POLL_TIME
            } else {
                work
            };
        let mut code = match request.client {
            Client::Bot(status) => status,
            _ => 200,
        };
        let host = match self.hosts_of(slot) {
            Some(hosts) => Some(self.random.pick(&hosts)),
            None => self.deployed[slot as usize],
        };
        for symptom in self.symptoms(slot, host, request.sent_ms) {
            match symptom {
                Symptom::Off(machine, _) if !self.is_sent_to(machine, request) => {}
                Symptom::Off(_, Connections::Refused) => return Reply::Refused,
                Symptom::Off(_, Connections::TimeOut) => return Reply::ConnectTimeout,
                Symptom::Dead => return Reply::Refused,
                Symptom::CutOff if request.envoy == 0 => return Reply::Refused,
                Symptom::Hangs => return Reply::Never,
                Symptom::BadCaller if request.client == Client::OfV2(0) => code = 500,
                Symptom::Slow(latency) => after = after.max(latency),
                _ if self.random.fraction() >= self.loss(symptom, request.path) => {}
                Symptom::Checkout(status) | Symptom::Api(status) => code = status,
                Symptom::NotFound(_) => code = 404,
                _ => code = 500,
            }
        }
        if code == 200 && request.method() == "POST" && host.is_some_and(|it| it.0 != FIRST_BUILD) {
            self.new_records += 1;
        }
        Reply::Status { code, after }
    }

    fn is_sent_to(&mut self, machine: Machine, request: Request) -> bool {
        match machine {
            Machine::BehindFirstEnvoy => request.envoy == 0,
            Machine::OneOf(hosts) => self.random.within(0..hosts) == 0,
        }
    }

    pub fn condition(&self, slot: Slot, now: u64) -> Condition {
        let Some(hosts) = self.hosts_of(slot) else {
            return self.condition_of(slot, self.deployed[slot as usize], now);
        };
        let all = hosts.map(|host| self.condition_of(slot, Some(host), now));
        let mean =
            |path: usize| all.iter().map(|it| it.losses[path]).sum::<f64>() / all.len() as f64;
        Condition {
            build: None,
            mixed: Some(hosts.map(|it| it.0)),
            losses: std::array::from_fn(mean),
            ..all[ROLLED_HOSTS - 1]
        }
    }

    fn hosts_of(&self, slot: Slot) -> Option<[Deployment; ROLLED_HOSTS]> {
        self.rolling.filter(|_| slot == Slot::Home)
    }

    fn condition_of(&self, slot: Slot, host: Option<Deployment>, now: u64) -> Condition {
        let symptoms = self.symptoms(slot, host, now);
        let is_slow = symptoms.iter().any(|it| matches!(it, Symptom::Slow(_)));
        // The other slot would get its connections once this one had no users.
        let database = self.database.as_ref().filter(|_| is_slow);
        let served = |path| {
            let losses = symptoms.iter().map(move |it| self.loss(*it, path));
            losses
                .chain(database.map(ConnectionPool::loss))
                .map(|loss| 1.0 - loss)
        };
        let of_workers = self.servers.capacity(slot) / self.shrinkage(slot, now) as f64;
        Condition {
            build: host.map(|it| it.0),
            mixed: None,
            losses: PATHS.map(|path| 1.0 - served(path).product::<f64>()),
            api_loss: 1.0 - served(API_READ).product::<f64>(),
            capacity: of_workers.min(self.capacity_of_database(&symptoms)),
            is_cold: self.cold_start(slot, now).is_some(),
            hangs: symptoms.iter().any(|it| self.outlasts_clients(*it)),
            is_slow,
        }
    }

    /// The requests per second that its connections allow, if all have these symptoms.
    fn capacity_of_database(&self, symptoms: &[Symptom]) -> f64 {
        let query_ms = symptoms
            .iter()
            .fold(self.servers.work_ms, |ms, it| match it {
                Symptom::Slow(latency) => ms.max(*latency),
                _ => ms,
            });
        self.servers.database.map_or(f64::INFINITY, |database| {
            1000.0 * database.connections as f64 / query_ms as f64
        })
    }

    fn cold_start(&self, slot: Slot, now: u64) -> Option<ColdStart> {
        self.home.state(now).filter(|_| slot == Slot::Home)
    }

    fn shrinkage(&self, slot: Slot, now: u64) -> u64 {
        if self.cold_start(slot, now) == Some(ColdStart::ScaledDown) {
            SCALED_DOWN
        } else {
            1
        }
    }

    fn outlasts_clients(&self, symptom: Symptom) -> bool {
        match symptom {
            Symptom::Slow(latency) => latency > self.patience,
            symptom => symptom == Symptom::Hangs,
        }
    }

    fn loss(&self, symptom: Symptom, path: &str) -> f64 {
        match symptom {
            Symptom::Dead => 1.0,
            Symptom::NotFound(percent) if path.starts_with("/api/") => f64::from(percent) / 100.0,
            Symptom::CutOff | Symptom::BadCaller | Symptom::NotFound(_) => 0.0,
            // It tells nothing about a slot or its build.
            Symptom::Off(..) => 0.0,
            Symptom::BadHost => 0.1,
            Symptom::Api(_) => path.starts_with("/api/").into(),
            Symptom::Hangs | Symptom::Slow(_) => self.outlasts_clients(symptom).into(),
            Symptom::Errors(percent) | Symptom::GreedyPool(percent) => f64::from(percent) / 100.0,
            Symptom::Checkout(_) => (path == CHECKOUT).into(),
            Symptom::AllButRoot => (path != "/").into(),
            Symptom::Unreadable => (self.new_records as f64 / 200.0).min(0.9),
        }
    }

    fn symptoms(&self, slot: Slot, host: Option<Deployment>, now: u64) -> Vec<Symptom> {
        let is_up = |(_, at): &(&str, u64)| *at == 0 || now >= at + RESTART;
        let Some((build, deployed)) = host.filter(is_up) else {
            return vec![Symptom::Dead];
        };
        let active = self.faults.iter().filter_map(|fault| {
            let start = match fault.onset {
                Onset::At(second) => second * 1000,
                Onset::HomeDeployment(delay) => self.home_deployment? + delay * 1000,
            };
            let applies = match fault.target {
                Target::Build(greedy) if matches!(fault.symptom, Symptom::GreedyPool(_)) => {
                    let mut running = self.deployed.iter().flatten();
                    build != greedy && running.any(|it| it.0 == greedy && is_up(it))
                }
                Target::Build(own) => own == build,
                Target::Slot(own) => own == slot && (fault.lasts.is_some() || deployed <= start),
                Target::Shared => true,
            };
            let age = now.checked_sub(start)?;
            let age = fault.period.map_or(age, |period| age % (period * 1000));
            let is_over = fault.lasts.is_some_and(|lasts| age >= lasts * 1000);
            (applies && !is_over).then_some(fault.symptom)
        });
        let cold = match self.cold_start(slot, now) {
            Some(ColdStart::StaleConnections(_)) => Some(Symptom::Errors(100)),
            Some(ColdStart::EmptyCache) => Some(Symptom::Slow(1500)),
            Some(ColdStart::ScaledDown) | None => None,
        };
        active.chain(cold).collect()
    }
}
