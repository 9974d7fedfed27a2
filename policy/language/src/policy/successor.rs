//! A candidate that has all of the traffic is the stable version now. A policy that names the next candidate and leaves
//! `default` as it was would send nearly everybody back to the version before.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::machine::MovedBy;

use super::{Policy, Service};
use crate::decisions::CandidateDecision;
use crate::problem::Problem;

impl Policy {
    /// A problem for each service whose last candidate would lose all of the traffic that it has. `active` is the policy
    /// that its release follows.
    #[must_use]
    pub fn check_successors(
        &self,
        active: &Self,
        releases: &BTreeMap<String, CandidateDecision>,
    ) -> Vec<Problem> {
        let services = self.services.iter();
        let problems = services.filter_map(|it| {
            let running = releases.get(&it.name)?;
            let before = active.service(&it.name)?;
            // The release of a service without a rollout has ended.
            before
                .rollout
                .as_ref()
                .filter(|rollout| rollout.serial.is_none())?;
            // Everybody outside its audience is still on the default version.
            (!before.is_limited()).then_some(())?;
            it.check_successor(before, running)
        });
        problems.collect()
    }
}

impl Service {
    fn check_successor(&self, before: &Self, running: &CandidateDecision) -> Option<Problem> {
        let default = self.version(self.default)?;
        let last = &running.attempt.candidate;
        let has_all = running.decision.share == Share::FULL && !running.decision.degraded;
        let version = self.versions.iter().find(|it| it.name == *last)?;
        // To give the candidate the cluster of the default version moves its users on purpose.
        let is_merged =
            version.cluster == default.cluster && before.candidate()?.cluster != version.cluster;
        if !has_all || default.name == *last || is_merged {
            return None;
        }
        let next = self.attempt().zip(self.rollout.as_ref());
        let keeps = next.as_ref().map_or_else(
            // What a file did, another edit of it may undo.
            || running.moved_by == MovedBy::Policy && self.slot_rollout.is_none(),
            |(next, rollout)| {
                let gets = running.of_next(next, rollout.weight).decision;
                next.is_same_candidate(&running.attempt)
                    || gets.share == Share::FULL && !gets.degraded
            },
        );
        if keeps {
            return None;
        }
        let is_build = next.is_some_and(|(it, _)| it.candidate == *last);
        let default = &default.name;
        let what = match is_build {
            true => format!(
                "`{last}` has all of the traffic, and its next build would send it to `{default}`: write `default: {last}` and give the next build a version of its own"
            ),
            false => format!(
                "`{last}` has all of the traffic and would lose it to `{default}`: write `default: {last}`"
            ),
        };
        let message = format!(
            "{what}, or first fail it back with `ombre rollback {}`",
            self.name
        );
        let path = format!("{}.default", self.place.path);
        Some(Problem::of_field(&self.place.file, path, message))
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use ombre_release::fleet::Attempt;
    use ombre_release::machine::ReleaseDecision;

    use super::*;
    use crate::load::load_text;

    /// A policy whose `shop` has three versions, with this build of v2.
    fn policy(default: &str, build: &str, rollout: &str) -> Policy {
        let text = format!(
            "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: all, path: /shop }}]
    versions: [{{ name: v1, cluster: a }}, {{ name: v2, cluster: b, build_id: {build} }}, {{ name: v3, cluster: c }}]
    default: {default}
    unit: [mint]
{rollout}"
        );
        load_text(&text).unwrap().policy
    }

    /// Build `b1` of v2 has this share.
    fn running(share: u8, moved_by: MovedBy) -> BTreeMap<String, CandidateDecision> {
        let decision = CandidateDecision {
            is_on_probation: false,
            attempt: Attempt {
                candidate: "v2".to_owned(),
                build_id: Some("b1".to_owned()),
                stable: "v1".to_owned(),
            },
            decision: ReleaseDecision {
                decision_id: Default::default(),
                share: Share::whole_percent(share),
                degraded: false,
                shadow: Share::ZERO,
                frozen: None,
            },
            retry_after: 30,
            lease_ms: 35_000,
            earlier: Vec::new(),
            holds_the_next: false,
            serial: None,
            has_ended: false,
            moved_by,
        };
        [("shop".to_owned(), decision)].into()
    }

    #[test]
    fn candidate_with_all_users_loses_them_only_to_a_file_that_gave_them() {
        const V2: &str = "    rollout: { candidate: v2, weight: 10 }\n";
        const V3: &str = "    rollout: { candidate: v3, weight: 1 }\n";
        let by_person = running(100, MovedBy::Command);
        let by_policy = running(100, MovedBy::Policy);
        let nearly = running(99, MovedBy::Command);
        let default = Some("would lose it to `v1`: write `default: v2`");
        let build = Some("its next build would send it to `v1`: write `default: v2`");
        for (name, releases, next, expected) in [
            ("next candidate", &by_person, ("v1", "b1", V3), default),
            ("with its default", &by_person, ("v2", "b1", V3), None),
            ("before it has all", &nearly, ("v1", "b1", V3), None),
            ("next build", &by_person, ("v1", "b2", V2), build),
            ("another weight", &by_person, ("v1", "b1", V2), None),
            ("no rollout", &by_person, ("v1", "b1", ""), default),
            ("undone by a file", &by_policy, ("v1", "b1", ""), None),
        ] {
            let next = policy(next.0, next.1, next.2);
            let problems = next.check_successors(&policy("v1", "b1", V2), releases);
            let found = problems.first().map(|it| it.message.as_str());
            assert_eq!(found.is_some(), expected.is_some(), "{name}: {found:?}");
            let is_said = expected.is_none_or(|it| found.is_some_and(|found| found.contains(it)));
            assert!(is_said, "{name}: {found:?}");
        }
    }
}
