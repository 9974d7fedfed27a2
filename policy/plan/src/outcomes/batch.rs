//! The tallies of all versions over a short time.

mod bodies;
mod chains;

use serde::{Deserialize, Serialize};

use super::sample::is_sample;
use super::{NamedUnits, Outcome, OutcomeDetails, Tally, Traffic};
pub(super) use bodies::take_bodies;
pub use bodies::{Payload, SampledBody, StreamState};
pub(super) use chains::ChainCounts;

const LONGEST_ZONE: usize = 128;

/// The requests that ended since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Sorted by their ids, each once.
    pub(super) versions: Vec<VersionTally>,
    pub(super) zone: String,
    /// `None` if no filter that monitors has counted it.
    pub(super) traffic: Option<Traffic>,
    pub(super) chains: ChainCounts,
    pub(super) bodies: Vec<SampledBody>,
}

/// The encodings of a batch, by the number that a report gives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Format {
    /// What every controller reads.
    Plain = 1,
    /// Adds the zone, minted units, two endings, and after each tally its details.
    Detailed = 2,
    /// Adds the traffic of monitored services, after the zone.
    Monitored = 3,
    /// Adds the lanes and contexts of call chains, after the traffic.
    Chained = 4,
    /// Adds the payloads of sampled responses, after the chains.
    Structured = 5,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VersionTally {
    pub(super) service: String,
    pub(super) version: String,
    build: u32,
    pub(super) tally: Tally,
}

/// The names of a service and a version, and the [tag](super::build_tag) of its build.
type VersionId<'a> = (&'a str, &'a str, u32);

impl VersionTally {
    /// Reads one from the start of the bytes.
    pub(super) fn take(format: Format, bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mut version, mut rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        if format >= Format::Detailed {
            (version.tally.details, rest) = postcard::take_from_bytes(rest).ok()?;
        }
        version.tally.is_sample = is_sample(&version.version);
        Some((version, rest))
    }

    /// Whether a filter can have written it after these.
    pub(super) fn may_follow(&self, before: &[Self], is_name: fn(&str) -> bool) -> bool {
        before.last().is_none_or(|last| last.id() < self.id())
            && is_name(&self.service)
            && is_name(&self.version)
            && self.tally.is_valid(is_name)
    }

    pub(super) fn id(&self) -> VersionId<'_> {
        (&self.service, &self.version, self.build)
    }
}

impl Batch {
    /// Counts a request.
    pub fn add(&mut self, version: VersionId<'_>, outcome: &Outcome<'_>) {
        if let Some(tally) = self.tally(version) {
            tally.add(outcome);
        }
    }

    /// Counts a request with its details.
    pub fn add_detailed(
        &mut self,
        version: VersionId<'_>,
        outcome: &Outcome<'_>,
        details: OutcomeDetails,
    ) {
        if let Some(tally) = self.tally(version) {
            tally.add_detailed(outcome, details);
        }
    }

    /// The `node.locality.zone` of the Envoy that counted it; empty without one. Merging does not change it.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Sets the zone, as far as a report can hold it.
    pub fn set_zone(&mut self, zone: &str) {
        let shown = zone.chars().filter(|letter| !letter.is_control());
        self.zone = shown.take(LONGEST_ZONE).collect();
    }

    /// The traffic of monitored services. `None` unless a filter that monitors has counted it.
    pub const fn traffic(&self) -> Option<&Traffic> {
        self.traffic.as_ref()
    }

    /// The same, to add to. From now on the batch says that its filter monitors, also without a request.
    pub fn traffic_mut(&mut self) -> &mut Traffic {
        self.traffic.get_or_insert_default()
    }

    /// Removes that traffic.
    pub const fn take_traffic(&mut self) -> Option<Traffic> {
        self.traffic.take()
    }

    /// Whether format 1 can hold it.
    pub fn is_plain(&self) -> bool {
        self.zone.is_empty()
            && self.traffic.is_none()
            && self.chains.is_empty()
            && self.bodies.is_empty()
            && self.versions.iter().all(|version| version.tally.is_plain())
    }

    pub(super) fn drop_samples(&mut self) {
        self.versions.retain(|version| !version.tally.is_sample);
    }

    /// As [`Tally::merge_totals`], for every version.
    pub fn merge_totals(&mut self, other: &Self, named: NamedUnits) {
        for version in other.versions.iter().filter(|it| !it.tally.is_sample) {
            if let Some(tally) = self.tally(version.id()) {
                tally.merge_totals(&version.tally, named);
            }
        }
    }

    /// Adds all requests of another batch.
    pub fn merge(&mut self, other: &Self) {
        other.versions.iter().for_each(|it| self.merge_version(it));
        self.merge_chains(&other.chains);
        other.bodies.iter().for_each(|it| self.add_body(it.clone()));
        if let Some(traffic) = &other.traffic {
            self.traffic_mut().merge(traffic);
        }
    }

    /// The versions of one service, each with its build and its requests.
    pub fn service(&self, name: &str) -> impl Iterator<Item = (&str, u32, &Tally)> {
        let before = self.versions.partition_point(|it| *it.service < *name);
        let own = self.versions.iter().skip(before);
        let own = own.take_while(move |it| it.service == name);
        own.map(|it| (it.version.as_str(), it.build, &it.tally))
    }

    /// Forgets the services whose name `is_kept` refuses.
    pub fn retain_services(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.versions.retain(|version| is_kept(&version.service));
        self.chains.retain_services(&is_kept);
        self.bodies.retain(|body| is_kept(&body.service));
        if let Some(traffic) = &mut self.traffic {
            traffic.retain_services(is_kept);
        }
    }

    /// Whether no request is counted, apart from its [traffic](Self::traffic).
    pub const fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    /// Whether so many requests of a version have failed that the controller should know at once.
    pub fn has_burst(&self) -> bool {
        self.versions.iter().any(|it| it.tally.is_burst())
    }

    /// Trims every tally.
    pub fn trim(&mut self, named: NamedUnits) {
        self.versions.iter_mut().for_each(|it| it.tally.trim(named));
    }

    /// Appends its bytes, without its traffic. The bytes of several batches in a row are those of their sum.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        self.encode_as(Format::Detailed, bytes);
    }

    /// Adds what [`Batch::encode_into`] wrote, up to any damage.
    pub fn merge_encoded(&mut self, mut bytes: &[u8]) {
        while let Some((version, rest)) = VersionTally::take(Format::Detailed, bytes) {
            self.merge_version(&version);
            bytes = rest;
        }
    }

    pub(super) fn encode_as(&self, format: Format, bytes: &mut Vec<u8>) {
        for version in &self.versions {
            // Writing plain data to memory cannot fail.
            bytes.extend(postcard::to_vec(version).unwrap_or_default());
            if format >= Format::Detailed {
                bytes.extend(postcard::to_vec(&version.tally.details).unwrap_or_default());
            }
        }
    }

    fn merge_version(&mut self, other: &VersionTally) {
        if let Some(tally) = self.tally(other.id()) {
            tally.merge(&other.tally);
        }
    }

    pub(super) fn tally(&mut self, id: VersionId<'_>) -> Option<&mut Tally> {
        let found = self.versions.binary_search_by(|it| it.id().cmp(&id));
        let at = found.unwrap_or_else(|at| {
            let (service, version, build) = id;
            let mut new = VersionTally {
                service: service.to_owned(),
                version: version.to_owned(),
                build,
                tally: Tally::default(),
            };
            new.tally.is_sample = is_sample(version);
            self.versions.insert(at, new);
            at
        });
        self.versions.get_mut(at).map(|it| &mut it.tally)
    }
}
