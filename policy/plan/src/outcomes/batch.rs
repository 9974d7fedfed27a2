//! The tallies of all versions over a short time.

mod bodies;
mod chains;
mod wire;

use super::{NamedUnits, Outcome, OutcomeDetails, Signal, Tally, Traffic};
pub(super) use bodies::take_bodies;
pub use bodies::{Payload, SampledBody, StreamState};
pub(super) use chains::ChainCounts;
pub(super) use wire::EntryReader;

const LONGEST_ZONE: usize = 128;

/// The requests that ended since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Sorted by their ids and kinds, each once.
    pub(super) versions: Vec<VersionTally>,
    /// With their services. Sorted, each once.
    pub(super) signals: Vec<(String, Signal)>,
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

/// Which of a version's requests a tally has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TallyKind {
    /// All that it was chosen for.
    Requests,
    /// Those of some users once more. Their routes are [labels](super::SampleLabel).
    Sample,
    /// The other client errors among those. Their routes are [labels](super::StatusLabel).
    Statuses,
    /// Those that a test has diverted to it.
    Diverted,
    /// Those that Envoy has routed outside its service.
    Elsewhere,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VersionTally {
    service: String,
    version: String,
    kind: TallyKind,
    build: u32,
    pub(super) tally: Tally,
}

/// The names of a service and a version, and the [tag](super::build_tag) of its build.
type VersionId<'a> = (&'a str, &'a str, u32);

impl VersionTally {
    fn id(&self) -> VersionId<'_> {
        (&self.service, &self.version, self.build)
    }
}

impl Batch {
    /// Counts a request.
    pub fn add(&mut self, version: VersionId<'_>, outcome: &Outcome<'_>) {
        self.add_as(TallyKind::Requests, version, outcome);
    }

    /// Counts a request in a tally of this kind.
    pub fn add_as(&mut self, kind: TallyKind, version: VersionId<'_>, outcome: &Outcome<'_>) {
        if let Some(tally) = self.tally(kind, version) {
            tally.add(outcome);
        }
    }

    /// The same with its details.
    pub fn add_detailed(
        &mut self,
        kind: TallyKind,
        version: VersionId<'_>,
        outcome: &Outcome<'_>,
        details: OutcomeDetails,
    ) {
        if let Some(tally) = self.tally(kind, version) {
            tally.add_detailed(outcome, details);
        }
    }

    /// Adds a signal.
    pub fn signal(&mut self, service: &str, signal: Signal) {
        let found = self
            .signals
            .binary_search_by(|(name, own)| (name.as_str(), *own).cmp(&(service, signal)));
        if let Err(at) = found {
            self.signals.insert(at, (service.to_owned(), signal));
        }
    }

    /// The signals of a service.
    pub fn signals(&self, service: &str) -> impl Iterator<Item = Signal> {
        let before = self.signals.partition_point(|(name, _)| **name < *service);
        let own = self.signals.iter().skip(before);
        own.map_while(move |(name, signal)| (name == service).then_some(*signal))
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

    /// As [`Tally::merge_totals`], for every version, and with the signals.
    pub fn merge_totals(&mut self, other: &Self, named: NamedUnits) {
        for version in other.versions.iter().filter(|it| !it.tally.is_sample) {
            if let Some(tally) = self.tally(version.kind, version.id()) {
                tally.merge_totals(&version.tally, named);
            }
        }
        self.merge_signals(other);
    }

    /// Adds all requests of another batch.
    pub fn merge(&mut self, other: &Self) {
        for version in &other.versions {
            if let Some(tally) = self.tally(version.kind, version.id()) {
                tally.merge(&version.tally);
            }
        }
        self.merge_signals(other);
        self.merge_chains(&other.chains);
        other.bodies.iter().for_each(|it| self.add_body(it.clone()));
        if let Some(traffic) = &other.traffic {
            self.traffic_mut().merge(traffic);
        }
    }

    /// The versions of one service, each with its build and its requests.
    pub fn service(&self, name: &str) -> impl Iterator<Item = (&str, u32, &Tally)> {
        self.tallies(name, TallyKind::Requests)
    }

    /// The same for the tallies of this kind.
    pub fn tallies(
        &self,
        service: &str,
        kind: TallyKind,
    ) -> impl Iterator<Item = (&str, u32, &Tally)> {
        let own = self.of_service(service).filter(move |it| it.kind == kind);
        own.map(|it| (it.version.as_str(), it.build, &it.tally))
    }

    /// Whether it has any tally of a service.
    pub fn has_service(&self, name: &str) -> bool {
        self.of_service(name).next().is_some()
    }

    /// Forgets the services whose name `is_kept` refuses.
    pub fn retain_services(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.versions.retain(|version| is_kept(&version.service));
        self.signals.retain(|(service, _)| is_kept(service));
        self.chains.retain_services(&is_kept);
        self.bodies.retain(|body| is_kept(&body.service));
        if let Some(traffic) = &mut self.traffic {
            traffic.retain_services(is_kept);
        }
    }

    /// Whether it has no request and no signal, apart from its [traffic](Self::traffic).
    pub const fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.signals.is_empty()
    }

    /// Whether so many requests of a version have failed that the controller should know at once.
    pub fn has_burst(&self) -> bool {
        self.versions.iter().any(|it| it.tally.is_burst())
    }

    /// Trims every tally.
    pub fn trim(&mut self, named: NamedUnits) {
        self.versions.iter_mut().for_each(|it| it.tally.trim(named));
    }

    fn of_service(&self, name: &str) -> impl Iterator<Item = &VersionTally> {
        let before = self.versions.partition_point(|it| *it.service < *name);
        let own = self.versions.iter().skip(before);
        own.take_while(move |it| it.service == name)
    }

    fn merge_signals(&mut self, other: &Self) {
        for (service, signal) in &other.signals {
            self.signal(service, *signal);
        }
    }

    pub(super) fn tally(&mut self, kind: TallyKind, id: VersionId<'_>) -> Option<&mut Tally> {
        let found = self
            .versions
            .binary_search_by(|it| (it.id(), it.kind).cmp(&(id, kind)));
        let at = found.unwrap_or_else(|at| {
            let (service, version, build) = id;
            let mut new = VersionTally {
                service: service.to_owned(),
                version: version.to_owned(),
                kind,
                build,
                tally: Tally::default(),
            };
            new.tally.is_sample = kind == TallyKind::Sample;
            self.versions.insert(at, new);
            at
        });
        self.versions.get_mut(at).map(|it| &mut it.tally)
    }
}
