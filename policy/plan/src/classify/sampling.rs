//! Counts a decided request for the health of its version, and prepares a sampled one to be followed.

use std::sync::Arc;

use super::unit::UnitReader;
use crate::monitoring::FlowId;
use crate::outcomes::{CountedRequest, HealthSample};
use crate::verdict::{Reason, Routed};

impl Routed<'_> {
    /// As [`Self::counted`], and also if `count` picks the request for the sample of its version.
    pub fn followed(&self, count: impl FnOnce(FlowId<'_>) -> bool) -> Option<CountedRequest> {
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
        let units = UnitReader {
            request: &self.request,
            service: self.service,
            decoded: &self.choice.admission.url_units,
        };
        CountedRequest {
            health: Some(HealthSample {
                service: Arc::clone(flow.service),
                client: units.client(flow.service.seed),
                is_probe: self.choice.reason == Reason::Verification || units.is_probe(),
            }),
            ..self.remembered()
        }
    }
}
