//! Decides a request, in this order: route, audiences, color, requested version, experiments and rollout, choice,
//! health. `docs/reference/policy.md`, "What happens to a request", describes the same steps.

mod admission;
mod callback;
mod chain;
mod cohort;
mod color;
mod disabled;
mod diversion;
mod downstream;
mod evaluation;
mod handshake;
mod member;
mod migration;
mod program;
mod ranking;
mod revalidation;
mod sampling;
mod split;
mod takeover;
mod unit;
mod visit;
mod wish;

use std::cell::OnceCell;
use std::sync::Arc;

use crate::chain::context::Context;
use crate::decisions::{DecisionTable, ServiceDecision};
use crate::headers::{HeaderMap, Single};
use crate::life_cycle::LifeCycle;
use crate::measuring::MintedCookie;
use crate::monitoring::UsedQuotas;
use crate::path::{self, Segments};
use crate::plan::{Binding, Plan, RoutePlan, ServicePlan};
use crate::request::{Field, RequestView};
use crate::route_apis::RouteRequest;
use crate::routing::Routing;
use crate::smoke::SmokeRoute;
use crate::snapshot::PlanSnapshot;
use crate::switches::Switches;
use crate::targeting::{Admission, Client, EVERYONE, KnownClient, Versions};
use crate::verdict::{
    Choice, Hop, MINTED_LENGTH, OpenPage, Reason, Refusal, RefusalReason, ResolvedUnit, Routed,
    Verdict,
};
use crate::vocabulary::{Writes, is_unsafe_method};
use admission::Admitter;
use cohort::{Cohorts, Rollout};
use member::{Inherited, MemberScratch};
use ranking::Offers;

/// Buffers that all requests reuse, so that none allocates.
#[derive(Debug, Default)]
pub struct Scratch {
    path: Vec<u8>,
    route_name: Vec<u8>,
    choice: ChoiceScratch,
    member: MemberScratch,
}

/// The buffers for a request whose route is known.
#[derive(Debug, Default)]
struct ChoiceScratch {
    value: Vec<u8>,
    context: Context,
    cohorts: Cohorts,
    admitter: Admitter,
    quotas: UsedQuotas,
}

