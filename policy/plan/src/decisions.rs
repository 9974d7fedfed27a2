//! Decisions: what changes more often than the policy. They refer to services, versions and routes by their
//! numbers in one plan.
//!
//! A policy document also carries the decisions in effect, so both are published under one lock. A worker with a
//! new plan and no decisions for it could route to a failed version, or accept frozen writes.

use std::convert::Infallible;

use postcard::{DeserializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};

use crate::document::DocumentError;
use crate::share::Share;

/// Why a part of a document's body cannot be read.
pub(crate) type DecodeError = DeserializerError<UnexpectedEnd, Infallible>;

/// The decisions for one plan, one entry per service. A missing entry decides nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionTable {
    /// In the order of the plan's services.
    pub services: Vec<ServiceDecision>,
}

/// A share that expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareLease {
    /// The number of the candidate.
    pub candidate: u8,
    /// The number of the version that gets its users.
    pub stable: u8,
    /// The shares of one release group expire together.
    pub group: u32,
}

/// An Envoy whose leases have run out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lapse {
    /// The groups that keep their shares, because a stable build fails.
    pub kept: Vec<u32>,
}

/// The decisions for a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDecision {
    /// The candidate's share, instead of the policy's.
    pub share: Option<Share>,
    /// Each degraded version and the version that takes its requests. One that stands behind that with itself, `(1, 1)`, is
    /// in the shadow: it gets copies of the requests of its share. Filters of earlier releases take that for nothing.
    pub degraded: Vec<(u8, u8)>,
    /// Versions whose writes are refused. One version may have several.
    pub frozen: Vec<Freeze>,
    /// Disabled routes by number, ascending.
    pub disabled_routes: Vec<u32>,
    /// The test that runs. It is encoded in a section at the end of a document, which filters of earlier releases ignore.
    #[serde(skip)]
    pub diversion: Option<Diversion>,
    /// Set if its share expires without a controller. It is in a later section too.
    #[serde(skip)]
    pub lease: Option<ShareLease>,
    /// The share that has expired.
    #[serde(skip)]
    pub expired: Option<Share>,
}

/// A test: another version serves some of the requests that the rollout gives the candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diversion {
    /// The requests.
    pub requests: Diverted,
    /// The version that serves them.
    pub to: u8,
}

/// The requests of a [`Diversion`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Diverted {
    /// Those of the unit with this [`Fingerprint`](crate::outcomes::Fingerprint).
    Unit(u32),
    /// Those on the route with this name. The routes of a bound service may be Envoy's, which have no number.
    Route(String),
}

/// Writes to a version are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    /// The version.
    pub version: u8,
    /// The seconds after which clients may try again.
    pub retry_after: u32,
    /// When it ends.
    pub end: FreezeEnd,
}

/// When a freeze ends, if no newer decisions end it before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezeEnd {
    /// At this time, in Unix milliseconds.
    At(u64),
    /// When the lease of this turn lapses, see [`crate::turns`].
    Lease {
        /// The attempt to fail back.
        turn: u64,
        /// How long the lease lasts from the first time that the Envoy sees this turn.
        millis: u32,
    },
    /// Never: the switch of this turn may have happened already.
    Prepared {
        /// The attempt to fail back.
        turn: u64,
    },
}

static NOTHING: ServiceDecision = ServiceDecision {
    share: None,
    degraded: Vec::new(),
    frozen: Vec::new(),
    disabled_routes: Vec::new(),
    diversion: None,
    lease: None,
    expired: None,
};

impl DecisionTable {
    /// The body of a decisions document.
    pub fn encode(&self) -> Vec<u8> {
        let leases = Vec::from_iter(self.leases());
        let encoded = match (self.diversions().as_slice(), leases.as_slice()) {
            ([], []) => postcard::to_vec(self),
            (diversions, []) => postcard::to_vec(&(self, diversions)),
            (diversions, leases) => postcard::to_vec(&(self, diversions, leases)),
        };
        // Writing plain data to memory cannot fail.
        encoded.unwrap_or_default()
    }

    /// Reads the body of a decisions document.
    ///
    /// # Errors
    /// When the bytes are not decisions of this build.
    pub fn decode(body: &[u8]) -> Result<Self, DocumentError> {
        let decode = || {
            let (mut table, rest) = postcard::take_from_bytes::<Self>(body)?;
            let rest = table.take_diversions(rest)?;
            table.take_leases(rest)?;
            Ok(table)
        };
        decode().map_err(|_: DecodeError| DocumentError::Body)
    }

