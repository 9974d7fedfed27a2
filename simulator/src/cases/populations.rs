//! The traffic that services really get: users by Zipf's law, bots, large tenants, slow responses and streams. Each row of
//! a table is played as a rollout without a deadline, and as a job with the policy that `init --canary` writes.

mod healthy;
mod latency;
mod misrouting;
mod routes;
mod trials;
mod users;

use ombre_release::evidence::{Breakdown, Concern};
use ombre_release::machine::{Alert, Command, PhaseName};

use super::rollouts::{named_service, set_weight};
use crate::application::Delivery;
use crate::outcome::REFUSED;
use crate::population::{Answer, Answers, CANDIDATE, Population, STABLE, Who};
use crate::scenario::{Job, JobKind, Scenario, Service, Slot, Traffic};
use crate::tests::seeds_or;
use crate::world::Run;
use End::{Held, Promoted, RolledBack, Waits};

const WELL: Answers = Answers {
    tail: (0.005, 3000),
    has_background: true,
    ..Answers::FLAWLESS
};
const CROWD: Population = Population::new(Who::Crowd, 100.0, [WELL; 2]);
const MANUAL: &str = "rollout: { ramp: manual }";
const QUICK: &str = "rollout: { hold: 10s }";

/// What becomes of a rollout.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    /// It has all users, has never lost any, and has raised no alert.
    Promoted,
    /// It has its first share, and has raised no alert.
    Waits,
    /// It has its first share, and has raised an alert for this.
    Held(Concern),
    RolledBack,
    Other,
}

/// A name, the first share, the clients, and the end.
type Row<'a> = (&'a str, u8, Vec<Population>, End);

const fn answering(status: u16, fraction: f64) -> Answers {
    WELL.with(Answer::Status(status), fraction)
}

const fn failing(fraction: f64) -> Answers {
    answering(500, fraction)
}

const fn abandoned(fraction: f64) -> Answers {
    WELL.with(Answer::Abandoned, fraction)
}

const fn delivered(delivery: Delivery, fraction: f64) -> Answers {
    WELL.with(Answer::Delivered(delivery), fraction)
}

const fn taking(millis: u64) -> Answers {
    Answers { millis, ..WELL }
}

fn crowd(candidate: Answers, stable: Answers) -> Vec<Population> {
    vec![Population {
        answers: [candidate, stable],
        ..CROWD
    }]
}

/// One user, who has the candidate from the share `from` on.
fn user(number: u64, from: f64, rate: f64, answers: [Answers; 2]) -> Population {
    Population::new(Who::user(number, from), rate, answers)
}

/// A user who has the candidate at every share, and gets the same answers from both versions.
fn bot(number: u64, rate: f64, answers: Answers) -> Population {
    user(number, 1.0, rate, [answers; 2])
}

const fn testers(build: usize, rate: f64, answers: Answers) -> Population {
    Population::new(Who::Testers(build), rate, [answers; 2])
}

/// The clients with a write in place of each read, which no rescue repeats.
fn writing(clients: &[Population]) -> Vec<Population> {
    let write = |it: &Population| it.on(it.line.replace("GET", "POST").leak());
    clients.iter().map(write).collect()
}

/// A route for each path of these clients, named after it.
fn routes(clients: &[Population]) -> String {
    let names = clients.iter().map(|it| it.line.rsplit('/').next().unwrap());
    let names = std::collections::BTreeSet::from_iter(names.chain(["pages"]));
    let routes = names
        .iter()
        .map(|it| format!("{{ name: {it}, path: /{it} }}"));
    format!(
        "{{ detect: null, routes: [{}] }}",
        Vec::from_iter(routes).join(", ")
    )
}

/// A rollout from `weight` over 50 to 100%, a minute each.
fn rollout(seed: u64, weight: u8, clients: &[Population], fields: &[&str]) -> Scenario {
    let routes = routes(clients);
    let fields = [&[&routes, "rollout: { hold: 1m }"], fields].concat();
    Scenario {
        seed,
        services: vec![named_service("shop", weight, &fields)],
        without_failover: true,
        ..Scenario::default()
    }
}

