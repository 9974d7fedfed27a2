//! The changes that are declared for a build. Filters apply them, so the evidence from before a declaration is outdated.

use ombre_plan::outcomes::ExpectedChange;

use crate::checks;
use crate::duration::Moment;
use crate::finding::Finding;
use crate::observe::Observations;
use crate::view::ReleaseView;

/// A declaration during the release, until the evidence from before it is discarded.
#[derive(Debug, Clone, Default)]
pub(crate) struct LateDeclaration {
    added: Option<Moment>,
}

impl LateDeclaration {
    /// Takes the changes that will replace those in `view`. Returns whether the comparison has to start again.
    pub(crate) fn note(
        &mut self,
        view: ReleaseView<'_>,
        changes: &[ExpectedChange],
        now: Moment,
    ) -> bool {
        let is_added = changes.iter().any(|it| !view.declared.contains(it));
        let restarts = is_added && !view.findings().is_empty() && is_compared(view);
        if restarts {
            self.added = Some(now);
        }
        restarts
    }

    /// Returns `true` once, when filters have had the time to apply it.
    pub(crate) fn take_applied(&mut self, view: ReleaseView<'_>, now: Moment) -> bool {
        let delay = view.spec.settings.evidence.judge;
        self.added.take_if(|at| now.since(*at) >= delay).is_some() && is_compared(view)
    }
}

/// What else the build would have to declare to pass. `unattributed` has its faults at 100%.
pub(crate) fn missing(
    view: ReleaseView<'_>,
    observed: &Observations,
    unattributed: &[Finding],
    now: Moment,
) -> Vec<String> {
    let mut findings = [view.findings(), unattributed].concat();
    let room = ExpectedChange::MOST.saturating_sub(view.declared.len());
    let mut changes = Vec::new();
    if findings.iter().any(Finding::is_about_contract) {
        changes = observed.contract.declarations(room);
        if changes.is_empty() || checks::is_refused_for_errors(&findings) {
            return Vec::new();
        }
    }
    findings.retain(|it| !it.is_about_contract() && !it.is_about_caller());
    let of_responses = checks::changes(
        observed.table(),
        observed.situation(view, now),
        &findings,
        room.saturating_sub(changes.len()),
    );
    changes.retain(|it| !of_responses.contains(it));
    changes.extend(of_responses);
    changes.retain(|text| text.parse().is_ok_and(|it| !view.declared.contains(&it)));
    changes
}

fn is_compared(ReleaseView { release, .. }: ReleaseView<'_>) -> bool {
    release.has_users() && !release.promoted && !release.is_failing_back()
}
