//! An application made of populations: groups of clients that each call one endpoint at one rate. A
//! [`Run`](crate::world::Run) changes them between two seconds.

mod answers;

use std::sync::Arc;

use ombre_plan::hash::{Purpose, Seed};
use parking_lot::Mutex;

use crate::application::{Application, Call, Received, Response, Sender, Visit};
use crate::random::Random;
use crate::request::Client;
use answers::ORIGIN;
pub use answers::{Answer, Answers};

/// The positions of the builds in arrays.
pub const CANDIDATE: usize = 0;
pub const STABLE: usize = 1;
/// The users of [`Who::Crowd`].
const CROWD: f64 = 20_000.0;
/// A new process takes this long for its first requests.
const COLD_MS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Population {
    pub who: Who,
    /// Such as `GET /cart`. A word replaces each `*`.
    pub line: &'static str,
    /// As [`Call::host`].
    pub host: Option<&'static str>,
    /// Requests per second.
    pub rate: f64,
    pub answers: [Answers; 2],
    /// The position of their Envoy. Without one, the load balancer chooses.
    pub envoy: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// Many users, by Zipf's law.
    Crowd,
    /// So many users, who are equally busy.
    Among(u64),
    User(u64),
    /// They have no ID, and keep no cookie.
    Strangers,
    /// They ask for the build at this position.
    Testers(usize),
    HealthCheck,
}

/// The populations and their servers.
#[derive(Debug)]
pub(crate) struct Model {
    seed: u64,
    pub(crate) populations: Vec<Population>,
    /// The candidate's share, in percent.
    pub(crate) share: f64,
    /// The requests that each build can still serve in this second. The others get a 503.
    pub(crate) room: [f64; 2],
    /// So many of each build's next requests are slow.
    pub(crate) cold: [u64; 2],
}

impl Population {
    pub const fn new(who: Who, rate: f64, answers: [Answers; 2]) -> Self {
        Self {
            who,
            line: "GET /pages",
            host: None,
            rate,
            answers,
            envoy: None,
        }
    }

    pub const fn on(self, line: &'static str) -> Self {
        Self { line, ..self }
    }

    /// Whether its clients are on the candidate at this share, as a fraction of them.
    pub fn on_candidate(&self, share: f64) -> f64 {
        match self.who {
            Who::User(user) => (position(user) < share).into(),
            Who::Testers(build) => (build == CANDIDATE).into(),
            _ => share / 100.0,
        }
    }
}

impl Who {
    /// A user outside every crowd, who has build r2 from this share on. `number` tells such users apart.
    pub fn user(number: u64, share: f64) -> Self {
        let mut users = (number + 1) << 40..;
        let found = users.find(|it| (share - 1.0..share).contains(&position(*it)));
        Self::User(found.unwrap())
    }
}

impl Model {
    pub(crate) fn start(seed: u64) -> (Arc<Mutex<Self>>, Application) {
        let model = Arc::new(Mutex::new(Self {
            seed,
            populations: Vec::new(),
            share: 0.0,
            room: [f64::INFINITY; 2],
            cold: [0; 2],
        }));
        let (caller, server) = (Arc::clone(&model), Arc::clone(&model));
        let application = Application::new(
            move |visit| caller.lock().call(visit),
            move |received| server.lock().respond(received),
        );
        (model, application)
    }

    pub(crate) fn rate(&self) -> f64 {
        self.populations.iter().map(|it| it.rate).sum()
    }

    /// Both ends of a request draw the same population from its number.
    fn draw(&self, visit: u64) -> (Population, Random) {
        let mut random = Random::new(self.seed << 32 | visit, "visit");
        let mut left = random.fraction() * self.rate();
        let drawn = self.populations.iter().find(|it| {
            left -= it.rate;
            left <= 0.0
        });
        (*drawn.unwrap(), random)
    }

    fn call(&self, visit: Visit) -> Call {
        let (population, _) = self.draw(visit.number);
        let mut random = Random::new(self.seed << 32 | visit.number, "client");
        let (method, path) = population.line.split_once(' ').unwrap();
        let segments = path.split('/').map(|it| match it {
            "*" => word(random.within(0..1000)),
            _ => it.to_owned(),
        });
        let mut call = Call::new(method, Vec::from_iter(segments).join("/"))
            .header("x-visit", visit.number.to_string())
            .header("origin", ORIGIN);
        call.host = population.host;
        let client = match population.who {
            Who::Crowd | Who::Among(_) => Client::User(self.caller(&population, &mut random)),
            Who::User(user) => Client::User(user),
            Who::HealthCheck => Client::HealthCheck,
            Who::Strangers => {
                call = call.anonymous();
                Client::User(visit.number)
            }
            Who::Testers(build) => {
                let role = ["candidate", "stable"][build];
                call = call
                    .anonymous()
                    .header("x-stage", role)
                    .header("x-envoy-traffic-color", role);
                Client::Monitor
            }
        };
        let leaves = population
            .answers
            .iter()
            .any(|it| it.fault.0 == Answer::Abandoned);
        call.sender = Some(Sender {
            client,
            envoy: population.envoy,
            patience_ms: if leaves { 5000 } else { 60_000 },
        });
        call
    }

    /// One of a crowd. Those whose build makes them call less are drawn less often.
    fn caller(&self, population: &Population, random: &mut Random) -> u64 {
        loop {
            let rank = match population.who {
                Who::Among(users) => random.within(0..users),
                _ => CROWD.powf(random.fraction()) as u64,
            };
            let user = (self.seed % (1 << 20)) << 20 | rank;
            let build = usize::from(position(user) >= self.share);
            if random.fraction() < population.answers[build].calls {
                return user;
            }
        }
    }

    fn respond(&mut self, received: &Received) -> Response {
        let visit = received.header("x-visit").unwrap().parse().unwrap();
        let (population, mut random) = self.draw(visit);
        let build = if received.is_new() { CANDIDATE } else { STABLE };
        self.room[build] -= 1.0;
        if self.room[build] < 0.0 {
            return Response {
                is_faulty: true,
                ..Response::page(503)
            };
        }
        let response = population.answers[build].draw(&mut random);
        if self.cold[build] == 0 {
            return response;
        }
        self.cold[build] -= 1;
        response.delayed(COLD_MS)
    }
}

/// The share above which a user has build r2, in percent.
fn position(user: u64) -> f64 {
    let slot =
        Seed::new(Purpose::Rollout, "shop/canary/r2").slot(format!("user-{user}").as_bytes());
    f64::from(slot) / 1000.0
}

/// A pronounceable word for each number.
fn word(number: u64) -> String {
    let syllables = (0..6).map(|at| char::from(b'b' + (number >> (4 * at) & 15) as u8));
    syllables.flat_map(|letter| [letter, 'a']).collect()
}
