//! The monitors of one service's versions, and one step of their guards and alerts.

use std::collections::BTreeMap;

use ombre_plan::outcomes::Flow;

use super::episode::Episode;
use super::monitor::Monitor;
use super::moves::Pair;
use super::record::{Notice, VersionRecord};
use crate::duration::Moment;
use crate::settings::Settings;

/// What a policy says about the health of a service.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct HealthSpec {
    /// Its `degrade` block.
    pub settings: Settings,
    /// The stable slot, or else the default version.
    pub stable: String,
    /// In the order of the policy.
    pub versions: Vec<VersionSpec>,
}

/// What a policy says about one version.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionSpec {
    /// Its name.
    pub name: String,
    /// The [`build_tag`](ombre_plan::outcomes::build_tag) of its build.
    pub build: u32,
    /// Whether it has a guard: it has `degrade_to`, and is not the candidate of a release.
    pub is_guarded: bool,
    /// Whether it is a stable slot that has only just got its build.
    pub is_new: bool,
}

/// Who else looks after a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Oversight {
    /// Its guard and its alerts alone.
    Own,
    /// An operator keeps it serving. It still raises alerts.
    Kept,
    /// A release judges it, or a decision has taken its users away. It raises no alert.
    Other,
}

/// The evidence of a service's versions.
#[derive(Debug, Clone)]
pub struct ServiceHealth {
    spec: HealthSpec,
    monitors: BTreeMap<String, Monitor>,
}

impl HealthSpec {
    /// `stable` names one of the versions.
    #[must_use]
    pub const fn new(settings: Settings, stable: String, versions: Vec<VersionSpec>) -> Self {
        Self {
            settings,
            stable,
            versions,
        }
    }

    fn version(&self, name: &str) -> Option<&VersionSpec> {
        self.versions.iter().find(|it| it.name == name)
    }
}

impl VersionSpec {
    /// A version that only raises alerts.
    #[must_use]
    pub const fn new(name: String, build: u32) -> Self {
        Self {
            name,
            build,
            is_guarded: false,
            is_new: false,
        }
    }
}

impl ServiceHealth {
    /// Goes on from the stored records, or from the evidence under the policy before. A version with another build keeps
    /// only its background.
    #[must_use]
    pub fn new(
        spec: HealthSpec,
        before: Option<Self>,
        records: &BTreeMap<String, VersionRecord>,
    ) -> Self {
        let (old_spec, mut known) = before.map(|it| (it.spec, it.monitors)).unzip();
        let monitors = spec.versions.iter().map(|version| {
            let name = &version.name;
            let old_build = old_spec
                .as_ref()
                .and_then(|it| Some(it.version(name)?.build));
            let mut fresh = Monitor::default();
            match known.as_mut().and_then(|known| known.remove(name)) {
                Some(monitor) if old_build == Some(version.build) => {
                    return (name.clone(), monitor);
                }
                Some(monitor) => fresh.background = monitor.background,
                None => {
                    fresh.background = records.get(name).cloned().unwrap_or_default().background
                }
            }
            (name.clone(), fresh)
        });
        Self {
            monitors: monitors.collect(),
            spec,
        }
    }

    /// What the policy says.
    #[must_use]
    pub const fn spec(&self) -> &HealthSpec {
        &self.spec
    }

    /// The evidence of a version.
    #[must_use]
    pub fn monitor(&self, version: &str) -> Option<&Monitor> {
        self.monitors.get(version)
    }

    /// The evidence of the stable version, to add to or to restart.
    pub fn stable_mut(&mut self) -> Option<&mut Monitor> {
        self.monitors.get_mut(&self.spec.stable)
    }

    /// Adds what filters have reported, and judges every version.
    pub fn observe<'f>(&mut self, flows: impl Iterator<Item = &'f Flow>, now: Moment) {
        for flow in flows {
            let is_current = self
                .spec
                .version(&flow.version)
                .is_some_and(|it| it.build == flow.build);
            let Some(served) = self.monitors.get_mut(&flow.version).filter(|_| is_current) else {
                continue;
            };
            let Some(from) = &flow.moved_from else {
                served.observe(flow, now);
                continue;
            };
            // Moved requests are part of the stable version's traffic, and never of its health.
            served.users.add(flow.requests, [].into_iter(), now);
            if let Some(failing) = self.monitors.get_mut(from) {
                let users = flow.samples.iter().copied().filter(|it| !it.is_probe);
                failing.moved.add(flow.requests, users, now);
            }
        }
        for version in &self.spec.versions {
            if let Some(monitor) = self.monitors.get_mut(&version.name) {
                monitor.assess(&self.spec.settings, version.is_new, now);
            }
        }
    }

    /// The next record of a version with what to tell of it, if that differs from the stored one. Until it is stored, the
    /// next step proposes it again.
    pub fn step(
        &mut self,
        version: &str,
        stored: &VersionRecord,
        oversight: Oversight,
        now: Moment,
    ) -> Option<(VersionRecord, Vec<Notice>)> {
        let (spec, settings) = (self.spec.version(version)?, &self.spec.settings);
        let own = self.monitors.get_mut(version)?;
        match stored.episode().map(Episode::tried_at) {
            None => own.learn(settings, now),
            Some(Some(tried_at)) => own.judge_from(tried_at),
            Some(None) => {}
        }
        let own = self.monitors.get(version)?;
        let pair = self.monitors.get(&self.spec.stable).map(|stable| Pair {
            own,
            stable,
            limits: &settings.limits,
        });
        let is_guarded = spec.is_guarded && oversight == Oversight::Own;
        let mut record = stored.clone();
        let notices = [
            record.guard(pair.filter(|_| is_guarded), now),
            record.alert(own, settings, oversight != Oversight::Other, now),
        ];
        // Only a guard needs its background right after a restart.
        let is_due = spec.is_guarded && own.background.supersedes(&stored.background);
        if record == *stored && !is_due {
            return None;
        }
        record.background.clone_from(&own.background);
        Some((record, notices.into_iter().flatten().collect()))
    }
}
