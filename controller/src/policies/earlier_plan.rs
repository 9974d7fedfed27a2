//! The plan that filters of another release go on with. This release cannot encode policies for them, but decisions: so a
//! fail-back, a freeze and an override reach them while a fleet is upgraded.

use std::sync::Arc;

use ombre_language::decisions::{Decisions, PlanNames};
use ombre_language::policy::Policy;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{EARLIEST, FORMAT, Kind, Revision, format_of, open_as, seal_as};

use super::published::{EarlierDocuments, PublishedDocument};
use crate::store::{Documents, EarlierPart};

/// The last policy that was published in another format, with the decisions of this moment.
#[derive(Clone, Debug)]
pub(crate) struct EarlierPlan {
    documents: EarlierDocuments,
    names: Arc<PlanNames>,
    table: DecisionTable,
}

impl EarlierPlan {
    /// The plan in stored documents. `None` when they have the format of this release, or one that it cannot write
    /// decisions in. `names` are used where the documents have none.
    pub(crate) fn of(
        stored: &Documents,
        names: impl FnOnce() -> Option<PlanNames>,
    ) -> Option<Self> {
        let format = format_of(&stored.policy)?;
        if format == FORMAT || format < EARLIEST {
            return None;
        }
        let policy = open_as(format, &stored.policy).ok()?;
        let decisions = open_as(format, &stored.decisions).ok()?;
        let document = |revision, bytes: &[u8]| PublishedDocument {
            revision,
            bytes: bytes.to_vec().into(),
        };
        Some(Self {
            names: Arc::new(stored.names.clone().or_else(names)?),
            table: DecisionTable::decode(decisions.body).ok()?,
            documents: EarlierDocuments {
                format,
                policy: document(policy.revision, &stored.policy),
                decisions: document(decisions.revision, &stored.decisions),
            },
        })
    }

    /// The same plan with the decisions under `policy`, which are published under this revision.
    #[must_use]
    pub(crate) fn decided(&self, decided: &Decisions, policy: &Policy, revision: Revision) -> Self {
        let table = self.names.table(decided, policy, &self.table);
        let EarlierDocuments { format, policy, .. } = self.documents.clone();
        let body = table.encode();
        let bytes = seal_as(format, Kind::Decisions, revision, policy.revision, &body).into();
        Self {
            documents: EarlierDocuments {
                format,
                policy,
                decisions: PublishedDocument { revision, bytes },
            },
            names: Arc::clone(&self.names),
            table,
        }
    }

    /// The same plan under another revision, for filters that have a newer one from a state that was lost. The decisions
    /// have to be made anew.
    #[must_use]
    pub(crate) fn renumbered(mut self, revision: Revision) -> Self {
        let EarlierDocuments { format, policy, .. } = &mut self.documents;
        if let Ok(document) = open_as(*format, &policy.bytes) {
            let bytes = seal_as(*format, Kind::Policy, revision, revision, document.body).into();
            *policy = PublishedDocument { revision, bytes };
        }
        self
    }

    /// What filters get.
    pub(crate) const fn documents(&self) -> &EarlierDocuments {
        &self.documents
    }

    /// What a restart needs.
    pub(crate) fn stored(&self) -> EarlierPart<'_> {
        EarlierPart {
            policy: &self.documents.policy.bytes,
            names: &self.names,
            decisions: &self.documents.decisions.bytes,
        }
    }
}

#[cfg(test)]
mod tests;
