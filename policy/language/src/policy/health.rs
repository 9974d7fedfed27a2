//! What a policy says about the health of versions, and the takeovers that their stored records ask for.

use std::collections::BTreeMap;

use ombre_plan::monitoring::Takeover;
use ombre_plan::outcomes::build_tag;
use ombre_plan::version::VersionNumber;
use ombre_release::health::{HealthSpec, MemberSpec, VersionRecord, VersionSpec};

use super::version::DegradeTo;
use super::{Policy, Service, Version};

/// By service and version, what is stored of their health.
pub type HealthRecords = BTreeMap<String, BTreeMap<String, VersionRecord>>;

impl Policy {
    /// The services with `degrade`, whose versions have a health.
    pub fn health(&self) -> impl Iterator<Item = (&str, HealthSpec)> {
        let services = self.services.iter();
        services.filter_map(|service| Some((service.name.as_str(), service.health()?)))
    }

    /// The stored records of the versions that still have a health.
    pub fn health_records(&self, stored: &HealthRecords) -> HealthRecords {
        let records = stored.iter().filter_map(|(name, records)| {
            let service = self.service(name).filter(|it| it.degrade.is_some())?;
            let mut records = records.clone();
            records.retain(|version, _| service.has_version(version));
            Some((name.clone(), records))
        });
        records.collect()
    }
}

impl Service {
    /// Whether a version has a guard. A candidate has none: its release rolls it back.
    pub(crate) fn is_guarded(&self, version: &Version) -> bool {
        version.degrade_to.is_some() && self.candidate().is_none_or(|it| it.name != version.name)
    }

    /// The number of the version that takes this one's requests in a failover.
    pub(super) const fn target_of(&self, version: &Version) -> u8 {
        match version.degrade_to {
            Some(DegradeTo::Version(number)) => number,
            Some(DegradeTo::Stable) | None => self.default,
        }
    }

    /// Whether an override may send a version's requests to itself, which keeps its guard from moving them.
    pub(crate) fn can_be_kept(&self, version: &str) -> bool {
        let mut versions = self.versions.iter();
        versions.any(|it| it.name == version && self.is_guarded(it))
    }

    pub(crate) fn record<'r>(
        &self,
        version: &Version,
        records: &'r HealthRecords,
    ) -> Option<&'r VersionRecord> {
        records.get(&self.name)?.get(&version.name)
    }

    /// The failovers that its guards have decided.
    pub(crate) fn takeovers(&self, records: &HealthRecords) -> impl Iterator<Item = Takeover> {
        (0..).zip(&self.versions).filter_map(|(number, version)| {
            let record = self.record(version, records)?;
            let build = build_tag(version.build_id.as_deref());
            let kept = record
                .episode()
                .filter(|_| !record.is_fixed_by(build))?
                .kept()?;
            self.is_guarded(version)
                .then(|| Takeover::new(number, self.target_of(version), kept))
        })
    }

    fn health(&self) -> Option<HealthSpec> {
        let settings = self.degrade.as_ref()?.settings.clone();
        let stable = &self.version(self.default)?.name;
        let versions = self.versions.iter().map(|version| {
            let build = build_tag(version.build_id.as_deref());
            let mut spec = VersionSpec::new(version.name.clone(), build);
            spec.is_guarded = self.is_guarded(version);
            let target = self.version(self.target_of(version));
            spec.degrade_to = target.map(|it| it.name.clone()).filter(|it| it != stable);
            // A rolled build has never had all users, so it is compared with what is usual for home.
            spec.is_new = self.is_monitored && !self.has_cap() && version.name == *stable;
            spec.api = version.api.map(VersionNumber::short);
            spec.member = version.member.as_ref().map(|member| {
                let candidate = member.candidate.as_ref().map(|(name, _)| name.clone());
                MemberSpec::new(member.name.clone(), member.stable.clone(), candidate)
            });
            spec
        });
        let mut spec = HealthSpec::new(settings, stable.clone(), versions.collect());
        spec.candidate = self.candidate().and(self.spare()).map(|it| it.name.clone());
        Some(spec)
    }
}
