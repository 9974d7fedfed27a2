//! What the health of versions is computed from: how many requests each version served, and how a sample of them ended.

use serde::{Deserialize, Serialize};

use super::{CountedService, Ending, Fingerprint, Latency, TallyKind};

/// The most samples of a flow. More are thinned out, whatever their outcome.
const MOST_SAMPLES: usize = 4096;
/// A worker follows all of this many requests in a second. Fewer samples mean that some are still open.
const FEWEST_SAMPLES: u64 = 50;

/// The requests of monitored services since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Sorted by their names, each once.
    flows: Vec<Flow>,
}

/// The requests that one version served, either its own or those of one other version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    service: String,
    /// The version that served them.
    pub version: String,
    /// Its [`build_tag`](super::build_tag).
    pub build: u32,
    /// The version that it took them over from.
    pub moved_from: Option<String>,
    /// The requests that began.
    pub requests: u64,
    /// The sampled requests that ended. They are never scaled up to `requests`.
    pub samples: Vec<SampledRequest>,
    #[serde(skip)]
    thinning: Thinning,
}

/// Keeps a sample uniform while it grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Thinning {
    /// The requests that each kept sample stands for.
    weight: u64,
    /// Those that have been offered since the last kept one.
    pending: u64,
}

/// Identifies a [`Flow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlowName<'a> {
    service: &'a str,
    version: &'a str,
    build: u32,
    moved_from: Option<&'a str>,
}

/// A request that was followed to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampledRequest {
    /// The [`Fingerprint`] of its client.
    pub client: u32,
    /// Whether a health check, a monitor or a tester sent it.
    pub is_probe: bool,
    /// How it ended.
    pub ending: Ending,
    latency: u8,
}

impl<'a> FlowName<'a> {
    /// The version's own requests.
    pub const fn new(service: &'a str, version: &'a str, build: u32) -> Self {
        Self {
            service,
            version,
            build,
            moved_from: None,
        }
    }

    /// The requests that it took over from `version`.
    #[must_use]
    pub const fn moved_from(mut self, version: &'a str) -> Self {
        self.moved_from = Some(version);
        self
    }

    pub(crate) fn of(service: &'a CountedService, version: u8, from: Option<u8>) -> Option<Self> {
        let numbered = |number: u8| service.versions.get(usize::from(number));
        let version = numbered(version)?;
        Some(Self {
            moved_from: from.and_then(numbered).map(|it| it.name.as_str()),
            ..Self::new(&service.name, &version.name, version.build)
        })
    }
}

impl SampledRequest {
    /// A user's request. `latency` runs to its end, however it ended.
    pub const fn new(client: Fingerprint, ending: Ending, latency: Latency) -> Self {
        Self {
            client: client.get(),
            is_probe: false,
            ending,
            latency: latency.code(),
        }
    }

    /// `None` only in a damaged report.
    pub fn latency(self) -> Option<Latency> {
        Latency::from_code(self.latency)
    }
}

impl Default for Thinning {
    fn default() -> Self {
        Self {
            weight: 1,
            pending: 0,
        }
    }
}

impl Thinning {
    /// Whether to keep the next sample, which stands for so many requests.
    const fn keeps(&mut self, weight: u64) -> bool {
        self.pending += weight;
        let is_kept = self.pending >= self.weight;
        if is_kept {
            self.pending -= self.weight;
        }
        is_kept
    }
}

impl Flow {
    /// The cluster that has served them, if Envoy has misrouted these requests of the version [`Self::moved_from`].
    pub fn misrouted_to(&self) -> Option<&str> {
        let (kind, cluster) = TallyKind::split(&self.version);
        (kind == TallyKind::Elsewhere).then_some(cluster)
    }

    /// Adds samples that each stand for so many requests.
    fn extend(&mut self, samples: &[SampledRequest], weight: u64) {
        if !samples.is_empty() && weight > self.thinning.weight {
            self.thin_to(weight);
        }
        self.samples
            .extend(samples.iter().filter(|_| self.thinning.keeps(weight)));
        while self.samples.len() > MOST_SAMPLES {
            self.thin_to(2 * self.thinning.weight);
        }
    }

    #[cold]
    fn thin_to(&mut self, weight: u64) {
        let before = std::mem::replace(&mut self.thinning.weight, weight);
        self.samples.retain(|_| self.thinning.keeps(before));
    }

    fn name(&self) -> FlowName<'_> {
        FlowName {
            moved_from: self.moved_from.as_deref(),
            ..FlowName::new(&self.service, &self.version, self.build)
        }
    }
}

impl Traffic {
    /// Counts requests that began.
    pub fn count(&mut self, name: FlowName<'_>, requests: u64) {
        self.add(name, requests, &[], 1);
    }

