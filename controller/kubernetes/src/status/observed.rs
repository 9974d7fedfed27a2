//! What is observed of a Release: by the release loop, in a mesh, and of its workload.

use ombre_plan::share::Share;
use ombre_release::machine::PhaseName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::names::ServiceRef;

/// Everything that a status depends on beside the objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// What the release loop says.
    pub progress: Option<Progress>,
    /// What the objects of a mesh show.
    pub inspection: Option<Inspection>,
    /// What its workload does.
    pub workload: Option<Report>,
    /// Whether no proxy at all is connected.
    pub lacks_proxies: bool,
    /// Whether a proxy is late with the newest policy.
    pub awaits_proxies: bool,
    /// What to say while another version serves the clients of one of its own.
    pub failover: Option<String>,
    /// What to say while one of its clusters is full.
    pub overflow: Option<String>,
}

/// What a workload does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub(crate) stable: Option<Revision>,
    pub(crate) candidate: Option<Revision>,
    pub(crate) shared: Vec<String>,
    /// Each of these replaces what the release loop says.
    pub(crate) phase: Option<Phase>,
    pub(crate) verdict: Option<(Outlook, String, String)>,
    /// Added to the message.
    pub(crate) notes: Vec<String>,
}

/// Where a Release stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// It has never had a valid spec, and routes nothing.
    Refused,
    /// No candidate is being released.
    Stable,
    /// The candidate Deployment is rolling out a new build, which has no users yet.
    Waiting,
    /// The candidate is on its way to all users.
    Progressing,
    /// The candidate has all users.
    Promoted,
    /// The stable Deployment is rolling out the promoted build.
    Finishing,
    /// The candidate is losing its users.
    FailingBack,
    /// The candidate was rolled back.
    FailedBack,
}

/// A version and what it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Revision {
    /// The name of the version.
    pub version: String,
    /// The hash of its pod template, or else its `build_id`.
    pub revision: Option<String>,
    /// The images of its pod template, separated by commas.
    pub image: Option<String>,
}

/// What the release loop says of a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Its phase.
    pub phase: PhaseName,
    /// Its share.
    pub share: Share,
    /// Its build.
    pub build_id: Option<String>,
    /// Whether it is about to begin, and waits for a host, a gate or a window.
    pub waits: bool,
    /// Whether it has failed too often, or cannot fail back.
    pub is_blocked: bool,
    /// What moved it last.
    pub why: String,
    /// What happens next.
    pub next: String,
    /// What a person should do.
    pub needs_person: Vec<String>,
}

/// What the objects of a mesh show about a Release.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// What keeps its requests from following the filter.
    pub fault: Option<Fault>,
    /// The Services of its versions that have no ready endpoint, each with the reason and the fix.
    pub unserved: Vec<(ServiceRef, String)>,
}

/// Something that keeps a mesh from following the filter. The share does not rise while it lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The reason of the conditions.
    pub kind: FaultKind,
    /// What is wrong, and the fix.
    pub message: String,
}

/// The kinds of [`Fault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub enum FaultKind {
    /// The routes, patches or plugins differ from what `ombre init` would write.
    Drifted,
    /// No proxy runs the filter.
    NoProxy,
    /// The controller cannot read the mesh's objects.
    Unreadable,
}

/// The conditions of which one is true.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub(crate) enum Outlook {
    /// Nothing more happens by itself.
    Ready,
    Reconciling,
    /// It cannot reach its goal as it is.
    Stalled,
}
