//! The compiled policy: flat tables that classify requests. The controller compiles them, so that a
//! worker applies a policy without parsing or building anything.

mod bindings;
mod builder;
mod encoding;
mod health;
pub(crate) mod paths;
mod records;
mod service;
pub(crate) mod table;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chain::ChainPlan;
use crate::headers::{HeaderMap, Single};
use crate::life_cycle::LifeCycle;
use crate::measuring::MeasuringPlan;
use crate::monitoring::{MonitoredService, MonitoringPlan};
use crate::outcomes::CountingPlan;
use crate::pins::{Pin, PinPlan};
use crate::probe::Probe;
use crate::programs::Programs;
use crate::refusals::Refusals;
use crate::request::{Field, RequestView};
use crate::roles::RolePlan;
use crate::route_apis::RouteApis;
use crate::smoke::SmokeRoute;
use crate::targeting::Client;
use crate::token::{STAGE_HEADER, TokenPlan};
use crate::vocabulary::{Caching, Methods, Writes};
pub(crate) use bindings::Binding;
use bindings::Bindings;
pub use builder::{NodeId, PlanBuilder};
pub use encoding::slot_note;
pub use health::HealthPlan;
use paths::{AskedMethod, Paths, Tree};
pub use service::{
    Cohort, ExperimentPlan, GroupPlan, HeaderNames, LayerPlan, MintPlan, RolloutPlan,
    ServiceExtension, ServicePlan, SharedColorSource, VaryPlan, VerificationPlan, VersionPlan,
};
use table::TextSpan;

/// The header in which a browser's preflight names the method of the request that follows.
const PREFLIGHT: &[u8] = b"access-control-request-method";

/// A policy that is ready to classify requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    paths: Paths,
    routes: Vec<RoutePlan>,
    services: Vec<ServicePlan>,
    /// The token of requests that get a trace of their decision.
    #[serde(skip)]
    pub(crate) debug: Option<TokenPlan>,
    /// The headers of all tokens, each once.
    #[serde(skip)]
    pub(crate) token_headers: Vec<String>,
    #[serde(skip)]
    pub(crate) counting: CountingPlan,
    #[serde(skip)]
    pub(crate) measuring: MeasuringPlan,
    #[serde(skip)]
    pub(crate) monitoring: MonitoringPlan,
    /// The services whose moved requests follow the rollout. Earlier controllers name none, and cannot read their counts.
    #[serde(skip)]
    pub(crate) split_failovers: Vec<u32>,
    #[serde(skip)]
    bindings: Bindings,
    /// In the order of the services, up to the last one that pins pages.
    #[serde(skip)]
    pins: Vec<Option<PinPlan>>,
    /// By service, the number of slots whose open pages follow the share in spite of their pins.
    #[serde(skip)]
    moved_pages: Vec<u32>,
    /// By service, the pins that the members of its release group set before they shared one.
    #[serde(skip)]
    earlier_pins: Vec<Vec<PinPlan>>,
    #[serde(skip)]
    roles: Vec<Option<RolePlan>>,
    #[serde(skip)]
    pub(crate) probes: Vec<Probe>,
    /// Each with the number of its service.
    #[serde(skip)]
    smoke_routes: Vec<(u32, Arc<SmokeRoute>)>,
    /// In the order of the services, up to the last one in a chain.
    #[serde(skip)]
    chains: Vec<Option<ChainPlan>>,
    /// In the order of the services, up to the last one that has any.
    #[serde(skip)]
    life_cycles: Vec<Option<LifeCycle>>,
    /// The same. Each is the path of a claim.
    #[serde(skip)]
    unit_claims: Vec<Option<String>>,
    /// The same.
    #[serde(skip)]
    route_apis: Vec<Option<RouteApis>>,
    /// The same.
    #[serde(skip)]
    refusals: Vec<Option<Refusals>>,
    /// Set while a release may split programs that send a token.
    #[serde(skip)]
    pub(crate) programs: Option<Programs>,
    #[serde(skip)]
    slot_note: String,
}

/// A route, without its path: that is in `paths`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoutePlan {
    name: TextSpan,
    pub(crate) service: u32,
    pub(crate) options: RouteOptions,
}

