//! The documents for an Envoy whose principal has only some services. They have the revisions of the whole documents.

use std::collections::HashMap;
use std::sync::Arc;

use ombre_language::compile::compile_part;
use ombre_plan::document::{Kind, Revision, open};
use ombre_plan::plan::Plan;
use parking_lot::Mutex;

use super::Publisher;
use crate::policies::provisional::SyncedServices;
use crate::policies::published::{PublishedDocument, SealedPair};

/// The plans of the active policy, by the patterns of their services.
#[derive(Default)]
pub(super) struct LimitedPlans(Mutex<(Revision, HashMap<String, Arc<Plan>>)>);

impl Publisher {
    /// The part of `whole` with the services that `is_included` accepts. `patterns` identifies that choice. `None` if
    /// `whole` does not belong to the active policy. Blocks.
    pub fn limited_document(
        &self,
        kind: Kind,
        whole: &PublishedDocument,
        patterns: String,
        is_included: impl Fn(&str) -> bool,
    ) -> Option<PublishedDocument> {
        let active = self.status().active?;
        let is_provisional = whole.revision == Revision::PROVISIONAL;
        let is_current = open(&whole.bytes).ok()?.policy_revision == active.revision
            && (kind == Kind::Policy || whole.revision <= active.decisions_revision);
        if !is_current && !is_provisional {
            return None;
        }
        let (policy, mut table) = (&active.compiled.policy, active.decided.table.clone());
        let (mut revision, mut decisions) = (active.revision, active.decisions_revision);
        if is_provisional {
            table = SyncedServices::of(policy).refuse_writes(table);
            (revision, decisions) = (whole.revision, whole.revision);
        }
        for (decision, (name, _)) in table.services.iter_mut().zip(policy.services()) {
            if !is_included(name) {
                *decision = Default::default();
            }
        }
        let plan = self.limited.plan(active.revision, patterns, || {
            compile_part(policy, &active.compiled.slots, &is_included)
        });
        let pair = SealedPair::new(&plan, &table, revision, decisions);
        Some(match kind {
            Kind::Policy => pair.policy,
            Kind::Decisions => pair.decisions,
        })
    }
}

impl LimitedPlans {
    fn plan(
        &self,
        revision: Revision,
        patterns: String,
        compile: impl FnOnce() -> Plan,
    ) -> Arc<Plan> {
        let (of, plans) = &mut *self.0.lock();
        if std::mem::replace(of, revision) != revision {
            plans.clear();
        }
        Arc::clone(plans.entry(patterns).or_insert_with(|| Arc::new(compile())))
    }
}
