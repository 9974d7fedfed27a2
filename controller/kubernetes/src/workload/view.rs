//! One workload at one moment: its objects, its record and its traffic.

use std::time::Duration;

use ombre_plan::share::Share;
use ombre_release::fleet::WayBack;
use serde_json::Value;

use super::StablePods;
use super::isolation::Isolation;
use super::placement;
use super::replica_sets::ReplicaSets;
use super::request::{TEMPLATE, Targets};
use super::resources::{annotation, is_hopeless};
use crate::declaration::{Declaration, EXPECT};
use crate::deployment::{Pods, revision};
use crate::json::Labels;
use crate::record::{Canary, Failure, Record, Stage, Template};
use crate::settings::{Hold, Settings};
use crate::spec::Workload;
use crate::status::NOT_ISOLATED;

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
    /// The share for which a trial leaves it pods.
    pub on_trial: Option<Share>,
    /// Whether its users may return to the user's Deployment, once that has its template.
    pub way_home: Option<WayBack>,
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

/// What the release loop may still take back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provisional {
    /// The candidate is promoted, and in its watch.
    Promotion,
    /// The candidate has just failed back, for this reason.
    FailBack(String),
    /// No request has reached the candidate, or one in its group, by the deadline.
    NoTraffic,
    /// The release has waited too long for the reports of Envoys.
    NoEvidence,
    /// Both versions fail, or the release has waited too long for another reason.
    Undecided,
    /// The stable pods began to fail with this release, so it does not replace them.
    Held,
    /// The candidate serves better than the stable pods, although those may be ready.
    Fix,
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
    /// The template of the candidate Deployment.
    pub(super) pods: Template,
    pub(super) sets: ReplicaSets<'a>,
    /// The user's HPA.
    pub(super) autoscaler: Option<&'a Value>,
    pub(super) record: Record,
    /// From the policy in force, which keeps it for a while after the Release is deleted.
    pub(super) spec: Option<&'a Workload>,
    /// Whether the record's Release has ceased to name the Deployment.
    pub(super) is_leaving: bool,
    /// Whether the policy in force, or the release loop, has a candidate.
    pub(super) is_routed: bool,
    /// Of the record's build.
    pub(super) traffic: Option<&'a Traffic>,
    pub(super) provisional: Option<&'a Provisional>,
    pub(super) stable_pods: StablePods,
    pub(super) isolation: Isolation<'a>,
    pub(super) endpoints: u64,
    /// Whether a deleted pod of the candidate still runs.
    pub(super) is_terminating: bool,
    pub(super) trouble: Option<Failure>,
    /// Why one of the user's own pods is not ready.
    pub(super) stable_trouble: Option<Failure>,
}

