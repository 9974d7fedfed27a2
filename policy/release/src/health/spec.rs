//! What the policy and the slots say about the versions whose health is judged.

use crate::settings::Settings;

/// What a policy says about the health of a service.
#[derive(Debug, Clone, PartialEq)]
pub struct HealthSpec {
    /// Its `degrade` block.
    pub settings: Settings,
    /// The stable slot, or else the default version.
    pub stable: String,
    /// The other slot, during a release.
    pub candidate: Option<String>,
    /// In the order of the policy.
    pub versions: Vec<VersionSpec>,
}

/// What a policy says about one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionSpec {
    /// Its name.
    pub name: String,
    /// The [`build_tag`](ombre_plan::outcomes::build_tag) of its build.
    pub build: u32,
    /// Whether it has a guard: it has `degrade_to`, and is not the candidate of a release.
    pub is_guarded: bool,
    /// The version that its guard moves requests to, unless that is the stable one.
    pub degrade_to: Option<String>,
    /// Whether it is a stable slot that has only just got its build.
    pub is_new: bool,
    /// Its API number.
    pub api: Option<String>,
    /// Set if it has slots of its own. Its build and its requests are then those of the stable one.
    pub member: Option<MemberSpec>,
}

/// The service that has the slots of a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberSpec {
    /// Its name.
    pub service: String,
    /// Its stable slot.
    pub stable: String,
    /// The other one, during a release.
    pub candidate: Option<String>,
}

impl HealthSpec {
    /// `stable` names one of the versions.
    #[must_use]
    pub const fn new(settings: Settings, stable: String, versions: Vec<VersionSpec>) -> Self {
        Self {
            settings,
            stable,
            candidate: None,
            versions,
        }
    }

    /// The version that takes this one's requests in a failover.
    #[must_use]
    pub fn target_of(&self, version: &str) -> &str {
        let named = self.version(version).and_then(|it| it.degrade_to.as_ref());
        named.unwrap_or(&self.stable)
    }

    pub(super) fn version(&self, name: &str) -> Option<&VersionSpec> {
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
            degrade_to: None,
            is_new: false,
            api: None,
            member: None,
        }
    }
}

impl MemberSpec {
    /// `stable` and `candidate` name versions of `service`.
    #[must_use]
    pub const fn new(service: String, stable: String, candidate: Option<String>) -> Self {
        Self {
            service,
            stable,
            candidate,
        }
    }
}
