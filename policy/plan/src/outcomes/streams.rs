//! WebSockets and event streams. They outlast releases, so a filter remembers each handshake of a monitored service, and
//! later tells which users hold a stream at which build.

use std::sync::Arc;
use std::time::Duration;

use super::endpoint::write_name;
use super::{Comparison, CountedService, CountedVersion, Endpoint};
use super::{Payload, SampledBody, StreamState};
use crate::hash::Seed;
use crate::monitoring::MonitoredService;
use crate::plan::Plan;
use crate::share::Share;
use crate::snapshot::PlanSnapshot;

/// A younger stream may be one that ends by itself, such as a completion.
const ENDLESS: Duration = Duration::from_secs(60);

/// A `GET` whose client reconnects when the response ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// It has `Upgrade: websocket`.
    WebSocket,
    /// It accepts `text/event-stream`.
    Events,
}

/// A request for a stream, whose version its user's share decides.
#[derive(Debug)]
pub struct Handshake {
    /// What it asks for.
    pub kind: StreamKind,
    service: Arc<MonitoredService>,
    version: u8,
    /// The next release hashes it with another seed.
    unit: Box<[u8]>,
    endpoint: String,
}

/// What releases need of open streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamOrders {
    /// The releases that compare streams.
    pub checks: Vec<StreamCheck>,
    /// The [keys](Handshake::build_key) of the builds that have lost their users, and whose streams are to be closed.
    pub refused: Vec<u64>,
}

/// A release that compares streams, at its present share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamCheck {
    service: Arc<CountedService>,
    comparison: Arc<Comparison>,
    seed: Seed,
    share: Share,
    may_report_paths: bool,
}

impl Handshake {
    pub(crate) fn new(
        kind: StreamKind,
        (service, version): (Arc<MonitoredService>, u8),
        unit: Box<[u8]>,
        path: &[u8],
    ) -> Self {
        let mut endpoint = String::new();
        write_name(&mut endpoint, b"GET", path, false);
        Self {
            kind,
            service,
            version,
            unit,
            endpoint,
        }
    }

    /// The number of its version, and the name of its endpoint.
    pub fn place(&self) -> (u8, &str) {
        (self.version, &self.endpoint)
    }

    /// As [`CountedRequest::build_key`](super::CountedRequest::build_key).
    pub fn build_key(&self) -> Option<u64> {
        self.service.counted.build_key(self.version)
    }

    fn version(&self) -> Option<&CountedVersion> {
        self.service.counted.versions.get(usize::from(self.version))
    }

    fn user(&self) -> u32 {
        self.service.seed.fingerprint(&self.unit).get()
    }
}

impl StreamCheck {
    /// Whether a stream belongs to its service.
    pub fn covers(&self, stream: &Handshake) -> bool {
        stream.service.counted.name == self.service.name
    }

    /// The lower its slot, the sooner a stream's user gets the candidate.
    pub fn slot(&self, stream: &Handshake) -> u32 {
        self.seed.slot(&stream.unit)
    }

    /// The state of a stream that has been open for this long.
    pub fn state(&self, stream: &Handshake, age: Duration) -> StreamState {
        let stable = self
            .service
            .versions
            .get(usize::from(self.comparison.stable));
        let is_at_stable = stream.version().map(|it| &it.name) == stable.map(|it| &it.name);
        match is_at_stable && age >= ENDLESS && self.slot(stream) < self.share.slots() {
            true => StreamState::Movable,
            false => StreamState::Open,
        }
    }

    /// Whether the controller wants this stream closed, so that its client reconnects to the candidate.
    pub fn closes(&self, stream: &Handshake, age: Duration) -> bool {
        self.comparison.reconnects.contains(&stream.user())
            && self.state(stream, age) == StreamState::Movable
    }

    /// A stream as reports have it.
    pub fn sampled(&self, stream: &Handshake, state: StreamState) -> Option<SampledBody> {
        let (version, endpoint) = (stream.version()?, Endpoint::parse(&stream.endpoint)?);
        Some(SampledBody {
            service: self.service.name.clone(),
            version: version.name.clone(),
            build: version.build,
            endpoint: match self.may_report_paths {
                true => endpoint.name().to_owned(),
                false => endpoint.masked(),
            },
            user: stream.user(),
            payload: Payload::Stream(state),
        })
    }
}

impl PlanSnapshot {
    /// What its releases need of open streams.
    pub fn stream_orders(&self) -> StreamOrders {
        self.plan
            .as_ref()
            .map_or_else(StreamOrders::default, |plan| StreamOrders {
                checks: self.stream_checks(plan),
                refused: self.refused_builds(plan),
            })
    }

    fn refused_builds(&self, plan: &Plan) -> Vec<u64> {
        let compared = (0..).zip(&plan.counting.comparisons);
        let refused = compared.filter_map(|(number, comparison)| {
            let version = comparison.as_ref()?.closes?;
            self.decisions.service(number).fallback(version)?;
            plan.counting.service(number)?.build_key(version)
        });
        refused.collect()
    }

    fn stream_checks(&self, plan: &Plan) -> Vec<StreamCheck> {
        let compared = (0..).zip(plan.counting.comparisons.iter().zip(plan.services()));
        let checks = compared.filter_map(|(number, (comparison, service))| {
            let (comparison, rollout) = (comparison.clone()?, service.rollout.as_ref()?);
            Some(StreamCheck {
                service: Arc::clone(plan.counting.service(number)?),
                comparison,
                seed: rollout.seed,
                share: self
                    .decisions
                    .service(number)
                    .share
                    .unwrap_or(rollout.share),
                may_report_paths: plan.counting.options.get(number as usize)?.exemplars,
            })
        });
        checks.collect()
    }
}
