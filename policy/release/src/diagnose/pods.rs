//! Whether the pods of a workload's candidate may be why both builds fail, as by taking all connections to a database.
//! While only the stable pods fail, the candidate's may be the only ones that work, so they are never suspected.

use super::stable::StableDiagnosis;
use crate::checks::APART;
use crate::detect::attribution::{MIN_RESPONSES, MoveCounts};
use crate::finding::Count;
use crate::machine::{ResumeTo, Starvation};
use crate::observe::Observations;
use crate::view::ReleaseView;

/// Whether a trial of a fault that both builds have should lower the pods too.
pub(crate) fn are_suspected(
    view: ReleaseView<'_>,
    observed: &Observations,
    stable: &StableDiagnosis,
) -> bool {
    let fault = stable.fault(observed).map(|it| it.requests.stable);
    may_be_lowered(view) && fault.is_none_or(|it| is_shared(it, view, observed))
}

/// The fault that the stable pods got with this release, once the candidate is no way out of it.
pub(crate) fn starvation(
    view: ReleaseView<'_>,
    observed: &Observations,
    stable: &StableDiagnosis,
) -> Option<Starvation> {
    if !may_be_lowered(view) {
        return None;
    }
    let evidence = &view.spec.settings.evidence;
    let within = |span| observed.availability.after(observed.ticked.before(span));
    let usual = view.terms.stable_at_deployment.unwrap_or_default();
    let usual = Count::from(usual.error_counts());
    let present = match view.release.expected_relapse(observed.ticked) {
        Some(trial) => {
            let counts = MoveCounts {
                before: trial.before,
                usual: trial.usual,
                max_ratio: None,
                moved: within(evidence.judge).stable.lost(),
                kept: Count::default(),
            };
            counts.has_relapsed().then_some(counts.moved)
        }
        None => stable.new_fault().filter(|it| {
            let newest = within(evidence.judge).candidate.lost();
            it.hits > 0 && is_shared(*it, view, observed) && APART * newest.ratio() >= it.ratio()
        }),
    }?;
    Some(Starvation { present, usual })
}

/// Whether the candidate has lately failed about as many of its requests.
fn is_shared(fault: Count, view: ReleaseView<'_>, observed: &Observations) -> bool {
    let since = observed.ticked.before(view.spec.settings.evidence.short);
    let own = observed.availability.after(since).candidate.lost();
    own.hits >= MIN_RESPONSES && APART * own.ratio() >= fault.ratio()
}

/// Only a ramp with a deadline brings the users back by itself.
fn may_be_lowered(view: ReleaseView<'_>) -> bool {
    view.spec.rules.is_scaled
        && view.has_trials()
        && view.has_deadline()
        && view.release.phase.resume_to() == ResumeTo::Ramping
        && view.release.may_lower_pods()
}
