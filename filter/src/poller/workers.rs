//! What the poller needs of the workers of its Envoy.

use ombre_plan::document::{Kind, Revision};
use ombre_plan::filter_kind::FilterKind;

use crate::documents::LatestRevisions;
use crate::metrics::FilterMetrics;

/// The workers of an Envoy, which the poller reaches through its host `H`.
pub trait Workers<H> {
    /// The filter that they run.
    const FILTER: FilterKind;
    /// The random number of this Envoy process: `drawn`, unless an earlier poller has left one.
    fn instance(&self, _host: &H, drawn: u64) -> u64 {
        drawn
    }
    /// The newest documents that were delivered.
    fn delivered(&self, host: &H) -> LatestRevisions;
    /// The policy that an earlier poller has delivered.
    fn inherited_policy(&self, _host: &H) -> Option<Vec<u8>> {
        None
    }
    /// Gives them a newer document, whose envelope is checked.
    fn deliver(
        &mut self,
        host: &H,
        metrics: &FilterMetrics,
        kind: Kind,
        revision: Revision,
        sealed: Vec<u8>,
    );
    /// Tells them that no controller has vouched for the next documents, so that their shares start expired.
    fn lapse(&mut self, host: &H);
    /// What they run now.
    fn report(&mut self, host: &H) -> WorkersReport;
    /// If any had crashed at the last report: their number, then the clusters that their requests may reach.
    fn crashed(&self) -> Option<String> {
        None
    }
}

/// What polls say of the workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkersReport {
    /// How many run the filter.
    pub count: usize,
    /// The oldest policy and the oldest decisions that any of them decides by.
    pub applied: LatestRevisions,
    /// How many documents they have rejected.
    pub rejected: u64,
}
