//! Compiles a policy to a plan: names become numbers, weights slot ranges, and metadata headers.

mod chain;
mod counting;
mod health;
mod life_cycle;
mod pins;
mod programs;
mod roles;
mod vary;

use ombre_plan::hash::{Purpose, Seed};
use ombre_plan::plan::{
    ExperimentPlan, GroupPlan, HeaderNames, LayerPlan, MintPlan, NodeId, Plan, PlanBuilder,
    RewritePart, Rewrites, RolloutPlan, RouteOptions, ServiceExtension, ServicePlan, VersionPlan,
};
use ombre_plan::protection::RescuePair;
use ombre_plan::route_apis::RouteApis;
use ombre_plan::version::VersionNumber;
use ombre_plan::vocabulary::Methods;
use ombre_plan::vocabulary::UnitSource;

use crate::pattern;
use crate::policy::experiment::{Experiment, Group};
use crate::policy::features;
use crate::policy::rewrite::PathPart;
use crate::policy::version::MAX_METADATA_BYTES;
use crate::policy::{Host, Layer, Policy, Route, Service, SlotTables, Version};
use crate::raw::{Metadata, Minors};
use crate::template::{SegmentKind, Template};
use chain::Chains;
pub use health::follow_health;

/// Compiles a policy. `slots` must come from [`Policy::slots`] of the same policy.
#[must_use]
pub fn compile(policy: &Policy, slots: &SlotTables) -> Plan {
    compile_part(policy, slots, |_| true)
}

/// Compiles the services whose name `is_included` accepts. Services and routes keep their numbers, so that a filter
/// cannot apply one service's decisions to another when the choice changes.
#[must_use]
pub fn compile_part(
    policy: &Policy,
    slots: &SlotTables,
    is_included: impl Fn(&str) -> bool,
) -> Plan {
    let mut plan = PlanBuilder::default();
    if let Some(token) = &policy.debug {
        plan.debug(token.clone());
    }
    plan.methods(&policy.methods);
    let chains = Chains::of(policy);
    for (number, item) in policy.services.iter().enumerate() {
        if !is_included(&item.name) {
            counting::add_period(&mut plan, item, slots);
            plan.hidden_service(item.routes.len());
            continue;
        }
        if item.has_own_scope() {
            bind(&mut plan, item);
        }
        let mut apis = RouteApis::default();
        apis.marks.clone_from(&item.marks);
        for route in &item.routes {
            let options = RouteOptions {
                version_segment: route.template.position("version"),
                writes: route.writes,
                caching: route.caching,
                rewrites: rewrites(route, item),
            };
            let id = plan.route(&route.name, number, options);
            for host in &route.hosts {
                add_route(&mut plan, host, route, id);
            }
            apis.routes.extend(route.api.map(|api| (id, api)));
        }
        if apis != RouteApis::default() {
            plan.route_apis(apis);
        }
        counting::add(&mut plan, item, slots);
        counting::add_checks(&mut plan, item, slots);
        roles::add(&mut plan, item, slots);
        pins::add(&mut plan, policy, item);
        pins::add_refusals(&mut plan, item, slots);
        chains.add(&mut plan, item, slots);
        life_cycle::add(&mut plan, item, |member| {
            let number = policy.services.iter().position(|it| it.name == member)?;
            u32::try_from(number).ok().filter(|_| is_included(member))
        });
        if let Some(claim) = &item.unit_claim {
            plan.unit_claim(claim);
        }
        plan.service(service(item, slots));
    }
    programs::add(&mut plan, policy, slots);
    for experiment in policy.experiments(slots) {
        if let Some(measured) = experiment
            .measured
            .filter(|_| is_included(&experiment.service))
        {
            plan.measure(experiment.position, measured);
            if let Some(tracking) = experiment.tracking {
                plan.track(experiment.position, tracking);
            }
        }
    }
    let builds = slots.builds.iter().filter(|(name, _)| is_included(name));
    let mut notes = Vec::from_iter(builds.map(|(name, slots)| slots.note(name)));
    // Newest first, because an Envoy repeats only the beginning of a long text.
    notes.sort_by(|one, other| other.cmp(one));
    let mut plan = plan.finish();
    follow_health(&mut plan, policy, slots, is_included);
    plan.with_slot_note(notes.iter().map(ToString::to_string).collect())
}

