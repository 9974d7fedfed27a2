//! Which build is in which slot.

use ombre_release::builds::Slot;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schemas;

/// What the spare slot is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SlotUsage {
    /// Nothing.
    Free,
    /// It has the previous stable build.
    Previous,
    /// A pipeline deploys to it.
    Reserved,
    /// Its build is being released.
    Candidate,
    /// Its build has failed.
    Failed,
}

/// Which build is where.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlotsView {
    /// The service.
    pub service: String,
    /// The slot that serves by default.
    #[schema(value_type = schemas::Slot)]
    pub stable: Slot,
    /// The other slot.
    #[schema(value_type = schemas::Slot)]
    pub spare: Slot,
    /// What the spare slot is used for.
    pub usage: SlotUsage,
    /// The same as a sentence.
    pub text: String,
}
