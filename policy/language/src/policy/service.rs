//! A service: its routes and versions, and how requests are distributed over the versions.

use std::collections::BTreeSet;

use ombre_plan::chain::Assignee;
use ombre_plan::color::Color;
use ombre_plan::plan::{SharedColorSource, VerificationPlan};
use ombre_plan::version::RequestedVersion;
use ombre_plan::vocabulary::{
    Caching, ColorSource, NewMajor, OnUnknown, SentHeaders, UnitSource, VersionSource,
};

use super::audience::{Audiences, KnownMatchers};
use super::binding;
use super::chain::Chain;
use super::color_assignment;
use super::degrade::Degrade;
use super::degrade_to;
use super::experiment::{Experiment, Group, Layer, check_features_size, layers};
use super::hints;
use super::life_cycle::LifeCycle;
use super::marks;
use super::mint::Mint;
use super::names::KnownNames;
use super::rollout::Rollout;
use super::route::Route;
use super::sources::{Headers, check_color, color_sources, version_sources};
use super::token::verification;
use super::version::{Version, check_lanes, find_version, versions};
use crate::raw::{Hint, Metadata, Minors, RampMode, RawExperiment, RawService};
use crate::report::{Field, Place};
use crate::source::Files;

/// Each layer costs two hashes for every request.
pub(crate) const MAX_LAYERS: usize = 16;

/// A validated service.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) place: Place,
    /// The service of which it is a member.
    pub(crate) front: Option<String>,
    pub(crate) life_cycle: LifeCycle,
    /// The clusters that `bind` lists; empty when its routes say which requests it takes.
    pub(crate) bind: Vec<String>,
    /// Set if Envoy's routes ask for API versions: by cluster, the one that routes to it are marked with.
    pub(crate) marks: Option<Vec<(String, RequestedVersion)>>,
    pub(crate) routes: Vec<Route>,
    /// For requests outside its routes.
    pub(crate) caching: Caching,
    pub(crate) versions: Vec<Version>,
    pub(crate) default: u8,
    pub(crate) detect: Vec<VersionSource>,
    pub(crate) minors: Minors,
    pub(crate) new_major: NewMajor,
    pub(crate) on_unknown: OnUnknown,
    pub(crate) colors: Vec<(String, u8)>,
    pub(crate) color_sources: Vec<ColorSource>,
    pub(crate) shared_color: Option<SharedColorSource>,
    pub(crate) assignments: Vec<(Assignee, String)>,
    pub(crate) chain: Chain,
    pub(crate) units: Vec<UnitSource>,
    /// The claim that comes before these, as `PAYLOAD.NAME`.
    pub(crate) unit_claim: Option<String>,
    pub(crate) mint: Mint,
    pub(crate) headers: Headers,
    /// With `slots`, it has one only while a build is the candidate.
    pub(crate) rollout: Option<Rollout>,
    /// The rollout of every build, if it has slots. `default` and the candidate's number stay, and the versions swap.
    pub(crate) slot_rollout: Option<Rollout>,
    /// Whether all its requests are followed without a release, because its stable build is new.
    pub(crate) is_monitored: bool,
    /// How the candidate is judged and moved; without it nothing moves by itself.
    pub(crate) degrade: Option<Degrade>,
    pub(crate) layers: Vec<Layer>,
    pub(crate) audiences: Audiences,
    pub(crate) verification: VerificationPlan,
    pub(crate) secret: Vec<Metadata>,
    /// The warnings that are silenced.
    pub(crate) allow: Vec<Hint>,
    /// Its features that do not work together, in sentences.
    pub(super) conflicts: Vec<String>,
}

/// The content of the files that a service names.
pub(crate) struct Included<'r> {
    pub(crate) experiments: Vec<(Field<'r>, RawExperiment)>,
    pub(crate) token: Option<String>,
    /// Reads the lists of its audiences.
    pub(crate) files: &'r dyn Files,
}

impl Service {
    /// Whether it has a version of this name.
    pub(crate) fn has_version(&self, name: &str) -> bool {
        self.versions.iter().any(|version| version.name == name)
    }

