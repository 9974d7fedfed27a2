//! Releases of one Deployment. ombre runs each new template as a candidate Deployment, sizes it for its share, and lets the
//! user's Deployment roll once the release loop has promoted it. An [`Operator`] decides the writes, and does no I/O.
//!
//! ```text
//! objects -> operator -> record -> policy -> release loop -> traffic -> operator
//!                `-> capacity ----------------^
//! ```
//!
//! The record is an annotation of the candidate Deployment. So one conditional write changes stage and template,
//! the record outlives the Release, and the user's Deployment needs no mark that a replace could drop.

mod capacity;
mod exposure;
mod isolation;
mod pause;
mod placement;
mod remains;
pub(crate) mod replica_sets;
mod report;
mod request;
pub(crate) mod resources;
mod stages;
mod steps;
mod survey;
mod view;

use std::collections::BTreeMap;
use std::time::Duration;

use ombre_plan::document::Revision;
use ombre_plan::share::Share;
use ombre_release::fleet::PodState;
use ombre_release::samples::Sum;

use crate::mesh::MeshObjects;
use crate::names::Key;
use crate::settings::Settings;
use crate::status::{Outlook, Report};
pub use request::Request;
#[cfg(any(feature = "client", test))]
pub(crate) use request::Verb;
use request::{Step, Wait};
use resources::Resources;
pub use survey::Claims;
use survey::Survey;
pub use view::{Provisional, Traffic, Verdict};

/// A write that shows no effect is decided anew after this time.
const RETRY: Duration = Duration::from_secs(5);

/// Remembers only timers and writes in flight. After a restart, waits begin again.
#[derive(Debug)]
pub struct Operator {
    settings: Settings,
    workloads: BTreeMap<Key, Memory>,
}

/// What the operator decides on.
pub struct Inputs<'a> {
    /// The watched objects.
    pub objects: &'a MeshObjects,
    /// From the policy in force.
    pub claims: &'a Claims,
    /// By service, under the same policy.
    pub traffic: &'a BTreeMap<String, Traffic>,
    /// By service, what the release loop may still take back.
    pub provisional: &'a BTreeMap<String, Provisional>,
    /// The stable pods of a service, if Envoys report their requests.
    pub stable: &'a dyn Fn(&str) -> Option<StablePods>,
    /// The revisions of that policy and of its decisions.
    pub published: [Revision; 2],
    /// The oldest ones that a proxy may run.
    pub applied: [Revision; 2],
    /// The time since any fixed start.
    pub now: Duration,
}

/// How the pods of the user's Deployment serve.
#[derive(Clone, Copy, Debug, Default)]
pub struct StablePods {
    /// Their recent requests, if they have had any.
    pub recent: Option<Sum>,
    /// Whether too many of those fail.
    pub are_failing: bool,
}

/// What the operator has decided.
#[derive(Debug, Default)]
pub struct Pass {
    /// At most one for each workload, by its Deployment.
    pub requests: Vec<(Key, Request)>,
    /// By Release.
    pub reports: BTreeMap<Key, Report>,
    /// By service, the largest share for which its candidate has ready pods.
    pub capacities: BTreeMap<String, Share>,
    /// By service, what its pods are ready for.
    pub pods: BTreeMap<String, PodState>,
}

#[derive(Debug, Default)]
struct Memory {
    /// Since when each state has lasted, and what was published when it began.
    waits: BTreeMap<Wait, (Duration, [Revision; 2])>,
    /// The last write and its time. Nothing else is decided on a view that lacks its effect.
    sent: Option<(Request, Duration)>,
    error: Option<String>,
}

impl Operator {
    /// One that has seen nothing.
    pub const fn new(settings: Settings) -> Self {
        Self {
            settings,
            workloads: BTreeMap::new(),
        }
    }

    /// Whether only new inputs can lead to a write.
    pub fn is_at_rest(&self) -> bool {
        self.workloads.is_empty()
    }

    /// Decides for all workloads. Nothing is decided before every kind has been listed or has failed.
    pub fn pass(&mut self, inputs: &Inputs<'_>) -> Pass {
        let (resources, mut pass) = (Resources(inputs.objects), Pass::default());
        if self.settings.has_workloads() && !resources.is_listed() && resources.failure().is_none()
        {
            return pass;
        }
        let survey = Survey {
            settings: &self.settings,
            resources,
            claims: inputs.claims,
            traffic: inputs.traffic,
            provisional: inputs.provisional,
            stable: inputs.stable,
        };
        let mut known = std::mem::take(&mut self.workloads);
        for key in &survey.deployments() {
            let (mut plan, mut memory) = (survey.plan(key), known.remove(key).unwrap_or_default());
            let is_busy = !plan.steps.is_empty();
            pass.requests.extend(
                memory
                    .choose(plan.steps, inputs)
                    .map(|request| (key.clone(), request)),
            );
            if let (Some(error), Some((_, report))) = (&memory.error, plan.reports.first_mut()) {
                report.verdict = Some((
                    Outlook::Reconciling,
                    "NeedsAttention".to_owned(),
                    format!("ombre cannot write the workload: {error}"),
                ));
            }
            pass.reports.extend(plan.reports);
            if let Some((service, capacity, state)) = plan.pods {
                pass.pods.extend(state.map(|it| (service.clone(), it)));
                pass.capacities.insert(service, capacity);
            }
            if is_busy || memory.sent.is_some() {
                self.workloads.insert(key.clone(), memory);
            }
        }
        pass
    }

    /// Notes why the last write of a workload has failed, for its status.
    pub fn note_error(&mut self, deployment: &Key, error: String) {
        if let Some(memory) = self.workloads.get_mut(deployment) {
            memory.error = Some(error);
        }
    }
}

impl Memory {
    /// The first step whose wait is over.
    fn choose(&mut self, steps: Vec<Step>, inputs: &Inputs<'_>) -> Option<Request> {
        self.waits.retain(|wait, _| {
            steps
                .iter()
                .any(|step| step.wait.is_some_and(|(own, _)| own == *wait))
        });
        if let Some((sent, at)) = &self.sent {
            let is_seen = request::version(Resources(inputs.objects).get(sent.kind, &sent.key))
                != sent.version;
            if !is_seen && inputs.now < *at + RETRY {
                return None;
            }
            self.error.take_if(|_| is_seen || steps.is_empty());
        }
        let due = steps.into_iter().find(|step| {
            step.wait
                .is_none_or(|(wait, span)| self.has_lasted(wait, span, inputs))
        });
        self.sent = due.map(|step| (step.request, inputs.now));
        self.sent.as_ref().map(|(request, _)| request.clone())
    }

    fn has_lasted(&mut self, wait: Wait, span: Duration, inputs: &Inputs<'_>) -> bool {
        let (since, needed) = self
            .waits
            .entry(wait)
            .or_insert((inputs.now, inputs.published));
        let is_behind = matches!(wait, Wait::Drained | Wait::StableDrained)
            && inputs
                .applied
                .iter()
                .zip(*needed)
                .any(|(applied, needed)| *applied < needed);
        if is_behind {
            *since = inputs.now;
        }
        !is_behind && inputs.now.saturating_sub(*since) >= span
    }
}

#[cfg(test)]
mod tests;
