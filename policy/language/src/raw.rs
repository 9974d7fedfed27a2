//! Policy and experiment files, field by field. Parsing checks only names and types of fields, [`crate::policy`]
//! everything else. The comments are part of the JSON Schema, which editors show.

mod audience;
mod calendar;
mod cluster;
mod degrade;
mod disable;
mod error_rule;
mod experiment;
mod fraction;
mod gate;
mod goal;
mod guardrail;
mod json_mode;
mod life_cycle;
mod listener;
mod mint;
mod number;
mod percent;
mod rollout;
mod scalar_or_map;
mod sources;
mod unit;
mod verification;
mod vocabulary;

use std::collections::BTreeMap;

use ombre_plan::vocabulary::{Caching, NewMajor, OnUnknown, SentHeaders};
use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::Deserialize;

pub use audience::{RawAudience, RawCondition, RawRule, RawValues};
pub use calendar::{RawBlackout, RawWindow};
pub use cluster::{
    Health, RawCircuitBreakers, RawCluster, RawEndpoint, RawFullEndpoint, RawHealthCheck,
    RawOutlierDetection, RawOutlierLimits, RawProbe, RawUpstreamTls,
};
pub use degrade::{
    RawDegrade, RawDrain, RawDrift, RawEvidence, RawFailBack, RawGuards, RawOutage, RawRelative,
    RawRescue, RawScore, RawScorePart, RawSustained, RawSyncLog, RawVerify,
};
pub(crate) use disable::Disabled;
pub use error_rule::RawErrorRule;
pub use experiment::{Feature, OnLogin, RawExperiment, RawExperimentSource, RawGroup};
pub use gate::{GateAfter, GateBefore, RawGate};
pub use goal::{Better, GoalValue, OnHarm, RawGoal};
pub use guardrail::RawGuardrail;
pub(crate) use json_mode::JsonMode;
pub(crate) use life_cycle::{RawDeprecation, RawMigration};
pub use listener::{AccessLog, DownstreamTls, Nodes, RawListener};
pub use mint::{MintFor, RawMint, RawSecure, SameSite};
pub use percent::Percent;
pub use rollout::{OnNoTraffic, RampMode, RawRollout, RawStep, RawWaitingStep, StepWait};
pub use sources::{
    NamedColorSource, NamedVersionSource, RawColorSource, RawMediaTypes, RawVersionSource,
};
pub(crate) use unit::{RawUnit, UnitClaim};
pub use verification::{RawToken, RawVerification, Secret};
use vocabulary::{CachingWord, NewMajorWord, OnUnknownWord, SentHeadersWord};
pub use vocabulary::{Hint, Metadata, Minors, OnNoHosts};

/// A policy file of ombre.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawPolicy {
    /// The format of the file: `ombre/v1`.
    #[serde(rename = "apiVersion")]
    #[schemars(extend("const" = "ombre/v1"))]
    pub(crate) api_version: String,
    /// The services to release. Required unless the file has only `clusters` or `listeners`.
    pub services: Option<Vec<RawService>>,
    /// The clusters of Envoys that get their configuration by xDS.
    #[serde(default)]
    pub(crate) clusters: Vec<RawCluster>,
    /// The listeners of Envoys that get their configuration by xDS.
    #[serde(default)]
    pub(crate) listeners: Vec<RawListener>,
    /// Requests with this token get a trace of their decision in the response.
    #[serde(default)]
    pub(crate) debug: Option<RawToken>,
}