/// The header that [`compile_alone`] reads in place of a unit's claim. Its value gets the same slots.
pub(crate) const CLAIM_STAND_IN: &str = "authorization";

/// A plan in which every request belongs to this one service: it shows what users get, whatever the routes are.
pub(crate) fn compile_alone(written: &Service, slots: &SlotTables) -> Plan {
    let mut plan = PlanBuilder::default();
    let route = plan.route("all", 0, RouteOptions::default());
    let root = plan.any_host();
    plan.rest(root, Methods::ANY, route);
    Chains::default().add(&mut plan, written, slots);
    life_cycle::add(&mut plan, written, |_| None);
    let mut service = service(written, slots);
    if written.unit_claim.is_some() {
        let stand_in = UnitSource::Header(CLAIM_STAND_IN.to_owned());
        service.units.insert(0, stand_in);
    }
    plan.service(service);
    plan.finish()
}

/// Requests outside its routes are named after the service, unless one of those routes is.
fn bind(plan: &mut PlanBuilder, service: &Service) {
    let suffix = if service.has_route(&service.name) {
        ".*"
    } else {
        ""
    };
    let options = RouteOptions {
        caching: service.caching,
        ..RouteOptions::default()
    };
    // After an internal redirect, the specifier still has the first decision.
    let mut rescues = service.rescue_pairs();
    let members = service.members().filter(|(_, member)| !member.is_bound);
    rescues.extend(members.flat_map(|(_, member)| member.rescues.clone()));
    // Those of a member without `bind` lead to its front.
    let rescues = rescues.iter().filter(|_| !service.bind.is_empty());
    let composites = Vec::from_iter(rescues.map(RescuePair::cluster));
    plan.bind(
        service
            .bound_clusters()
            .into_iter()
            .chain(composites.iter().map(String::as_str)),
        &format!("{}{suffix}", service.name),
        options,
    );
}

/// Adds a route to the tree of a host.
fn add_route(plan: &mut PlanBuilder, host: &Host, route: &Route, id: u32) {
    let mut at = match host {
        Host::Exact(name) => plan.exact_host(name),
        Host::Below(domain) => plan.hosts_below(domain),
        Host::Any => plan.any_host(),
    };
    for segment in route.template.segments() {
        let child: Option<NodeId> = match &segment.kind {
            SegmentKind::Static(label) => Some(plan.static_child(at, label)),
            SegmentKind::Param => Some(plan.param_child(at)),
            // Validation has refused patterns that do not compile.
            SegmentKind::Pattern(regex) => {
                plan.pattern_child(at, regex, || pattern::compile(regex).ok())
            }
            SegmentKind::Rest => return plan.rest(at, route.methods, id),
        };
        let Some(child) = child else { return };
        at = child;
    }
    plan.end(at, route.methods, id);
}

fn service(written: &Service, slots: &SlotTables) -> ServicePlan {
    let rollout = written.rollout.as_ref().map(|rollout| RolloutPlan {
        candidate: rollout.candidate,
        share: rollout.weight,
        seed: Seed::new(Purpose::Rollout, &slots.rollout_salt(written)),
    });
    let versions = written.versions.iter();
    let layers = written.layers.iter();
    let targeting = written
        .is_targeted()
        .then(|| written.audiences.targeting.clone());
    ServicePlan {
        name: written.name.clone(),
        versions: versions.map(|it| version(it, written)).collect(),
        default: written.default,
        detect: written.detect.clone(),
        exact_minor: written.minors == Minors::Exact,
        on_unknown: written.on_unknown,
        colors: written.colors.clone(),
        color_sources: written.color_sources.clone(),
        units: written.units.clone(),
        mint: MintPlan {
            cookie: written.mint.cookie.clone(),
            attributes: written.mint.attributes.clone(),
            secure: written.mint.secure,
            only_for_pages: written.mint.only_for_pages,
        },
        headers: HeaderNames {
            color: written.headers.color.clone(),
            features: written.headers.features.clone(),
            guarded: written.headers.guarded.clone(),
        },
        vary: vary::names(written),
        rollout,
        layers: layers.map(|it| layer(it, written, slots)).collect(),
        verification: written.verification.clone(),
        extension: ServiceExtension {
            new_major: written.new_major,
            shared_color: written.shared_color.clone(),
            sent: written.headers.sent,
            targeting: targeting.map(Box::new),
        },
    }
}

