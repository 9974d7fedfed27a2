//! How a service divides its users now, whatever the request. An issuer also asks this of the services behind it.

use crate::decisions::ServiceDecision;
use crate::plan::{Plan, RolloutPlan, ServicePlan};
use crate::share::Share;
use crate::switches::{FeatureSwitch, Switches};
use crate::targeting::{Effect, Versions};
use crate::verdict::Reason;

/// A service with its current decisions.
#[derive(Clone, Copy)]
pub(super) struct Split<'a, 's> {
    pub(super) plan: &'a Plan,
    pub(super) number: u32,
    pub(super) service: &'a ServicePlan,
    pub(super) decision: &'s ServiceDecision,
    pub(super) switches: &'a Switches,
}

impl<'a> Split<'a, '_> {
    pub(super) fn rollout(&self) -> Option<&'a RolloutPlan> {
        let rollout = self.service.rollout.as_ref();
        rollout.filter(|_| self.switches.has(FeatureSwitch::Rollout))
    }

    pub(super) fn share(&self, rollout: &RolloutPlan) -> Share {
        self.decision.share.unwrap_or(rollout.share)
    }

    /// Whether users get different versions now, because the candidate has some of them.
    #[inline]
    pub(super) fn is_active(&self) -> bool {
        self.rollout().is_some_and(|rollout| {
            let is_partial = match self.share(rollout) {
                Share::ZERO => false,
                Share::FULL => self
                    .service
                    .audience_uses()
                    .iter()
                    .any(|used| used.effect == Effect::Rollout),
                _ => true,
            };
            let fallback = self.decision.fallback(rollout.candidate);
            is_partial && fallback.is_none_or(|to| self.splits_to(rollout.candidate, to))
        })
    }

    /// Whether the rollout needs a unit, either for the version or for a copy of the request.
    pub(super) fn needs_unit(&self) -> bool {
        self.is_active()
            || self
                .rollout()
                .is_some_and(|rollout| self.decision.is_in_shadow(rollout.candidate))
    }

    /// Whether a color leads to another cluster than that of the stable version.
    pub(super) fn has_lane(&self, color: &str) -> bool {
        let cluster = |version| {
            let serving = self.decision.fallback(version).unwrap_or(version);
            self.service.version(serving).map(|it| &it.cluster)
        };
        let mut colors = self.service.colors.iter();
        colors.any(|(name, version)| {
            name == color && cluster(*version) != cluster(self.service.default)
        })
    }

    /// Whether the users of a degraded candidate still get another version than the others.
    #[cold]
    fn splits_to(&self, candidate: u8, fallback: u8) -> bool {
        let (default, _) = self.default_version(Versions::NONE);
        let others = self.decision.fallback(default).unwrap_or(default);
        fallback != others && !self.decision.is_in_shadow(candidate)
    }

    #[inline(always)]
    pub(super) fn default_version(&self, kept: Versions) -> (u8, Reason) {
        let switched = self
            .switches
            .route_name
            .as_ref()
            .and_then(|name| self.switched(name));
        match switched.filter(|version| !kept.has(*version)) {
            Some(version) => (version, Reason::RouteVersion),
            None => (self.service.default, Reason::Default),
        }
    }

    /// The version of `ROUTE_VERSION`, by its name or else by its number.
    #[inline(never)]
    fn switched(&self, name: &str) -> Option<u8> {
        let named = self.service.version_named(name.as_bytes());
        let version = named.or_else(|| self.service.version_for(self.switches.route_version?))?;
        // The variable outlasts a release, and must not give the next build all users.
        let roles = self.plan.roles(self.number);
        let is_spare = roles.is_some_and(|it| it.spare == Some(version));
        Some(if is_spare {
            self.service.default
        } else {
            version
        })
    }
}