/// What a route decides beside its service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteOptions {
    /// The segment that is `{version}`.
    pub version_segment: Option<u8>,
    /// Which of its requests may change data.
    pub writes: Writes,
    /// How caches are kept from mixing versions.
    pub caching: Caching,
    /// Boxed because few routes have any.
    pub rewrites: Option<Box<Rewrites>>,
}

/// The rewrites of a route's path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrites {
    /// The rewrite of the route.
    pub of_route: Option<Vec<RewritePart>>,
    /// The rewrites of single versions, which take precedence.
    pub of_versions: Vec<(u8, Vec<RewritePart>)>,
}

/// A part of a rewritten path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RewritePart {
    /// Literal text.
    Literal(String),
    /// The segment with this number.
    Segment(u8),
    /// The segments from this number on.
    Rest(u8),
    /// The whole path.
    Path,
}

impl Plan {
    pub(crate) fn monitored(&self, service: u32) -> Option<&Arc<MonitoredService>> {
        self.monitoring.get(service as usize)?.as_ref()
    }

    pub(crate) fn pins(&self, service: u32) -> Option<&PinPlan> {
        self.pins.get(service as usize)?.as_ref()
    }

    /// The pin of the page that sends a request, if its build still runs.
    pub(crate) fn page_pin(
        &self,
        service: u32,
        request: &RequestView<'_>,
    ) -> Option<(&PinPlan, Pin)> {
        let earlier = self
            .earlier_pins
            .get(service as usize)
            .into_iter()
            .flatten();
        std::iter::once(self.pins(service)?)
            .chain(earlier)
            .find_map(|pins| {
                let pin = pins.read(request)?;
                pins.has(pin).then_some((pins, pin))
            })
    }

    pub(crate) fn chain(&self, service: u32) -> Option<&ChainPlan> {
        self.chains.get(service as usize)?.as_ref()
    }

    pub(crate) fn life_cycle(&self, service: u32) -> Option<&LifeCycle> {
        self.life_cycles.get(service as usize)?.as_ref()
    }

    /// The claim that comes before a service's other sources of a unit.
    pub(crate) fn unit_claim(&self, service: u32) -> Option<&str> {
        self.unit_claims.get(service as usize)?.as_deref()
    }

    pub(crate) fn refusals(&self, service: u32) -> Option<&Refusals> {
        self.refusals.get(service as usize)?.as_ref()
    }

    pub(crate) fn route_apis(&self, service: u32) -> Option<&RouteApis> {
        self.route_apis.get(service as usize)?.as_ref()
    }

    /// Whether a service is a version of another one.
    pub(crate) fn is_member(&self, service: u32) -> bool {
        let mut members = self.life_cycles.iter().flatten().flat_map(|it| &it.members);
        members.any(|member| member.service == service)
    }

    pub(crate) fn roles(&self, service: u32) -> Option<&RolePlan> {
        self.roles.get(service as usize)?.as_ref()
    }

    /// The smoke test that a request of this service belongs to.
    #[inline]
    pub(crate) fn smoke_route(
        &self,
        service: u32,
        headers: HeaderMap<'_>,
        client: &dyn Client,
    ) -> Option<&Arc<SmokeRoute>> {
        let (_, route) = self.smoke_routes.iter().find(|(own, _)| *own == service)?;
        route.admits(headers, client).then_some(route)
    }

    /// Removes the probes whose URL has a query, so that the plan can be kept in a file. Returns whether there were any.
    pub fn remove_probes_with_queries(&mut self) -> bool {
        let before = self.probes.len();
        self.probes.retain(|probe| !probe.has_query());
        self.probes.len() < before
    }

    /// The headers of a request that carry a token, of whichever service. None may reach an upstream.
    pub(crate) fn sent_tokens(&self, headers: HeaderMap<'_>) -> impl Iterator<Item = &str> {
        let names = self.token_headers.iter().map(String::as_str);
        names.filter(move |name| headers.single(name.as_bytes()) != Single::Absent)
    }

    pub(crate) fn moved_pages(&self, service: u32) -> u32 {
        self.moved_pages
            .get(service as usize)
            .copied()
            .unwrap_or_default()
    }