    /// Whether it has a route of this name.
    pub(crate) fn has_route(&self, name: &str) -> bool {
        self.routes.iter().any(|route| route.name == name)
    }

    /// The versions that a name stands for: itself, or those with such an API number, the default one first.
    pub(crate) fn versions_named(&self, name: &str) -> Vec<&str> {
        let number =
            RequestedVersion::parse_short(name.as_bytes()).filter(|_| !self.has_version(name));
        let is_named =
            |it: &&Version| it.name == name || number.is_some_and(|number| it.has_number(number));
        let mut found = Vec::from_iter((0..).zip(&self.versions).filter(|(_, it)| is_named(it)));
        found.sort_by_key(|(at, _)| *at != self.default);
        found.into_iter().map(|(_, it)| it.name.as_str()).collect()
    }

    /// Whether its routes only name parts of the requests that it gets in another way.
    pub(crate) const fn has_own_scope(&self) -> bool {
        !self.bind.is_empty() || self.front.is_some()
    }

    /// The clusters whose requests it takes, each once. None unless it is bound.
    pub(crate) fn bound_clusters(&self) -> BTreeSet<&str> {
        let is_taken = |it: &&Version| !it.member.as_ref().is_some_and(|member| member.is_bound);
        let versions = self
            .versions
            .iter()
            .filter(is_taken)
            .flat_map(Version::clusters);
        let versions = versions.filter(|_| !self.bind.is_empty());
        self.bind
            .iter()
            .chain(versions)
            .map(String::as_str)
            .collect()
    }

    /// The version with this number.
    pub(crate) fn version(&self, number: u8) -> Option<&Version> {
        self.versions.get(usize::from(number))
    }

    /// The experiments of all layers.
    pub(crate) fn experiments(&self) -> impl Iterator<Item = &Experiment> {
        self.layers.iter().flat_map(|layer| &layer.experiments)
    }

    /// The groups of all experiments, each with its label `experiment=group`.
    pub(crate) fn labelled_groups(&self) -> impl Iterator<Item = (String, &Group)> {
        self.experiments().flat_map(|experiment| {
            let groups = experiment.groups.iter();
            groups.map(|group| (format!("{}={}", experiment.name, group.name), group))
        })
    }

    /// The rollout that runs, or that the next build gets.
    pub(crate) fn planned_rollout(&self) -> Option<&Rollout> {
        self.rollout.as_ref().or(self.slot_rollout.as_ref())
    }

    /// The version that a failing candidate is rolled back to.
    pub(crate) fn stable(&self) -> Option<&Version> {
        let fallback = self.degrade.as_ref().and_then(|degrade| degrade.fallback);
        self.version(fallback.unwrap_or(self.default))
    }

