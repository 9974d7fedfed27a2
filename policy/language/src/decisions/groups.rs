//! The members of a release group have one share, also in the moment between a new policy and its releases.

use std::collections::BTreeMap;

use ombre_plan::share::Share;

use super::{CandidateDecision, Decisions, has_begun};
use crate::policy::Policy;

/// Gives each running release of a group the lowest share among them.
pub(super) fn level(
    decisions: &mut Decisions,
    policy: &Policy,
    releases: &BTreeMap<String, CandidateDecision>,
) {
    let mut groups = BTreeMap::<&str, Vec<&str>>::new();
    for service in &policy.services {
        let Some(group) = service.group() else {
            continue;
        };
        let release = releases
            .get(&service.name)
            .filter(|release| has_begun(service, Some(release)));
        // A slot has no users before its release begins.
        if release.map_or(service.slot_rollout.is_none(), |release| !release.has_ended) {
            groups.entry(group).or_default().push(&service.name);
        }
    }
    for members in groups.values() {
        let lowest: Option<Share> = members
            .iter()
            .filter_map(|name| decisions.services.get(*name)?.share)
            .min();
        let is_leased = |name: &&str| decisions.services.get(*name).is_some_and(|it| it.is_leased);
        let are_leased = members.iter().all(is_leased);
        for name in members {
            if let Some(holds) = decisions.services.get_mut(*name) {
                (holds.share, holds.is_leased) = (lowest, are_leased);
            }
        }
    }
}
