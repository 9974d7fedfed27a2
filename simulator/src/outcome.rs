//! What a run has meant for clients and pipelines. Two commits are compared by these records.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::Xxh64;

use super::guarantees::{Guarantee, Verdict};
use super::scenario::{Fault, Job, JobKind, Onset, Scenario, Service, Slot, Target};
use super::trace::{JobTrace, ServiceTrace, Trace};

/// The exit codes of `ombre release` that are verdicts.
pub const PROMOTED: u8 = 0;
pub const REFUSED: u8 = 2;
pub const STALLED: u8 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub seed: u64,
    /// A hash of the shares by second, the responses, the deployments and the exit codes.
    pub fingerprint: String,
    pub broken: Vec<Guarantee>,
    /// The requests that clients saw fail.
    pub lost: usize,
    /// Of all services, in the order of the scenario.
    pub jobs: Vec<JobOutcome>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOutcome {
    /// `None` if it has not ended.
    pub exit_code: Option<u8>,
    pub seconds: u64,
    /// Whether a good build was refused, or a bad one promoted.
    pub is_wrong: bool,
}

impl Outcome {
    pub fn new(scenario: &Scenario, trace: &Trace, verdicts: &[(Guarantee, Verdict)]) -> Self {
        let broken = verdicts
            .iter()
            .filter(|(_, it)| matches!(it, Verdict::Broken(_)));
        let exchanges = trace.services.iter().flat_map(|it| it.exchanges(..));
        let services = scenario.services.iter().zip(&trace.services);
        let jobs = services.flat_map(|(service, trace)| {
            let jobs = service.jobs.iter().zip(&trace.jobs);
            jobs.map(|(job, run)| JobOutcome {
                exit_code: run.exit.map(|(_, code)| code),
                seconds: run
                    .exit
                    .map_or(trace.seconds.len() as u64, |(at, _)| at)
                    .saturating_sub(job.start),
                is_wrong: is_wrong(scenario, service, job, run),
            })
        });
        Self {
            seed: scenario.seed,
            fingerprint: fingerprint(&trace.services),
            broken: broken.map(|(guarantee, _)| *guarantee).collect(),
            lost: exchanges.filter(|it| it.is_lost()).count(),
            jobs: jobs.collect(),
        }
    }
}

/// Hashes numbers only, so that no name or sentence of the controller changes it.
fn fingerprint(services: &[ServiceTrace]) -> String {
    let mut hasher = Xxh64::new(0);
    let mut add = |numbers: &[u64]| {
        for number in numbers {
            hasher.update(&number.to_le_bytes());
        }
    };
    for service in services {
        for second in &service.seconds {
            add(&[second.home_share.to_bits(), second.exchanges.len() as u64]);
            for exchange in &second.exchanges {
                let status = exchange.status.unwrap_or(0).into();
                add(&[exchange.slot as u64, status, exchange.latency_ms]);
            }
        }
        for job in &service.jobs {
            for (at, slot) in &job.deployments {
                add(&[*at, *slot as u64]);
            }
            add(&job
                .exit
                .map_or([u64::MAX; 2], |(at, code)| [at, code.into()]));
        }
    }
    format!("{:016x}", hasher.digest())
}

/// A verdict counts only where the scenario leaves no doubt about the right one.
fn is_wrong(scenario: &Scenario, service: &Service, job: &Job, run: &JobTrace) -> bool {
    let (Some(released), Some((ended, code))) = (run.released, run.exit) else {
        return false;
    };
    let has_fault = |target| service.faults.iter().any(|it| it.target == target);
    match code {
        _ if job.kind == JobKind::Undo || job.abort.is_some() || !service.commands.is_empty() => {
            false
        }
        REFUSED => {
            let is_overtaken = service.jobs.iter().any(|it| {
                it.kind != JobKind::Normal && (job.start + 1..=ended).contains(&it.start)
            });
            let has_room = service.servers.capacity(Slot::Canary) > service.traffic.highest_rate();
            let has_own_fault =
                has_fault(Target::Build(job.build)) || has_fault(Target::Slot(Slot::Canary));
            has_room && !(has_own_fault || is_overtaken || scenario.is_group)
        }
        PROMOTED => {
            let is_lasting = |fault: &Fault| {
                fault.target == Target::Build(job.build)
                    && fault.lasts.is_none()
                    && matches!(fault.onset, Onset::At(second) if second <= released)
            };
            // Such a build may still be the better one.
            let is_stable_faulty = service.faults.iter().any(|it| match it.target {
                Target::Build(build) => build != job.build,
                Target::Slot(slot) => slot == Slot::Home,
                Target::Shared => false,
            });
            service.faults.iter().any(is_lasting) && !is_stable_faulty
        }
        _ => false,
    }
}
