//! A bounded sample of each endpoint's users. It keeps the users with the lowest fingerprints, so that neither their
//! version nor their outcome decides who is in it. A report carries it as one more tally, whose routes are labels.

use xxhash_rust::xxh64::xxh64;

use super::endpoint::{Endpoint, append};
use super::name_cache::NameCache;
use super::page_file::unmarked_route;
use super::{Ending, Fingerprint, Remark};

/// The most users of one endpoint in a sample.
pub const SAMPLED_USERS: usize = 64;
/// Starts the label of an endpoint that is not established.
pub(super) const UNPROVEN: char = '?';
const SLOTS: usize = 4096;

/// Where a sampled request went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SampleLabel<'a> {
    /// Its endpoint.
    pub endpoint: Endpoint<'a>,
    /// The name of its route.
    pub route: &'a str,
    /// Whether the endpoint has succeeded repeatedly. The paths of a scanner have not, even where every path gets a page.
    pub is_established: bool,
}

/// Labels the requests of one thread, in constant memory.
#[derive(Debug, Default)]
pub struct Sampler {
    /// A direct-mapped cache of endpoints, by hash.
    slots: Vec<Slot>,
    names: NameCache,
    name: String,
    label: String,
    strangers: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    last_success: u32,
    established: u32,
}

impl<'a> SampleLabel<'a> {
    /// `None` for the requests whose label did not fit into the sample.
    pub fn parse(label: &'a str) -> Option<Self> {
        let (label, _) = Remark::split(label);
        let (route, endpoint) = label.trim_start_matches(UNPROVEN).split_once(' ')?;
        Some(Self {
            endpoint: Endpoint::parse(endpoint)?,
            route: unmarked_route(route),
            is_established: !label.starts_with(UNPROVEN),
        })
    }
}

impl Sampler {
    /// Derives the endpoint for the next [`Sampler::label`].
    pub fn locate(&mut self, method: &[u8], target: &[u8], is_grpc: bool) {
        self.name.clear();
        self.name.push_str(self.names.get(method, target, is_grpc));
    }

    /// The name of that endpoint.
    pub fn endpoint(&self) -> &str {
        &self.name
    }

    /// Replaces the words of that endpoint's path by hashes.
    pub(super) fn mask(&mut self) {
        if let Some(endpoint) = Endpoint::parse(&self.name).filter(|endpoint| !endpoint.is_grpc()) {
            self.name = endpoint.masked();
        }
    }

    /// The text of a request's [`SampleLabel`]. Its ending affects only later labels.
    pub fn label(&mut self, route: &str, ending: Ending) -> &str {
        self.label_with(route, ending, None)
    }

    /// The same with a remark.
    pub fn label_with(&mut self, route: &str, ending: Ending, remark: Option<Remark>) -> &str {
        let hash = xxh64(self.name.as_bytes(), 0);
        let tag = (hash >> 32) as u32;
        self.slots.resize(SLOTS, Slot::default());
        self.label.clear();
        if let Some(slot) = self.slots.get_mut(hash as usize % SLOTS)
            && slot.established != tag
        {
            self.label.push(UNPROVEN);
            if ending.is_success() && std::mem::replace(&mut slot.last_success, tag) == tag {
                slot.established = tag;
            }
        }
        append(&mut self.label, &[route, " ", &self.name]);
        if let Some(remark) = remark {
            append(&mut self.label, &[" ", remark.name()]);
        }
        &self.label
    }

    /// The text of a request's [`StatusLabel`](super::StatusLabel).
    pub fn status_label(&self, status: u16) -> String {
        format!("{status} {}", self.name)
    }

    /// A fingerprint for a request without a unit: a share of 100 % mints none.
    pub(super) fn stranger(&mut self, entropy: u64) -> Fingerprint {
        self.strangers = xxh64(&entropy.to_le_bytes(), self.strangers);
        Fingerprint::new(self.strangers)
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;
    use crate::outcomes::{Batch, Outcome, Report, TallyKind};

    #[test]
    fn report_keeps_the_same_users_whatever_their_outcome() {
        let mut batch = Batch::default();
        for user in (1..=10_000_u64).rev() {
            let outcome = Outcome {
                route: if user % 5000 == 0 {
                    "shop GET /rare"
                } else {
                    "shop GET /"
                },
                decided: true,
                unit: Some(Fingerprint::new(user << 40)),
                ending: if user > 30 {
                    Ending::ServerError
                } else {
                    Ending::Ok
                },
                latency: None,
            };
            batch.add_as(TallyKind::Sample, ("shop", "v2", 0), &outcome);
        }
        let report = Report::decode(
            &Report {
                batch,
                ..Report::default()
            }
            .encode(),
        )
        .unwrap();
        let (.., sample) = report
            .batch
            .tallies("shop", TallyKind::Sample)
            .next()
            .unwrap();
        let users = sample
            .outcomes()
            .map(|(outcome, _)| outcome.unit.unwrap().get());
        assert!(users.eq((1..=64).chain([5000, 10_000])));
    }
}
