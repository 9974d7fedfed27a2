//! Counts a decided request for the health of its version, and prepares a sampled one to be followed.

use std::sync::Arc;

use super::unit::UnitReader;
use crate::monitoring::FlowId;
use crate::outcomes::{CountedRequest, HealthSample};
use crate::smoke::{SmokeRequest, SmokeRoute};
use crate::verdict::{Reason, Routed};

impl Routed<'_> {
    /// As [`Self::counted`], and also if `count` picks the request for the sample of its version.
    pub fn followed(&self, count: impl FnOnce(FlowId<'_>) -> bool) -> Option<CountedRequest> {
        if let Some(route) = self.choice.smoke {
            return Some(self.of_smoke_test(route));
        }
        let flow = self
            .plan
            .monitored(self.route.service)
            .map(|service| FlowId {
                service,
                position: self.route.service,
                version: self.choice.version,
                moved_from: self.choice.moved_from,
            });
        match flow {
            Some(flow) if count(flow) => Some(self.sampled(flow)),
            _ => self.counted(),
        }
    }

    #[inline(never)]
    fn sampled(&self, flow: FlowId<'_>) -> CountedRequest {
        let units = self.units();
        CountedRequest {
            health: Some(HealthSample {
                service: Arc::clone(flow.service),
                client: units.client(flow.service.seed),
                is_probe: self.choice.reason == Reason::Verification || units.is_probe(),
            }),
            ..self.remembered()
        }
    }

    /// Such a request counts for its test, and for no release, experiment or health.
    #[cold]
    fn of_smoke_test(&self, route: &Arc<SmokeRoute>) -> CountedRequest {
        CountedRequest {
            smoke: Some(SmokeRequest {
                route: Arc::clone(route),
                is_health_check: self.units().is_probe(),
            }),
            service: None,
            experiments: Vec::new(),
            ..self.remembered()
        }
    }

    fn units(&self) -> UnitReader<'_, '_> {
        UnitReader {
            request: &self.request,
            service: self.service,
            decoded: &self.choice.admission.url_units,
        }
    }
}
