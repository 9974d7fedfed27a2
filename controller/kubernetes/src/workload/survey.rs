//! Finds the workloads, by the policy in force and by the records of candidates, and plans each of them.

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::share::Share;
use ombre_release::fleet::PodState;
use serde_json::Value;

use super::isolation::Isolation;
use super::replica_sets::ReplicaSets;
use super::request::{PAUSED, Step, Targets};
use super::resources::{
    DEPLOYMENT, HPA, POD, Resources, SERVICE, annotation, candidate_of, is_deleted, trouble,
};
use super::view::{Provisional, Traffic, View};
use super::{StablePods, capacity, remains, report, stages, steps};
use crate::deployment::{Pods, revision};
use crate::document::Origin;
use crate::json::labels;
use crate::names::{Key, candidate_name};
use crate::record::{Failure, RECORD, Record, Stage, Template};
use crate::selector::Selector;
use crate::settings::Settings;
use crate::spec::Workload;
use crate::status::{Outlook, Report};
use crate::track::Track;

/// The workloads that the policy in force names, by their Deployment.
#[derive(Debug, Default)]
pub struct Claims(BTreeMap<Key, Vec<Claim>>);

#[derive(Debug)]
struct Claim {
    release: Key,
    spec: Workload,
    is_deleted: bool,
    has_rollout: bool,
    /// The ID of the stable build in that rollout.
    stable_build: Option<String>,
}

/// What follows for one Deployment.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// By Release.
    pub(super) reports: Vec<(Key, Report)>,
    /// The name of the service, and the capacity and the state of its pods.
    pub(super) pods: Option<(String, Share, Option<PodState>)>,
}

pub(super) struct Survey<'a> {
    pub(super) settings: &'a Settings,
    pub(super) resources: Resources<'a>,
    pub(super) claims: &'a Claims,
    pub(super) traffic: &'a BTreeMap<String, Traffic>,
    pub(super) provisional: &'a BTreeMap<String, Provisional>,
    pub(super) stable: &'a dyn Fn(&str) -> Option<StablePods>,
}

impl Claims {
    /// Reads documents by name and text. `exists` tells whether the API server has a Release.
    pub fn of<'d>(
        documents: impl Iterator<Item = (&'d str, &'d str)>,
        exists: impl Fn(&Key) -> bool,
    ) -> Self {
        let claims = documents.filter_map(|(name, text)| {
            let (release, origin) = (Key::of_document(name)?, Origin::of(text)?);
            Some(Claim {
                spec: origin.spec.workload?,
                is_deleted: !exists(&release),
                has_rollout: matches!(origin.track, Some(Track::Releasing(_))),
                stable_build: match origin.track {
                    Some(Track::Releasing(build)) => build.stable,
                    _ => None,
                },
                release,
            })
        });
        let mut all = BTreeMap::<_, Vec<_>>::new();
        claims.for_each(|claim| {
            all.entry(claim.release.sibling(&claim.spec.deployment))
                .or_default()
                .push(claim)
        });
        Self(all)
    }
}

impl<'a> Survey<'a> {
    pub(super) fn deployments(&self) -> BTreeSet<Key> {
        let all = |kind| self.resources.all(kind, None);
        let recorded = all(DEPLOYMENT)
            .chain(all(SERVICE))
            .filter_map(|(key, object)| Some(key.sibling(candidate_of(object)?)));
        let paused = all(DEPLOYMENT).filter(|(_, object)| annotation(object, PAUSED).is_some());
        let others = paused.map(|(key, _)| key).chain(self.claims.0.keys());
        recorded.chain(others.cloned()).collect()
    }