    /// Adds a request that ended.
    pub fn sample(&mut self, name: FlowName<'_>, request: SampledRequest) {
        self.add(name, 0, &[request], 1);
    }

    /// Adds all of `other`.
    pub fn merge(&mut self, other: &Self) {
        for flow in &other.flows {
            self.add(
                flow.name(),
                flow.requests,
                &flow.samples,
                flow.thinning.weight,
            );
        }
    }

    /// Lets the samples of one report stand for all its requests, so that a busy Envoy weighs more in a merge.
    pub fn weigh_by_requests(&mut self) {
        for flow in &mut self.flows {
            let samples = (flow.samples.len() as u64).max(FEWEST_SAMPLES);
            flow.thinning.weight = ((flow.requests + samples / 2) / samples).max(1);
        }
    }

    /// The flows of a service.
    pub fn of(&self, service: &str) -> impl Iterator<Item = &Flow> {
        let before = self.flows.partition_point(|it| *it.service < *service);
        let own = self.flows.iter().skip(before);
        own.take_while(move |it| it.service == service)
    }

    /// All flows, each with its service.
    pub fn flows(&self) -> impl Iterator<Item = (&str, &Flow)> {
        self.flows.iter().map(|flow| (flow.service.as_str(), flow))
    }

    /// Whether it has no request.
    pub const fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// Appends its bytes. The bytes of several in a row are those of their sum.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        // Writing plain data to memory cannot fail.
        bytes.extend(postcard::to_vec(self).unwrap_or_default());
    }

    /// Adds what [`Self::encode_into`] wrote, up to any damage.
    pub fn merge_encoded(&mut self, mut bytes: &[u8]) {
        while let Ok((next, rest)) = postcard::take_from_bytes(bytes) {
            self.merge(&next);
            bytes = rest;
        }
    }

    pub(super) fn retain_services(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.flows.retain(|flow| is_kept(&flow.service));
    }

    /// Keeps every `step`th sample.
    pub(super) fn thin(&mut self, step: usize) {
        for flow in &mut self.flows {
            flow.thin_to(flow.thinning.weight * step.max(1) as u64);
        }
    }

    /// Whether a filter can have counted this.
    pub(super) fn is_valid(&self, is_name: impl Fn(&str) -> bool) -> bool {
        let is_valid = |flow: &Flow| {
            is_name(&flow.service)
                && is_name(&flow.version)
                && flow.moved_from.as_deref().is_none_or(&is_name)
                && flow.requests <= u32::MAX.into()
                && flow.samples.len() <= MOST_SAMPLES
                && flow.samples.iter().all(|it| it.latency().is_some())
        };
        self.flows.is_sorted_by(|a, b| a.name() < b.name()) && self.flows.iter().all(is_valid)
    }

    #[inline(never)]
    fn add(&mut self, name: FlowName<'_>, requests: u64, samples: &[SampledRequest], weight: u64) {
        let found = self.flows.binary_search_by(|it| it.name().cmp(&name));
        let at = found.unwrap_or_else(|at| {
            let flow = Flow {
                service: name.service.to_owned(),
                version: name.version.to_owned(),
                build: name.build,
                moved_from: name.moved_from.map(str::to_owned),
                requests: 0,
                samples: Vec::new(),
                thinning: Thinning::default(),
            };
            self.flows.insert(at, flow);
            at
        });
        if let Some(flow) = self.flows.get_mut(at) {
            flow.requests = flow.requests.saturating_add(requests);
            flow.extend(samples, weight);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_weighs_the_same_in_a_merge() {
        let name = FlowName::new("shop", "v2", 0);
        // The requests of each of the last ten of 50 Envoys, where the others have 800, and their part of the sample.
        for (requests, expected) in [(800, 0.2), (3200, 0.5), (400, 1.0 / 9.0)] {
            let mut sum = Traffic::default();
            for envoy in 0..50 {
                let (requests, ending) = if envoy < 40 {
                    (800, Ending::Ok)
                } else {
                    (requests, Ending::ServerError)
                };
                let mut report = Traffic::default();
                report.add(
                    name,
                    requests,
                    &[SampledRequest::new(Fingerprint::new(0), ending, Latency::new(1, 2)); 400],
                    1,
                );
                report.weigh_by_requests();
                sum.merge(&report);
            }
            let samples = &sum.of("shop").next().unwrap().samples;
            let part = samples.iter().filter(|it| it.ending != Ending::Ok).count() as f64
                / samples.len() as f64;
            assert!(
                (part - expected).abs() < 0.01 && samples.len() > 2000,
                "{part} of {}",
                samples.len()
            );
        }
    }
}