    fn collect_token_headers(&mut self) {
        let verifications = self.services.iter().map(|service| &service.verification);
        let tokens = verifications.filter_map(|verification| match verification {
            VerificationPlan::Token(token) => Some(token),
            VerificationPlan::Off | VerificationPlan::Open => None,
        });
        let mut headers: Vec<String> = Vec::new();
        let of_smoke_tests = self.smoke_routes.first().map(|_| STAGE_HEADER);
        let named = tokens.chain(&self.debug).map(TokenPlan::header);
        for header in named.chain(of_smoke_tests) {
            // Most policies have one or two headers for all services.
            if !headers.iter().any(|known| known == header) {
                headers.push(header.to_owned());
            }
        }
        self.token_headers = headers;
    }

    /// The routes of a bound service, or else those of all services that are not bound.
    fn tree(&self, binding: Option<&Binding>) -> Tree {
        binding.map_or_else(|| self.paths.unbound(), |binding| binding.tree)
    }

    /// The most specific route for a request, its number and its service.
    #[inline]
    pub(crate) fn find(
        &self,
        binding: Option<&Binding>,
        host: &[u8],
        path: &[&[u8]],
        method: AskedMethod,
    ) -> Option<(u32, &RoutePlan, &ServicePlan)> {
        self.route(self.paths.find(self.tree(binding), host, path, method)?)
    }

    /// The route that a server may see that compares paths less strictly.
    pub(crate) fn find_leniently(
        &self,
        binding: Option<&Binding>,
        host: &[u8],
        path: &[&[u8]],
        method: AskedMethod,
    ) -> Option<(u32, &RoutePlan, &ServicePlan)> {
        let tree = self.tree(binding);
        self.route(self.paths.find_leniently(tree, host, path, method)?)
    }

    /// The set of this one method.
    pub(crate) fn method(&self, name: &[u8]) -> Methods {
        self.paths.method(name)
    }

    /// The method by which a request finds its route. HEAD asks about what GET has, and a browser's preflight about the
    /// request that it sends next.
    pub(crate) fn asked_method(&self, request: &RequestView<'_>) -> AskedMethod {
        let own = request.first(Field::Method);
        let instead = match own {
            b"HEAD" => Some(&b"GET"[..]),
            b"OPTIONS" => request.headers.single(PREFLIGHT).value(),
            _ => None,
        };
        AskedMethod {
            own: self.method(own),
            instead: instead.map_or(Methods::NONE, |name| self.method(name)),
        }
    }

    fn route(&self, number: u32) -> Option<(u32, &RoutePlan, &ServicePlan)> {
        let route = self.routes.get(number as usize)?;
        Some((number, route, self.services.get(route.service as usize)?))
    }

    pub(crate) fn route_name(&self, route: &RoutePlan) -> &str {
        route.name.of(&self.paths.text).unwrap_or_default()
    }

    /// The services, in the order of the policy.
    pub fn services(&self) -> &[ServicePlan] {
        &self.services
    }
}

impl RoutePlan {
    /// Stands for any route of a service.
    pub(crate) fn any_of(service: u32) -> Self {
        Self {
            name: TextSpan {
                start: 0,
                length: 0,
            },
            service,
            options: RouteOptions::default(),
        }
    }

    /// The same route for a member, which leaves rewrites to its front.
    pub(crate) fn for_member(&self, service: u32) -> Self {
        let mut route = Self::any_of(service);
        (route.options.writes, route.options.caching) = (self.options.writes, self.options.caching);
        route
    }

    /// The rewrite of the path when this version serves the request.
    pub(crate) fn rewrite_for(&self, version: u8) -> Option<&[RewritePart]> {
        let rewrites = self.options.rewrites.as_ref()?;
        let own = rewrites.of_versions.iter().find(|(of, _)| *of == version);
        own.map(|(_, parts)| parts)
            .or(rewrites.of_route.as_ref())
            .map(Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decisions::DecisionTable;
    use crate::token::TokenHash;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn body_is_read_with_and_without_debug_token() {
        let decisions = DecisionTable::default();
        let mut plan = PlanBuilder::default().finish();
        let mut body = plan.encode(&decisions);
        assert_eq!(body.pop(), Some(0), "no token");
        let (read, _) = Plan::decode(&body).expect("a body from before `debug`");
        assert_eq!(read, plan);
        let hash = TokenHash::of(b"sesame-sesame");
        plan.debug = Some(TokenPlan::new("x-debug-token".to_owned(), &[hash]));
        plan.collect_token_headers();
        let (read, _) = Plan::decode(&plan.encode(&decisions)).expect("a body");
        assert_eq!(read, plan);
    }
}