    pub(super) fn plan(&self, key: &'a Key) -> Plan {
        let claims = self.claims.0.get(key).map_or(&[][..], Vec::as_slice);
        let stable = self.resources.get(DEPLOYMENT, key);
        let unmanaged = |claim: &Claim, outlook, failure| {
            (
                claim.release.clone(),
                report::unmanaged(
                    stable
                        .map(|stable| Template::new(Pods(stable).template()))
                        .as_ref(),
                    outlook,
                    failure,
                ),
            )
        };
        let (targets, record) = match self.find(key) {
            Ok(found) => found,
            Err((outlook, failure)) => {
                let reports = claims
                    .iter()
                    .map(|claim| unmanaged(claim, outlook, failure.clone()));
                return Plan {
                    reports: reports.collect(),
                    ..Plan::default()
                };
            }
        };
        let is_recorded = |claim: &Claim| {
            record
                .as_ref()
                .is_some_and(|record| record.release == claim.release.name)
        };
        let owner = claims
            .iter()
            .min_by_key(|claim| (claim.is_deleted, !is_recorded(claim)));
        let mut plan = match (
            owner.filter(|owner| !owner.is_deleted && !is_recorded(owner)),
            record,
        ) {
            (Some(owner), record) => {
                let (step, outlook, failure) = self.adopt(targets, owner, record);
                Plan {
                    steps: step.into_iter().collect(),
                    reports: vec![unmanaged(owner, outlook, failure)],
                    pods: None,
                }
            }
            (None, None) if owner.is_none_or(|it| it.is_deleted) => Plan {
                steps: Vec::from_iter(remains::remove(targets).map(Step::from)),
                ..Plan::default()
            },
            (None, record) => record
                .and_then(|record| self.view(targets, record, owner))
                .map(|view| follow(&view, owner))
                .unwrap_or_default(),
        };
        if let Some(owner) = owner {
            let taken = Failure::new(
                "DeploymentInUse",
                format!(
                    "the Release `{}` manages the Deployment `{}`: delete one of the two",
                    owner.release.name, key.name
                ),
            );
            plan.reports.extend(
                claims
                    .iter()
                    .filter(|claim| claim.release != owner.release)
                    .map(|claim| unmanaged(claim, Outlook::Stalled, taken.clone())),
            );
        }
        plan
    }

    fn find(&self, key: &'a Key) -> Result<(Targets<'a>, Option<Record>), (Outlook, Failure)> {
        if let Some(failure) = self.resources.failure() {
            return Err((Outlook::Reconciling, Failure::new("Unreadable", failure)));
        }
        let missing = || {
            Failure::new(
                "DeploymentNotFound",
                format!(
                    "the Deployment `{}` does not exist: create it, or correct `spec.workload`",
                    key.name
                ),
            )
        };
        let stable = self
            .resources
            .get(DEPLOYMENT, key)
            .ok_or_else(|| (Outlook::Stalled, missing()))?;
        let own = key.sibling(&candidate_name(&key.name));
        let [candidate, service] = [DEPLOYMENT, SERVICE].map(|kind| self.resources.get(kind, &own));
        let record = candidate.and_then(|candidate| Record::parse(annotation(candidate, RECORD)?));
        let is_foreign = candidate
            .into_iter()
            .chain(service)
            .any(|object| candidate_of(object) != Some(&key.name));
        if is_foreign || candidate.is_some() && record.is_none() {
            let message = format!(
                "ombre needs the name `{}` for the candidate, and a Deployment or Service that it does not manage already uses it: rename or delete that object",
                own.name
            );
            return Err((Outlook::Stalled, Failure::new("NameTaken", message)));
        }
        Ok((
            Targets {
                key,
                stable,
                candidate,
                service,
                autoscaler: self.resources.get(HPA, &own),
            },
            record,
        ))
    }

