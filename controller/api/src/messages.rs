//! Requests and responses that the controller and its clients share as they are.

use ombre_language::problem::Problem;
use ombre_plan::document::Revision;
use ombre_plan::protection::RescuePair;
use ombre_plan::share::Share;
use ombre_release::machine::{Command, PhaseName};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::experiments::Experiment;
use crate::records::OverrideEntry;
use crate::schemas;
use crate::slots::SlotsView;

/// A command to a release.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    /// What to do: `"promote"`, `"pause"`, `{"unguard": "1h"}`, `"resume"`, `{"rollback": {"force": false}}`,
    /// `{"set_weight": 0.5}`, `"follow_policy"`, `"unlock"`.
    #[schema(value_type = schemas::Command)]
    pub command: Command,
    /// The person who gives the command, when that is another one than the principal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The reason.
    pub reason: String,
    /// The phase in which the release must be. In another one the answer is 409.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schemas::PhaseName>)]
    pub if_phase: Option<PhaseName>,
    /// The candidate's share in percent that the release must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub if_weight: Option<Share>,
    /// With `set_weight`: give users to a build that has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// With `"approve"`: open this gate by hand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<String>,
    /// Any text that the caller draws. The same command with the same id is carried out once, however often it is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// One of the controllers that share a PostgreSQL database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Controller {
    /// Its host name and process id.
    pub name: String,
    /// What it does.
    pub state: ControllerState,
    /// The time since it started.
    pub age_seconds: u64,
    /// The time since it last reached the database.
    pub silent_seconds: u64,
}

/// What a controller does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ControllerState {
    /// It decides.
    Leader,
    /// It serves the leader's decisions, and can take over.
    Follower,
    /// It crashed or cannot reach the database, and no new controller has taken its place.
    Gone,
}

/// All overrides.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct OverridesResponse {
    /// The revision under which they hold.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Those in force.
    pub overrides: Vec<OverrideEntry>,
    /// Overrides that change nothing now, each with the reason.
    #[schema(value_type = Vec<schemas::Problem>)]
    pub without_effect: Vec<Problem>,
}

/// Which revisions to publish above.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The largest revision that an Envoy has.
    pub above: u64,
}

/// The policy and the decisions are published above it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RecoverResponse {
    /// The policy's new revision.
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// A link that signs in once.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct SignInLink {
    /// Relative to the controller's address, unless it has a `--console-url`.
    pub url: String,
}

/// Something that a person should look at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attention {
    /// The service, Envoy or file that it is about. `null` for the controller itself.
    pub about: Option<String>,
    /// What is wrong, and what to do.
    pub text: String,
}

/// The active policy.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PolicyStatus {
    /// Its files.
    pub files: Vec<String>,
    /// Its revision.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// When it was loaded.
    pub loaded_at: String,
    /// The number of its routes.
    pub routes: usize,
    /// Its services.
    pub services: Vec<Service>,
    /// What is valid, and probably a mistake.
    #[schema(value_type = Vec<schemas::Problem>)]
    pub warnings: Vec<Problem>,
}

/// A service of the active policy.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Service {
    /// Its name.
    pub name: String,
    /// The policy file that defines it.
    pub file: String,
    /// The names of its versions.
    pub versions: Vec<String>,
    /// The versions that get users who ask for none, and the candidate.
    pub traffic: Vec<Traffic>,
    /// What people decided beside the release, in sentences.
    pub overrides: Vec<String>,
    /// Since when no request has come, in words. `null` when some do, or when that is not known.
    pub silence: Option<String>,
    /// The clusters of its versions.
    #[serde(default)]
    pub clusters: Vec<String>,
    /// The clusters that its `bind` lists. Empty when its routes say which requests it takes.
    #[serde(default)]
    pub bind: Vec<String>,
    /// The cluster of its default version.
    #[serde(default)]
    pub default_cluster: String,
    /// Whether `tag` is one of its color sources.
    #[serde(default)]
    pub reads_tag: bool,
    /// Whether an audience tests the client's address.
    #[serde(default)]
    pub reads_address: bool,
    /// Whether an audience tests a claim.
    #[serde(default)]
    pub reads_claims: bool,
    /// The claims that audiences test, each as `PAYLOAD.NAME`.
    #[serde(default)]
    pub claims: Vec<String>,
    /// The pairs of clusters, `candidate` and `stable`, for which rescues need composite clusters.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub rescues: Vec<RescuePair>,
    /// Whether it needs Envoy's statistics, even where the filter reports outcomes.
    #[serde(default)]
    pub reads_statistics: bool,
    /// Its rules, and the limits of its rollout and experiments, in sentences.
    #[serde(default)]
    pub audiences: Vec<String>,
    /// Its versions that have fallen back for lack of hosts, or cannot, in sentences.
    #[serde(default)]
    pub lanes: Vec<String>,
    /// Its experiments.
    #[serde(default)]
    pub experiments: Vec<Experiment>,
    /// Which build is where. `null` without `rollout.slots`.
    #[serde(default)]
    pub slots: Option<SlotsView>,
}

/// The part of the users that a version gets.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Traffic {
    /// The version.
    pub version: String,
    /// In percent.
    #[schema(value_type = f64)]
    pub share: Share,
    /// What gives it to the version: `default`, `rollout`, an override or an experiment.
    pub by: Vec<String>,
}

/// How many Envoys run something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Running {
    /// Those that serve.
    pub serving: usize,
    /// Those of them that run it.
    pub running: usize,
}

impl Attention {
    /// One about a service, a file or an Envoy.
    pub fn new(about: &str, text: impl Into<String>) -> Self {
        Self {
            about: Some(about.to_owned()),
            text: text.into(),
        }
    }
}
