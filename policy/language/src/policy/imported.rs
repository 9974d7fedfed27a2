//! Rollouts imported from release 2df4c3a, which salted their hash with the service's name alone. They keep that salt
//! until their next candidate or build, so that the upgrade moves no user.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Service;

/// The rollouts that keep the salt of 2df4c3a.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedRollouts {
    /// 2df4c3a stored neither its policy nor rollouts without `degrade`: the first policy after the import names those.
    awaits_policy: bool,
    services: BTreeMap<String, Imported>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Imported {
    /// The stored candidate. Its build is unknown until a policy has the service.
    Candidate(String),
    /// The candidate and its build, as [`Service::rollout_salt`] writes them.
    Build(String),
}

impl ImportedRollouts {
    /// The state right after an import, from the stored pairs of service and candidate.
    pub fn new(candidates: impl IntoIterator<Item = (String, String)>) -> Self {
        let services = candidates.into_iter();
        let services = services.map(|(service, name)| (service, Imported::Candidate(name)));
        Self {
            awaits_policy: true,
            services: services.collect(),
        }
    }

    /// Whether no rollout keeps the old salt.
    pub fn is_empty(&self) -> bool {
        !self.awaits_policy && self.services.is_empty()
    }

    /// Those that remain under a policy. A rollout that the policy lacks remains, as its release does.
    pub(super) fn under(&self, policy: &[Service]) -> Self {
        let mut services = self.services.clone();
        for service in policy {
            let Some(candidate) = service.candidate() else {
                continue;
            };
            let remains = match services.remove(&service.name) {
                Some(Imported::Candidate(name)) => name == candidate.name,
                Some(Imported::Build(salt)) => salt == service.rollout_salt(),
                None => self.awaits_policy,
            };
            if remains {
                services.insert(
                    service.name.clone(),
                    Imported::Build(service.rollout_salt()),
                );
            }
        }
        Self {
            awaits_policy: false,
            services,
        }
    }

    /// The salt of a service's rollout.
    pub(crate) fn salt(&self, service: &Service) -> String {
        match self.services.contains_key(&service.name) {
            true => service.name.clone(),
            false => service.rollout_salt(),
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::load::load_text;

    /// The salts under a series of policies, each written as `service candidate build`.
    fn salts(policies: &[&str]) -> Vec<String> {
        let mut imported = ImportedRollouts::new([("shop".to_owned(), "v2".to_owned())]);
        let salts = policies.iter().map(|policy| {
            let words: Vec<&str> = policy.split(' ').collect();
            let (name, candidate, build) = (words[0], words[1], words[2]);
            let text = format!(
                "apiVersion: ombre/v1
services:
  - name: {name}
    routes: [{{ name: all, path: /a }}]
    versions: [{{ name: v1, cluster: a }}, {{ name: {candidate}, cluster: b, build_id: {build} }}]
    default: v1
    rollout: {{ candidate: {candidate}, weight: 37 }}"
            );
            let services = load_text(&text).unwrap().policy.services;
            imported = imported.under(&services);
            imported.salt(&services[0])
        });
        salts.collect()
    }

    #[test]
    fn old_salt_lasts_until_the_next_candidate_or_build() {
        for (name, policies, expected) in [
            ("unchanged", ["shop v2 a", "shop v2 a"], ["shop", "shop"]),
            (
                "next build",
                ["shop v2 a", "shop v2 b"],
                ["shop", "shop/v2/b"],
            ),
            (
                "next candidate",
                ["shop v2 a", "shop v3 a"],
                ["shop", "shop/v3/a"],
            ),
            (
                "edited during the upgrade",
                ["shop v3 a", "shop v2 a"],
                ["shop/v3/a", "shop/v2/a"],
            ),
            ("loaded late", ["cart v2 a", "shop v2 a"], ["cart", "shop"]),
            (
                "added later",
                ["shop v2 a", "cart v2 a"],
                ["shop", "cart/v2/a"],
            ),
        ] {
            assert_eq!(salts(&policies), expected, "{name}");
        }
    }
}
