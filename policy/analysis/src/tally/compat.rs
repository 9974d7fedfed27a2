//! Released names that ombre no longer uses.

use super::{Analysis, Method, Tally};

impl Tally {
    /// The results so far, with intervals that hold for all goals jointly. `lost_share`
    /// is the share of events that never reached the tally.
    #[deprecated(note = "use `judge`, which gives the results that the controller reports")]
    pub fn analyze(&self, lost_share: f64) -> Analysis {
        Analysis::new(
            &self.design,
            Method::Joint,
            &self.changes,
            self.saw_several,
            lost_share,
        )
    }
}
