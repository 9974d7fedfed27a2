//! Released names that ombre no longer uses.

use super::{ConfigWatch, each};

impl ConfigWatch {
    /// Admin addresses, each with something to mend there. `serving` are the clusters of the policy's versions.
    #[deprecated = "use `problems_with`, which knows whose statistics are needed"]
    pub fn problems(&self, serving: &[String]) -> Vec<(String, String)> {
        each(&self.running.lock(), |summary| {
            let defaults = summary.unknown_defaults(serving).into_iter();
            defaults.chain(summary.uncounted_grpc(serving)).collect()
        })
    }
}
