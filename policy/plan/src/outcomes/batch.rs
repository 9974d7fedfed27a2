//! The tallies of all versions over a short time.

use serde::{Deserialize, Serialize};

use super::{NamedUnits, Outcome, Tally};

/// The requests that ended since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Sorted by their ids, each once.
    pub(super) versions: Vec<VersionTally>,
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

    /// Adds all requests of another batch.
    pub fn merge(&mut self, other: &Self) {
        other.versions.iter().for_each(|it| self.merge_version(it));
    }

    /// The versions of one service, each with its build and its requests.
    pub fn service(&self, name: &str) -> impl Iterator<Item = (&str, u32, &Tally)> {
        let before = self.versions.partition_point(|it| *it.service < *name);
        let own = self.versions.iter().skip(before);
        let own = own.take_while(move |it| it.service == name);
        own.map(|it| (it.version.as_str(), it.build, &it.tally))
    }

    /// Whether no request is counted.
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

    /// Appends its bytes. The bytes of several batches in a row are those of their sum.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        for version in &self.versions {
            // Writing plain data to memory cannot fail.
            bytes.extend(postcard::to_allocvec(version).unwrap_or_default());
        }
    }

    /// Adds what [`Batch::encode_into`] wrote, up to any damage.
    pub fn merge_encoded(&mut self, mut bytes: &[u8]) {
        while let Ok((version, rest)) = postcard::take_from_bytes(bytes) {
            self.merge_version(&version);
            bytes = rest;
        }
    }

    fn merge_version(&mut self, other: &VersionTally) {
        if let Some(tally) = self.tally(other.id()) {
            tally.merge(&other.tally);
        }
    }

    fn tally(&mut self, id: VersionId<'_>) -> Option<&mut Tally> {
        let found = self.versions.binary_search_by(|it| it.id().cmp(&id));
        let at = found.unwrap_or_else(|at| {
            let (service, version, build) = id;
            let new = VersionTally {
                service: service.to_owned(),
                version: version.to_owned(),
                build,
                tally: Tally::default(),
            };
            self.versions.insert(at, new);
            at
        });
        self.versions.get_mut(at).map(|it| &mut it.tally)
    }
}
