//! What clients, upstreams and pipelines saw in one run.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use ombre_api::health::ServiceHealth;
use ombre_api::records::HistoryEntry;
use ombre_engine::ReleaseSnapshot;

use super::request::{Client, Request};
use super::scenario::{Job, Slot};
use super::upstreams::Condition;

#[derive(Debug, Default)]
pub struct Trace {
    /// In the order of the scenario.
    pub services: Vec<ServiceTrace>,
    /// The controller's history and the pipelines' logs, each line with its second. No guarantee reads it.
    pub timeline: Vec<(u64, String)>,
    /// That history, oldest first.
    pub history: Vec<HistoryEntry>,
    /// The status of all releases at the seconds that the scenario names.
    pub snapshots: BTreeMap<u64, Arc<ReleaseSnapshot>>,
    /// The lines of `ombre record`, if the scenario asks for them.
    pub recording: Vec<String>,
    /// The name of each alert in that history.
    pub alerts: Vec<String>,
    /// The second of each revision of the policy document.
    pub revisions: Vec<u64>,
    /// What the status says of the versions at the end.
    pub health: Vec<ServiceHealth>,
    /// The services in the same incident without `degrade_to`, once that has been played.
    pub plain: OnceCell<Vec<ServiceTrace>>,
}

#[derive(Debug, Default, PartialEq)]
pub struct ServiceTrace {
    pub seconds: Vec<Second>,
    pub jobs: Vec<JobTrace>,
}

#[derive(Debug, PartialEq)]
pub struct Second {
    /// Home and the canary at its start.
    pub slots: [Condition; 2],
    /// The fraction of the users that Envoy's documents give to home.
    pub home_share: f64,
    /// Whether an operator has paused the release, or it is locked.
    pub is_held: bool,
    /// The requests that were sent in it.
    pub exchanges: Vec<Exchange>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Exchange {
    pub request: Request,
    /// The slot of its last attempt.
    pub slot: Slot,
    /// `None` if the client gave up.
    pub status: Option<u16>,
    pub latency_ms: u64,
    /// Whether it was lost because its slot was full.
    pub is_overloaded: bool,
    /// Whether its client has met a fault. An application may hide one behind any status.
    pub is_faulty: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobTrace {
    /// The start of each deploy command.
    pub deployments: Vec<(u64, Slot)>,
    /// When the controller accepted its build as the candidate.
    pub released: Option<u64>,
    /// When it ended, and its exit code.
    pub exit: Option<(u64, u8)>,
    /// When it first waited for an operator without naming a command.
    pub silent_wait: Option<u64>,
    /// The changes that it offers to declare after a refusal.
    pub suggested: Vec<String>,
}

impl ServiceTrace {
    pub fn at(&self, second: u64) -> &Second {
        &self.seconds[second as usize]
    }

    pub fn lost(&self) -> usize {
        let of = |second: &Second| Slot::BOTH.map(|slot| second.lost_at(slot).count());
        self.seconds.iter().flat_map(of).sum()
    }

    /// The requests that were sent in these seconds.
    pub fn exchanges(&self, seconds: impl RangeBounds<u64>) -> impl Iterator<Item = &Exchange> {
        let within = (0..)
            .zip(&self.seconds)
            .filter(move |(at, _)| seconds.contains(at));
        within.flat_map(|(_, second)| &second.exchanges)
    }

    pub fn exit_codes(&self) -> Vec<u8> {
        let exits = self.jobs.iter().filter_map(|job| job.exit);
        exits.map(|(_, code)| code).collect()
    }
}

impl Second {
    pub const fn slot(&self, slot: Slot) -> &Condition {
        &self.slots[slot as usize]
    }

    pub fn share(&self, slot: Slot) -> f64 {
        match slot {
            Slot::Home => self.home_share,
            Slot::Canary | Slot::V2 => 1.0 - self.home_share,
        }
    }

    /// The fraction of the users who may get a job's build.
    pub fn share_of(&self, job: &Job) -> f64 {
        let slots = Slot::BOTH.into_iter();
        let own = slots.filter(|slot| self.slot(*slot).runs(job.build));
        own.map(|slot| self.share(slot)).sum()
    }

    /// The users' requests that this slot did not serve.
    pub fn lost_at(&self, slot: Slot) -> impl Iterator<Item = &Exchange> {
        self.exchanges.iter().filter(move |it| {
            it.slot == slot
                && it.status != Some(200)
                && matches!(it.request.client, Client::User(_))
        })
    }
}

impl Exchange {
    /// A request that the filter has answered by itself. It counts for home, where its route leads.
    pub const fn refused(request: Request, status: u16) -> Self {
        Self {
            request,
            slot: Slot::Home,
            status: Some(status),
            latency_ms: 0,
            is_overloaded: false,
            is_faulty: true,
        }
    }

    pub fn is_lost(&self) -> bool {
        self.status != Some(200) && !self.request.is_cancelled()
    }

    pub const fn is_for_v2(&self) -> bool {
        matches!(self.request.client, Client::OfV2(_))
    }

    /// Whether a failover has moved it.
    pub fn is_moved(&self) -> bool {
        self.is_for_v2() && self.slot != Slot::V2
    }
}

impl JobTrace {
    /// Whether its build has been released, and it has not ended.
    pub fn is_releasing(&self, second: u64) -> bool {
        self.released.is_some_and(|at| at <= second) && self.exit.is_none_or(|(at, _)| second <= at)
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.timeline.iter();
        lines.try_for_each(|(second, line)| writeln!(f, "  {second:>4} s  {line:.400}"))
    }
}