impl PlanSnapshot {
    /// Decides a request. `entropy` is called only when a unit is minted.
    pub fn decide<'a>(
        &'a self,
        headers: HeaderMap<'a>,
        scratch: &'a mut Scratch,
        entropy: impl Fn() -> [u8; 16],
    ) -> Verdict<'a> {
        let client = KnownClient::ANONYMOUS;
        self.decide_for(Routing::ClusterHeader, headers, client, scratch, entropy)
    }

    /// [`Self::decide`] for an Envoy that follows decisions in this way, and knows the client. Without a plan only the
    /// switches apply.
    pub fn decide_for<'a>(
        &'a self,
        routing: Routing,
        headers: HeaderMap<'a>,
        client: &dyn Client,
        scratch: &'a mut Scratch,
        entropy: impl Fn() -> [u8; 16],
    ) -> Verdict<'a> {
        let buffer = &mut scratch.choice.value;
        let plan = self.plan.as_deref();
        let binding = plan.and_then(|plan| plan.binding(client.cluster()));
        if binding.is_none() && self.passes(client.cluster()) {
            return Verdict::Pass;
        }
        let request = RequestView::read(headers);
        let scope = Scope { routing, binding };
        let mut segments = Segments::new();
        let is_plain = path::split(request.path, &mut scratch.path, &mut segments);
        if !is_plain | self.disables_any()
            && let Some(refusal) = self.refuse_path(scope, &request, &segments, is_plain, buffer)
        {
            return Verdict::Refuse(refusal);
        }
        let Some(plan) = plan else {
            return Verdict::Pass;
        };
        let host = request.authority();
        let method = plan.asked_method(&request);
        let found = scope.find(|binding| plan.find(binding, host, &segments, method));
        let (number, route, route_name) = match (found, binding) {
            (Some((number, route, _)), _) => (Some(number), route, plan.route_name(route)),
            (None, Some(binding)) => {
                let name = &mut scratch.route_name;
                client.route_name(name);
                (None, &binding.rest, plan.rest_name(binding, name))
            }
            (None, None) => return Verdict::Pass,
        };
        let Some(service) = plan.services().get(route.service as usize) else {
            return Verdict::Pass;
        };
        let decision = self.decisions.service(route.service);
        if number.is_some_and(|number| decision.disables(number)) {
            return Verdict::Refuse(refusal(RefusalReason::DisabledRoute, 404, Some(service)));
        }
        let mut route_request = RouteRequest::Neutral;
        if let Some(apis) = plan.route_apis(route.service) {
            let life_cycle = plan.life_cycle(route.service);
            let is_known = |version| {
                service.version_for(version).is_some()
                    || life_cycle.is_some_and(|it| it.is_retired(version))
            };
            let Some(found) = apis.request(number, client, buffer, is_known) else {
                return Verdict::Pass;
            };
            route_request = found;
        }
        let matched = Matched {
            plan,
            service,
            route,
            route_name,
            route_request,
            segments: &segments,
            is_bound: binding.is_some_and(|binding| binding.rest.service == route.service),
            inherited: None,
        };
        let mut verdict =
            self.decide_matched(matched, request, client, &mut scratch.choice, &entropy);
        if let Verdict::Route(front) = &mut verdict
            && let Some(life_cycle) = plan.life_cycle(route.service)
            && let Err(refusal) = self.enter_member(
                front,
                life_cycle,
                &segments,
                client,
                &mut scratch.member,
                &entropy,
            )
        {
            return Verdict::Refuse(refusal);
        }
        verdict
    }

    #[inline(always)] // Its arguments are large.
    fn decide_matched<'a>(
        &'a self,
        matched: Matched<'a, '_>,
        mut request: RequestView<'a>,
        client: &dyn Client,
        scratch: &'a mut ChoiceScratch,
        entropy: impl Fn() -> [u8; 16],
    ) -> Verdict<'a> {
        let Matched {
            plan,
            service,
            route,
            route_name,
            route_request,
            segments,
            is_bound,
            inherited,
        } = matched;
        let ChoiceScratch {
            value: buffer,
            context,
            cohorts,
            admitter,
            quotas,
        } = scratch;
        let switches = &self.switches;
        let hop = plan
            .chain(route.service)
            .map(|chain| self.enter_chain(plan, chain, &mut request, context, client));
        let admission = match &service.extension.targeting {
            None => &EVERYONE,
            Some(targeting) => {
                let targeting = (&**targeting, plan.unit_claim(route.service));
                admitter.admit(service, targeting, &request, (client, None))
            }
        };
        let life_cycle = plan.life_cycle(route.service);
        let chooser = Chooser {
            life_cycle,
            inherited,
            admission,
            request: &request,
            segments,
            plan,
            route,
            route_name,
            route_request,
            service,
            decision: self.decisions.service(route.service),
            decisions: &self.decisions,
            hop,
            switches,
            smoke: member::smoke_test(plan, route.service, life_cycle, request.headers, client),
            entropy,
            minted: inherited
                .and_then(|it| it.minted)
                .map_or_else(OnceCell::new, OnceCell::from),
            migration_unit: OnceCell::new(),
            rollout: OnceCell::new(),
        };
        let leftovers = chooser.leftovers(|| client.now_ms());
        match chooser.choose(cohorts, quotas) {
            Ok(choice) => Verdict::Route(Routed {
                leftovers,
                plan,
                switches,
                request,
                cohorts: &cohorts.served,
                visits: &cohorts.visits,
                route,
                route_name,
                route_request,
                is_bound,
                service,
                choice,
                passage: None,
                file_cluster: None,
                member: None,
                decided_share: self.decisions.service(route.service).share,
                quotas,
                buffer,
            }),
            Err(refusal) => Verdict::Refuse(refusal),
        }
    }
}

/// The route that a request has matched.
struct Matched<'a, 's> {
    plan: &'a Plan,
    service: &'a ServicePlan,
    route: &'a RoutePlan,
    route_name: &'a str,
    route_request: RouteRequest,
    segments: &'s Segments<'a>,
    is_bound: bool,
    /// Set if a front has passed the request on.
    inherited: Option<&'s Inherited<'a>>,
}