fn version(written: &Version, service: &Service) -> VersionPlan {
    let mut left = MAX_METADATA_BYTES;
    let mut truncated = false;
    let values = [
        (Metadata::Version, Some(written.label.as_str())),
        (Metadata::Stage, written.stage.as_deref()),
        (Metadata::BuildId, written.build_id.as_deref()),
    ];
    let open = values
        .into_iter()
        .filter(|(name, _)| !service.secret.contains(name));
    let metadata = open.filter_map(|(name, value)| {
        let value = value?;
        // Validation has checked that it is ASCII, so every cut is between characters.
        let kept = value.get(..left.min(value.len())).unwrap_or_default();
        truncated |= kept.len() < value.len();
        left = left.saturating_sub(kept.len());
        // A dynamic module cannot write an empty header, and both filters must send the same.
        (!kept.is_empty()).then(|| (service.headers.of(name).to_owned(), kept.to_owned()))
    });
    VersionPlan {
        name: written.name.clone(),
        number: written.api.unwrap_or(VersionNumber::NONE),
        cluster: written.cluster.clone(),
        metadata: metadata.collect(),
        metadata_truncated: truncated,
    }
}

fn rewrites(route: &Route, service: &Service) -> Option<Box<Rewrites>> {
    let parts = |rewrite: &Vec<PathPart>| parts(rewrite, &route.template);
    let versions = (0..).zip(&service.versions);
    let of_versions = versions
        .filter_map(|(number, version)| Some((number, version.rewrite.as_ref().map(parts)?)));
    let rewrites = Rewrites {
        of_route: route.rewrite.as_ref().map(parts),
        of_versions: of_versions.collect(),
    };
    let has_some = rewrites.of_route.is_some() || !rewrites.of_versions.is_empty();
    has_some.then(|| Box::new(rewrites))
}

fn parts(rewrite: &[PathPart], template: &Template) -> Vec<RewritePart> {
    let parts = rewrite.iter().filter_map(|part| match part {
        PathPart::Literal(text) => Some(RewritePart::Literal(text.clone())),
        PathPart::Path => Some(RewritePart::Path),
        PathPart::Param(name) => {
            let at = template.position(name)?;
            Some(match template.segments().get(usize::from(at))?.kind {
                SegmentKind::Rest => RewritePart::Rest(at),
                _ => RewritePart::Segment(at),
            })
        }
    });
    parts.collect()
}

fn layer(written: &Layer, service: &Service, slots: &SlotTables) -> LayerPlan {
    let experiments = written
        .experiments
        .iter()
        .map(|it| experiment(it, service, slots));
    LayerPlan {
        seed: Seed::new(Purpose::Layer, &written.salt),
        units: written.unit.clone(),
        ranges: slots.ranges(&written.table_key()),
        experiments: experiments.collect(),
    }
}

/// The slots of stopped groups go to a copy of the group that replaces them. The copy comes after the experiment's own
/// groups, where nothing is measured, and `X-Stage` still finds the stopped group. Filters of every release follow that.
fn experiment(written: &Experiment, service: &Service, slots: &SlotTables) -> ExperimentPlan {
    let plan = |group: &Group| GroupPlan {
        label: format!("{}={}", written.name, group.name),
        features: features::members(&group.features),
        version: service.version_of(written, group),
    };
    let (key, names) = (written.table_key(&service.name), written.group_names());
    let (mut ranges, mut replacing) = (slots.ranges(&key), None);
    let run = slots.run_key(&service.name, written);
    if let Some(decided) = slots.interventions.get(&run) {
        for range in &mut ranges {
            if let Some(group) = decided.replacement(range.arm as usize, &names) {
                (range.arm, replacing) = (names.len() as u32, written.groups.get(group));
            }
        }
    }
    ExperimentPlan {
        seed: Seed::new(Purpose::Arm, &written.salt),
        ranges,
        groups: written.groups.iter().chain(replacing).map(plan).collect(),
    }
}

#[cfg(test)]
mod tests;
