//! The policy that one worker runs: a plan, decisions and switches. It applies a document whole, and
//! only when the document is newer and undamaged; until then it runs what it had.

use std::sync::Arc;

pub use crate::classify::Scratch;
use crate::decisions::Lapse;
use crate::decisions::{DecisionTable, FreezeEnd};
use crate::document::{self, DocumentError, Kind, Revision};
use crate::headers::HeaderMap;
use crate::plan::Plan;
pub use crate::snapshot::PlanSnapshot;
use crate::switches::Switches;
use crate::verdict::Verdict;

/// The plan and the decisions of one worker. Until the first policy every request passes.
#[derive(Debug, Default)]
pub struct ActivePlan {
    snapshot: PlanSnapshot,
    scratch: Scratch,
}

/// What a document changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The policy, and the decisions that came with it.
    Policy(Revision),
    /// The decisions.
    Decisions(Revision),
    /// Nothing: the document is not newer.
    NotNewer,
}

/// Why a document was not applied. The worker runs what it had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// It is damaged, or from another build.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The decisions are for a policy that this worker does not have, or not yet.
    #[error("the decisions are for policy {needed}, this worker has {active}")]
    OtherPolicy {
        /// The policy they are for.
        needed: Revision,
        /// The policy that the worker runs.
        active: Revision,
    },
    /// They prepare the switch of a fail-back, and this Envoy has let writes in again.
    #[error("they prepare a switch, and the freeze before it has lapsed here")]
    Lapsed,
}

impl ActivePlan {
    /// Switches without a policy.
    pub fn new(switches: Switches) -> Self {
        Self {
            snapshot: PlanSnapshot {
                switches,
                ..PlanSnapshot::default()
            },
            scratch: Scratch::default(),
        }
    }

    /// Applies a sealed document.
    ///
    /// # Errors
    /// When it is damaged, cannot be decoded, or is for another policy.
    pub fn apply(&mut self, bytes: &[u8]) -> Result<Applied, ApplyError> {
        let document = document::open(bytes)?;
        match document.kind {
            Kind::Policy if document.revision <= self.snapshot.policy_revision => {
                Ok(Applied::NotNewer)
            }
            Kind::Policy => {
                let (plan, decisions) = Plan::decode(document.body)?;
                self.replace(plan, document.revision, decisions);
                Ok(Applied::Policy(document.revision))
            }
            Kind::Decisions if document.policy_revision != self.snapshot.policy_revision => {
                let (needed, active) = (document.policy_revision, self.snapshot.policy_revision);
                Err(ApplyError::OtherPolicy { needed, active })
            }
            Kind::Decisions if document.revision <= self.snapshot.decisions_revision => {
                Ok(Applied::NotNewer)
            }
            Kind::Decisions => {
                self.snapshot.decisions = DecisionTable::decode(document.body)?;
                self.snapshot.disables_routes = self.snapshot.decisions.disable_routes();
                self.snapshot.decisions_revision = document.revision;
                Ok(Applied::Decisions(document.revision))
            }
        }
    }

    /// Runs a plan and its decisions without a document.
    pub fn replace(&mut self, plan: Plan, revision: Revision, decisions: DecisionTable) {
        self.snapshot.plan = Some(Arc::new(plan));
        self.snapshot.policy_revision = revision;
        self.snapshot.disables_routes = decisions.disable_routes();
        self.snapshot.decisions = decisions;
        // The decisions inside a policy document are as old as the document.
        self.snapshot.decisions_revision = revision;
    }

    /// The revision of the policy; zero before the first.
    pub const fn policy_revision(&self) -> Revision {
        self.snapshot.policy_revision
    }

    /// The revision of the decisions.
    pub const fn decisions_revision(&self) -> Revision {
        self.snapshot.decisions_revision
    }

    /// The decisions that it runs.
    pub const fn decisions(&self) -> &DecisionTable {
        &self.snapshot.decisions
    }

    /// Lets writes in again whose freeze has ended.
    pub fn end_freezes(&mut self, has_ended: impl Fn(FreezeEnd) -> bool) {
        self.snapshot.decisions.end_freezes(has_ended);
    }

    /// Sends the users of expired shares to the stable version, or back.
    pub fn follow_lapse(&mut self, lapse: Option<&Lapse>) {
        self.snapshot.decisions.follow_lapse(lapse);
    }

    /// The switches.
    pub const fn switches(&self) -> &Switches {
        &self.snapshot.switches
    }

    /// What it decides by now.
    pub const fn snapshot(&self) -> &PlanSnapshot {
        &self.snapshot
    }

    /// [`PlanSnapshot::decide`] with buffers of its own.
    pub fn decide<'a>(
        &'a mut self,
        headers: HeaderMap<'a>,
        entropy: impl Fn() -> [u8; 16],
    ) -> Verdict<'a> {
        self.snapshot.decide(headers, &mut self.scratch, entropy)
    }
}