/// The routes that a request can match.
#[derive(Clone, Copy)]
struct Scope<'a> {
    routing: Routing,
    /// The service that is bound to the cluster of Envoy's route.
    binding: Option<&'a Binding>,
}

impl<'a> Scope<'a> {
    /// Searches the routes of the bound service, or else those of the unbound ones. A route with `cluster_header` leads
    /// to its default cluster only until the filter names another, so there the unbound services come first.
    #[inline]
    fn find<T>(self, search: impl Fn(Option<&'a Binding>) -> Option<T>) -> Option<T> {
        let unbound_first = self.binding.is_some() && self.routing == Routing::ClusterHeader;
        let unbound = unbound_first.then(|| search(None)).flatten();
        unbound.or_else(|| search(self.binding))
    }
}

/// What the choice of a version depends on.
struct Chooser<'a, 's, E> {
    request: &'s RequestView<'a>,
    segments: &'s Segments<'a>,
    plan: &'a Plan,
    route: &'a RoutePlan,
    route_name: &'s str,
    route_request: RouteRequest,
    service: &'a ServicePlan,
    decision: &'s ServiceDecision,
    /// Those of all services, for the ones behind this one.
    decisions: &'s DecisionTable,
    hop: Option<Hop<'a>>,
    switches: &'a Switches,
    admission: &'a Admission,
    life_cycle: Option<&'a LifeCycle>,
    inherited: Option<&'s Inherited<'a>>,
    /// The smoke test whose token the request has, and the version that leads to its slot.
    smoke: Option<(&'a Arc<SmokeRoute>, u8)>,
    /// Random bytes for a new unit.
    entropy: E,
    /// A request gets one new unit at most.
    minted: OnceCell<[u8; MINTED_LENGTH]>,
    /// Set if the migration has needed one.
    migration_unit: OnceCell<ResolvedUnit<'a>>,
    /// Computed when it is needed, because many requests ask for a version.
    rollout: OnceCell<Rollout<'a>>,
}

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    fn choose(
        &self,
        cohorts: &mut Cohorts,
        quotas: &mut UsedQuotas,
    ) -> Result<Choice<'a>, Refusal<'a>> {
        let mut color = self.inherited.map_or_else(|| self.color(), |it| it.color);
        let stage = self.stage();
        let verified = match self.smoke {
            Some((_, version)) => Some(version),
            None => stage.and_then(|stage| self.verified(stage)),
        };
        let may_ask = verified.is_none() && self.inherited.is_none();
        let request = may_ask.then(|| self.version_request()).flatten();
        if may_ask && request.is_none() {
            self.check_readable()?;
        }
        if request.is_some_and(|it| self.is_retired(it.version)) {
            return Err(self.unknown(Refusal::RETIRED));
        }
        let mut bucketed = self.bucket(stage, cohorts);
        let hop = self
            .hop
            .map(|hop| self.prepare_calls(hop, &mut color, &mut bucketed, cohorts));
        let is_unserved = request.is_some_and(|it| self.is_left_to_builds(it));
        let offers = Offers {
            request: if is_unserved { None } else { request },
            color: &color,
            group_version: bucketed.group_version,
        };
        let ((mut version, mut reason), rule) = match (verified, &self.service.extension.targeting)
        {
            (Some(version), _) => ((version, Reason::Verification), None),
            (None, None) => (self.pick(offers, Versions::NONE)?, None),
            (None, Some(targeting)) => self.pick_by_rules(targeting, offers)?,
        };
        if let Some(unit) = self.migration_unit.get() {
            bucketed.keep_unit(*unit);
        }
        let is_migrated = reason == Reason::Default && version != self.service.default;
        let rollout = self.rollout.get();
        if let Some(rollout) = rollout {
            bucketed.keep_unit(rollout.unit);
        } else if is_unserved && matches!(reason, Reason::Default | Reason::RouteVersion) {
            reason = Reason::UnknownVersion;
        }
        let page = self
            .colored_page(reason, request)
            .or_else(|| self.open_page(reason, request));
        if let Some(OpenPage::Pinned(to, why)) = page {
            version = to;
            reason = why;
        }
        let (mut degraded, mut moved_from) = (None, None);
        let mut is_moved_by_share = false;
        if reason != Reason::Verification {
            if let Some(fallback) = self.decision.fallback(version) {
                degraded = self.service.version(version);
                version = fallback;
            } else if let Some(stable) = self.taken_over(version, quotas) {
                (degraded, moved_from) = (self.service.version(version), Some(version));
                let slot = self.slot_of_moved(stable);
                (version, is_moved_by_share) = (slot.unwrap_or(stable), slot.is_some());
                bucketed.keep_unit(self.rollout.get().map(|it| it.unit).unwrap_or_default());
            }
        }
        let counted = self.counted_unit();
        let fingerprint = self.fingerprint(counted);
        if let Some(diversion) = &self.decision.diversion
            && reason == Reason::Rollout
            && degraded.is_none()
            && self.is_diverted(diversion, version, request, fingerprint)
        {
            (version, reason) = (diversion.to, Reason::Diverted);
        }
        if let Some(seconds) = self.decision.frozen(version)
            && self.may_write()
        {
            let mut frozen = refusal(RefusalReason::FrozenWrites, 503, Some(self.service));
            frozen.retry_after = Some(seconds);
            return Err(frozen);
        }
        // Nobody sees the answer to a copy, and so it must not change data.
        let shadow = rollout
            .and_then(|rollout| rollout.shadow)
            .filter(|_| matches!(reason, Reason::Default | Reason::RouteVersion))
            .filter(|_| self.admission.is_eligible && self.may_repeat())
            .filter(|_| !self.request.is_sign_in_callback());
        // Compilation gives no number without a version, but a damaged plan must not panic here.
        let serving = self.service.version(version);
        let serving = serving.or_else(|| self.service.versions.first());
        Ok(Choice {
            version,
            serving: serving.ok_or_else(|| self.unknown(404))?,
            reason,
            degraded,
            moved_from,
            is_moved_by_share,
            color,
            request,
            unit: bucketed.unit,
            rollout: rollout.map(|rollout| rollout.slot),
            fingerprint,
            is_minted: match counted {
                ResolvedUnit::Minted(_) | ResolvedUnit::Context(_, Some(MintedCookie::New)) => true,
                ResolvedUnit::Missing => self.would_mint(),
                _ => false,
            },
            hop,
            is_unserved,
            is_migrated,
            is_split: self.split().is_active(),
            page,
            allowed: match moved_from {
                None => self.passage(version, degraded.is_none().then_some(reason), request),
                Some(_) if is_moved_by_share => self.passage(version, Some(Reason::Rollout), None),
                Some(_) => None,
            },
            is_staged: stage.is_some() || self.smoke.is_some(),
            smoke: self.smoke.map(|(route, _)| route),
            recolored_by: self.recolored_by(&color),
            shadow: shadow.and_then(|version| self.service.version(version)),
            admission: self.admission,
            rule,
        })
    }

    /// Whether a second version may get the request too. A list of writing methods does not make the unsafe ones safe.
    fn may_repeat(&self) -> bool {
        matches!(self.route.options.writes, Writes::Never)
            || !self.may_write() && !is_unsafe_method(self.request.first(Field::Method))
    }

    /// Whether the request may change data: by its method, or through a connection that it upgrades.
    fn may_write(&self) -> bool {
        let method = self.request.first(Field::Method);
        let by_method = match self.route.options.writes {
            Writes::Always => return true,
            Writes::Never => return false,
            Writes::Unsafe => is_unsafe_method(method),
            Writes::Methods(writing) => writing.overlaps(self.plan.method(method)),
        };
        by_method || self.request.headers.single(b"upgrade") != Single::Absent
    }
}

fn refusal(reason: RefusalReason, status: u32, service: Option<&ServicePlan>) -> Refusal<'_> {
    Refusal {
        reason,
        status,
        retry_after: None,
        service,
        life_cycle: None,
    }
}
