//! Rollouts of a candidate that the policy names, moved by their evidence, by operators and by edits. Each case is a
//! release that did harm once.

mod edits;
pub(super) mod harm;
mod holds;
mod hosts;
mod outages;
mod ramps;
mod rollbacks;

use ombre_plan::share::Share;
use ombre_release::machine::{Alert, Command, PhaseName};

use crate::population::{Answer, Answers, CANDIDATE, Population, STABLE, Who};
use crate::request::Client;
use crate::scenario::{Scenario, Service, Traffic};
use crate::world::Run;

const WELL: Answers = Answers::FLAWLESS;
const DEAD: Answers = failing(1.0);
const AUTOMATIC: &str = "rollout: { ramp: automatic }";
const MANUAL: &str = "rollout: { ramp: manual }";
const AT_ONCE: &str = "degrade: { fail_back: { steps: [] } }";
const STATISTICS: &str = "degrade: { evidence: { source: statistics } }";
const ROLLBACK: Command = Command::Rollback { force: false };
const GUARDRAIL: &str = "degrade: { guardrails: [{ name: value, promql: value, max: 1, for: 30s, on_breach: fail_back }] }";
const GATE: &str = "rollout: { gates: [{ name: qa, url: 'http://PEERS/gate', before: step }] }";
const SHADOW: &str = "rollout: { steps: [{ shadow: 20, for: 30s }, 50, 100] }";
const NO_SHADOW: &str = "rollout: { steps: [50, 100] }";

const fn failing(fraction: f64) -> Answers {
    answering(500, fraction)
}

const fn answering(status: u16, fraction: f64) -> Answers {
    WELL.with(Answer::Status(status), fraction)
}

/// A service whose canary is the candidate, with steps to 50 and 100%. It has no rescue and no local breaker.
pub(super) fn named_service(name: &str, weight: u8, fields: &[&str]) -> Service {
    let own = [
        "{ rollout: null, local_breaker: null, degrade: { rescue: null, json: null, score: {} } }"
            .to_owned(),
        "{ detect: null, routes: null, colors: { candidate: canary, stable: home } }".to_owned(),
        versions(name, "r2"),
        format!("rollout: {{ candidate: canary, weight: {weight}, steps: [50, 100], hold: 10s }}"),
    ];
    let fields = fields.iter().map(|it| (*it).to_owned());
    Service {
        fields: own.into_iter().chain(fields).collect(),
        canary_build: Some("r2"),
        ..Service::new(name, Traffic::BUSY, &[], &[])
    }
}

/// The policy names this build for the candidate. `null` names none.
fn versions(service: &str, build: &str) -> String {
    format!(
        "versions: [{{ name: home, cluster: {service} }}, {{ name: canary, cluster: {service}_canary, build_id: {build} }}]"
    )
}

fn scenario(weight: u8, fields: &[&str]) -> Scenario {
    Scenario {
        services: vec![named_service("shop", weight, fields)],
        without_failover: true,
        ..Scenario::default()
    }
}

const fn users(rate: f64) -> Population {
    Population::new(Who::Among(100_000), rate, [WELL; 2])
}

/// At 100 requests/s.
fn start(weight: u8, fields: &[&str]) -> Run {
    Run::new(scenario(weight, fields), &[users(100.0)])
}

/// The same where the controller reads Envoy's statistics too.
fn start_scraped(weight: u8, fields: &[&str]) -> Run {
    let scenario = Scenario {
        has_admin_addresses: true,
        ..scenario(weight, fields)
    };
    Run::new(scenario, &[users(100.0)])
}

pub(super) const fn set_weight(percent: u8) -> Command {
    Command::SetWeight(Share::whole_percent(percent))
}

impl Run {
    pub(super) fn phase(&self) -> PhaseName {
        self.release().phase.name()
    }

    fn with_rate(mut self, rate: f64) -> Self {
        self.clients[0].rate = rate;
        self
    }

    /// Testers ask for the candidate from now on.
    fn add_testers(&mut self, rate: f64) -> &mut Self {
        let answers = self.clients[0].answers;
        self.clients
            .push(Population::new(Who::Testers(CANDIDATE), rate, answers));
        self
    }

    /// The policy names another build, which is well.
    fn next_build(&mut self, build: &str) -> &mut Self {
        self.candidate(WELL).edit(&versions("shop", build))
    }

    fn seconds_to_roll_back(&mut self, patience: u64) -> Option<u64> {
        self.until(patience, |it| it.phase() == PhaseName::FailedBack)
    }

    /// The fraction of the users' requests that has failed in the last seconds.
    fn failures(&self, seconds: usize) -> f64 {
        let last = self.seconds().iter().rev().take(seconds);
        let all = last.flat_map(|it| &it.exchanges);
        let of_users = all.filter(|it| matches!(it.request.client, Client::User(_)));
        of_users.clone().filter(|it| it.is_faulty).count() as f64 / of_users.count() as f64
    }

    fn alerts_of_stable(&self) -> usize {
        let alerts = self.alerts().into_iter();
        alerts
            .filter(|it| matches!(it, Alert::StableFailed(_)))
            .count()
    }

    fn was_taken_back(&self) -> bool {
        self.alerts().contains(&Alert::TakenBack)
    }
}
