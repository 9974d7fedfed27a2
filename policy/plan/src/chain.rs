//! Call chains: services that call each other on behalf of one user.
//!
//! The first service of a chain, the *issuer*, seals what it knows of the user into a *context*, which applications
//! forward in W3C baggage. The services behind it bucket that user instead of their direct caller. A context holds no
//! routing decision: each service applies its current share, so a rollback also reaches requests in flight.

pub(crate) mod context;

use serde::{Deserialize, Serialize};

use crate::outcomes::build_tag;
use crate::targeting::ConditionId;
pub use context::{ContextError, ContextKey};

/// The place of one service in its chain. Other services are given by their numbers in the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainPlan {
    /// The key of its contexts, if it issues any.
    pub key: Option<ContextKey>,
    /// Its transitive callers, whose contexts it accepts.
    pub callers: Vec<u32>,
    /// The services behind it, the nearest first.
    pub callees: Vec<u32>,
    /// Those of them that have a rollout now.
    pub releasing_callees: Vec<u32>,
    /// Whether an experiment behind it splits users.
    pub has_experiment_behind: bool,
    /// Whether a `never` rule reads the unit, here or behind it.
    pub excludes_units: bool,
    /// The features of its groups.
    pub features: Vec<GroupFeatures>,
    /// Its `assign_colors`, in order.
    pub assignments: Vec<(Assignee, String)>,
    /// The colors that any service of the chain maps. An assignment does not replace them.
    pub mapped_colors: Vec<String>,
    /// The colors that it or a caller assigns to an audience.
    pub audience_colors: Vec<String>,
    /// The colors that it or a caller assigns to a group.
    pub group_colors: Vec<String>,
}

/// The requests that get an assigned color.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assignee {
    /// The members of this audience.
    Audience(ConditionId),
    /// The group with this label, `experiment=group`.
    Group(String),
}

/// The features of one experiment group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFeatures {
    pub(crate) tag: u32,
    /// The members of a JSON object, each as `"name":value`.
    pub(crate) members: Vec<String>,
}

/// Something that went wrong on a request's way along its chain. None of these fails the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChainEvent {
    /// The service could not use a context.
    Context(ContextError),
    /// The application's last baggage members were dropped to make room.
    BaggageTruncated,
}

impl ChainPlan {
    pub(crate) fn features_of(&self, tag: u32) -> &[String] {
        let group = self.features.iter().find(|group| group.tag == tag);
        group.map_or(&[], |group| &group.members)
    }
}

impl GroupFeatures {
    /// `label` is `experiment=group`.
    pub fn new(label: &str, members: Vec<String>) -> Self {
        Self {
            tag: group_tag(label),
            members,
        }
    }
}

impl ChainEvent {
    /// Every event, with its word in the metric `ombre_<word>_total`.
    pub const NAMED: &[(Self, &str)] = &[
        (Self::Context(ContextError::Missing), "context_missing"),
        (Self::Context(ContextError::Expired), "context_expired"),
        (Self::Context(ContextError::Invalid), "context_invalid"),
        (Self::BaggageTruncated, "baggage_truncated"),
    ];
}

/// Identifies a group in a context. A position would change its meaning while two Envoys run different revisions.
pub(crate) fn group_tag(label: &str) -> u32 {
    build_tag(Some(label))
}
