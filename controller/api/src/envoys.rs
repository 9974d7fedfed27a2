//! The Envoys, and what each one runs.
#![expect(
    missing_docs,
    reason = "a comment on a field is part of the OpenAPI document"
)]

use std::fmt;

use ombre_plan::document::{FORMAT, Revision};
use ombre_plan::filter_kind::FilterKind;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::xds::XdsStatus;

/// All known Envoys.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct EnvoyList {
    pub envoys: Vec<EnvoyView>,
}

/// One Envoy, and what it does.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EnvoyView {
    /// As it reports itself.
    #[serde(flatten)]
    pub envoy: ReportedEnvoy,
    /// What it does with the traffic, compared with what was decided last.
    pub runs: String,
    /// Since when it has not run the newest decisions. `null` when it does.
    pub behind_since: Option<String>,
    /// Whether its statistics are read.
    pub has_statistics: bool,
}

/// One Envoy.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Envoy)]
pub struct ReportedEnvoy {
    /// Its identity.
    #[serde(flatten)]
    pub id: EnvoyId,
    /// Whether freezes and quorums wait for it.
    pub presence: Presence,
    /// Whether it runs newer decisions than this controller has published, and so ignores what it publishes.
    pub ahead: bool,
    /// What its filter can read. One of another release gets no policy: it needs the `ombre.wasm` of this one.
    pub reads: Readable,
    /// Its filter: `wasm` or `module`. `null` until it has connected.
    #[schema(value_type = Option<String>)]
    pub filter: Option<FilterKind>,
    /// The release of its filter, such as `0.8.0`, or `earlier` for one before 0.7.0. `null` over xDS.
    pub release: Option<String>,
    /// The number of its workers that have a plan.
    pub workers: Option<u32>,
    /// The documents that its filter has received.
    pub received: Revisions,
    /// The documents that all of its workers run.
    pub applied: Revisions,
    /// Since when they run this policy.
    pub applied_since: String,
    /// The switches that are compiled in or set in its environment.
    pub switches: Option<String>,
    /// The number of documents that it rejected.
    pub rejected: Option<u64>,
    /// What a filter entry says of itself.
    #[serde(flatten)]
    pub entry: EntryReport,
    /// When its process connected first.
    pub first_seen: String,
    /// Now, while it has a poll or a stream; else when it had one last.
    pub last_seen: String,
    /// Whether it closed its connections and has not come back.
    pub left: bool,
    /// Whether an Envoy with the same `node.id` has taken its place, as after a restart.
    pub replaced: bool,
    /// The instance of the process that it has hot-restarted.
    pub predecessor: Option<String>,
    /// Its xDS streams, if it is served over xDS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub xds: Option<XdsStatus>,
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

/// The revision of each document, if known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Revisions {
    /// The policy's revision.
    #[schema(value_type = Option<u64>)]
    pub policy: Option<Revision>,
    /// The decisions' revision.
    #[schema(value_type = Option<u64>)]
    pub decisions: Option<Revision>,
}

/// Identifies an Envoy. Several may have the same `node.id`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct EnvoyId {
    /// Its `node.id`.
    pub name: String,
    /// The number that its process has drawn, as its polls say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
}

/// What the polls of an Envoy say of its filter entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EntryReport {
    /// Whether cluster specifiers or a mesh's routes follow its decisions. They do not over xDS.
    pub routes_by_match: bool,
    /// The number of its workers whose filter has crashed. Their requests take the original routes.
    pub crashed_workers: u32,
    /// The clusters of those routes, while a worker has crashed. `null` when they are not known.
    pub bypass_clusters: Option<Vec<String>>,
}

/// What a filter can read of what is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Readable {
    /// Policies and decisions.
    All,
    /// Neither. It has another document format, and goes on with what it has.
    Nothing,
}

impl EnvoyId {
    /// An identity without an instance. It sorts before all others of that name.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            instance: None,
        }
    }
}

impl fmt::Display for EnvoyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.instance {
            Some(instance) => write!(f, "{} ({instance})", self.name),
            None => f.write_str(&self.name),
        }
    }
}

impl Readable {
    /// By the format that a filter has stated.
    pub const fn of(format: Option<u8>) -> Self {
        match format {
            Some(FORMAT) | None => Self::All,
            Some(_) => Self::Nothing,
        }
    }
}
