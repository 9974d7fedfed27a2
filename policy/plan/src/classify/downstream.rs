//! Follows a request through the services behind its own, for `ombre explain`. The filter never calls this.

use super::{ChoiceScratch, Matched, MemberScratch};
use crate::headers::HeaderMap;
use crate::path::Segments;
use crate::plan::RoutePlan;
use crate::request::{Field, RequestView};
use crate::route_apis::RouteRequest;
use crate::snapshot::PlanSnapshot;
use crate::targeting::KnownClient;
use crate::trace::Trace;
use crate::verdict::{HeaderEdit, Routed, Verdict};

impl PlanSnapshot {
    /// The decision at each service behind that of a request, the nearest first. It assumes a `GET` that carries nothing
    /// but the request's baggage.
    pub fn follow_calls(&self, mut routed: Routed<'_>) -> Vec<Trace> {
        let Some(hop) = routed.choice.hop else {
            return Vec::new();
        };
        let mut baggage = Vec::from_iter(routed.request.all(Field::Baggage)).join(&b',');
        routed.write(|edit| {
            if let HeaderEdit::Set("baggage", value) = edit {
                value.clone_into(&mut baggage);
            }
        });
        let headers = HeaderMap::encode(&[
            (":method", &b"GET"[..]),
            (":path", b"/"),
            ("baggage", &baggage),
        ]);
        let callees = hop.chain.callees.iter();
        callees
            .filter_map(|callee| self.trace_call(*callee, HeaderMap::new(&headers)))
            .collect()
    }

    /// Whether a service is behind another one, or a member of it.
    pub fn is_inner_service(&self, name: &str) -> bool {
        self.plan.as_deref().is_some_and(|plan| {
            let mut services = (0..).zip(plan.services());
            services.any(|(number, service)| {
                let has_callers = || plan.chain(number).is_some_and(|it| !it.callers.is_empty());
                service.name == name && (has_callers() || plan.is_member(number))
            })
        })
    }

    fn trace_call(&self, callee: u32, headers: HeaderMap<'_>) -> Option<Trace> {
        let plan = self.plan.as_deref()?;
        let mut scratch = ChoiceScratch::default();
        let route = RoutePlan::any_of(callee);
        let segments = Segments::new();
        let matched = Matched {
            plan,
            service: plan.services().get(callee as usize)?,
            route: &route,
            route_name: "",
            segments: &segments,
            is_bound: false,
            inherited: None,
            route_request: RouteRequest::Neutral,
        };
        let request = RequestView::read(headers);
        let (client, mut of_members) = (KnownClient::ANONYMOUS, MemberScratch::default());
        let mut verdict = self.decide_matched(matched, request, client, &mut scratch, || [0; 16]);
        if let Verdict::Route(front) = &mut verdict
            && let Some(life_cycle) = plan.life_cycle(callee)
            && let Err(refusal) = self.enter_member(
                front,
                life_cycle,
                &segments,
                client,
                &mut of_members,
                || [0; 16],
            )
        {
            verdict = Verdict::Refuse(refusal);
        }
        Some(Trace::of(verdict))
    }
}
