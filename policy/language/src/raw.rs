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
mod listener;
mod mint;
mod number;
mod percent;
mod rollout;
mod scalar_or_map;
mod sources;
mod verification;
mod vocabulary;

use std::collections::BTreeMap;

use ombre_plan::vocabulary::{Caching, NewMajor, OnUnknown, SentHeaders, UnitSource};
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
pub(crate) use disable::RawRemarks;
pub use error_rule::RawErrorRule;
pub use experiment::{Feature, OnLogin, RawExperiment, RawExperimentSource, RawGroup};
pub use gate::{GateAfter, GateBefore, RawGate};
pub use goal::{Better, GoalValue, OnHarm, RawGoal};
pub use guardrail::RawGuardrail;
pub use listener::{DownstreamTls, Nodes, RawListener};
pub use mint::{MintFor, RawMint, RawSecure, SameSite};
pub use percent::Percent;
pub use rollout::{OnNoTraffic, RampMode, RawRollout, RawStep, RawWaitingStep, StepWait};
pub use sources::{
    NamedColorSource, NamedVersionSource, RawColorSource, RawMediaTypes, RawVersionSource,
};
pub use verification::{RawToken, RawVerification, Secret};
use vocabulary::{CachingWord, NewMajorWord, OnUnknownWord, SentHeadersWord, UnitSourceWord};
pub use vocabulary::{Hint, Metadata, Minors, OnNoHosts};

/// A policy file of ombre.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawPolicy {
    /// The format of the file: `ombre/v1`.
    #[serde(rename = "apiVersion")]
    #[schemars(extend("const" = "ombre/v1"))]
    pub api_version: String,
    /// The services to release. Required unless the file has only `clusters` or `listeners`.
    pub services: Option<Vec<RawService>>,
    /// The clusters of Envoys that get their configuration by xDS.
    #[serde(default)]
    pub clusters: Vec<RawCluster>,
    /// The listeners of Envoys that get their configuration by xDS.
    #[serde(default)]
    pub listeners: Vec<RawListener>,
    /// Requests with this token get a trace of their decision in the response.
    #[serde(default)]
    pub debug: Option<RawToken>,
}

/// A service: its routes and versions, and how requests are distributed over the versions.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawService {
    /// The name, unique over all policy files.
    pub name: String,
    /// The Envoy clusters that routes name for this service. It then takes every request whose route in Envoy leads to
    /// one of them, or to the cluster of one of its versions.
    pub bind: Option<Vec<String>>,
    /// The requests that belong to the service. With `bind` they are optional, and only name parts of it.
    #[serde(default)]
    pub routes: Vec<RawRoute>,
    /// The versions that serve them, 1 to 64.
    pub versions: Vec<RawVersion>,
    /// The version for requests that nothing else decides.
    pub default: String,
    /// Where a request may ask for a version, in this order. Default: accept, path, header, query.
    pub detect: Option<Vec<RawVersionSource>>,
    /// Which version serves a request for a minor that is not there. Default: `compatible`, the next one of its major.
    #[serde(default)]
    pub minors: Minors,
    /// Which requests for a major reach the candidate, when no other version has that major. Default: `on_request`, all of them.
    #[serde(default)]
    #[schemars(with = "NewMajorWord")]
    pub new_major: NewMajor,
    /// What happens to a request for a version that nothing serves. Default: `default`.
    #[serde(default)]
    #[schemars(with = "OnUnknownWord")]
    pub on_unknown: OnUnknown,
    /// Colors, each with the version that serves it.
    #[serde(default)]
    pub colors: BTreeMap<String, String>,
    /// Where a request may carry its color, in this order. Default: header, baggage, cookie, query.
    pub color_sources: Option<Vec<RawColorSource>>,
    /// What experiments and the rollout bucket. The first source with a value counts. Default: `mint`.
    #[serde(default)]
    #[schemars(with = "Vec<UnitSourceWord>")]
    pub unit: Vec<UnitSource>,
    /// The cookie of minted units.
    #[serde(default)]
    pub mint: RawMint,
    /// Named conditions on requests, for rules, the rollout and experiments.
    #[serde(default)]
    pub audiences: BTreeMap<String, RawAudience>,
    /// Rules that put an audience on a version, or keep it from one.
    #[serde(default)]
    pub rules: Vec<RawRule>,
    /// The release of a candidate.
    pub rollout: Option<RawRollout>,
    /// One experiment.
    pub experiment: Option<RawExperimentSource>,
    /// Several experiments.
    #[serde(default)]
    pub experiments: Vec<RawExperimentSource>,
    /// How the candidate is judged and moved. Without this block ombre never moves traffic automatically.
    pub degrade: Option<RawDegrade>,
    /// With `degrade`: each Envoy serves the stable version during an outage of the candidate, even without the controller.
    #[serde(default)]
    pub local_breaker: bool,
    /// Whether a request may choose its version by `X-Stage`, also a degraded one. Default: `off`.
    #[serde(default)]
    pub verification: RawVerification,
    /// Metadata of versions that upstreams do not get.
    #[serde(default)]
    pub secret: Vec<Metadata>,
    /// The names of headers that upstreams get.
    #[serde(default)]
    pub headers: RawHeaders,
    /// How caches are kept from mixing versions while users get different ones. Default: `vary`.
    #[serde(default)]
    #[schemars(with = "CachingWord")]
    pub caching: Caching,
    /// Warnings that `ombre validate` leaves out for this service.
    #[serde(default)]
    pub allow: Vec<Hint>,
}

/// A route: requests that belong to a service. The most specific route wins.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRoute {
    /// The name, unique over all policy files.
    pub name: String,
    /// Host names without a port, like `shop.example.com` or `*.example.com`. Default: any.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Methods, like `GET` or `PROPFIND`. Default: any.
    #[serde(default)]
    pub methods: Vec<String>,
    /// The path, like `/api/{version}/orders/{id:[0-9]+}` or `/static/{*rest}`.
    pub path: String,
    /// The path that the upstream gets, like `/orders/{id}` or `/next{path}`. Default: the request's path.
    pub rewrite: Option<String>,
    /// Which requests may change data: `always`, `never`, or a list of methods. Default: those whose method is not safe.
    pub writes: Option<RawWrites>,
    /// How caches are kept from mixing versions. Default: as the service says.
    #[schemars(with = "Option<CachingWord>")]
    pub caching: Option<Caching>,
    /// Whether the candidate is also judged by the requests of this route alone. Default: `false`.
    #[serde(default)]
    pub critical: bool,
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
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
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
pub struct RawVersion {
    /// The name, like `v2`, `1.4.2` or `blue`.
    pub name: String,
    /// The API number by which requests ask for it, like `v2` or `v2.3`, or `none`. Default: the name, if it is such a number.
    pub api: Option<String>,
    /// The Envoy cluster that serves it.
    pub cluster: String,
    /// The stage, sent as `x-ombre-stage`.
    pub stage: Option<String>,
    /// The build, sent as `x-ombre-build-id`. Another build is another candidate.
    pub build_id: Option<String>,
    /// The path that this version gets. It replaces the route's `rewrite`.
    pub rewrite: Option<String>,
    /// What its requests get while its cluster has no host. Default: `fail`.
    #[serde(default)]
    pub on_no_hosts: OnNoHosts,
}