/// A service: its routes and versions, and how requests are distributed over the versions.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawService {
    /// The name, unique over all policy files.
    pub(crate) name: String,
    /// The Envoy clusters that routes name for this service. It then takes every request whose route in Envoy leads to
    /// one of them, or to the cluster of one of its versions.
    pub bind: Option<Vec<String>>,
    /// Lets Envoy's routes ask for an API version, by `ombre: { api: v2 }` in their metadata. Each entry has a cluster of
    /// `bind`, and the API number with which `ombre init` marks the routes to it.
    pub(crate) marks: Option<BTreeMap<String, String>>,
    /// The requests that belong to the service. With `bind` they are optional, and only name parts of it.
    #[serde(default)]
    pub routes: Vec<RawRoute>,
    /// The versions that serve them, 1 to 64.
    pub(crate) versions: Vec<RawVersion>,
    /// The version for requests that nothing else decides.
    pub(crate) default: String,
    /// Another default for a share of the users, such as the next API version.
    pub(crate) migrate: Option<RawMigration>,
    /// API numbers such as `v1`, whose responses tell their clients to move on.
    #[serde(default)]
    pub(crate) deprecated: BTreeMap<String, RawDeprecation>,
    /// API numbers such as `v1`, whose requests get 410.
    #[serde(default)]
    pub(crate) retired: Vec<String>,
    /// Whether a version that takes over another one's request gets its own number in the path's `{version}` segment.
    #[serde(default)]
    pub(crate) rewrite_version: bool,
    /// Where a request may ask for a version, in this order. Default: accept, path, header, query.
    pub(crate) detect: Option<Vec<RawVersionSource>>,
    /// Which version serves a request for a minor that is not there. Default: `compatible`, the next one of its major.
    #[serde(default)]
    pub(crate) minors: Minors,
    /// Which requests for a major reach the candidate, when no other version has that major. Default: `on_request`, all of them.
    #[serde(default)]
    #[schemars(with = "NewMajorWord")]
    pub(crate) new_major: NewMajor,
    /// What happens to a request for a version that nothing serves. Default: `default`.
    #[serde(default)]
    #[schemars(with = "OnUnknownWord")]
    pub(crate) on_unknown: OnUnknown,
    /// Colors, each with the version that serves it.
    #[serde(default)]
    pub(crate) colors: BTreeMap<String, String>,
    /// Where a request may carry its color, in this order. Default: header, baggage, cookie, query.
    pub(crate) color_sources: Option<Vec<RawColorSource>>,
    /// Colors for requests without one that the call chain maps. The first matching entry applies.
    #[serde(default)]
    pub(crate) assign_colors: Vec<RawColorAssignment>,
    /// The services that call this one. It then buckets their users, and gets their features. Applications must forward
    /// the `baggage` header.
    #[serde(default)]
    pub(crate) behind: Vec<String>,
    /// What experiments and the rollout bucket. The first source with a value counts. Default: `mint`.
    #[serde(default)]
    pub(crate) unit: Vec<RawUnit>,
    /// The cookie of minted units.
    #[serde(default)]
    pub(crate) mint: RawMint,
    /// Named conditions on requests, for rules, the rollout and experiments.
    #[serde(default)]
    pub(crate) audiences: BTreeMap<String, RawAudience>,
    /// Rules that put an audience on a version, or keep it from one.
    #[serde(default)]
    pub(crate) rules: Vec<RawRule>,
    /// The release of a candidate.
    pub rollout: Option<RawRollout>,
    /// One experiment.
    pub(crate) experiment: Option<RawExperimentSource>,
    /// Several experiments.
    #[serde(default)]
    pub(crate) experiments: Vec<RawExperimentSource>,
    /// How the candidate is judged and moved. Without this block ombre never moves traffic automatically.
    pub degrade: Option<RawDegrade>,
    /// With `degrade`: each Envoy serves the stable version during an outage of the candidate, even without the controller.
    #[serde(default)]
    pub(crate) local_breaker: bool,
    /// Whether a request may choose its version by `X-Stage`, also a degraded one. Default: `off`.
    #[serde(default)]
    pub verification: RawVerification,
    /// Metadata of versions that upstreams do not get.
    #[serde(default)]
    pub(crate) secret: Vec<Metadata>,
    /// The names of headers that upstreams get.
    #[serde(default)]
    pub(crate) headers: RawHeaders,
    /// How caches are kept from mixing versions while users get different ones. Default: `vary`.
    #[serde(default)]
    #[schemars(with = "CachingWord")]
    pub(crate) caching: Caching,
    /// Warnings that `ombre validate` leaves out for this service.
    #[serde(default)]
    pub(crate) allow: Vec<Hint>,
    /// The service that names this one as a `member`.
    #[serde(skip)]
    pub(crate) front: Option<String>,
    /// Whether its version there has `degrade_to`.
    #[serde(skip)]
    pub(crate) fails_over: bool,
}