    /// The section with the diversions, each with the number of its service.
    pub(crate) fn diversions(&self) -> Vec<(usize, &Diversion)> {
        let services = self.services.iter().enumerate();
        services
            .filter_map(|(number, service)| Some((number, service.diversion.as_ref()?)))
            .collect()
    }

    /// Reads that section, if there is one, and returns what follows it.
    pub(crate) fn take_diversions<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8], DecodeError> {
        if bytes.is_empty() {
            return Ok(bytes);
        }
        let (diversions, rest) = postcard::take_from_bytes::<Vec<(usize, Diversion)>>(bytes)?;
        for (number, diversion) in diversions {
            if let Some(service) = self.services.get_mut(number) {
                service.diversion = Some(diversion);
            }
        }
        Ok(rest)
    }

    /// The section with the leases, each with the number of its service.
    pub(crate) fn leases(&self) -> impl Iterator<Item = (u32, ShareLease)> {
        let services = (0..).zip(&self.services);
        services.filter_map(|(number, service)| Some((number, service.lease?)))
    }

    /// Reads that section, if there is one, and returns what follows it.
    pub(crate) fn take_leases<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8], DecodeError> {
        if bytes.is_empty() {
            return Ok(bytes);
        }
        let (leases, rest) = postcard::take_from_bytes::<Vec<(u32, ShareLease)>>(bytes)?;
        for (number, lease) in leases {
            if let Some(service) = self.services.get_mut(number as usize) {
                service.lease = Some(lease);
            }
        }
        Ok(rest)
    }

    /// Whether any share expires without a controller.
    pub fn has_leases(&self) -> bool {
        self.leases().next().is_some()
    }

    /// Treats the expired shares as rolled back, and restores the others.
    pub(crate) fn follow_lapse(&mut self, lapse: Option<&Lapse>) {
        for service in &mut self.services {
            service.follow_lapse(lapse);
        }
    }

    /// Whether writes to any version are refused.
    pub fn has_freezes(&self) -> bool {
        let mut services = self.services.iter();
        services.any(|service| !service.frozen.is_empty())
    }

    /// Removes the freezes that have ended, so that requests need not look at their end.
    pub(crate) fn end_freezes(&mut self, has_ended: impl Fn(FreezeEnd) -> bool) {
        for service in &mut self.services {
            service.frozen.retain(|freeze| !has_ended(freeze.end));
        }
    }

    /// Whether any route is disabled.
    pub(crate) fn disable_routes(&self) -> bool {
        let mut services = self.services.iter();
        services.any(|service| !service.disabled_routes.is_empty())
    }

    pub(crate) fn service(&self, number: u32) -> &ServiceDecision {
        self.services.get(number as usize).unwrap_or(&NOTHING)
    }
}

impl ServiceDecision {
    fn follow_lapse(&mut self, lapse: Option<&Lapse>) {
        let Some(lease) = self.lease else {
            return;
        };
        let has_expired = lapse.is_some_and(|it| !it.kept.contains(&lease.group));
        match (self.share, self.expired) {
            (Some(share), None) if has_expired => {
                (self.share, self.expired) = (Some(Share::ZERO), Some(share));
                self.degraded.push((lease.candidate, lease.stable));
            }
            (_, Some(share)) if !has_expired => {
                (self.share, self.expired) = (Some(share), None);
                self.degraded.pop();
            }
            _ => {}
        }
    }

    /// The version that takes the requests of a degraded one.
    pub(crate) fn fallback(&self, version: u8) -> Option<u8> {
        let mut degraded = self.degraded.iter();
        let (_, fallback) = degraded.find(|(of, to)| *of == version && to != of)?;
        Some(*fallback)
    }

    /// Whether a version gets copies of requests, and no users.
    ///
    /// It is encoded as degraded first to the stable version and then to itself. Older filters read only the first
    /// entry, whereas a new field would keep all decisions from reaching them.
    pub(crate) fn is_in_shadow(&self, version: u8) -> bool {
        self.degraded.contains(&(version, version))
    }

    /// Seconds after which writes to a frozen version may be tried again.
    pub(crate) fn frozen(&self, version: u8) -> Option<u32> {
        let freezes = self.frozen.iter().filter(|it| it.version == version);
        freezes.map(|freeze| freeze.retry_after).max()
    }

    pub(crate) fn disables(&self, route: u32) -> bool {
        self.disabled_routes.binary_search(&route).is_ok()
    }
}