impl View<'_> {
    /// Whether the user's template needs no canary: it is the stable or the previous one, or a person has resumed the Deployment.
    pub(super) fn is_approved(&self) -> bool {
        // A template that fails back during its rollout may already have all pods.
        let is_running = self.record.stage == Stage::Idle
            && self.stable.is_rolled()
            && self.stable.existing() > 0
            && self.record.failure_of(&self.template.revision).is_none();
        self.promoting().is_none() && (self.is_known() || is_running || !self.stable.is_paused())
    }

    fn is_known(&self) -> bool {
        self.record.is_stable(&self.template.revision) || self.is_undo()
    }

    /// Whether the user has gone back to the previous stable template.
    pub(super) fn is_undo(&self) -> bool {
        self.record.previous.as_ref() == Some(&self.template.revision)
    }

    /// The revision of the record's build and why it has failed, even if the release loop may take that back.
    pub(super) fn failure(&self) -> Option<(&str, Failure)> {
        if let Stage::Failed(build, failure) = &self.record.stage {
            return Some((&build.revision, failure.clone()));
        }
        let canary = self.record.stage.canary()?;
        match (&self.traffic?.verdict, self.provisional) {
            (Verdict::Failed(why), _) | (_, Some(Provisional::FailBack(why))) => {
                Some((&canary.build.revision, Failure::new("FailedBack", why)))
            }
            _ => None,
        }
    }

    /// Whether the user's template has failed, now or earlier.
    pub(super) fn is_rejected(&self) -> bool {
        let own = &self.template.revision;
        self.failure().is_some_and(|(revision, _)| revision == own)
            || self.record.failure_of(own).is_some()
    }

    /// The template of a promoted candidate, if a new commit has replaced it in the user's Deployment. The candidate then keeps
    /// its users until the stable pods have caught up.
    pub(super) fn overtaken(&self) -> Option<Value> {
        let canary = match &self.record.stage {
            Stage::Releasing(canary) if self.is_promoted() => canary,
            Stage::Promoting(canary) if !self.is_demoted() => canary,
            _ => return None,
        };
        if canary.build.revision == self.template.revision
            || self.is_known()
            || self.exclusion().is_some()
        {
            return None;
        }
        let template = serde_json::from_str(annotation(self.candidate.0, TEMPLATE)?).ok()?;
        (revision(&template) == canary.build.revision).then_some(template)
    }

    /// Why two builds must not run at once.
    pub(super) fn exclusion(&self) -> Option<&'static str> {
        match self.spec {
            Some(spec) if spec.overlap => None,
            _ => placement::exclusion(self.stable.0),
        }
    }

    /// The labels for a candidate of the user's template, or why it cannot run.
    pub(super) fn candidate_labels(&self) -> Result<Labels, Failure> {
        if let Some(exclusion) = self.exclusion() {
            let message = format!(
                "the Deployment has {exclusion}, and a candidate would run beside its pods and on their volumes: set `workload.overlap: true` if that is safe, or ship with `kubectl rollout resume`"
            );
            return Err(Failure::new("NoOverlap", message));
        }
        let labels = self.isolation.choose(&self.template.labels);
        labels.map_err(|conflict| Failure::new(NOT_ISOLATED, conflict.to_string()))
    }

    /// The changes that the user's template declares for itself, or why they are refused.
    pub(super) fn changes(&self) -> Result<Vec<String>, Failure> {
        let none = Declaration::default();
        let stable = self.record.stable.as_ref();
        let inherited = stable.map_or(&none, |it| &it.declaration);
        self.template
            .declaration
            .added_to(inherited)
            .map_err(|error| {
                let message = format!("in the pod template's annotation `{EXPECT}`, {error}");
                Failure::new("InvalidDeclaration", message)
            })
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

    /// The pods that must be ready before any user moves. A candidate that cannot share nodes with the stable pods first shows
    /// that there is room for all of its own, and for one more with which the user's Deployment rolls.
    pub(super) fn first_size(&self) -> u64 {
        if placement::needs_own_nodes(self.stable.template(), &self.pods.labels) {
            self.stable.replicas() + 1
        } else {
            self.size(self.first_share())
        }
    }

    /// Whether the candidate's users would be no worse off with the stable version.
    pub(super) fn may_withdraw(&self) -> bool {
        let is_unused = !self.is_routed
            || self
                .traffic
                .is_some_and(|traffic| traffic.share == Share::ZERO);
        self.stable.available() > 0 || self.is_scaled_to_zero() || self.ready() == 0 || is_unused
    }

    /// Whether the next commit has to wait, because the stable pods would fail the candidate's users. A revert does not.
    pub(super) fn is_needed(&self) -> bool {
        matches!(self.provisional, Some(Provisional::Fix | Provisional::Held))
            && self.ready() > 0
            && !self.is_approved()
    }

    /// The share for which a trial leaves the candidate its pods.
    pub(super) fn on_trial(&self) -> Option<Share> {
        self.traffic?.on_trial
    }

    pub(super) fn way_home(&self) -> Option<WayBack> {
        self.traffic?.way_home
    }

    /// Whether waiting will hardly bring the candidate's pods up. Pods that have served may crash with the stable ones, as
    /// when their database is down.
    pub(super) fn is_hopeless(&self) -> bool {
        let has_served = self.record.restarts > 0 || self.record.stage.canary().is_some();
        let shared = self.stable_trouble.as_ref().filter(|_| has_served);
        let own = self.trouble.as_ref().filter(|it| is_hopeless(it));
        own.is_some_and(|own| shared.is_none_or(|it| it.reason != own.reason))
    }

    /// Whether the user wants no pods, so that a candidate gets none either.
    pub(super) fn is_scaled_to_zero(&self) -> bool {
        self.stable.replicas() == 0
    }

    /// Whether the last candidate has neither pods nor users.
    pub(super) fn is_vacant(&self) -> bool {
        self.candidate.is_observed()
            && self.candidate.replicas() + self.candidate.existing() + self.endpoints == 0
            && !self.is_routed
    }

    /// Whether a candidate takes load that the user's HPA cannot see. That lasts through the drain, because metrics lag.
    pub(super) fn hides_load(&self) -> bool {
        self.autoscaler.is_some()
            && self.candidate.replicas() > 0
            && !self.isolation.is_autoscaled(&self.pods.labels)
    }

    /// Whether the user's template is urgent, and waits for the last candidate to go.
    pub(super) fn has_waiting_hotfix(&self) -> bool {
        self.record.is_urgent(&self.template.revision)
            && (self.record.stage == Stage::Idle && !self.is_approved()
                || self.overtaken().is_some())
    }

    pub(super) fn drain(&self) -> Duration {
        // The pods of a failed build may be what the stable ones suffer from.
        let may_harm = self.stable_pods.are_failing && self.failure().is_some();
        if may_harm || self.has_waiting_hotfix() {
            return Duration::ZERO;
        }
        self.spec
            .and_then(|spec| spec.drain)
            .map_or(DRAIN, |drain| Duration::from_millis(drain.get()))
    }
}
