//! The steps of classification that only a service in a call chain has: it opens its caller's context, assigns a color,
//! and describes the user to the services behind it.

use super::Chooser;
use super::cohort::{Bucketed, Cohorts};
use super::split::Split;
use crate::chain::context::{CONTEXT_KEY, ClientKind, Context, ContextFacts};
use crate::chain::{Assignee, ChainPlan, ContextError};
use crate::color::Color;
use crate::outcomes::is_probe;
use crate::pins::is_navigation;
use crate::plan::Plan;
use crate::request::{Field, RequestView};
use crate::robots::is_robot;
use crate::snapshot::PlanSnapshot;
use crate::switches::FeatureSwitch;
use crate::targeting::Client;
use crate::verdict::{Hop, ResolvedColor, ResolvedUnit, Routed};

impl PlanSnapshot {
    /// Gives the request its context, if a caller of the service has issued one.
    #[inline(never)]
    pub(super) fn enter_chain<'a>(
        &self,
        plan: &'a Plan,
        chain: &'a ChainPlan,
        request: &mut RequestView<'a>,
        context: &'a mut Context,
        client: &dyn Client,
    ) -> Hop<'a> {
        // `ombre explain` has no clock, so it can neither open a real context nor issue one that Envoy accepts.
        let now_ms = client.now_ms().unwrap_or_default();
        let issuers = chain
            .callers
            .iter()
            .filter_map(|caller| Some((*caller, plan.chain(*caller)?.key.as_ref()?)));
        let opened = request
            .baggage_member(CONTEXT_KEY)
            .filter(|_| self.switches.has(FeatureSwitch::Baggage))
            .ok_or(ContextError::Missing)
            .and_then(|text| context.open(text, issuers, now_ms));
        request.context = opened.ok();
        let is_unexpected =
            |error: &ContextError| *error != ContextError::Missing || !chain.callers.is_empty();
        Hop {
            chain,
            now_ms,
            error: opened.err().filter(is_unexpected),
            is_split_behind: false,
            is_lane: false,
            is_truncated: false,
        }
    }
}

impl<'a, E: Fn() -> [u8; 16]> Chooser<'a, '_, E> {
    /// Settles what the services behind this one depend on: the color, and a unit if they split users.
    #[inline(never)]
    pub(super) fn prepare_calls(
        &self,
        hop: Hop<'a>,
        color: &mut ResolvedColor<'a>,
        bucketed: &mut Bucketed<'a>,
        cohorts: &mut Cohorts,
    ) -> Hop<'a> {
        let chain = hop.chain;
        if !contains(&chain.mapped_colors, color.color)
            && let Some(assigned) = self.assigned_color(chain, cohorts)
        {
            *color = ResolvedColor {
                color: assigned,
                source: None,
                is_assigned: true,
                ..*color
            };
        }
        let is_split_behind = self.is_split_behind(chain);
        if is_split_behind {
            bucketed.keep_unit(self.rollout_unit());
        }
        let is_lane = self.is_lane(chain, color.color);
        // A tester who chose a lane says nothing about an experiment. Users who were assigned to it do.
        if is_lane && !contains(&chain.audience_colors, color.color) {
            cohorts.visits.clear();
        }
        Hop {
            is_split_behind,
            is_lane,
            ..hop
        }
    }

    fn assigned_color(&self, chain: &'a ChainPlan, cohorts: &Cohorts) -> Option<Color<'a>> {
        let (_, color) = chain
            .assignments
            .iter()
            .find(|(assignee, _)| match assignee {
                Assignee::Audience(condition) => self.admission.finding(*condition) == Some(true),
                Assignee::Group(label) => cohorts
                    .served
                    .iter()
                    .filter(|cohort| !self.admission.outside.contains(&cohort.experiment()))
                    .filter_map(|cohort| self.service.group(cohort))
                    .any(|group| group.label == *label),
            })?;
        Color::parse(color.as_bytes())
    }

    fn is_split_behind(&self, chain: &ChainPlan) -> bool {
        let issues_contexts = chain.key.is_some() && self.switches.has(FeatureSwitch::Baggage);
        let has_experiment =
            chain.has_experiment_behind && self.switches.has(FeatureSwitch::Experiments);
        issues_contexts
            && (has_experiment
                || self.any_split(&chain.releasing_callees, |split| split.needs_unit()))
    }

    /// A group's users are spread evenly over the builds of this service, so their color is no lane.
    fn is_lane(&self, chain: &ChainPlan, color: Color<'_>) -> bool {
        color != Color::DEFAULT
            && !contains(&chain.group_colors, color)
            && self.any_split(&chain.callees, |split| split.has_lane(color.as_str()))
    }

    fn any_split(&self, services: &[u32], holds: impl Fn(Split<'a, '_>) -> bool) -> bool {
        services.iter().any(|&number| {
            self.plan
                .services()
                .get(number as usize)
                .is_some_and(|service| {
                    let decision = self.decisions.service(number);
                    holds(Split {
                        number,
                        service,
                        decision,
                        ..self.split()
                    })
                })
        })
    }
}

impl Routed<'_> {
    /// The content of the context that this request gets.
    pub(crate) fn describe_user(&self, now_ms: u64) -> (ContextFacts, ResolvedUnit<'_>) {
        let is_new = |unit: &_| matches!(unit, ResolvedUnit::Minted(_) | ResolvedUnit::Token(_));
        let unit = self.units().user(|| Some(self.choice.unit).filter(is_new));
        // A navigation replaces the open page, and ignores its pin.
        let pin = self
            .plan
            .page_pin(self.route.service, &self.request)
            .filter(|_| !is_navigation(&self.request));
        let facts = ContextFacts {
            issued_ms: now_ms,
            client: self.client_kind(unit),
            cookie: self.units().cookie_age(unit),
            pin: pin.map(|(pins, pin)| pins.carry(pin)),
        };
        (facts, unit)
    }

    /// As at the issuer itself, a client with an identity is no monitor, and one with an ID header is no robot.
    fn client_kind(&self, unit: ResolvedUnit<'_>) -> ClientKind {
        let agent = || self.request.headers.all(b"user-agent").next();
        let is_anonymous = matches!(unit, ResolvedUnit::Missing | ResolvedUnit::Minted(_));
        let anonymous_agent = is_anonymous.then(agent).flatten().unwrap_or_default();
        let may_be_robot =
            !self.plan.measuring.is_empty() && !matches!(unit, ResolvedUnit::Header(..));
        if self.choice.smoke.is_some() {
            ClientKind::SmokeTest
        } else if self.choice.is_staged
            || is_probe(
                self.request.first(Field::Method),
                self.request.path,
                anonymous_agent,
            )
        {
            ClientKind::Probe
        } else if may_be_robot && agent().is_some_and(is_robot) {
            ClientKind::Robot
        } else {
            ClientKind::User
        }
    }
}

fn contains(colors: &[String], color: Color<'_>) -> bool {
    colors.iter().any(|name| name == color.as_str())
}
