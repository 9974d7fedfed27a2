//! The services whose versions have a health, and the requests that the stable version takes over from a failing one.
//!
//! Monitoring runs between releases too, so it must be cheap and invisible. A filter counts every request when it decides
//! it, and follows only a sample to its end ([`Census`]). It changes no header, reads no body and reports no path.

mod census;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::hash::{Purpose, Seed};
use crate::outcomes::{CountedService, ErrorRule, Fingerprint};
use crate::share::Share;
pub use census::{Census, FlowId};

/// A service whose versions have a health. Requests in flight keep it when the policy changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoredService {
    pub(crate) counted: CountedService,
    /// It depends only on the service's name, so that a client keeps its fingerprint from one release to the next.
    pub(crate) seed: Seed,
    /// The policy's own errors, without those that are found in a body.
    pub(crate) errors: Vec<ErrorRule>,
    pub(crate) takeovers: Vec<Takeover>,
}

/// Another version serves some or all of a version's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The version that loses them.
    pub from: u8,
    /// The version that serves them.
    pub to: u8,
    /// Which requests stay.
    pub kept: Kept,
}

/// The requests that a version keeps during a [`Takeover`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The share of its clients.
    pub clients: Share,
    /// Selects those clients. With one salt, a larger share contains a smaller one.
    pub salt: u32,
    /// Limits their requests, during a try.
    pub quota: Option<Quota>,
}

/// Each worker sends one request to the version, so a try stays small without the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Another number renews the quota.
    pub grant: u32,
    /// Whether writes may use it.
    pub has_writes: bool,
}

/// The last quota that one worker has used of each version.
#[derive(Debug, Default)]
pub(crate) struct UsedQuotas(Vec<UsedQuota>);

#[derive(Debug)]
struct UsedQuota {
    /// The numbers of the service and the version.
    version: (u32, u8),
    /// The salt and the grant.
    grant: (u32, u32),
}

impl MonitoredService {
    /// `errors` are all error rules of the service.
    pub fn new(counted: CountedService, errors: &[ErrorRule]) -> Self {
        let in_head = errors.iter().filter(|rule| rule.json.is_empty());
        Self {
            seed: Seed::new(Purpose::Rollout, &[&counted.name, " health"].concat()),
            counted,
            errors: in_head.cloned().collect(),
            takeovers: Vec::new(),
        }
    }

    pub(crate) fn takeover(&self, version: u8) -> Option<&Takeover> {
        self.takeovers.iter().find(|it| it.from == version)
    }

    /// The slot of a client under this salt.
    pub(crate) fn slot(&self, client: Fingerprint, salt: u32) -> u32 {
        let key = u64::from(salt) << 32 | u64::from(client.get());
        self.seed.slot(&key.to_le_bytes())
    }
}

/// In the order of a plan's services, up to the last monitored one.
pub(crate) type MonitoringPlan = Vec<Option<Arc<MonitoredService>>>;

impl Takeover {
    /// Both versions are given by their numbers.
    pub const fn new(from: u8, to: u8, kept: Kept) -> Self {
        Self { from, to, kept }
    }
}

impl Kept {
    /// All requests of these clients.
    pub const fn of_clients(clients: Share, salt: u32) -> Self {
        Self {
            clients,
            salt,
            quota: None,
        }
    }

    /// Only a few of those requests.
    #[must_use]
    pub const fn with_quota(mut self, grant: u32, has_writes: bool) -> Self {
        self.quota = Some(Quota { grant, has_writes });
        self
    }
}

impl UsedQuotas {
    /// Lets the next request use the quota.
    pub(crate) fn give_back(&mut self, version: (u32, u8)) {
        self.0.retain(|it| it.version != version);
    }

    /// Uses a quota, and returns whether it was still unused.
    pub(crate) fn take(&mut self, version: (u32, u8), grant: (u32, u32)) -> bool {
        match self.0.iter_mut().find(|it| it.version == version) {
            Some(used) => std::mem::replace(&mut used.grant, grant) != grant,
            None => {
                self.0.push(UsedQuota { version, grant });
                true
            }
        }
    }
}
