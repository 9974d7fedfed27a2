//! The changes that are declared for a build. Filters apply them, so the evidence from before a declaration is outdated.

use ombre_plan::outcomes::ExpectedChange;

use super::{Fleet, Member};
use crate::duration::Moment;

#[derive(Debug, Clone, Default)]
pub(super) struct Declarations {
    changes: Vec<ExpectedChange>,
    /// When one was added during the release, until the earlier evidence is discarded.
    added: Option<Moment>,
}

impl Fleet {
    /// Takes the changes that are declared for each service. Call it after [`Fleet::reconcile`].
    pub fn know_changes<'c>(&mut self, changes: impl Fn(&str) -> &'c [ExpectedChange]) {
        for (service, member) in &mut self.members {
            member.declare(changes(service));
        }
    }
}

impl Member {
    /// The declared changes that are in force: those of the policy, and those of the build.
    #[must_use]
    pub fn declared(&self) -> &[ExpectedChange] {
        &self.declarations.changes
    }

    fn declare(&mut self, changes: &[ExpectedChange]) {
        let is_added = changes.iter().any(|it| !self.declared().contains(it));
        let is_in_doubt = self
            .judgement
            .as_ref()
            .is_some_and(|it| !it.findings.is_empty());
        if is_added && is_in_doubt && self.is_on_trial() {
            self.declarations.added = Some(self.ticked);
            self.clock = Default::default();
        }
        changes.clone_into(&mut self.declarations.changes);
    }

    /// Starts the comparison again, once filters have had the time to apply a new declaration.
    pub(super) fn discard_outdated_evidence(&mut self, now: Moment) {
        let delay = self.spec.settings.evidence.judge;
        let applied = self
            .declarations
            .added
            .take_if(|at| now.since(*at) >= delay);
        if applied.is_some() && self.is_on_trial() {
            self.forget();
        }
    }

    fn is_on_trial(&self) -> bool {
        self.release.has_users() && !self.release.promoted && !self.release.is_failing_back()
    }
}
