//! Releases and breakers as they are now.
#![expect(
    missing_docs,
    reason = "a comment on a field is part of the OpenAPI document"
)]

use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::breaker::{Circuit, CircuitState};
use ombre_release::duration::Moment;
use ombre_release::machine::{BuildRecord, PendingEdit, PhaseName, WriteOwner};
use ombre_release::samples::Sum;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::findings::{DetailView, GuardrailView, HoldView, TriggerView};
use crate::messages::Running;
use crate::ramp::RampView;
use crate::records::Backlog;
use crate::schemas;
use crate::sources::SourceStatus;
use crate::stages::Stages;
use crate::whole::Whole;

/// All releases.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ReleaseSnapshot)]
pub struct ReleaseList {
    /// Whether the loop has begun. Before that, a service without a release may have one.
    pub has_begun: bool,
    /// The releases, by service.
    pub services: Vec<ReleaseView>,
    /// The breakers of all clusters.
    pub clusters: Vec<BreakerView>,
    /// Where the counters come from.
    pub sources: Vec<SourceStatus>,
    /// The Envoys that serve and whose counters are not read: while there are any, no release takes a step by itself.
    pub unseen: Vec<String>,
}

/// One release.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceView)]
pub struct ReleaseView {
    /// The service.
    pub service: String,
    /// The version that is being released.
    pub candidate: String,
    /// Its build, if the policy names one.
    pub build_id: Option<String>,
    /// The version that takes over when it fails.
    pub stable: String,
    /// Where it stands.
    #[schema(value_type = schemas::PhaseName)]
    pub phase: PhaseName,
    /// The candidate's share of the traffic that asks for no version, in percent.
    #[schema(value_type = f64)]
    pub share: Share,
    /// Which version takes the writes of that share.
    #[schema(value_type = schemas::WriteOwner)]
    pub writes: WriteOwner,
    /// When its phase or share changed last, in Unix milliseconds.
    #[schema(value_type = u64)]
    pub since: Moment,
    /// What happened then, and why.
    pub why: String,
    /// What a person should do. Empty while it goes on by itself.
    pub needs_person: Vec<String>,
    /// How many of the Envoys that serve run its newest decision.
    pub envoys: Running,
    /// What holds it.
    pub held_by: Vec<String>,
    /// The same, with what each means and what ends it.
    pub holds: Vec<HoldView>,
    /// What happens next, and what it waits for.
    pub next: String,
    /// What ombre does with it without a person.
    pub by_itself: String,
    /// Whether its policy has `degrade`, so that the candidate is judged.
    pub guarded: bool,
    /// Its release group.
    pub group: Option<String>,
    /// `open` while any Envoy skips the candidate, else `closed`. `null` without a local breaker.
    #[schema(value_type = Option<String>)]
    pub local_breaker: Option<Circuit>,
    /// An edit of the policy's weight that is not followed.
    #[schema(value_type = Option<Object>)]
    pub pending_edit: Option<PendingEdit>,
    /// The Envoys that have yet to confirm a freeze or its end, or a step of the ramp that waits for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub unconfirmed: Vec<String>,
    /// The last judgement: windows, values of the triggers, assessment.
    #[schema(value_type = Option<Object>)]
    pub judgement: Option<Whole<JudgedWindow>>,
    /// How far each trigger is from a fail-back.
    pub triggers: Vec<TriggerView>,
    /// What its guardrails measure.
    pub guardrails: Vec<GuardrailView>,
    /// Everything that is stored of it.
    #[schema(value_type = Object)]
    pub state: Whole<ReleaseProgress>,
}

/// One release in full.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ServiceDetail {
    #[serde(flatten)]
    pub release: ReleaseView,
    /// Both latencies, failures by kind and by route, and the users who are set aside.
    pub details: Vec<DetailView>,
    pub sync_log: Backlog,
    /// The service's rules, and the limits of its rollout and experiments, in sentences.
    pub audiences: Vec<String>,
    /// The ramp that the active policy plans. `null` when the policy has just lost its `rollout`.
    pub ramp: Option<RampView>,
    /// The stages of its build.
    #[serde(default)]
    pub stages: Stages,
    /// Whether the policy configures a sync log.
    #[serde(default)]
    pub has_sync_log: bool,
}

/// A release after a command.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CommandResponse {
    /// What the command did.
    pub done: String,
    /// Whether the phase or the share changed.
    pub moved: bool,
    #[serde(flatten)]
    pub release: ReleaseView,
}

/// The breaker of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BreakerView {
    /// Name, failure rate in parts per million over the last 10 s, and whether it is half open.
    #[serde(flatten)]
    #[schema(value_type = schemas::CircuitState)]
    pub breaker: CircuitState,
    /// Whether traffic may be moved to the cluster.
    #[schema(value_type = schemas::Circuit)]
    pub state: Circuit,
    /// The configuration that began it.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// The requests of the last minute. `null` as long as they are not known for a minute.
    pub requests: Option<u64>,
    /// Since when there has been no request, in Unix milliseconds. `null` when that is not known.
    #[schema(value_type = Option<u64>)]
    pub idle_since: Option<Moment>,
}

/// The breakers of all clusters that serve a version.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterList {
    pub clusters: Vec<BreakerView>,
}

/// The fields of a judgement that clients may rely on. The others change between releases.
#[derive(Clone, Debug, Deserialize)]
pub struct JudgedWindow {
    pub route: Option<String>,
    pub span: String,
    pub candidate: Sum,
    pub stable: Sum,
    #[serde(default)]
    pub findings: Vec<IgnoredAny>,
}

/// The same for the stored state of a release.
#[derive(Clone, Debug, Deserialize)]
pub struct ReleaseProgress {
    pub phase: PhaseProgress,
    /// Whether it has not begun.
    #[serde(default)]
    pub waits: bool,
    #[serde(default)]
    pub promoted: bool,
    pub serial: Option<u64>,
    pub shared_fault: Option<Moment>,
    #[serde(default)]
    pub record: Box<BuildRecord>,
}

/// The same for its phase.
#[derive(Clone, Debug, Deserialize)]
pub struct PhaseProgress {
    /// The percentage of requests of which the candidate gets a copy.
    #[serde(default)]
    pub shadow: f64,
}
