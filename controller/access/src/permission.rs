//! What each role may do. Every route of the API names the permission that it needs.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

/// What a principal may do.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    Serialize,
    Deserialize,
    IntoStaticStr,
    strum::Display,
    VariantArray,
    ValueEnum,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Role {
    /// Can read everything except the audit log.
    Viewer,
    /// Can also control releases and change overrides.
    Operator,
    /// Has full access.
    Admin,
    /// Can write to the sync logs of its services.
    Writer,
    /// Can fetch the policy, shares and overrides, as an Envoy does.
    Envoy,
    /// Can post experiment events for its services.
    Tracker,
    /// Can only evaluate the features of its services. Its token may be embedded in a web page.
    Evaluator,
}

/// What a route needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Permission {
    /// Nothing. Only for `/healthz`, the console's files and the sign-in.
    Open,
    /// Nothing, unless the access file closes `/metrics`.
    Metrics,
    /// Nothing, unless the access file closes `/readyz`.
    Readiness,
    /// To read policy, releases, Envoys and history.
    Read,
    /// To read how many changes of a sync log wait.
    ReadSyncLog,
    /// To add changes to a sync log.
    WriteSyncLog,
    /// To move releases and change overrides.
    Operate,
    /// To read the audit log and to recover Envoys.
    Administer,
    /// To get the documents that Envoys run.
    Deliver,
    /// To post events.
    Track,
    /// To evaluate features.
    Evaluate,
}

impl Permission {
    /// The roles that have this permission.
    pub const fn roles(self) -> &'static [Role] {
        use Role::{Admin, Envoy, Evaluator, Operator, Tracker, Viewer, Writer};
        match self {
            Self::Open => Role::VARIANTS,
            Self::Metrics | Self::Readiness | Self::Read => &[Viewer, Operator, Admin],
            Self::ReadSyncLog => &[Viewer, Operator, Admin, Writer],
            Self::WriteSyncLog => &[Admin, Writer],
            Self::Operate => &[Operator, Admin],
            Self::Administer => &[Admin],
            Self::Deliver => &[Admin, Envoy],
            Self::Track => &[Admin, Tracker],
            Self::Evaluate => &[Admin, Evaluator],
        }
    }
}

impl Role {
    /// Whether this role has the permission.
    pub fn may(self, permission: Permission) -> bool {
        permission.roles().contains(&self)
    }
}
