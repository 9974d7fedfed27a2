//! One workload at one moment: its objects, its record and its traffic.

use std::time::Duration;

use ombre_plan::share::Share;
use serde_json::Value;

use super::isolation::Isolation;
use super::request::Targets;
use super::resources::Pods;
use crate::record::{Canary, Failure, Record, Stage, Template};
use crate::settings::{Hold, Settings};
use crate::spec::Workload;

const DRAIN: Duration = Duration::from_secs(30);

/// What the release loop says of a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// Its `build_id`.
    pub build: String,
    /// Its share.
    pub share: Share,
    /// The largest share that it has, gets next or was asked to get.
    pub upcoming: Share,
    /// How it was judged.
    pub verdict: Verdict,
}

/// How a candidate was judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not yet.
    Open,
    /// It has all users, and has passed the last step.
    Promoted,
    /// It has failed back for this reason, and the loop does not take that back any more.
    Failed(String),
}

pub(super) struct View<'a> {
    pub(super) settings: &'a Settings,
    pub(super) targets: Targets<'a>,
    pub(super) stable: Pods<'a>,
    pub(super) candidate: Pods<'a>,
    /// The user's Service.
    pub(super) service: Option<&'a Value>,
    /// The user's template.
    pub(super) template: Template,
    pub(super) record: Record,
    /// From the policy in force, which keeps it for a while after the Release is deleted.
    pub(super) spec: Option<&'a Workload>,
    /// Whether the record's Release has ceased to name the Deployment.
    pub(super) is_leaving: bool,
    /// Whether the policy in force, or the release loop, has a candidate.
    pub(super) is_routed: bool,
    /// Of the record's build.
    pub(super) traffic: Option<&'a Traffic>,
    pub(super) isolation: Isolation<'a>,
    pub(super) endpoints: u64,
    pub(super) trouble: Option<Failure>,
}

impl View<'_> {
    /// Whether the user's template needs no canary: it is the stable one, or a person has resumed the Deployment.
    pub(super) fn is_approved(&self) -> bool {
        let is_known = self
            .record
            .stable
            .as_ref()
            .is_some_and(|stable| stable.revision == self.template.revision);
        // A template that fails back during its rollout may already have all pods.
        let is_running = self.record.stage == Stage::Idle
            && self.stable.is_rolled()
            && self.stable.existing() > 0;
        self.promoting().is_none() && (is_known || is_running || !self.stable.is_paused())
    }

    /// Whether the next template will be held back.
    pub(super) fn is_guarded(&self) -> bool {
        self.targets.service.is_some()
            && self.stable.is_paused() == (self.settings.hold == Hold::Pause)
    }

    /// The candidate whose template the user's Deployment has, and is rolling to.
    pub(super) fn promoting(&self) -> Option<&Canary> {
        match &self.record.stage {
            Stage::Promoting(canary) if canary.build.revision == self.template.revision => {
                Some(canary)
            }
            _ => None,
        }
    }

    pub(super) fn is_promoted(&self) -> bool {
        self.traffic
            .is_some_and(|traffic| traffic.verdict == Verdict::Promoted)
            && self.ready() > 0
    }

    /// Whether a promotion is taken back. While the loop's verdict is unknown, it is neither that nor confirmed.
    pub(super) fn is_demoted(&self) -> bool {
        self.traffic.is_some() && !self.is_promoted()
    }

    /// The candidate's pods that are available and behind its Service.
    pub(super) fn ready(&self) -> u64 {
        self.candidate
            .available()
            .min(self.endpoints)
            .min(self.candidate.replicas())
    }

    /// The share that these pods can serve, if the stable replicas can serve all.
    pub(super) fn capacity(&self) -> Share {
        let whole = self.size(Share::FULL);
        Share::ratio(self.ready().min(whole) as usize, whole as usize).unwrap_or_default()
    }

    /// The replicas for a share.
    pub(super) fn size(&self, share: Share) -> u64 {
        let slots = self.stable.replicas().saturating_mul(share.slots().into());
        slots.div_ceil(Share::FULL.slots().into()).max(1)
    }

    pub(super) fn first_share(&self) -> Share {
        self.spec.map_or(Share::ZERO, |spec| spec.first_share)
    }

    /// Whether the candidate's users would be no worse off with the stable version.
    pub(super) fn may_withdraw(&self) -> bool {
        let is_unused = !self.is_routed
            || self
                .traffic
                .is_some_and(|traffic| traffic.share == Share::ZERO);
        self.stable.available() > 0 || self.stable.replicas() == 0 || self.ready() == 0 || is_unused
    }

    /// Whether the last candidate has neither pods nor users.
    pub(super) fn is_vacant(&self) -> bool {
        self.candidate.is_observed()
            && self.candidate.replicas() + self.candidate.existing() + self.endpoints == 0
            && !self.is_routed
    }

    /// Whether a candidate takes load that the user's HPA cannot see.
    pub(super) fn hides_load(&self) -> bool {
        self.record.stage.canary().is_some()
            && !self
                .isolation
                .is_autoscaled(&self.candidate.template().labels)
    }

    pub(super) fn drain(&self) -> Duration {
        self.spec
            .and_then(|spec| spec.drain)
            .map_or(DRAIN, |drain| Duration::from_millis(drain.get()))
    }
}