    pub(crate) fn validate<'r>(
        at: &Field<'r>,
        raw: &RawService,
        included: &Included<'r>,
        known: &mut KnownNames,
        matchers: &mut KnownMatchers,
    ) -> Option<Self> {
        known.services.check_name(&at.key("name"), &raw.name);
        let routes_at = at.key("routes");
        let bind = binding::validate(at, raw);
        let routes = routes_at.items(&raw.routes);
        let routes = routes.filter_map(|(at, route)| Route::validate(&at, route, raw, known));
        let routes: Vec<Route> = routes.collect();
        let versions = versions(&at.key("versions"), &raw.versions, &routes);
        let default = find_version(&at.key("default"), &raw.versions, &raw.default);
        check_lanes(&at.key("versions"), raw);
        let rollout_at = at.key("rollout");
        let rollout = raw.rollout.as_ref();
        let rollout =
            rollout.and_then(|it| Rollout::validate(&rollout_at, it, &raw.versions, default));
        let degrade = raw.degrade.as_ref().map(|degrade| {
            let candidate = rollout.as_ref().map(|rollout| rollout.candidate);
            Degrade::validate(&at.key("degrade"), degrade, raw, candidate, default)
        });
        let ramp = raw.rollout.as_ref().and_then(|rollout| rollout.ramp);
        if ramp == Some(RampMode::Automatic) && degrade.is_none() {
            let at = rollout_at.key("ramp");
            at.error("needs `degrade`: without it nothing judges the candidate");
        }
        let has_deadline = rollout.as_ref().is_some_and(|it| it.within.is_some());
        if degrade.is_none() && has_deadline {
            rollout_at
                .key("within")
                .error("needs `degrade`: without it nothing judges the candidate");
        } else if has_deadline && ramp == Some(RampMode::Manual) {
            rollout_at
                .key("within")
                .error("has no effect with `ramp: manual`: remove one of the two");
        }
        let has_shadow = rollout.as_ref().is_some_and(|it| it.shadow.is_some());
        if has_shadow && degrade.is_none() {
            let at = rollout_at.key("steps");
            at.error("begin with a shadow, which needs `degrade`: without it nothing judges the candidate");
        }
        let experiments_at = at.key("experiments");
        let (unit_claim, units) = super::unit::of_service(&at.key("unit"), &raw.unit);
        let layers = layers(raw, &units, &included.experiments);
        let count = layers.len();
        if count > MAX_LAYERS {
            experiments_at.error(format!(
                "make {count} layers: a service has at most {MAX_LAYERS}"
            ));
        }
        check_features_size(&experiments_at, &layers);
        let token = included.token.as_deref();
        let verification = verification(&at.key("verification"), &raw.verification, token);
        let headers = Headers::validate(&at.key("headers"), raw);
        let experiments = layers.iter().flat_map(|layer| &layer.experiments);
        let mut groups = experiments.flat_map(|experiment| &experiment.groups);
        if headers.sent == SentHeaders::Routing && groups.any(|it| !it.features.is_empty()) {
            at.key("headers.send").error("`routing` sends no features, and an experiment has some: write `all`, or remove the features");
        }
        let color_sources = color_sources(&at.key("color_sources"), raw, &headers.color);
        let mut service = Self {
            name: raw.name.clone(),
            place: at.place.clone(),
            front: raw.front.clone(),
            life_cycle: LifeCycle::default(),
            bind,
            marks: None,
            routes,
            caching: raw.caching,
            versions,
            default: default?,
            detect: version_sources(&at.key("detect"), raw),
            minors: raw.minors,
            new_major: raw.new_major,
            on_unknown: raw.on_unknown,
            colors: colors(&at.key("colors"), raw),
            color_sources,
            shared_color: None,
            assignments: Vec::new(),
            chain: Chain::validate(&at.key("behind"), raw),
            units,
            unit_claim,
            mint: Mint::validate(&at.key("mint"), &raw.mint),
            headers,
            rollout,
            slot_rollout: None,
            is_monitored: false,
            degrade,
            layers,
            audiences: Audiences::default(),
            verification,
            secret: raw.secret.clone(),
            allow: raw.allow.clone(),
            conflicts: Vec::new(),
        };
        let (experiments, files) = (&included.experiments, included.files);
        service.audiences = Audiences::validate(at, raw, experiments, files, &service, matchers);
        service.assignments =
            color_assignment::validate(&at.key("assign_colors"), &raw.assign_colors, &service);
        service.life_cycle = LifeCycle::validate(at, raw, &service);
        service.marks = marks::validate(at, raw, &service);
        degrade_to::validate(&at.key("versions"), raw, &mut service);
        hints::check(at, raw, &service);
        service.conflicts = hints::conflicts(at, raw, &service);
        Some(service)
    }
}

fn colors(at: &Field<'_>, raw: &RawService) -> Vec<(String, u8)> {
    let pairs = raw.colors.iter().filter_map(|(color, name)| {
        let at = at.key(color);
        check_color(&at, color);
if color == Color::DEFAULT.as_str() {
            at.error(format!("requests without a color count as `{color}`: this entry would exclude all of them from the rollout and the experiments' versions; remove it"));
        }
        Some((color.clone(), find_version(&at, &raw.versions, name)?))
    });
    pairs.collect()
}
