//! How a request counts outside a release: for the health of its version, or for a smoke test.

use std::sync::Arc;

use super::CountedRequest;
use crate::chain::ContextError;
use crate::monitoring::MonitoredService;
use crate::outcomes::{
    Batch, Ending, Fingerprint, FlowName, Latency, SampledRequest, Sampler, Signal, SmokeAnswer,
    TallyKind,
};
use crate::smoke::SmokeRequest;

/// What the health of its version needs of a sampled request.
#[derive(Debug)]
pub(crate) struct HealthSample {
    pub(crate) service: Arc<MonitoredService>,
    pub(crate) client: Fingerprint,
    pub(crate) host: Box<[u8]>,
    pub(crate) is_probe: bool,
    /// Whether its context was accepted, if it should have one.
    pub(crate) context: Option<Result<(), ContextError>>,
    /// Whether its version is itself a lane, whose health such requests show.
    pub(crate) is_own_lane: bool,
}

impl CountedRequest {
    /// Its service and its `Host`, if it is in the sample and no health check.
    pub fn sampled_host(&self) -> Option<(&str, &[u8])> {
        let health = self.health.as_ref().filter(|it| !it.is_probe)?;
        Some((&health.service.counted.name, &health.host))
    }

    /// Adds it to the sample of the version that served it, if it was picked. After a rescue that is the stable version, and
    /// the candidate gets a failure.
    pub fn sample_health(&self, batch: &mut Batch, last: Ending, micros: u64, is_rescued: bool) {
        let Some(health) = &self.health else {
            return;
        };
        let service = &health.service.counted;
        if let Some(context) = health.context.filter(|_| !health.is_probe) {
            batch.chains.add_contexts(&service.name, context.into());
        }
        let batch = match &self.lane {
            Some(color) if !health.is_own_lane => batch.lane_mut(color),
            _ => batch,
        };
        let mut add = |version, ending| {
            let latency = Latency::new(micros, service.limit);
            let mut request = SampledRequest::new(health.client, ending, latency);
            request.is_probe = health.is_probe;
            if let Some(name) = FlowName::of(service, version, self.moved_from) {
                batch.traffic_mut().sample(name, request);
            }
        };
        match self.protection().filter(|_| is_rescued) {
            Some((_, protection)) => {
                add(protection.stable, last);
                // Only one build may have a hashed file.
                if !self.is_hashed_asset() {
                    add(self.version, Ending::Rescued);
                }
            }
            None => add(self.version, last),
        }
    }

    /// In place of [`Self::sample_health`], for a request that Envoy has sent to this cluster instead of its version's. The
    /// cluster's flow gets the ending that the client saw, so no version's health does.
    #[cold]
    pub fn sample_misrouted(&self, batch: &mut Batch, cluster: &str, ending: Ending) {
        let Some(health) = &self.health else {
            return;
        };
        let service = &health.service.counted;
        let Some(version) = service.versions.get(usize::from(self.version)) else {
            return;
        };
        let mut request =
            SampledRequest::new(health.client, ending, Latency::new(0, service.limit));
        request.is_probe = health.is_probe;
        let reached = TallyKind::Elsewhere.name(cluster);
        let name = FlowName::new(&service.name, &reached, 0).moved_from(&version.name);
        batch.traffic_mut().sample(name, request);
    }

    /// Counts it as a failure of the member's slot from which it has failed over. That slot has hardly any other
    /// requests, and its release could not tell that a build is a fix.
    pub fn count_displaced(&self, batch: &mut Batch, sampler: &mut Sampler) {
        if let Some(own) = &self.displaced {
            own.count(batch, Ending::ServerError, 0);
            own.sample(batch, sampler, Ending::ServerError, 0, None);
        }
    }

    /// Its true `x-ombre-decision`, if its color chose a lane and Envoy has sent it to the version with this cluster. That
    /// happens until Envoy's routes know a new lane.
    pub fn misrouted_decision(&self, cluster: &[u8]) -> Option<String> {
        let health = self.health.as_ref().filter(|health| health.is_own_lane)?;
        let mut versions = health.service.counted.versions.iter();
        let serving = versions.find(|version| version.cluster.as_bytes() == cluster)?;
        Some(
            [
                "route=",
                &self.route,
                ";version=",
                &serving.name,
                ";reason=misrouted",
            ]
            .concat(),
        )
    }

    /// Whether it is followed only for the health of its version, for which no body is read.
    pub const fn is_only_sampled(&self) -> bool {
        self.service.is_none() && self.experiments.is_empty()
    }

    /// Signals how it has ended, if it belongs to a smoke test.
    pub fn note_smoke_test(&self, batch: &mut Batch, ending: Ending) {
        let Some(SmokeRequest {
            route,
            is_health_check,
        }) = &self.smoke
        else {
            return;
        };
        let answer = match ending {
            Ending::Misrouted => return,
            _ if ending.is_failure() => SmokeAnswer::Failed,
            _ if ending.is_success() && !is_health_check => SmokeAnswer::Served,
            _ if ending.is_unfinished() => return,
            _ => SmokeAnswer::Answered,
        };
        batch.signal(&route.service, Signal::Smoke(route.id, answer));
    }
}