    /// Creates the record, or hands it to another Release, which has not judged its candidate.
    fn adopt(
        &self,
        targets: Targets<'a>,
        owner: &Claim,
        record: Option<Record>,
    ) -> (Option<Step>, Outlook, Failure) {
        let (release, name) = (owner.release.name.clone(), &targets.key.name);
        if self.service(targets, &owner.spec).is_none() {
            return (
                None,
                Outlook::Stalled,
                Failure::new("ServiceMismatch", report::mismatch(name)),
            );
        }
        let request = match record {
            None => targets.deploy(&retried(targets, release), None),
            Some(record) if record.stage.canary().is_some() => targets.record(&Record {
                release,
                stage: Stage::Idle,
                ..record
            }),
            Some(record) => targets.record(&Record { release, ..record }),
        };
        (
            Some(request.into()),
            Outlook::Reconciling,
            Failure::new(
                "Adopting",
                format!("ombre is adopting the Deployment `{name}`"),
            ),
        )
    }

    /// The user's Service, if it selects the pods of the user's template.
    fn service(&self, targets: Targets<'a>, spec: &Workload) -> Option<&'a Value> {
        let service = self
            .resources
            .get(SERVICE, &targets.key.sibling(&spec.service.name))?;
        Selector::of_service(service)?
            .matches(&labels(targets.stable, "/spec/template/metadata/labels"))
            .then_some(service)
    }

    fn view(
        &self,
        targets: Targets<'a>,
        record: Record,
        owner: Option<&'a Claim>,
    ) -> Option<View<'a>> {
        let (key, stable, candidate) =
            (targets.key, Pods(targets.stable), Pods(targets.candidate?));
        let template = Template::new(stable.template());
        let service = owner.map(|it| it.release.service()).unwrap_or_default();
        let traffic = self.traffic.get(&service);
        let covered = [
            &record.stable.as_ref().unwrap_or(&template).labels,
            &template.labels,
        ];
        let sets = ReplicaSets::of(self.resources, targets);
        Some(View {
            settings: self.settings,
            service: owner.and_then(|owner| self.service(targets, &owner.spec)),
            spec: owner.map(|owner| &owner.spec),
            is_leaving: owner.is_none_or(|owner| owner.is_deleted),
            is_routed: traffic.is_some() || owner.is_some_and(|owner| owner.has_rollout),
            traffic: traffic.filter(|traffic| {
                record
                    .stage
                    .canary()
                    .is_some_and(|canary| canary.build.id() == traffic.build)
            }),
            isolation: Isolation::new(
                self.resources,
                (key, targets.stable),
                &self.settings.istio_namespace,
                covered,
            ),
            provisional: self.provisional.get(&service),
            stable_pods: (self.stable)(&service).unwrap_or_default(),
            pods: Template::new(candidate.template()),
            stable_trouble: trouble(stable, sets.unready_pods(self.resources)),
            sets,
            autoscaler: self.resources.autoscaler(key),
            endpoints: self.resources.endpoints(key),
            is_terminating: self.resources.of_candidate(POD, key).any(is_deleted),
            trouble: trouble(candidate, self.resources.of_candidate(POD, key)),
            targets,
            stable,
            candidate,
            template,
            record,
        })
    }
}

/// The first record, or the one after the candidate's Deployment was deleted to retry the template that failed last.
fn retried(targets: Targets<'_>, release: String) -> Record {
    let history = targets.service.and_then(|it| annotation(it, RECORD));
    let mut record = history.and_then(Record::parse).unwrap_or_default();
    // A failure enters the list only when its template is replaced.
    if record.is_stable(&revision(Pods(targets.stable).template())) {
        record.failed.pop();
    }
    Record { release, ..record }
}

fn follow(view: &View<'_>, owner: Option<&Claim>) -> Plan {
    let report = report::of(view);
    let in_force = owner.and_then(|it| it.stable_build.as_ref());
    let state = match stages::arrived_build(view).is_some_and(|it| in_force == Some(&it)) {
        true => Some(PodState::Replaced),
        false => capacity::is_lowered(view).then_some(PodState::Lowered),
    };
    Plan {
        steps: steps::of(view, report::stall(view, &report)),
        reports: owner
            .iter()
            .map(|owner| (owner.release.clone(), report.clone()))
            .collect(),
        pods: owner
            .filter(|_| view.traffic.is_some())
            .map(|owner| (owner.release.service(), view.capacity(), state)),
    }
}
