//! What another policy means for the releases.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::fleet::{Fleet, Member, Reconciled};
use ombre_release::machine::PhaseName;
use serde::Serialize;
use utoipa::ToSchema;

/// What happens to a release when the policy is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseEffect {
    /// A new candidate or build begins a release.
    Begins,
    /// A candidate comes back, and has the share that it had.
    GoesOn,
    /// A new release waits at 0 %, because the service is paused or locked, or the candidate has no host.
    Waits,
    /// The policy releases nothing any more.
    Ends,
    /// The release takes over the edited weight.
    FollowsEdit,
    /// The edited weight changes nothing, because a person or the evidence has moved the share since.
    PendingEdit,
    /// A fail-back is under way: the policy is followed when it has ended.
    AfterFailBack,
    /// It goes on as it is.
    Unchanged,
}

/// What happens to the release of a service.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct ReleaseChange {
    /// What happens.
    pub effect: ReleaseEffect,
    /// The candidate afterwards, or the last one of a release that ends.
    pub candidate: String,
    /// Its build, if the policy names one.
    pub build_id: Option<String>,
    /// The share of the candidate now, in percent. `null` when there is no release.
    #[schema(value_type = Option<f64>)]
    pub share_before: Option<Share>,
    /// The share of the candidate afterwards, in percent. `null` when there is no release.
    #[schema(value_type = Option<f64>)]
    pub share_after: Option<Share>,
    /// The weight of an edit that is pending, in percent.
    #[schema(value_type = Option<f64>)]
    pub pending_weight: Option<Share>,
    /// Whether the candidate is known to have no cluster or no healthy host.
    pub no_host: bool,
}

/// What happens to each release that is in one of the fleets.
pub(super) fn changes(
    before: &Fleet,
    after: &Fleet,
    reconciled: &Reconciled,
) -> BTreeMap<String, ReleaseChange> {
    let services = before.members().chain(after.members());
    let changes = services.filter_map(|(service, _)| {
        let sides = (before.member(service), after.member(service));
        let begins = reconciled.proposals.iter();
        let begins = begins.filter(|proposal| proposal.event.is_none());
        let is_new = begins.map(|it| &it.service).any(|name| name == service);
        let waits = reconciled.waiting.iter().any(|name| name == service);
        let effect = match sides {
            (Some(_), Some(_)) if waits => ReleaseEffect::AfterFailBack,
            (Some(_), None) => ReleaseEffect::Ends,
            (None, Some(_)) if !is_new => ReleaseEffect::GoesOn,
            (before, Some(after)) if is_new => begin(before, after),
            (Some(before), Some(after)) => edit(before, after),
            (None, _) => return None,
        };
        Some((service.to_owned(), change(effect, sides)?))
    });
    changes.collect()
}

fn begin(before: Option<&Member>, after: &Member) -> ReleaseEffect {
    let next = (&*after.attempt.candidate, after.attempt.build_id.as_deref());
    // The next one after a candidate that is the stable version now begins anew.
    let before = before.filter(|before| {
        let share = before.release.phase.share();
        !before.attempt.is_succeeded_by(share, &after.attempt)
    });
    let mut earlier = before.iter().flat_map(|before| &before.release.earlier);
    match earlier.any(|earlier| earlier.is_of(next)) {
        true if after.release.reach.missing.is_some() && after.release.waits => {
            ReleaseEffect::Waits
        }
        true => ReleaseEffect::GoesOn,
        // One in the shadow has no users either, and nobody has to let it go on.
        false if after.release.waits && after.release.phase.name() == PhaseName::Stable => {
            ReleaseEffect::Waits
        }
        false => ReleaseEffect::Begins,
    }
}

fn edit(before: &Member, after: &Member) -> ReleaseEffect {
    let weight = |member: &Member| member.release.pending_edit.map(|edit| edit.weight);
    if weight(after).is_some() && weight(after) != weight(before) {
        ReleaseEffect::PendingEdit
    } else if before.release.weight != after.release.weight {
        ReleaseEffect::FollowsEdit
    } else {
        ReleaseEffect::Unchanged
    }
}

fn change(
    effect: ReleaseEffect,
    (before, after): (Option<&Member>, Option<&Member>),
) -> Option<ReleaseChange> {
    let attempt = &after.or(before)?.attempt;
    let share = |member: &Member| member.release.phase.share();
    // The share of another candidate says nothing about this one.
    let before = before.filter(|before| before.attempt.is_same_candidate(attempt));
    let pending = after.and_then(|after| after.release.pending_edit);
    Some(ReleaseChange {
        effect,
        candidate: attempt.candidate.clone(),
        build_id: attempt.build_id.clone(),
        share_before: before.map(share),
        share_after: after.map(share),
        pending_weight: pending.map(|edit| edit.weight),
        no_host: after.is_some_and(|after| after.release.reach.missing.is_some()),
    })
}
