//! Decides a request, in this order: route, audiences, color, requested version, experiments and rollout, choice,
//! health. `docs/policy.md`, "What happens to a request", describes the same steps.

mod admission;
mod cohort;
mod color;
mod disabled;
mod evaluation;
mod ranking;
mod unit;
mod wish;

use std::cell::OnceCell;

use crate::decisions::{DecisionTable, ServiceDecision};
use crate::headers::{HeaderMap, Single};
use crate::path::{self, Segments};
use crate::plan::{Cohort, Plan, RoutePlan, ServicePlan};
use crate::request::{Field, RequestView};
use crate::switches::Switches;
use crate::targeting::{Admission, Client, EVERYONE, Versions};
use crate::verdict::{Choice, MINTED_LENGTH, Reason, Refusal, RefusalReason, Routed, Verdict};
use crate::vocabulary::{Writes, is_unsafe_method};
use admission::Admitter;
use cohort::Rollout;
use disabled::Disabled;
use ranking::Offers;

/// Buffers that all requests reuse, so that none allocates.
#[derive(Debug, Default)]
pub struct Scratch {
    path: Vec<u8>,
    value: Vec<u8>,
    cohorts: Vec<Cohort>,
    admitter: Admitter,
}

/// What the check for disabled paths needs to know beside the decisions.
#[derive(Clone, Copy)]
pub(crate) struct Guards {
    /// Whether the decisions disable any route.
    pub(crate) disables_routes: bool,
    /// Whether Envoy's own routes choose the service, so that no `..` leads to another one's cluster.
    pub(crate) is_by_match: bool,
}

/// Without a plan only the switches apply.
pub(crate) fn classify<'a>(
    plan: Option<&'a Plan>,
    decisions: &DecisionTable,
    guards: Guards,
    switches: &'a Switches,
    (headers, client): (HeaderMap<'a>, &dyn Client),
    scratch: &'a mut Scratch,
    entropy: impl Fn() -> [u8; 16],
) -> Verdict<'a> {
    let Scratch {
        path,
        value: buffer,
        cohorts,
        admitter,
    } = scratch;
    let request = RequestView::read(headers);
    let mut segments = Segments::new();
    let is_plain = path::split(request.path, path, &mut segments);
    if !is_plain | guards.disables_routes | switches.disable_paths() {
        let disabled = Disabled {
            plan,
            switches,
            decisions: guards.disables_routes.then_some(decisions),
            refuses_dots: plan.is_some() && (!guards.is_by_match || decisions.has_freezes()),
        };
        if let Some(refusal) = disabled.refuse(&request, &segments, is_plain, buffer) {
            return Verdict::Refuse(refusal);
        }
    }
    let Some(plan) = plan else {
        return Verdict::Pass;
    };
    let host = request.authority();
    let method = plan.asked_method(&request);
    let Some((number, route, service)) = plan.find(host, &segments, method) else {
        return Verdict::Pass;
    };
    let decision = decisions.service(route.service);
    if decision.disables(number) {
        return Verdict::Refuse(refusal(RefusalReason::DisabledRoute, 404, Some(service)));
    }
    let admission = match &service.extension.targeting {
        None => &EVERYONE,
        Some(targeting) => admitter.admit(service, targeting, &request, (client, None)),
    };
    let chooser = Chooser {
        admission,
        request: &request,
        segments: &segments,
        plan,
        route,
        service,
        decision,
        switches,
        entropy,
        minted: OnceCell::new(),
        rollout: OnceCell::new(),
    };
    match chooser.choose(cohorts) {
        Ok(choice) => Verdict::Route(Routed {
            plan,
            switches,
            request,
            cohorts,
            route,
            service,
            choice,
            buffer,
        }),
        Err(refusal) => Verdict::Refuse(refusal),
    }
}

/// What the choice of a version depends on.
struct Chooser<'a, 's, E> {
    request: &'s RequestView<'a>,
    segments: &'s Segments<'a>,
    plan: &'a Plan,
    route: &'a RoutePlan,
    service: &'a ServicePlan,
    decision: &'s ServiceDecision,
    switches: &'a Switches,
    admission: &'a Admission,
    /// Random bytes for a new unit.
    entropy: E,
    /// A request gets one new unit at most.
    minted: OnceCell<[u8; MINTED_LENGTH]>,
    /// Computed when it is needed, because many requests ask for a version.
    rollout: OnceCell<Rollout<'a>>,
}

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    fn choose(&self, cohorts: &mut Vec<Cohort>) -> Result<Choice<'a>, Refusal<'a>> {
        let color = self.color();
        let stage = self.stage();
        let verified = stage.and_then(|stage| self.verified(stage));
        let request = match verified {
            Some(_) => None,
            None => self.version_request(),
        };
        let mut bucketed = self.bucket(stage, cohorts);
        let offers = Offers {
            request,
            color: &color,
            group_version: bucketed.group_version,
        };
        let ((mut version, reason), rule) = match (verified, &self.service.extension.targeting) {
            (Some(version), _) => ((version, Reason::Verification), None),
            (None, None) => (self.pick(offers, Versions::NONE)?, None),
            (None, Some(targeting)) => self.pick_by_rules(targeting, offers)?,
        };
        let rollout = self.rollout.get();
        if let Some(rollout) = rollout {
            bucketed.keep_unit(rollout.unit);
        }
        let mut degraded = None;
        if reason != Reason::Verification
            && let Some(fallback) = self.decision.fallback(version)
        {
            degraded = self.service.version(version);
            version = fallback;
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
            .filter(|_| self.admission.is_eligible && !self.may_write());
        // Compilation gives no number without a version, but a damaged plan must not panic here.
        let serving = self.service.version(version);
        let serving = serving.or_else(|| self.service.versions.first());
        Ok(Choice {
            version,
            serving: serving.ok_or_else(|| self.unknown(404))?,
            reason,
            degraded,
            color,
            request,
            unit: bucketed.unit,
            rollout: rollout.map(|rollout| rollout.slot),
            fingerprint: self.fingerprint(),
            is_split: self.is_split(),
            is_staged: stage.is_some(),
            recolored_by: self.recolored_by(&color),
            shadow: shadow.and_then(|version| self.service.version(version)),
            admission: self.admission,
            rule,
        })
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
    }
}
