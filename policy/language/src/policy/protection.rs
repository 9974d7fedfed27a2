//! `local_breaker` and `degrade.rescue`: what each Envoy does by itself when the candidate fails.

use ombre_plan::protection::{Protection, Rescue, RescuePair};
use ombre_plan::share::Share;
use ombre_release::settings::EvidenceSource;
use xxhash_rust::xxh64::xxh64;

use super::{Service, Version};
use crate::raw::{RawDegrade, RawService};
use crate::report::Field;

const BUDGET: Share = Share::whole_percent(20);

/// The mechanisms that are in effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mechanisms {
    pub(crate) has_breaker: bool,
    pub(crate) rescue: Option<Rescue>,
}

impl Mechanisms {
    /// An obstacle is no error for the breaker, which `ombre init` writes into every service.
    pub(super) fn validate(at: &Field<'_>, raw: &RawDegrade, service: &RawService) -> Self {
        if raw.sync_log.is_some()
            && service
                .rollout
                .as_ref()
                .is_some_and(|it| it.pin_pages == Some(true))
        {
            at.key("sync_log").error("cannot be used with `rollout.pin_pages`, because a user would write to both versions: remove one of them");
        }
        let (at, obstacle) = (at.key("rescue"), obstacle(raw, service));
        let rescue = raw.rescue.filter(|it| it.enabled != Some(false));
        let rescue = rescue.map(|raw| {
            if let Some(obstacle) = obstacle {
                at.error(format!(
                    "cannot be used with {obstacle}: remove one of them"
                ));
            }
            let at = at.key("budget");
            let budget = raw
                .budget
                .and_then(|budget| at.take(Share::percent(budget.0)));
            if budget == Some(Share::ZERO) {
                at.error("allows no rescue: use more than 0, or remove `rescue`");
            }
            Rescue {
                not_found: raw.not_found,
                budget: budget.unwrap_or(BUDGET),
            }
        });
        Self {
            has_breaker: service.local_breaker && obstacle.is_none(),
            rescue,
        }
    }
}

pub(super) fn obstacle(raw: &RawDegrade, service: &RawService) -> Option<&'static str> {
    if raw.sync_log.is_some() {
        Some("`sync_log`, because the stable version lacks the candidate's writes")
    } else if service
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.group.is_some())
    {
        Some("`rollout.group`, because a user would get versions that do not belong together")
    } else if raw.evidence.unwrap_or_default().source == Some(EvidenceSource::Statistics) {
        Some("`evidence.source: statistics`, because they would not show the candidate's failures")
    } else {
        None
    }
}

fn pair(candidate: &Version, stable: &Version) -> RescuePair {
    RescuePair {
        candidate: candidate.cluster.clone(),
        stable: stable.cluster.clone(),
    }
}

impl Service {
    /// What filters need during its release.
    pub(crate) fn protection(&self) -> Option<Protection> {
        let (rollout, degrade) = (
            self.rollout.as_ref().filter(|it| it.is_guarded())?,
            self.degrade.as_ref()?,
        );
        let (candidate, stable) = (self.version(rollout.candidate)?, self.stable()?);
        let Mechanisms {
            has_breaker,
            rescue,
        } = degrade.mechanisms;
        let build = [
            &candidate.cluster,
            candidate.build_id.as_deref().unwrap_or_default(),
        ];
        (has_breaker || rescue.is_some()).then(|| Protection {
            service: xxh64(self.name.as_bytes(), 0),
            release: xxh64(build.join(" ").as_bytes(), 0),
            candidate: rollout.candidate,
            stable: degrade.fallback.unwrap_or(self.default),
            slow: degrade.settings.limits.latency.get().saturating_mul(1000),
            has_breaker,
            rescue: rescue.map(|rescue| (pair(candidate, stable).cluster(), rescue)),
        })
    }

    /// What Envoy needs for the rescues of its next release: slots take both roles, and without a rollout any version may
    /// become the candidate.
    pub(crate) fn rescue_pairs(&self) -> Vec<RescuePair> {
        let rescue = self
            .degrade
            .as_ref()
            .and_then(|degrade| degrade.mechanisms.rescue);
        let Some(stable) = rescue.and(self.stable()).filter(|it| it.member.is_none()) else {
            return Vec::new();
        };
        let planned = self
            .planned_rollout()
            .and_then(|rollout| self.version(rollout.candidate));
        let candidates = planned.map_or(self.versions.as_slice(), std::slice::from_ref);
        let candidates = Vec::from_iter(candidates.iter().filter(|it| it.member.is_none()));
        let mut pairs = Vec::from_iter(candidates.iter().map(|candidate| pair(candidate, stable)));
        pairs.extend(self.spare().map(|spare| pair(stable, spare)));
        pairs.retain(|pair| pair.candidate != pair.stable);
        pairs.sort();
        pairs.dedup();
        pairs
    }
}
