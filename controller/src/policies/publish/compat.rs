//! Released names that ombre no longer uses.

use super::*;

impl Publisher {
    /// Publishes decisions without diversions.
    #[deprecated = "the release loop publishes its decisions"]
    pub fn publish_releases(
        &self,
        releases: BTreeMap<String, CandidateDecision>,
        urgent: bool,
    ) -> Option<Revision> {
        self.publish_with_diversions(releases, BTreeMap::new(), urgent)
    }
}
