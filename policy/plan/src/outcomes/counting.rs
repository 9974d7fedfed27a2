//! Which services a filter counts, and how.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

use super::{ErrorRule, ExpectedChange, Remarks};
use crate::json::JsonRules;
use crate::protection::Protection;

/// The counted services of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountingPlan {
    /// In the order of the plan's services, up to the last counted one.
    services: Vec<Option<Arc<CountedService>>>,
    /// The time between two reports.
    period: Option<Duration>,
    /// In the order of `services`. It is a later section of the document: controllers that write it read reports of
    /// format 2.
    #[serde(skip)]
    pub(crate) options: Vec<CountingOptions>,
    /// In the order of `services`, and a later section too.
    #[serde(skip)]
    pub(crate) expected: Vec<Option<Arc<Vec<ExpectedChange>>>>,
    /// The same.
    #[serde(skip)]
    pub(crate) remarks: Vec<Remarks>,
    /// The same. Controllers that write it read reports of format 5.
    #[serde(skip)]
    pub(crate) json: Vec<Option<Arc<JsonRules>>>,
    /// The same.
    #[serde(skip)]
    pub(crate) comparisons: Vec<Option<Arc<Comparison>>>,
}

/// A release that compares what the responses of both builds carry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The number of the stable version.
    pub stable: u8,
    /// The users whose [movable](super::StreamState::Movable) streams are to be closed.
    pub reconnects: Vec<u32>,
    /// The number of the version whose streams are closed once it is degraded.
    pub closes: Option<u8>,
}

/// How the requests of a service are counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountingOptions {
    /// Whether reports carry exemplars.
    pub exemplars: bool,
    /// What the policy defines as an error.
    pub errors: Option<Arc<Vec<ErrorRule>>>,
    /// What the filter itself does about the candidate's failures.
    pub protection: Option<Arc<Protection>>,
}

/// A service whose requests are counted. Requests in flight keep it when the policy changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedService {
    /// Its name.
    pub name: String,
    /// The latency from which a request is slow, in microseconds.
    pub limit: u64,
    /// In the order of the plan.
    pub versions: Vec<CountedVersion>,
}

/// A version of a counted service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedVersion {
    /// Its name.
    pub name: String,
    /// Its [`build_tag`].
    pub build: u32,
    /// The Envoy cluster that serves it.
    pub cluster: String,
}

impl CountedService {
    /// A hash of its name, this version and its build.
    pub(crate) fn build_key(&self, version: u8) -> Option<u64> {
        let build = self.versions.get(usize::from(version))?.build;
        let seed = u64::from(build) << 8 | u64::from(version);
        Some(xxh64(self.name.as_bytes(), seed))
    }
}

/// Tells the builds of a version apart, so that the failures of one do not count for the next. A build id may be secret.
pub fn build_tag(build_id: Option<&str>) -> u32 {
    build_id.map_or(0, |id| xxh64(id.as_bytes(), 0) as u32)
}

impl CountingPlan {
    pub(crate) fn add(&mut self, number: usize, service: CountedService, period: Duration) {
        self.services.resize(number, None);
        self.services.push(Some(Arc::new(service)));
        self.report_every(period);
    }

    pub(crate) fn report_every(&mut self, period: Duration) {
        self.period = Some(self.period.map_or(period, |other| other.min(period)));
    }

    pub(crate) fn service(&self, number: u32) -> Option<&Arc<CountedService>> {
        self.services.get(number as usize)?.as_ref()
    }

    pub(crate) fn comparison(&self, service: u32) -> Option<&Comparison> {
        self.comparisons.get(service as usize)?.as_deref()
    }

    pub(crate) fn protection(&self, service: u32) -> Option<&Protection> {
        self.options.get(service as usize)?.protection.as_deref()
    }

    pub(crate) const fn period(&self) -> Option<Duration> {
        self.period
    }
}