fn start(seed: u64, weight: u8, clients: &[Population], fields: &[&str]) -> Run {
    Run::new(rollout(seed, weight, clients, fields), clients)
}

/// A job with the policy that `init --canary` writes, and these fields but for those of a rollout.
fn job(seed: u64, clients: &[Population], fields: &[&str]) -> Scenario {
    let mut service = Service::new(
        "shop",
        Traffic::BUSY,
        &[Job::new(JobKind::Normal, "r2", 0)],
        &[],
    );
    service.fields = vec![routes(clients), "verification: open".to_owned()];
    let fields = fields.iter().filter(|it| !it.starts_with("rollout"));
    service.fields.extend(fields.map(|it| (*it).to_owned()));
    Scenario {
        seed,
        services: vec![service],
        without_failover: true,
        ..Scenario::default()
    }
}

impl Run {
    fn end(&mut self, seconds: u64) -> End {
        let first = self.lowest;
        self.until(seconds, |it| {
            it.share() == 0.0 || first < 100.0 && it.release().promoted
        });
        match (self.share(), self.alerts().as_slice()) {
            (0.0, _) => RolledBack,
            _ if self.lowest < first => End::Other,
            (share, [Alert::Concern(concern)]) if share == first => Held(*concern),
            (100.0, []) if self.release().promoted => Promoted,
            (share, []) if share == first => Waits,
            _ => End::Other,
        }
    }

    /// Whether its job has begun to deploy to home, which follows the promotion and the watch.
    fn is_going_home(&self) -> bool {
        self.job()
            .deployments
            .iter()
            .any(|(_, slot)| *slot == Slot::Home)
    }

    /// Whether its job ends, and agrees with this end of a rollout. A deadline decides where a rollout waits.
    fn job_agrees_with(&mut self, end: End) -> bool {
        let has_ended = self.until(900, |it| it.is_going_home() || it.job().exit.is_some());
        has_ended.is_some()
            && match end {
                Promoted => self.is_going_home(),
                RolledBack => self.job().exit.is_some_and(|(_, code)| code == REFUSED),
                Held(Concern::Users) => true,
                _ => !self.is_going_home(),
            }
    }

    fn breakdown(&self) -> Breakdown {
        self.view().judgement.unwrap().breakdown.unwrap()
    }
}

/// Checks what becomes of each row in ten minutes. A ramp may take an hour.
#[track_caller]
fn check<'a>(rows: impl IntoIterator<Item = Row<'a>>, fields: &[&str]) {
    check_with(rows, fields, |_| {});
}

#[track_caller]
fn check_with<'a>(
    rows: impl IntoIterator<Item = Row<'a>>,
    fields: &[&str],
    set_up: impl Fn(&mut Scenario),
) {
    // A deadline needs successful requests.
    const WITH_DEADLINE: [(&str, End); 1] = [("streams that clients end", RolledBack)];
    let mut wrong = Vec::new();
    for (name, weight, clients, expected) in rows {
        for seed in seeds_or(0..1) {
            let start = |mut scenario| {
                set_up(&mut scenario);
                Run::new(scenario, &clients)
            };
            let mut run = start(rollout(seed, weight, &clients, fields));
            let found = run.end(if expected == Promoted { 3600 } else { 600 });
            if found != expected {
                wrong.push(format!("{name}, seed {seed}: {found:?} at {run}"));
            }
            let mut run = start(job(seed, &clients, fields));
            let exception = WITH_DEADLINE.iter().find(|(row, _)| *row == name);
            if !run.job_agrees_with(exception.map_or(expected, |(_, end)| *end)) {
                wrong.push(format!(
                    "{name}, seed {seed}, as a job: {:?} at {run}",
                    run.job().exit
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
