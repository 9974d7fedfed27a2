//! The boundary between the stages and the state machine: the evidence that a step gets, and what the stages add to the
//! proposal that comes back.

use std::cmp::Ordering;

use ombre_plan::share::Share;

use super::proposal::Proposal;
use super::room::{is_queueing, saturation};
use crate::decide::{Inputs, Schedule, promotion};
use crate::diagnose::{declarations, pods};
use crate::duration::{Millis, Moment};
use crate::finding::Level;
use crate::machine::{Action, Alert, Event, Evidence, Phase, PhaseName, Release, Retry, StableNow};
use crate::observe::outage;
use crate::rule::Rule;
use crate::tick::Sides;
use crate::triggers::Trigger;

/// Limits the writes of a long, quiet release. With a deadline or a doubt, a restart must lose less evidence than this.
const CHECKPOINT_INTERVAL: Millis = Millis::from_secs(60);

pub(super) fn evidence(inputs: Inputs<'_>, rule: Option<Rule>, now: Moment) -> Evidence<'_> {
    let Inputs {
        view,
        observed,
        trials,
        ..
    } = inputs;
    let is_attributing = view.release.probe.is_some();
    Evidence {
        findings: view.findings(),
        rule,
        trial: trials.order(view, observed),
        suspects_pods: pods::are_suspected(view, observed, &inputs.diagnosis.stable),
        starvation: inputs
            .starvation(now)
            .filter(|_| rule == Some(Rule::Starved)),
        uncompared: trials.faults.shown(),
        stable: match view.has_deadline() {
            true if outage::is_stable_surely_out(observed, now)
                || outage::is_stable_overloaded(observed, now)
                || view.has_stranded_peer =>
            {
                StableNow::Out
            }
            true if outage::is_stable_healthy(observed, now) => StableNow::Well,
            _ => StableNow::Unknown,
        },
        has_hold: view.terms.has_hold,
        has_cap: view.terms.has_cap,
        has_deadline: view.has_deadline(),
        has_group: view.terms.group_has_candidate || view.terms.candidate_degrades,
        is_unproven: promotion::is_unproven(inputs, now),
        // Other policies try such a candidate again after a rollback.
        is_unready: observed.hosts.is_unready
            && (view.spec.rules.retry == Retry::Manual || view.has_deadline()),
        window: Some(view.spec.settings.evidence.window),
        is_slower: is_attributing && observed.judge.is_slower_since_move(now),
        since_move: if is_attributing {
            observed.judge.since_move(now)
        } else {
            Sides::default()
        },
    }
}

/// Keeps a good step that ends as the baseline.
pub(super) fn add_baseline(
    Inputs { view, observed, .. }: Inputs<'_>,
    after: &mut Release,
    now: Moment,
) {
    let share = view.share();
    let was_good = matches!(
        view.release.phase.name(),
        PhaseName::Stable | PhaseName::Ramping
    ) && view.quiet_judgement().is_some()
        && view.release.test().is_none();
    if was_good && share > Share::ZERO && after.phase.share() > share {
        let whole = observed
            .table()
            .whole()
            .filter(|_| observed.evidence.has_rows());
        let baseline = observed
            .judge
            .baseline(now, share, whole.map(|it| &it.profile.candidate));
        after.baseline = baseline.or(after.baseline.take());
    } else if after.promoted || matches!(after.phase, Phase::FailedBack { .. }) {
        after.baseline = None;
    }
}

/// Records what would have let the build pass, when its share falls.
pub(super) fn add_advice(inputs: Inputs<'_>, after: &mut Release, now: Moment) {
    let Inputs {
        view,
        observed,
        trials,
        ..
    } = inputs;
    let record = &mut after.record;
    match after.phase.share().cmp(&view.share()) {
        Ordering::Less => {
            let mut findings = view.findings().iter();
            let has_other_cause =
                findings.any(|it| it.level >= Level::Hold && it.is_about_contract());
            // The later steps of a rollback have less evidence than the first.
            record.split_sessions = observed
                .table()
                .strangers
                .verdict()
                .filter(|_| !has_other_cause)
                .or(record.split_sessions);
            let changes = declarations::missing(view, observed, trials.faults.shown(), now);
            record.saturation = saturation(inputs, now).or(record.saturation);
            record.is_queueing |= is_queueing(inputs, now);
            if record.saturation.is_some() {
                record.changes.clear();
            } else if !changes.is_empty() {
                record.changes = changes;
            }
        }
        Ordering::Greater => {
            record.split_sessions = None;
            record.saturation = None;
            record.is_queueing = false;
            record.changes.clear();
        }
        Ordering::Equal => {}
    }
}

/// Stores the table and the clock for a restart, if the last checkpoint is old enough.
pub(super) fn add_checkpoint(
    inputs: Inputs<'_>,
    schedule: &Schedule,
    age: Millis,
    proposal: &mut Proposal,
) {
    let Inputs { view, observed, .. } = inputs;
    let interval = if view.findings().is_empty() && schedule.time_left(view).is_none() {
        CHECKPOINT_INTERVAL
    } else {
        view.spec.settings.evidence.short
    };
    let is_due = age >= interval && matches!(proposal.event, Some(Event::Judged { .. }));
    let after = &mut proposal.after;
    if after.promoted || !after.has_users() || proposal.actions.contains(&Action::ForgetEvidence) {
        after.record.table = Default::default();
        after.record.spent = Millis::ZERO;
    } else if is_due && (observed.evidence.has_rows() || view.has_deadline()) {
        after.record.table = observed.table().stored();
        after.record.spent = schedule.spent();
    }
}

/// Adds the alerts of a tick that the state machine cannot know of.
pub(super) fn add_alerts(
    inputs: Inputs<'_>,
    is_stalled: bool,
    proposal: &mut Proposal,
    now: Moment,
) {
    let Proposal { after, actions, .. } = proposal;
    let mut raise = |alert| actions.push(Action::Alert(alert));
    if inputs.observed.evidence.has_fault_followed() && after.acquit(now) {
        raise(Alert::FaultFollowed);
    }
    let is_stalled = is_stalled && after.has_users();
    if !std::mem::replace(&mut after.record.stalled, is_stalled) && is_stalled {
        raise(Alert::Undecided);
    }
    after.record.is_home_held = inputs.is_home_held() && after.has_users();
    after.record.is_fix = inputs.stable_fault().is_some();
    after.record.lacks_streams = inputs.lacks_streams(now);
    let is_acted_on = after.phase.share() > inputs.view.share() || after.record.is_home_held;
    let has_new_fault = is_acted_on
        && inputs
            .stable_fault()
            .is_some_and(|it| it.grown_from.is_some());
    if has_new_fault && !std::mem::replace(&mut after.record.stable_alerted, true) {
        raise(Alert::StableFailed(Trigger::Test));
    }
    inputs
        .diagnosis
        .due_alerts(now)
        .map(Alert::Concern)
        .for_each(raise);
}
