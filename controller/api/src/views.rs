//! The large responses, as far as clients read them. Unknown fields are ignored, so a client works with later controllers.
#![expect(missing_docs, reason = "`/v1/openapi.json` describes the fields")]

use std::ops::Deref;

use ombre_language::problem::Problem;
use ombre_plan::share::Share;
use ombre_release::breaker::Circuit;
use ombre_release::duration::Moment;
use ombre_release::machine::PhaseName;
use ombre_release::samples::Sum;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::messages::{Attention, Controller, PolicyStatus, Running};
use crate::records::Backlog;

/// A typed view together with the whole object. It serializes as it was received.
#[derive(Debug)]
pub struct Whole<T> {
    pub view: T,
    pub json: Map<String, Value>,
}

/// `GET /v1/status`.
#[derive(Debug, Deserialize)]
pub struct Status {
    pub version: String,
    pub started_at: String,
    pub uptime_seconds: u64,
    pub needs_person: Vec<Attention>,
    pub policy: Option<PolicyStatus>,
    pub envoys: Vec<Whole<Envoy>>,
    #[serde(default)]
    pub controllers: Vec<Controller>,
    #[serde(default)]
    pub notes: Vec<Problem>,
}

/// `GET /v1/services`.
#[derive(Debug, Deserialize)]
pub struct Services {
    pub has_begun: bool,
    pub services: Vec<Release>,
    pub clusters: Vec<Breaker>,
}

/// `GET /v1/services/{service}`.
#[derive(Debug, Deserialize)]
pub struct Release {
    pub service: String,
    pub candidate: String,
    pub stable: String,
    pub phase: PhaseName,
    #[serde(default)]
    pub share: Share,
    pub writes: String,
    pub since: Moment,
    pub why: String,
    pub next: String,
    pub by_itself: String,
    pub guarded: bool,
    pub group: Option<String>,
    pub local_breaker: Option<Circuit>,
    pub envoys: Running,
    pub holds: Vec<Line>,
    pub triggers: Vec<Line>,
    pub guardrails: Vec<Line>,
    #[serde(default)]
    pub details: Vec<Line>,
    #[serde(default)]
    pub unconfirmed: Vec<String>,
    pub judgement: Option<Judgement>,
    pub sync_log: Option<Backlog>,
    pub state: Option<State>,
}

/// The stored state of a release.
#[derive(Debug, Deserialize)]
pub struct State {
    pub phase: PhaseState,
}

/// The data of its phase.
#[derive(Debug, Deserialize)]
pub struct PhaseState {
    /// The percentage of requests of which the candidate gets a copy.
    #[serde(default)]
    pub shadow: f64,
}

/// A hold, a trigger, a guardrail or a detail of the evidence, with its sentence.
#[derive(Debug, Deserialize)]
pub struct Line {
    #[serde(alias = "by", alias = "trigger", alias = "topic")]
    pub name: String,
    pub text: String,
}

/// The last judgement. The values of the triggers are shown as they come.
#[derive(Debug, Deserialize)]
pub struct Judgement {
    pub route: Option<String>,
    pub span: String,
    pub candidate: Sum,
    pub stable: Sum,
    #[serde(flatten)]
    pub internals: Map<String, Value>,
}

/// The breaker of a cluster.
#[derive(Debug, Deserialize)]
pub struct Breaker {
    pub cluster_name: String,
    pub state: Circuit,
}

/// `POST /v1/services/{service}/commands`.
#[derive(Debug, Deserialize)]
pub struct CommandOutcome {
    pub service: String,
    pub done: String,
    pub next: String,
    /// Whether the phase or the share changed.
    #[serde(default)]
    pub moved: bool,
    pub envoys: Option<Running>,
}

/// `GET /v1/envoys`.
#[derive(Debug, Deserialize)]
pub struct Envoys {
    pub envoys: Vec<Envoy>,
}

/// One Envoy. Times are in RFC 3339.
#[derive(Debug, Deserialize)]
pub struct Envoy {
    pub name: String,
    pub instance: Option<String>,
    pub presence: Presence,
    pub last_seen: String,
    pub behind_since: Option<String>,
    pub has_statistics: bool,
    pub runs: String,
    pub applied: Applied,
    pub reads: String,
    pub workers: Option<u32>,
    pub rejected: Option<u64>,
    pub filter: Option<String>,
    pub release: Option<String>,
    pub xds: Option<Xds>,
}

/// Whether freezes and quorums wait for an Envoy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Presence {
    /// Yes: it is connected, or was so until a moment ago.
    Serving,
    /// No: it has never confirmed a document since it came.
    Unconfirmed,
    /// It disappeared without closing its connections. Only freezes that began before wait for it.
    Silent,
    /// No: it closed its connections and has not come back, or its process was replaced.
    Left,
}

/// The revisions that an Envoy runs.
#[derive(Debug, Deserialize)]
pub struct Applied {
    pub policy: Option<u64>,
    pub decisions: Option<u64>,
}

/// The xDS streams of an Envoy.
#[derive(Debug, Deserialize)]
pub struct Xds {
    pub streams: Vec<Stream>,
}

/// One xDS stream.
#[derive(Debug, Deserialize)]
pub struct Stream {
    pub stage: String,
}

/// A page of `GET /v1/history` or `GET /v1/audit`.
#[derive(Debug, Deserialize)]
pub struct Page<T> {
    pub entries: Vec<T>,
}

/// `POST /v1/explain` and `POST /v1/policy/preview`.
#[derive(Debug, Deserialize)]
pub struct Described<T> {
    pub text: String,
    #[serde(alias = "explanation", alias = "preview")]
    pub subject: T,
}

/// What policy files would change.
#[derive(Debug, Deserialize)]
pub struct Preview {
    pub changes: bool,
}

impl<T> Deref for Whole<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.view
    }
}

impl<T> Serialize for Whole<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Whole<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Map::deserialize(deserializer)?;
        let view = T::deserialize(&json).map_err(D::Error::custom)?;
        Ok(Self { view, json })
    }
}