/// A color for the requests of an audience, or of an experiment group.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawColorAssignment {
    /// The color.
    pub(crate) color: String,
    /// The audience that gets it.
    pub(crate) audience: Option<RawAudience>,
    /// The group that gets it, as `EXPERIMENT=GROUP`. Such a color never selects a slot or a candidate.
    pub(crate) group: Option<String>,
}

/// A route: requests that belong to a service. The most specific route wins.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRoute {
    /// The name, unique over all policy files.
    pub(crate) name: String,
    /// Host names without a port, like `shop.example.com` or `*.example.com`. Default: any.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Methods, like `GET` or `PROPFIND`. Default: any.
    #[serde(default)]
    pub methods: Vec<String>,
    /// The path, like `/api/{version}/orders/{id:[0-9]+}` or `/static/{*rest}`.
    pub(crate) path: String,
    /// The API number that its requests ask for, like `v2`, whatever `detect` finds in them.
    pub(crate) api: Option<String>,
    /// The path that the upstream gets, like `/orders/{id}` or `/next{path}`. Default: the request's path.
    pub(crate) rewrite: Option<String>,
    /// Which requests may change data: `always`, `never`, or a list of methods. Default: those whose method is not safe.
    pub writes: Option<RawWrites>,
    /// How caches are kept from mixing versions. Default: as the service says.
    #[schemars(with = "Option<CachingWord>")]
    pub(crate) caching: Option<Caching>,
    /// Whether the candidate is also judged by the requests of this route alone. Default: `false`.
    #[serde(default)]
    pub(crate) critical: bool,
    /// The longest time for an answer, on listeners that ombre serves over xDS; `0s` for no limit. Default: the listener's.
    pub(crate) timeout: Option<Millis>,
}

/// Which requests may change data.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected `always`, `never`, or a list of methods"
)]
pub enum RawWrites {
    /// All, or none.
    All(WritesWord),
    /// Those with one of these methods.
    Methods(Vec<String>),
}

/// Whether all requests may change data, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WritesWord {
    /// All.
    Always,
    /// None.
    Never,
}

/// The names of headers that upstreams get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawHeaders {
    /// Which headers requests get: `all`, or only those for `routing`, which costs less. Default: `all`.
    #[serde(default)]
    #[schemars(with = "SentHeadersWord")]
    pub send: SentHeaders,
    /// The number of the version that serves the request. Default: `x-ombre-version`.
    pub version: Option<String>,
    /// Its stage. Default: `x-ombre-stage`.
    pub stage: Option<String>,
    /// Its build. Default: `x-ombre-build-id`.
    pub build_id: Option<String>,
    /// The color of the request. Default: `x-envoy-traffic-color`.
    pub color: Option<String>,
    /// The features of its groups. Default: `x-ombre-features`.
    pub features: Option<String>,
}

/// A version of a service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("oneOf" = [{ "required": ["cluster"] }, { "required": ["member"] }]))]
pub(crate) struct RawVersion {
    /// The name, like `v2`, `1.4.2` or `blue`.
    pub(crate) name: String,
    /// The API number by which requests ask for it, like `v2` or `v2.3`, or `none`. Default: the name, if it is such a number.
    pub(crate) api: Option<String>,
    /// The Envoy cluster that serves it.
    pub(crate) cluster: Option<String>,
    /// Instead of `cluster`: the service in this file that has its builds, slots and pipeline.
    pub(crate) member: Option<String>,
    /// The stage, sent as `x-ombre-stage`.
    pub(crate) stage: Option<String>,
    /// The build, sent as `x-ombre-build-id`. Another build is another candidate.
    pub(crate) build_id: Option<String>,
    /// The path that this version gets. It replaces the route's `rewrite`.
    pub(crate) rewrite: Option<String>,
    /// What its requests get while its cluster has no host. Default: `fail`.
    #[serde(default)]
    pub(crate) on_no_hosts: OnNoHosts,
    /// The version that this one fails over to: `stable`, or the name of another one. It must be able to answer this one's
    /// requests, writes included. Needs `degrade`. Default: ombre only alerts.
    pub(crate) degrade_to: Option<String>,
}
