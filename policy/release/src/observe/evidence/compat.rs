//! Released names that ombre no longer uses.

use super::{Breakdown, Concern, Millis};

impl Breakdown {
    /// What holds the ramp.
    #[deprecated(note = "use `Judgement::concerns`, which knows all checks")]
    pub fn concerns(&self) -> impl Iterator<Item = Concern> {
        Vec::from_iter(Concern::of(&self.findings(Millis::ZERO))).into_iter()
    }
}
