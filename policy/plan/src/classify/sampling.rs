//! Counts a decided request for the health of its version, and prepares a sampled one to be followed.

use std::sync::Arc;

use super::unit::UnitReader;
use crate::chain::context::ClientKind;
use crate::monitoring::FlowId;
use crate::outcomes::{CountedRequest, HealthSample};
use crate::pins::is_navigation;
use crate::smoke::{SmokeRequest, SmokeRoute};
use crate::verdict::{MemberChoice, Reason, Routed};

impl Routed<'_> {
    /// As [`Self::counted`], and also if `count` picks the request for the sample of its version.
    pub fn followed(&self, count: impl FnOnce(FlowId<'_>) -> bool) -> Option<CountedRequest> {
        let server = self.server();
        let followed = server.followed_alone(count);
        match &self.member {
            None => followed,
            Some(member) => self.with_member(member, followed),
        }
    }

    /// A member's request counts for its release and its health, and for the experiments of its front. If it has failed
    /// over, it is the front's, and the member's release learns that its slot has not served it.
    #[inline(never)]
    pub(crate) fn with_member(
        &self,
        member: &MemberChoice<'_>,
        followed: Option<CountedRequest>,
    ) -> Option<CountedRequest> {
        if self.choice.smoke.is_some() || self.request.is_on_behalf_of(ClientKind::SmokeTest) {
            return followed;
        }
        match member {
            MemberChoice::Serving(own) => {
                let for_experiments = || (!self.visits.is_empty()).then(|| own.remembered());
                let mut request = followed.or_else(for_experiments)?;
                (request.experiments, request.lane) = (self.participations(), self.lane());
                request.is_group_displaced = self.is_group_displaced();
                if let Some(health) = &mut request.health {
                    health.is_probe |= self.choice.reason == Reason::Verification;
                }
                Some(request)
            }
            MemberChoice::Displaced(own) => {
                let Some(displaced) = own.counted() else {
                    return followed;
                };
                let mut request = followed.unwrap_or_else(|| self.remembered());
                request.displaced = Some(Box::new(displaced));
                Some(request)
            }
        }
    }

    fn followed_alone(&self, count: impl FnOnce(FlowId<'_>) -> bool) -> Option<CountedRequest> {
        if let Some(route) = self.choice.smoke {
            return Some(self.of_smoke_test(route));
        }
        if self.request.is_on_behalf_of(ClientKind::SmokeTest) {
            return Some(CountedRequest {
                service: None,
                ..self.remembered()
            });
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
            _ => self.counted_alone(),
        }
    }

    #[inline(never)]
    fn sampled(&self, flow: FlowId<'_>) -> CountedRequest {
        let units = self.units();
        // A browser that loads a page is a direct client, and has no context.
        let inner_hop = self
            .choice
            .hop
            .filter(|hop| !hop.chain.callers.is_empty() && !is_navigation(&self.request));
        CountedRequest {
            health: Some(HealthSample {
                service: Arc::clone(flow.service),
                client: units.client(flow.service.seed),
                host: self.request.authority().into(),
                context: inner_hop.map(|hop| hop.error.map_or(Ok(()), Err)),
                is_own_lane: self.is_own_lane(),
                is_probe: self.choice.reason == Reason::Verification || units.is_probe(),
            }),
            ..self.remembered()
        }
    }

    /// Whether its color has chosen a version that exists for such requests: neither the default one nor a slot.
    fn is_own_lane(&self) -> bool {
        let version = self.choice.version;
        let is_spare = self
            .plan
            .roles(self.route.service)
            .is_some_and(|roles| roles.spare == Some(version));
        self.choice.reason == Reason::Color && version != self.service.default && !is_spare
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

    pub(super) fn units(&self) -> UnitReader<'_, '_> {
        UnitReader {
            request: &self.request,
            service: self.service,
            decoded: &self.choice.admission.url_units,
            claimed: &self.choice.admission.claimed_unit,
        }
    }
}
