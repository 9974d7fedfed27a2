//! The tests of releases: the stable version serves the candidate's requests of one unit or route.

use std::collections::BTreeMap;

use ombre_plan::decisions::Diverted;
use ombre_release::machine::{Diversion, Release};

use super::{CandidateDecision, Compiled, has_begun};
use crate::policy::Policy;

/// The requests that this release diverts now.
pub fn diverted(release: &Release) -> Option<Diverted> {
    Some(match release.diversion()? {
        Diversion::Unit(unit) => Diverted::Unit(unit),
        Diversion::Route(route) => Diverted::Route(route.to_owned()),
    })
}

impl Compiled {
    /// These decisions with the diversions of `releases`, by service. The next candidate inherits none.
    #[must_use]
    pub fn with_diversions(
        mut self,
        policy: &Policy,
        releases: &BTreeMap<String, CandidateDecision>,
        diversions: &BTreeMap<String, Diverted>,
    ) -> Self {
        for (name, requests) in diversions {
            if let Some((service, release)) = policy.service(name).zip(releases.get(name))
                && has_begun(service, Some(release))
                && let Some(decisions) = self.decisions.services.get_mut(name)
            {
                decisions.diversion = Some((requests.clone(), release.attempt.stable.clone()));
            }
        }
        if !diversions.is_empty() {
            self.table = self.decisions.table(policy);
        }
        self
    }
}
