//! What the health of versions is computed from: how many requests each version served, and how a sample of them ended.

use serde::{Deserialize, Serialize};

use super::{CountedService, Ending, Fingerprint, Latency};

/// The most samples of a flow. More are thinned out, whatever their outcome.
const MOST_SAMPLES: usize = 4096;

/// The requests of monitored services since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Sorted by their names, each once.
    flows: Vec<Flow>,
}

/// The requests that one version served, either its own or those of one other version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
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
#[non_exhaustive]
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

impl Flow {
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
        self.add(name, requests, &[]);
    }

    /// Adds a request that ended.
    pub fn sample(&mut self, name: FlowName<'_>, request: SampledRequest) {
        self.add(name, 0, &[request]);
    }

    /// Adds all of `other`.
    pub fn merge(&mut self, other: &Self) {
        for flow in &other.flows {
            self.add(flow.name(), flow.requests, &flow.samples);
        }
    }

    /// The flows of a service.
    pub fn of(&self, service: &str) -> impl Iterator<Item = &Flow> {
        let before = self.flows.partition_point(|it| *it.service < *service);
        let own = self.flows.iter().skip(before);
        own.take_while(move |it| it.service == service)
    }

    /// Whether it has no request.
    pub const fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// Appends its bytes. The bytes of several in a row are those of their sum.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        // Writing plain data to memory cannot fail.
        bytes.extend(postcard::to_allocvec(self).unwrap_or_default());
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
            thin(&mut flow.samples, step);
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
    fn add(&mut self, name: FlowName<'_>, requests: u64, samples: &[SampledRequest]) {
        let found = self.flows.binary_search_by(|it| it.name().cmp(&name));
        let at = found.unwrap_or_else(|at| {
            let flow = Flow {
                service: name.service.to_owned(),
                version: name.version.to_owned(),
                build: name.build,
                moved_from: name.moved_from.map(str::to_owned),
                requests: 0,
                samples: Vec::new(),
            };
            self.flows.insert(at, flow);
            at
        });
        if let Some(flow) = self.flows.get_mut(at) {
            flow.requests = flow.requests.saturating_add(requests);
            flow.samples.extend_from_slice(samples);
            while flow.samples.len() > MOST_SAMPLES {
                thin(&mut flow.samples, 2);
            }
        }
    }
}

fn thin(samples: &mut Vec<SampledRequest>, step: usize) {
    *samples = samples.iter().copied().step_by(step.max(1)).collect();
}
